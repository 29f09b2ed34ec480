//! Documents over a link that counts its bytes, and that can be slow.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use quorate_config::wire::attachment::with_named;
use quorate_protocol::durable::Document;
use quorate_protocol::membership::{ClusterConfig, Member, MemberRole};
use quorate_protocol::message::{Message, Offer};
use quorate_protocol::types::Rng;
use quorate_system::thread::spawn;
use rustix::net::sockopt;

use super::{Station, document, fetch, parse_config, wait_until};

/// The bytes that a link has passed on, and at how many it pauses.
struct Meter {
    passed: AtomicUsize,
    limit: AtomicUsize,
}

/// alpha and bravo, with a meter on the link from alpha to bravo.
fn metered(role: MemberRole) -> (Station, Station, Arc<Meter>) {
    let alpha = Station::new("alpha");
    let bravo = Station::new("bravo");
    let meter = Arc::new(Meter { passed: 0.into(), limit: usize::MAX.into() });

    // When bravo connects, alpha also tries bravo's source address with the listed port. If the meter
    // had another IP address, that attempt would fail, and a callback would bypass the meter.
    let target = bravo.network.local_addr();
    let listener = TcpListener::bind((target.ip(), 0)).unwrap();
    sockopt::set_socket_recv_buffer_size(&listener, 8 << 10).unwrap();
    let address = listener.local_addr().unwrap().to_string().into();
    let counted = Arc::clone(&meter);
    let relay = spawn("meter", move || {
        let mut near = listener.accept().unwrap().0;
        let mut far = TcpStream::connect(target).unwrap();
        let [mut from, mut to] = [&far, &near].map(|socket| socket.try_clone().unwrap());
        spawn("back", move || std::io::copy(&mut from, &mut to)).unwrap();
        let mut bytes = [0; 2048];
        while let Ok(count @ 1..) = near.read(&mut bytes) {
            let passed = counted.passed.fetch_add(count, Ordering::SeqCst);
            wait_until("the link opens", || passed < counted.limit.load(Ordering::SeqCst));
            if far.write_all(&bytes[..count]).is_err() {
                break;
            }
        }
        far.shutdown(Shutdown::Both).ok();
    });
    relay.unwrap();
    alpha.network.set_timing(super::PATIENCE);
    bravo.knows(&[&alpha, &bravo]);
    let behind_meter = Member { address, role, ..bravo.member.clone() };
    alpha.network.set_members(vec![alpha.member.clone(), behind_meter]);
    alpha.wait_for_link(&bravo, "connected");
    bravo.wait_for_link(&alpha, "connected");
    assert!(meter.passed.load(Ordering::SeqCst) > 0, "alpha has connected without the meter");
    (alpha, bravo, meter)
}

/// 250 kB that compress to half.
fn large() -> Document {
    let mut rng = Rng::new(5);
    document(&(0..14_000).map(|_| format!("#{:016x}\n", rng.bits())).collect::<Vec<_>>().concat())
}

#[test]
fn a_peer_gets_only_what_it_lacks() {
    for role in [MemberRole::Voter, MemberRole::Observer] {
        let (alpha, bravo, meter) = metered(role);
        // bravo has the text, with a record that alpha has never seen.
        bravo.network.note_accepted(&with_named(&large(), "count", &1).unwrap());
        bravo.send(&alpha, fetch(1));
        wait_until("bravo's holdings", || !alpha.inbox.received("bravo").is_empty());
        let recorded = with_named(&large(), "count", &2).unwrap();
        let edited = document(&format!("# first\n{}# last\n", large().body));
        for document in [recorded.clone(), recorded, edited] {
            let before = meter.passed.load(Ordering::SeqCst);
            let count = bravo.inbox.received("alpha").len();
            alpha.network.note_accepted(&document);
            let offer = Message::Offer(Offer { document });
            alpha.send(&bravo, offer.clone());
            wait_until("the document", || bravo.inbox.received("alpha").get(count) == Some(&offer));
            let sent = meter.passed.load(Ordering::SeqCst) - before;
            assert!(sent < 4000, "{sent} bytes to the {role:?}");
        }
    }
}

#[test]
fn the_bases_of_patches_keep_no_parsed_document_in_memory() {
    let (alpha, bravo, _) = metered(MemberRole::Voter);
    let mut document = large();
    let whole = Arc::new(());
    Arc::make_mut(&mut document.config).whole.0 = Some(whole.clone());
    alpha.network.note_accepted(&document);
    alpha.send(&bravo, Message::Offer(Offer { document }));
    wait_until("the document", || !bravo.inbox.received("alpha").is_empty());
    wait_until("its parsed form is freed", || Arc::strong_count(&whole) == 1);
}

#[test]
fn a_small_message_overtakes_a_document_on_a_slow_link() {
    for role in [MemberRole::Voter, MemberRole::Observer] {
        let (alpha, bravo, meter) = metered(role);
        meter.limit.store(20_000, Ordering::SeqCst);
        let offer = Message::Offer(Offer { document: large() });
        alpha.send(&bravo, offer.clone());
        wait_until("the link is full", || meter.passed.load(Ordering::SeqCst) > 20_000);
        alpha.send(&bravo, fetch(1));
        meter.limit.store(80_000, Ordering::SeqCst);
        wait_until("the small message", || bravo.inbox.received("alpha") == [fetch(1)]);
        meter.limit.store(usize::MAX, Ordering::SeqCst);
        wait_until("the document", || bravo.inbox.received("alpha").last() == Some(&offer));
    }
}

const SLOW: &str = "# slow\n";
static IS_PARSING: AtomicBool = AtomicBool::new(false);

/// Parses a text that begins with [`SLOW`] only when the test has reset [`IS_PARSING`].
pub(super) fn parse_slowly(body: &str) -> Result<ClusterConfig, String> {
    if body.starts_with(SLOW) {
        IS_PARSING.store(true, Ordering::SeqCst);
        wait_until("parsing may end", || !IS_PARSING.load(Ordering::SeqCst));
    }
    parse_config(body)
}

#[test]
fn a_small_message_overtakes_a_document_that_is_being_parsed() {
    let (alpha, bravo, _) = metered(MemberRole::Voter);
    *bravo.inbox.document.lock().unwrap() = Some(large());
    let offer = Message::Offer(Offer { document: document(&format!("{SLOW}{}", large().body)) });
    alpha.send(&bravo, offer.clone());
    wait_until("parsing begins", || IS_PARSING.load(Ordering::SeqCst));
    alpha.send(&bravo, fetch(1));
    wait_until("the small message", || bravo.inbox.received("alpha") == [fetch(1)]);
    IS_PARSING.store(false, Ordering::SeqCst);
    wait_until("the document", || bravo.inbox.received("alpha").last() == Some(&offer));
}
