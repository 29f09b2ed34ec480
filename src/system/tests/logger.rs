//! Tests of the format of log lines.

use log::Level;
use quorate_system::logger::{Repeats, Shape, line};

use test_common::sample::id;

const TIME: &str = "2027-01-15T08:00:00.123Z";

/// Returns the log line in the format `shape` for a warning from the node alpha.
fn shown(shape: Shape, message: &str) -> String {
    line(shape, TIME, Level::Warn, &id("alpha"), message)
}

#[test]
fn a_text_line_has_the_time_level_node_and_message() {
    assert_eq!(shown(Shape::Text, "no quorum"), format!("{TIME} WARN  alpha no quorum\n"));
}

#[test]
fn a_journal_line_has_a_priority_prefix_and_no_timestamp() {
    assert_eq!(shown(Shape::Journal, "no quorum"), "<4>no quorum\n");
}

#[test]
fn json_is_one_object_on_one_line() {
    let line = shown(Shape::Json, "said \"no\"\nand left");
    assert_eq!(line.matches('\n').count(), 1);
    let object: serde_json::Value = serde_json::from_str(&line).unwrap();
    assert_eq!(object["level"], "warn");
    assert_eq!(object["message"], "said \"no\"\nand left");
}

/// H75
#[test]
fn a_message_cannot_inject_a_second_line_or_terminal_escapes() {
    let line = shown(Shape::Text, "bad\n2027 ERROR alpha \x1b[31mforged");
    assert_eq!(line.matches('\n').count(), 1);
    assert!(!line.contains('\x1b'));
}

#[test]
fn a_repeated_message_is_logged_only_once() {
    let repeats = Repeats::default();
    let messages = ["b waits: no disk", "c waits: no disk", "b waits: no key"];
    for round in 0..3 {
        let written = messages.iter().filter(|line| repeats.due((**line).to_owned()).is_some());
        let expected = if round == 0 { messages.len() } else { 0 };
        assert_eq!(written.count(), expected);
    }
}
