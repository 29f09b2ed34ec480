//! What runs under this node's own mastership, and the orders that it gets.
//!
//! The master decides whether it may run.

use crate::data::effects::{ActivityOrder, Alarm, Event, StopReason};
use crate::data::types::{Moment, Term};
use crate::mutant::Rule;
use crate::state::node_state::NodeState;

/// The state of everything that runs under this node's own mastership.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) enum Activity {
    /// Nothing is running, and this is certain.
    Idle,
    /// It runs until either clock reaches `until`.
    Acting { term: Term, until: Moment },
    /// It was told to stop, and is not confirmed dead.
    Stopping { term: Term, kill: Moment, is_overdue: bool },
}

impl Activity {
    pub(crate) fn is_acting(&self) -> bool {
        matches!(self, Self::Acting { .. })
    }

    /// Whether it should be dead by now, but is not confirmed so.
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
        self.activity = Activity::Acting { term, until };
        self.effects.orders.push(ActivityOrder::Start { term, until, kill });
    }

    /// When to kill what should have stopped by `until` (R31).
    fn kill_after(&self, until: Moment) -> Moment {
        until.after(self.timing().stop())
    }

    pub(crate) fn extend_acting(&mut self, until: Moment) {
        if let Activity::Acting { term, until: old } = self.activity
            && old != until
            && (until.latest(old) == until || self.keeps(Rule::LeaseOfPresentVoters))
        {
            let kill = self.kill_after(until);
            self.activity = Activity::Acting { term, until };
            self.effects.orders.push(ActivityOrder::Extend { term, until, kill });
        }
    }

    /// Orders everything that acts to stop, and to be killed at `kill` (R31, R32). If `kill` is in
    /// the past, this means at once.
    pub(crate) fn stop_acting(&mut self, reason: StopReason, kill: Moment, now: Moment) {
        let kill = kill.latest(now);
        if let Activity::Acting { term, .. } = self.activity {
            self.activity = Activity::Stopping { term, kill, is_overdue: false };
            self.effects.orders.push(ActivityOrder::Stop { term, kill });
            self.event(Event::Demoted { term, reason });
        }
    }

    /// The same for a planned end in which programs and hooks get their own time (R83). The master
    /// gives the orders, since they depend on its lease.
    pub(crate) fn begin_to_drain(&mut self, reason: StopReason, now: Moment) {
        if let Activity::Acting { term, .. } = self.activity {
            self.activity = Activity::Stopping { term, kill: now, is_overdue: false };
            self.event(Event::Demoted { term, reason });
        }
    }

    /// Everything that acted in `term` is dead. If it had not been told to stop, mastership ends
    /// too.
    pub(crate) fn stopped(&mut self, term: Term) {
        if matches!(self.activity, Activity::Acting { term: acting, .. } if acting == term) {
            self.activity = Activity::Idle;
            self.event(Event::Demoted { term, reason: StopReason::ActivityEnded });
        }
        if matches!(self.activity, Activity::Stopping { term: stopping, .. } if stopping == term) {
            self.activity = Activity::Idle;
            self.event(Event::StopConfirmed { term });
            if let Some(term) = self.pending_term.take() {
                self.disk_state.adopt_term(term);
            }
        }
    }

    /// Raises an alarm, once, if something is not confirmed dead in time (R31).
    pub(crate) fn watch_stop(&mut self, now: Moment) {
        if let Activity::Stopping { term, kill, is_overdue: false } = self.activity
            && now.may_have_reached(self.stop_overdue_at(kill))
        {
            self.activity = Activity::Stopping { term, kill, is_overdue: true };
            self.alarm(Alarm::StopOverdue { term }, now);
        }
    }

    /// When something that is killed at `kill` counts as not dead in time.
    pub(crate) fn stop_overdue_at(&self, kill: Moment) -> Moment {
        kill.after(self.timing().kill()).after(self.timing().margin())
    }
}
