//! Prints the summary at the end of a test run: which tests could not run on this machine, and why.

use std::collections::BTreeSet;
use std::fs;
use std::io::ErrorKind;

use super::skip_file;

/// Prints the list of skipped tests, and deletes the file that holds it.
#[allow(clippy::print_stdout, reason = "this is the module's purpose")]
pub fn print() {
    let path = skip_file::path();
    let text = match fs::read_to_string(&path) {
        Ok(text) => text,
        Err(error) if error.kind() == ErrorKind::NotFound => return println!("skipped: nothing"),
        Err(error) => panic!("cannot read the list of skipped tests, {path}: {error}"),
    };

    let lines: BTreeSet<&str> = text.lines().collect();
    // `.ci/run` copies the lines that start with `skipped:` into its summary.
    lines.iter().for_each(|line| println!("skipped: {line}"));
    fs::remove_file(path).expect("the list of skipped tests can be removed");
}
