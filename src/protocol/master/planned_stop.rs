//! The planned end of a mastership: to whom it is handed over, when it is released, and which
//! reasons the master itself has for it.

use alloc::vec::Vec;

use super::{Master, PlannedStop};
use crate::protocol::activity::Activity;
use crate::protocol::effects::{Event, StopReason};
use crate::protocol::failback;
use crate::protocol::handover::Plan;
use crate::protocol::message::{Message, Release};
use crate::protocol::mutant::Rule;
use crate::protocol::node_state::NodeState;
use crate::protocol::outlook::PendingFailback;
use crate::protocol::transition::{StandDelay, Transition};
use crate::protocol::types::{Moment, NodeId};

impl Master {
    /// Decides to end this mastership, in favour of `successor` if there is one (R37). The decision
    /// is final (R32).
    pub(crate) fn hand_over(
        &mut self,
        voter: &mut NodeState,
        successor: Option<NodeId>,
        reason: StopReason,
        now: Moment,
    ) {
        voter.event(Event::HandoverBegun { to: successor.clone(), reason: reason.clone() });
        if reason.moves_by_hand() {
            voter.note_move(self.term.next().unwrap_or(self.term), now);
        }
        self.planned_stop = Some(PlannedStop { reason: reason.clone(), successor });
        let kill = self.lease_renewal.stop_limit(voter, now);
        voter.stop_acting(reason, kill, now);
    }

    /// Ends this mastership, in favour of the best successor if there is one. If mastership moves
    /// by hand only, a fault does not move it: this node alone becomes master again, as soon as it
    /// can.
    pub(crate) fn leave(&mut self, voter: &mut NodeState, reason: StopReason, now: Moment) {
        let may_move = reason == StopReason::Leaving || voter.moves_by_itself();
        let may_move = may_move && !voter.keeps_term_unreleased();
        let handover_check = self.handover_check(voter, now);
        let successor = if may_move { handover_check.last_resort() } else { None };
        self.hand_over(voter, successor, reason, now);
    }

    pub(super) fn may_release(&self, voter: &NodeState) -> bool {
        let is_dead = voter.activity == Activity::Idle;
        let is_dead = is_dead && self.data_check.is_done;
        self.planned_stop.is_some() && (is_dead || !voter.keeps(Rule::StopBeforeRelease))
    }

    /// Everything that acted is dead: the term is released for good (R38), and the successor may
    /// stand.
    pub(super) fn release(&mut self, voter: &mut NodeState, now: Moment) -> Transition {
        let Some(PlannedStop { successor, .. }) = self.planned_stop.take() else {
            return Transition::Stay;
        };
        if voter.keeps_term_unreleased() {
            return Transition::Follow(StandDelay::from(now));
        }
        let release = Release { term: self.term, successor: successor.clone() };
        for to in voter.other_voters().map(|m| m.id.clone()).collect::<Vec<_>>() {
            voter.send(&to, Message::Release(release.clone()));
        }
        if let Some(successor) = &successor {
            voter.send(successor, Message::TimeoutNow(release));
        }
        if !voter.keeps(Rule::FinalRelease) {
            self.has_acted = false;
            return Transition::Stay;
        }
        let me = voter.me.clone();
        voter.note_release(&me, self.term);
        // The successor goes first (R40).
        let voters = u32::try_from(voter.members().voters().count()).unwrap_or(u32::MAX);
        let pause = voter.timing().stagger().saturating_mul(voters.saturating_add(1));
        let head_start = voter.timing().head_start();
        Transition::Follow(StandDelay::from(now.after(pause).after(head_start)))
    }

    /// Plans a handover if this node should not lead, and another can take over: because it is on
    /// standby, or because it is unhealthy and the other is not (R69). The same applies if its disk
    /// refuses writes, because the next election needs its vote. Heartbeats need no disk, so a
    /// master continues if no other node can write either (R4).
    pub(super) fn consider_fitness(&self, voter: &NodeState, now: Moment) -> Option<Plan> {
        let may_move = voter.moves_by_itself();
        let reason = if voter.is_on_standby() {
            StopReason::Standby
        } else if !voter.is_storage_writable() && may_move {
            StopReason::StorageFailed
        } else if !voter.fitness.is_healthy && may_move {
            StopReason::Unhealthy
        } else {
            return None;
        };
        // If an unfit node has just won, it was the last one left, or the attempts of the others
        // failed.
        let is_new = now.waited_since(self.won_at) < voter.dead_after() * 2;
        if is_new || !voter.activity.is_acting() || !self.is_settled() {
            return None;
        }
        self.handover_check(voter, now).best().map(|_| Plan::unasked(None, reason, now))
    }

    /// Plans a handover to a better node that has been able to lead for long enough (R41), once it
    /// can take over.
    pub(super) fn consider_failback(&self, voter: &NodeState, now: Moment) -> Option<Plan> {
        if !voter.activity.is_acting() || !self.is_settled() {
            return None;
        }
        let is_next = |one: &PendingFailback| {
            one.left.is_zero() && self.handover_check(voter, now).check(&one.to).is_ok()
        };
        let next = failback::pending(voter, now).into_iter().find(is_next);
        next.map(|one| Plan::unasked(Some(one.to), StopReason::Failback, now))
    }
}
