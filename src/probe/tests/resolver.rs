//! Tests of DNS lookups, with misbehaving name servers and with record types that dnsmasq cannot
//! serve.

use std::io::{Read, Write};
use std::net::{SocketAddr, UdpSocket};
use std::thread;
use std::time::Duration;

use quorate_probe::client::Client;
use quorate_probe::client::resolver::Resolver;
use quorate_system::poll::Deadline;

use super::{node, probe, server};

/// The header flags of a successful response from a recursive name server.
const RECURSIVE: [u8; 2] = [0x81, 0x80];
/// The header flags of a response that did not fit into a datagram.
const TRUNCATED: [u8; 2] = [0x83, 0x80];
/// The header flags of a response with the code REFUSED.
const REFUSED: [u8; 2] = [0x81, 0x85];
/// The header flags of a response from a server that offers no recursion.
const NO_RECURSION: [u8; 2] = [0x81, 0];
/// The data of the A record that the servers return.
const ADDRESS: &[u8] = &[127, 0, 0, 7];

/// Starts a UDP-only name server that answers each query with the result of `respond`, if any.
fn name_server(respond: impl Fn(&[u8]) -> Option<Vec<u8>> + Send + 'static) -> SocketAddr {
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    let address = socket.local_addr().unwrap();
    let mut query = [0; 512];

    let serve = move || {
        while let Ok((count, from)) = socket.recv_from(&mut query) {
            respond(&query[..count]).map(|response| socket.send_to(&response, from).unwrap());
        }
    };

    thread::Builder::new().spawn(serve).unwrap();
    address
}

/// Returns whether `query` has one additional record, which is the OPT record of EDNS.
fn has_edns(query: &[u8]) -> bool {
    query[11] == 1
}

/// Builds a response to `query` with one record of the requested type, or with no record if `data`
/// is empty.
fn response(query: &[u8], flags: [u8; 2], data: &[u8]) -> Vec<u8> {
    // Split off the query's OPT record (EDNS), which is its last 11 bytes. The response repeats it
    // after the answer.
    let (question, edns) = query.split_at(query.len() - if has_edns(query) { 11 } else { 0 });
    let mut bytes = question.to_vec();
    bytes[2..4].copy_from_slice(&flags);

    if !data.is_empty() {
        // Set the answer count to 1, and append the record. It consists of a compression pointer to
        // the name in the question (offset 12), the question's type and class, a TTL of zero, and
        // the data with its length.
        bytes[7] = 1;
        let length = u16::try_from(data.len()).unwrap().to_be_bytes();
        bytes.extend(
            [&[0xc0, 12], &question[question.len() - 4..], &[0; 4], &length, data].concat(),
        );
    }

    [&bytes, edns].concat()
}

#[test]
fn a_dns_check_uses_edns_and_retries_without_it_if_rejected_or_dropped() {
    // This server has a TXT record of four strings of 250 bytes, which fits only with EDNS. Without
    // EDNS, it sends a truncated response.
    let long = [&[250][..], &[b'a'; 250]].concat().repeat(4);
    let modern = name_server(move |query| match has_edns(query) {
        true => Some(response(query, RECURSIVE, &long)),
        false => Some(response(query, TRUNCATED, &[])),
    });
    let found = probe(&format!("dns: {{name: a.test, type: TXT, server: {modern}}}")).up("aaa");
    assert_eq!(found.measured("probe_dns_additional_rrs"), 0.0);

    // `old` rejects EDNS with a bare header that has the code FORMERR (1). `filtered` ignores
    // queries that use EDNS.
    let old = name_server(|query| match has_edns(query) {
        true => Some([&query[..2], &[0x81, 1], &[0; 8]].concat()),
        false => Some(response(query, RECURSIVE, ADDRESS)),
    });
    let filtered =
        name_server(|query| (!has_edns(query)).then(|| response(query, RECURSIVE, ADDRESS)));
    for at in [old, filtered] {
        probe(&format!("dns: {{name: a.test, server: {at}}}")).up("127.0.0.7");
    }
}

/// M31
#[test]
fn a_silent_name_server_is_a_failure_to_connect_only_if_it_is_the_target() {
    let silent = name_server(|_| None);
    let refusing = name_server(|query| Some(response(query, REFUSED, &[])));
    let cannot_connect =
        |keys: String| probe(&format!("{keys}, timeout: 300ms")).down("").0.cannot_connect;

    assert!(cannot_connect(format!("dns: {{name: a.test, server: {silent}}}")));
    assert!(!cannot_connect(format!("dns: {{name: a.test, server: {refusing}}}")));
    assert!(!cannot_connect(format!("tcp: a.test:80, resolvers: [\"{silent}\"]")));
}

/// M31
#[test]
fn a_refused_query_counts_as_resolved_only_if_the_name_server_is_the_target() {
    let refusing = name_server(|query| Some(response(query, REFUSED, &[])));
    let is_resolved = |keys: String| probe(&keys).down("").0.is_resolved;

    assert!(is_resolved(format!("dns: {{name: a.test, server: {refusing}}}")));
    assert!(!is_resolved(format!("dns: a.test, resolvers: [\"{refusing}\"]")));
    assert!(!is_resolved(format!("tcp: a.test:80, resolvers: [\"{refusing}\"]")));
}

#[test]
fn a_lookup_falls_back_and_follows_resolv_conf_as_the_c_library_does() {
    let context = &node("");
    let transport = &Default::default();
    let lookup = |config: &str, servers: &[SocketAddr]| {
        let deadline = Deadline::after(Duration::from_secs(4));
        let resolver = Resolver { servers: servers.to_vec(), ..Resolver::parse(config) };
        let found = resolver.addresses(Client::new(context, transport, deadline), "a.test");
        assert_eq!(found.unwrap()[0].to_string(), "127.0.0.7", "{config}");
    };

    // Two lookups:
    // - The first must skip the server `lame`, which offers no recursion, and ask `good`.
    // - The second has the search domain `vpn.test`, so it tries `a.test.vpn.test` first. `good`
    //   ignores that query, and the lookup must go on to plain `a.test`.
    let lame = name_server(|query| Some(response(query, NO_RECURSION, &[])));
    let good = name_server(|query| {
        (!query.windows(3).any(|it| it == b"vpn")).then(|| response(query, RECURSIVE, ADDRESS))
    });
    lookup("options no-aaaa", &[lame, good]);
    lookup("search vpn.test\noptions ndots:1 ndots:5 no-aaaa edns0", &[good]);

    // With the option `use-vc`, the query is sent over TCP. It consists of a length prefix (2
    // bytes), the header (12), the name (8), and the type and class (4).
    let only_tcp = server(|mut stream| {
        let mut query = [0; 2 + 12 + 8 + 4];
        stream.read_exact(&mut query)?;
        let response = response(&query[2..], RECURSIVE, ADDRESS);
        stream.write_all(&[&[0, u8::try_from(response.len()).unwrap()], &response[..]].concat())
    });
    lookup("options use-vc no-aaaa", &[only_tcp]);
}

#[test]
fn a_record_may_be_expected_as_dig_prints_it() {
    // Each row has the record type, the record's data in wire format, an expectation that must
    // match, and an expectation that must not match.
    let https = b"\0\x01\0\0\x01\0\x06\x02h2\x02h3\0\x03\0\x02\x01\xbb\0\x04\0\x04\x7f\0\0\x01";
    for (kind, data, good, bad) in [
        ("TXT", &b"\x02a\"\x03 \xc3\xbc"[..], r#""a\"" " \195\188""#, r#""a\"""#),
        ("HTTPS", https, r#"1 . alpn="h2,h3" port=443 ipv4hint=127.0.0.1"#, "1 . alpn=h2"),
        ("TLSA", b"\x03\x01\x01\xab\xcd", "3 1 1 AB cd", "3 1 2 ABCD"),
        ("SSHFP", b"\x04\x02\xab", "4 2 ab", "4 2 ac"),
        ("DS", b"\x01\x00\x0d\x02\xab", "256 13 2 AB", "25 613 2 AB"),
        ("DNSKEY", b"\x01\x01\x03\x0dabc", "257 3 13 YW Jj", "257 3 13 ywjj"),
        ("NAPTR", b"\0\x01\0\x02\x01S\x03SIP\0\x01b\0", r#"1 2 "S" "SIP" "" b."#, "c."),
        ("CNAME", b"\x0dxn--bcher-kva\0", "Bücher.", "bucher"),
    ] {
        let at = name_server(move |query| Some(response(query, RECURSIVE, data)));
        let ask =
            |it| probe(&format!("dns: {{name: ., type: {kind}, server: {at}, expect: '{it}'}}"));
        ask(good).up("");
        ask(bad).down("but the answer is");
    }
}
