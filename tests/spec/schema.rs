//! The JSON Schema of all output for programs.

use std::collections::BTreeSet;

use log::Level;
use quorate_cli::command::CommandGroup;
use quorate_cli::commands;
use quorate_node::events::logger::{self as lines, Shape};
use quorate_protocol::types::NodeId;
use serde_json::Value;

use crate::support::schema::{Validator, assert_described, definition, rows, schema};

#[test]
fn every_command_with_json_has_its_row_on_the_page() {
    let shown = commands::all().filter(|topic| topic.group != CommandGroup::Internal);
    let mut commands = 0;
    for topic in shown.filter(|topic| topic.flag("json").is_some()) {
        let name = crate::support::schema::regular(&topic.name.split(' ').collect::<Vec<_>>());
        let is_own = |words: &[String]| words.iter().zip(&name).all(|(word, own)| word == own);
        let has_row = rows().iter().any(|(words, _)| words.len() >= name.len() && is_own(words));
        assert!(has_row, "{}", topic.name);
        commands += 1;
    }
    assert!(commands > 15, "{commands}");
}

#[test]
fn every_whole_output_of_the_schema_has_a_row_on_the_page_and_every_row_a_definition() {
    let name = |one: &Value| one["$ref"].as_str().unwrap().rsplit('/').next().unwrap().to_owned();
    let whole: BTreeSet<String> = schema()["anyOf"].as_array().unwrap().iter().map(name).collect();
    let rows: BTreeSet<String> = rows().iter().map(|(_, definition)| definition.clone()).collect();
    assert_eq!(whole, rows);
}

#[test]
fn a_whole_output_says_its_schema() {
    for one in schema()["anyOf"].as_array().unwrap() {
        let name = one["$ref"].as_str().unwrap().rsplit('/').next().unwrap();
        let properties = &schema()["$defs"][name]["properties"];
        // The log is read by people's tools for logs, which know these four fields.
        assert_eq!(properties["schema"]["const"] == 1, name != "LogLine", "{name}");
    }
}

#[test]
fn an_output_is_found_by_the_most_words_that_fit() {
    assert_eq!(definition(&["explain", "who", "--json"]), Some("Who"));
    assert_eq!(definition(&["explain", "alarm-stall", "--json"]), Some("Code"));
    assert_eq!(definition(&["history", "--json", "--all"]), Some("Event"));
    assert_eq!(definition(&["history", "--json"]), Some("Reign"));
    assert_eq!(definition(&["config", "timing", "--json"]), Some("Presets"));
    assert_eq!(definition(&["config", "timing", "--json", "x.yaml"]), Some("Arithmetic"));
    assert_eq!(definition(&["no-such-thing"]), None);
}

#[test]
fn the_validator_finds_what_is_missing_not_described_or_of_another_type() {
    let schema = serde_json::json!({"$defs": {
        "Cat": {
            "type": "object",
            "properties": {
                "name": {"type": "string"},
                "age_ms": {"type": ["integer", "null"], "minimum": 0},
                "friends": {"type": "array", "items": {"$ref": "#/$defs/Cat"}},
                "mood": {"anyOf": [{"$ref": "#/$defs/Mood"}, {"type": "null"}]},
            },
            "required": ["name"],
        },
        "Mood": {"enum": ["good", "bad"]},
    }});
    let wrong = |text: &str| {
        let mut validator = Validator::by(&schema);
        validator.validate("Cat", &serde_json::from_str(text).unwrap());
        (validator.wrong.len(), validator.seen.len())
    };
    let sound = r#"{"name": "a", "age_ms": null, "friends": [{"name": "b"}], "mood": "good"}"#;
    assert_eq!(wrong(sound), (0, 3));
    assert_eq!(wrong(r#"{"name": "a", "mood": null}"#), (0, 1));
    for text in [
        "{}",
        "[]",
        r#"{"name": 1}"#,
        r#"{"name": "a", "age_ms": -1}"#,
        r#"{"name": "a", "friends": [{}]}"#,
        r#"{"name": "a", "mood": "fair"}"#,
        r#"{"name": "a", "tail": true}"#,
    ] {
        assert_eq!(wrong(text).0, 1, "{text}");
    }
}

#[test]
fn a_line_of_the_log_is_what_the_schema_says() {
    let node = NodeId::new("alpha").unwrap();
    let line = lines::line(Shape::Json, "2026-01-02T03:04:05.678Z", Level::Warn, &node, "a \"b\"");
    assert_described(&["log:", "{format:", "json}"], &line);
}
