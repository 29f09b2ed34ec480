//! Tests of the `udp` probe.

use std::net::{SocketAddr, UdpSocket};
use std::thread;

use super::probe;

/// Starts a server that ignores `lost` datagrams. It answers the next datagram with `reply` if that
/// datagram equals `request`, and with `?` otherwise.
fn server(lost: usize, request: &'static [u8], reply: &'static [u8]) -> SocketAddr {
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    let address = socket.local_addr().unwrap();
    let serve = move || {
        let mut buffer = [0; 64];
        for _ in 0..lost {
            socket.recv_from(&mut buffer).unwrap();
        }

        let (count, from) = socket.recv_from(&mut buffer).unwrap();
        socket.send_to(if buffer[..count] == *request { reply } else { b"?" }, from).ok()
    };

    thread::Builder::new().spawn(serve).unwrap();
    address
}

#[test]
fn a_reply_is_compared_as_text_or_as_bytes_and_a_lost_request_is_resent() {
    let text = |lost, expect: &str| {
        probe(&format!("udp: {}, send: PING, expect: {expect}", server(lost, b"PING", b"PONG 7")))
    };
    text(1, "PONG").up("reply of 6 bytes");
    text(0, r"{matches: 'G \d$'}").up("");
    text(0, "{absent: '7'}").down("contains");

    let bytes = |expect: &str| {
        let at = server(0, b"\xe3\0\xff", b"\x24\xab\xcd");
        probe(&format!("udp: {at}, hex: true, send: 'E3 00ff', expect: {expect}"))
    };
    bytes("{body: ABCD, matches: '^24 '}").up("");
    // The digits `4a` appear in `24ab`, but belong to two different bytes.
    assert!(bytes("'4a'").down("lacks").0.detail.ends_with("< 24 ab cd"));
}

#[test]
fn a_missing_reply_and_a_closed_port_are_down() {
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    let keys = format!("udp: {}, send: a", socket.local_addr().unwrap());
    assert!(probe(&format!("{keys}, timeout: 200ms")).down("no reply from").0.cannot_connect);
    probe(&format!("{keys}, timeout: 200ms, invert: true")).up("no reply from");

    // Connect the socket to itself. The kernel then treats its port as closed for all other
    // senders.
    socket.connect(socket.local_addr().unwrap()).unwrap();
    assert!(probe(&keys).down("refused").0.cannot_connect);
}
