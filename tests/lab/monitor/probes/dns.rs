//! Tests of the `dns` probe and of name resolution. Most run against dnsmasq in a private network
//! namespace.

use std::fs;
use std::net::{TcpListener, TcpStream, UdpSocket};
use std::thread;

use super::probe;
use crate::lab::support::host::{is_installed, is_isolated};
use crate::support::command::{Running, must};
use crate::support::polling::eventually;

/// The command line of dnsmasq. It serves the records under `test` at 127.0.0.53, and is
/// authoritative for `zone.test` at 127.0.0.54.
const DNSMASQ: &str = "/usr/sbin/dnsmasq --no-daemon --conf-file=/dev/null --no-resolv --no-hosts \
    --bind-interfaces --listen-address=127.0.0.53 --local=/test/ \
    --host-record=shop.test,127.0.0.10,::1 --host-record=shop.test.lan.test,127.0.0.11 \
    --cname=www.test,shop.test --mx-host=shop.test,mail.test,10 \
    --srv-host=_db._tcp.test,shop.test,5432,1,2 --caa-record=shop.test,0,issue,ca.test \
    --txt-record=shop.test,v=spf1,-all --auth-server=ns.test,127.0.0.54 --auth-zone=zone.test \
    --auth-soa=2027,admin.test --listen-address=127.0.0.54";

/// Starts dnsmasq and waits until it listens.
///
/// Returns `None` if the calling test should return at once. Either dnsmasq is not installed, or
/// `is_isolated` has just run the whole test in a child process with private namespaces.
fn dnsmasq() -> Option<Running> {
    if !is_installed("/usr/sbin/dnsmasq") || !is_isolated() {
        return None;
    }

    must(&[], "ip address add 127.0.0.54/8 dev lo");
    let line = format!("{DNSMASQ} --txt-record=long.test,{0},{0},{0},end", "a".repeat(250));
    let running = Running::start(&[], line.split(' '), tempfile::tempfile().unwrap());

    for address in ["127.0.0.53:53", "127.0.0.54:53"] {
        eventually("dnsmasq listens", || TcpStream::connect(address).ok());
    }
    Some(running)
}

#[test]
fn each_record_type_is_queried_and_compared() {
    let Some(_server) = dnsmasq() else { return };
    let ask = |keys: &str| probe(&format!("dns: {{name: {keys}}}, resolvers: [127.0.0.53]"));

    ask("www.test, expect: 127.0.0.10").up("127.0.0.10");
    ask("www.test, expect: 127.0.0.1").down("but the answer is 127.0.0.10");
    ask("www.test, type: cname, expect: Shop.Test.").up("shop.test");
    ask("shop.test, type: AAAA, expect: '0:0::1'").up("::1");
    ask("shop.test, type: MX, expect: mail.test").up("10 mail.test");
    ask("shop.test, type: MX, contains: mail.test.").up("10 mail.test");
    ask("shop.test, type: TXT, contains: all.").down("no answer contains");
    ask("shop.test, type: MX, expect: 20 mail.test").down("10 mail.test");

    let absent = |name| {
        probe(&format!(
            "dns: {{name: shop.test, type: MX, server: 127.0.0.53}}, expect: {{absent: {name}}}"
        ))
    };
    absent("mail.test.").down("contains");
    absent("mail.tes.").up("10 mail.test");

    ask("shop.test, type: CAA").up("0 issue ca.test");
    ask("shop.test, type: TXT, contains: SPF").up("v=spf1-all");
    ask("shop.test, type: TXT, contains: dkim").down("no answer contains");
    // This record is too large for a classic 512-byte UDP response.
    ask("long.test, type: TXT, contains: aend").up("aaa");
    ask("_db._tcp.test, type: SRV").up("1 2 5432 shop.test");
    // An IP address as the name causes a reverse lookup.
    ask("127.0.0.10").up("shop.test");
    ask("'::1'").up("shop.test");

    ask("zone.test, type: NS, server: 127.0.0.54").up("ns.test");
    let soa = ask("zone.test, type: SOA, server: 127.0.0.54").up("ns.test admin.test 2027");
    assert_eq!(soa.measured("probe_dns_serial"), 2027.0);

    ask("shop.test, type: SRV").down("has no SRV record");
    ask("missing.test").down("NXDOMAIN");
    ask("missing.test, expect: nxdomain").up("does not exist");
    ask("shop.test, type: SRV, expect: NXDOMAIN").down("exists");
    ask("other.invalid, expect: NXDOMAIN").down("REFUSED");
    probe("dns: missing.test, expect: NXDOMAIN, resolvers: [127.0.0.53]").up("NXDOMAIN");
    probe("dns: {name: other.invalid, server: 127.0.0.53}, invert: true").up("REFUSED");
    ask("other.invalid").down("REFUSED");
}

#[test]
fn names_are_resolved_by_hosts_search_and_ndots_and_in_both_families() {
    let Some(_server) = dnsmasq() else { return };
    let mount_empty_file_over = |path: &str| {
        let file = tempfile::NamedTempFile::new().unwrap();
        must(&[], &format!("mount --bind {} {path}", file.path().display()));
        file
    };
    let hosts = mount_empty_file_over("/etc/hosts");
    let resolv_conf = mount_empty_file_over("/etc/resolv.conf");

    fs::write(&hosts, "127.0.0.12 other WWW.test # shop.test\n").unwrap();
    let config = "nameserver fe80::1%lo\nnameserver 127.0.0.53\nsearch lan.test test\n";
    fs::write(&resolv_conf, config).unwrap();
    // Nothing listens on port 80, so the probe fails. Its message shows that the name was resolved
    // to 127.0.0.12, the address in /etc/hosts.
    probe("tcp: www.test:80").down("127.0.0.12:80");

    // The `dns` probe does not use /etc/hosts, but mentions an entry there.
    fs::write(&hosts, "127.0.0.12 other WWW.test nas.test # shop.test\n").unwrap();
    probe("dns: nas.test").down("(NXDOMAIN); /etc/hosts has it");
    assert!(probe("dns: missing.test").0.reason.ends_with("(NXDOMAIN)"));

    // A name with fewer dots than `ndots` is tried with the search domains first. With the default
    // of 1, `shop` and `shop.test` both resolve as `shop.test` (127.0.0.10). With `ndots:2`,
    // `shop.test` resolves as `shop.test.lan.test` (127.0.0.11).
    probe("tcp: shop:80").down("127.0.0.10:80");
    probe("tcp: shop.test:80").down("127.0.0.10:80");
    probe("tcp: missing.test:80").down("cannot resolve missing.test: no such name");
    fs::write(&resolv_conf, format!("{config}options rotate ndots:2")).unwrap();
    probe("tcp: shop.test:80").down("127.0.0.11:80");

    // A trailing dot disables the search list. Only the name's IPv6 address accepts connections.
    let _listener = TcpListener::bind("[::1]:80").unwrap();
    assert_eq!(probe("tcp: shop.test.:80").up("").measured("probe_ip_protocol"), 6.0);
    probe("tcp: shop.test.:80, family: ipv4").down("127.0.0.10:80");

    // The server at 127.0.0.2 never answers, and there is no server at 127.0.0.3.
    let _silent = UdpSocket::bind("127.0.0.2:53").unwrap();
    probe("tcp: www.test:80, resolvers: [127.0.0.2], timeout: 200ms").down("timed out waiting");
    probe("tcp: www.test:80, resolvers: [127.0.0.3, 127.0.0.2, 127.0.0.53]").up("");
}

#[test]
fn an_answer_with_another_id_is_ignored_and_one_family_is_enough() {
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    let at = socket.local_addr().unwrap();
    // Keep the port open after the server thread has exited, so that later queries time out instead
    // of being refused.
    let keeps_port = socket.try_clone().unwrap();

    // The probe sends one query for IPv4 and one for IPv6. This server answers only the query that
    // arrives first.
    let serve = move || {
        let mut query = [0; 512];
        let (count, from) = socket.recv_from(&mut query).unwrap();
        // Send two responses. The first has a wrong query id and the address 127.0.0.8, and must be
        // ignored. The second has the right id and the address 127.0.0.7.
        for id_flip in [1, 0] {
            // The answer record, with sizes in bytes: a pointer to the name at offset 12 (2), type
            // A (2), class IN (2), a TTL of 0 (4), the data length (2), and the IPv4 address (4).
            let record = [0xc0, 12, 0, 1, 0, 1, 0, 0, 0, 0, 0, 4, 127, 0, 0, 7 + id_flip];
            let mut answer = [&query[..count], &record].concat();
            answer[0] = query[0] ^ id_flip;
            answer[2] = 0x81; // The flags of a response.
            answer[7] = 1; // The number of answer records.
            socket.send_to(&answer, from).unwrap();
        }
    };

    thread::Builder::new().spawn(serve).unwrap();
    probe(&format!("tcp: a.test:1, resolvers: [{at}]")).down("connect to 127.0.0.7:1");
    drop(keeps_port);
}

#[test]
fn an_inverted_dns_check_is_up_after_a_timeout_but_not_after_a_malformed_reply() {
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    let at = socket.local_addr().unwrap();
    let ask = |keys: &str| probe(&format!("dns: {{name: a.test, server: '{at}'}}, {keys}"));
    ask("invert: true, timeout: 100ms").up("timed out");

    // Send each query back unchanged, which is not a valid response.
    let echo = move || {
        let mut query = [0; 512];
        while let Ok((count, from)) = socket.recv_from(&mut query) {
            socket.send_to(&query[..count], from).unwrap();
        }
    };
    thread::Builder::new().spawn(echo).unwrap();

    // On a busy machine, the server's reply may arrive after the probe's timeout, so retry.
    let answered = eventually("the echo arrives", || {
        let probed = ask("invert: true, timeout: 300ms");
        let has_timed_out = probed.0.reason.contains("timed out");
        (!has_timed_out).then_some(probed)
    });
    answered.error("answers with a malformed message");
}
