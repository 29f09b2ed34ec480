//! Tests with a hostile server at a member's address. The daemons keep connecting to it and must
//! not be harmed.
//!
//! At the end of each test, `Baseline::assert_undisturbed` asserts that mastership has not moved,
//! and `Baseline::await_resources_released` that no descriptors or threads have leaked.

use std::cell::RefCell;
use std::io::{ErrorKind, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::time::Duration;

use quorate_protocol::message::{Fetch, Message};
use quorate_protocol::types::{ClusterId, Position};
use quorate_wire::frame::Class;
use quorate_wire::hello::Hello;
use rustix::net::sockopt;
use rustls::{ServerConfig, ServerConnection, StreamOwned};

use super::baseline::{Baseline, fresh, log, wait_for_line};
use super::peer::Peer;
use super::session::{framed, message_frame, read_until_closed};
use super::setup::without;
use crate::support::cluster::Cluster;
use crate::support::cluster_timing::DEAD_AFTER_MS;
use crate::support::time_scale::{PATIENCE, now};

/// Two real daemons, and a listener that the test controls at charlie's address.
struct HostileServer {
    cluster: Cluster,
    baseline: Baseline,
    /// Supplies charlie's key and hello. This `Peer` does not listen, because `listener` occupies
    /// charlie's address.
    charlie: Peer,
    listener: TcpListener,
    /// The name of the daemon whose log the test checks, which is the master.
    target: String,
}

impl HostileServer {
    fn open() -> Self {
        let cluster = without(3, &["charlie"]);
        let baseline = Baseline::record(&cluster);
        let charlie = Peer::calling(&cluster, "charlie", Box::new(|_, _, _| Vec::new()));
        let address = &cluster.nodes.iter().find(|node| node.name == "charlie").unwrap().address;
        let listener = TcpListener::bind(address).expect("charlie itself does not run");
        let target = baseline.master_and_term().0.to_owned();
        Self { cluster, baseline, charlie, listener, target }
    }

    /// Handles each incoming connection with `serve` until the target's log contains `expected`.
    fn serve_until_logged(&self, expected: &str, serve: &dyn Fn(TcpStream)) {
        self.listener.set_nonblocking(true).unwrap();
        let start = now();
        while !log(&self.cluster, &self.target).lines().any(|line| line.contains(expected)) {
            assert!(now() - start < PATIENCE, "{expected}");
            match self.listener.accept() {
                Ok((stream, _)) => {
                    stream.set_nonblocking(false).unwrap();
                    serve(stream);
                }
                Err(error) if error.kind() == ErrorKind::WouldBlock => {
                    std::thread::park_timeout(Duration::from_millis(2));
                }
                Err(error) => panic!("{error}"),
            }
        }
    }
}

/// Completes the TLS handshake with charlie's key, sends `bytes`, and waits until the daemon closes
/// the connection.
fn send_over_tls(stream: TcpStream, config: &Arc<ServerConfig>, bytes: &[u8]) {
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    let tls = ServerConnection::new(Arc::clone(config)).expect("the configuration is sound");
    let mut session = StreamOwned::new(tls, stream);

    // The writes may fail, because the daemon may disconnect before the last byte.
    drop(session.write_all(bytes));
    drop(session.flush());
    read_until_closed(&mut session);
}

/// H03, H04, H12, H13, H14, H21: here the invalid data comes from a server to which the daemon
/// connects.
/// F24
#[test]
fn invalid_replies_from_a_members_address_are_logged_and_do_not_move_mastership() {
    let server = HostileServer::open();
    let listening = server.charlie.listening();
    let valid_hello = server.charlie.actor().hello();
    let hello_frame_with = |change: fn(&mut Hello)| {
        let mut hello = valid_hello.clone();
        change(&mut hello);
        framed(Class::Hello, &hello.encode())
    };
    let fetch = Message::Fetch(Fetch { have: Position::default() });
    // A valid hello, followed by a message. The message is a violation: only the side that opened
    // the connection may send messages, and here that is the daemon.
    let unsolicited = [framed(Class::Hello, &valid_hello.encode()), message_frame(&fetch)].concat();

    // Read the first TLS message before closing. Closing a socket with unread data would send a
    // reset.
    server.serve_until_logged("cannot reach charlie: closed by the other side", &|mut stream| {
        drop(stream.read(&mut [0; 4096]));
    });

    server.serve_until_logged("it does not speak quorate (no TLS)", &|mut stream| {
        drop(stream.write_all(b"HTTP/1.1 400 Bad Request\r\n\r\n"));
        drop(stream.read(&mut [0; 4096]));
    });

    // Each case is the expected log line, and the bytes that the server sends after the TLS
    // handshake.
    for (expected, bytes) in [
        ("refused: other cluster", hello_frame_with(|hello| hello.cluster = ClusterId([9; 16]))),
        ("protocol version 7", hello_frame_with(|hello| (hello.version, hello.newest) = (7, None))),
        ("a Hello frame of 4294967295 bytes", vec![b'H', 255, 255, 255, 255]),
        ("cannot reach charlie: unexpected Message frame", message_frame(&fetch)),
        ("lost the connection to charlie", unsolicited),
    ] {
        server.serve_until_logged(expected, &|stream| send_over_tls(stream, &listening, &bytes));
    }

    server.baseline.assert_undisturbed(&server.cluster);
    drop(server.listener);
    server.baseline.await_resources_released();
}

/// H30
#[test]
fn daemons_back_off_from_a_server_that_resets_every_connection() {
    let server = HostileServer::open();
    let start_ms = fresh(&server.cluster, &server.target).uptime_ms;

    // Reset every connection for a whole lease, and until the daemons have tried four times. Each
    // entry is the time of an attempt on the daemon's clock.
    let mut attempts_ms = Vec::new();
    server.listener.set_nonblocking(true).unwrap();
    loop {
        let elapsed_ms = fresh(&server.cluster, &server.target).uptime_ms - start_ms;
        if elapsed_ms > DEAD_AFTER_MS && attempts_ms.len() >= 4 {
            break;
        }
        assert!(elapsed_ms < 60_000, "the daemons have stopped trying: {attempts_ms:?}");

        if let Ok((stream, _)) = server.listener.accept() {
            // With a linger time of zero, closing the socket discards unsent data and sends a
            // reset.
            sockopt::set_socket_linger(&stream, Some(Duration::ZERO)).unwrap();
            attempts_ms.push(elapsed_ms);
        }
    }

    wait_for_line(&server.cluster, &server.target, &["cannot reach charlie: connection reset"]);
    let early = attempts_ms.iter().filter(|at_ms| **at_ms < 3_000).count();
    assert!(early < 60, "two daemons have connected {early} times in three seconds");

    server.baseline.assert_undisturbed(&server.cluster);
    drop(server.listener);
    server.baseline.await_resources_released();
}

/// H25
#[test]
fn a_member_that_keeps_sending_requests_but_never_reads_is_disconnected() {
    let server = HostileServer::open();
    let listening = server.charlie.listening();
    // A small receive buffer makes the daemon's writes block early.
    sockopt::set_socket_recv_buffer_size(&server.listener, 4096).unwrap();
    let unread_sessions = RefCell::new(Vec::new());

    // Both daemons connect. The sessions stay open, but are never read after the handshake.
    server.serve_until_logged("connected to charlie", &|stream| {
        let tls = ServerConnection::new(Arc::clone(&listening)).unwrap();
        let mut session = StreamOwned::new(tls, stream);
        let hello = framed(Class::Hello, &server.charlie.actor().hello().encode());
        session.write_all(&hello).unwrap();
        session.flush().unwrap();
        unread_sessions.borrow_mut().push(session);
    });

    // Keep requesting cluster.yaml. The daemon sends its replies on its own session to charlie,
    // which is never read. They pile up there until the daemon closes that session.
    let mut requester = server.charlie.session(&server.target, None);
    requester.greet(&server.charlie.actor().hello()).unwrap();
    let fetch = message_frame(&Message::Fetch(Fetch { have: Position::default() }));
    let start = now();
    while !log(&server.cluster, &server.target).contains("lost the connection to charlie") {
        assert!(now() - start < PATIENCE);
        // Limit the rate to about what the daemon reads from one member. Sending faster would just
        // fill the socket buffers.
        requester.send_bytes(&fetch.repeat(5)).unwrap();
        std::thread::park_timeout(Duration::from_millis(10));
    }

    server.baseline.assert_undisturbed(&server.cluster);
    drop((requester, unread_sessions, server.listener));
    server.baseline.await_resources_released();
}
