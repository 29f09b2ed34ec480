//! Checks that the files in `tests/snapshots` are in use.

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
