//! The last comparison of data positions in a handover (R97).
//!
//! A master writes until its programs are dead, so what was compared before says nothing about the
//! last writes. The release waits for new samples, and for the successor to catch up.

use alloc::vec::Vec;

use super::{Master, PlannedStop};
use crate::data::message::HandoverRefusal;
use crate::data::types::Moment;
use crate::mutant::Rule;
use crate::roles::handover::{self, Plan};
use crate::roles::transition::Transition;
use crate::state::activity::Activity;
use crate::state::node_state::NodeState;

/// The progress of the comparison.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct DataCheck {
    /// Whether no other node may take the successor's place.
    is_named: bool,
    stopped_at: Option<Moment>,
    pub(super) is_done: bool,
}

impl DataCheck {
    pub(crate) fn of(plan: &Plan) -> Self {
        Self { is_named: plan.to.is_some(), stopped_at: None, is_done: plan.is_forced }
    }
}

impl Master {
    /// Once everything has stopped: confirms the successor, replaces it, or calls the handover off.
    pub(super) fn check_data(&mut self, voter: &mut NodeState, now: Moment) -> Option<Transition> {
        let stop = self.planned_stop.clone()?;
        let PlannedStop { reason, successor, .. } = stop.clone();
        let max_lag = handover::lag_limit(voter, &reason);
        let matters = self.has_acted
            && (max_lag.is_some() || voter.elects_by_data())
            && !stop.is_for_next_term(voter);
        if !matters || !voter.keeps(Rule::SampleAfterStop) {
            self.data_check.is_done = true;
        }
        if self.data_check.is_done || voter.activity != Activity::Idle {
            return None;
        }
        let since = *self.data_check.stopped_at.get_or_insert(now);
        voter.survey(since, now);
        if !voter.is_surveyed(since, now) {
            return None;
        }
        // Without a successor the samples still give the voters this node's final position.
        let Some(successor) = successor else {
            self.data_check.is_done = true;
            return None;
        };
        let mut successors = Vec::new();
        if !self.data_check.is_named && voter.sampler.has_command {
            successors = self.handover_check(voter, now).successors(stop.choices.as_deref(), None);
        }
        successors.push(successor.clone());
        let chosen =
            successors.into_iter().find(|id| voter.check_successor_data(id, max_lag, now).is_ok());
        if chosen.is_none() && voter.may_catch_up(since, now) {
            return None;
        }
        self.data_check.is_done = true;
        voter.report_positions(self.term.next().unwrap_or(self.term), now);
        if let Err(why) = voter.check_successor_data(&successor, max_lag, now)
            && chosen.is_none()
            && stop.may_be_called_off(voter)
        {
            let why = if let HandoverRefusal::DataBehind { master, target } = why {
                HandoverRefusal::FellBehind { master, target }
            } else {
                why
            };
            return Some(self.call_off(voter, stop, why, now));
        }
        self.planned_stop.as_mut()?.successor = chosen;
        None
    }
}
