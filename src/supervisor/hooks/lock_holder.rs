//! Finds the process that holds a lock for which a hook supervisor waits, as the kernel lists it
//! (proc_locks(5)).

use std::fs::{self, File};
use std::os::unix::fs::MetadataExt;

use quorate_system::kill;
use quorate_system::procfs::{self, Snapshot};

use crate::process_tree;

/// The process that holds `lock`, and what is alive below it, for people.
pub(super) fn describe(lock: &File) -> String {
    let locks = fs::read_to_string("/proc/locks").unwrap_or_default();
    let inode = lock.metadata().map(|file| file.ino()).unwrap_or_default();
    let Some(holder) = holder(&locks, inode) else {
        return "the hook supervisor of an earlier daemon holds hooks.lock; /proc/locks does not \
                show its process"
            .to_owned();
    };
    let mut below = Snapshot::take().map(|all| all.below(&[holder], |_| false)).unwrap_or_default();
    below.retain(|one| !one.is_dead());
    let waits = if below.is_empty() {
        String::new()
    } else {
        format!(", which is waiting for {} to exit", process_tree::describe(&below))
    };
    format!("hooks.lock is held by {}{waits}", kill::name(holder, &procfs::command_of(holder)))
}

/// The process that holds the file with that inode. A line is
/// `1: FLOCK ADVISORY WRITE PID MAJOR:MINOR:INODE 0 EOF`.
fn holder(locks: &str, inode: u64) -> Option<i32> {
    let inode = inode.to_string();
    locks.lines().find_map(|line| {
        // A waiting process has an arrow after the number.
        let [_, "FLOCK", _, _, pid, file, ..] = *line.split_whitespace().collect::<Vec<_>>() else {
            return None;
        };
        let is_it = file.rsplit(':').next() == Some(inode.as_str());
        pid.parse().ok().filter(|pid| is_it && *pid > 0)
    })
}
