//! Detects a disk write that hangs, so that the master can hand over to another node (F56). A
//! master with a hung disk cannot commit any change. It would not be replaced automatically,
//! because its heartbeats keep the other nodes from starting an election.
//!
//! A hung disk is not marked as failed, because it may recover, and that mark stops a node from
//! ever voting again. If all nodes share one storage system, a single stall would mark all of them,
//! and none could vote.

use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::time::Duration;

use crossbeam_channel::{Receiver, RecvTimeoutError};
use quorate_system::clock;

use crate::volume::Volume;
use crate::write_latency::WriteLatency;

/// How long a write of the state file may take before the master tries to hand over to another
/// node. While the write hangs, the master repeats the attempt at the same interval.
pub(crate) const WRITE_LIMIT: Duration = Duration::from_secs(5);

/// The interval between checks.
const CHECK_EVERY: Duration = Duration::from_secs(1);

/// Tracks the write of the state file that is in progress, together with statistics about the disk.
/// One thread updates it, and any thread may read it.
#[derive(Debug, Default)]
pub struct WriteInProgress {
    /// When the current write began, in nanoseconds since boot. Zero if no write is in progress.
    since_boot_ns: AtomicU64,
    times: WriteLatency,
    volume: Volume,
}

impl WriteInProgress {
    /// Records that a write has begun.
    pub fn begin(&self, now_boot_ns: u64) {
        // Zero is reserved for "no write in progress".
        self.since_boot_ns.store(now_boot_ns.max(1), SeqCst);
    }

    /// Records that the write has ended, whether it succeeded or not.
    pub fn end(&self, now_boot_ns: u64) {
        let since = self.since_boot_ns.swap(0, SeqCst);
        self.times.note(now_boot_ns.saturating_sub(since));
    }

    /// Returns the statistics on write durations.
    pub fn times(&self) -> &WriteLatency {
        &self.times
    }

    /// Returns the state of the state directory's file system.
    pub fn volume(&self) -> &Volume {
        &self.volume
    }

    /// Returns when the current write began, in nanoseconds since boot, or `None` if no write is in
    /// progress.
    pub fn since(&self) -> Option<u64> {
        Some(self.since_boot_ns.load(SeqCst)).filter(|since| *since != 0)
    }
}

/// Counts how many times the current write has exceeded `WRITE_LIMIT`.
#[derive(Debug, Default)]
pub(crate) struct WriteTimeout {
    /// When the tracked write began, in nanoseconds since boot. `None` if no write was in progress
    /// at the last check.
    since: Option<u64>,
    /// How many whole `WRITE_LIMIT` periods the current write had lasted at the last check.
    limits_passed: u64,
}

impl WriteTimeout {
    /// Checks the write that began at `since`, if there is one. Returns the write's duration so
    /// far, once per `WRITE_LIMIT`: after 5 s, after 10 s, and so on. Returns `None` at all other
    /// times.
    pub(crate) fn check(&mut self, since: Option<u64>, now_boot_ns: u64) -> Option<Duration> {
        // Start counting again if a different write is in progress.
        if since != self.since {
            *self = Self { since, limits_passed: 0 };
        }

        let taken = Duration::from_nanos(now_boot_ns.saturating_sub(since?));
        let limits = u64::try_from(taken.as_nanos() / WRITE_LIMIT.as_nanos()).unwrap_or(u64::MAX);
        let has_timed_out = limits > self.limits_passed;
        self.limits_passed = limits;
        has_timed_out.then_some(taken)
    }
}

/// Watches for a hung write until `stop` is closed. While a write is in progress, calls
/// `on_timeout` once per `WRITE_LIMIT`, with the time that the write has taken so far.
pub fn watch(writing: &WriteInProgress, stop: &Receiver<()>, on_timeout: impl Fn(Duration)) {
    let mut timeout = WriteTimeout::default();
    while let Err(RecvTimeoutError::Timeout) = stop.recv_timeout(CHECK_EVERY) {
        if let Some(taken) = timeout.check(writing.since(), clock::now().boot_ns) {
            on_timeout(taken);
        }
    }
}
