//! Rejects what must not be committed: unfinished work, and paths of one machine.
//!
//! Each pattern is made of two pieces, so that this file does not contain it.

use super::source::{Source, all_files, program_files, test_files};

/// What no Rust file may contain, comments included.
const UNFINISHED: [&str; 5] = [
    concat!("FIX", "ME"),
    concat!("TO", "DO"),
    concat!("X", "XX"),
    concat!("#[", "ignore"),
    concat!("#[should", "_panic"),
];

/// Roots of trees that exist on the machine of one developer only.
const MACHINE_PATHS: [&str; 4] =
    [concat!("/", "root/"), concat!("/", "work/"), concat!("/", "farm/"), concat!("/tmp", "/q/")];

#[test]
fn nothing_is_unfinished_or_skipped() {
    let rust = program_files("src").into_iter().chain(test_files());
    assert_free_of(&UNFINISHED, rust);
}

#[test]
fn no_file_names_a_path_of_one_machine() {
    assert_free_of(&MACHINE_PATHS, all_files(".").into_iter());
}

fn assert_free_of(patterns: &[&str], files: impl Iterator<Item = Source>) {
    let mut wrong = Vec::new();
    for source in files {
        for (index, line) in source.text.lines().enumerate() {
            if let Some(pattern) = patterns.iter().find(|pattern| line.contains(*pattern)) {
                wrong.push(format!("{}:{}: {pattern}", source.path, index + 1));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}
