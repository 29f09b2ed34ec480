//! The daemon changes its own limit on open files, CPU priority and OOM score. This module makes
//! these changes, and undoes them for the programs that the daemon starts. A program never gets
//! more resources than the daemon was started with.

use std::ffi::OsStr;
use std::fs;

use rustix::process::{
    Pid, Resource, Rlimit, getpriority_process, getrlimit, prlimit, setpriority_process, setrlimit,
};

use crate::oom;

/// The nice value that the daemon sets for itself, if it is permitted to.
///
/// With 100 busy processes on two cores, the 95th percentile of round trips between nodes was 13 ms
/// at this value. At nice 0 it was 104 ms, which is more than `timing: lan` tolerates.
const DAEMON_NICE: i32 = -10;
/// The OOM score of the daemon and the service runner; the systemd units set the same value. It is
/// not -1000, so that the kernel can still kill quorate if quorate itself leaks memory.
const DAEMON_OOM_SCORE: &str = "-900";

/// Raises the CPU priority of this process, unless it already has a nonzero nice value. The
/// messages that renew a lease must be sent in time even on a busy machine.
///
/// Call this before starting any thread, so that all threads inherit the priority.
pub fn run_ahead() {
    if getpriority_process(None) == Ok(0) {
        // Without the necessary privilege, the priority simply stays unchanged.
        let _ = setpriority_process(None, DAEMON_NICE);
    }
}

/// Lowers the OOM score adjustment of this process, so that the OOM killer chooses it last. An
/// adjustment that is already nonzero is kept.
///
/// Without this, the OOM killer would choose quorate first on a small machine, because the kernel
/// counts the mapped binary as used memory.
pub fn spare_from_oom_killer() {
    if oom_score() == Some(0) {
        // Errors are ignored. Without the privilege to lower the score, it stays unchanged.
        let _ = fs::write(oom::SCORE, DAEMON_OOM_SCORE);
    }
}

/// Returns whether this process has a negative OOM score. Its children would inherit that
/// protection from the OOM killer.
pub fn is_spared_from_oom_killer() -> bool {
    oom_score().is_some_and(|score| score < 0)
}

fn oom_score() -> Option<i32> {
    fs::read_to_string(oom::SCORE).ok()?.trim().parse().ok()
}

/// The daemon's original resource limits, which are restored for the programs that it starts.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct ChildLimits {
    /// The soft limit on open files. With `None`, a program inherits the daemon's current limit.
    open_files: Option<u64>,
}

impl ChildLimits {
    /// Returns the current limits of this process. Call this before raising them.
    pub fn current() -> Self {
        Self { open_files: getrlimit(Resource::Nofile).current }
    }

    /// Encodes the limits as a command-line argument for the launcher (see `exec.rs`).
    pub(super) fn word(self) -> String {
        self.open_files.map(|files| files.to_string()).unwrap_or_default()
    }

    /// Parses the command-line argument that `Self::word` produces. If it is not a valid number,
    /// the result leaves the limit on open files unchanged.
    pub(super) fn read(word: &OsStr) -> Self {
        Self { open_files: word.to_str().and_then(|files| files.parse().ok()) }
    }

    /// Sets the limits of this process.
    pub(super) fn apply(self) {
        if let Some(lowered) = self.lowered() {
            // Lowering a limit needs no privilege.
            let _ = setrlimit(Resource::Nofile, lowered);
        }
    }

    /// Sets the limits of a running child. The child must still be waiting for its first command,
    /// so that it has not started any program yet.
    pub(super) fn apply_to(self, child: Pid) {
        if let Some(lowered) = self.lowered() {
            // `prlimit` fails if the child has already exited. The error can be ignored, because
            // the caller notices the exit when it sends its first message to the child.
            let _ = prlimit(Some(child), Resource::Nofile, lowered);
        }
    }

    /// Returns the `Rlimit` that lowers the limit on open files to its original value. Returns
    /// `None` if the original value is unknown, or if the limit has not been raised.
    fn lowered(self) -> Option<Rlimit> {
        let limit = getrlimit(Resource::Nofile);
        let original = self.open_files?;

        // A limit of `None` means unlimited.
        let is_raised = limit.current.is_none_or(|current| current > original);
        is_raised.then_some(Rlimit { current: Some(original), ..limit })
    }
}

/// Restores the normal CPU priority for this thread and for the threads that it starts later. On
/// Linux each thread has its own priority (setpriority(2), BUGS).
pub fn restore_priority() {
    if getpriority_process(None).is_ok_and(|nice| nice < 0) {
        // Lowering the priority needs no privilege.
        let _ = setpriority_process(None, 0);
    }
}

/// Restores the normal CPU priority and OOM score of this process.
pub fn spare_no_longer() {
    restore_priority();
    if is_spared_from_oom_killer() {
        // This raises the OOM score from a negative value to 0, which needs no privilege.
        if let Err(why) = oom::restore_score("0") {
            log::debug!("cannot reset the OOM score: {why}");
        }
    }
}
