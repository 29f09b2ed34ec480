//! The planned end of a mastership: how long stopping may take, to whom mastership is handed over,
//! and when it is released or kept.
//!
//! ```text
//! acting ──► stopping, lease renewed (R83) ──► stopped ──► released
//!               │ lease in danger                 │ not undone (R85), or no successor left (R86)
//!               ▼                                 ▼
//!            killed in time (R31)              called off: stands for the next term
//! ```

use alloc::vec::Vec;

use super::Master;
use crate::data::effects::{ActivityOrder, Event, StopLimit, StopReason};
use crate::data::fitness::Unfitness;
use crate::data::message::{HandoverRefusal, HandoverReply, Message, Release};
use crate::data::timing::FAULT_STOP_MAX;
use crate::data::types::{Moment, NodeId};
use crate::mutant::Rule;
use crate::roles::edit_tracker::EditOrigin;
use crate::roles::handover::{HandoverCheck, Plan};
use crate::roles::transition::{StandDelay, Transition};
use crate::state::activity::Activity;
use crate::state::node_state::NodeState;
use crate::state::selection::placement::Choice;

/// The decision to end this mastership, while its programs are stopping (R37).
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct PlannedStop {
    pub(super) reason: StopReason,
    kind: EndKind,
    pub(super) successor: Option<NodeId>,
    /// Whether no other successor will do.
    is_named: bool,
    /// The nodes that the placement has chosen, if it has.
    pub(super) choices: Option<Vec<Choice>>,
    /// Whether an operator wants this successor in any case.
    is_forced: bool,
    /// Who is told if it is called off.
    asker: Option<EditOrigin>,
    began: Moment,
    /// Since when a service has been down. From then on, jobs get `FAULT_STOP_MAX` at most (R178).
    down_since: Option<Moment>,
    /// When everything was confirmed dead.
    stopped_at: Option<Moment>,
    /// The kill deadline of the last `Drain` order, if programs and hooks get their own time.
    drained_until: Option<Moment>,
    /// Whether an attachment was accepted meanwhile (N9).
    pub(super) has_attached: bool,
    /// Whether it took so long that heartbeats were held back.
    was_overdue: bool,
}

/// What the reason for an end allows.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
enum EndKind {
    /// Mastership moves by choice: stopping takes its time, and the end can be called off.
    Optional,
    /// The daemon shuts down: stopping takes its time.
    Shutdown,
    /// This node continues in a later term: stopping takes its time, and nothing is released.
    NextTerm,
    /// This node cannot do the work: only services and hooks get more than `FAULT_STOP_MAX`.
    Fault,
    /// Nothing supervises what acts, or another master may act: stopping takes `timing.stop`.
    Emergency,
}

impl EndKind {
    fn of(reason: &StopReason, voter: &NodeState) -> Self {
        match reason {
            StopReason::Unhealthy | StopReason::RunnerLeaving => Self::of_unfit(voter),
            StopReason::TransferAsked
            | StopReason::StepDownAsked
            | StopReason::Failback
            | StopReason::HolderLeads
            | StopReason::Standby => Self::Optional,
            StopReason::Leaving | StopReason::VotersLeaving => Self::Shutdown,
            StopReason::Suspended | StopReason::HigherTerm { .. } => Self::NextTerm,
            StopReason::StorageFailed
            | StopReason::StalledStorage
            | StopReason::HookFailed
            | StopReason::ProgramFailed => Self::Fault,
            StopReason::GuardLost
            | StopReason::Withdrawn
            | StopReason::ActivityEnded
            | StopReason::LeaseRanOut
            | StopReason::NeverActivated
            | StopReason::Superseded { .. } => Self::Emergency,
        }
    }

    /// Only a node that is broken as a whole has a fault (R178).
    fn of_unfit(voter: &NodeState) -> Self {
        let is_broken = voter.fitness.unfitness == Some(Unfitness::Broken);
        if is_broken || !voter.keeps(Rule::UnfitEndIsPlanned) {
            Self::Fault
        } else {
            Self::Optional
        }
    }
}

impl PlannedStop {
    fn new(plan: Plan, successor: Option<NodeId>, voter: &NodeState, now: Moment) -> Self {
        let Plan { to, choices, reason, is_forced, asker, .. } = plan;
        Self {
            kind: EndKind::of(&reason, voter),
            reason,
            successor,
            is_named: to.is_some(),
            choices,
            is_forced,
            asker,
            began: now,
            down_since: None,
            stopped_at: None,
            drained_until: None,
            has_attached: false,
            was_overdue: false,
        }
    }

    /// Whether programs and hooks get their own time, under a lease that is renewed (R83).
    pub(super) fn is_draining(&self) -> bool {
        self.drained_until.is_some()
    }

    pub(super) fn has_successor(&self) -> bool {
        self.successor.is_some()
    }

    /// Whether this node stands again afterwards, and releases nothing.
    pub(super) fn is_for_next_term(&self, voter: &NodeState) -> bool {
        self.kind == EndKind::NextTerm && !voter.is_leaving
    }

    pub(super) fn may_be_called_off(&self, voter: &NodeState) -> bool {
        self.kind == EndKind::Optional && voter.is_able()
    }

    /// Whether an end for a fault would leave something on this node, which could go on leading. A
    /// disk that hangs would not let it win the next term (R182).
    fn leaves_service_behind(&self, voter: &NodeState) -> bool {
        self.kind == EndKind::Fault
            && self.reason != StopReason::StalledStorage
            && voter.is_able()
            && (voter.undo.state.failed_term().is_some()
                || voter.fitness.services.values().any(|service| service.awaits_stop))
            && voter.keeps(Rule::FaultKeepsService)
    }

    /// Whether this node has cleaned up, `successor` will fence it, or an operator insists (R85).
    fn may_release_to(&self, successor: &NodeId, voter: &NodeState) -> bool {
        let is_covered = voter.is_undone() || voter.is_fenced_by(successor) || self.is_forced;
        is_covered || !voter.keeps(Rule::CallOffNotUndone)
    }

    /// Whether the `chosen` successor can still take over. Its failures do not count if the
    /// placement or an operator has chosen it despite them (R177).
    fn is_still_ready(&self, chosen: &NodeId, check: &HandoverCheck<'_>) -> bool {
        let is_retry = self.is_named && check.voter.may_retry_on(chosen);
        if self.choices.is_some() || is_retry {
            check.check_apart_from_failures(chosen, None).is_ok()
        } else {
            check.check_within(chosen, None).is_ok()
        }
    }

    /// What is killed before its own time is over, and when.
    fn limit(&self, voter: &NodeState) -> Option<StopLimit> {
        let time = FAULT_STOP_MAX.max(voter.timing().stop());
        let limit = if self.kind == EndKind::Fault {
            StopLimit::All(self.began.after(time))
        } else {
            StopLimit::Jobs(self.down_since?.after(time))
        };
        if voter.keeps(Rule::FaultEndsSoon) { Some(limit) } else { None }
    }

    /// Whether anything that acts needs more time than `timing.stop`, and may have it.
    fn is_slow(&self, voter: &NodeState) -> bool {
        voter.activity.is_acting()
            && voter.stop_time > voter.timing().stop()
            && self.kind != EndKind::Emergency
            && voter.keeps(Rule::PlannedEndWaits)
    }
}

impl Master {
    /// Ends this mastership by `plan`, in favour of `successor` if there is one (R37). This node
    /// never acts in this term again (R32).
    pub(crate) fn hand_over(
        &mut self,
        voter: &mut NodeState,
        plan: Plan,
        successor: Option<NodeId>,
        now: Moment,
    ) {
        voter.event(Event::HandoverBegun { to: successor.clone(), reason: plan.reason.clone() });
        let next = self.term.next().unwrap_or(self.term);
        if plan.reason.moves_by_hand() {
            voter.note_move(next, now);
        }
        voter.count_failback(next, &plan.reason);
        if let Some(successor) = &successor
            && plan.reason.is_repair()
        {
            voter.begin_attempt(successor.clone(), now);
        }
        voter.has_given_up |= voter.may_programs_fail(now);
        self.is_forced = plan.is_forced;
        let stop = PlannedStop::new(plan, successor, voter, now);
        self.begin_to_stop(voter, stop, now);
    }

    /// Ends this mastership, in favour of the best successor if there is one. If mastership moves
    /// by hand only, a fault does not move it: this node alone becomes master again, as soon as it
    /// can.
    pub(crate) fn leave(&mut self, voter: &mut NodeState, reason: StopReason, now: Moment) {
        let successor = self.last_resort(voter, &reason, now);
        self.hand_over(voter, Plan::unasked(None, reason, now), successor, now);
    }

    fn last_resort(&self, voter: &NodeState, reason: &StopReason, now: Moment) -> Option<NodeId> {
        let may_move = *reason == StopReason::Leaving || voter.moves_by_itself();
        if !may_move || voter.keeps_term_unreleased() {
            return None;
        }
        self.handover_check(voter, now).last_resort()
    }

    /// Stops, to stand for a later term. The promises to this node keep the others from standing.
    /// None if stopping takes so long that they have to be renewed meanwhile.
    pub(super) fn stop_for_next_term(
        &mut self,
        voter: &mut NodeState,
        reason: StopReason,
        now: Moment,
    ) -> Option<Transition> {
        let stop = PlannedStop::new(Plan::unasked(None, reason, now), None, voter, now);
        let is_slow = stop.is_slow(voter);
        self.begin_to_stop(voter, stop, now);
        if is_slow { None } else { Some(self.stand_again(now)) }
    }

    pub(super) fn stand_again(&self, now: Moment) -> Transition {
        let failed_elections = self.election_win.failed_elections;
        Transition::Follow(StandDelay { floor: now, failed_elections, is_eager: true })
    }

    fn begin_to_stop(&mut self, voter: &mut NodeState, mut stop: PlannedStop, now: Moment) {
        if stop.is_slow(voter) {
            stop.drained_until = Some(Moment::default());
            voter.begin_to_drain(stop.reason.clone(), now);
        } else {
            let kill = self.lease_renewal.stop_limit(voter, now);
            voter.stop_acting(stop.reason.clone(), kill, now);
        }
        self.planned_stop = Some(stop);
        self.drain(voter, now);
    }

    /// Lets what is stopping go on for as long as the lease and its own limits allow (R83).
    pub(super) fn drain(&mut self, voter: &mut NodeState, now: Moment) {
        let Activity::Stopping { term, is_overdue: false, .. } = voter.activity else { return };
        let Some(stop) = &mut self.planned_stop else { return };
        let Some(ordered) = stop.drained_until else { return };
        if voter.is_any_service_down() {
            stop.down_since.get_or_insert(now);
        }
        let limit = stop.limit(voter);
        // The holders apply the limit, and report the time that remains of theirs.
        let needed = stop.began.after(voter.stop_time.max(voter.timing().stop()));
        let kill = if voter.keeps(Rule::DrainWithinLease) {
            self.lease_renewal.last_kill(voter, now)
        } else {
            needed
        };
        voter.activity =
            Activity::Stopping { term, kill: kill.earliest(needed), is_overdue: false };
        if kill != ordered {
            stop.drained_until = Some(kill);
            voter.effects.orders.push(ActivityOrder::Drain { term, kill, limit });
        }
    }

    /// Completes a planned end once everything that acted is dead. None until then.
    pub(super) fn finish(&mut self, voter: &mut NodeState, now: Moment) -> Option<Transition> {
        let stop = self.planned_stop.as_mut()?;
        stop.was_overdue |= voter.activity.is_overdue();
        let is_dead = voter.activity == Activity::Idle && self.data_check.is_done;
        if !is_dead && voter.keeps(Rule::StopBeforeRelease) {
            return None;
        }
        stop.stopped_at.get_or_insert(now);
        if self.awaits_record(voter, now) {
            return None;
        }
        self.lease_renewal.is_releasing =
            self.awaits_attachment(voter, now) && voter.keeps(Rule::AttachmentArrives);
        if self.lease_renewal.is_releasing {
            return None;
        }
        let stop = self.planned_stop.take()?;
        Some(self.end_term(voter, stop, now))
    }

    /// Everything has stopped: releases the term, or keeps mastership on this node.
    fn end_term(&mut self, voter: &mut NodeState, stop: PlannedStop, now: Moment) -> Transition {
        if voter.keeps_term_unreleased() {
            return Transition::Follow(StandDelay::from(now));
        }
        if stop.is_for_next_term(voter) {
            return self.stand_again(now);
        }
        let may_call_off = stop.may_be_called_off(voter);
        let Some(successor) = self.successor_now(voter, &stop, now) else {
            if may_call_off {
                return self.call_off(voter, stop, HandoverRefusal::SuccessorLost, now);
            }
            return self.release(voter, None, now);
        };
        let may_stay = may_call_off || stop.leaves_service_behind(voter);
        if may_stay && !stop.may_release_to(&successor, voter) {
            return self.call_off(voter, stop, HandoverRefusal::NotUndone, now);
        }
        self.release(voter, Some(successor), now)
    }

    /// Whether the daemon has yet to commit the end of this term, and there is time for it (R169).
    pub(crate) fn awaits_record(&self, voter: &NodeState, now: Moment) -> bool {
        let stopped_at = self.planned_stop.as_ref().and_then(|stop| stop.stopped_at);
        stopped_at.is_some_and(|at| now.waited_since(at) < voter.dead_after() / 2)
            && voter.must_record_end(self.term, now)
            && voter.is_storage_writable()
            && voter.hears_majority(now)
    }

    /// Whether the last attachment is still on its way: the successor cannot win without it.
    fn awaits_attachment(&self, voter: &NodeState, now: Moment) -> bool {
        let Some(stop) = &self.planned_stop else { return false };
        let Some(successor) = &stop.successor else { return false };
        if !stop.has_attached || self.replication.is_held_by(successor) {
            return false;
        }
        let waited = now.waited_since(stop.stopped_at.unwrap_or(now));
        waited < voter.timing().reply_time() * 2
    }

    /// The successor after the stop. If that took longer than a reply does, the replies on which
    /// the choice was based are outdated, and it is made again (R86). Without heartbeats
    /// there are no newer replies, and the choice stands.
    fn successor_now(&self, voter: &NodeState, stop: &PlannedStop, now: Moment) -> Option<NodeId> {
        let took = stop.stopped_at.unwrap_or(now).waited_since(stop.began);
        let is_outdated = took > voter.timing().reply_time() && voter.keeps(Rule::SuccessorRecheck);
        if !is_outdated || stop.was_overdue {
            return stop.successor.clone();
        }
        let check = self.handover_check(voter, now);
        if let Some(chosen) = &stop.successor
            && stop.is_still_ready(chosen, &check)
        {
            return Some(chosen.clone());
        }
        if voter.is_leaving {
            return check.last_resort();
        }
        if stop.kind != EndKind::Optional {
            return self.last_resort(voter, &stop.reason, now);
        }
        if stop.is_named {
            return None;
        }
        check.successors(stop.choices.as_deref(), voter.lag_limit()).into_iter().next()
    }

    /// Keeps mastership here, in the next term. Nothing is released, so no other node can stand.
    pub(super) fn call_off(
        &self,
        voter: &mut NodeState,
        stop: PlannedStop,
        why: HandoverRefusal,
        now: Moment,
    ) -> Transition {
        voter.hold_off = None;
        voter.was_fault_called_off = stop.kind == EndKind::Fault;
        if why == HandoverRefusal::NotUndone {
            // A service reports its own failed `stop`, and the end of that failure.
            voter.has_failed_to_undo = voter.fitness.services.values().all(|it| !it.awaits_stop);
            if !stop.reason.moves_by_hand() {
                // A failed cleanup is no try of the successor, and has a pause of its own.
                voter.placement.attempt = None;
                voter.back_off(now);
            }
        }
        if let Some(EditOrigin::Peer(asker, nonce)) = stop.asker
            // Earlier releases cannot decode the reason. They see this node lead again.
            && voter.peers.get(&asker).is_some_and(|peer| peer.presence.undo.is_some())
        {
            let reply = HandoverReply { nonce, begun: Err(why.clone()) };
            voter.send(&asker, Message::HandoverReply(reply));
        }
        voter.event(Event::HandoverCalledOff { why });
        self.stand_again(now)
    }

    /// Releases the term for good (R38), and lets the successor stand.
    pub(super) fn release(
        &mut self,
        voter: &mut NodeState,
        successor: Option<NodeId>,
        now: Moment,
    ) -> Transition {
        let is_undone = voter.is_undone();
        let release = Release {
            term: self.term,
            successor: successor.clone(),
            is_undone,
            is_forced: self.is_forced,
        };
        let released = release.released();
        for to in voter.other_voter_names() {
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
        voter.record_release(&me, released, now);
        voter.handover_backoff = None;
        voter.has_failed_to_undo = false;
        // The successor goes first (R40).
        let voters = u32::try_from(voter.members().voters().count()).unwrap_or(u32::MAX);
        let pause = voter.timing().stagger().saturating_mul(voters.saturating_add(1));
        let head_start = voter.timing().head_start();
        Transition::Follow(StandDelay::from(now.after(pause).after(head_start)))
    }
}
