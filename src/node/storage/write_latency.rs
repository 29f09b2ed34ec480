//! How long recent writes of the state file took, for people.

use std::collections::VecDeque;
use std::sync::Mutex;

use quorate_config::wire::control::WritesReport;
use quorate_system::thread::lock;

use crate::storage::histogram::Histogram;

/// How many writes are remembered.
const KEPT: usize = 64;

/// Buckets of the duration of writes, in microseconds.
const STEPS_US: &[u64] = &[
    100, 250, 500, 1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000,
    1_000_000, 5_000_000,
];

/// The latest durations, in microseconds, and a histogram of all.
#[derive(Debug)]
pub struct WriteLatency(Mutex<(VecDeque<u64>, Histogram)>);

impl Default for WriteLatency {
    fn default() -> Self {
        Self(Mutex::new((VecDeque::new(), Histogram::new(STEPS_US))))
    }
}

impl WriteLatency {
    /// Adds a write that took `taken_ns` nanoseconds.
    pub fn note(&self, taken_ns: u64) {
        let (kept, all) = &mut *lock(&self.0);
        all.note(taken_ns / 1_000);
        if kept.len() == KEPT {
            kept.pop_front();
        }
        kept.push_back(taken_ns / 1_000);
    }

    /// All durations since the daemon started.
    pub fn all(&self) -> Histogram {
        lock(&self.0).1.clone()
    }

    /// The report for `status`, without a write in progress.
    pub fn report(&self) -> WritesReport {
        let kept = lock(&self.0).0.clone();
        let last_us = kept.back().copied().unwrap_or_default();
        let mut sorted = Vec::from(kept);
        sorted.sort();
        WritesReport {
            count: sorted.len(),
            last_us,
            median_us: sorted.get(sorted.len() / 2).copied().unwrap_or_default(),
            worst_us: sorted.last().copied().unwrap_or_default(),
            under_way_ms: None,
        }
    }
}
