//! The planned end of a mastership. This module decides how long stopping may take, which node
//! succeeds the master, and whether the master finally releases its term or calls the handover off.
//!
//! ```text
//! acting ──► stopping, lease renewed (R83) ──► stopped ──► released
//!               │ lease about to end              │ cleanup failed (R85),
//!               ▼                                 ▼ or no successor left (R86)
//!            killed in time (R31)              called off: runs for election in the next term
//! ```
//!
//! `hand_over` begins the stop, `drain` keeps its kill deadline within the lease, and `finish` ends
//! the term once all processes are dead. To *release* a term is to notify the voters that they may
//! elect a new master at once.
//!
//! `finish` passes four waits in order:
//!
//! | waits until | state | limit |
//! |---|---|---|
//! | all processes are dead (R37) | `state.safety.activity` | the lease |
//! | the data positions are compared (R97) | `Master::data_check` | see the module `data_check` |
//! | the end of the term is committed (R169) | `awaits_record` | `dead_after / 2` |
//! | the successor has the latest attachment (N9) | `awaits_attachment` | twice `reply_time` |
//!
//! The last two limits both count from `stopped_at`. Then `end_term` applies the first matching
//! row:
//!
//! | condition | result |
//! |---|---|
//! | this node has withdrawn from the cluster (R101) | the lease expires without a release |
//! | `is_for_next_term` | this node runs for election again |
//! | no successor is left (R86) | called off if `may_be_called_off`, else released without one |
//! | not `may_release_to` the successor (R85) | called off if `may_be_called_off` or `leaves_service_behind` |
//! | otherwise | released to the successor |
//!
//! `keeps(rule)` is a switch for mutation tests. Read it as `true`.

use alloc::vec::Vec;

use super::Master;
use crate::data::effects::{ActivityOrder, EndCause, Event, StopLimit, StopReason};
use crate::data::fitness::{Unfitness, sendable};
use crate::data::message::{HandoverRefusal, HandoverReply, Message, Release};
use crate::data::timing::{FAULT_STOP_MAX, UNWRITABLE_STOP_MAX};
use crate::data::types::{Moment, NodeId};
#[cfg(test)]
use crate::mutant;
use crate::mutant::Rule;
use crate::roles::edit_tracker::EditOrigin;
use crate::roles::handover::{HandoverCheck, Plan};
use crate::roles::transition::{StandDelay, Transition};
use crate::state::activity::Activity;
use crate::state::node_state::NodeState;
use crate::state::selection::placement::Choice;

/// The value of `PlannedStop::drained_until` before any kill deadline has been sent. It differs
/// from every real deadline, so `drain` sees the first deadline as a change, and sends it.
const NOT_ORDERED_YET: Moment = Moment { boot_ns: 0, raw_ns: 0 };

/// A decision to end this mastership. It is kept while the master's programs are stopping (R37).
///
/// These fields change during the stop, and only `unwritable_since` is ever cleared:
///
/// | field | written by | when |
/// |---|---|---|
/// | `drained_until` | `begin_to_stop` | a slow stop begins (`NOT_ORDERED_YET`) |
/// | `drained_until` | `drain` | a new kill deadline is sent |
/// | `down_since` | `drain` | a service is first seen down in a slow stop |
/// | `unwritable_since` | `drain` | the disk stops or resumes writing |
/// | `has_attached` | `decide_edit` | a change of the attachment is accepted |
/// | `was_overdue` | `finish` | the processes have outlived their kill deadline |
/// | `successor` | `check_data` | the data comparison selects another node, or none |
/// | `stopped_at` | `finish` | the first two waits are over |
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct PlannedStop {
    pub(super) reason: StopReason,
    kind: EndKind,
    /// The intended successor, or `None` if there is none so far. `successor_after_stop` makes the
    /// final choice, which may differ and is not stored here.
    pub(super) successor: Option<NodeId>,
    /// Whether the successor was requested by name, so that no other node may replace it.
    is_named: bool,
    /// The possible successors, if automatic placement of the services has selected any.
    pub(super) choices: Option<Vec<Choice>>,
    /// Whether an operator has forced the handover to this successor.
    is_forced: bool,
    /// The origin of the handover request. If the origin is a peer, that peer is notified when the
    /// handover is called off.
    asker: Option<EditOrigin>,
    began: Moment,
    /// When a service was first seen down during this stop. From then on, jobs get at most
    /// `FAULT_STOP_MAX` to finish (R178).
    down_since: Option<Moment>,
    /// Since when during this stop the disk has not been writing, or `None` while it works.
    unwritable_since: Option<Moment>,
    /// When `finish` first saw that all processes were dead and that the successor's data had been
    /// checked. `None` until then.
    stopped_at: Option<Moment>,
    /// The kill deadline that was last sent to the programs during a slow stop (see `is_draining`).
    /// It is `NOT_ORDERED_YET` until the first deadline is sent, and `None` if this is not a slow
    /// stop.
    drained_until: Option<Moment>,
    /// Whether the attachment (data replicated with cluster.yaml) was changed during this stop. The
    /// successor cannot win the election until it has received that change (N9).
    pub(super) has_attached: bool,
    /// Whether stopping missed its kill deadline, so that the master stopped sending heartbeats.
    was_overdue: bool,
}

/// The category of a stop reason. It determines how long stopping may take and what happens next.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
enum EndKind {
    /// The master hands over voluntarily. Programs get their full stop time, and the handover can
    /// be cancelled.
    Optional,
    /// The daemon is shutting down. Programs get their full stop time.
    Shutdown,
    /// This node stops only in order to be elected again in a later term. Programs get their full
    /// stop time. The current term is not released, which keeps other nodes from being elected
    /// meanwhile.
    NextTerm,
    /// This node has a fault. Services and hooks get their full stop time, and everything else is
    /// limited by `FAULT_STOP_MAX`.
    Fault,
    /// The master's processes have lost their supervision, or another node may soon become master.
    /// Everything has to stop within `timing.stop`.
    Emergency,
}

impl EndKind {
    fn of(reason: &StopReason, state: &NodeState) -> Self {
        match reason {
            StopReason::Unhealthy | StopReason::RunnerLeaving => Self::of_unfit(state),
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

    /// Classifies the stop of a master that cannot run the services properly. The stop is a `Fault`
    /// only if the whole node is broken. It is `Optional` if individual services fail or the
    /// service runner is exiting (R178).
    fn of_unfit(state: &NodeState) -> Self {
        let is_broken = state.fitness.unfitness == Some(Unfitness::Broken);
        if is_broken || !state.keeps(Rule::UnfitEndIsPlanned) {
            Self::Fault
        } else {
            Self::Optional
        }
    }
}

impl PlannedStop {
    fn new(plan: Plan, successor: Option<NodeId>, state: &NodeState, now: Moment) -> Self {
        let Plan { to, choices, reason, is_forced, asker, .. } = plan;
        Self {
            kind: EndKind::of(&reason, state),
            reason,
            successor,
            is_named: to.is_some(),
            choices,
            is_forced,
            asker,
            began: now,
            down_since: None,
            unwritable_since: None,
            stopped_at: None,
            drained_until: None,
            has_attached: false,
            was_overdue: false,
        }
    }

    /// Whether this is a slow stop, in which the master keeps renewing its lease so that programs
    /// and hooks get their full stop time (R83).
    pub(super) fn is_draining(&self) -> bool {
        self.drained_until.is_some()
    }

    pub(super) fn has_successor(&self) -> bool {
        self.successor.is_some()
    }

    /// Whether this node runs for election again after the stop, instead of releasing its term.
    pub(super) fn is_for_next_term(&self, state: &NodeState) -> bool {
        self.kind == EndKind::NextTerm && !state.is_leaving
    }

    /// Whether this node may cancel the handover and remain master.
    pub(super) fn may_be_called_off(&self, state: &NodeState) -> bool {
        self.kind == EndKind::Optional && state.is_able()
    }

    /// Whether this master has a fault but should stay master anyway, because its cleanup has
    /// failed and one of its services may still be running (R182).
    ///
    /// To stay master, it has to win the next election. The result is false if it cannot win, for
    /// example because its disk has stalled.
    fn leaves_service_behind(&self, state: &NodeState) -> bool {
        let has_failed_cleanup = state.undo.state.failed_term().is_some()
            || state.fitness.services.values().any(|service| service.awaits_stop);
        let can_remain_master = self.reason != StopReason::StalledStorage && state.is_able();

        self.kind == EndKind::Fault
            && has_failed_cleanup
            && can_remain_master
            && state.keeps(Rule::FaultKeepsService)
    }

    /// Whether it is acceptable to release the term to `successor`: this node has cleaned up, the
    /// successor will fence it, or an operator has forced the handover (R85).
    fn may_release_to(&self, successor: &NodeId, state: &NodeState) -> bool {
        let is_acceptable = state.is_undone() || state.is_fenced_by(successor) || self.is_forced;
        is_acceptable || !state.keeps(Rule::CallOffNotUndone)
    }

    /// Whether the `chosen` successor can still take over. Failing services on that node are
    /// ignored if automatic placement or an operator chose the node in spite of them (R177).
    fn is_still_ready(&self, chosen: &NodeId, check: &HandoverCheck<'_>) -> bool {
        let is_retry = self.is_named && check.state.may_retry_on(chosen);
        if self.choices.is_some() || is_retry {
            check.check_apart_from_failures(chosen, None).is_ok()
        } else {
            check.check_within(chosen, None).is_ok()
        }
    }

    /// Returns a deadline at which some processes are killed early, before their normal stop time
    /// has run out (R178):
    ///
    /// - If this master stops because of a fault, all jobs and programs are killed early
    ///   (`StopLimit::All`). Services and hooks keep their normal stop time.
    /// - Otherwise, if a service is down, only jobs are killed early.
    /// - Otherwise nothing is killed early, and the result is `None`.
    fn early_kill_limit(&self, state: &NodeState) -> Option<StopLimit> {
        #[cfg(test)]
        if mutant::never_kills_early(state) {
            return None;
        }

        let allowed = FAULT_STOP_MAX.max(state.timing().stop());
        if self.kind == EndKind::Fault {
            Some(StopLimit::All(self.began.after(allowed)))
        } else {
            Some(StopLimit::Jobs(self.down_since?.after(allowed)))
        }
    }

    /// Returns when everything has to be killed because this master cannot write (R179). It can send
    /// no alerts, and no other voter can as long as it holds the lease.
    fn unwritable_limit(&mut self, state: &NodeState, now: Moment) -> Option<Moment> {
        if state.does_write_promptly(now) || state.other_voters().next().is_none() {
            self.unwritable_since = None;
            return None;
        }
        let since = self.unwritable_since.get_or_insert(now);
        Some(since.after(UNWRITABLE_STOP_MAX.max(state.timing().stop())))
    }

    /// Whether a running program or hook needs longer than `timing.stop` to stop, and this kind of
    /// stop allows that.
    fn is_slow(&self, state: &NodeState) -> bool {
        state.safety.activity.is_acting()
            && state.stop_time > state.timing().stop()
            && self.kind != EndKind::Emergency
            && state.keeps(Rule::PlannedEndWaits)
    }
}

impl Master {
    /// Begins to end this mastership as described by `plan`, in favour of `successor` if there is
    /// one (R37). This node never runs the services again in this term (R32).
    pub(crate) fn hand_over(
        &mut self,
        state: &mut NodeState,
        plan: Plan,
        successor: Option<NodeId>,
        now: Moment,
    ) {
        state.event(Event::HandoverBegun { to: successor.clone(), reason: plan.reason.clone() });
        self.note_handover(state, &plan.reason, successor.as_ref(), now);

        self.is_forced = plan.is_forced;
        let stop = PlannedStop::new(plan, successor, state, now);
        self.begin_to_stop(state, stop, now);
    }

    /// Records what kind of handover begins: one that an operator requested, a failback, or a move
    /// away from a failure. Later decisions on failbacks and automatic moves depend on that.
    fn note_handover(
        &self,
        state: &mut NodeState,
        reason: &StopReason,
        successor: Option<&NodeId>,
        now: Moment,
    ) {
        let next_term = self.term.next().unwrap_or(self.term);
        if reason.moves_by_hand() {
            state.note_move(next_term, now);
        }
        state.count_failback(next_term, reason);
        if let Some(successor) = successor
            && reason.is_repair()
        {
            state.begin_attempt(successor.clone(), now);
        }

        // Remember if a hook or a program has failed on this node recently. Mastership then does
        // not automatically move back to this node (R41).
        state.has_given_up |= state.may_programs_fail(now);
    }

    /// Begins to end this mastership, in favour of the best successor if there is one.
    ///
    /// If automatic failover is off, a master that stops because of a fault names no successor. It
    /// becomes master again as soon as it can.
    pub(crate) fn leave(&mut self, state: &mut NodeState, reason: StopReason, now: Moment) {
        let successor = self.successor_if_movable(state, &reason, now);
        self.hand_over(state, Plan::unasked(None, reason, now), successor, now);
    }

    /// Returns the best available successor for a master that has to stop in any case, or `None` if
    /// mastership must not move for this `reason`.
    fn successor_if_movable(
        &self,
        state: &NodeState,
        reason: &StopReason,
        now: Moment,
    ) -> Option<NodeId> {
        let may_move = *reason == StopReason::Leaving || state.moves_by_itself();
        if !may_move || state.keeps_term_unreleased() {
            return None;
        }
        self.handover_check(state, now).last_resort()
    }

    /// Stops the services so that this node can run for election in a later term. No other node can
    /// be elected meanwhile, because the voters have promised this node not to vote for anyone
    /// else.
    ///
    /// If stopping needs longer than `timing.stop`, the node stays master during the stop, to keep
    /// renewing those promises. The result is then `None`.
    pub(super) fn stop_for_next_term(
        &mut self,
        state: &mut NodeState,
        reason: StopReason,
        now: Moment,
    ) -> Option<Transition> {
        let stop = PlannedStop::new(Plan::unasked(None, reason, now), None, state, now);
        let is_slow = stop.is_slow(state);
        self.begin_to_stop(state, stop, now);
        if is_slow { None } else { Some(self.stand_again(now)) }
    }

    /// Returns the transition that makes this node run for election again without delay.
    pub(super) fn stand_again(&self, now: Moment) -> Transition {
        let failed_elections = self.election_win.failed_elections;
        Transition::Follow(StandDelay { floor: now, failed_elections, is_eager: true })
    }

    /// Orders the programs to stop. If they need longer than `timing.stop` and this kind of stop
    /// allows it, they get their full stop time. Otherwise they must stop within `timing.stop`.
    fn begin_to_stop(&mut self, state: &mut NodeState, mut stop: PlannedStop, now: Moment) {
        state.end_cause = Some((self.term, end_cause(&stop.reason, state)));
        if stop.is_slow(state) {
            stop.drained_until = Some(NOT_ORDERED_YET);
            state.repeats_cleanup_until = None;
            state.begin_to_drain(stop.reason.clone(), now);
        } else {
            let kill = self.lease_renewal.stop_limit(state, now);
            state.stop_acting(stop.reason.clone(), kill, now);
        }

        self.planned_stop = Some(stop);
        self.drain(state, now);
    }

    /// Updates the kill deadline of a slow stop. Programs may keep stopping for as long as the
    /// lease and their own time limits allow (R83).
    pub(super) fn drain(&mut self, state: &mut NodeState, now: Moment) {
        let Activity::Stopping { term, is_overdue: false, .. } = state.safety.activity else {
            return;
        };
        let Some(stop) = &mut self.planned_stop else { return };
        let Some(ordered_kill) = stop.drained_until else { return };

        if state.is_any_service_down() {
            stop.down_since.get_or_insert(now);
        }

        // `state.stop_time` is how long the processes have said that they need to stop.
        let needed_until = stop.began.after(state.stop_time.max(state.timing().stop()));
        let mut allowed_until = self.lease_renewal.last_kill(state, now);
        if let Some(limit) = stop.unwritable_limit(state, now)
            && allowed_until.may_have_reached(limit)
        {
            allowed_until = limit;
            // Each `stop` command and hook that this interrupts is repeated with its usual time.
            let repeated_by = limit.after(state.stop_time).after(state.dead_after());
            state.repeats_cleanup_until.get_or_insert(repeated_by);
        }
        #[cfg(test)]
        let allowed_until = mutant::drain_until(state, needed_until, allowed_until);
        let overdue_at = allowed_until.earliest(needed_until);
        state.safety.activity = Activity::Stopping { term, kill: overdue_at, is_overdue: false };

        // Each renewal of the lease postpones the kill deadline (`allowed_until`), so send the new
        // deadline to the processes. The order may also carry `limit`, an earlier deadline that
        // applies only to jobs and programs.
        if allowed_until != ordered_kill {
            stop.drained_until = Some(allowed_until);
            let limit = stop.early_kill_limit(state);
            state.effects.orders.push(ActivityOrder::Drain { term, kill: allowed_until, limit });
        }
    }

    /// Completes a planned stop once all processes of this mastership are dead. Returns `None`
    /// while there is still something to wait for.
    pub(crate) fn finish(&mut self, state: &mut NodeState, now: Moment) -> Option<Transition> {
        let stop = self.planned_stop.as_mut()?;
        stop.was_overdue |= state.safety.activity.is_overdue();

        // Wait until all processes are dead and the data positions have been compared (R37, R97).
        let has_stopped = state.safety.activity == Activity::Idle && self.data_check.is_done;
        if !has_stopped && state.keeps(Rule::StopBeforeRelease) {
            return None;
        }

        // Before ending the term, wait until the cluster's replicated state records that this
        // master has stopped its services (R169).
        stop.stopped_at.get_or_insert(now);
        if self.awaits_record(state, now) {
            return None;
        }

        // Wait until the successor has the latest replicated data (N9).
        self.lease_renewal.is_releasing =
            self.awaits_attachment(state, now) && state.keeps(Rule::AttachmentArrives);
        if self.lease_renewal.is_releasing {
            return None;
        }

        let stop = self.planned_stop.take()?;
        Some(self.end_term(state, stop, now))
    }

    /// Ends the term after everything has stopped. The term is either released, or this node runs
    /// for election again to remain master.
    fn end_term(&mut self, state: &mut NodeState, stop: PlannedStop, now: Moment) -> Transition {
        // A master that has withdrawn from the cluster does not release its term, but lets its
        // lease expire (R101).
        if state.keeps_term_unreleased() {
            return Transition::Follow(StandDelay::from(now));
        }
        if stop.is_for_next_term(state) {
            return self.stand_again(now);
        }

        // If no successor is left, remain master where that is allowed (R86).
        let may_call_off = stop.may_be_called_off(state);
        let Some(successor) = self.successor_after_stop(state, &stop, now) else {
            if may_call_off {
                return self.call_off(state, stop, HandoverRefusal::SuccessorLost, now);
            }
            return self.release(state, None, now);
        };

        // If this node's cleanup has failed, a resource may still be active here, and the successor
        // could start it a second time. In that case, remain master if that is allowed (R85, R182).
        let may_stay = may_call_off || stop.leaves_service_behind(state);
        if may_stay && !stop.may_release_to(&successor, state) {
            return self.call_off(state, stop, HandoverRefusal::NotUndone, now);
        }
        self.release(state, Some(successor), now)
    }

    /// Whether the master must wait before it releases its term. It waits until the daemon has
    /// committed the end of the term to the cluster's replicated state (R169), but for at most half
    /// of `dead_after`.
    pub(crate) fn awaits_record(&self, state: &NodeState, now: Moment) -> bool {
        let Some(stop) = &self.planned_stop else { return false };
        let Some(stopped_at) = stop.stopped_at else { return false };

        // Wait only if the commit can succeed, which takes a writable disk and a reachable
        // majority.
        now.waited_since(stopped_at) < state.dead_after() / 2
            && state.must_record_end(self.term, now)
            && state.is_storage_writable()
            && state.is_majority_reachable(now)
    }

    /// Whether the master must wait before releasing its term, because the successor lacks the
    /// latest attachment (data replicated with cluster.yaml). The successor cannot win the election
    /// without it.
    fn awaits_attachment(&self, state: &NodeState, now: Moment) -> bool {
        let Some(stop) = &self.planned_stop else { return false };
        let Some(successor) = &stop.successor else { return false };
        if !stop.has_attached || self.replication.is_held_by(successor) {
            return false;
        }

        let waited = now.waited_since(stop.stopped_at.unwrap_or(now));
        waited < state.timing().reply_time() * 2
    }

    /// Returns the successor to hand over to, once everything has stopped.
    ///
    /// The successor was chosen before the stop, based on heartbeat replies. If the stop took
    /// longer than the reply timeout, the choice is checked against newer replies (R86). A master
    /// that has missed its kill deadline sends no heartbeats and gets no such replies, so it keeps
    /// its choice.
    fn successor_after_stop(
        &self,
        state: &NodeState,
        stop: &PlannedStop,
        now: Moment,
    ) -> Option<NodeId> {
        let took = stop.stopped_at.unwrap_or(now).waited_since(stop.began);
        let is_outdated = took > state.timing().reply_time() && state.keeps(Rule::SuccessorRecheck);
        if !is_outdated || stop.was_overdue {
            return stop.successor.clone();
        }

        let check = self.handover_check(state, now);
        if let Some(chosen) = &stop.successor
            && stop.is_still_ready(chosen, &check)
        {
            return Some(chosen.clone());
        }

        // The chosen successor cannot take over, or none was chosen, so look for another:
        // - A master that has to stop accepts any node as a last resort.
        // - An optional handover to a named node accepts no substitute.
        // - Any other optional handover accepts only a fully suitable node.
        if state.is_leaving {
            return check.last_resort();
        }
        if stop.kind != EndKind::Optional {
            return self.successor_if_movable(state, &stop.reason, now);
        }
        if stop.is_named {
            return None;
        }
        let max_lag = state.handover_lag_limit(&stop.reason);
        check.successors(stop.choices.as_deref(), max_lag).into_iter().next()
    }

    /// Cancels the handover, and makes this node run for election in the next term. The current
    /// term is not released, so the voters' promises keep other nodes from being elected.
    ///
    /// After a failed cleanup, this may set `state.handover_backoff` and `state.has_failed_to_undo`
    /// (see `note_failed_cleanup`). Both outlast the term, and the next `release` clears them.
    pub(super) fn call_off(
        &self,
        state: &mut NodeState,
        stop: PlannedStop,
        why: HandoverRefusal,
        now: Moment,
    ) -> Transition {
        // A step-down normally keeps this node out of elections for a while. Cancel that pause, so
        // that it can be elected again at once.
        state.hold_off = None;
        state.was_fault_called_off = stop.kind == EndKind::Fault;
        if why == HandoverRefusal::NotUndone {
            note_failed_cleanup(state, &stop.reason, now);
        }

        // The successor would seem current again at once, and each attempt stops the services (R308).
        if matches!(why, HandoverRefusal::FellBehind { .. }) {
            if stop.reason == StopReason::Failback {
                state.last_master.has_failback_fallen_behind = true;
            } else if stop.reason == StopReason::Standby {
                state.back_off(now);
            }
        }

        // Tell the peer that requested the handover why it was cancelled.
        if let Some(EditOrigin::Peer(asker, nonce)) = stop.asker {
            let reply = HandoverReply { nonce, begun: Err(why.clone()) };
            state.send(&asker, Message::HandoverReply(reply));
        }

        state.event(Event::HandoverCalledOff { why });
        self.stand_again(now)
    }

    /// Releases the term irrevocably (R38), and tells the successor to run for election at once.
    pub(super) fn release(
        &mut self,
        state: &mut NodeState,
        successor: Option<NodeId>,
        now: Moment,
    ) -> Transition {
        let is_undone = state.is_undone();
        let release = Release {
            term: self.term,
            successor: successor.clone(),
            is_undone,
            is_forced: self.is_forced,
            cause: state.end_cause_of(self.term).cloned(),
        };
        let released = release.released();

        for to in state.peer_names() {
            state.send(&to, Message::Release(release.clone()));
        }
        if let Some(successor) = &successor {
            state.send(successor, Message::TimeoutNow(release));
        }

        #[cfg(test)]
        if mutant::resume_after_release(state, &mut self.has_acted) {
            return Transition::Stay;
        }

        let me = state.me.clone();
        state.record_release(&me, released, None, now);
        state.handover_backoff = None;
        state.has_failed_to_undo = false;

        // Delay this node's next candidacy, so that the successor can run for election first (R40).
        let voters = u32::try_from(state.members().voters().count()).unwrap_or(u32::MAX);
        let pause = state.timing().stagger().saturating_mul(voters.saturating_add(1));
        let head_start = state.timing().head_start();
        Transition::Follow(StandDelay::from(now.after(pause).after(head_start)))
    }
}

/// Returns `reason` together with the services that have failed, if those are the reason.
fn end_cause(reason: &StopReason, state: &NodeState) -> EndCause {
    let mut cause = EndCause::from(reason.clone());
    if *reason == StopReason::Unhealthy
        && let Some(Unfitness::Failing { services }) = &state.fitness.unfitness
    {
        cause.services = sendable(services);
    }
    cause
}

/// Records that the handover for `reason` is called off because this node's cleanup has failed.
fn note_failed_cleanup(state: &mut NodeState, reason: &StopReason, now: Moment) {
    // The failed cleanup belongs to a service or to a hook. The service runner tracks failures of
    // services, so `has_failed_to_undo` is only for hooks. If no service has an unfinished `stop`,
    // it was a hook that failed.
    state.has_failed_to_undo = state.fitness.services.values().all(|it| !it.awaits_stop);

    // `placement.attempt` would record that the services were tried on the successor. They never
    // ran there, so clear it. Delay the next automatic handover with a backoff instead.
    if !reason.moves_by_hand() {
        state.placement.attempt = None;
        state.back_off(now);
    }
}
