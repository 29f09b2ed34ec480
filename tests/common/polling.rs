//! Polls for conditions that send no notification when they change, up to a deadline.

use std::fs;
use std::sync::mpsc::channel;

use quorate_system::procfs::children_of;
use rustix::process::Pid;

use super::time_scale::{PATIENCE, now, pause_after};

/// What `found` finds, as soon as it finds it.
pub fn eventually<T>(what: &str, mut found: impl FnMut() -> Option<T>) -> T {
    let started = now();
    loop {
        if let Some(found) = found() {
            return found;
        }
        assert!(now() - started < PATIENCE, "not within {PATIENCE:?}: {what}");
        // Nobody speaks here: it only lets others run between two looks.
        let (_speaker, listener) = channel::<()>();
        assert!(listener.recv_timeout(pause_after(now() - started)).is_err());
    }
}

/// Every process that the system shows.
pub fn pids() -> impl Iterator<Item = i32> {
    let all = fs::read_dir("/proc").unwrap().flatten();
    all.filter_map(|process| process.file_name().to_str()?.parse().ok())
}

/// The first child of `parent` with `word` in its command line, as soon as there is one.
pub fn child_of(parent: Pid, word: &str) -> Pid {
    let parent = parent.as_raw_pid();
    eventually(&format!("process {parent} has a child `{word}`"), || {
        let mut children = children_of(parent).ok()?.into_iter();
        children.find(|pid| mentions(*pid, "cmdline", word)).and_then(Pid::from_raw)
    })
}

/// Whether that file of a process in /proc contains `text`.
pub fn mentions(pid: i32, file: &str, text: &str) -> bool {
    let bytes = fs::read(format!("/proc/{pid}/{file}"));
    bytes.is_ok_and(|bytes| String::from_utf8_lossy(&bytes).contains(text))
}
