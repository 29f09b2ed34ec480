//! The master of one term: commits its document, collects its lease, acts, and stops in time.
//!
//! ```text
//! won ── own-term document on a majority, lease long enough ──► acting ──► stopping ──► released
//!  └──── neither within dead_after: steps down, silent for a while (R16)     (R32: irreversible)
//! ```
//!
//! A caretaker is a winner that holds the lease and never acts (N9). Where mastership moves by hand
//! only, no other node may act after the loss of the master, but monitoring still needs a lease and
//! commits. So another voter wins a term in which it only replaces attachments, and releases it as
//! soon as a node may act: the last master, or one that an operator names. Its heartbeats name the
//! last master, and every voter keeps that name on disk, so that neither votes nor restarts make a
//! caretaker the incumbent.

mod automatic_move;
mod data_check;
mod planned_stop;

use core::time::Duration;

use crate::data::durable::Document;
use crate::data::edit::{EditOutcome, Rejection};
use crate::data::effects::{Alarm, ElectionTiming, Event, StopReason};
use crate::data::membership::Membership;
use crate::data::message::{AppendAck, HeartbeatAck, HeartbeatReply, VoteRefusal};
use crate::data::outlook::ExitRule;
use crate::data::types::{Moment, NodeId, Term};
use crate::mutant::Rule;
use crate::roles::edit_check::MasterContext;
use crate::roles::edit_tracker::{EditOrigin, EditTracker};
use crate::roles::handover::{HandoverCheck, Plan};
use crate::roles::lease_renewal::{self, LeaseRenewal};
use crate::roles::replication::Replication;
use crate::roles::transition::{ElectionWin, StandDelay, Transition};
use crate::state::activity::Activity;
use crate::state::deadline::NextDeadline;
use crate::state::node_state::NodeState;
use crate::state::promise::DISRUPTION_INTERVAL;

pub(crate) use data_check::DataCheck;
use planned_stop::PlannedStop;

/// The winner of a term, whether it acts already or not.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Master {
    term: Term,
    election_win: ElectionWin,
    won_at: Moment,
    /// Since when it could have begun to act: since it won, or since nothing is suspended any more.
    ready_since: Moment,
    has_acted: bool,
    /// Whether its service runner was told to exit after it won.
    has_begun_to_leave: bool,
    lease_renewal: LeaseRenewal,
    replication: Replication,
    /// Nothing new starts before a heartbeat sent after this time is acknowledged (R21).
    fresh_after: Moment,
    /// The planned handover, which waits for a reply of its successor.
    pub(crate) plan: Option<Plan>,
    planned_stop: Option<PlannedStop>,
    /// Whether an operator has forced the handover that ends this term (R224).
    is_forced: bool,
    /// Whether an operator has named a master while this node is caretaker.
    pub(crate) is_asked_to_release: bool,
    pub(crate) data_check: DataCheck,
}

impl Master {
    /// Begins the term just won: re-stamps the document, and sends a heartbeat at once (R18).
    pub(crate) fn begin(voter: &mut NodeState, election_win: ElectionWin, now: Moment) -> Self {
        let term = election_win.term;
        voter.master_of = Some((term, voter.me.clone()));
        if !election_win.is_caretaker {
            voter.note_incumbent(&voter.me.clone());
        }
        let mut master = Self {
            term,
            election_win,
            won_at: now,
            ready_since: now,
            has_acted: false,
            has_begun_to_leave: false,
            lease_renewal: LeaseRenewal::new(term, now),
            replication: Replication::begin(voter, term),
            fresh_after: now,
            plan: None,
            planned_stop: None,
            is_forced: false,
            is_asked_to_release: false,
            data_check: DataCheck::default(),
        };
        master.lease_renewal.send_heartbeats(voter, now);
        master.replication.push_to_all(voter, now);
        master
    }

    pub(crate) fn term(&self) -> Term {
        self.term
    }

    /// Whether a document of this term is committed, and no other is pending (R19).
    pub(crate) fn is_settled(&self) -> bool {
        self.replication.is_settled()
    }

    /// The remaining time of the lease, or `None` if it has ended.
    pub(crate) fn lease_left(&self, voter: &NodeState, now: Moment) -> Option<Duration> {
        self.lease_renewal.lease_left(voter, now)
    }

    /// Until when it holds the lease with a document of its own term, acting or not (N9).
    pub(crate) fn held_until(&self, voter: &NodeState) -> Option<Moment> {
        match voter.activity {
            Activity::Acting { until, .. } => Some(until),
            Activity::Idle if is_passive(voter) && self.replication.is_established() => {
                if self.has_planned_stop() {
                    return None;
                }
                self.lease_renewal.acting_until(voter)
            }
            Activity::Stopping { is_overdue: false, .. }
                if self.planned_stop.as_ref().is_some_and(PlannedStop::is_draining) =>
            {
                self.lease_renewal.acting_until(voter)
            }
            Activity::Idle | Activity::Stopping { .. } => None,
        }
    }

    /// The state on which the decision about an edit with `members` depends.
    pub(crate) fn master_context(
        &self,
        voter: &NodeState,
        members: &Membership,
    ) -> MasterContext<'_> {
        MasterContext {
            term: self.term,
            is_settled: self.is_settled(),
            is_ending: self.has_planned_stop(),
            round_trip: voter.round_trip_under(members),
            lease_end: self.lease_renewal.lease_end_after(voter, members),
            replication: &self.replication,
        }
    }

    /// Sends a heartbeat out of turn to a peer that has just connected.
    pub(crate) fn heartbeat_new_peer(&mut self, voter: &mut NodeState, to: &NodeId, now: Moment) {
        self.lease_renewal.heartbeat_new_peer(voter, to, now);
    }

    /// Sends a heartbeat out of turn to every peer, to get its reply.
    pub(crate) fn heartbeat_all_peers(&mut self, voter: &mut NodeState, now: Moment) {
        self.lease_renewal.send_heartbeats(voter, now);
    }

    /// Accepts an edited document and begins to replicate it, or tells `asker` why not.
    pub(crate) fn decide_edit(
        &mut self,
        voter: &mut NodeState,
        asker: EditOrigin,
        judged: Result<Document, Rejection>,
        now: Moment,
    ) {
        match judged {
            Ok(document) => voter.disk_state.accept(document),
            Err(why) => {
                let outcome = EditOutcome::Rejected(why);
                return self.replication.edit_tracker.decide(voter, asker, outcome);
            }
        }
        if let Some(stop) = &mut self.planned_stop {
            stop.has_attached = true;
        }
        self.replication.replace(voter, asker);
        self.lease_renewal.send_heartbeats(voter, now);
        self.replication.push_to_all(voter, now);
    }

    /// The edits requested from this master.
    pub(crate) fn edit_tracker(&self) -> &EditTracker {
        &self.replication.edit_tracker
    }

    /// Mastership ends. The pending edit may still be committed (R43).
    pub(crate) fn abandon_edit(&mut self, voter: &mut NodeState) {
        self.replication.edit_tracker.close(voter, EditOutcome::Unknown);
    }

    pub(crate) fn has_planned_stop(&self) -> bool {
        self.planned_stop.is_some()
    }

    pub(crate) fn handover_check<'a>(
        &'a self,
        voter: &'a NodeState,
        now: Moment,
    ) -> HandoverCheck<'a> {
        HandoverCheck {
            voter,
            lease: &self.lease_renewal.lease,
            replication: &self.replication,
            now,
        }
    }

    // ---- deadlines -------------------------------------------------------------------------

    /// Does what is due at `now`: stops, sends heartbeats, begins to act.
    pub(crate) fn advance(&mut self, voter: &mut NodeState, now: Moment) -> Transition {
        if let Some(transition) = self.check_expired_lease(voter, now) {
            return transition;
        }
        if let Some(transition) = self.end_caretaking(voter, now) {
            return transition;
        }
        if is_passive(voter) && self.lease_left(voter, now).is_some() {
            self.ready_since = now;
        }
        if self.planned_stop.is_none() {
            self.end_if_unable(voter, now);
        }
        if let Some(transition) = self.check_data(voter, now) {
            return transition;
        }
        if let Some(transition) = self.finish(voter, now) {
            return transition;
        }
        // A process that cannot be killed would delay the release for ever, and every node would
        // wait for it. So the promises are no longer renewed, and another node takes over as after
        // a crash.
        let renews = !voter.activity.is_overdue();
        if self.replication.count_commit(voter) && renews {
            self.lease_renewal.send_heartbeats(voter, now);
        }
        if let Some(transition) = self.begin_above_named(voter, now) {
            return transition;
        }
        if let Some(transition) = self.suspend(voter, now) {
            return transition;
        }
        if self.lease_renewal.is_due(now) {
            if renews {
                self.lease_renewal.send_heartbeats(voter, now);
            } else {
                self.lease_renewal.hold_back(voter, now);
            }
            self.consider_move(voter, now);
        }
        if let Some(until) = self.lease_renewal.acting_until(voter) {
            if voter.activity == Activity::Idle && self.may_start_acting(voter, now) {
                self.start_acting_until(voter, until, now);
            }
            voter.extend_acting(until);
        }
        self.drain(voter, now);
        self.finish(voter, now).unwrap_or(Transition::Stay)
    }

    /// Begins to end this mastership if this node, or its majority, cannot continue.
    fn end_if_unable(&mut self, voter: &mut NodeState, now: Moment) {
        if voter.withdrawn.is_some() {
            self.leave(voter, StopReason::Withdrawn, now);
        } else if voter.is_storage_failed() {
            self.leave(voter, StopReason::StorageFailed, now);
        } else if self.is_done(voter) && voter.activity == Activity::Idle {
            self.leave(voter, StopReason::ActivityEnded, now);
        } else if voter.exit_rule(now) == Some(ExitRule::Wait) {
            let plan = Plan::unasked(None, StopReason::VotersLeaving, now);
            self.hand_over(voter, plan, None, now);
        }
    }

    /// Handles the end of a lease, or a lease that never came (R16, R31).
    pub(crate) fn check_expired_lease(
        &mut self,
        voter: &mut NodeState,
        now: Moment,
    ) -> Option<Transition> {
        let is_over = voter.activity != Activity::Idle
            && self
                .lease_renewal
                .acting_until(voter)
                .is_none_or(|until| lease_renewal::is_over(voter, until, now));
        if voter.activity.is_acting() && is_over {
            let timing = voter.timing();
            let end = self.lease_renewal.lease_end(voter).unwrap_or(now);
            let kill = end.before(timing.kill() + timing.margin());
            voter.stop_acting(StopReason::LeaseRanOut, kill, now);
            return Some(Transition::Follow(StandDelay::from(now)));
        }
        if voter.activity.is_stopping() && is_over {
            // The chosen successor goes first, although there was no time for a release.
            let has_successor = self.planned_stop.as_ref().is_some_and(PlannedStop::has_successor);
            let floor = if has_successor { now.after(voter.dead_after()) } else { now };
            return Some(Transition::Follow(StandDelay::from(floor)));
        }
        let limit = self.ready_since.after(voter.dead_after());
        let is_late = !self.has_acted && now.has_surely_reached(limit);
        if is_late && voter.keeps(Rule::CheckQuorumForWinner) {
            voter.event(Event::Demoted { term: self.term, reason: StopReason::NeverActivated });
            let pause = voter.rng.span_below(voter.dead_after());
            let failed_elections = self.election_win.failed_elections.saturating_add(3);
            // Until the promises to this node have expired, the same voters would elect it again.
            let floor = now.after(voter.dead_after()).after(pause);
            return Some(Transition::Follow(StandDelay {
                floor,
                failed_elections,
                is_eager: false,
            }));
        }
        None
    }

    /// The conditions of R30. `start_acting_until` then begins to act.
    fn may_start_acting(&self, voter: &NodeState, now: Moment) -> bool {
        let reserve = voter.timing().activation_reserve();
        let is_long = self.lease_left(voter, now).is_some_and(|left| left >= reserve)
            || !voter.keeps(Rule::ActivationReserve);
        let newest = self.lease_renewal.newest_answered(voter);
        let is_fresh = newest.is_some_and(|sent| sent.has_surely_reached(self.fresh_after));
        let is_established =
            self.replication.is_established() || !voter.keeps(Rule::CommitBeforeActing);
        is_established
            && is_long
            && is_fresh
            && !self.is_done(voter)
            && (voter.other_incumbent().is_none() || !voter.keeps(Rule::CaretakerIdle))
            && !(voter.is_suspended() && voter.keeps(Rule::SuspendedStays))
            && self.planned_stop.is_none()
            && !voter.is_leaving
            && !voter.is_storage_failed()
    }

    /// Whether this node has already acted in this term (R30).
    fn is_done(&self, voter: &NodeState) -> bool {
        self.has_acted && voter.keeps(Rule::OneActivation)
    }

    fn start_acting_until(&mut self, voter: &mut NodeState, until: Moment, now: Moment) {
        self.has_acted = true;
        voter.fault = None;
        voter.has_given_up = false;
        voter.start_acting(self.term, until);
        if voter.is_asked_to_stand(now) {
            voter.note_move(self.term, now);
        }
        let ElectionWin { detect, vote, .. } = self.election_win;
        let election_timing =
            ElectionTiming { detect, vote, commit: now.held_since(self.ready_since) };
        voter.event(Event::Elected { term: self.term, election_timing });
        self.lease_renewal.send_heartbeats(voter, now);
    }

    /// Clocks or scheduling are unreliable. Nothing new starts before a fresh round trip (R21).
    pub(crate) fn require_fresh_lease(&mut self, voter: &mut NodeState, now: Moment) {
        self.fresh_after = now;
        self.lease_renewal.send_heartbeats(voter, now);
    }

    // ---- the caretaker ------------------------------------------------------------------------

    /// Releases the term of a caretaker that has to end. It names no successor but the incumbent.
    fn end_caretaking(&mut self, voter: &mut NodeState, now: Moment) -> Option<Transition> {
        let incumbent = voter.other_incumbent()?.clone();
        if voter.withdrawn.is_some() {
            // It ends like any master that has withdrawn, without a release (R101).
            return None;
        }
        let reason = if voter.is_leaving {
            StopReason::Leaving
        } else if voter.is_storage_failed() {
            StopReason::StorageFailed
        } else if self.is_asked_to_release || voter.is_asked_to_stand(now) {
            StopReason::TransferAsked
        } else if self.is_back(voter, &incumbent, now) {
            StopReason::Failback
        } else {
            return None;
        };
        let successor = if reason == StopReason::Failback { Some(incumbent) } else { None };
        voter.event(Event::HandoverBegun { to: successor.clone(), reason });
        Some(self.release(voter, successor, now))
    }

    /// Whether `incumbent` has this term's document, and could win with it.
    fn is_back(&self, voter: &NodeState, incumbent: &NodeId, now: Moment) -> bool {
        let position = voter.durable().accepted.position;
        let Some(peer) = voter.peers.heard(incumbent, now, voter.dead_after()) else {
            return false;
        };
        self.is_settled()
            && peer.hears_us
            && peer.presence.is_vote_ready
            && peer.presence.position == position
    }

    // ---- heartbeats ------------------------------------------------------------------------

    /// Handles a voter's promise or refusal (R17, R25).
    pub(crate) fn on_heartbeat_ack(
        &mut self,
        voter: &mut NodeState,
        from: &NodeId,
        ack: &HeartbeatAck,
        now: Moment,
    ) -> Transition {
        if ack.term != self.term && voter.keeps(Rule::LeaseOfOwnTerm) {
            return Transition::Stay;
        }
        match &ack.verdict {
            HeartbeatReply::Granted => {
                self.lease_renewal.supported(voter, from, ack, now);
                self.replication.push_if_missing(voter, from, ack, now);
            }
            HeartbeatReply::Refused(VoteRefusal::StaleTerm { mine }) if *mine > self.term => {
                // A node or a disk that does not count cannot end a mastership (P10).
                if voter.counts(from, ack.presence.storage) {
                    return self.outdated(voter, from, *mine, now);
                }
            }
            HeartbeatReply::Refused(_) => {}
        }
        self.advance(voter, now)
    }

    /// A peer has the document on its disk.
    pub(crate) fn on_append_ack(
        &mut self,
        voter: &mut NodeState,
        from: &NodeId,
        ack: &AppendAck,
        now: Moment,
    ) -> Transition {
        self.replication.count(voter, from, ack);
        self.advance(voter, now)
    }

    /// Whether a voter in the later `term` may end this mastership (R17): once a minute if this
    /// node acts. Before that once per promise, because one voter that always refuses would
    /// otherwise end every term before it begins.
    fn gives_way(&self, voter: &mut NodeState, from: &NodeId, term: Term, now: Moment) -> bool {
        let is_leading = self.has_acted && self.lease_left(voter, now).is_some();
        let pause = if is_leading { DISRUPTION_INTERVAL } else { voter.dead_after() };
        voter.may_disrupt(from, term, pause, now) || !voter.keeps(Rule::DisruptionLimit)
    }

    /// A voter is in a later term (R17). Steps down now and then, and otherwise continues without
    /// it.
    fn outdated(
        &mut self,
        voter: &mut NodeState,
        from: &NodeId,
        term: Term,
        now: Moment,
    ) -> Transition {
        if voter.durable().highest_term().is_jump_to(term) {
            voter.alarm(Alarm::TermJump { peer: from.clone(), term }, now);
            return Transition::Stay;
        }
        if self.planned_stop.is_some() || !self.gives_way(voter, from, term, now) {
            return Transition::Stay;
        }
        if voter.activity == Activity::Idle {
            voter.disk_state.adopt_term(term);
            return self.stand_again(now);
        }
        voter.pending_term = Some(term);
        let reason = StopReason::HigherTerm { voter: from.clone(), term };
        self.stop_for_next_term(voter, reason, now).unwrap_or(Transition::Stay)
    }

    /// The document names a term that was used elsewhere, and resources may refuse all fencing
    /// tokens up to it. This mastership ends, and the same node stands at once for a higher term.
    fn begin_above_named(&mut self, voter: &mut NodeState, now: Moment) -> Option<Transition> {
        let named = voter.durable().committed.config.term;
        let is_above = self.term > named || !voter.keeps(Rule::TermAboveNamed);
        if is_above || self.planned_stop.is_some() || !self.is_settled() {
            return None;
        }
        let reason = StopReason::HigherTerm { voter: voter.me.clone(), term: named };
        self.stop_for_next_term(voter, reason, now)
    }

    /// Maintenance stops everything (R77). This mastership ends, and the same node stands at once
    /// for a term in which it decides about edits without acting. Until everything here is dead,
    /// the promises to this node keep the others from standing.
    fn suspend(&mut self, voter: &mut NodeState, now: Moment) -> Option<Transition> {
        let is_due = voter.is_suspended() && voter.keeps(Rule::SuspendedStays);
        if !is_due || !voter.activity.is_acting() || self.planned_stop.is_some() {
            return None;
        }
        self.stop_for_next_term(voter, StopReason::Suspended, now)
    }

    pub(crate) fn add_deadlines(&self, voter: &NodeState, next_deadline: &mut NextDeadline) {
        self.lease_renewal.add_deadlines(voter, next_deadline);
        if !self.has_acted && voter.keeps(Rule::CheckQuorumForWinner) {
            next_deadline.waits_until(self.ready_since.after(voter.dead_after()));
        }
    }
}

/// Whether the master of this node is meant to hold the lease without acting (R77, N9).
fn is_passive(voter: &NodeState) -> bool {
    voter.is_suspended() || voter.other_incumbent().is_some()
}
