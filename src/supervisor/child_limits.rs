//! Limits and priorities that the daemon changes for itself and restores for its programs: open
//! files, CPU priority and OOM score. A program never gets more than the daemon was started with.

use std::ffi::OsStr;
use std::fs;

use rustix::process::{
    Pid, Resource, Rlimit, getpriority_process, getrlimit, prlimit, setpriority_process, setrlimit,
};

use crate::oom;

/// The nice value of a daemon that is permitted to choose it. With 100 busy processes on two cores,
/// 95% of the round trips between nodes took at most 13 ms, and 104 ms with the value 0: more than
/// `timing: lan` tolerates.
const AHEAD: i32 = -10;
/// The OOM score of the daemon and the runner, as in the systemd units. With -1000, not even a leak
/// in quorate itself could be ended.
const SPARED: &str = "-900";

/// Raises the CPU priority of this process, unless it was already set: messages that must be sent
/// before a lease ends cannot wait for a busy machine. Called before any thread starts.
pub fn run_ahead() {
    if getpriority_process(None) == Ok(0) {
        // This needs a privilege; without it, the priority stays.
        let _ = setpriority_process(None, AHEAD);
    }
}

/// Makes the OOM killer take this process last, unless its score was already set. The kernel counts
/// the mapped binary too, so on a small machine it would otherwise choose quorate first.
pub fn spare_from_oom_killer() {
    if oom_score() == Some(0) {
        // This needs a privilege; without it, the score stays.
        let _ = fs::write(oom::SCORE, SPARED);
    }
}

/// Whether the children of this process would inherit a protection from the OOM killer.
pub fn is_spared_from_oom_killer() -> bool {
    oom_score().is_some_and(|score| score < 0)
}

fn oom_score() -> Option<i32> {
    fs::read_to_string(oom::SCORE).ok()?.trim().parse().ok()
}

/// The limits that the daemon's programs get back.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct ChildLimits {
    /// The limit on open files; the daemon's own if none.
    open_files: Option<u64>,
}

impl ChildLimits {
    /// The current limits of this process. Read before they are changed.
    pub fn current() -> Self {
        Self { open_files: getrlimit(Resource::Nofile).current }
    }

    /// The same as an argument of a program's first step.
    pub(super) fn word(self) -> String {
        self.open_files.map(|files| files.to_string()).unwrap_or_default()
    }

    /// Parses `word`; an invalid number changes no limit.
    pub(super) fn read(word: &OsStr) -> Self {
        Self { open_files: word.to_str().and_then(|files| files.parse().ok()) }
    }

    /// Sets the limits of this process.
    pub(super) fn apply(self) {
        if let Some(wanted) = self.wanted() {
            // Lowering a limit needs no privilege.
            let _ = setrlimit(Resource::Nofile, wanted);
        }
    }

    /// Sets the limits of a child that does not start anything before it is told to.
    pub(super) fn apply_to(self, child: Pid) {
        if let Some(wanted) = self.wanted() {
            // The child may have ended already, which its parent notices when it sends the first
            // message.
            let _ = prlimit(Some(child), Resource::Nofile, wanted);
        }
    }

    fn wanted(self) -> Option<Rlimit> {
        let limit = getrlimit(Resource::Nofile);
        let is_higher = |files: u64| limit.current.is_none_or(|current| current > files);
        self.open_files
            .filter(|files| is_higher(*files))
            .map(|files| Rlimit { current: Some(files), ..limit })
    }
}

/// Gives this thread, and those that it starts, the normal CPU priority again. On Linux each thread
/// has its own (setpriority(2), BUGS).
pub fn restore_priority() {
    if getpriority_process(None).is_ok_and(|nice| nice < 0) {
        // Lowering the priority needs no privilege.
        let _ = setpriority_process(None, 0);
    }
}

/// Gives this process the normal CPU priority and OOM score again.
pub fn spare_no_longer() {
    restore_priority();
    if is_spared_from_oom_killer() {
        // Raising the score needs no privilege.
        oom::restore_score("0")
            .unwrap_or_else(|why| log::debug!("cannot reset the OOM score: {why}"));
    }
}
