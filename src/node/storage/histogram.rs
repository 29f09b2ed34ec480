//! A histogram of durations with fixed buckets. Counts only grow; for a period, subtract two
//! readings.

/// Counts durations by bucket.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Histogram {
    bounds_us: &'static [u64],
    counts: Vec<u64>,
    sum_us: u64,
}

impl Histogram {
    /// An empty histogram; `bounds_us` are the ascending upper bounds of the buckets, in
    /// microseconds.
    pub fn new(bounds_us: &'static [u64]) -> Self {
        Self { bounds_us, counts: vec![0; bounds_us.len() + 1], sum_us: 0 }
    }

    /// Adds a duration of `us` microseconds.
    pub fn note(&mut self, us: u64) {
        let step = self.bounds_us.partition_point(|bound| *bound < us);
        self.counts[step] += 1;
        self.sum_us = self.sum_us.saturating_add(us);
    }

    /// For each bound, how many durations did not exceed it.
    pub fn steps(&self) -> impl Iterator<Item = (u64, u64)> {
        let mut sum = 0;
        self.bounds_us.iter().zip(&self.counts).map(move |(bound, count)| {
            sum += count;
            (*bound, sum)
        })
    }

    /// The number of durations.
    pub fn count(&self) -> u64 {
        self.counts.iter().sum()
    }

    /// The sum of all durations, in microseconds.
    pub(crate) fn sum_us(&self) -> u64 {
        self.sum_us
    }
}
