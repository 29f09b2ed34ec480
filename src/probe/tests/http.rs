//! Tests of the `http` probe.

use std::cell::Cell;
use std::io::{Read, Write};
use std::net::TcpListener;
use std::time::Duration;

use quorate_alerting::observation::ProbeOutcome;
use quorate_probe::client::Client;
use quorate_probe::client::stream::Stream;
use quorate_probe::settings::probes::Probe;
use quorate_probe::settings::service_probes;
use quorate_probe::{OTHER_HOST, kinds};
use quorate_settings::reader;
use quorate_settings::service_probe::ServiceTest;
use quorate_system::clock::pause;
use quorate_system::poll::Deadline;

use super::{answering, node, probe, request, server};
use test_common::any::Any;
use test_common::time_scale::PATIENCE;

#[test]
fn a_silent_slow_or_endless_server_does_not_block_a_probe() {
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let at = silent.local_addr().unwrap();
    probe(&format!("http: http://{at}, timeout: 100ms")).down("timed out");
    probe(&format!("tls: {at}, insecure: true, timeout: 100ms")).down("timed out");

    // `endless` starts a server that sends `head` once, and then sends `more` forever, with a pause
    // after each repetition.
    let endless = |head: &'static str, more: &'static str, pause_ms| {
        server(move |mut stream| {
            stream.write_all(head.as_bytes())?;
            loop {
                stream.write_all(more.as_bytes())?;
                pause(Duration::from_millis(pause_ms));
            }
        })
    };

    // A body that trickles in, and an endless series of interim responses, both run into the
    // timeout.
    for at in [
        endless("HTTP/1.1 200 OK\nContent-Length: 99999\n\n", "a", 10),
        endless("", "HTTP/1.1 102 Wait\n\n", 1),
    ] {
        probe(&format!("http: http://{at}, timeout: 200ms")).down("timed out");
    }

    // Endless headers hit the size limit before the timeout.
    for more in ["a: bcdefghijklmnopqrstuvwxyz\n", "abcdefghijklmnopqrstuvwxyz"] {
        probe(&format!("http: http://{}", endless("HTTP/1.1 200 OK\n", more, 0))).error("256 KiB");
    }
}

/// Three responses with the same JSON body. The body is delimited by chunked encoding, by
/// `Content-Length`, and by the end of the connection.
const RESPONSES: [&str; 3] = [
    "HTTP/1.1 103 Hints\r\n\r\nHTTP/1.1 200\r\nTransfer-Encoding: Chunked\r\n\r\n\
     2;a=b\r\n[1\r\nA\r\n, \"fine\" ]\r\n0\r\n\r\n",
    "HTTP/1.1 200 OK\r\nodd line\r\nA: b\r\n c\r\nContent-Length: 11\r\n\r\n[1, \"fine\"]",
    "HTTP/1.0 200 OK\n\n[1, \"fine\"]",
];

#[test]
fn a_response_may_arrive_a_byte_at_a_time_but_must_be_complete() {
    for response in RESPONSES {
        let at = server(move |mut stream| {
            request(&stream);
            stream.set_nodelay(true)?;
            let mut paced = response.bytes().inspect(|_| pause(Duration::from_millis(1)));
            paced.try_for_each(|byte| stream.write_all(&[byte]))
        });
        probe(&format!("http: http://{at}, expect: {{json: {{/1: fine}}}}")).up("");
    }

    // Only the first two responses state where their body ends, so only they can be recognized as
    // truncated.
    for response in &RESPONSES[..2] {
        // Cut off the end of the body.
        let at = answering(&response[..response.len() - 8]);
        probe(&format!("http: http://{at}")).down("incomplete body");
    }

    probe(&format!("http: http://{}", answering("SSH-2.0-x\r\n"))).down("does not speak HTTP");
}

#[test]
fn a_corrupted_response_is_up_or_down_unless_its_encoding_is_unknown() {
    let insertions =
        ["", "\n", "\r\n", "ffffffffffffffff", "99999999999", "-", "é", "\0", "\x1b", " "];
    let mut any = Any::from_seed(19);
    let mut up_count = 0;

    for round in 0..300 {
        // Corrupt a valid response: insert a random text at a random place, and perhaps delete one
        // byte.
        let mut bytes = RESPONSES[round % 3].as_bytes().to_vec();
        let at = any.below(bytes.len());
        bytes.splice(at..at + any.below(2), any.choose(&insertions).unwrap().bytes());

        let keys = format!("http: http://{}, expect: {{json: {{/1: fine}}}}", answering(bytes));
        let result = probe(&keys).0;

        let is_undecodable = result.reason.contains("cannot decode");
        assert_eq!(result.outcome == ProbeOutcome::Error, is_undecodable);
        assert!(!result.detail.contains('\x1b'), "the detail contains a terminal escape");
        up_count += usize::from(result.outcome == ProbeOutcome::Up);
    }

    // Some of the corrupted responses must count as up and some must not. Otherwise the corruption
    // was too strong or too weak to test anything.
    assert!((10..290).contains(&up_count), "{up_count}");
}

#[test]
fn nothing_is_written_after_the_guard_callback_returns_false() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let context = &node("");
    let transport = &Default::default();
    let may_send = Cell::new(true);
    // `replace` returns the previous value, so the guard returns true only once. It thus allows
    // only the first write.
    let guard = || may_send.replace(false);
    let deadline = Deadline::after(PATIENCE);
    let client = Client { guard: Some(&guard), ..Client::new(context, transport, deadline) };
    let port = listener.local_addr().unwrap().port();
    let mut stream = Stream::connect(client, "127.0.0.1", port).unwrap();

    stream.write_all(b"first").unwrap();
    assert!(stream.write_all(b"second").unwrap_err().is_local);
    drop(stream);

    let mut received = String::new();
    listener.accept().unwrap().0.read_to_string(&mut received).unwrap();
    assert_eq!(received, "first");
}

/// M27
#[test]
fn an_error_page_counts_as_an_answer_but_a_timeout_does_not() {
    let broken = server(|mut stream| {
        request(&stream);
        stream.write_all(b"HTTP/1.1 502 Bad Gateway\r\nContent-Length: 0\r\n\r\n")
    });
    assert!(probe(&format!("http: http://{broken}")).down("502").0.has_answer);

    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let at = silent.local_addr().unwrap();
    assert!(!probe(&format!("http: http://{at}, timeout: 100ms")).down("timed out").0.has_answer);
}

/// M31
#[test]
fn a_failure_counts_as_resolved_unless_the_lookup_of_the_last_request_has_failed() {
    // This name server never replies, so no name resolves.
    let name_server = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
    let keys = format!("resolvers: [\"{}\"], timeout: 2s", name_server.local_addr().unwrap());
    let is_resolved = |url: &str| probe(&format!("http: {url}, {keys}")).down("").0.is_resolved;
    let answering = |head: &'static str| {
        let at = server(move |mut stream| {
            request(&stream);
            write!(stream, "HTTP/1.1 {head}\r\nContent-Length: 0\r\n\r\n")
        });
        format!("http://{at}")
    };

    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    assert!(is_resolved(&format!("http://{}", silent.local_addr().unwrap())));
    assert!(is_resolved(&answering("403 Forbidden")));
    assert!(is_resolved(&answering("302 Found\r\nLocation: http://127.0.0.1:1/")));

    assert!(!is_resolved("http://a.test/"));
    assert!(!is_resolved(&answering("302 Found\r\nLocation: http://a.test/")));
}

/// M31: a failing check is normally probed more often, but not if the target refuses the request
/// with status 401, 403 or 429.
#[test]
fn a_refused_request_keeps_the_probe_interval_and_loopback_is_not_an_own_address() {
    for status in [200, 401, 403, 404, 429, 503] {
        let at = server(move |mut stream| {
            request(&stream);
            write!(stream, "HTTP/1.1 {status} Status\r\nContent-Length: 0\r\n\r\n")
        });

        let result = probe(&format!("http: http://{at}")).0;
        assert_eq!(result.keeps_interval, [401, 403, 429].contains(&status));
        assert!(result.is_nearby && !result.is_own_address && !result.cannot_connect);
    }
}

/// M35
#[test]
fn a_failure_has_the_address_of_the_first_request_and_tells_a_closed_port_from_silence() {
    let loopback = Some([127, 0, 0, 1].into());
    let refused = probe("http: http://127.0.0.1:1/").down("refused").0;
    assert!(refused.is_port_closed && refused.is_nearby && refused.address == loopback);

    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let keys = format!("http: http://{}, timeout: 100ms", silent.local_addr().unwrap());
    let hung = probe(&keys).down("timed out").0;
    assert!(!hung.is_port_closed && hung.address == loopback);

    let port = redirecting("http://127.0.0.2:1/");
    assert_eq!(probe(&format!("http: http://127.0.0.1:{port}")).down("").0.address, loopback);

    // A proxy's refusal and its address say nothing about the target.
    let proxied = probe("http: http://a.test/, proxy: http://127.0.0.1:1").0;
    assert!(!proxied.is_port_closed && proxied.address.is_none());
}

/// Starts a server that redirects one request to `location`, and returns its port.
fn redirecting(location: &str) -> u16 {
    answering(format!("HTTP/1.1 302 Found\r\nLocation: {location}\r\n\r\n")).port()
}

/// Starts a server that answers one request with status 200, and returns its port.
fn working() -> u16 {
    answering("HTTP/1.1 200 OK\r\n\r\nwelcome").port()
}

/// Returns the keys of a check of 127.0.0.1, whose server redirects to a working page on `host`.
fn redirected_to(host: &str) -> String {
    let page = format!("http://{host}:{}/login?state=abc", working());
    format!("http: http://127.0.0.1:{}", redirecting(&page))
}

#[test]
fn an_answer_from_another_host_is_a_warning_unless_the_check_identifies_its_page() {
    let warned = probe(&redirected_to("localhost")).is(ProbeOutcome::Warning, "http://localhost:");
    assert!(warned.0.reason.starts_with(OTHER_HOST) && warned.0.reason.ends_with("/login"));

    for expect in ["{status: 200}", "{latency: 1m}", "{absent: error}", "{not_matches: error}"] {
        let keys = format!("{}, expect: {expect}", redirected_to("localhost"));
        probe(&keys).is(ProbeOutcome::Warning, OTHER_HOST);
    }
    for keys in ["expect: welcome", "expect: {matches: wel.ome}", "redirects: 5"] {
        probe(&format!("{}, {keys}", redirected_to("localhost"))).up("status 200");
    }
    probe(&format!("{}, invert: true", redirected_to("localhost"))).down("");
}

#[test]
fn another_port_the_name_of_the_site_and_a_return_to_the_first_host_are_the_same_host() {
    probe(&redirected_to("127.0.0.1")).up("status 200");
    for keys in
        ["headers: {Host: www.localhost}", "sni: www.localhost", "headers: {Host: localhost.}"]
    {
        probe(&format!("{}, {keys}", redirected_to("localhost"))).up("status 200");
    }

    let login = redirecting(&format!("http://127.0.0.1:{}/", working()));
    let first = redirecting(&format!("http://localhost:{login}/"));
    probe(&format!("http: http://127.0.0.1:{first}")).up("status 200");
}

#[test]
fn the_health_probe_of_a_service_accepts_an_answer_from_another_host() {
    let text = format!("{{{}}}", redirected_to("localhost"));
    let test = reader::read_mapping(&text, &service_probes::PROBE, service_probes::read).unwrap();
    let ServiceTest::Extended(probe) = test else { panic!("an http probe is an extended one") };
    let probe: &Probe = (&*probe as &dyn std::any::Any).downcast_ref().unwrap();

    assert_eq!(kinds::run(probe, PATIENCE, &node("")).outcome, ProbeOutcome::Up);
}

#[test]
fn a_key_in_the_path_is_hidden_in_the_transcript_after_a_redirect_and_in_an_echo() {
    let [own, next] = ["9aa3d95b3bc440fa88ea12eaa4456161", "fqOOd6-F4MMNuCEnzTU01w"];
    let echo = answering(format!("HTTP/1.1 404 No\r\n\r\nneither {own} nor {next} exists"));
    let first = redirecting(&format!("http://{echo}/ping/{next}"));

    let detail = probe(&format!("http: http://127.0.0.1:{first}/v3/{own}/up")).down("404").0.detail;

    for shown in ["/v3/…/up\n", "/ping/…\n", "neither <secret> nor <secret> exists"] {
        assert!(detail.contains(shown), "{detail}");
    }
}
