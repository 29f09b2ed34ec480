//! Statistics on how long writes of the state file take, for status reports and metrics.

use std::collections::VecDeque;
use std::sync::Mutex;

use quorate_system::thread::lock;
use quorate_wire::control::WritesReport;

use crate::histogram::Histogram;

/// The number of recent writes whose durations are kept.
const KEPT: usize = 64;

/// The upper bounds of the histogram's buckets, in microseconds.
const STEPS_US: &[u64] = &[
    100, 250, 500, 1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000,
    1_000_000, 5_000_000,
];

/// The durations of the writes of the state file.
#[derive(Debug)]
pub struct WriteLatency(Mutex<Durations>);

#[derive(Debug)]
struct Durations {
    /// The durations of the last `KEPT` writes, in microseconds.
    recent: VecDeque<u64>,
    /// The durations of all writes.
    all: Histogram,
}

impl Default for WriteLatency {
    fn default() -> Self {
        Self(Mutex::new(Durations { recent: VecDeque::new(), all: Histogram::new(STEPS_US) }))
    }
}

impl WriteLatency {
    /// Adds a write that took `taken_ns` nanoseconds.
    pub fn note(&self, taken_ns: u64) {
        let Durations { recent, all } = &mut *lock(&self.0);
        all.note(taken_ns / 1_000);
        if recent.len() == KEPT {
            recent.pop_front();
        }
        recent.push_back(taken_ns / 1_000);
    }

    /// Returns the histogram of all writes since the daemon started.
    pub fn all(&self) -> Histogram {
        lock(&self.0).all.clone()
    }

    /// Returns the statistics of recent writes for `quorate doctor`. If a write is still in
    /// progress, the caller adds its duration as `under_way_ms`.
    pub fn report(&self) -> WritesReport {
        let recent = lock(&self.0).recent.clone();
        let last_us = recent.back().copied().unwrap_or_default();
        let mut sorted = Vec::from(recent);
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
