//! Decides when a disk that does not respond costs its node mastership (F56). A master that cannot
//! write cannot commit the next change, while its heartbeats keep others from standing.
//!
//! The disk is not declared failed: it may recover. If all nodes share it, none could take over,
//! and none should fall silent permanently.

use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::time::Duration;

use crossbeam_channel::{Receiver, RecvTimeoutError};
use quorate_system::clock;

use crate::storage::volume::Volume;
use crate::storage::write_latency::WriteLatency;

/// How long one write may take before a master tries to hand over, and between further attempts.
pub(crate) const WRITE_LIMIT: Duration = Duration::from_secs(5);

/// The interval between checks.
const TURN: Duration = Duration::from_secs(1);

/// Since when a write has been in progress, by boot time. One writer, any number of readers.
#[derive(Debug, Default)]
pub struct WriteInProgress {
    /// Zero if there is none.
    since_boot_ns: AtomicU64,
    times: WriteLatency,
    volume: Volume,
}

impl WriteInProgress {
    /// A write begins.
    pub fn begin(&self, now_boot_ns: u64) {
        self.since_boot_ns.store(now_boot_ns.max(1), SeqCst);
    }

    /// The write ended, successfully or not.
    pub fn end(&self, now_boot_ns: u64) {
        let since = self.since_boot_ns.swap(0, SeqCst);
        self.times.note(now_boot_ns.saturating_sub(since));
    }

    /// The duration of recent writes.
    pub fn times(&self) -> &WriteLatency {
        &self.times
    }

    /// The file system of the state directory.
    pub(crate) fn volume(&self) -> &Volume {
        &self.volume
    }

    /// Since when a write has been in progress, if there is one.
    pub fn since(&self) -> Option<u64> {
        Some(self.since_boot_ns.load(SeqCst)).filter(|since| *since != 0)
    }
}

/// Counts how often one write has exceeded the limit.
#[derive(Debug, Default)]
pub(crate) struct WriteTimeout {
    since: Option<u64>,
    ended: u64,
}

impl WriteTimeout {
    /// Checks the write that has been in progress since `since`, if any, at `now_boot_ns`. Returns
    /// its duration whenever it has exceeded the limit once more.
    pub(crate) fn check(&mut self, since: Option<u64>, now_boot_ns: u64) -> Option<Duration> {
        if since != self.since {
            *self = Self { since, ended: 0 };
        }
        let taken = Duration::from_nanos(now_boot_ns.saturating_sub(since?));
        let limits = u64::try_from(taken.as_nanos() / WRITE_LIMIT.as_nanos()).unwrap_or(u64::MAX);
        let is_out = limits > self.ended;
        self.ended = limits;
        is_out.then_some(taken)
    }
}

/// Watches `writing` until `stop` closes, and calls `is_out` each time the limit is exceeded.
pub(crate) fn watch(writing: &WriteInProgress, stop: &Receiver<()>, is_out: impl Fn(Duration)) {
    let mut timeout = WriteTimeout::default();
    while let Err(RecvTimeoutError::Timeout) = stop.recv_timeout(TURN) {
        if let Some(taken) = timeout.check(writing.since(), clock::now().boot_ns) {
            is_out(taken);
        }
    }
}
