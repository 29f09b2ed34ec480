//! The last line of `cargo test`: what this machine could not run, and which program was missing.

#![allow(clippy::print_stdout, reason = "this is the program's purpose")]

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::process::parent_id;
use std::path::Path;

/// The tests append a line for everything that they skip: the process id of cargo, and the reason.
const FILE: &str = concat!(env!("CARGO_TARGET_TMPDIR"), "/skipped");

fn main() {
    let file = Path::new(FILE);
    let kept = fs::read_to_string(file).unwrap_or_default();
    // Lines of earlier runs remain if those did not get this far.
    let own = format!("{} ", parent_id());
    let reasons: BTreeSet<&str> = kept.lines().filter_map(|line| line.strip_prefix(&own)).collect();
    if !kept.is_empty() {
        fs::remove_file(file).expect("the file of skipped tests can be removed");
    }
    let reasons: Vec<&str> = reasons.into_iter().collect();
    match reasons.len() {
        0 => println!("\nskipped: nothing"),
        count => println!("\nskipped: {count} ({})", reasons.join("; ")),
    }
}
