//! Tests of the three-way merge of two edits of one text. Either both edits are kept, or the
//! conflict is shown.

use quorate_cli::edit::merge::{Conflict, merge, shown};

use test_common::generated::assert_snapshot;

const BASE: &str = "a\nb\nc\nd\ne\n";

#[test]
fn changes_in_different_places_are_both_kept() {
    assert_eq!(merge(BASE, "a\nB\nc\nd\ne\n", "a\nb\nc\nD\ne\n").unwrap(), "a\nB\nc\nD\ne\n");
    assert_eq!(merge(BASE, "b\nc\nd\ne\n", "a\nb\nc\nd\ne\nf\n").unwrap(), "b\nc\nd\ne\nf\n");
    assert_eq!(merge(BASE, "0\na\nb\nc\nd\ne\n", "a\nb\ne\n").unwrap(), "0\na\nb\ne\n");
}

#[test]
fn the_same_change_on_both_sides_is_applied_once() {
    let changed = "a\nB\nc\nd\ne\nf\n";
    assert_eq!(merge(BASE, changed, changed).unwrap(), changed);
    assert_eq!(merge(BASE, "a\nB\nc\nd\ne\n", changed).unwrap(), changed);
}

#[test]
fn a_change_on_only_one_side_is_taken_verbatim() {
    for text in ["", "x", "a\nb\nc\nd\ne", "a\n\nb\nc\nc\nd\ne\n", "e\nd\nc\nb\na\n"] {
        assert_eq!(merge(BASE, BASE, text).unwrap(), text);
        assert_eq!(merge(BASE, text, BASE).unwrap(), text);
        assert_eq!(merge("", "", text).unwrap(), text);
    }
}

#[test]
fn different_changes_of_one_line_conflict_and_are_shown_with_the_line_number() {
    let conflicts = merge(BASE, "a\nb\nX\nd\ne\n", "a\nb\nY\nd\ne\n").unwrap_err();

    let base = "c\n".to_owned();
    let theirs = "X\n".to_owned();
    let mine = "Y\n".to_owned();
    assert_eq!(conflicts, [Conflict { line: 3, base, theirs, mine }]);
    assert_snapshot("diff/conflict", &shown(&conflicts));
}

#[test]
fn a_line_changed_on_one_side_and_removed_on_the_other_is_a_conflict() {
    let conflicts = merge(BASE, "a\nb\nd\ne\n", "a\nb\nY\nd\ne\n").unwrap_err();
    assert!(conflicts[0].theirs.is_empty());
    assert_snapshot("diff/conflict_with_removal", &shown(&conflicts));
}

#[test]
fn additions_at_the_same_place_and_changes_of_adjacent_lines_conflict() {
    assert!(merge(BASE, "a\nb\nc\nd\ne\nf\n", "a\nb\nc\nd\ne\ng\n").is_err());
    assert!(merge(BASE, "a\nB\nc\nd\ne\n", "a\nb\nC\nd\ne\n").is_err());
}
