//! The three reasons for which a master ends its term and at once runs for election again: a voter
//! is in a later term (R17), cluster.yaml demands a higher term, or a maintenance stops all
//! services (R77).
//!
//! `keeps(rule)` is a switch for mutation tests. Read it as `true`.

use super::Master;
use crate::data::effects::{Alarm, StopReason};
use crate::data::types::{Moment, NodeId, Term};
use crate::mutant::Rule;
use crate::roles::transition::Transition;
use crate::state::activity::Activity;
use crate::state::node_state::NodeState;
use crate::state::promise::DISRUPTION_INTERVAL;

impl Master {
    /// Handles a voter that is in a later term than this master (R17). The master steps down,
    /// unless the same voter has recently caused a step-down. In that case the master carries on
    /// without that voter's support.
    pub(super) fn on_later_term(
        &mut self,
        state: &mut NodeState,
        from: &NodeId,
        term: Term,
        now: Moment,
    ) -> Transition {
        // Ignore a term that is implausibly far ahead.
        if state.durable().highest_term().is_jump_to(term) {
            state.alarm(Alarm::TermJump { peer: from.clone(), term }, now);
            return Transition::Stay;
        }

        if self.planned_stop.is_some() || !self.decide_to_step_down_for(state, from, term, now) {
            return Transition::Stay;
        }

        // Nothing runs on this node, so it can run for election again at once.
        if state.safety.activity == Activity::Idle {
            state.safety.disk_state.adopt_term(term);
            return self.stand_again(now);
        }

        // The later term can only be adopted once everything on this node has stopped.
        state.pending_term = Some(term);
        let reason = StopReason::HigherTerm { voter: from.clone(), term };
        self.stop_for_next_term(state, reason, now).unwrap_or(Transition::Stay)
    }

    /// Decides whether this master steps down because the voter `from` is in the later `term`
    /// (R17). If so, the step-down is recorded. If not, an alarm is raised.
    ///
    /// A faulty voter could keep claiming later terms, so that no master would get to start the
    /// services. Each voter may therefore force only one step-down per minute
    /// (`DISRUPTION_INTERVAL`), or one per `dead_after` if this master has not started the services
    /// yet.
    fn decide_to_step_down_for(
        &self,
        state: &mut NodeState,
        from: &NodeId,
        term: Term,
        now: Moment,
    ) -> bool {
        let is_leading = self.has_acted && self.lease_left(state, now).is_some();
        let pause = if is_leading { DISRUPTION_INTERVAL } else { state.dead_after() };
        state.try_admit_disruption(from, term, pause, now) || !state.keeps(Rule::DisruptionLimit)
    }

    /// Ends this mastership if its term is at or below the `term` setting in cluster.yaml. This
    /// node then immediately runs for election in a higher term.
    ///
    /// Services pass the term to external resources as a fencing token, and a resource may accept
    /// only tokens above those it has seen. The setting is the highest term that such a resource
    /// may have seen.
    pub(super) fn move_above_configured_term(
        &mut self,
        state: &mut NodeState,
        now: Moment,
    ) -> Option<Transition> {
        let configured = state.durable().committed.config.term;
        let is_above = self.term > configured || !state.keeps(Rule::TermAboveNamed);
        if is_above || self.planned_stop.is_some() || !self.is_settled() {
            return None;
        }

        let reason = StopReason::HigherTerm { voter: state.me.clone(), term: configured };
        self.stop_for_next_term(state, reason, now)
    }

    /// Ends this mastership if maintenance mode requires all services to stop (R77).
    ///
    /// This node then immediately runs for election again, and in the new term only handles
    /// configuration edits. While its processes are stopping, no other node can take over: the
    /// voters have promised not to vote for anyone else.
    pub(super) fn suspend(&mut self, state: &mut NodeState, now: Moment) -> Option<Transition> {
        let is_due = state.is_suspended() && state.keeps(Rule::SuspendedStays);
        if !is_due || !state.safety.activity.is_acting() || self.planned_stop.is_some() {
            return None;
        }

        self.stop_for_next_term(state, StopReason::Suspended, now)
    }
}
