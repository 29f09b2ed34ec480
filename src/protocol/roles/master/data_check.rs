//! The final comparison of data positions in a handover (R97). A data position shows how up to date
//! a node's application data is.
//!
//! The master's programs write data until they are dead, so an earlier comparison does not cover
//! the last writes. Before it releases its term, the master therefore waits for new samples of the
//! positions, and for the successor to catch up.

use alloc::vec::Vec;

use super::{Master, PlannedStop};
use crate::data::message::HandoverRefusal;
use crate::data::types::{Moment, NodeId};
use crate::mutant::Rule;
use crate::roles::handover::Plan;
use crate::roles::transition::Transition;
use crate::state::activity::Activity;
use crate::state::node_state::NodeState;
use crate::state::selection::feeds::FEED_PATIENCE;
use crate::state::selection::sampling::SAMPLE_WAIT;

/// The progress of the final comparison of data positions.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct DataCheck {
    /// Whether the successor was named explicitly, so that no other node may replace it.
    is_named: bool,
    /// Whether the plan had to wait for the successor's copy, which is thus slow to arrive (R332).
    has_slow_copy: bool,
    /// The time at which all programs were found to have stopped. Only data positions that were
    /// measured after this time count.
    stopped_at: Option<Moment>,
    /// Whether the comparison is complete, or is not needed.
    pub(super) is_done: bool,
}

impl DataCheck {
    /// Returns the initial state for the handover `plan`.
    pub(crate) fn of(plan: &Plan) -> Self {
        Self {
            is_named: plan.to.is_some(),
            has_slow_copy: plan.awaited_copy_at.is_some(),
            stopped_at: None,
            is_done: false,
        }
    }
}

impl Master {
    /// Compares the data positions once all programs have stopped. Depending on the result, the
    /// master keeps the successor, chooses another one, or cancels the handover. Returns a
    /// transition only if the handover is canceled.
    pub(super) fn check_data(&mut self, state: &mut NodeState, now: Moment) -> Option<Transition> {
        let stop = self.planned_stop.clone()?;
        let PlannedStop { reason, successor, .. } = stop.clone();
        // A forced transfer accepts any lag, but its samples show the successor what it lacks (R306).
        let max_lag = if self.is_forced { None } else { state.handover_lag_limit(&reason) };

        // The master has to compare its data with the successor's only if it has run the services,
        // and is not about to run for election again itself.
        let needs_check = self.has_acted && !stop.is_for_next_term(state);
        if !needs_check || !state.keeps(Rule::SampleAfterStop) {
            self.data_check.is_done = true;
        }

        // There is nothing to do if the comparison is complete or not needed, or if some program
        // has not stopped yet.
        if self.data_check.is_done || state.safety.activity != Activity::Idle {
            return None;
        }

        // Ask this node and the other voters to measure again how up to date their data is, and
        // wait for the results.
        let since = *self.data_check.stopped_at.get_or_insert(now);
        state.survey(since, now);
        if !state.is_surveyed(since, now) {
            return None;
        }

        // Without a successor there is nothing to compare. The measurements above were still
        // useful: they tell the voters this node's final data position.
        let Some(successor) = successor else {
            self.data_check.is_done = true;
            return None;
        };

        // Choose the best node whose data is recent enough. If there is none, wait a while for a
        // node to catch up.
        let mut successors = Vec::new();
        if !self.data_check.is_named && state.sampler.has_command {
            successors = self.handover_check(state, now).successors(stop.choices.as_deref(), None);
        }
        successors.push(successor.clone());
        let is_recent = |id: &&NodeId| state.check_successor_data(id, max_lag, now).is_ok();
        let chosen = successors.iter().find(is_recent).cloned();

        let patience = if self.data_check.has_slow_copy { FEED_PATIENCE } else { SAMPLE_WAIT };
        let is_copy_on_its_way = reason.is_operator_request()
            && stop.may_be_called_off(state)
            && successors.iter().any(|id| state.is_catching_up(id, since, patience, now));
        if chosen.is_none() && (is_copy_on_its_way || state.may_catch_up(since, now)) {
            return None;
        }

        self.data_check.is_done = true;
        state.report_positions(self.term.next().unwrap_or(self.term), now);

        // Cancel the handover if the successor's data is too far behind, no other node can replace
        // it, and this kind of handover may be cancelled.
        if let Err(why) = state.check_successor_data(&successor, max_lag, now)
            && chosen.is_none()
            && stop.may_be_called_off(state)
        {
            // The successor's data was recent enough when the handover began, and fell behind only
            // while this master was stopping. Report that as `FellBehind` instead of `DataBehind`.
            let why = if let HandoverRefusal::DataBehind { master, target } = why {
                HandoverRefusal::FellBehind { master, target }
            } else {
                why
            };
            return Some(self.call_off(state, stop, why, now));
        }

        // If `chosen` is `None`, the master releases its term without naming a successor.
        self.planned_stop.as_mut()?.successor = chosen;
        None
    }
}
