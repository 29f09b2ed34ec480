//! Plans the handovers that a master starts on its own: because it is on standby, its disk rejects
//! writes, a workload is failing, or a failback to the preferred node is due.
//!
//! `Master::consider_move` makes the decision. The cases, in their order of precedence:
//!
//! | cause | needs automatic failover | waits for the backoff after a cancelled handover |
//! |---|---|---|
//! | this node is on standby | no, because an operator has asked for the move | yes |
//! | its disk rejects writes | yes | no |
//! | a workload is failing | yes | yes, with the exceptions of `Master::earliest_repair` |
//!
//! A failback also needs automatic failover, and has a delay of its own (`failback::pending`).

use core::time::Duration;

use super::Master;
use crate::data::effects::StopReason;
use crate::data::fitness::{Fitness, Unfitness};
use crate::data::outlook::NextStep;
use crate::data::types::{Moment, NodeId};
use crate::roles::handover::Plan;
use crate::state::node_state::NodeState;
use crate::state::selection::failback;
use crate::state::selection::placement::{self, Placement, Prospect};

/// How long a master on standby waits after a successor was refused for its data. Only new samples
/// show whether a copy keeps up, and other moves wait while they are taken (R308).
const STANDBY_RETRY: Duration = Duration::from_secs(10);

impl Master {
    /// Handles a change in this master's ability to run the services. Most changes can wait for the
    /// next heartbeat, but two are handled and reported to the peers at once:
    ///
    /// - A service has crashed. It might be restarted before the next heartbeat, and the crash
    ///   would go unnoticed.
    /// - The service runner was told to exit. The runner then stops the services without waiting
    ///   for a handover (R178).
    pub(crate) fn on_fitness(&mut self, state: &mut NodeState, old: &Fitness, now: Moment) {
        let has_changed = old.unfitness != state.fitness.unfitness;
        if has_changed {
            self.has_begun_to_leave = state.fitness.unfitness == Some(Unfitness::Leaving);
        }

        if !self.is_undecided() {
            return;
        }

        // Consider a handover at once if the service runner is exiting, or if a service's failure
        // has just disqualified this node as master. If a service has gone down without
        // disqualifying the node, only inform the peers.
        let has_crashed = state.fitness.services.values().any(|it| it.has_failed_run);
        if has_changed && (self.has_begun_to_leave || has_crashed) {
            state.watch_outages(now);
            self.consider_move(state, now);
            self.heartbeat_all_peers(state, now);
        } else if state.safety.activity.is_acting() && has_service_gone_down(old, &state.fitness) {
            self.heartbeat_all_peers(state, now);
        }
    }

    /// Plans a handover if this master should give up its term and no handover is under way.
    pub(super) fn consider_move(&mut self, state: &mut NodeState, now: Moment) {
        // Only a master that runs its services, and has no uncommitted edit of cluster.yaml, may
        // begin a handover.
        if !self.is_undecided() || !state.safety.activity.is_acting() || !self.is_settled() {
            return;
        }

        if let Some(reason) = self.reason_to_yield(state, now) {
            self.plan = Some(Plan::unasked(None, reason, now));
            return;
        }

        state.placement.next_step = None;
        match self.placement(state, now) {
            // This node remains master. If a service is down, record what the master plans to do
            // about it, so that it can be reported.
            Placement::Stay(next) => {
                state.placement.next_step = state.is_any_service_down().then_some(next);
            }
            Placement::Failback(to) => {
                let plan = Plan::unasked(Some(to), StopReason::Failback, now);
                if !plan.yields_to_job(state) {
                    self.plan = Some(plan);
                }
            }
            Placement::Move(choices) => {
                // The reason names the runner's present state. `has_begun_to_leave` is narrower: it
                // is false if the runner was already leaving when this node was elected.
                let is_leaving = state.fitness.unfitness == Some(Unfitness::Leaving);
                let reason =
                    if is_leaving { StopReason::RunnerLeaving } else { StopReason::Unhealthy };
                // `Retry` is a move to a node where the service has already failed. That is not
                // worth killing a job for. So if no job is running yet, set `assumes_no_job`, which
                // drops the plan as soon as one starts (R200).
                let has_retry =
                    choices.iter().any(|it| matches!(it.prospect, Prospect::Retry { .. }));
                self.plan = Some(Plan {
                    choices: Some(choices),
                    assumes_no_job: has_retry && !state.runs_job,
                    ..Plan::unasked(None, reason, now)
                });
            }
        }
    }

    /// Returns whether the master has neither planned a handover nor begun to stop.
    fn is_undecided(&self) -> bool {
        self.planned_stop.is_none() && self.plan.is_none()
    }

    /// Returns why this master should hand over although no workload is failing. Returns `None` if
    /// there is no such reason, or no suitable successor.
    ///
    /// There are two such reasons:
    ///
    /// - The master is on standby (R69).
    /// - Its disk rejects writes, so it could not store its vote in a later election. If the disks
    ///   of all other nodes reject writes too, there is no successor. The master then carries on,
    ///   which it can do because heartbeats need no disk (R4).
    fn reason_to_yield(&self, state: &NodeState, now: Moment) -> Option<StopReason> {
        let may_retry = self.data_refused_at.is_none_or(|at| now.waited_since(at) >= STANDBY_RETRY);
        let reason = if state.is_on_standby() && state.backoff_left(now).is_zero() && may_retry {
            StopReason::Standby
        } else if !state.is_storage_writable() && state.moves_by_itself() {
            StopReason::StorageFailed
        } else {
            return None;
        };

        if !now.has_surely_reached(self.shortest_term_end(state)) {
            return None;
        }
        let has_successor = self.handover_check(state, now).best().is_some();
        has_successor.then_some(reason)
    }

    /// Decides whether mastership moves because of a failing workload or a failback.
    fn placement(&self, state: &NodeState, now: Moment) -> Placement {
        let failback = self.due_failback(state, now);
        // There is nothing to decide if only operators may move mastership, or if this master is
        // fit and no failback is due.
        if !state.moves_by_itself() || (state.fitness.is_fit() && failback.is_none()) {
            return Placement::Stay(NextStep::Stay);
        }

        let candidates = self.handover_check(state, now).available();
        let mut facts = state.facts(candidates, self.earliest_repair(state), now);
        facts.failback = failback;
        placement::decide(&facts)
    }

    /// Returns a preferred node whose failback delay has expired and that could take over now.
    fn due_failback(&self, state: &NodeState, now: Moment) -> Option<NodeId> {
        let check = self.handover_check(state, now);
        let due =
            failback::pending(state, now).into_iter().filter(|pending| pending.left.is_zero());
        due.map(|pending| pending.to).find(|id| check.check(id).is_ok())
    }

    /// Returns the earliest time at which this master may hand over because of a failing workload.
    ///
    /// A cancelled handover has stopped the services in vain, so the next one has to wait for a
    /// backoff (R85). The backoff is skipped in three cases:
    ///
    /// - This master cannot work at all (`Broken`), and the cancelled handover was not itself
    ///   caused by a fault (R182).
    /// - The services have already stopped (`is_undone`).
    /// - The service runner is exiting, and so stops the services anyway.
    fn earliest_repair(&self, state: &NodeState) -> Moment {
        let is_broken = state.fitness.unfitness == Some(Unfitness::Broken);
        let is_new_fault = is_broken && !state.was_fault_called_off;
        let has_backoff = !is_new_fault && !state.is_undone() && !self.has_begun_to_leave;

        match state.backoff_end() {
            Some(end) if has_backoff => end.latest(self.shortest_term_end(state)),
            Some(_) | None => self.shortest_term_end(state),
        }
    }

    /// Returns the earliest time at which this master may hand over on its own initiative.
    ///
    /// A new master keeps its role for at least twice `dead_after`, unless its service runner is
    /// exiting. An unhealthy master waits too. It was elected only because the other nodes were
    /// absent or had failed, so an immediate handover would not help.
    fn shortest_term_end(&self, state: &NodeState) -> Moment {
        if self.has_begun_to_leave {
            self.won_at
        } else {
            self.won_at.after(state.dead_after() * 2)
        }
    }
}

/// Returns whether some service is down in `new`, but was not down in `old`.
fn has_service_gone_down(old: &Fitness, new: &Fitness) -> bool {
    let mut down = new.services.iter().filter(|(_, it)| it.is_down);
    down.any(|(name, _)| old.services.get(name).is_none_or(|it| !it.is_down))
}
