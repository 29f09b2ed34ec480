//! The diff of two texts, as it is shown.

use quorate_cli::terminal::diff::difference;

use test_common::generated::{assert_snapshot, assert_snapshot_of_cases};

const NAMES: [&str; 2] = ["old", "new"];

#[test]
fn what_is_the_same_has_no_difference() {
    assert_eq!(difference("a\nb\n", "a\nb\n", NAMES), "");
    assert_eq!(difference("", "", NAMES), "");
}

#[test]
fn a_changed_line_is_shown_with_two_lines_around_it() {
    let old = "1\n2\n3\n4\n5\n6\n7\n";
    let new = "1\n2\n3\nfour\n5\n6\n7\n";
    assert_snapshot("diff/changed_line", &difference(old, new, NAMES));
}

#[test]
fn changes_far_from_each_other_are_shown_apart() {
    let old: String = (1..=20).map(|line| format!("{line}\n")).collect();
    let new = old.replacen("3\n", "", 1).replace("18\n", "18\nmore\n");
    assert_snapshot("diff/two_hunks", &difference(&old, &new, NAMES));
}

#[test]
fn all_of_a_text_may_come_or_go() {
    let [added, removed] = [difference("", "a\nb\n", NAMES), difference("a\n", "", NAMES)];
    assert_snapshot_of_cases("diff/whole_text", [("added", added), ("removed", removed)]);
}

#[test]
fn the_difference_of_two_huge_texts_is_all_of_both() {
    let old: String = (0..3000).map(|line| format!("old {line}\n")).collect();
    let new: String = (0..3000).map(|line| format!("new {line}\n")).collect();
    let shown = difference(&old, &new, NAMES);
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
    assert_snapshot("diff/node_lines", &difference(&old, &new, NAMES));
}
