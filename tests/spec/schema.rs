//! Tests the JSON Schema that describes all machine-readable output, and the table in
//! contrib/doc/http.md that maps each command to its schema definition.

use std::collections::BTreeSet;

use log::Level;
use quorate_cli::command::CommandGroup;
use quorate_cli::commands;
use quorate_protocol::types::NodeId;
use quorate_system::logger::{self as lines, Shape};
use serde_json::Value;

use crate::support::schema::{Validator, assert_described, definition, rows, schema};

#[test]
fn every_command_with_a_json_flag_has_a_row_in_the_table_of_json_outputs() {
    let shown = commands::all().filter(|topic| topic.group != CommandGroup::Internal);
    let mut commands = 0;
    for topic in shown.filter(|topic| topic.flag("json").is_some()) {
        let name = crate::support::schema::regular(&topic.name.split(' ').collect::<Vec<_>>());
        // The row may have flags or operands after the command's name, so compare only its start.
        let has_row = rows().iter().any(|(words, _)| words.starts_with(&name));
        assert!(has_row, "{}", topic.name);
        commands += 1;
    }

    assert!(commands > 15, "{commands}");
}

#[test]
fn the_table_of_json_outputs_lists_exactly_the_top_level_definitions_of_the_schema() {
    // A reference has the form `#/$defs/NAME`.
    let name = |reference: &Value| {
        reference["$ref"].as_str().unwrap().rsplit('/').next().unwrap().to_owned()
    };
    let top_level: BTreeSet<String> =
        schema()["anyOf"].as_array().unwrap().iter().map(name).collect();
    let rows: BTreeSet<String> = rows().iter().map(|(_, definition)| definition.clone()).collect();
    assert_eq!(top_level, rows);
}

#[test]
fn every_output_except_log_lines_has_a_schema_version_field() {
    for reference in schema()["anyOf"].as_array().unwrap() {
        let name = reference["$ref"].as_str().unwrap().rsplit('/').next().unwrap();
        let properties = &schema()["$defs"][name]["properties"];
        // Every output except `LogLine` has the field `schema`. Log lines omit it because generic
        // log tools read them, and expect only their four standard fields.
        assert_eq!(properties["schema"]["const"] == 1, name != "LogLine", "{name}");
    }
}

#[test]
fn the_definition_of_an_output_comes_from_the_longest_matching_row() {
    assert_eq!(definition(&["explain", "who", "--json"]), Some("Who"));
    assert_eq!(definition(&["explain", "alarm-stall", "--json"]), Some("Code"));
    assert_eq!(definition(&["history", "--json", "--all"]), Some("Event"));
    assert_eq!(definition(&["history", "--json"]), Some("Reign"));
    assert_eq!(definition(&["config", "timing", "--json"]), Some("Presets"));
    assert_eq!(definition(&["config", "timing", "--json", "x.yaml"]), Some("Arithmetic"));
    assert_eq!(definition(&["no-such-thing"]), None);
}

#[test]
fn the_validator_reports_missing_fields_unknown_fields_and_wrong_types() {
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

    // Validates `text` as a `Cat`. Returns the number of errors, and the number of distinct fields
    // that had a value other than null.
    let counts = |text: &str| {
        let mut validator = Validator::by(&schema);
        validator.validate("Cat", &serde_json::from_str(text).unwrap());
        (validator.wrong.len(), validator.seen.len())
    };

    let valid = r#"{"name": "a", "age_ms": null, "friends": [{"name": "b"}], "mood": "good"}"#;
    assert_eq!(counts(valid), (0, 3));
    assert_eq!(counts(r#"{"name": "a", "mood": null}"#), (0, 1));

    for text in [
        "{}",
        "[]",
        r#"{"name": 1}"#,
        r#"{"name": "a", "age_ms": -1}"#,
        r#"{"name": "a", "friends": [{}]}"#,
        r#"{"name": "a", "mood": "fair"}"#,
        r#"{"name": "a", "tail": true}"#,
    ] {
        let (errors, _) = counts(text);
        assert_eq!(errors, 1, "{text}");
    }
}

#[test]
fn a_json_log_line_matches_the_schema() {
    let node = NodeId::new("alpha").unwrap();
    let line = lines::line(Shape::Json, "2026-01-02T03:04:05.678Z", Level::Warn, &node, "a \"b\"");
    // `assert_described` finds the schema through a table in the manual, by the words of a row's
    // label. The label for log lines is `log: {format: json}`.
    assert_described(&["log:", "{format:", "json}"], &line);
}
