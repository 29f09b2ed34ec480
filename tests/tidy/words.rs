//! Rejects text that must not be committed: markers of unfinished work, and paths that exist only
//! on one developer's machine.
//!
//! Each pattern is concatenated from two pieces, so that this file does not match itself.

use super::source::{Source, all_files, program_files, test_files};

/// Markers of unfinished work and of disabled tests. No Rust file may contain them, even in a
/// comment.
const UNFINISHED: [&str; 5] = [
    concat!("FIX", "ME"),
    concat!("TO", "DO"),
    concat!("X", "XX"),
    concat!("#[", "ignore"),
    concat!("#[should", "_panic"),
];

/// Directories that exist only on the machine of one developer.
const MACHINE_PATHS: [&str; 4] =
    [concat!("/", "root/"), concat!("/", "work/"), concat!("/", "farm/"), concat!("/tmp", "/q/")];

#[test]
fn no_rust_file_has_a_marker_of_unfinished_work_or_a_disabled_test() {
    let rust = program_files("src").into_iter().chain(test_files());
    assert_free_of(&UNFINISHED, rust);
}

#[test]
fn no_file_contains_a_path_from_a_developer_machine() {
    assert_free_of(&MACHINE_PATHS, all_files(".").into_iter());
}

/// Asserts that no line in `files` contains any of `patterns`.
fn assert_free_of(patterns: &[&str], files: impl Iterator<Item = Source>) {
    let mut problems = Vec::new();
    for source in files {
        for (index, line) in source.text.lines().enumerate() {
            if let Some(pattern) = patterns.iter().find(|pattern| line.contains(*pattern)) {
                problems.push(format!("{}:{}: {pattern}", source.path, index + 1));
            }
        }
    }

    assert!(problems.is_empty(), "{}", problems.join("\n"));
}
