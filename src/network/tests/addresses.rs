//! Tests of address selection: the order in which a peer's addresses are tried, the source address
//! of a connection, and the addresses that a node listens on and advertises.

use std::assert_matches;
use std::net::SocketAddr;

use quorate_network::connect::{
    AddressHistory, ConnectError, ConnectOptions, Dialer, Sources, source_for, with_interface,
};
use quorate_network::listen_sockets::instead;
use quorate_network::outbound::{PeerLink, Source};
use quorate_network::outbox::Outbox;
use quorate_system::connect::interleave_families;
use rustix::io::Errno;
use rustix::net::{AddressFamily, SocketType, bind, listen, socket};

use super::*;

fn at(address: &str) -> SocketAddr {
    address.parse().unwrap()
}

fn all(addresses: &[&str]) -> Vec<SocketAddr> {
    addresses.iter().map(|address| at(address)).collect()
}

#[test]
fn ipv6_and_ipv4_addresses_are_tried_alternately() {
    let found = all(&["[2001:db8::1]:1", "[2001:db8::2]:1", "[2001:db8::3]:1", "10.0.0.1:1"]);
    let interleaved = all(&["[2001:db8::1]:1", "10.0.0.1:1", "[2001:db8::2]:1", "[2001:db8::3]:1"]);
    assert_eq!(interleave_families(found), interleaved);
    assert_eq!(interleave_families(Vec::new()), Vec::new());
}

#[test]
fn the_address_that_worked_is_tried_first_and_those_with_a_wrong_key_last() {
    let found = all(&["10.0.0.1:1", "10.0.0.2:1", "10.0.0.3:1"]);
    // `strangers` are the addresses that have presented a wrong key. `order` returns the addresses
    // to try at once, and the addresses to try afterwards.
    let history = AddressHistory { worked: Some(found[2]), strangers: vec![found[0]] };
    assert_eq!(history.order(found.clone()), (vec![found[2], found[1]], vec![found[0]]));
    assert_eq!(AddressHistory::default().order(found.clone()), (found, Vec::new()));
}

#[test]
fn every_address_of_a_peer_gets_its_turn_if_two_sources_give_the_same_one() {
    let bravo = test_common::fixtures::member("bravo", 2);
    let link = PeerLink::new(&[&bravo], Outbox::new(Duration::from_secs(1)).unwrap());
    let listed = &*bravo.address;
    let repeated = "10.0.0.2:1";
    let other = "10.0.0.3:1";

    link.set_alternative(Source::Member, Some(repeated.into()));
    link.set_alternative(Source::Others, Some(repeated.into()));
    link.set_alternative(Source::Operator, Some(other.into()));

    // The address that was learned last is tried first.
    for expected in [other, listed, repeated, other, listed] {
        assert_eq!(&*link.next_address(), expected);
    }
}

#[test]
fn a_connection_comes_from_the_address_on_which_its_node_listens() {
    // Each case is (target, the node's listening addresses, expected source address). A listening
    // address is the source if it is the only one that matches the target in IP version and scope
    // (loopback, link-local or other). `None` leaves the choice to the kernel.
    let cases = [
        ("10.0.0.2:9", &["10.0.0.1:9901"][..], Some("10.0.0.1:0")),
        ("10.0.0.2:9", &["[::1]:9901", "127.0.1.1:9901", "10.0.0.1:9901"], Some("10.0.0.1:0")),
        ("127.0.0.2:9", &["127.0.0.1:9901"], Some("127.0.0.1:0")),
        ("10.0.0.2:9", &["127.0.0.1:9901"], None),
        ("10.0.0.2:9", &["10.0.0.1:9901", "10.1.0.1:9901"], None),
        ("10.0.0.2:9", &["0.0.0.0:9901"], None),
        ("[2001:db8::2]:9", &["[fe80::1%2]:9901", "10.0.0.1:9901"], None),
        ("[fe80::2%2]:9", &["[fe80::1%2]:9901"], Some("[fe80::1%2]:0")),
    ];

    for (target, listening, source) in cases {
        assert_eq!(source_for(&at(target), &all(listening)), source.map(at), "{target}");
    }
}

/// A service's floating address moves between nodes, so it is unsuitable as the source of a
/// connection. The test assumes that the kernel picks 127.0.0.1 as the source for a connection to
/// 127.0.0.2.
#[test]
fn a_connection_never_comes_from_the_address_of_a_service() {
    // Returns the source address for a connection to 127.0.0.2. `floating` is the address of a
    // service, `listening` holds the addresses on which this node listens, and `own` is this node's
    // address in cluster.yaml.
    let source = |floating: &str, listening: &[&str], own: &str| {
        let floating = vec![floating.parse().unwrap()];
        let sources =
            Sources { listening: all(listening), floating, own: Some(own.into()), stored: None };
        sources.for_target(at("127.0.0.2:9")).map_err(|error| error.to_string())
    };
    let from = |address| Ok(Some(at(address)));

    // The kernel's default source address, 127.0.0.1, is used, because it differs from the
    // service's address, 127.0.0.9.
    assert_eq!(source("127.0.0.9", &["0.0.0.0:1"], "127.0.0.7:1"), from("127.0.0.1:0"));

    // If the kernel would choose a service's address as the source, the node's address in
    // cluster.yaml is used instead.
    assert_eq!(source("127.0.0.1", &["0.0.0.0:1"], "127.0.0.7:1"), from("127.0.0.7:0"));

    // A listening address is not used if it is the address of a service.
    assert_eq!(source("127.0.0.9", &["127.0.0.9:1"], "127.0.0.7:1"), from("127.0.0.1:0"));

    // No source address is usable here. The kernel's choice, 127.0.0.1, belongs to a service. The
    // fallback is the node's address in cluster.yaml, 192.0.2.1, but this machine does not have
    // that address.
    let refusal = source("127.0.0.1", &["0.0.0.0:1"], "192.0.2.1:1").unwrap_err();
    assert!(refusal.contains("127.0.0.1, which belongs to a service: set `listen`"), "{refusal}");
}

#[test]
fn a_link_local_address_is_dialed_on_the_interface_on_which_the_node_listens() {
    let listening = all(&["[fe80::1%7]:9901"]);
    for (target, dialed) in [
        ("[fe80::2]:9901", "[fe80::2%7]:9901"),
        ("[fe80::2%3]:9901", "[fe80::2%3]:9901"),
        ("[2001:db8::2]:9901", "[2001:db8::2]:9901"),
        ("10.0.0.2:9901", "10.0.0.2:9901"),
    ] {
        assert_eq!(with_interface(at(target), &listening), at(dialed));
    }

    let unspecific = all(&["[::]:9901"]);
    assert_eq!(with_interface(at("[fe80::2]:9901"), &unspecific), at("[fe80::2]:9901"));
}

#[test]
fn without_ipv6_in_the_kernel_the_wildcard_address_falls_back_to_ipv4() {
    // `instead` returns the address to listen on after creating the socket has failed with the
    // given error.
    let everywhere = at("[::]:9901");
    assert_eq!(instead(everywhere, Errno::AFNOSUPPORT), Some(at("0.0.0.0:9901")));
    assert_eq!(instead(everywhere, Errno::MFILE), None);
    assert_eq!(instead(at("[::1]:9901"), Errno::AFNOSUPPORT), None);
    assert_eq!(instead(at("0.0.0.0:9901"), Errno::AFNOSUPPORT), None);
}

/// Creates a listener that never answers a connection attempt, because its accept queue is full.
/// Returns the listener, the connection that fills the queue, and the address.
fn silent() -> (std::os::fd::OwnedFd, TcpStream, SocketAddr) {
    let socket = socket(AddressFamily::INET, SocketType::STREAM, None).unwrap();
    bind(&socket, &at("127.0.0.1:0")).unwrap();
    listen(&socket, 0).unwrap();
    let address: SocketAddr = rustix::net::getsockname(&socket).unwrap().try_into().unwrap();

    let filler = TcpStream::connect(address).unwrap();
    (socket, filler, address)
}

#[test]
fn an_unresponsive_address_delays_the_other_addresses_only_briefly() {
    let (_socket, _filler, silent) = silent();
    let first_listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let second_listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let first = first_listener.local_addr().unwrap();
    let second = second_listener.local_addr().unwrap();

    let outbox = Outbox::new(Duration::from_secs(1)).unwrap();
    let user_timeout = Duration::from_secs(5);
    let options =
        ConnectOptions { sources: &Sources::default(), user_timeout, outbox: Some(&outbox) };
    // `first` has presented a wrong key before, so it is tried last.
    let history = AddressHistory { worked: None, strangers: vec![first] };
    let mut dialer = Dialer::among(vec![silent, first, second], &history, options);

    let started = Deadline::now();
    let (_, reached) = dialer.connect().unwrap();
    assert_eq!(reached, second);
    // If the addresses were tried one after the other, the unresponsive one would take 3 s.
    assert!(Deadline::now().since(started) < Duration::from_millis(2_500));

    // The first call of `connect` has reached the address `second`. Call it again, as a caller does
    // after finding a wrong key there. The dialer continues with the remaining addresses: it
    // reaches `first`, and then fails at `silent`.
    let (_, reached) = dialer.connect().unwrap();
    assert_eq!(reached, first);
    assert_matches!(dialer.connect().unwrap_err(), ConnectError::Address(at, _) if at == silent);

    // Closing the outbox cancels the connection attempt.
    outbox.close();
    let mut dialer = Dialer::among(vec![silent], &history, options);
    assert_matches!(dialer.connect().unwrap_err(), ConnectError::Closed);
}
