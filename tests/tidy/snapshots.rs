//! Checks that the files in `tests/snapshots` are in use, and that a status is easy to read.

use super::source::{all_files, test_files};

const FOLDER: &str = "tests/snapshots/";

#[test]
fn every_snapshot_is_named_by_exactly_one_test() {
    let code: String = test_files().into_iter().map(|source| source.text).collect();
    let snapshots = all_files(FOLDER);
    assert!(!snapshots.is_empty());
    for snapshot in snapshots {
        let name = snapshot.path.trim_start_matches(FOLDER).trim_end_matches(".txt");
        assert_eq!(code.matches(&format!("\"{name}\"")).count(), 1, "{}", snapshot.path);
    }
}

#[test]
fn no_line_of_a_status_needs_more_than_two_rows_of_a_terminal() {
    let mut screens = all_files(FOLDER);
    // The other snapshots have fields of JSON, or the output of other commands.
    screens.retain(|it| it.text.contains("\n  this node  "));
    assert!(!screens.is_empty());
    for screen in screens {
        for line in screen.text.lines() {
            assert!(line.chars().count() <= 160, "{}: {line}", screen.path);
        }
    }
}
