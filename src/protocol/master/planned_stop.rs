//! The planned end of a mastership: how long stopping may take, to whom mastership is handed over,
//! when it is released or kept, and which reasons the master itself has for ending it.
//!
//! ```text
//! acting ──► stopping, lease renewed (R83) ──► stopped ──► released
//!               │ lease in danger                 │ not undone (R85), or no successor left (R86)
//!               ▼                                 ▼
//!            killed in time (R31)              called off: stands for the next term
//! ```

use alloc::vec::Vec;
use core::time::Duration;

use super::Master;
use crate::activity::Activity;
use crate::edit_tracker::EditOrigin;
use crate::effects::{ActivityOrder, Event, StopLimit, StopReason};
use crate::failback;
use crate::fitness::Unfitness;
use crate::handover::Plan;
use crate::message::{HandoverRefusal, HandoverReply, Message, Release};
use crate::mutant::Rule;
use crate::node_state::NodeState;
use crate::outlook::PendingFailback;
use crate::transition::{StandDelay, Transition};
use crate::types::{Moment, NodeId};

/// How long an end for a fault waits for programs and jobs, unless `timing.stop` is longer.
const FAULT_STOP_MAX: Duration = Duration::from_secs(5);

/// The decision to end this mastership, while its programs are stopping (R37).
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct PlannedStop {
    pub(super) reason: StopReason,
    kind: EndKind,
    pub(super) successor: Option<NodeId>,
    /// Whether no other successor will do.
    is_named: bool,
    /// Whether an operator wants this successor in any case.
    is_forced: bool,
    /// Who is told if it is called off.
    asker: Option<EditOrigin>,
    began: Moment,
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
    /// The same, but a service is down meanwhile: jobs get `FAULT_STOP_MAX` at most (R178).
    Outage,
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
        let kind = match voter.fitness.unfitness {
            None | Some(Unfitness::Leaving) => Self::Optional,
            Some(Unfitness::Starting | Unfitness::Failing { .. }) => Self::Outage,
            Some(Unfitness::Broken) => Self::Fault,
        };
        if voter.keeps(Rule::UnfitEndIsPlanned) { kind } else { Self::Fault }
    }

    fn is_optional(self) -> bool {
        matches!(self, Self::Optional | Self::Outage)
    }
}

impl PlannedStop {
    fn new(plan: Plan, successor: Option<NodeId>, voter: &NodeState, now: Moment) -> Self {
        let Plan { to, reason, is_forced, asker, .. } = plan;
        let (is_named, began) = (to.is_some(), now);
        let (stopped_at, drained_until) = (None, None);
        Self {
            kind: EndKind::of(&reason, voter),
            reason,
            successor,
            is_named,
            is_forced,
            asker,
            began,
            stopped_at,
            drained_until,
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
        self.kind.is_optional() && voter.is_able()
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

    /// What is killed before its own time is over, and when.
    fn limit(&self, voter: &NodeState) -> Option<StopLimit> {
        let at = self.began.after(FAULT_STOP_MAX.max(voter.timing().stop()));
        let limit = match self.kind {
            EndKind::Outage => StopLimit::Jobs(at),
            EndKind::Fault => StopLimit::All(at),
            EndKind::Optional | EndKind::Shutdown | EndKind::NextTerm | EndKind::Emergency => {
                return None;
            }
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
        voter.count_move(next, &plan.reason, now);
        voter.has_given_up |= plan.reason.is_giving_up();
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
        let may_move = may_move && !voter.keeps_term_unreleased();
        if may_move { self.handover_check(voter, now).last_resort() } else { None }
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
        (!is_slow).then(|| self.stand_again(now))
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
        self.planned_stop.as_mut()?.was_overdue |= voter.activity.is_overdue();
        let is_dead = voter.activity == Activity::Idle && self.data_check.is_done;
        let is_dead = is_dead || !voter.keeps(Rule::StopBeforeRelease);
        self.planned_stop.as_mut().filter(|_| is_dead)?.stopped_at.get_or_insert(now);
        if self.awaits_record(voter, now) {
            return None;
        }
        self.lease_renewal.is_releasing =
            self.awaits_attachment(voter, now) && voter.keeps(Rule::AttachmentArrives);
        let stop = self.planned_stop.take_if(|_| !self.lease_renewal.is_releasing)?;
        if voter.keeps_term_unreleased() {
            return Some(Transition::Follow(StandDelay::from(now)));
        }
        if stop.is_for_next_term(voter) {
            return Some(self.stand_again(now));
        }
        let may_call_off = stop.may_be_called_off(voter);
        let successor = self.successor_now(voter, &stop, now);
        let is_safe = |successor: &NodeId| {
            let is_covered = voter.is_undone() || voter.is_fenced_by(successor) || stop.is_forced;
            is_covered || !voter.keeps(Rule::CallOffNotUndone)
        };
        Some(match successor {
            None if may_call_off => self.call_off(voter, stop, HandoverRefusal::SuccessorLost, now),
            Some(id) if (may_call_off || stop.leaves_service_behind(voter)) && !is_safe(&id) => {
                self.call_off(voter, stop, HandoverRefusal::NotUndone, now)
            }
            successor => self.release(voter, successor, now),
        })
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
        self.planned_stop.as_ref().filter(|stop| stop.has_attached).is_some_and(|stop| {
            let has_arrived = stop.successor.iter().all(|id| self.replication.is_held_by(id));
            let waited = now.waited_since(stop.stopped_at.unwrap_or(now));
            !has_arrived && waited < voter.timing().reply_time() * 2
        })
    }

    /// The successor after the stop. If that took longer than a reply does, the replies on which
    /// the choice was based are outdated, and it is made again (R86). Without heartbeats
    /// there are no newer replies, and the choice stands.
    fn successor_now(&self, voter: &NodeState, stop: &PlannedStop, now: Moment) -> Option<NodeId> {
        let took = stop.stopped_at.unwrap_or(now).waited_since(stop.began);
        let is_outdated = took > voter.timing().reply_time() && voter.keeps(Rule::SuccessorRecheck);
        let handover_check = self.handover_check(voter, now);
        // A service that failed here may count as sound once it has stopped.
        let is_ready = |id: &NodeId| {
            let failing = voter.peers.get(id).and_then(|peer| peer.presence.failing_services());
            let verdict = handover_check.check_within(id, None);
            let was_fitter = stop.reason.is_unfitness() && failing.is_some();
            let is_excused = was_fitter || stop.is_named && voter.may_retry_on(id);
            verdict.is_ok() || verdict == Err(HandoverRefusal::Unhealthy) && is_excused
        };
        match &stop.successor {
            chosen if !is_outdated || stop.was_overdue => chosen.clone(),
            Some(chosen) if is_ready(chosen) => Some(chosen.clone()),
            _ if voter.is_leaving => handover_check.last_resort(),
            _ if !stop.kind.is_optional() => self.last_resort(voter, &stop.reason, now),
            _ if stop.is_named => None,
            _ => handover_check.best(),
        }
    }

    /// Keeps mastership here, in the next term. Nothing is released, so no other node can stand.
    pub(super) fn call_off(
        &self,
        voter: &mut NodeState,
        stop: PlannedStop,
        why: HandoverRefusal,
        now: Moment,
    ) -> Transition {
        (voter.hold_off, voter.was_fault_called_off) = (None, stop.kind == EndKind::Fault);
        if why == HandoverRefusal::NotUndone {
            // A service reports its own failed `stop`, and the end of that failure.
            voter.has_failed_to_undo = voter.fitness.services.values().all(|it| !it.awaits_stop);
            if !stop.reason.moves_by_hand() {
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
        voter.record_release(&me, released, now);
        (voter.handover_backoff, voter.has_failed_to_undo) = (None, false);
        // The successor goes first (R40).
        let voters = u32::try_from(voter.members().voters().count()).unwrap_or(u32::MAX);
        let pause = voter.timing().stagger().saturating_mul(voters.saturating_add(1));
        let head_start = voter.timing().head_start();
        Transition::Follow(StandDelay::from(now.after(pause).after(head_start)))
    }

    /// A service runner that was told to exit does not wait for the master, so its services are down
    /// until the handover. That is planned at once (R178).
    pub(crate) fn on_fitness_change(&mut self, voter: &mut NodeState, now: Moment) {
        self.has_begun_to_leave = voter.fitness.unfitness == Some(Unfitness::Leaving);
        if self.has_begun_to_leave && self.planned_stop.is_none() && self.plan.is_none() {
            self.plan = self.consider_fitness(voter, now);
            self.heartbeat_all_peers(voter, now);
        }
    }

    /// Plans a handover if this node should not lead, and another can take over: because it is on
    /// standby, or because the other is fitter (R69, R176). The same applies if its disk refuses
    /// writes, because the next election needs its vote. Heartbeats need no disk, so a master
    /// continues if no other node can write either (R4).
    pub(super) fn consider_fitness(&self, voter: &NodeState, now: Moment) -> Option<Plan> {
        let may_move = voter.moves_by_itself();
        let is_paused = !voter.backoff_left(now).is_zero();
        // The pause after a call-off spares running services a useless stop. It saves nothing once
        // they have stopped, or if their runner stops them anyway.
        let may_be_called_off_again = (EndKind::of_unfit(voter).is_optional()
            || voter.was_fault_called_off)
            && !voter.is_undone()
            && !self.has_begun_to_leave;
        let reason = if voter.is_on_standby() && !is_paused {
            StopReason::Standby
        } else if !voter.is_storage_writable() && may_move {
            StopReason::StorageFailed
        } else if !may_move || is_paused && may_be_called_off_again {
            return None;
        } else if *voter.fitness.unfitness.as_ref()? == Unfitness::Leaving {
            StopReason::RunnerLeaving
        } else {
            StopReason::Unhealthy
        };
        // If an unfit node has just won, it was the last one left, or the attempts of the others
        // failed.
        let is_new =
            now.waited_since(self.won_at) < voter.dead_after() * 2 && !self.has_begun_to_leave;
        if is_new || !voter.activity.is_acting() || !self.is_settled() {
            return None;
        }
        self.handover_check(voter, now).best_for(&reason).map(|_| Plan::unasked(None, reason, now))
    }

    /// Plans a handover to a better node that has been able to lead for long enough (R41), once it
    /// can take over and no job runs (R180).
    pub(super) fn consider_failback(&self, voter: &NodeState, now: Moment) -> Option<Plan> {
        if !voter.activity.is_acting() || !self.is_settled() {
            return None;
        }
        let is_next = |one: &PendingFailback| {
            one.left.is_zero() && self.handover_check(voter, now).check(&one.to).is_ok()
        };
        let next = failback::pending(voter, now).into_iter().find(is_next);
        let plan = next.map(|one| Plan::unasked(Some(one.to), StopReason::Failback, now));
        plan.filter(|plan| !plan.yields_to_job(voter))
    }
}
