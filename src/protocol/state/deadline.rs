//! Computes a node's next wake-up, which is the earliest of all its deadlines.
//!
//! The node checks all deadlines whenever it wakes up, so it need not know which one was due.
//!
//! A `Moment` holds the readings of two clocks, `boot_ns` and `raw_ns`, which may advance
//! differently.

use core::time::Duration;

use crate::data::types::Moment;

/// Collects deadlines, and keeps the earliest.
#[derive(Clone, Copy, Debug)]
pub(crate) struct NextDeadline {
    now: Moment,
    /// The time from `now` to the earliest deadline, in nanoseconds.
    soonest: Option<u64>,
}

impl NextDeadline {
    pub(crate) fn new(now: Moment) -> Self {
        Self { now, soonest: None }
    }

    /// Adds a deadline that is due when *either* clock reaches `end`, such as the end of a lease.
    pub(crate) fn ends_at(&mut self, end: Moment) {
        let boot = end.boot_ns.saturating_sub(self.now.boot_ns);
        let raw = end.raw_ns.saturating_sub(self.now.raw_ns);
        self.add(boot.min(raw));
    }

    /// Adds a deadline that is due when *both* clocks have reached `end`, such as the end of a
    /// promise or a timeout.
    pub(crate) fn waits_until(&mut self, end: Moment) {
        let boot = end.boot_ns.saturating_sub(self.now.boot_ns);
        let raw = end.raw_ns.saturating_sub(self.now.raw_ns);
        self.add(boot.max(raw));
    }

    /// Returns the wake-up time, or `None` if no deadline was added.
    pub(crate) fn wake(&self) -> Option<Moment> {
        self.soonest.map(|left| self.now.after(Duration::from_nanos(left)))
    }

    fn add(&mut self, left: u64) {
        self.soonest = Some(self.soonest.map_or(left, |soonest| soonest.min(left)));
    }
}
