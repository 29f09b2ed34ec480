//! The service runner's copy of the master's lease, updated by messages from the daemon.

use core::time::Duration;

use crate::data::types::Moment;

/// The deadlines for stopping a step.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Limits {
    /// When the forced stop begins.
    pub until: Moment,
    /// When the remaining processes are killed.
    pub kill: Moment,
}

impl Limits {
    /// Returns how long a forced stop may take before the processes are killed.
    pub fn stop_time(self) -> Duration {
        self.kill.waited_since(self.until)
    }
}

/// The lease under which the runner runs the master's steps.
#[derive(Clone, Copy, Debug)]
pub struct Lease {
    pub term: u64,
    pub limits: Limits,
    /// The latest kill deadline that this lease has ever had. The current one (`limits.kill`) can
    /// be earlier, because a deadline can be brought forward.
    pub latest_kill: Moment,
    /// Whether the mastership is ending, so that the steps have to stop.
    pub is_ending: bool,
    /// The time reserved for a forced stop (`timing.stop` in cluster.yaml).
    stop_time: Duration,
}

impl Lease {
    pub(super) fn new(term: u64, limits: Limits) -> Self {
        let stop_time = limits.stop_time();
        Self { term, limits, latest_kill: limits.kill, is_ending: false, stop_time }
    }

    /// Applies a renewal. If the mastership is ending, the lease gets the new kill deadline, but
    /// remains marked as ending.
    pub(super) fn extend(&mut self, limits: Limits) {
        let latest_kill = self.latest_kill.latest(limits.kill);
        if self.is_ending {
            self.end_at(limits.kill);
        } else {
            *self = Self::new(self.term, limits);
        }
        self.latest_kill = latest_kill;
    }

    /// Marks the lease as ending. The kill deadline can only move earlier.
    pub(super) fn stop(&mut self, kill: Moment) {
        self.end_at(self.limits.kill.earliest(kill));
    }

    /// Ends the lease because the connection to the daemon was lost. The next daemon has to wait
    /// until the steps have stopped, so they get at most `timing.stop`, even if the lease would
    /// last longer.
    pub(super) fn lose(&mut self, now: Moment) {
        self.stop(now.after(self.stop_time));
    }

    /// Whether the lease has run out, so that the forced stop has begun.
    pub(super) fn is_lost(&self, now: Moment) -> bool {
        now.may_have_reached(self.limits.until)
    }

    /// Marks the lease as ending, with the kill deadline `kill`. The steps first stop in order, one
    /// after the other. At `kill` minus `timing.stop`, all remaining steps are stopped by force. If
    /// that time has already passed, the forced stop begins at once.
    fn end_at(&mut self, kill: Moment) {
        self.is_ending = true;
        self.limits = Limits { until: kill.before(self.stop_time), kill };
    }
}
