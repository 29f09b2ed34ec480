//! Helpers that poll for a condition until it holds or a deadline passes. Use them when there is no
//! event to wait for.

use std::fs;

use quorate_system::clock::pause;
use quorate_system::procfs::children_of;
use rustix::process::Pid;

use super::time_scale::{PATIENCE, now, pause_after};

/// Calls `found` repeatedly until it returns a value, and returns that value.
///
/// Panics after `PATIENCE`, with `what` as the description of the awaited condition.
pub fn eventually<T>(what: &str, mut found: impl FnMut() -> Option<T>) -> T {
    let started = now();
    loop {
        if let Some(found) = found() {
            return found;
        }
        assert!(now() - started < PATIENCE, "not within {PATIENCE:?}: {what}");
        pause(pause_after(now() - started));
    }
}

/// Returns the ids of all processes in `/proc`.
pub fn pids() -> impl Iterator<Item = i32> {
    let all = fs::read_dir("/proc").unwrap().flatten();
    all.filter_map(|process| process.file_name().to_str()?.parse().ok())
}

/// Waits until `parent` has a child with `word` in its command line, and returns the first such
/// child.
pub fn child_of(parent: Pid, word: &str) -> Pid {
    let parent = parent.as_raw_pid();
    eventually(&format!("process {parent} has a child `{word}`"), || {
        let mut children = children_of(parent).ok()?.into_iter();
        children.find(|pid| mentions(*pid, "cmdline", word)).and_then(Pid::from_raw)
    })
}

/// Returns whether `/proc/PID/FILE` contains `text`.
pub fn mentions(pid: i32, file: &str, text: &str) -> bool {
    let bytes = fs::read(format!("/proc/{pid}/{file}"));
    bytes.is_ok_and(|bytes| String::from_utf8_lossy(&bytes).contains(text))
}
