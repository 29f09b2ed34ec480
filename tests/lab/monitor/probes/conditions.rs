//! Conditions on JSON and on text, `invert`, and what the importers make of other tools' conditions.

use std::io::Write;
use std::net::{Shutdown, SocketAddr};

use quorate_alerting::observation::ProbeOutcome;

use super::{Probed, answering, node, probe, request, server};
use crate::lab::support::host::is_isolated;
use crate::lab::support::probes::monitoring;
use crate::support::command::{QUORATE, must, run};

const HEALTH: &str = r#"{"status": "UP", "load": 0.75, "cold": -20, "queue": "12", "none": null,
    "id": 9007199254740993, "name": "grün", "errors": [], "a/b": {"*": 1, "c": 2},
    "nodes": [{"state": "up", "lag": 0}, {"state": "up", "lag": 7, "role": "master"}]}"#;

fn serving(status: u16, body: &str) -> SocketAddr {
    answering(format!("HTTP/1.1 {status} X\r\nContent-Length: {}\r\n\r\n{body}", body.len()))
}

fn probed(body: &str, keys: &str) -> Probed {
    probe(&format!("http: http://{}, {keys}", serving(200, body)))
}

#[test]
fn values_in_json_are_compared_counted_and_looked_for() {
    let json = |tests: &str| probed(HEALTH, &format!("expect: {{json: {{{tests}}}}}"));
    for (pointer, good, bad, reason) in [
        ("/status", "[OK, UP]", "[OK, up]", r#"/status is "UP", expected "OK" or "up""#),
        ("/status", "{not: DOWN}", "{not: [DOWN, UP]}", "expected another value"),
        ("/status", "{matches: '^U'}", "{above: 0}", "expected a number above 0"),
        ("/status", "{contains: P}", "{not_matches: '(?i)up'}", "no match of `(?i)up`"),
        ("/load", "{above: 0.7, below: 0.8}", "{below: 0.75}", "a number below 0.75"),
        ("/load", "{at_least: 0.75, at_most: 0.75}", "{above: 0.75}", "a number above 0.75"),
        ("/load", "0.750", "0.7", r#"expected "0.7""#),
        ("/cold", "{at_least: -20}", "{at_least: -19.5}", "of at least -19.5"),
        ("/queue", "{below: 100}", "{at_most: 9}", "of at most 9"),
        ("/id", "9007199254740993", "9007199254740992", "expected"),
        ("/none", "{exists: false}", "{exists: true}", "expected a value"),
        ("/none", "null", "{length: 0}", "expected a value with a length"),
        ("/missing", "{exists: false}", "{not: a}", "the body has no /missing"),
        ("/missing", "{is: a, optional: true}", "a", "the body has no /missing"),
        ("/none", "{below: 1, optional: true}", "{below: 1}", "a number below 1"),
        ("/status", "{not: a, optional: true}", "{not: UP, optional: true}", "another value"),
        ("/errors", "{exists: true}", "{exists: false}", "expected none"),
        ("/errors", "{length: 0}", "{length: {above: 0}}", r#"has the length "0""#),
        ("/name", "{length: 4}", "{length: 5}", "has the length"),
        ("/a~1b", "{length: [2, 3]}", "{length: {not: 2}}", "has the length"),
        ("/a~1b/*", "1", "2", r#"is "1""#),
        ("/nodes/*/state", "up", "down", r#"/nodes/0/state is "up""#),
        ("/nodes/*/lag", "{below: 8}", "{below: 5}", r#"/nodes/1/lag is "7""#),
        ("/nodes/*/role", "{is: master, any: true}", "master", "has no /nodes/0/role"),
        ("/nodes/*/*", "{is: 7, any: true}", "{is: 8, any: true}", "no /nodes/*/* is as expected"),
        ("/errors/*/level", "{not: fatal}", "info", "has no /errors/*/level"),
        ("/missing/*", "{exists: false}", "{not: a}", "has no /missing/*"),
    ] {
        json(&format!("{pointer}: {good}")).up("status 200");
        json(&format!("{pointer}: {bad}")).down(reason);
    }
    let pools =
        |test: &str| probed(r#"[["up"], [], {}]"#, &format!("expect: {{json: {{/*/*: {test}}}}}"));
    pools("up").down("the body has no /1/*");
    pools("{is: up, any: true}").up("");
    pools("{not: down}").up("");
    probed("7", "expect: {json: {'': {below: 5}}}").down(r#"the body is "7""#);
    probed("<html>", "expect: {json: {/error: {exists: false}}}").down("not JSON");
}

#[test]
fn regular_expressions_apply_to_bodies_and_to_streams() {
    let page = |expect: &str| probed("version 2.14\nready", &format!("expect: {expect}"));
    page(r"{matches: ['version 2\.\d+', '(?m)^ready$'], not_matches: '(?i)error'}").up("");
    page(r"{matches: 'version 3'}").down("does not match `version 3`");
    page(r"{not_matches: '\d{2}'}").down(r"the answer matches `\d{2}`");
    let banner = |expect: &str| {
        let at = server(|mut stream| {
            stream.write_all(b"SSH-2.0-")?;
            stream.write_all(b"OpenSSH_9.2\r\n")
        });
        probe(&format!("tcp: {at}, expect: {expect}"))
    };
    banner(r"{matches: '_9\.\d'}").up("");
    banner(r"{matches: '_8\.\d'}").down("does not match");
    banner("{not_matches: Open}").down("matches");
}

#[test]
fn a_body_that_was_not_read_to_its_end_meets_no_condition_and_fails_no_inverted_check() {
    let long = |bytes: usize| format!("start {} end", "x".repeat(bytes));
    // An expression of the largest size searches 256 KiB.
    for keys in [
        "expect: {not_matches: 'end|y{400}'}",
        "expect: {matches: 'x$|y{400}'}",
        "expect: {not_matches: 'x$|y{400}'}, invert: true",
    ] {
        probed(&long(257 << 10), keys).error("search only 256 KiB");
    }
    probed(&long(255 << 10), "expect: {not_matches: 'end|y{400}'}").down("matches");
    probed(&long(257 << 10), "expect: {not_matches: '^start|y{400}'}").down("matches");
    probed(&long(257 << 10), "expect: {matches: '^start|y{400}'}").up("");
    probed(&long(9 << 20), "expect: end, invert: true").error("");
}

#[test]
fn an_inverted_check_is_up_only_if_its_target_is_known_to_fail() {
    if !is_isolated() {
        return;
    }
    let inverted = |keys: String| probe(&format!("{keys}, invert: true"));
    let http = |at: SocketAddr| inverted(format!("http: http://{at}"));
    http(serving(403, "")).up("fails as expected: status 403");
    http(serving(200, "")).down("expected a failure, but: status 200");
    probed(HEALTH, "expect: {json: {/status: DOWN}}, invert: true").up("/status is");
    inverted("tcp: 127.0.0.1:1".into()).up("cannot connect");
    inverted("http: http://127.0.0.1:1".into()).up("cannot connect");
    inverted(format!("tcp: {}", answering(""))).down("connected");
    inverted("process: no-such-process".into()).up("no process");
    http(answering("SSH-2.0\r\n")).error("does not speak HTTP");
    http(answering("HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nhalf")).error("incomplete body");
    probed("{", "expect: {json: {/a: b}}, invert: true").error("not JSON");
    let silent = server(|stream| {
        request(&stream);
        std::io::copy(&mut &stream, &mut std::io::sink()).map(drop)
    });
    inverted(format!("http: http://{silent}, timeout: 300ms")).error("");
    inverted(format!("http: https://{}, insecure: true", server(|_| Ok(())))).error("");
    inverted("tcp: shop.test:22, resolvers: ['127.0.0.1:1']".into()).error("cannot resolve");
    inverted("dns: shop.test, resolvers: ['127.0.0.1:1']".into()).error("name server");
    inverted("tcp: 127.0.0.1:2, proxy: 'http://127.0.0.1:1'".into()).error("has no verdict");
    inverted("http: http://127.0.0.1:1, bearer: {file: /missing}".into()).error("/missing");
}

#[test]
fn a_firewall_that_drops_packets_meets_an_inverted_check_and_a_missing_route_does_not() {
    if !is_isolated() {
        return;
    }
    for keys in [
        "tcp: 192.0.2.1:22",
        "http: http://192.0.2.1",
        "udp: 192.0.2.1:7, send: a",
        "dns: {name: a.test, server: 192.0.2.1}",
    ] {
        probe(&format!("{keys}, invert: true")).error("no route from the node");
        probe(keys).down("no route");
    }
    // Loopback discards what is not addressed to this machine.
    must(&[], "ip route add 192.0.2.0/24 dev lo src 127.0.0.1");
    for keys in ["tcp: 192.0.2.1:22", "http: http://192.0.2.1"] {
        probe(&format!("{keys}, timeout: 300ms, invert: true")).up("timed out connecting");
    }
    let proxied = "tcp: 192.0.2.1:22, proxy: 'http://192.0.2.2:3128', timeout: 300ms, invert: true";
    probe(proxied).error("has no verdict");
}

/// The outcome of the first check that `quorate import` makes of `text`, in which `@` is a server.
fn imported(text: &str, status: u16, body: &str) -> ProbeOutcome {
    imported_for(text, serving(status, body))
}

fn imported_for(text: &str, target: SocketAddr) -> ProbeOutcome {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, text.replace('@', &target.to_string())).unwrap();
    let lines = run(&[], [QUORATE, "import", file.path().to_str().unwrap()]).printed();
    quorate_monitor::daemon::check::run(&monitoring(&lines).checks[0], &node("")).outcome
}

#[test]
fn imported_conditions_of_gatus_decide_as_they_do_there_and_never_accept_an_error_page() {
    for (condition, good, bad) in [
        ("[BODY].a == any(UP, OK)", r#"{"a": "OK"}"#, r#"{"a": "NOT OK"}"#),
        ("[BODY].a != DOWN", r#"{"a": "UP"}"#, r#"{"a": "DOWN"}"#),
        ("[BODY].a.b != DOWN", "{}", r#"{"a": {"b": "DOWN"}}"#),
        ("[BODY].a != DOWN && has([BODY].a) == true", r#"{"a": 1}"#, "{}"),
        ("[BODY].n < 5", r#"{"n": null}"#, r#"{"n": 5}"#),
        ("[BODY].n > 0", r#"{"n": 1}"#, "{}"),
        ("len([BODY]) == 0", "", "[1]"),
        ("[BODY] == pat(OK*)", "\nOK", "NOT OK"),
        ("has([BODY].id) == true", r#"{"id": 0}"#, r#"{"id": null}"#),
        ("has([BODY].errors) == false", "{}", r#"{"errors": []}"#),
        ("len([BODY].items) > 0", r#"{"items": [1]}"#, r#"{"items": []}"#),
        ("len([BODY]) == 2", "[1, 2]", "[1]"),
        ("[BODY].n >= 1 && [BODY].n < 6.5", r#"{"n": 1}"#, r#"{"n": 7}"#),
        ("65 > [body][0].t", r#"[{"t": 64}]"#, r#"[{"t": 65}]"#),
        ("[BODY].a == pat(j?hn.*)", r#"{"a": "john.doe"}"#, r#"{"a": "johnny"}"#),
        ("[BODY] == OK", "OK\n", "NOT OK"),
        ("[BODY] == pat(OK*)", "OK\nall", "NOT OK"),
        ("[BODY] < 5", "4", "5"),
    ] {
        let text =
            format!("endpoints: [{{name: a, url: 'http://@', conditions: ['{condition}']}}]");
        let outcomes = [(200, good), (200, bad), (502, "<h1>Bad Gateway</h1>")]
            .map(|(status, body)| imported(&text, status, body) == ProbeOutcome::Up);
        assert_eq!(outcomes, [true, false, false], "{condition}");
    }
    for conditions in [
        "'[BODY].a == [BODY].b'",
        "'[IP] == 127.0.0.1', '[STATUS] != 404'",
        "'200 == [STATUS]'",
        "'[STATUS] == 200 || [STATUS] == 301'",
        "'[STATUS] == pat(2*)'",
    ] {
        let text = format!("endpoints: [{{name: a, url: 'http://@', conditions: [{conditions}]}}]");
        let outcomes = [200, 502].map(|status| imported(&text, status, ""));
        assert_eq!(outcomes, [ProbeOutcome::Up, ProbeOutcome::Down], "{conditions}");
    }
    let closed = "endpoints: [{name: a, url: 'http://@', conditions: ['[CONNECTED] == false']}]";
    assert_eq!(imported(closed, 502, ""), ProbeOutcome::Down);
}

#[test]
fn an_imported_check_that_sends_needs_the_reply_that_its_original_needs() {
    let gatus = "endpoints: [{name: a, url: 'tcp://@', body: \"a\\r\\n\\r\\n\"}]";
    let redis = "monitorList: [{name: a, type: redis, databaseConnectionString: 'redis://@'}]";
    let blackbox = "modules: {http_2xx: {prober: tcp, tcp: {query_response: [{expect: '^.PONG$'}]}}}\n\
        scrape_configs: [{job_name: blackbox, metrics_path: /probe, static_configs: [{targets: [a], labels: {__param_target: '@'}}]}]";
    for (text, bad) in [(gatus, ""), (redis, "-LOADING\r\n"), (blackbox, "+PONGS\r\n")] {
        let outcomes = ["+PONG\r\n", bad].map(|reply| {
            let address = server(move |mut stream| {
                stream.write_all(reply.as_bytes())?;
                stream.shutdown(Shutdown::Write)?;
                std::io::copy(&mut stream, &mut std::io::sink()).map(drop)
            });
            imported_for(text, address)
        });
        assert_eq!(outcomes, [ProbeOutcome::Up, ProbeOutcome::Down], "{text}");
    }
}

#[test]
fn imported_json_queries_of_uptime_kuma_decide_as_they_do_there() {
    for (query, operator, value, good, bad) in [
        ("$.a", "<=", "5", r#"{"a": "5"}"#, r#"{"a": 6}"#),
        ("a.b", "!=", "x", r#"{"a": {"b": "y"}}"#, r#"{"a": {}}"#),
        ("a", "contains", "ok", r#"{"a": "is ok"}"#, r#"{"a": "no"}"#),
        ("a", "==", "", r#"{"a": ""}"#, r#"{"a": "error"}"#),
        ("$", "==", "OK", "OK", "NOT OK"),
        ("`a-b`[0]", "==", "x", r#"{"a-b": ["x"]}"#, r#"{"a-b": ["y", "x"]}"#),
        ("v", "==", "1.1", r#"{"v": "1.1"}"#, r#"{"v": "1.10"}"#),
        ("$count(a)", ">", "1", r#"{"a": [1, 2]}"#, r#"{"a": [1]}"#),
        ("$exists(a)", "==", "false", "{}", r#"{"a": 1}"#),
    ] {
        for is_upside_down in [false, true] {
            let text = serde_json::json!({"monitorList": [{"name": "a", "type": "json-query",
                "url": "http://@", "jsonPath": query, "jsonPathOperator": operator,
                "expectedValue": value, "upsideDown": is_upside_down}]});
            let are_up =
                [good, bad].map(|it| imported(&text.to_string(), 200, it) == ProbeOutcome::Up);
            assert_eq!(are_up, [!is_upside_down, is_upside_down], "{query} {operator}");
        }
    }
}

#[test]
fn an_imported_keyword_of_uptime_kuma_is_found_in_any_spelling_of_json() {
    let text = "monitorList: [{name: a, type: keyword, url: 'http://@', keyword: grün/rot}]";
    let are_up = ["grün/rot", r#"["gr\u00FCn\/rot"]"#, "Grün/rot"]
        .map(|body| imported(text, 200, body) == ProbeOutcome::Up);
    assert_eq!(are_up, [true, true, false]);
}
