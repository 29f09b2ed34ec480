//! Tests of how documents (cluster.yaml with its attached data) are sent as patches. They use a TCP
//! relay that counts the bytes on a link, and that can pause the link.

use std::io::{Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use quorate_protocol::durable::Document;
use quorate_protocol::membership::{ClusterConfig, Member, MemberRole};
use quorate_protocol::message::{Message, Offer};
use quorate_system::thread::spawn;
use quorate_wire::attachment::with_named;
use rustix::net::sockopt;

use super::{Station, document, fetch, parse_config, random_document, wait_until};

/// The byte counter of a relay, shared between the relay thread and the test.
struct Meter {
    /// The number of bytes that the relay has read from alpha.
    bytes_read: AtomicUsize,
    /// The relay pauses once `bytes_read` has reached this limit, until the test raises the limit.
    limit: AtomicUsize,
}

/// Accepts alpha's connection on `listener`, and forwards it to bravo at `target`. `meter` counts
/// and limits the bytes from alpha to bravo. The other direction is only copied.
fn relay(listener: &TcpListener, target: SocketAddr, meter: &Meter) {
    let (mut alpha_side, _) = listener.accept().unwrap();
    let mut bravo_side = TcpStream::connect(target).unwrap();

    let mut from_bravo = bravo_side.try_clone().unwrap();
    let mut to_alpha = alpha_side.try_clone().unwrap();
    spawn("back", move || std::io::copy(&mut from_bravo, &mut to_alpha)).unwrap();

    let mut bytes = [0; 2048];
    while let Ok(count @ 1..) = alpha_side.read(&mut bytes) {
        let read_before = meter.bytes_read.fetch_add(count, Ordering::SeqCst);
        wait_until("the link opens", || read_before < meter.limit.load(Ordering::SeqCst));
        if bravo_side.write_all(&bytes[..count]).is_err() {
            break;
        }
    }
    bravo_side.shutdown(Shutdown::Both).ok();
}
/// Returns alpha and bravo, with a metering relay on the link from alpha to bravo. Alpha treats
/// bravo as a member with `role`.
fn metered(role: MemberRole) -> (Station, Station, Arc<Meter>) {
    let alpha = Station::new("alpha");
    let bravo = Station::new("bravo");
    let meter = Arc::new(Meter { bytes_read: 0.into(), limit: usize::MAX.into() });

    // The relay must listen on bravo's own IP address, because alpha also tries that address with
    // the relay's port. If nothing answered there, alpha would ask bravo to open the connection
    // instead, and that connection would bypass the relay.
    let target = bravo.network.local_addr();
    let listener = TcpListener::bind((target.ip(), 0)).unwrap();
    // A small receive buffer makes alpha notice a pause of the relay soon.
    sockopt::set_socket_recv_buffer_size(&listener, 8 << 10).unwrap();
    let address = listener.local_addr().unwrap().to_string().into();

    let relay_meter = Arc::clone(&meter);
    spawn("meter", move || relay(&listener, target, &relay_meter)).unwrap();

    // A long `dead_after` keeps alpha from dropping the link while the relay pauses.
    alpha.network.set_timing(super::PATIENCE);
    bravo.knows(&[&alpha, &bravo]);
    let behind_meter = Member { address, role, ..bravo.member.clone() };
    alpha.network.set_members(vec![alpha.member.clone(), behind_meter]);

    alpha.wait_for_link(&bravo, "connected");
    bravo.wait_for_link(&alpha, "connected");
    assert!(meter.bytes_read.load(Ordering::SeqCst) > 0, "alpha has connected without the meter");
    (alpha, bravo, meter)
}

/// Returns a document of 250 kB, which is the same at each call.
fn large() -> Document {
    random_document(5)
}

#[test]
fn a_peer_is_sent_only_the_parts_of_a_document_that_it_lacks() {
    for role in [MemberRole::Voter, MemberRole::Observer] {
        let (alpha, bravo, meter) = metered(role);

        // Let alpha learn which document bravo already has. That document has the same cluster.yaml
        // text as alpha's, but its attached data is new to alpha.
        bravo.network.note_accepted(&with_named(&large(), "count", &1).unwrap());
        bravo.send(&alpha, fetch(1));
        wait_until("alpha learns which document bravo has", || {
            !alpha.inbox.received("bravo").is_empty()
        });

        // Alpha sends three documents: one in which only the attached data is new, the same one
        // again, and one with an edited text. Each must take far fewer bytes on the link than a
        // whole document.
        let reattached = with_named(&large(), "count", &2).unwrap();
        let edited = document(&format!("# first\n{}# last\n", large().body));
        for document in [reattached.clone(), reattached, edited] {
            let before = meter.bytes_read.load(Ordering::SeqCst);
            let count = bravo.inbox.received("alpha").len();

            alpha.network.note_accepted(&document);
            let offer = Message::Offer(Offer { document });
            alpha.send(&bravo, offer.clone());
            wait_until("the document", || bravo.inbox.received("alpha").get(count) == Some(&offer));

            let sent = meter.bytes_read.load(Ordering::SeqCst) - before;
            assert!(sent < 4000, "{sent} bytes to the {role:?}");
        }
    }
}

#[test]
fn the_bases_of_patches_keep_no_parsed_document_in_memory() {
    let (alpha, bravo, _) = metered(MemberRole::Voter);
    let mut document = large();

    // Store a reference-counted marker inside the parsed cluster.yaml. When the network frees the
    // parsed form, the marker's count drops back to 1.
    let marker = Arc::new(());
    Arc::make_mut(&mut document.config).whole.0 = Some(marker.clone());

    alpha.network.note_accepted(&document);
    alpha.send(&bravo, Message::Offer(Offer { document }));
    wait_until("the document", || !bravo.inbox.received("alpha").is_empty());

    wait_until("the parsed document is freed", || Arc::strong_count(&marker) == 1);
}

#[test]
fn a_small_message_overtakes_a_document_on_a_slow_link() {
    for role in [MemberRole::Voter, MemberRole::Observer] {
        let (alpha, bravo, meter) = metered(role);

        // The link stalls after 20 kB, in the middle of the document.
        meter.limit.store(20_000, Ordering::SeqCst);
        let offer = Message::Offer(Offer { document: large() });
        alpha.send(&bravo, offer.clone());
        wait_until("the link is full", || meter.bytes_read.load(Ordering::SeqCst) > 20_000);

        // Raise the relay's limit from 20 kB to 80 kB. The large document still cannot get through,
        // so the small message arrives only if it overtakes the document.
        alpha.send(&bravo, fetch(1));
        meter.limit.store(80_000, Ordering::SeqCst);
        wait_until("the small message", || bravo.inbox.received("alpha") == [fetch(1)]);

        meter.limit.store(usize::MAX, Ordering::SeqCst);
        wait_until("the document", || bravo.inbox.received("alpha").last() == Some(&offer));
    }
}

/// The prefix of a document whose parsing blocks until the test lets it continue.
const SLOW: &str = "# slow\n";
/// Whether the parsing of a `SLOW` document has begun and is blocked.
static IS_PARSING: AtomicBool = AtomicBool::new(false);

/// Parses `body`. If it begins with [`SLOW`], this first sets [`IS_PARSING`] and blocks until the
/// test resets that flag.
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
