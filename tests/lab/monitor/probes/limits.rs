//! Tests probes that reach a limit of quorate itself.
//!
//! Such a probe ends with an error, and does not report the target as down. If an outage is certain
//! despite the limit, the probe still reports it.
//!
//! The assertions `up`, `down` and `error` check a probe's outcome. Their argument is a text that
//! the probe's reason must contain.

use std::fs;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, UdpSocket};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use quorate_system::clock::pause;
use quorate_system::thread::spawn;
use quorate_wire::services::ServiceState;
use rustix::process::{Signal, kill_process};

use super::{Probed, answering, node, page, probe, probe_on, request, server, site};
use crate::lab::support::host::is_isolated;
use crate::support::cluster::Cluster;
use crate::support::command::must;
use crate::support::polling::eventually;
use crate::support::services::ServiceCluster;

/// Probes a server that responds with the plain text `body`. `expect` is the value of the check's
/// `expect` key.
fn probe_body(body: impl AsRef<[u8]>, expect: &str) -> Probed {
    let at = answering(page("Content-Type: text/plain", body.as_ref()));
    probe(&format!("http: http://{at}, expect: {expect}"))
}

/// Returns an HTTP response with `status`, the header lines `headers`, and an empty body.
fn head(status: u16, headers: &str) -> Vec<u8> {
    format!("HTTP/1.1 {status} X\r\n{headers}\r\nContent-Length: 0\r\n\r\n").into()
}

/// M6
#[test]
fn json_limits_apply_only_to_the_values_that_are_compared() {
    // The body has three parts that strain the parser: a long array, deep nesting, and values that
    // quorate cannot represent. The last key is `a/b`, written with an escape.
    let many = "7 , ".repeat(30_000);
    let deep = "[".repeat(5000) + &"]".repeat(5000);
    let body = format!(
        r#"{{"many": [{many}8], "deep": {deep}, "odd": [1e999, "\ud800", 1], "a/\u0062" : true}}"#
    );
    let json = |tests: &str| probe_body(&body, &format!("{{json: {{{tests}}}}}"));

    json("/a~1b: true, /many: {length: 30001}, /many/30000: 8, /deep: {exists: true}").up("");
    json("/many/*: {below: 9}, /odd/*: {is: 1, any: true}").up("");
    json("/many/*: 7").down("/many/30000");
    json("/deep: x, /odd/*: 2").down("/odd/2");

    // Each of these conditions can only be decided with a value that quorate cannot hold in full:
    // the long array `many`, the deeply nested `deep`, or an unrepresentable element of `odd`. The
    // probe must report an error instead of a verdict.
    for tests in ["/many: {contains: x}", "/deep: x", "/odd/*: 1", "/odd/*: {is: 2, any: true}"] {
        json(tests).error("cannot compare");
    }

    // Without its closing brace, the body is invalid even though the compared value is intact.
    probe_body(&body[..body.len() - 1], "{json: {/many/0: 7}}").down("not JSON");
}

#[test]
fn the_search_limit_of_regular_expressions_does_not_affect_other_conditions() {
    // The body has 300 kB, but a costly pattern such as `y{400}` is searched for only in the first
    // 256 KiB. The probe must end with an error only if its verdict depends on the unsearched part.
    let body = format!(r#"{{"long": "{}", "last": "fine"}}"#, "é".repeat(150_000));
    probe_body(&body, "{matches: 'long|y{400}', body: fine, absent: broken}").up("");
    probe_body(&body, "{not_matches: 'y{400}', body: other}").down("other");
    probe_body(&body, "{json: {/last: {matches: 'fine|y{400}'}}}").up("");
    probe_body(&body, "{json: {/long: {not_matches: 'y{400}'}}}").error("256 KiB");
}

#[test]
fn a_text_that_may_be_in_the_unread_or_undecoded_part_is_not_reported_as_missing() {
    // The body is "错误" in the GBK encoding, which quorate cannot decode. A search for that text
    // therefore ends with an error. A search for the ASCII text "other" needs no decoding, and
    // reports the target as down.
    probe_body(b"\xb4\xed\xce\xf3", "错误").error("charset");
    probe_body(b"\xb4\xed\xce\xf3", "other").down("other");

    // These servers send more than the probe reads.
    let at = server(|mut stream| write!(stream, "{}ready", "a".repeat(100_000)));
    probe(&format!("tcp: {at}, expect: ready")).error("64 KiB");
    let at = server(|mut stream| write!(stream, "220 {}\r\n", "a".repeat(300_000)));
    probe(&format!("tls: {at}, starttls: smtp")).error("256 KiB");
}

#[test]
fn a_response_with_unsupported_headers_is_down_only_if_its_status_is_bad() {
    let ask = |bytes, keys: &str| probe(&format!("http: http://{}, {keys}", answering(bytes)));
    let with_header_lines = |status, lines| head(status, &vec!["A: 123456"; lines].join("\r\n"));

    // Each header line has 11 bytes, so 20,000 lines are below the limit of 256 KiB, and 30,000 are
    // above it.
    ask(with_header_lines(200, 20_000), "").up("200");
    ask(with_header_lines(200, 30_000), "").error("256 KiB");
    ask(with_header_lines(302, 30_000), "").error("256 KiB");
    ask(with_header_lines(503, 30_000), "").down("503");
    ask(head(102, "A: b").repeat(1001), "").down("interim");

    // A location that is too long matters only if the probe has to follow it.
    let long_redirect = head(302, &format!("Location: /login?{}", "a".repeat(20_000)));
    ask(long_redirect.clone(), "").error("16 KiB");
    ask(long_redirect, "expect: {redirect: /login}").up("302");

    // An empty SETTINGS frame, with which an HTTP/2 server begins.
    ask(vec![0, 0, 0, 4, 0, 0, 0, 0, 0], "").error("HTTP/2");

    // quorate does not support digest authentication. If the check has credentials and the server
    // offers only digest, the result is a probe error. In all other cases, the status 401 counts as
    // down.
    let digest = "WWW-Authenticate: Digest realm=a";
    let login = "user: a, password: b";
    ask(head(401, digest), login).error("digest");
    ask(head(401, digest), "").down("401");
    ask(head(401, &format!("{digest}, Basic realm=a")), login).down("401");
}

#[test]
fn a_redirect_loop_is_down_unless_a_cookie_was_dropped() {
    // `ask` probes a site that sets `count` cookies, and redirects to itself until a request
    // contains the text `needed`. The probe stores at most 180 cookies, and drops the oldest one
    // first.
    let ask = |count, needed: &'static str| {
        let cookies =
            String::from_iter((0..count).map(|number| format!("Set-Cookie: c{number}=1\r\n")));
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
fn a_server_that_closes_on_the_tls_hello_is_down_unless_it_needs_another_cipher_suite() {
    // `ask` probes a server that closes the connection on the TLS hello. The probe then connects a
    // second time, to find out whether the server wants a cipher suite that quorate lacks. This
    // time the server answers with a ServerHello that selects `suite`.
    let ask = |suite: [u8; 2]| {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let at = listener.local_addr().unwrap();
        // The start of a ServerHello: a record header (type 22, TLS 1.2, 42 bytes), a handshake
        // header (type 2, 38 bytes), and the version (3, 3 for TLS 1.2).
        let start = [22, 3, 3, 0, 42, 2, 0, 0, 38, 3, 3];
        let random_and_empty_session_id = [0; 33];
        let no_compression = [0];
        let hello = [&start[..], &random_and_empty_session_id, &suite, &no_compression].concat();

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

    // quorate does not support the first suite (RSA with AES-CBC), but supports the second
    // (ECDHE-RSA with AES-GCM).
    ask([0, 0x2f]).error("quorate lacks");
    ask([0xc0, 0x2f]).down("closed");
}

#[test]
fn the_last_of_many_addresses_in_a_large_datagram_is_tried() {
    if !is_isolated() {
        return;
    }

    // Start a DNS server that answers every query with 256 addresses.
    let dns_socket = UdpSocket::bind("127.0.0.1:53").unwrap();
    let serve = move || {
        let mut query = [0; 512];
        while let Ok((count, client)) = dns_socket.recv_from(&mut query) {
            let mut answer = query[..count].to_vec();
            // Overwrite the DNS header: the flags of a successful response (0x8180), one question,
            // and 256 (0x0100) answers.
            answer[2..8].copy_from_slice(&[0x81, 0x80, 0, 1, 1, 0]);
            // Only the last address, 127.0.0.1, is reachable.
            for ip in (1..=255).map(|it| [192, 0, 2, it]).chain([[127, 0, 0, 1]]) {
                // An A record: a pointer to the name in the question, type A, class IN, a TTL
                // of 0, and the length of the address.
                answer.extend([0xc0, 12, 0, 1, 0, 1, 0, 0, 0, 0, 0, 4].into_iter().chain(ip));
            }
            dns_socket.send_to(&answer, client).unwrap();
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
fn missing_multicast_dns_is_named_and_a_lack_of_free_ports_is_a_probe_error() {
    if !is_isolated() {
        return;
    }

    probe("ping: printer.local").down("mDNS");
    probe("ping: shop.svc.cluster.local").down("cannot resolve");

    // The payload is too large for a UDP datagram.
    let home = tempfile::tempdir().unwrap();
    let file = home.path().join("a");
    let context = node(&format!("secrets: [{:?}]", home.path()));
    fs::write(&file, "a".repeat(70_000)).unwrap();
    probe_on(&context, &format!("udp: 127.0.0.1:1, send: {{file: {file:?}}}")).error("`send`");

    // Shrink the range of local ports to a single port, and occupy that port.
    fs::write("/proc/sys/net/ipv4/ip_local_port_range", "40000 40000").unwrap();
    let _taken =
        (TcpListener::bind("0.0.0.0:40000").unwrap(), UdpSocket::bind("0.0.0.0:40000").unwrap());
    // Remove `::1`, so that the probe of `localhost` cannot fall back to IPv6.
    must(&[], "ip address del ::1/128 dev lo");
    for keys in ["tcp: localhost:1", "udp: localhost:1, send: a", "dns: a, resolvers: 127.0.0.1"] {
        probe(keys).error("free port");
    }
}

/// M6
#[test]
fn a_timeout_while_the_node_is_frozen_is_an_error() {
    let cluster = Cluster::of(1);
    cluster.await_settled();

    let node = &cluster.nodes[0];
    let file = cluster.place().join("check.yaml");
    let daemon = node.pid();
    // The server stops the daemon in the middle of the probe, and responds while it is stopped.
    let at = server(move |mut stream| {
        request(&stream);
        kill_process(daemon, Signal::STOP)?;
        // Keep the daemon stopped for 3.1 s. It thus wakes up more than 2 s after the probe's
        // timeout of 1 s has expired.
        pause(Duration::from_millis(3100));
        stream.write_all(&page("A: b", &[b'a'; 9000]))?;
        Ok(kill_process(daemon, Signal::CONT)?)
    });

    fs::write(&file, format!("- {{name: a, http: 'http://{at}', timeout: 1s}}")).unwrap();
    let printed = node.ask(&["check", "test", file.to_str().unwrap(), "--json"]).stdout;
    let report: serde_json::Value = serde_json::from_str(&printed).unwrap();
    assert!(report["probes"][0]["outcome"] == "error" && printed.contains("paused"), "{report}");
}

/// An HTTP server whose response the test can replace.
struct ChangingSite {
    address: SocketAddr,
    response: Arc<Mutex<Vec<u8>>>,
}

impl ChangingSite {
    fn start(first_response: Vec<u8>) -> Self {
        let response = Arc::new(Mutex::new(first_response));
        let current = Arc::clone(&response);
        Self { address: site(move |_| current.lock().unwrap().clone()), response }
    }

    fn respond_with(&self, response: Vec<u8>) {
        *self.response.lock().unwrap() = response;
    }
}

/// Returns a response that a probe accepts.
fn good_page() -> Vec<u8> {
    page("A: b", b"ok")
}

/// M6
#[test]
fn a_service_whose_probes_hit_a_limit_keeps_running_and_causes_a_finding() {
    let target = ChangingSite::start(good_page());
    let at = target.address;

    let keys = format!("{{http: 'http://{at}', expect: ok, every: 100ms, timeout: 1m, fails: 1}}");
    let mut scene = ServiceCluster::new();
    let master =
        scene.start(&format!("run: {{command: [STEP, a, stay]}}\nhealth: {keys}\ncheck: {keys}\n"));
    // Wait until the service has started, which is logged as one step. This also clears the log, so
    // that any later step stands out.
    scene.take_steps(master, 1);

    // quorate cannot decode Brotli.
    target.respond_with(page("Content-Encoding: br", b"?"));
    let web = scene.until(master, "every node reports the limit", |web| {
        web.nodes.iter().all(|node| node.probe_limit.is_some())
    });
    assert!(web.state == ServiceState::Running && web.nodes.iter().all(|it| it.ready), "{web:?}");
    eventually("the status has a finding about the limit", || {
        scene
            .status(master)?
            .findings
            .into_iter()
            .find(|it| it.needs_action() && it.message.contains("cannot probe"))
    });

    target.respond_with(good_page());
    scene.until(master, "no node reports the limit", |web| {
        web.nodes.iter().all(|node| node.probe_limit.is_none())
    });
    // No further step has run, so the service was neither stopped nor restarted.
    assert_eq!(scene.take_steps(master, 0), [""; 0]);

    target.respond_with(head(503, "A: b"));
    scene.until(master, "status 503 makes every node unready", |web| {
        web.nodes.iter().all(|node| !node.ready)
    });
}

#[test]
fn a_service_probe_with_on_fail_alert_reports_its_latest_failure_and_stops_nothing() {
    let target = ChangingSite::start(head(503, "A: b"));
    let at = target.address;

    let keys = format!("{{http: 'http://{at}', every: 100ms, timeout: 1m, on_fail: alert}}");
    let mut scene = ServiceCluster::new();
    let master =
        scene.start(&format!("run: {{command: [STEP, a, stay]}}\nhealth: {keys}\ncheck: {keys}\n"));
    // Wait until the service has started, which is logged as one step. This also clears the log, so
    // that any later step stands out.
    scene.take_steps(master, 1);

    let await_failure = |status: &str| {
        scene.until(master, "every node reports the failure and stays ready", |web| {
            web.nodes.iter().all(|node| {
                node.ready && node.probe_limit.as_ref().is_some_and(|why| why.contains(status))
            })
        });
    };
    await_failure(" 503");
    target.respond_with(head(404, "A: b"));
    await_failure(" 404");

    target.respond_with(good_page());
    scene.until(master, "no node reports a failure", |web| {
        web.nodes.iter().all(|node| node.probe_limit.is_none())
    });
    // No further step has run, so the service was neither stopped nor restarted.
    assert_eq!(scene.take_steps(master, 0), [""; 0]);
}
