//! The `dns` probe and name resolution, against dnsmasq in a network of its own.

use std::fs;
use std::net::{TcpListener, TcpStream, UdpSocket};
use std::thread;

use super::probe;
use crate::lab::support::host::{is_installed, is_isolated};
use crate::support::command::{Running, must};
use crate::support::polling::eventually;

const DNSMASQ: &str = "/usr/sbin/dnsmasq --no-daemon --conf-file=/dev/null --no-resolv --no-hosts \
    --bind-interfaces --listen-address=127.0.0.53 --local=/test/ \
    --host-record=shop.test,127.0.0.10,::1 --host-record=shop.test.lan.test,127.0.0.11 \
    --cname=www.test,shop.test --mx-host=shop.test,mail.test,10 \
    --srv-host=_db._tcp.test,shop.test,5432,1,2 --caa-record=shop.test,0,issue,ca.test \
    --txt-record=shop.test,v=spf1,-all --auth-server=ns.test,127.0.0.54 --auth-zone=zone.test \
    --auth-soa=2027,admin.test --listen-address=127.0.0.54";

fn dnsmasq() -> Option<Running> {
    (is_installed("/usr/sbin/dnsmasq") && is_isolated()).then_some(())?;
    must(&[], "ip address add 127.0.0.54/8 dev lo");
    let line = format!("{DNSMASQ} --txt-record=long.test,{0},{0},{0},end", "a".repeat(250));
    let running = Running::start(&[], line.split(' '), tempfile::tempfile().unwrap());
    for address in ["127.0.0.53:53", "127.0.0.54:53"] {
        eventually("dnsmasq listens", || TcpStream::connect(address).ok());
    }
    Some(running)
}

#[test]
fn each_type_of_record_is_asked_for_and_compared() {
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
    ask("long.test, type: TXT, contains: aend").up("aaa");
    ask("_db._tcp.test, type: SRV").up("1 2 5432 shop.test");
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
    let files = ["/etc/hosts", "/etc/resolv.conf"].map(|path| {
        let file = tempfile::NamedTempFile::new().unwrap();
        must(&[], &format!("mount --bind {} {path}", file.path().display()));
        file
    });
    fs::write(&files[0], "127.0.0.12 other WWW.test # shop.test\n").unwrap();
    let config = "nameserver fe80::1%lo\nnameserver 127.0.0.53\nsearch lan.test test\n";
    fs::write(&files[1], config).unwrap();
    probe("tcp: www.test:80").down("127.0.0.12:80");
    fs::write(&files[0], "127.0.0.12 other WWW.test nas.test # shop.test\n").unwrap();
    probe("dns: nas.test").down("(NXDOMAIN); /etc/hosts has it");
    assert!(probe("dns: missing.test").0.reason.ends_with("(NXDOMAIN)"));
    probe("tcp: shop:80").down("127.0.0.10:80");
    probe("tcp: shop.test:80").down("127.0.0.10:80");
    probe("tcp: missing.test:80").down("cannot resolve missing.test: no such name");
    fs::write(&files[1], format!("{config}options rotate ndots:2")).unwrap();
    probe("tcp: shop.test:80").down("127.0.0.11:80");
    let _listener = TcpListener::bind("[::1]:80").unwrap();
    assert_eq!(probe("tcp: shop.test.:80").up("").measured("probe_ip_protocol"), 6.0);
    probe("tcp: shop.test.:80, family: ipv4").down("127.0.0.10:80");
    let _silent = UdpSocket::bind("127.0.0.2:53").unwrap();
    probe("tcp: www.test:80, resolvers: [127.0.0.2], timeout: 200ms").down("timed out waiting");
    probe("tcp: www.test:80, resolvers: [127.0.0.3, 127.0.0.2, 127.0.0.53]").up("");
}

#[test]
fn an_answer_with_another_id_is_ignored_and_one_family_is_enough() {
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    let at = socket.local_addr().unwrap();
    let keeps_port = socket.try_clone().unwrap();
    let serve = move || {
        let mut query = [0; 512];
        let (count, from) = socket.recv_from(&mut query).unwrap();
        for wrong in [1, 0] {
            let record = [0xc0, 12, 0, 1, 0, 1, 0, 0, 0, 0, 0, 4, 127, 0, 0, 7 + wrong];
            let mut answer = [&query[..count], &record].concat();
            (answer[0], answer[2], answer[7]) = (query[0] ^ wrong, 0x81, 1);
            socket.send_to(&answer, from).unwrap();
        }
    };
    thread::Builder::new().spawn(serve).unwrap();
    probe(&format!("tcp: a.test:1, resolvers: [{at}]")).down("connect to 127.0.0.7:1");
    drop(keeps_port);
}

#[test]
fn junk_from_a_name_server_meets_no_inverted_check_and_silence_does() {
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    let at = socket.local_addr().unwrap();
    let ask = |keys: &str| probe(&format!("dns: {{name: a.test, server: '{at}'}}, {keys}"));
    ask("invert: true, timeout: 100ms").up("timed out");
    let echo = move || {
        let mut query = [0; 512];
        while let Ok((count, from)) = socket.recv_from(&mut query) {
            socket.send_to(&query[..count], from).unwrap();
        }
    };
    thread::Builder::new().spawn(echo).unwrap();
    // On a busy machine the echo may come too late.
    let answered = eventually("the echo arrives", || {
        Some(ask("invert: true, timeout: 300ms")).filter(|it| !it.0.reason.contains("timed out"))
    });
    answered.error("answers with a malformed message");
}
