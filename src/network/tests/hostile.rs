//! Tests with unknown clients and misbehaving peers on real sockets (H01-H30). The node must
//! disconnect them in time, and other peers must not be affected.
//!
//! The `assert_…` functions take a member role, so that the `observers` module can repeat the same
//! tests for observers.

use quorate_protocol::membership::Membership;
use quorate_wire::cluster_query::{self, ClusterQuery};
use quorate_wire::frame::Frames;

use super::*;

/// Reads until the other side closes the connection, and returns how long that took.
#[track_caller]
fn time_to_close(stream: &mut impl Read) -> Duration {
    let start = Deadline::now();
    let mut bytes = [0; 4096];
    loop {
        match stream.read(&mut bytes) {
            Ok(0) => break,
            Ok(_) => {}
            Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) => {
                panic!("still open after {:?}", Deadline::now().since(start));
            }
            // Any other error, such as a reset or a TLS alert, also means that the connection is
            // closed.
            Err(_) => break,
        }
    }

    Deadline::now().since(start)
}

/// Opens a plain TCP connection to the peer port of `station`.
fn connect_to(station: &Station) -> TcpStream {
    let stream = TcpStream::connect(station.network.local_addr()).unwrap();
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    stream
}

/// The longest delay that still counts as immediate. It is well below the node's connection timeout
/// of five seconds, so a test can tell the two apart.
const AT_ONCE: Duration = Duration::from_secs(3);

/// H01
#[test]
fn a_client_that_sends_nothing_is_disconnected_after_five_seconds() {
    let alpha = Station::new("alpha");
    let took = time_to_close(&mut connect_to(&alpha));
    assert!(took > Duration::from_secs(4) && took < Duration::from_secs(8), "{took:?}");
}

/// H02
#[test]
fn a_client_that_trickles_bytes_is_disconnected_after_five_seconds() {
    let alpha = Station::new("alpha");
    let mut stream = connect_to(&alpha);
    let start = Deadline::now();

    // Send a TLS handshake record of 16 KiB, one byte at a time. The first five bytes are the
    // header of the record, and the next four the header of a `ClientHello`. Filler follows.
    let mut bytes = [0x16, 3, 1, 0x40, 0, 1, 0, 0x3f, 0xfc].into_iter().chain(std::iter::repeat(3));
    while stream.write_all(&[bytes.next().unwrap()]).is_ok() {
        assert!(Deadline::now().since(start) < PATIENCE, "still open");
        std::thread::park_timeout(Duration::from_millis(20));
    }

    let took = Deadline::now().since(start);
    assert!(took > Duration::from_secs(4) && took < Duration::from_secs(8), "{took:?}");
}

/// H03, H05
#[test]
fn a_client_that_sends_garbage_is_disconnected_at_once_and_peers_stay_connected() {
    let (alpha, bravo) = pair();

    // Build a TLS `ClientHello` of 64 KiB that spans four records.
    let record = [&[0x16, 3, 1, 0x40, 0][..], &[0; 0x4000]].concat();
    let mut huge_hello = record.repeat(4);
    huge_hello[5..9].copy_from_slice(&[1, 0, 0xff, 0xfc]);

    // Build a minimal `ClientHello` that offers only TLS 1.0.
    let tls_1_0 = [&[0x16, 3, 1, 0, 45, 1, 0, 0, 41, 3, 1][..], &[7; 32], &[0, 0, 2, 0, 47, 1, 0]];

    for noise in [
        &b"GET / HTTP/1.1\r\nHost: x\r\n\r\n"[..],
        b"SSH-2.0-OpenSSH_9.9\r\n",
        // The start of an SSL 2 hello.
        &[0x80, 0x2e, 1, 0, 2, 0, 0x15, 0, 0, 0, 16],
        &tls_1_0.concat(),
        &huge_hello,
        &[0; 4096],
        &[0xff; 70_000],
        // The header of a handshake record that exceeds the maximum length.
        &[0x16, 3, 1, 0xff, 0xff],
        // A fatal TLS alert, `handshake_failure`.
        &[0x15, 3, 3, 0, 2, 2, 40],
    ] {
        let mut stream = connect_to(&alpha);
        // The node may close the connection before all of the garbage is written.
        let _ = stream.write_all(noise);
        let took = time_to_close(&mut stream);
        assert!(took < AT_ONCE, "{took:?} for {:?}", &noise[..noise.len().min(40)]);
    }

    assert_eq!(alpha.link(&bravo), "connected");
    bravo.send(&alpha, fetch(1));
    wait_until("alpha receives the message", || alpha.inbox.received("bravo") == [fetch(1)]);
}

/// Returns a TLS client that connects to `server` and presents `keys`, which need not belong to a
/// member.
fn tls_client(server: &Station, keys: &Keys) -> ClientConnection {
    let trust = Arc::new(PinnedKeys::default());
    trust.set(std::iter::once(&server.member));
    let config = tls::dialing(keys, &trust, &server.name).unwrap();
    ClientConnection::new(config, "x".try_into().unwrap()).unwrap()
}

/// H04
#[test]
fn a_client_that_closes_during_the_handshake_is_disconnected_at_once() {
    let alpha = Station::new("alpha");
    let mut stream = connect_to(&alpha);
    let mut tls = tls_client(&alpha, &Keys::generate(&id("x")));

    // Send the `ClientHello`, followed by a `close_notify` alert.
    tls.write_tls(&mut stream).unwrap();
    stream.write_all(&[0x15, 3, 3, 0, 2, 1, 0]).unwrap();
    stream.shutdown(std::net::Shutdown::Write).unwrap();

    assert!(time_to_close(&mut stream) < AT_ONCE);
}

/// H09
#[test]
fn a_client_with_an_unknown_key_is_disconnected_without_receiving_data() {
    let (alpha, bravo) = pair();
    // The key carries the name bravo, but is not the key that alpha has pinned for bravo.
    let tls = tls_client(&alpha, &Keys::generate(&id("bravo")));
    let mut session = StreamOwned::new(tls, connect_to(&alpha));

    let mut received = Vec::new();
    assert!(session.read_to_end(&mut received).is_err());
    assert_eq!(received, b"", "the node must not even send its hello");
    assert_eq!(alpha.link(&bravo), "connected");
}

/// A certificate resolver for a TLS client that presents no certificate.
#[derive(Debug)]
struct NoKey;

impl rustls::client::ResolvesClientCert for NoKey {
    fn resolve(
        &self,
        _: &[&[u8]],
        _: &[rustls::SignatureScheme],
    ) -> Option<Arc<rustls::sign::CertifiedKey>> {
        None
    }

    fn has_certs(&self) -> bool {
        false
    }
}

/// H09
#[test]
fn a_client_without_a_key_is_refused() {
    let alpha = Station::new("alpha");
    let trust = Arc::new(PinnedKeys::default());
    trust.set(std::iter::once(&alpha.member));
    let config = tls::dialing(&alpha.keys(), &trust, &alpha.name).unwrap();
    let mut config = (*config).clone();
    config.client_auth_cert_resolver = Arc::new(NoKey);
    let tls = ClientConnection::new(Arc::new(config), "x".try_into().unwrap()).unwrap();
    let mut session = StreamOwned::new(tls, connect_to(&alpha));

    let mut received = Vec::new();
    assert!(session.read_to_end(&mut received).is_err());
    assert_eq!(received, b"");
}

/// Returns whether the node has closed `stream`, on which the test has sent nothing. While such a
/// connection is open, there is nothing to read from it.
fn is_closed(mut stream: &TcpStream) -> bool {
    stream.set_nonblocking(true).unwrap();
    !matches!(stream.read(&mut [0]), Err(error) if error.kind() == ErrorKind::WouldBlock)
}
/// F109, H22
#[test]
fn idle_connections_of_unknown_clients_do_not_keep_a_peer_from_connecting() {
    let alpha = Station::new("alpha");
    let bravo = Station::new("bravo");
    let strangers: Vec<_> = (0..300).map(|_| connect_to(&alpha)).collect();

    alpha.knows(&[&bravo]);
    bravo.knows(&[&alpha]);
    bravo.wait_for_link(&alpha, "connected");
    alpha.wait_for_link(&bravo, "connected");

    // The node keeps at most 64 of the unauthenticated connections open.
    let disconnected = strangers.iter().filter(|stream| is_closed(stream));
    assert!(disconnected.count() >= 300 - 64);
}

// The following tests use a faulty or compromised peer, which has a valid key (P12).

pub(super) type TlsStream = StreamOwned<ClientConnection, TcpStream>;

/// Opens a TLS session to `to` with the key of `peer`, and reads the hello that `to` sends.
pub(super) fn session_of(peer: &Station, to: &Station) -> TlsStream {
    let (session, _) = greeted_session_of(peer, to);
    session
}

/// Like `session_of`, but also returns the hello that `to` has sent.
pub(super) fn greeted_session_of(peer: &Station, to: &Station) -> (TlsStream, Hello) {
    let mut session = StreamOwned::new(tls_client(to, &peer.keys()), connect_to(to));

    // A frame header consists of the class byte (`H` for a hello) and a big-endian length of four
    // bytes. A hello is short, so its length fits into the last two bytes.
    let mut frame_header = [0; 5];
    session.read_exact(&mut frame_header).unwrap();
    assert_eq!(frame_header[0], b'H');

    let length = u16::from_be_bytes([frame_header[3], frame_header[4]]);
    let mut payload = vec![0; usize::from(length)];
    session.read_exact(&mut payload).unwrap();
    (session, Hello::decode(&payload).unwrap())
}

/// Returns `payload` with the frame header for `class` in front of it.
pub(super) fn framed(class: Class, payload: &[u8]) -> Vec<u8> {
    [&header(class, payload).unwrap()[..], payload].concat()
}

/// Returns a valid hello for `station`, with an arbitrary process instance number (42) and the
/// initial write count (1).
pub(super) fn hello_of(station: &Station) -> Hello {
    Hello::of(&identity(&station.name, CLUSTER), 42, 1)
}

/// Returns the hello of `station` as a complete frame.
fn greeting(station: &Station) -> Vec<u8> {
    framed(Class::Hello, &hello_of(station).encode())
}

/// Returns alpha and its peer bravo. Bravo's network is stopped, so that a test can use bravo's key
/// to impersonate it.
pub(super) fn alpha_and_the_key_of_bravo() -> (Station, Station) {
    alpha_and_the_key_of(MemberRole::Voter)
}

/// Like `alpha_and_the_key_of_bravo`, but bravo has the role `role`.
pub(super) fn alpha_and_the_key_of(role: MemberRole) -> (Station, Station) {
    let alpha = Station::new("alpha");
    let mut bravo = Station::new("bravo");
    bravo.member.role = role;
    bravo.network.stop(Duration::ZERO);
    alpha.knows(&[&bravo]);
    (alpha, bravo)
}

#[test]
fn a_peer_that_violates_the_protocol_is_disconnected_at_once() {
    assert_protocol_violations_disconnect(MemberRole::Voter);
}

/// Asserts that a member with `role` is disconnected at once for each kind of protocol violation.
pub(super) fn assert_protocol_violations_disconnect(role: MemberRole) {
    let (alpha, bravo) = alpha_and_the_key_of(role);
    let hello = || greeting(&bravo);
    let after_hello = |bytes: &[u8]| [&hello(), bytes].concat();

    let mut other_cluster = hello_of(&bravo);
    other_cluster.cluster = ClusterId([9; 16]);
    let mut unknown_version = hello_of(&bravo);
    unknown_version.version = 9_999;
    let document_in_small_frame = framed(Class::Message, &encode(&offer(10)));

    for bytes in [
        // The hello has the wrong cluster, an unknown version, or the name of another node.
        framed(Class::Hello, &other_cluster.encode()),
        framed(Class::Hello, &unknown_version.encode()),
        framed(Class::Hello, &hello_of(&alpha).encode()),
        // The hello is missing, or is sent twice.
        framed(Class::Message, &encode(&fetch(1))),
        after_hello(&hello()),
        // The message is of an unknown type, is not JSON, or is followed by further data.
        after_hello(&framed(Class::Message, b"{\"gossip\":{}}")),
        after_hello(&framed(Class::Message, &[0xff; 100])),
        after_hello(&framed(Class::Message, &[&encode(&fetch(1))[..], b"\nx"].concat())),
        // The class of the frame does not match the message in it.
        after_hello(&framed(Class::Document, &encode(&fetch(1)))),
        after_hello(&document_in_small_frame),
        // The frame header announces an empty message, a message above the limit of 4 KiB, a
        // document of 4 GiB, or an unknown class.
        after_hello(&[b'M', 0, 0, 0, 0]),
        after_hello(&[b'M', 0, 0, 0x10, 1]),
        after_hello(&[b'D', 0xff, 0xff, 0xff, 0xff]),
        after_hello(&[0, 0, 0, 0, 1]),
    ] {
        let mut session = session_of(&bravo, &alpha);
        session.write_all(&bytes).unwrap();
        assert!(time_to_close(&mut session) < AT_ONCE, "{bytes:?}");
    }

    assert_eq!(alpha.inbox.received("bravo"), []);
}

/// H15
#[test]
fn a_peer_that_leaves_a_frame_incomplete_is_disconnected_after_five_seconds() {
    assert_incomplete_frame_times_out(MemberRole::Voter);
}

/// Asserts that a member with `role` is disconnected if it does not complete a frame within five
/// seconds.
pub(super) fn assert_incomplete_frame_times_out(role: MemberRole) {
    let (alpha, bravo) = alpha_and_the_key_of(role);
    let mut session = session_of(&bravo, &alpha);
    session.write_all(&greeting(&bravo)).unwrap();

    // The header announces a document of 1 MiB, but only three bytes follow.
    session.write_all(&[b'D', 0, 0x10, 0, 0, b'{', b'"', b'o']).unwrap();
    let took = time_to_close(&mut session);
    assert!(took > Duration::from_secs(4) && took < Duration::from_secs(8), "{took:?}");
}

/// H23
#[test]
fn a_new_session_of_a_peer_replaces_the_older_one() {
    assert_newest_session_wins(MemberRole::Voter);
}

/// Asserts that a second session of a member with `role` closes the first one and stays usable.
pub(super) fn assert_newest_session_wins(role: MemberRole) {
    let (alpha, bravo) = alpha_and_the_key_of(role);
    let mut older = session_of(&bravo, &alpha);
    let mut newer = session_of(&bravo, &alpha);

    // Each session in turn sends its hello and one message.
    for (version, session) in [(0, &mut older), (1, &mut newer)] {
        session.write_all(&greeting(&bravo)).unwrap();
        session.write_all(&framed(Class::Message, &encode(&fetch(version)))).unwrap();
        let count = usize::try_from(version + 1).unwrap();
        wait_until("the message of this session", || alpha.inbox.received("bravo").len() == count);
    }
    assert!(time_to_close(&mut older) < AT_ONCE);
    newer.write_all(&framed(Class::Message, &encode(&fetch(9)))).unwrap();
    wait_until("a further message on the newer session", || {
        alpha.inbox.received("bravo").len() == 3
    });
}

/// F120, H26
#[test]
fn a_flood_of_messages_is_throttled_without_losing_any() {
    assert_flood_is_throttled(MemberRole::Voter);
}

/// Asserts that a flood of messages from a member with `role` is read completely, but at a limited
/// rate.
pub(super) fn assert_flood_is_throttled(role: MemberRole) {
    let (alpha, bravo) = alpha_and_the_key_of(role);
    let mut session = session_of(&bravo, &alpha);
    session.write_all(&greeting(&bravo)).unwrap();

    let start = Deadline::now();
    for version in 0..1_500 {
        session.write_all(&framed(Class::Message, &encode(&fetch(version)))).unwrap();
    }

    alpha.inbox.wait_for("all messages", |inputs| inputs.len() == 1_500);
    // Reading the 1,500 messages takes about 2 s: the node accepts a burst of 500, and then the
    // other 1,000 at 500 per second.
    assert!(Deadline::now().since(start) > Duration::from_millis(1_800));
}

/// Returns a listener, its address, and a TLS server connection that presents bravo's key and
/// trusts alpha.
fn listening_as(bravo: &Station, alpha: &Station) -> (TcpListener, SocketAddr, ServerConnection) {
    let trust = Arc::new(PinnedKeys::default());
    trust.set(std::iter::once(&alpha.member));
    let config = tls::listening(&bravo.keys(), &trust).unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    (listener, address, ServerConnection::new(config).unwrap())
}

/// F23, H25
#[test]
fn a_peer_that_never_reads_is_disconnected_and_does_not_delay_other_peers() {
    assert_stalled_reader_is_disconnected(MemberRole::Voter);
}

/// Asserts that a member with `role` is disconnected if it never reads, and that messages to other
/// peers keep flowing meanwhile.
pub(super) fn assert_stalled_reader_is_disconnected(role: MemberRole) {
    let (alpha, healthy) = pair();
    let mut stalled = Station::new("delta");
    let (listener, address, tls) = listening_as(&stalled, &alpha);
    stalled.member.address = address.to_string().as_str().into();
    stalled.member.role = role;
    alpha.knows(&[&stalled, &healthy]);

    // The stalled peer sends its hello, and then never reads.
    let (stream, _) = listener.accept().unwrap();
    let mut session = StreamOwned::new(tls, stream);
    session.write_all(&greeting(&stalled)).unwrap();
    alpha.wait_for_link(&stalled, "connected");

    // Send large documents to the stalled peer until alpha gives up on it. They all differ, so that
    // their patches are large too. In every round, a message to the healthy peer must still arrive.
    let mut version = 0;
    wait_until("the stalled peer is disconnected", || {
        alpha.send(&stalled, Message::Offer(Offer { document: random_document(version) }));
        alpha.send(&healthy, fetch(version));
        version += 1;
        wait_until("the healthy peer receives its message", || {
            healthy.inbox.received("alpha").last() == Some(&fetch(version - 1))
        });
        alpha.link(&stalled) != "connected"
    });
}

#[test]
fn a_peer_that_sends_on_a_connection_that_it_should_only_read_is_disconnected() {
    assert_sending_in_reverse_disconnects(MemberRole::Voter);
}

/// Asserts that a member with `role` is disconnected if it sends a message on the connection that
/// alpha has dialed. After the hellos, only the dialing side may send messages.
pub(super) fn assert_sending_in_reverse_disconnects(role: MemberRole) {
    let alpha = Station::new("alpha");
    let mut bravo = Station::new("bravo");
    let (listener, address, tls) = listening_as(&bravo, &alpha);
    bravo.member.address = address.to_string().as_str().into();
    bravo.member.role = role;
    alpha.knows(&[&bravo]);

    let (stream, _) = listener.accept().unwrap();
    let mut session = StreamOwned::new(tls, stream);
    session.write_all(&greeting(&bravo)).unwrap();
    alpha.wait_for_link(&bravo, "connected");

    session.write_all(&framed(Class::Message, &encode(&fetch(1)))).unwrap();
    drop(listener);

    assert!(time_to_close(&mut session) < AT_ONCE);
    assert_eq!(alpha.inbox.received("bravo"), []);
}

/// Promises: P7
#[test]
fn a_peer_that_stalls_during_the_handshake_is_redialed_after_dead_after() {
    let alpha = Station::new("alpha");
    let mut bravo = Station::new("bravo");
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    bravo.member.address = listener.local_addr().unwrap().to_string().into();
    alpha.knows(&[&bravo]);

    let (mut stream, _) = listener.accept().unwrap();
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    // Alpha must abandon the stalled handshake after `dead_after`, which is 1 s here. It must not
    // apply the 5 s timeout for incoming handshakes. `AT_ONCE` (3 s) lies between the two.
    assert!(time_to_close(&mut stream) < AT_ONCE);
    // Alpha dials again.
    listener.accept().unwrap();
}

/// F24
#[test]
fn another_kind_of_server_at_a_peers_address_is_reported_as_not_quorate() {
    let alpha = Station::new("alpha");
    let mut bravo = Station::new("bravo");
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    bravo.member.address = listener.local_addr().unwrap().to_string().into();
    alpha.knows(&[&bravo]);

    let (mut stream, _) = listener.accept().unwrap();
    stream.write_all(b"HTTP/1.1 400 Bad Request\r\n\r\n").unwrap();
    alpha.wait_for_link(&bravo, "does not speak quorate (no TLS)");
}

/// A node believes a report of a forced recovery from anybody who knows the node's storage id. So
/// it must not reveal that id when it asks a server with an unknown key about such a recovery.
/// R104
#[test]
fn a_server_with_an_unknown_key_at_a_voters_address_is_not_told_the_storage_id() {
    let alpha = Station::new("alpha");
    let mut bravo = Station::new("bravo");
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    bravo.member.address = listener.local_addr().unwrap().to_string().into();

    // Alpha sends the query only if its cluster.yaml lists both nodes as voters.
    let mut accepted = document("#");
    let voters = vec![alpha.member.clone(), bravo.member.clone()];
    Arc::make_mut(&mut accepted.config).members = Membership::new(voters).unwrap();
    *alpha.inbox.document.lock().unwrap() = Some(accepted);
    alpha.knows(&[&bravo]);

    // The server at bravo's address has a key of its own, and accepts cluster queries.
    let trust = Arc::new(PinnedKeys::default());
    trust.set(std::iter::once(&alpha.member));
    let mut config = tls::listening(&Keys::generate(&bravo.name), &trust).unwrap();
    Arc::make_mut(&mut config).alpn_protocols = vec![cluster_query::PROTOCOL.to_vec()];

    // Alpha aborts the first handshake because of the wrong key, and then connects again to ask.
    let mut received = None;
    wait_until("alpha sends a cluster query", || {
        let (stream, _) = listener.accept().unwrap();
        stream.set_read_timeout(Some(PATIENCE)).unwrap();
        let tls = ServerConnection::new(Arc::clone(&config)).unwrap();
        received = Frames::default().read(&mut StreamOwned::new(tls, stream)).ok().flatten();
        received.is_some()
    });

    let query: ClusterQuery = cluster_query::decode(&received.unwrap().payload).unwrap();
    assert_eq!(query.node, alpha.name);
    assert_ne!(query.storage, alpha.member.storage);
}
