//! Tests of the diff that is shown for two texts.

use quorate_cli::terminal::diff::unmasked_difference;

use test_common::generated::{assert_snapshot, assert_snapshot_of_cases};

const NAMES: [&str; 2] = ["old", "new"];

#[test]
fn equal_texts_have_an_empty_diff() {
    assert_eq!(unmasked_difference("a\nb\n", "a\nb\n", NAMES), "");
    assert_eq!(unmasked_difference("", "", NAMES), "");
}

#[test]
fn a_changed_line_is_shown_with_two_lines_around_it() {
    let old = "1\n2\n3\n4\n5\n6\n7\n";
    let new = "1\n2\n3\nfour\n5\n6\n7\n";
    assert_snapshot("diff/changed_line", &unmasked_difference(old, new, NAMES));
}

#[test]
fn distant_changes_are_shown_in_separate_hunks() {
    let old: String = (1..=20).map(|line| format!("{line}\n")).collect();
    let new = old.replacen("3\n", "", 1).replace("18\n", "18\nmore\n");
    assert_snapshot("diff/two_hunks", &unmasked_difference(&old, &new, NAMES));
}

#[test]
fn a_whole_text_can_be_added_or_removed() {
    let added = unmasked_difference("", "a\nb\n", NAMES);
    let removed = unmasked_difference("a\n", "", NAMES);
    assert_snapshot_of_cases("diff/whole_text", [("added", added), ("removed", removed)]);
}

#[test]
fn two_huge_texts_are_shown_as_completely_removed_and_added() {
    let old: String = (0..3000).map(|line| format!("old {line}\n")).collect();
    let new: String = (0..3000).map(|line| format!("new {line}\n")).collect();

    let shown = unmasked_difference(&old, &new, NAMES);
    assert_eq!(shown.lines().filter(|line| line.starts_with("-old")).count(), 3000);
    assert_eq!(shown.lines().filter(|line| line.starts_with("+new")).count(), 3000);
}

#[test]
fn the_line_of_a_node_is_shown_only_if_it_changes() {
    let node = |name: &str| format!("  - {{id: {name}, key: \"SHA256:00\"}}\n");
    let a = node("a");
    let b = node("b");
    let c = node("c");
    let old = format!("nodes:\n{a}{b}");
    let new = format!("nodes:\n{c}{b}checks: []\n");

    assert_snapshot("diff/node_lines", &unmasked_difference(&old, &new, NAMES));
}
