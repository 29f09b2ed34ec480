//! A histogram of durations with fixed buckets. The counts never decrease. To get the counts for a
//! period, subtract two readings.

/// Counts durations by bucket.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Histogram {
    bounds_us: &'static [u64],
    /// The count of each bucket. The last bucket holds the durations above the highest bound.
    counts: Vec<u64>,
    sum_us: u64,
}

impl Histogram {
    /// Creates an empty histogram. `bounds_us` are the upper bounds of the buckets, in microseconds
    /// and in ascending order.
    pub fn new(bounds_us: &'static [u64]) -> Self {
        Self { bounds_us, counts: vec![0; bounds_us.len() + 1], sum_us: 0 }
    }

    /// Adds a duration of `us` microseconds.
    pub fn note(&mut self, us: u64) {
        let bucket = self.bounds_us.partition_point(|bound| *bound < us);
        self.counts[bucket] += 1;
        self.sum_us = self.sum_us.saturating_add(us);
    }

    /// Returns each upper bound with the cumulative number of durations that did not exceed it.
    pub fn steps(&self) -> impl Iterator<Item = (u64, u64)> {
        let mut sum = 0;
        self.bounds_us.iter().zip(&self.counts).map(move |(bound, count)| {
            sum += count;
            (*bound, sum)
        })
    }

    /// Returns the total number of recorded durations.
    pub fn count(&self) -> u64 {
        self.counts.iter().sum()
    }

    /// Returns the sum of all durations, in microseconds.
    pub fn sum_us(&self) -> u64 {
        self.sum_us
    }
}
