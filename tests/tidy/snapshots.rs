//! Checks that every file in `tests/snapshots` is used by a test, and that the snapshots of
//! `quorate status` have no overlong lines.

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
fn no_line_of_quorate_status_is_longer_than_two_terminal_rows() {
    let mut screens = all_files(FOLDER);
    // Keep only the text output of `quorate status`. The other snapshots contain JSON, or the
    // output of other commands.
    screens.retain(|it| it.text.contains("\n  this node  "));
    assert!(!screens.is_empty());

    for screen in screens {
        for line in screen.text.lines() {
            assert!(line.chars().count() <= 160, "{}: {line}", screen.path);
        }
    }
}
