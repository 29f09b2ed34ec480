//! Files that tests generate: documents in contrib, and snapshots of the program's output in
//! `tests/snapshots`. `UPDATE_DOCUMENTS=1` writes them again. Read the difference before you commit
//! it.

use std::fmt::Display;
use std::fs;

use crate::root;

/// Set, it lets documents be rewritten.
const UPDATE: &str = "UPDATE_DOCUMENTS";

/// That `tests/snapshots/NAME.txt` has that text. `name` must be a literal: tidy looks for it, to
/// find snapshots that no test uses.
#[track_caller]
pub fn assert_snapshot(name: &str, text: &str) {
    assert_written(&format!("tests/snapshots/{name}.txt"), text);
}

/// The same for several texts in one file, each below its label.
#[track_caller]
pub fn assert_snapshot_of_cases(
    name: &str,
    cases: impl IntoIterator<Item = (impl Display, impl Display)>,
) {
    let cases = cases.into_iter().map(|(label, text)| format!("=== {label}\n{text}\n"));
    assert_snapshot(name, &cases.collect::<String>());
}

/// That the file at `path` in the repository has that text.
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

fn first_difference(written: &str, generated: &str) -> String {
    let [old, new] = [written, generated].map(|text| text.split_inclusive('\n'));
    let same = old.clone().zip(new.clone()).take_while(|(old, new)| old == new).count();
    let [old, new] = [old, new].map(|mut lines| lines.nth(same).unwrap_or_default());
    format!("line {}\n     file: {old:?}\ngenerated: {new:?}\n", same + 1)
}
