//! Kills a set of processes that may be forking.
//!
//! A stopped process cannot fork. The processes are therefore listed and stopped repeatedly until
//! no new one appears, and only then killed.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::io;
use std::path::Path;

use rustix::io::Errno;
use rustix::process::{Pid, Signal, test_kill_process};
use rustix::thread::{CapabilitySet, capabilities};

use crate::procfs;

/// The maximum number of rounds of listing and stopping processes before they are killed. Even a
/// program that keeps forking is fully stopped after far fewer rounds.
const ROUNDS_MAX: usize = 32;
/// The maximum number of processes that a message names.
const NAMED_MAX: usize = 3;
const USER_SWITCHERS: [&str; 3] = ["sudo", "doas", "su"];

/// A process that can be signalled.
pub trait Killable {
    /// Returns the process id and the start time, which is zero if it is unknown.
    fn id(&self) -> (i32, u64);

    /// Sends `signal`. It is not an error if the process has already exited.
    fn signal(&self, signal: Signal) -> io::Result<()>;
}

/// Kills a set of processes that may be forking. First suspends the processes that `list` returns
/// with SIGSTOP, and calls `list` again until it returns no new process. Then kills all processes
/// in the last list.
///
/// The caller must call this function again until the kernel reports that no process is left.
///
/// # Errors
/// Returns the last error if the kernel refused any signal. All other signals are still sent.
pub fn stop_then_kill<T: Killable>(mut list: impl FnMut() -> Vec<T>) -> io::Result<()> {
    let mut stopped = BTreeSet::new();
    let mut outcome = Ok(());
    let mut found = list();

    for _ in 0..ROUNDS_MAX {
        let mut has_found_new = false;
        for process in &found {
            let is_new = stopped.insert(process.id());
            if is_new {
                has_found_new = true;
                if let Err(error) = process.signal(Signal::STOP) {
                    outcome = Err(error);
                }
            }
        }

        if !has_found_new {
            break;
        }
        found = list();
    }

    for process in &found {
        if let Err(error) = process.signal(Signal::KILL) {
            outcome = Err(error);
        }
    }
    outcome
}

/// Returns whether this process may signal `pid`, or `pid` does not exist (kill(2)).
pub fn is_permitted(pid: i32) -> bool {
    Pid::from_raw(pid).is_none_or(|pid| test_kill_process(pid) != Err(Errno::PERM))
}

/// Returns whether this process may kill the processes of other users.
pub fn may_kill_all() -> bool {
    capabilities(None).is_ok_and(|sets| sets.effective.contains(CapabilitySet::KILL))
}

/// Returns why quorate cannot run `program` without root, if that program starts processes of another
/// user. `program` is the first word of a command.
pub fn why_root_is_needed(program: &str) -> Option<String> {
    let name = USER_SWITCHERS.into_iter().find(|name| Path::new(program).ends_with(name))?;
    Some(format!(
        "without root, quorate may not kill what {name} starts, which would go on beside the next \
         master's copy: remove {name}, and run quorate as root or as the program's user"
    ))
}

/// Fails if this process could not kill what `program` starts (R310).
pub fn check_killable(program: &str) -> Result<(), String> {
    match why_root_is_needed(program) {
        Some(why) if !may_kill_all() => Err(why),
        Some(_) | None => Ok(()),
    }
}

/// Formats a process for use in a message.
pub fn name(pid: i32, command: &str) -> String {
    format!("process {pid} ({command})")
}

/// Formats a process for a message that leaves this machine. It omits the arguments, which may
/// contain a password.
pub fn public_name(pid: i32) -> String {
    name(pid, &procfs::name_of(pid))
}

/// Joins the first few items of `all` for use in a message. The iterator is not exhausted, because
/// producing each item may be slow.
pub fn names(mut all: impl Iterator<Item = impl Display>) -> String {
    let first: Vec<String> = all.by_ref().take(NAMED_MAX).map(|name| name.to_string()).collect();
    first.join(", ") + if all.next().is_some() { " and more" } else { "" }
}
