//! Protects the supervisor from the OOM killer and from being swapped out (R33). What the system
//! does not permit is left as it was.

use std::fs;
use std::io;

use quorate_system::procfs;
use rustix::mm::{MlockAllFlags, mlockall};
use rustix::process::{Resource, getrlimit};

/// The number of this capability (capabilities(7)).
const CAP_IPC_LOCK: u32 = 14;
/// The OOM score of a process.
pub(super) const SCORE: &str = "/proc/self/oom_score_adj";
/// The score of a process that is never killed.
const LEAST: &str = "-1000";

/// The result of protecting a process.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct OomProtection {
    /// Its earlier score, if it was changed: its programs get that back.
    pub score: Option<String>,
    /// What the system did not permit, for people.
    pub notes: Vec<String>,
}

/// Locks this process in memory, and protects it from the OOM killer.
pub fn hold() -> OomProtection {
    let mut held = OomProtection::default();
    if let Err(error) = lock() {
        held.notes.push(format!("cannot lock its memory: {error}"));
    }
    match change_score() {
        Ok(before) => held.score = Some(before),
        Err(error) => held.notes.push(format!("cannot protect it from the OOM killer: {error}")),
    }
    held
}

fn change_score() -> io::Result<String> {
    let before = fs::read_to_string(SCORE)?;
    fs::write(SCORE, LEAST)?;
    Ok(before.trim().to_owned())
}

/// Restores `score` for this process.
pub(crate) fn restore_score(score: &str) -> io::Result<()> {
    fs::write(SCORE, score)
}

/// Locks the memory of this process. If the amount is limited, later allocations are not locked,
/// since they would fail.
fn lock() -> io::Result<()> {
    let is_limited = getrlimit(Resource::Memlock).current.is_some();
    let later =
        if is_limited && !may_exceed() { MlockAllFlags::empty() } else { MlockAllFlags::FUTURE };
    Ok(mlockall(MlockAllFlags::CURRENT | later)?)
}

/// Whether the limit does not apply to this process. That takes CAP_IPC_LOCK, which root may lack.
pub fn may_exceed() -> bool {
    let effective = procfs::status_value("self", "CapEff");
    let effective = effective.and_then(|mask| u64::from_str_radix(&mask, 16).ok());
    effective.is_some_and(|mask| mask & (1 << CAP_IPC_LOCK) != 0)
}
