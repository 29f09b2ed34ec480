//! Finds out from /proc/locks (proc_locks(5)) which process holds the lock that a hook supervisor
//! is waiting for.

use std::fs::{self, File};
use std::os::unix::fs::MetadataExt;

use quorate_system::kill;
use quorate_system::procfs::Snapshot;

/// Returns a message that names the process which holds `lock`, and its living descendants. The
/// daemon sends the message to its peers.
pub(super) fn describe(lock: &File) -> String {
    let locks = fs::read_to_string("/proc/locks").unwrap_or_default();
    let inode = lock.metadata().map(|file| file.ino()).unwrap_or_default();
    let Some(owner) = owner(&locks, inode) else {
        return "the hook supervisor of an earlier daemon holds hooks.lock; /proc/locks does not \
                show its process"
            .to_owned();
    };

    // List all living descendants of the lock owner.
    let mut descendants =
        Snapshot::take().map(|all| all.below(&[owner], |_| false)).unwrap_or_default();
    descendants.retain(|process| !process.is_dead());
    let waits = if descendants.is_empty() {
        String::new()
    } else {
        let names = kill::names(descendants.iter().map(|it| kill::public_name(it.pid)));
        format!(", which is waiting for {names} to exit")
    };

    format!("hooks.lock is held by {}{waits}", kill::public_name(owner))
}

/// Returns the id of the process that has locked the file with this inode. `locks` is the content
/// of /proc/locks, whose lines look like `1: FLOCK ADVISORY WRITE PID MAJOR:MINOR:INODE 0 EOF`.
fn owner(locks: &str, inode: u64) -> Option<i32> {
    let inode = inode.to_string();
    locks.lines().find_map(|line| {
        // Processes that only wait for a lock do not match: their lines have `->` before `FLOCK`.
        let [_, "FLOCK", _, _, pid, file, ..] = *line.split_whitespace().collect::<Vec<_>>() else {
            return None;
        };

        let is_same_file = file.rsplit(':').next() == Some(inode.as_str());
        if !is_same_file {
            return None;
        }
        // The id is zero or negative if the lock owner is not a process in our PID namespace.
        pid.parse().ok().filter(|pid| *pid > 0)
    })
}
