//! Tracks the processes that run because this node is master (services, programs and hooks), and
//! issues the orders to start and stop them. A master that runs them is said to *act*.
//!
//! The master role decides whether they may run.

use crate::data::effects::{ActivityOrder, Alarm, Event, StopReason};
use crate::data::types::{Moment, Term};
#[cfg(test)]
use crate::mutant;
use crate::state::node_state::NodeState;

/// The state of the processes that run because this node is master.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) enum Activity {
    /// No process is running, and this has been confirmed.
    Idle,
    /// The processes may run until either of the node's two clocks reaches `until`.
    ///
    /// `latest_end` is the end of the longest lease from which any deadline of this term was
    /// derived. A supervisor that has missed the later orders still relies on that lease (R304).
    Acting { term: Term, until: Moment, latest_end: Moment },
    /// The processes were ordered to stop, but are not confirmed dead yet. They are killed at
    /// `kill`.
    Stopping { term: Term, kill: Moment, is_overdue: bool },
}

impl Activity {
    pub(crate) fn is_acting(&self) -> bool {
        matches!(self, Self::Acting { .. })
    }

    /// Whether the processes should be dead by now, but this has not been confirmed.
    pub(crate) fn is_overdue(&self) -> bool {
        matches!(self, Self::Stopping { is_overdue: true, .. })
    }

    pub(crate) fn is_stopping(&self) -> bool {
        matches!(self, Self::Stopping { .. })
    }
}

impl NodeState {
    pub(crate) fn start_acting(&mut self, term: Term, until: Moment) {
        let kill = self.kill_after(until);
        let latest_end = until.after(self.timing().stop_budget());
        self.safety.activity = Activity::Acting { term, until, latest_end };
        self.effects.orders.push(ActivityOrder::Start { term, until, kill });
    }

    /// Returns the kill deadline for processes that begin to stop at `until` (R31).
    fn kill_after(&self, until: Moment) -> Moment {
        until.after(self.timing().stop())
    }

    /// Sets the time until which the processes may run. This is normally later than before, but it
    /// can be earlier, for example after an edit of the voters or of the timing.
    pub(crate) fn extend_acting(&mut self, until: Moment) {
        #[cfg(test)]
        let until = mutant::extended_until(self, until);
        if let Activity::Acting { term, until: old, latest_end } = self.safety.activity
            && old != until
        {
            let kill = self.kill_after(until);
            let latest_end = latest_end.latest(until.after(self.timing().stop_budget()));
            self.safety.activity = Activity::Acting { term, until, latest_end };
            self.effects.orders.push(ActivityOrder::Extend { term, until, kill });
        }
    }

    /// Orders the master's processes to stop, and to be killed at `kill` (R31, R32). If `kill` is
    /// in the past, they are killed at once.
    pub(crate) fn stop_acting(&mut self, reason: StopReason, kill: Moment, now: Moment) {
        let kill = kill.latest(now);
        if let Activity::Acting { term, .. } = self.safety.activity {
            self.safety.activity = Activity::Stopping { term, kill, is_overdue: false };
            self.effects.orders.push(ActivityOrder::Stop { term, kill });
            self.event(Event::Demoted { term, reason });
        }
    }

    /// Begins a planned stop in which programs and hooks get their full stop time (R83). Unlike
    /// `stop_acting`, this sends no stop order. The caller (`Master`) sends it, because the
    /// deadlines depend on the lease.
    pub(crate) fn begin_to_drain(&mut self, reason: StopReason, now: Moment) {
        if let Activity::Acting { term, .. } = self.safety.activity {
            self.safety.activity = Activity::Stopping { term, kill: now, is_overdue: false };
            self.event(Event::Demoted { term, reason });
        }
    }

    /// Handles the confirmation that all processes of `term` are dead. If they were not ordered to
    /// stop, this also ends the mastership.
    pub(crate) fn stopped(&mut self, term: Term) {
        if matches!(self.safety.activity, Activity::Acting { term: acting, .. } if acting == term) {
            self.safety.activity = Activity::Idle;
            self.event(Event::Demoted { term, reason: StopReason::ActivityEnded });
        }

        if matches!(self.safety.activity, Activity::Stopping { term: stopping, .. } if stopping == term)
        {
            self.safety.activity = Activity::Idle;
            self.event(Event::StopConfirmed { term });
            // If this node learned of a later term while its processes were still alive, it could
            // not adopt that term. Adopt it now (R17).
            if let Some(term) = self.pending_term.take() {
                self.safety.disk_state.adopt_term(term);
            }
        }
    }

    /// Raises an alarm, once, if the processes are not confirmed dead in time (R31).
    pub(crate) fn watch_stop(&mut self, now: Moment) {
        if let Activity::Stopping { term, kill, is_overdue: false } = self.safety.activity
            && now.may_have_reached(self.stop_overdue_at(kill))
        {
            self.safety.activity = Activity::Stopping { term, kill, is_overdue: true };
            self.alarm(Alarm::StopOverdue { term }, now);
        }
    }

    /// Returns the time by which processes that are killed at `kill` must be confirmed dead.
    pub(crate) fn stop_overdue_at(&self, kill: Moment) -> Moment {
        kill.after(self.timing().kill()).after(self.timing().margin())
    }
}
