//! Tests of the `tcp` probe on MySQL's port. Each test has a loopback address of its own.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::thread::scope;

use quorate_health::tcp::TcpConnector;
use quorate_settings::host_port::HostPort;
use quorate_system::poll::Deadline;
use test_common::time_scale::PATIENCE;

use super::probe;

const GREETING: &[u8] = b"\x0a8.4.0\0\x01\0\0\0abcdefgh\0\xff\xff";

fn accept(listener: &TcpListener) -> TcpStream {
    let (stream, _) = listener.accept().unwrap();
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    stream
}

/// Sends a packet, and returns the sequence number and the payload of the client's answer.
fn ask(stream: &mut TcpStream, sequence: u8, payload: &[u8]) -> (u8, Vec<u8>) {
    stream.write_all(&[&[payload.len() as u8, 0, 0, sequence], payload].concat()).unwrap();
    let mut header = [0; 4];
    stream.read_exact(&mut header).unwrap();
    let mut answer = vec![0; header[0].into()];
    stream.read_exact(&mut answer).unwrap();
    (header[3], answer)
}

/// Plays a server that requests two other authentication methods, and then accepts the login.
fn assert_logs_in(mut stream: TcpStream) {
    let (sequence, login) = ask(&mut stream, 0, GREETING);
    assert!(sequence == 1 && login[32..].starts_with(b"quorate_probe\0\0"), "{login:?}");
    assert_eq!(ask(&mut stream, 2, b"\xfecaching_sha2_password\0nonce"), (3, vec![]));
    assert_eq!(ask(&mut stream, 4, b"\xfeclient_ed25519\0nonce").1.len(), 64);
    assert_eq!(ask(&mut stream, 6, &[0; 7]), (0, vec![1]));
}

#[test]
fn a_probe_finishes_the_handshake_whatever_it_expects_of_the_greeting() {
    let listener = TcpListener::bind("127.33.6.1:3306").unwrap();
    let run = |keys: &str| {
        scope(|threads| {
            threads.spawn(|| assert_logs_in(accept(&listener)));
            probe(&format!("tcp: 127.33.6.1:3306{keys}"))
        })
    };

    run("").up("connected");
    run(", expect: 8.4.0").up("as expected");
    run(", expect: {absent: MariaDB}").up("as expected");
    run(", expect: MariaDB").down("lacks");
}

#[test]
fn a_silent_server_is_up_and_a_greeting_after_the_probe_is_answered() {
    let listener = TcpListener::bind("127.33.6.2:3306").unwrap();

    probe("tcp: 127.33.6.2:3306").up("connected");
    assert_logs_in(accept(&listener));

    probe("tcp: 127.33.6.2:3306, expect: 8.4.0, timeout: 100ms");
    assert_logs_in(accept(&listener));

    // The small build probes a service in this way.
    let target = HostPort { host: "127.33.6.2".into(), port: 3306 };
    TcpConnector::default().probe(&target, Deadline::after(PATIENCE)).unwrap();
    assert_logs_in(accept(&listener));
}

#[test]
fn no_login_is_sent_to_another_protocol_or_after_the_text_of_send() {
    let listener = TcpListener::bind("127.33.6.3:3306").unwrap();
    let sent = |keys: &str, greeting: &[u8]| {
        probe(&format!("tcp: 127.33.6.3:3306{keys}")).up("connected");
        let mut stream = accept(&listener);
        stream.write_all(greeting).unwrap();
        let mut sent = Vec::new();
        stream.read_to_end(&mut sent).unwrap();
        sent
    };

    assert_eq!(sent("", b"SSH-2.0-OpenSSH\r\n"), b"");
    assert_eq!(sent("", b"\x03\0\0\0\x0ahi"), b"");
    assert_eq!(sent("", b"\x07\0\0\0\xff\x10\x04full"), b"");
    assert_eq!(sent(", send: hello", b""), b"hello");
}
