//! The next wake-up of a node: the earliest of all its deadlines.
//!
//! Every step checks all of them, so it does not matter which one caused the wake-up.

use core::time::Duration;

use crate::data::types::Moment;

/// Collects deadlines, and keeps the earliest.
#[derive(Clone, Copy, Debug)]
pub(crate) struct NextDeadline {
    now: Moment,
    /// In nanoseconds from now.
    soonest: Option<u64>,
}

impl NextDeadline {
    pub(crate) fn new(now: Moment) -> Self {
        Self { now, soonest: None }
    }

    /// Adds something that ends when *either* clock reaches `end`, such as a lease.
    pub(crate) fn ends_at(&mut self, end: Moment) {
        let boot = end.boot_ns.saturating_sub(self.now.boot_ns);
        let raw = end.raw_ns.saturating_sub(self.now.raw_ns);
        self.add(boot.min(raw));
    }

    /// Adds something that is over when *both* clocks have reached `end`, such as a promise or a
    /// wait.
    pub(crate) fn waits_until(&mut self, end: Moment) {
        let boot = end.boot_ns.saturating_sub(self.now.boot_ns);
        let raw = end.raw_ns.saturating_sub(self.now.raw_ns);
        self.add(boot.max(raw));
    }

    /// The wake-up time, if there is any deadline.
    pub(crate) fn wake(&self) -> Option<Moment> {
        self.soonest.map(|left| self.now.after(Duration::from_nanos(left)))
    }

    fn add(&mut self, left: u64) {
        self.soonest = Some(self.soonest.map_or(left, |soonest| soonest.min(left)));
    }
}
