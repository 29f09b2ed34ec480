//! Fuzz target for the bodies of web requests: the changes from a form, a request to the monitor,
//! and the report of a job. Each input is read as all three. `control` covers the other requests.

use std::io::BufReader;
use std::sync::LazyLock;

use quorate_alerting::command::MonitorCommand;
use quorate_monitor::daemon::control::MonitorRequest;
use quorate_monitor::daemon::http::beat_command;
use quorate_node::http::body_excerpt;
use quorate_settings::yaml_edit::changes::{self, PathChange};
use quorate_settings::{cluster, masks};
use quorate_wire::{http, json};
use test_common::documents::{committed, stored};

use super::{JSON_WORDS, Target, assert_speakable};

pub(super) const TARGET: Target = Target { name: "web_body", check, seeds, words: &JSON_WORDS };

/// A stored secret. No seed contains it, and it is too long to be guessed.
const SECRET: &str = "k7Jq2xVw9Zr4TnB6";

static DOCUMENT: LazyLock<String> = LazyLock::new(|| {
    committed(&format!(
        "checks:\n  - {{name: shop, http: \"http://shop.test/\", password: {SECRET}, user: ann}}\n\
         contacts:\n  - {{name: ops, webhook: \"https://hook.test/{SECRET}\"}}"
    ))
});

/// Returns whether `bytes` are changes that can be applied.
fn check(bytes: &[u8]) -> bool {
    check_beat(bytes);
    if let Ok(request) = serde_json::from_slice::<MonitorRequest>(bytes) {
        assert_eq!(serde_json::from_str(&json::of(&request)).ok(), Some(request));
    }
    serde_json::from_slice(bytes).is_ok_and(|changes: Vec<PathChange>| check_changes(&changes))
}

/// The result must be a valid cluster.yaml, and neither it nor an error may show a stored secret.
fn check_changes(changes: &[PathChange]) -> bool {
    match changes::apply(changes, &stored(&DOCUMENT)) {
        Ok(edited) => {
            let text = edited.document.text();
            assert!(cluster::parse(text, "cluster.yaml").is_ok(), "{text}");
            assert!(!masks::masked(text).contains(SECRET), "{text}");
            true
        }
        Err(error) => {
            assert!(!format!("{error:?}").contains(SECRET), "{error:?}");
            false
        }
    }
}

fn check_beat(bytes: &[u8]) {
    // A chunked body is the same however it arrives.
    let head = b"POST /beat/a HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n";
    let request = http::request(head).expect("the request is valid");
    let read = |size| body_excerpt::read(&mut BufReader::with_capacity(size, bytes), &request).ok();
    assert_eq!(read(1), read(8192));

    // No body turns a failure into a success, and the reason is one line.
    let body = String::from_utf8_lossy(bytes);
    for suffix in ["", "fail"] {
        match beat_command("job".into(), suffix, "", &body) {
            Ok(MonitorCommand::Beat { failure: Some(reason), .. }) => assert_speakable(&reason),
            Ok(MonitorCommand::Beat { failure: None, .. }) if suffix.is_empty() => {}
            other => panic!("/{suffix} gives {other:?}"),
        }
    }
}

fn seeds() -> Vec<Vec<u8>> {
    [
        r#"[{"path":["checks","shop","every"],"set":"2m"},{"path":["timing","drift"]}]"#,
        r#"[{"path":["checks"],"add":{"name":"db","tcp":"db.test:5432","description":"a: b"}}]"#,
        r#"[{"path":["checks",0,"expect"],"set":{"status":[200,301],"body":["ok"]}}]"#,
        r#"[{"path":["checks","shop","description"],"set":"The shop # sells"}]"#,
        r#"[{"path":["checks","shop","http"],"set":"http://other.test/"}]"#,
        r#"[{"path":["contacts","ops"]},{"path":["nodes","bravo","priority"],"set":7}]"#,
        r#"{"Probe":["shop",null]}"#,
        r#"{"Uptimes":[0,86400000]}"#,
        "{\"status\":\"down\",\"msg\":\"\\u001b[31mfull\"}",
        "status=fail&error=disk+is%20full",
        "--a\r\nContent-Disposition: form-data; name=\"success\"\r\n\r\nfalse\r\n--a--",
        "3;a=b\r\none\r\nA\r\n two\r50 %\n\r\n0\r\n\r\n",
    ]
    .map(Vec::from)
    .into()
}
