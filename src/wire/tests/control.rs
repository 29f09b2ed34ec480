//! Tests of the JSON form of control requests and answers, which must stay compatible between
//! consecutive releases.
//!
//! control.jsonl contains a sample of each message with all its fields, as the daemon and its
//! clients write it.

use std::collections::BTreeMap;

use quorate_wire::control::{Request, Response};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

/// Returns the lines of control.jsonl whose first JSON key is `tag`. That key is `ask` for requests
/// and `answer` for responses.
fn lines(tag: &str) -> impl Iterator<Item = &'static str> {
    let start = format!("{{\"{tag}\":");
    include_str!("control.jsonl").lines().filter(move |line| line.starts_with(&start))
}

/// Decodes `text` as a `T`, and encodes it again.
fn reencode<T: Serialize + DeserializeOwned>(text: &str) -> Result<String, serde_json::Error> {
    serde_json::to_string(&serde_json::from_str::<T>(text)?)
}

#[test]
fn every_sample_request_and_answer_is_reencoded_byte_for_byte() {
    for line in lines("ask") {
        assert_eq!(reencode::<Request>(line).unwrap(), line);
    }
    for line in lines("answer") {
        assert_eq!(reencode::<Response>(line).unwrap(), line);
    }

    assert_eq!((lines("ask").count(), lines("answer").count()), (22, 16));
}

#[test]
fn unknown_fields_are_rejected_in_every_request_except_kept() {
    for line in lines("ask") {
        let later = line.replacen('{', "{\"later\":1,", 1);
        let is_read = reencode::<Request>(&later).is_ok();
        assert_eq!(is_read, line == r#"{"ask":"kept"}"#, "{later}");
    }
}

#[test]
fn duplicate_fields_are_rejected_in_answers_and_requests() {
    for line in [
        r#"{"answer":"taken","answer":"taken"}"#,
        r#"{"answer":"error","message":"a","message":"b","retry":true}"#,
        r#"{"answer":"stop","term":4,"term":5,"kill":{"boot_ns":1,"raw_ns":1}}"#,
    ] {
        assert!(
            reencode::<Response>(line).unwrap_err().to_string().contains("duplicate"),
            "{line}"
        );
    }

    for line in [r#"{"ask":"status","ask":"show"}"#, r#"{"ask":"gone","term":4,"term":5}"#] {
        assert!(reencode::<Request>(line).unwrap_err().to_string().contains("duplicate"), "{line}");
    }
}

/// The location of one field in a JSON value.
struct FieldLocation {
    /// The JSON pointer to the object that contains the field.
    pointer: String,
    /// The name of the JSON object that contains the field. For the field `x`, it is `a` in both
    /// `{"a": {"x": 1}}` and `{"a": [{"x": 1}]}`. For a top-level field, it is the kind of
    /// response, which is the value of the key `answer`.
    object: String,
    name: String,
}

/// Returns all fields in `value`, recursively. `value` is at `pointer` and has the name `object`.
fn fields(value: &Value, pointer: &str, object: &str) -> Vec<FieldLocation> {
    let mut found = Vec::new();
    for (name, inner) in value.as_object().into_iter().flatten() {
        found.push(FieldLocation {
            pointer: pointer.to_owned(),
            object: object.to_owned(),
            name: name.clone(),
        });
        found.extend(fields(inner, &format!("{pointer}/{name}"), name));
    }
    for (at, item) in value.as_array().into_iter().flatten().enumerate() {
        found.extend(fields(item, &format!("{pointer}/{at}"), object));
    }
    found
}

/// A response from an earlier release may lack fields. This test pins down which fields may be
/// missing, and the default value of each.
#[test]
fn only_nullable_fields_and_those_with_a_listed_default_may_be_missing() {
    let mut defaults = BTreeMap::new();
    for line in lines("answer") {
        let whole: Value = serde_json::from_str(line).unwrap();
        let answer = whole["answer"].as_str().unwrap();
        for FieldLocation { pointer, object, name } in fields(&whole, "", answer) {
            let path = format!("{pointer}/{name}");
            // `read` decodes a response, encodes it again, and returns the field under test. It
            // returns `None` if decoding fails, and `Some(None)` if the re-encoded response lacks
            // the field.
            let read = |changed: &Value| {
                let text = reencode::<Response>(&changed.to_string()).ok()?;
                let found = serde_json::from_str::<Value>(&text).unwrap();
                Some(found.pointer(&path).cloned())
            };

            // Add an unknown field named `later` next to the field under test. In a struct, the
            // decoder must ignore it. But `alarms` and `refusals` are maps, so there `later` is
            // read as an entry, and its invalid value must make decoding fail.
            let mut changed = whole.clone();
            changed.pointer_mut(&pointer).unwrap()["later"] = json!({"deep": [1]});
            let is_map = ["alarms", "refusals"].contains(&object.as_str());
            assert_eq!(read(&changed).is_some(), !is_map, "{path}: an unknown sibling field");

            // Decode the answer once with the field set to null, and once with the field removed.
            // Both must give the same result, unless the field has a default.
            changed = whole.clone();
            *changed.pointer_mut(&path).unwrap() = Value::Null;
            let null = read(&changed);
            changed.pointer_mut(&pointer).unwrap().as_object_mut().unwrap().remove(&name);
            match (null, read(&changed)) {
                // The decoder rejects null for this field, but fills in a value if the field is
                // missing. Record that value as the field's default.
                (None, Some(Some(default))) => {
                    defaults.insert(format!("{object}.{name}"), default);
                }
                (null, missing) => assert!(null == missing || is_map, "{path}: {missing:?}"),
            }
        }
    }

    // Compare the defaults that were found with the expected ones.
    let peer_report = json!({"release": null, "protocol": null, "address": null, "call": null,
                             "is_calling": false,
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
        ("peers.said", peer_report),
        ("said.is_calling", json!(false)),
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

    // Requests have defaults too.
    let hold = reencode::<Request>(r#"{"ask":"hold"}"#).unwrap();
    assert_eq!(hold, r#"{"ask":"hold","gathers":false,"while":"master"}"#);
    let transfer_sample = lines("ask").nth(5).unwrap();
    assert_eq!(reencode::<Request>(r#"{"ask":"transfer"}"#).unwrap(), transfer_sample);
}
