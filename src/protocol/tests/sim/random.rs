//! The simulator's source of randomness. Every value is derived from the seed of the run, and none
//! comes from the operating system.

use core::time::Duration;

use super::clock::nanoseconds;
use crate::types::Rng;

/// A deterministic random number generator, with helpers for common distributions.
#[derive(Clone)]
pub(crate) struct Draw(Rng);

impl Draw {
    /// Creates a generator whose output depends only on `seed`.
    pub(crate) fn new(seed: u64) -> Self {
        Self(Rng::new(seed))
    }

    /// Creates a separate generator that is seeded from this one.
    pub(crate) fn fork(&mut self) -> Self {
        Self::new(self.bits())
    }

    /// Returns 64 random bits.
    pub(crate) fn bits(&mut self) -> u64 {
        self.0.bits()
    }

    /// Returns a random number in `[0, limit)`, or zero if `limit` is zero.
    pub(crate) fn below(&mut self, limit: u64) -> u64 {
        self.bits().checked_rem(limit).unwrap_or(0)
    }

    /// Returns a random index into a slice of the given length.
    pub(crate) fn index(&mut self, length: usize) -> usize {
        let limit = u64::try_from(length).expect("lengths fit in 64 bits");
        usize::try_from(self.below(limit)).expect("below a usize")
    }

    /// Returns true with a probability of `1 / n`.
    pub(crate) fn one_in(&mut self, n: u64) -> bool {
        self.below(n) == 0
    }

    /// Returns true with a probability of `percent` in a hundred.
    pub(crate) fn percent(&mut self, percent: u64) -> bool {
        self.below(100) < percent
    }

    /// Returns a uniformly distributed duration in `[low, high]`.
    pub(crate) fn between(&mut self, low: Duration, high: Duration) -> Duration {
        let low = nanoseconds(low);
        let high = nanoseconds(high);
        Duration::from_nanos(low + self.below(high.saturating_sub(low) + 1))
    }

    /// Returns a random duration in `[low, high]`. Like a real delay, it is usually close to `low`.
    pub(crate) fn skewed(&mut self, low: Duration, high: Duration) -> Duration {
        // Halve the width of the range between 0 and 5 times, keeping `low` fixed. Then draw
        // uniformly from the narrowed range.
        let halvings = self.below(6);
        let low = nanoseconds(low);
        let high = nanoseconds(high);
        Duration::from_nanos(low + self.below((high.saturating_sub(low) >> halvings) + 1))
    }

    /// Returns a random element of `choices`.
    pub(crate) fn pick<T: Clone>(&mut self, choices: &[T]) -> T {
        choices[self.index(choices.len())].clone()
    }

    /// Returns the numbers `0..count` in random order.
    pub(crate) fn shuffled(&mut self, count: usize) -> Vec<usize> {
        let mut order: Vec<usize> = (0..count).collect();
        for last in (1..count).rev() {
            order.swap(last, self.index(last + 1));
        }
        order
    }
}
