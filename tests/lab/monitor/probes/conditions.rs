//! Tests of conditions on JSON and text, of `invert`, and of the conditions that `quorate import`
//! translates from other tools.

use std::io::Write;
use std::net::{Shutdown, SocketAddr};

use quorate_alerting::observation::ProbeOutcome;

use super::{Probed, answering, node, probe, request, server};
use crate::lab::support::host::is_isolated;
use crate::lab::support::probes::monitoring;
use crate::support::command::{QUORATE, must, run};

/// The JSON body on which the conditions are tested.
const HEALTH: &str = r#"{"status": "UP", "load": 0.75, "cold": -20, "queue": "12", "none": null,
    "id": 9007199254740993, "name": "grün", "errors": [], "a/b": {"*": 1, "c": 2},
    "nodes": [{"state": "up", "lag": 0}, {"state": "up", "lag": 7, "role": "master"}]}"#;

/// Starts a server that answers one request with `status` and `body`, and returns its address.
fn serving(status: u16, body: &str) -> SocketAddr {
    answering(format!("HTTP/1.1 {status} X\r\nContent-Length: {}\r\n\r\n{body}", body.len()))
}

/// Probes a server that responds with status 200 and `body`. `keys` are added to the check.
fn probed(body: &str, keys: &str) -> Probed {
    probe(&format!("http: http://{}, {keys}", serving(200, body)))
}

#[test]
fn json_conditions_compare_values_and_test_their_length_and_existence() {
    let json = |tests: &str| probed(HEALTH, &format!("expect: {{json: {{{tests}}}}}"));
    // Each row has a JSON pointer, a condition that holds, a condition that fails, and a part of
    // the reason for that failure.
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

    // The pointer `/*/*` selects every item of every inner list or object. The inner list at index
    // 1 is empty, which counts as a missing value. That makes a plain comparison with the text `up`
    // fail, but is tolerated with `any` or `not`.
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
fn a_regex_that_depends_on_the_unsearched_part_of_a_body_gives_a_probe_error() {
    let long = |bytes: usize| format!("start {} end", "x".repeat(bytes));

    // The pattern `y{400}` is so costly that the probe searches only the first 256 KiB of this 257
    // KiB body. In each case the last KiB could change the result, so the probe reports an error.
    for keys in [
        "expect: {not_matches: 'end|y{400}'}",
        "expect: {matches: 'x$|y{400}'}",
        "expect: {not_matches: 'x$|y{400}'}, invert: true",
    ] {
        probed(&long(257 << 10), keys).error("search only 256 KiB");
    }

    // The probe searches only the first 256 KiB for these patterns. It can still reach a verdict if
    // that covers the whole body (255 KiB), or if the pattern matches within the searched part.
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

    // A check with `invert` passes if the target is down. A response that cannot be interpreted
    // does not prove that, so it must be reported as an error.
    http(answering("SSH-2.0\r\n")).error("does not speak HTTP");
    http(answering("HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nhalf")).error("incomplete body");
    probed("{", "expect: {json: {/a: b}}, invert: true").error("not JSON");
    // This server reads the request, but never responds.
    let silent = server(|stream| {
        request(&stream);
        std::io::copy(&mut &stream, &mut std::io::sink()).map(drop)
    });
    inverted(format!("http: http://{silent}, timeout: 300ms")).error("");
    inverted(format!("http: https://{}, insecure: true", server(|_| Ok(())))).error("");

    // These checks pass if the target is down. But here the probe fails before it even contacts the
    // target, which proves nothing, so the result must be an error.
    inverted("tcp: shop.test:22, resolvers: ['127.0.0.1:1']".into()).error("cannot resolve");
    inverted("dns: shop.test, resolvers: ['127.0.0.1:1']".into()).error("name server");
    inverted("tcp: 127.0.0.1:2, proxy: 'http://127.0.0.1:1'".into()).error("has no verdict");
    inverted("http: http://127.0.0.1:1, bearer: {file: /missing}".into()).error("/missing");
}

#[test]
fn an_inverted_check_is_up_if_packets_are_dropped_but_not_if_a_route_is_missing() {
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

    // Simulate a firewall that drops packets. Route the target's network to the loopback interface,
    // which silently discards packets for foreign addresses.
    must(&[], "ip route add 192.0.2.0/24 dev lo src 127.0.0.1");
    for keys in ["tcp: 192.0.2.1:22", "http: http://192.0.2.1"] {
        probe(&format!("{keys}, timeout: 300ms, invert: true")).up("timed out connecting");
    }

    let proxied = "tcp: 192.0.2.1:22, proxy: 'http://192.0.2.2:3128', timeout: 300ms, invert: true";
    probe(proxied).error("has no verdict");
}

/// Imports the configuration `text` with `quorate import`, runs its first check, and returns the
/// outcome. `@` in `text` is replaced by the address of a server that responds with `status` and
/// `body`.
fn imported(text: &str, status: u16, body: &str) -> ProbeOutcome {
    imported_for(text, serving(status, body))
}

/// Imports the configuration `text` with `quorate import`, runs its first check, and returns the
/// outcome. `@` in `text` is replaced by `target`.
fn imported_for(text: &str, target: SocketAddr) -> ProbeOutcome {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, text.replace('@', &target.to_string())).unwrap();
    let lines = run(&[], [QUORATE, "import", file.path().to_str().unwrap()]).printed();
    quorate_monitor::daemon::check::run(&monitoring(&lines).checks[0], &node("")).outcome
}

#[test]
fn imported_gatus_conditions_keep_their_meaning_and_never_accept_an_error_page() {
    // Each case has a Gatus condition, a body that satisfies it, and a body that does not.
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

    // The import need not translate these Gatus conditions exactly. But the imported check must be
    // up for status 200, and down for status 502.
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
fn an_imported_tcp_check_requires_the_same_reply_as_the_original() {
    let gatus = "endpoints: [{name: a, url: 'tcp://@', body: \"a\\r\\n\\r\\n\"}]";
    let redis = "monitorList: [{name: a, type: redis, databaseConnectionString: 'redis://@'}]";
    let blackbox = "modules: {http_2xx: {prober: tcp, tcp: {query_response: [{expect: '^.PONG$'}]}}}\n\
        scrape_configs: [{job_name: blackbox, metrics_path: /probe, static_configs: [{targets: [a], labels: {__param_target: '@'}}]}]";

    // Each pair is a configuration to import, and a server reply that the imported check must
    // reject. All three checks must accept `+PONG`.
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
fn imported_json_queries_of_uptime_kuma_keep_their_meaning() {
    // Each case has Uptime Kuma's query, operator and value, a body that satisfies them, and a body
    // that does not. `upsideDown` inverts the result.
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
fn an_imported_uptime_kuma_keyword_also_matches_its_json_escaped_form() {
    let text = "monitorList: [{name: a, type: keyword, url: 'http://@', keyword: grün/rot}]";
    let are_up = ["grün/rot", r#"["gr\u00FCn\/rot"]"#, "Grün/rot"]
        .map(|body| imported(text, 200, body) == ProbeOutcome::Up);
    assert_eq!(are_up, [true, true, false]);
}
