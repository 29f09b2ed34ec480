//! The JSON of control requests and answers, which neighbouring releases exchange.
//!
//! control.jsonl has each of them with all its fields, as the daemon and its clients write it.

use std::collections::BTreeMap;

use quorate_config::wire::control::{Request, Response};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

fn lines(tag: &str) -> impl Iterator<Item = &'static str> {
    let start = format!("{{\"{tag}\":");
    include_str!("control.jsonl").lines().filter(move |line| line.starts_with(&start))
}

/// `text` decoded as a `T` and encoded again.
fn again<T: Serialize + DeserializeOwned>(text: &str) -> Result<String, serde_json::Error> {
    serde_json::to_string(&serde_json::from_str::<T>(text)?)
}

#[test]
fn every_request_and_every_answer_keeps_its_bytes() {
    for line in lines("ask") {
        assert_eq!(again::<Request>(line).unwrap(), line);
    }
    for line in lines("answer") {
        assert_eq!(again::<Response>(line).unwrap(), line);
    }
    assert_eq!((lines("ask").count(), lines("answer").count()), (22, 16));
}

#[test]
fn a_request_with_a_field_of_a_later_release_is_refused_unless_it_needs_no_answer() {
    for line in lines("ask") {
        let later = line.replacen('{', "{\"later\":1,", 1);
        let is_read = again::<Request>(&later).is_ok();
        assert_eq!(is_read, line == r#"{"ask":"kept"}"#, "{later}");
    }
}

#[test]
fn a_field_that_an_answer_repeats_is_refused() {
    for line in [
        r#"{"answer":"taken","answer":"taken"}"#,
        r#"{"answer":"error","message":"a","message":"b","retry":true}"#,
        r#"{"answer":"stop","term":4,"term":5,"kill":{"boot_ns":1,"raw_ns":1}}"#,
    ] {
        assert!(again::<Response>(line).unwrap_err().to_string().contains("duplicate"), "{line}");
    }
    for line in [r#"{"ask":"status","ask":"show"}"#, r#"{"ask":"gone","term":4,"term":5}"#] {
        assert!(again::<Request>(line).unwrap_err().to_string().contains("duplicate"), "{line}");
    }
}

/// Every field inside `value`: the pointer to its object, that object's name, and its own.
fn fields(value: &Value, pointer: &str, object: &str) -> Vec<[String; 3]> {
    let mut found = Vec::new();
    for (name, inner) in value.as_object().into_iter().flatten() {
        found.push([pointer, object, name].map(str::to_owned));
        found.extend(fields(inner, &format!("{pointer}/{name}"), name));
    }
    for (at, item) in value.as_array().into_iter().flatten().enumerate() {
        found.extend(fields(item, &format!("{pointer}/{at}"), object));
    }
    found
}

/// What each answer of an earlier release lacks.
#[test]
fn a_field_that_may_be_null_may_be_missing_and_few_others_have_a_default() {
    let mut defaults = BTreeMap::new();
    for line in lines("answer") {
        let whole: Value = serde_json::from_str(line).unwrap();
        let answer = whole["answer"].as_str().unwrap();
        for [pointer, object, name] in fields(&whole, "", answer) {
            let path = format!("{pointer}/{name}");
            let read = |changed: &Value| {
                let text = again::<Response>(&changed.to_string()).ok()?;
                let found = serde_json::from_str::<Value>(&text).unwrap();
                Some(found.pointer(&path).cloned())
            };
            let mut changed = whole.clone();
            changed.pointer_mut(&pointer).unwrap()["later"] = json!({"deep": [1]});
            let is_map = ["alarms", "refusals"].contains(&object.as_str());
            assert_eq!(read(&changed).is_some(), !is_map, "{path}: a field of a later release");
            changed = whole.clone();
            *changed.pointer_mut(&path).unwrap() = Value::Null;
            let null = read(&changed);
            changed.pointer_mut(&pointer).unwrap().as_object_mut().unwrap().remove(&name);
            match (null, read(&changed)) {
                (None, Some(Some(default))) => {
                    defaults.insert(format!("{object}.{name}"), default);
                }
                (null, missing) => assert!(null == missing || is_map, "{path}: {missing:?}"),
            }
        }
    }
    let said = json!({"release": null, "protocol": null, "address": null, "call": null,
                      "is_calling": false, "shares_findings": false,
                      "passed_over": 0, "unknown": null});
    let ranking = json!({"policy": "", "automatic": false, "nodes": [], "failback": null});
    let wanted = [
        ("doctor.ignored", json!([])),
        ("doctor.obstacles", json!([])),
        ("doctor.uncontained", json!([])),
        ("error.denied", json!(false)),
        ("error.retry", json!(false)),
        ("event.lost", json!(0)),
        ("event.refusals", json!({})),
        ("event.uptime_ms", json!(0)),
        ("granted.time_namespace", json!("")),
        ("nodes.able", json!(false)),
        ("nodes.last_resort", json!(false)),
        ("monitoring.warnings", json!(0)),
        ("obstacles.effect", json!("none")),
        ("peers.link_state", json!("other")),
        ("peers.said", said),
        ("said.is_calling", json!(false)),
        ("said.shares_findings", json!(false)),
        ("status.findings", json!([])),
        ("status.watchdog_armed", json!(false)),
        ("status.doubts", json!([])),
        ("status.needs_restart", json!([])),
        ("status.newcomers", json!([])),
        ("status.objections", json!([])),
        ("status.overrides", json!([])),
        ("status.promise_ms", json!(0)),
        ("status.ranking", ranking),
        ("status.uncontained", json!(0)),
        ("status.unfenced", json!([])),
    ];
    assert_eq!(defaults, wanted.map(|(name, value)| (name.to_owned(), value)).into());
    let hold = again::<Request>(r#"{"ask":"hold"}"#).unwrap();
    assert_eq!(hold, r#"{"ask":"hold","gathers":false,"while":"master"}"#);
    assert_eq!(again::<Request>(r#"{"ask":"transfer"}"#).unwrap(), lines("ask").nth(5).unwrap());
}
