//! A limit of quorate is never the target's outage, and hides none that is certain.

use std::fs;
use std::io::{Read, Write};
use std::net::{TcpListener, UdpSocket};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use quorate_config::wire::services::ServiceState;
use quorate_system::clock::pause;
use quorate_system::thread::spawn;
use rustix::process::{Signal, kill_process};

use super::{Probed, answering, node, page, probe, probe_on, request, server, site};
use crate::lab::support::host::is_isolated;
use crate::support::cluster::Cluster;
use crate::support::command::must;
use crate::support::polling::eventually;
use crate::support::services::ServiceCluster;

fn probed(body: impl AsRef<[u8]>, expect: &str) -> Probed {
    let at = answering(page("Content-Type: text/plain", body.as_ref()));
    probe(&format!("http: http://{at}, expect: {expect}"))
}

fn head(status: u16, headers: &str) -> Vec<u8> {
    format!("HTTP/1.1 {status} X\r\n{headers}\r\nContent-Length: 0\r\n\r\n").into()
}

/// M6
#[test]
fn json_is_limited_only_in_the_values_that_are_compared() {
    let (many, deep) = ("7 , ".repeat(30_000), "[".repeat(5000) + &"]".repeat(5000));
    let body = format!(
        r#"{{"many": [{many}8], "deep": {deep}, "odd": [1e999, "\ud800", 1], "a/\u0062" : true}}"#
    );
    let json = |tests: &str| probed(&body, &format!("{{json: {{{tests}}}}}"));
    json("/a~1b: true, /many: {length: 30001}, /many/30000: 8, /deep: {exists: true}").up("");
    json("/many/*: {below: 9}, /odd/*: {is: 1, any: true}").up("");
    json("/many/*: 7").down("/many/30000");
    json("/deep: x, /odd/*: 2").down("/odd/2");
    for tests in ["/many: {contains: x}", "/deep: x", "/odd/*: 1", "/odd/*: {is: 2, any: true}"] {
        json(tests).error("cannot compare");
    }
    probed(&body[..body.len() - 1], "{json: {/many/0: 7}}").down("not JSON");
}

#[test]
fn the_limit_of_regular_expressions_leaves_other_conditions_whole() {
    let body = format!(r#"{{"long": "{}", "last": "fine"}}"#, "é".repeat(150_000));
    probed(&body, "{matches: 'long|y{400}', body: fine, absent: broken}").up("");
    probed(&body, "{not_matches: 'y{400}', body: other}").down("other");
    probed(&body, "{json: {/last: {matches: 'fine|y{400}'}}}").up("");
    probed(&body, "{json: {/long: {not_matches: 'y{400}'}}}").error("256 KiB");
}

#[test]
fn a_text_that_may_be_in_what_was_not_read_or_decoded_is_not_missing() {
    probed(b"\xb4\xed\xce\xf3", "错误").error("charset");
    probed(b"\xb4\xed\xce\xf3", "other").down("other");
    let at = server(|mut stream| write!(stream, "{}ready", "a".repeat(100_000)));
    probe(&format!("tcp: {at}, expect: ready")).error("64 KiB");
    let at = server(|mut stream| write!(stream, "220 {}\r\n", "a".repeat(300_000)));
    probe(&format!("tls: {at}, starttls: smtp")).error("256 KiB");
}

#[test]
fn a_head_beyond_what_quorate_handles_is_down_only_by_its_status() {
    let ask = |bytes, keys: &str| probe(&format!("http: http://{}, {keys}", answering(bytes)));
    let filled = |status, lines| head(status, &vec!["A: 123456"; lines].join("\r\n"));
    ask(filled(200, 20_000), "").up("200");
    ask(filled(200, 30_000), "").error("256 KiB");
    ask(filled(302, 30_000), "").error("256 KiB");
    ask(filled(503, 30_000), "").down("503");
    ask(head(102, "A: b").repeat(1001), "").down("interim");
    let far = head(302, &format!("Location: /login?{}", "a".repeat(20_000)));
    ask(far.clone(), "").error("16 KiB");
    ask(far, "expect: {redirect: /login}").up("302");
    ask(vec![0, 0, 0, 4, 0, 0, 0, 0, 0], "").error("HTTP/2");
    let (digest, login) = ("WWW-Authenticate: Digest realm=a", "user: a, password: b");
    ask(head(401, digest), login).error("digest");
    ask(head(401, digest), "").down("401");
    ask(head(401, &format!("{digest}, Basic realm=a")), login).down("401");
}

#[test]
fn a_redirect_loop_is_down_unless_a_cookie_was_dropped() {
    let ask = |count, needed: &'static str| {
        let cookies = String::from_iter((0..count).map(|it| format!("Set-Cookie: c{it}=1\r\n")));
        let at = site(move |request| {
            head(if request.contains(needed) { 200 } else { 302 }, &format!("{cookies}Location: /"))
        });
        probe(&format!("http: http://{at}"))
    };
    ask(180, "c0=").up("200");
    ask(181, "c180=").up("200");
    ask(181, "c0=").error("180 cookies");
    ask(180, "never").down("20 redirects");
}

#[test]
fn a_server_that_drops_the_offer_of_tls_is_down_unless_it_then_chooses_another_suite() {
    let ask = |suite: [u8; 2]| {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let at = listener.local_addr().unwrap();
        let hello = [&[22, 3, 3, 0, 42, 2, 0, 0, 38, 3, 3][..], &[0; 33], &suite, &[0]].concat();
        let serve = move || {
            for answer in [Vec::new(), hello] {
                let mut stream = listener.accept().unwrap().0;
                assert!(stream.read(&mut [0; 4096]).unwrap() > 0);
                stream.write_all(&answer).unwrap();
            }
        };
        spawn("server", serve).unwrap();
        probe(&format!("tls: {at}, insecure: true"))
    };
    ask([0, 0x2f]).error("quorate lacks");
    ask([0xc0, 0x2f]).down("closed");
}

#[test]
fn the_last_of_many_addresses_in_a_large_datagram_is_tried() {
    if !is_isolated() {
        return;
    }
    let names = UdpSocket::bind("127.0.0.1:53").unwrap();
    let serve = move || {
        let mut query = [0; 512];
        while let Ok((count, client)) = names.recv_from(&mut query) {
            let mut answer = query[..count].to_vec();
            answer[2..8].copy_from_slice(&[0x81, 0x80, 0, 1, 1, 0]);
            // Only the last one has a route.
            for ip in (1..=255).map(|it| [192, 0, 2, it]).chain([[127, 0, 0, 1]]) {
                answer.extend([0xc0, 12, 0, 1, 0, 1, 0, 0, 0, 0, 0, 4].into_iter().chain(ip));
            }
            names.send_to(&answer, client).unwrap();
        }
    };
    spawn("names", serve).unwrap();
    let ask = |keys: &str| probe(&format!("{keys}, resolvers: [127.0.0.1], family: ipv4"));
    ask(&format!("tcp: a.test:{}", answering("").port())).up("");
    ask("ping: a.test").up("127.0.0.1");
    ask("udp: a.test:53, send: any-request").up("127.0.0.1");
    ask("tcp: a.test:1").down("127.0.0.1:1");
}

#[test]
fn a_node_without_multicast_dns_or_a_free_port_blames_no_target() {
    if !is_isolated() {
        return;
    }
    probe("ping: printer.local").down("mDNS");
    probe("ping: shop.svc.cluster.local").down("cannot resolve");
    let home = tempfile::tempdir().unwrap();
    let (file, context) = (home.path().join("a"), node(&format!("secrets: [{:?}]", home.path())));
    fs::write(&file, "a".repeat(70_000)).unwrap();
    probe_on(&context, &format!("udp: 127.0.0.1:1, send: {{file: {file:?}}}")).error("`send`");
    fs::write("/proc/sys/net/ipv4/ip_local_port_range", "40000 40000").unwrap();
    let _taken =
        (TcpListener::bind("0.0.0.0:40000").unwrap(), UdpSocket::bind("0.0.0.0:40000").unwrap());
    must(&[], "ip address del ::1/128 dev lo");
    for keys in ["tcp: localhost:1", "udp: localhost:1, send: a", "dns: a, resolvers: 127.0.0.1"] {
        probe(keys).error("free port");
    }
}

/// M6
#[test]
fn a_timeout_while_the_node_is_frozen_is_an_error() {
    let mut cluster = Cluster::timed(1, "{heartbeat: 500ms, dead_after: 4s, stop: 500ms}");
    cluster.start();
    cluster.settles();
    let (node, file) = (&cluster.nodes[0], cluster.place().join("check.yaml"));
    let daemon = node.pid();
    let at = server(move |mut stream| {
        request(&stream);
        kill_process(daemon, Signal::STOP)?;
        // This is the fault: the daemon misses its deadline by more than two seconds.
        pause(Duration::from_millis(3100));
        stream.write_all(&page("A: b", &[b'a'; 9000]))?;
        Ok(kill_process(daemon, Signal::CONT)?)
    });
    fs::write(&file, format!("- {{name: a, http: 'http://{at}', timeout: 1s}}")).unwrap();
    let printed = node.ask(&["check", file.to_str().unwrap(), "--now", "--json"]).stdout;
    let report: serde_json::Value = serde_json::from_str(&printed).unwrap();
    assert!(report["probes"][0]["outcome"] == "error" && printed.contains("paused"), "{report}");
}

/// M6
#[test]
fn a_service_whose_probes_meet_a_limit_keeps_running_and_is_a_finding() {
    let stage = Arc::new(AtomicUsize::new(0));
    let pages = [page("A: b", b"ok"), page("Content-Encoding: br", b"?"), head(503, "A: b")];
    let current = Arc::clone(&stage);
    let at = site(move |_| pages[current.load(Relaxed)].clone());
    let keys = format!("{{http: 'http://{at}', expect: ok, every: 100ms, timeout: 1m, fails: 1}}");
    let mut scene = ServiceCluster::new();
    let master =
        scene.start(&format!("run: {{command: [STEP, a, stay]}}\nhealth: {keys}\ncheck: {keys}\n"));
    scene.take_steps(master, 1);
    stage.store(1, Relaxed);
    let web = scene.until(master, "all meet the limit", |it| {
        it.nodes.iter().all(|node| node.probe_limit.is_some())
    });
    assert!(web.state == ServiceState::Running && web.nodes.iter().all(|it| it.ready), "{web:?}");
    eventually("it is a finding", || {
        scene
            .status(master)?
            .findings
            .into_iter()
            .find(|it| it.needs_action() && it.message.contains("cannot probe"))
    });
    stage.store(0, Relaxed);
    scene.until(master, "none does", |it| it.nodes.iter().all(|node| node.probe_limit.is_none()));
    assert_eq!(scene.take_steps(master, 0), [""; 0]);
    stage.store(2, Relaxed);
    scene.until(master, "a failure counts", |it| it.nodes.iter().all(|node| !node.ready));
}

#[test]
fn a_service_probe_that_only_alerts_reports_its_current_failure_and_stops_nothing() {
    let stage = Arc::new(AtomicUsize::new(0));
    let pages = [head(503, "A: b"), head(404, "A: b"), page("A: b", b"ok")];
    let current = Arc::clone(&stage);
    let at = site(move |_| pages[current.load(Relaxed)].clone());
    let keys = format!("{{http: 'http://{at}', every: 100ms, timeout: 1m, on_fail: alert}}");
    let mut scene = ServiceCluster::new();
    let master =
        scene.start(&format!("run: {{command: [STEP, a, stay]}}\nhealth: {keys}\ncheck: {keys}\n"));
    scene.take_steps(master, 1);
    for status in [" 503", " 404"] {
        scene.until(master, "all report it, and are ready", |it| {
            it.nodes.iter().all(|node| {
                node.ready && node.probe_limit.as_ref().is_some_and(|why| why.contains(status))
            })
        });
        stage.fetch_add(1, Relaxed);
    }
    scene.until(master, "none does", |it| it.nodes.iter().all(|node| node.probe_limit.is_none()));
    assert_eq!(scene.take_steps(master, 0), [""; 0]);
}
