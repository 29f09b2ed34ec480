//! Protects a supervisor from the OOM killer and from being swapped out (R33). A protection that
//! the system does not permit is skipped.

use std::fs;
use std::io;

use quorate_system::procfs;
use rustix::mm::{MlockAllFlags, mlockall};
use rustix::process::{Resource, getrlimit};

/// The number of the capability that lifts the limit on locked memory (capabilities(7)).
const CAP_IPC_LOCK: u32 = 14;
/// The file that holds the OOM score adjustment of this process.
pub(super) const SCORE: &str = "/proc/self/oom_score_adj";
/// The score that exempts a process from the OOM killer.
const NEVER_KILL: &str = "-1000";

/// The result of protecting a process.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct OomProtection {
    /// The previous OOM score, if it was changed. It is restored for the programs that this process
    /// starts.
    pub score: Option<String>,
    /// A message for each protection that the system refused.
    pub notes: Vec<String>,
}

/// Locks this process in memory, and protects it from the OOM killer.
pub fn hold() -> OomProtection {
    let mut protection = OomProtection::default();
    if let Err(error) = lock() {
        protection.notes.push(format!("cannot lock its memory: {error}"));
    }

    match change_score() {
        Ok(before) => protection.score = Some(before),
        Err(error) => {
            protection.notes.push(format!("cannot protect it from the OOM killer: {error}"))
        }
    }

    protection
}

/// Exempts this process from the OOM killer, and returns its previous score.
fn change_score() -> io::Result<String> {
    let before = fs::read_to_string(SCORE)?;
    fs::write(SCORE, NEVER_KILL)?;
    Ok(before.trim().to_owned())
}

/// Restores `score` for this process.
pub(crate) fn restore_score(score: &str) -> io::Result<()> {
    fs::write(SCORE, score)
}

/// Locks the current memory of this process into RAM. Future allocations are locked too, unless
/// `RLIMIT_MEMLOCK` applies: under that limit, locking them could make allocations fail.
fn lock() -> io::Result<()> {
    // `getrlimit` returns `None` for "unlimited".
    let is_limited = getrlimit(Resource::Memlock).current.is_some();
    let future =
        if is_limited && !may_exceed() { MlockAllFlags::empty() } else { MlockAllFlags::FUTURE };
    Ok(mlockall(MlockAllFlags::CURRENT | future)?)
}

/// Returns whether this process may lock more memory than `RLIMIT_MEMLOCK` allows. That requires
/// `CAP_IPC_LOCK`, which even root may lack.
pub fn may_exceed() -> bool {
    let effective = procfs::status_value("self", "CapEff");
    let effective = effective.and_then(|mask| u64::from_str_radix(&mask, 16).ok());
    effective.is_some_and(|mask| mask & (1 << CAP_IPC_LOCK) != 0)
}
