//! The handovers that a master plans by itself: for a standby, a failing disk, or by the placement.

use super::Master;
use crate::data::effects::StopReason;
use crate::data::fitness::{Fitness, Unfitness};
use crate::data::outlook::NextStep;
use crate::data::types::{Moment, NodeId};
use crate::roles::handover::Plan;
use crate::state::node_state::NodeState;
use crate::state::selection::failback;
use crate::state::selection::placement::{self, Placement, Prospect};

impl Master {
    /// Plans and reports at once: a crashed service may be restarted before the next heartbeat, and
    /// a runner that was told to exit does not wait for the master (R178).
    pub(crate) fn on_fitness(&mut self, voter: &mut NodeState, old: &Fitness, now: Moment) {
        let has_changed = old.unfitness != voter.fitness.unfitness;
        if has_changed {
            self.has_begun_to_leave = voter.fitness.unfitness == Some(Unfitness::Leaving);
        }
        if !self.is_undecided() {
            return;
        }
        let has_crashed = voter.fitness.services.values().any(|it| it.has_failed_run);
        if has_changed && (self.has_begun_to_leave || has_crashed) {
            voter.watch_outages(now);
            self.consider_move(voter, now);
            self.heartbeat_all_peers(voter, now);
        } else if voter.activity.is_acting() && has_service_gone_down(old, &voter.fitness) {
            self.heartbeat_all_peers(voter, now);
        }
    }

    pub(super) fn consider_move(&mut self, voter: &mut NodeState, now: Moment) {
        if !self.is_undecided() || !voter.activity.is_acting() || !self.is_settled() {
            return;
        }
        if let Some(reason) = self.reason_to_yield(voter, now) {
            self.plan = Some(Plan::unasked(None, reason, now));
            return;
        }
        voter.placement.next_step = None;
        match self.placement(voter, now) {
            Placement::Stay(next) => {
                voter.placement.next_step = voter.is_any_service_down().then_some(next);
            }
            Placement::Failback(to) => {
                let plan = Plan::unasked(Some(to), StopReason::Failback, now);
                if !plan.yields_to_job(voter) {
                    self.plan = Some(plan);
                }
            }
            Placement::Move(choices) => {
                let is_leaving = voter.fitness.unfitness == Some(Unfitness::Leaving);
                let reason =
                    if is_leaving { StopReason::RunnerLeaving } else { StopReason::Unhealthy };
                let has_retry =
                    choices.iter().any(|it| matches!(it.prospect, Prospect::Retry { .. }));
                self.plan = Some(Plan {
                    choices: Some(choices),
                    assumes_no_job: has_retry && !voter.runs_job,
                    ..Plan::unasked(None, reason, now)
                });
            }
        }
    }

    fn is_undecided(&self) -> bool {
        self.planned_stop.is_none() && self.plan.is_none()
    }

    /// A master yields to a node that is no worse if it is on standby (R69), or if its disk refuses
    /// writes, because the next election needs its vote. Heartbeats need no disk, so a master
    /// continues if no other node can write either (R4).
    fn reason_to_yield(&self, voter: &NodeState, now: Moment) -> Option<StopReason> {
        let reason = if voter.is_on_standby() && voter.backoff_left(now).is_zero() {
            StopReason::Standby
        } else if !voter.is_storage_writable() && voter.moves_by_itself() {
            StopReason::StorageFailed
        } else {
            return None;
        };
        if !now.has_surely_reached(self.shortest_term_end(voter)) {
            return None;
        }
        let has_successor = self.handover_check(voter, now).best().is_some();
        has_successor.then_some(reason)
    }

    fn placement(&self, voter: &NodeState, now: Moment) -> Placement {
        let failback = self.due_failback(voter, now);
        if !voter.moves_by_itself() || (voter.fitness.is_fit() && failback.is_none()) {
            return Placement::Stay(NextStep::Stay);
        }
        let candidates = self.handover_check(voter, now).available();
        let mut facts = voter.facts(candidates, self.earliest_repair(voter), now);
        facts.failback = failback;
        placement::decide(&facts)
    }

    fn due_failback(&self, voter: &NodeState, now: Moment) -> Option<NodeId> {
        let check = self.handover_check(voter, now);
        let due = failback::pending(voter, now).into_iter().filter(|it| it.left.is_zero());
        due.map(|it| it.to).find(|id| check.check(id).is_ok())
    }

    /// The pause after a call-off spares running services a useless stop (R85). It saves nothing
    /// once they have stopped, or if their runner stops them anyway.
    fn earliest_repair(&self, voter: &NodeState) -> Moment {
        let is_fault = voter.fitness.unfitness == Some(Unfitness::Broken);
        let may_be_called_off_again = (!is_fault || voter.was_fault_called_off)
            && !voter.is_undone()
            && !self.has_begun_to_leave;
        match voter.backoff_end() {
            Some(end) if may_be_called_off_again => end.latest(self.shortest_term_end(voter)),
            Some(_) | None => self.shortest_term_end(voter),
        }
    }

    /// The earliest time at which this master yields by itself. It does not yield at once: an unfit
    /// node wins only if it is the last one left, or if the attempts of the others have failed.
    fn shortest_term_end(&self, voter: &NodeState) -> Moment {
        if self.has_begun_to_leave {
            self.won_at
        } else {
            self.won_at.after(voter.dead_after() * 2)
        }
    }
}

fn has_service_gone_down(old: &Fitness, new: &Fitness) -> bool {
    let mut down = new.services.iter().filter(|(_, it)| it.is_down);
    down.any(|(name, _)| old.services.get(name).is_none_or(|it| !it.is_down))
}
