//! The lease of the runner, as the daemon's messages report it.

use core::time::Duration;

use crate::data::types::Moment;

/// When a step has to be stopped by force, and when it is killed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Limits {
    pub until: Moment,
    pub kill: Moment,
}

impl Limits {
    /// The time for a stop by force.
    pub fn stop_time(self) -> Duration {
        self.kill.waited_since(self.until)
    }
}

#[derive(Clone, Copy, Debug)]
pub struct Lease {
    pub term: u64,
    pub limits: Limits,
    /// The latest kill deadline that it has ever had.
    pub latest_kill: Moment,
    pub is_ending: bool,
    /// `timing.stop`.
    stop_time: Duration,
}

impl Lease {
    pub(super) fn new(term: u64, limits: Limits) -> Self {
        let stop_time = limits.stop_time();
        Self { term, limits, latest_kill: limits.kill, is_ending: false, stop_time }
    }

    pub(super) fn extend(&mut self, limits: Limits) {
        let latest_kill = self.latest_kill.latest(limits.kill);
        if self.is_ending {
            self.end_at(limits.kill);
        } else {
            *self = Self::new(self.term, limits);
        }
        self.latest_kill = latest_kill;
    }

    /// Begins the end, and never postpones the kill.
    pub(super) fn stop(&mut self, kill: Moment) {
        self.end_at(self.limits.kill.earliest(kill));
    }

    /// The daemon is gone. Steps get their stop time, not the rest of the lease, because the next
    /// daemon waits for them.
    pub(super) fn lose(&mut self, now: Moment) {
        self.stop(now.after(self.stop_time));
    }

    pub(super) fn is_lost(&self, now: Moment) -> bool {
        now.may_have_reached(self.limits.until)
    }

    /// Steps stop in order for as long as `timing.stop` remains for stopping them by force. After
    /// the loss of the lease that is no time at all.
    fn end_at(&mut self, kill: Moment) {
        self.is_ending = true;
        self.limits = Limits { until: kill.before(self.stop_time), kill };
    }
}
