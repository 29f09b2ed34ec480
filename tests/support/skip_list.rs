//! The last lines of a test run: which tests this machine could not run, and why.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::process::parent_id;

/// One line for each skipped test. All test programs that one cargo starts share the file.
pub(crate) fn file() -> String {
    format!("{}/skipped-{}", env!("CARGO_TARGET_TMPDIR"), parent_id())
}

/// Prints the list and removes its file.
#[allow(dead_code, reason = "the first tier leaves this to tests/skipped.rs")]
#[expect(clippy::print_stdout, reason = "this is the module's purpose")]
pub(crate) fn print() {
    let Ok(text) = fs::read_to_string(file()) else { return println!("skipped: nothing") };
    let lines: BTreeSet<&str> = text.lines().collect();
    println!("skipped: {}", lines.len());
    lines.iter().for_each(|line| println!("    {line}"));
    fs::remove_file(file()).expect("the list of skipped tests can be removed");
}
