//! Compares generated text with files in the repository: documents in contrib, and snapshots of the
//! program's output in `tests/snapshots`.
//!
//! With `UPDATE_DOCUMENTS=1`, the files are rewritten instead. Read the diff before you commit it.

use std::fmt::Display;
use std::fs;

use crate::root;

/// If this environment variable is set, the files are rewritten instead of compared.
const UPDATE: &str = "UPDATE_DOCUMENTS";

/// Asserts that the content of `tests/snapshots/NAME.txt` equals `text`.
///
/// `name` must be a string literal, because the tidy tests search for it to find unused snapshots.
#[track_caller]
pub fn assert_snapshot(name: &str, text: &str) {
    assert_written(&format!("tests/snapshots/{name}.txt"), text);
}

/// Like `assert_snapshot`, but for several texts in one file. Each text follows a line with its
/// label.
#[track_caller]
pub fn assert_snapshot_of_cases(
    name: &str,
    cases: impl IntoIterator<Item = (impl Display, impl Display)>,
) {
    let cases = cases.into_iter().map(|(label, text)| format!("=== {label}\n{text}\n"));
    assert_snapshot(name, &cases.collect::<String>());
}

/// Asserts that the content of the file at `path`, relative to the repository root, equals `text`.
#[track_caller]
pub fn assert_written(path: &str, text: &str) {
    let file = root().join(path);
    if std::env::var_os(UPDATE).is_some() {
        fs::create_dir_all(file.parent().unwrap()).unwrap();
        fs::write(&file, text).unwrap();
        return;
    }

    let written = fs::read_to_string(&file).unwrap_or_else(|error| {
        panic!("cannot read {path}: {error}; {UPDATE}=1 cargo test TEST writes it")
    });
    assert!(
        written == text,
        "{path} differs from the generated text:\n{}\nIf this is wanted: {UPDATE}=1 cargo test \
         TEST, and read the diff.",
        first_difference(&written, text)
    );
}

/// Describes the first line in which the two texts differ.
fn first_difference(written: &str, generated: &str) -> String {
    let old_lines = || written.split_inclusive('\n');
    let new_lines = || generated.split_inclusive('\n');
    let same = old_lines().zip(new_lines()).take_while(|(old, new)| old == new).count();

    let old = old_lines().nth(same).unwrap_or_default();
    let new = new_lines().nth(same).unwrap_or_default();
    format!("line {}\n     file: {old:?}\ngenerated: {new:?}\n", same + 1)
}
