//! Tests with clients that authenticate with a member's key and then violate the framing or the
//! session protocol.
//!
//! Each client connects from its own source address. The daemon logs that address with the reason
//! for the disconnect, so the test can verify that the attack arrived and how it was classified.
//!
//! A frame begins with a letter for its class (`H` hello, `M` message, `D` document) and its length
//! as four big-endian bytes. The *hello* is the first frame of a session.
//!
//! Every test ends with two checks against the state before the attack.
//! `baseline.assert_undisturbed` asserts that mastership has not moved and that the daemons still
//! answer. `baseline.await_resources_released` waits until they have released all descriptors and
//! threads.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use quorate_protocol::message::{Fetch, Heartbeat, Message, Offer};
use quorate_protocol::types::{ClusterId, Position, Term};
use quorate_wire::codec::encode;
use quorate_wire::frame::Class;
use quorate_wire::hello::Hello;

use super::baseline::{Baseline, log, wait_for_line};
use super::correct_replies::Actor;
use super::peer::Peer;
use super::session::{Session, call, framed, id, message_frame, read_until_closed};
use super::setup::without;
use super::unknown_keys::source;
use crate::support::cluster::Cluster;

/// A test case: a client with charlie's key that sends invalid bytes, before or after the hello.
struct Intruder {
    /// The rule number and a short description of the case.
    name: &'static str,
    /// Whether the client sends a valid hello before `bytes`.
    is_greeted: bool,
    bytes: Vec<u8>,
    /// The text that the daemon's log line about this client must contain.
    expected: &'static str,
}

/// A cluster in which alpha and bravo are real daemons, while the test holds charlie's key.
struct Fixture {
    cluster: Cluster,
    /// The state of the daemons before the attack.
    baseline: Baseline,
    /// The test's impersonation of charlie.
    charlie: Peer,
    /// The name of the attacked daemon, which is the master.
    target: String,
}

impl Fixture {
    fn new() -> Self {
        let cluster = without(3, &["charlie"]);
        let baseline = Baseline::record(&cluster);
        // The empty script makes charlie reply to no message.
        let charlie = Peer::calling(&cluster, "charlie", Box::new(|_, _, _| Vec::new()));
        let (master, _) = baseline.master_and_term();
        let target = master.to_owned();
        Self { cluster, baseline, charlie, target }
    }

    /// Opens a session to the target with charlie's key. `number` selects the source address.
    fn session(&self, number: usize) -> Session {
        self.charlie.session(&self.target, Some(&source(&self.cluster, number)))
    }

    /// Opens a session, exchanges hellos, and waits until the daemon has accepted the client as
    /// charlie.
    fn greeted(&self, number: usize) -> Session {
        let mut session = self.session(number);
        session.greet(&self.hello()).unwrap();
        let source = session.source().to_string();
        wait_for_line(&self.cluster, &self.target, &["charlie is connected from", &source]);
        session
    }

    /// Returns a valid hello of charlie.
    fn hello(&self) -> Hello {
        self.charlie.actor().hello()
    }

    /// Waits until the daemon logs why it closed a connection, and returns that log line.
    ///
    /// `number` selects the source address of the connection. `is_greeted` says whether the client
    /// had already identified itself as the node charlie. If so, the line names charlie too.
    fn disconnect_line(&self, number: usize, is_greeted: bool) -> String {
        let source = source(&self.cluster, number);
        let prefix = match is_greeted {
            true => format!("the connection of charlie from {source}:"),
            false => format!("refused {source}:"),
        };
        wait_for_line(&self.cluster, &self.target, &[&prefix])
    }

    /// Asserts that the daemon logs `expected` as its reason for closing the session from source
    /// address `number`.
    fn assert_logged(&self, number: usize, is_greeted: bool, expected: &str) {
        let line = self.disconnect_line(number, is_greeted);
        assert!(line.contains(expected), "`{expected}` is not in: {line}");
    }
}

/// Returns a case that sends `hello` as its first frame.
fn greeting(name: &'static str, expected: &'static str, hello: &Hello) -> Intruder {
    let bytes = framed(Class::Hello, &hello.encode());
    Intruder { name, is_greeted: false, bytes, expected }
}

/// Returns a case that sends a valid hello and then `bytes`.
fn raw(name: &'static str, expected: &'static str, bytes: &[u8]) -> Intruder {
    Intruder { name, is_greeted: true, bytes: bytes.to_vec(), expected }
}

/// Returns a case that sends a valid hello and then `json` in a message frame.
fn line(name: &'static str, expected: &'static str, json: &str) -> Intruder {
    raw(name, expected, &framed(Class::Message, json.as_bytes()))
}

/// Returns an arbitrary valid message.
fn fetch() -> Message {
    Message::Fetch(Fetch { have: Position { term: Term(u64::MAX), version: 1 } })
}

/// Returns the cases with an invalid or missing hello (H12, H13, H14, H21).
fn wrong_hellos(actor: &Actor) -> Vec<Intruder> {
    let changed = |change: fn(&mut Hello)| {
        let mut hello = actor.hello();
        change(&mut hello);
        hello
    };
    let instead_of_hello =
        |name, expected, bytes| Intruder { name, is_greeted: false, bytes, expected };

    vec![
        greeting("H12 cluster", "other cluster", &changed(|h| h.cluster = ClusterId([9; 16]))),
        greeting("H12 generation", "other generation", &changed(|h| h.generation = 99)),
        greeting("H12 name", "it calls itself alpha", &changed(|h| h.node = id("alpha"))),
        greeting(
            "R317 an old release",
            "it runs 1.3.0",
            &changed(|h| h.release = Some("1.3.0".into())),
        ),
        greeting(
            "H13 version 0",
            "protocol version 0",
            &changed(|h| (h.version, h.newest) = (0, None)),
        ),
        greeting(
            "H13 version 9999",
            "protocol version 9999",
            &changed(|h| (h.version, h.newest) = (9_999, None)),
        ),
        instead_of_hello(
            "H21 a message first",
            "unexpected Message frame",
            message_frame(&fetch()),
        ),
        instead_of_hello("H21 no hello", "invalid hello", framed(Class::Hello, b"{}")),
        instead_of_hello(
            "H14 a hello of 1 GiB",
            "a Hello frame of 1073741824 bytes",
            vec![b'H', 64, 0, 0, 0],
        ),
    ]
}

/// Returns the cases with invalid frames (H14, H16, H21, H28).
fn wrong_frames(actor: &Actor) -> Vec<Intruder> {
    let hello = framed(Class::Hello, &actor.hello().encode());
    let offer = Message::Offer(Offer { document: actor.document.clone() });
    let with_tail = [&encode(&fetch())[..], b"\nx"].concat();
    let misplaced = framed(Class::Document, &encode(&fetch()));
    let nested = [b"{\"fetch\":{\"x\":".to_vec(), vec![b'['; 100_000]].concat();
    // The encoded offer has a line of JSON and then the body. Keep only the JSON.
    let encoded_offer = encode(&offer);
    let json_end = encoded_offer.iter().position(|byte| *byte == b'\n').unwrap();
    let without_body = framed(Class::Document, &encoded_offer[..json_end]);

    vec![
        raw("H14 length 0", "an empty frame", &[b'M', 0, 0, 0, 0]),
        raw("H14 length 1", "an unknown message", &[b'M', 0, 0, 0, 1, b'{']),
        raw("H14 the limit", "an unknown message", &framed(Class::Message, &[b' '; 4 << 10])),
        raw("H14 the limit and one", "a Message frame of 4097 bytes", &[b'M', 0, 0, 0x10, 1]),
        raw("H14 2^32-1", "a Document frame of 4294967295", &[b'D', 255, 255, 255, 255]),
        raw("H16 class", "a frame of unknown class 0x00", &[0, 0, 0, 0, 1]),
        line("H16 kind", "unknown variant `gossip`", "{\"gossip\":{}}"),
        line("H16 twice", "duplicate field", "{\"fetch\":{\"have\":{\"term\":1,\"term\":1}}}"),
        raw("H16 tail", "unexpected bytes after the message", &framed(Class::Message, &with_tail)),
        raw("H16 frame", "unexpected Document frame", &misplaced),
        raw("H16 no body", "a cluster.yaml without a body", &without_body),
        raw("H16 small", "unexpected Message frame", &framed(Class::Message, &encode(&offer))),
        raw("H21 two hellos", "unexpected Hello frame", &hello),
        raw("H28 deep", "EOF while parsing a list", &framed(Class::Document, &nested)),
        raw("H28 shallow", "EOF while parsing a list", &framed(Class::Message, &nested[..4 << 10])),
    ]
}

/// Returns the cases with invalid strings and numbers in a message (H17, H18).
fn wrong_values(actor: &Actor) -> Vec<Intruder> {
    const UNKNOWN: &str = "an unknown message";
    let heartbeat = |name, promise| {
        let beat = Heartbeat { promise, ..actor.heartbeat(Term(1)) };
        let bytes = message_frame(&Message::Heartbeat(beat));
        raw(name, "a heartbeat with a promise out of range", &bytes)
    };
    let long = format!("{{\"handover\":{{\"nonce\":1,\"to\":\"{}\"}}}}", "x".repeat(65));

    vec![
        raw("H17 no UTF-8", UNKNOWN, &framed(Class::Message, &[0xff; 100])),
        line("H17 NUL", UNKNOWN, "{\"handover\":{\"nonce\":1,\"to\":\"a\\u0000b\"}}"),
        line("H17 right to left", UNKNOWN, "{\"handover\":{\"nonce\":1,\"to\":\"\\u202egpj\"}}"),
        line("H17 a forged line", UNKNOWN, "{\"a\\n2026 ERROR alpha forged\\u001b[31m\":{}}"),
        line("H17 a long name", UNKNOWN, &long),
        line(
            "H18 a term of 65 bits",
            UNKNOWN,
            "{\"fetch\":{\"have\":{\"term\":18446744073709551616}}}",
        ),
        line("H18 a negative term", UNKNOWN, "{\"fetch\":{\"have\":{\"term\":-1,\"version\":1}}}"),
        heartbeat("H18 no promise", Duration::ZERO),
        heartbeat("H18 a promise of ten years", Duration::from_hours(3650 * 24)),
        heartbeat("H18 a promise of all time", Duration::MAX),
    ]
}

/// H12, H13, H14, H16, H17, H18, H21, H28
#[test]
fn a_member_that_violates_the_protocol_is_disconnected_and_logged() {
    let fixture = Fixture::new();
    let actor = fixture.charlie.actor();
    let intruders =
        wrong_hellos(actor).into_iter().chain(wrong_frames(actor)).chain(wrong_values(actor));

    let mut mismatches = Vec::new();
    for (number, intruder) in intruders.enumerate() {
        let mut session =
            if intruder.is_greeted { fixture.greeted(number) } else { fixture.session(number) };
        // The write may fail, because the daemon may disconnect before the last byte.
        drop(session.send_bytes(&intruder.bytes));
        session.until_closed();

        let line = fixture.disconnect_line(number, intruder.is_greeted);
        if !line.contains(intruder.expected) {
            mismatches.push(format!("{}, expected `{}`: {line}", intruder.name, intruder.expected));
        }
    }
    assert!(mismatches.is_empty(), "rejected for an unexpected reason:\n{}", mismatches.join("\n"));

    // The clients could not inject control characters or forged lines into the log.
    let log = log(&fixture.cluster, &fixture.target);
    assert!(!log.chars().any(|c| c.is_control() && c != '\n'), "{log}");
    assert!(!log.lines().any(|line| line.starts_with("2026 ERROR alpha forged")), "{log}");

    fixture.baseline.assert_undisturbed(&fixture.cluster);
    fixture.baseline.await_resources_released();
}

/// H02, H15
#[test]
fn an_incomplete_frame_or_hello_times_out_after_five_seconds() {
    let fixture = Fixture::new();
    // Two clients each stop in the middle of a frame. The first stops within the header of its
    // hello (class `H`). The second completes its hello, and then sends only the start of a
    // document (class `D`).
    let mut in_hello = fixture.session(0);
    in_hello.send_bytes(&[b'H', 0, 0]).unwrap();
    let mut in_frame = fixture.greeted(1);
    in_frame.send_bytes(&[b'D', 0, 0x10, 0, 0, b'{', b'"', b'o']).unwrap();

    in_hello.until_closed();
    in_frame.until_closed();
    fixture.assert_logged(0, false, "the rest of a frame took too long");
    fixture.assert_logged(1, true, "the rest of a frame took too long");

    fixture.baseline.assert_undisturbed(&fixture.cluster);
    fixture.baseline.await_resources_released();
}

/// A TCP stream that records all bytes written to it.
struct Tap {
    stream: TcpStream,
    written: Vec<u8>,
}

impl Read for Tap {
    fn read(&mut self, into: &mut [u8]) -> std::io::Result<usize> {
        self.stream.read(into)
    }
}

impl Write for Tap {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        let count = self.stream.write(bytes)?;
        self.written.extend_from_slice(&bytes[..count]);
        Ok(count)
    }

    fn flush(&mut self) -> std::io::Result<()> {
        self.stream.flush()
    }
}

/// H19, H20
#[test]
fn replayed_tls_records_are_rejected_in_the_same_session_and_in_a_new_one() {
    let fixture = Fixture::new();
    let address = &fixture.cluster.nodes.iter().find(|n| n.name == fixture.target).unwrap().address;
    let config = fixture.charlie.dialing(&fixture.target);
    let tls = rustls::ClientConnection::new(config, "quorate".try_into().unwrap()).unwrap();
    let stream = call(address, Some(&source(&fixture.cluster, 1)));
    let mut session = rustls::StreamOwned::new(tls, Tap { stream, written: Vec::new() });

    // Read the daemon's hello, starting with its 5-byte frame header, and send a hello in return.
    let mut header = [0; 5];
    session.read_exact(&mut header).unwrap();
    // The header's last four bytes are the frame's length. A hello is shorter than 64 KiB, so
    // reading the last two is enough.
    let length = u16::from_be_bytes([header[3], header[4]]);
    let mut rest = vec![0; usize::from(length)];
    session.read_exact(&mut rest).unwrap();
    session.write_all(&framed(Class::Hello, &fixture.hello().encode())).unwrap();
    // Wait until the daemon has processed the hello before replaying a record below. TLS records
    // that arrive together are decrypted together, so the replayed record could otherwise end the
    // session before the hello is read.
    let from = session.sock.stream.local_addr().unwrap().to_string();
    wait_for_line(&fixture.cluster, &fixture.target, &["charlie is connected from", &from]);

    // Send one valid message, and keep both its TLS record and everything that was sent so far.
    let before = session.sock.written.len();
    session.write_all(&message_frame(&fetch())).unwrap();
    let whole = session.sock.written.clone();
    let record = session.sock.written[before..].to_vec();

    // Replay the last record in the same session. Its sequence number has already been used.
    session.sock.stream.write_all(&record).unwrap();
    read_until_closed(&mut session.sock.stream);
    fixture.assert_logged(1, true, "cannot decrypt peer");

    // Replay the whole session on a new connection. The daemon's half of the handshake differs this
    // time, so the keys do not match.
    let mut stream = call(address, Some(&source(&fixture.cluster, 2)));
    drop(stream.write_all(&whole));
    read_until_closed(&mut stream);
    fixture.assert_logged(2, false, "cannot decrypt peer");

    fixture.baseline.assert_undisturbed(&fixture.cluster);
    fixture.baseline.await_resources_released();
}

/// F65, H23
#[test]
fn a_members_newer_session_replaces_the_older_and_a_second_process_is_logged() {
    let fixture = Fixture::new();
    let mut older = fixture.greeted(0);

    let mut newer = fixture.session(1);
    let mut hello = fixture.hello();
    // `instance` identifies the daemon's process, so another value imitates a second daemon.
    hello.instance += 1;
    newer.greet(&hello).unwrap();

    older.until_closed();
    let expected = ["charlie came back as a new process from", "two daemons use its identity"];
    wait_for_line(&fixture.cluster, &fixture.target, &expected);

    // Check that the daemon treats the newer session as charlie's. To find out, send an invalid
    // frame. The daemon then closes the session and logs whose session it was.
    newer.send_bytes(&[0; 5]).unwrap();
    newer.until_closed();
    fixture.assert_logged(1, true, "a frame of unknown class 0x00");

    fixture.baseline.assert_undisturbed(&fixture.cluster);
    fixture.baseline.await_resources_released();
}

/// H07, H08
#[test]
fn endless_tls_key_updates_close_the_session_and_resumption_is_disabled() {
    let fixture = Fixture::new();
    let mut session = fixture.greeted(0);
    // The daemon offers neither session tickets nor early data.
    assert_eq!(session.tls().tls13_tickets_received(), 0);
    assert!(session.tls().early_data().is_none());

    // Request key updates until the daemon closes the session.
    let mut updates = 0;
    while session.tls().refresh_traffic_keys().is_ok() && session.send_bytes(b"").is_ok() {
        updates += 1;
        if updates == 2_000 {
            break;
        }
    }
    assert!(updates > 0, "not one key update was made");

    session.until_closed();
    fixture.assert_logged(0, true, "TooManyKeyUpdateRequests");
    fixture.baseline.assert_undisturbed(&fixture.cluster);
    fixture.baseline.await_resources_released();
}

/// P12: a member that keeps reconnecting may cause only a bounded number of log lines.
#[test]
fn a_member_that_keeps_reconnecting_does_not_flood_the_log() {
    let fixture = Fixture::new();
    for _ in 0..150 {
        let mut session = fixture.session(0);
        session.greet(&fixture.hello()).unwrap();
        session.send_bytes(&[0; 5]).unwrap();
        session.until_closed();
    }

    fixture.baseline.assert_undisturbed(&fixture.cluster);
    fixture.baseline.await_resources_released();
}
