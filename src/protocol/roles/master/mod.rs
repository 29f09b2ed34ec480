//! The master role for one term. The winner of an election commits the cluster configuration in its
//! own term, collects a lease from the voters, runs the services ("acts"), and stops them before
//! the lease ends.
//!
//! ```text
//! won ── config committed in this term, lease long enough ──► acting ──► stopping ──► released
//!  └──── not within dead_after: steps down and pauses (R16)              (R32: irreversible)
//! ```
//!
//! `Master::advance` drives these phases. They follow from two fields and the node's `Activity`:
//!
//! | `has_acted` | `planned_stop` | `Activity` | phase |
//! |---|---|---|---|
//! | false | `None` | `Idle` | has won, and waits to act or is passive (see `is_passive`) |
//! | true | `None` | `Acting` | runs the services |
//! | true | set | `Stopping` | waits until its processes are dead |
//! | either | set | `Idle` | has stopped, and ends the term when `finish` allows it |
//!
//! A master acts at most once per term (R30). To run the services again, it must win a new term.
//!
//! `keeps(rule)` is a switch for mutation tests. Read it as `true`.

mod automatic_move;
mod data_check;
mod planned_stop;
mod caretaker;
mod next_term;

use core::time::Duration;

use crate::data::durable::Document;
use crate::data::edit::{EditOutcome, Rejection};
use crate::data::effects::{ElectionTiming, Event, StopReason};
use crate::data::membership::Membership;
use crate::data::message::{AppendAck, HeartbeatAck, VoteRefusal, VoterDecision};
use crate::data::outlook::ExitRule;
use crate::data::types::{Moment, NodeId, Term};
#[cfg(test)]
use crate::mutant;
use crate::mutant::Rule;
use crate::roles::edit_check::MasterContext;
use crate::roles::edit_tracker::{EditOrigin, EditTracker};
use crate::roles::handover::{HandoverCheck, Plan};
use crate::roles::lease_renewal::LeaseRenewal;
use crate::roles::replication::Replication;
use crate::roles::transition::{ElectionWin, StandDelay, Transition};
use crate::state::activity::Activity;
use crate::state::deadline::NextDeadline;
use crate::state::node_state::NodeState;

pub(crate) use data_check::DataCheck;
use planned_stop::PlannedStop;

/// The amount added to a node's count of failed elections if it wins but never manages to start the
/// services. A higher count lengthens the random backoff after its next lost election.
const NEVER_ACTED_PENALTY: u32 = 3;

/// The state of a node that has won the election for a term. The node is not necessarily running
/// the services yet.
///
/// The value lasts for one term, so nothing is reset for the next. After `begin`, these functions
/// write its fields:
///
/// | field | written by | when |
/// |---|---|---|
/// | `ready_since` | `advance` | on every call while the master is passive and has a lease |
/// | `has_acted` | `start_acting_until` | the services start; it then stays true |
/// | `fresh_after` | `require_fresh_lease` | the clocks or the scheduling prove unreliable |
/// | `has_begun_to_leave` | `on_fitness` | the reason for this node's unfitness changes |
/// | `plan` | see `node::pending_handover` | a handover is planned, begins or is refused |
/// | `planned_stop` | `begin_to_stop` | set when the stop begins, and never replaced |
/// | `planned_stop` | `finish` | taken just before the term ends |
/// | `is_forced` | `hand_over` | the stop begins; the value comes from the plan |
/// | `is_asked_to_release` | `Node::on_handover` | the chosen node asks; it then stays true |
/// | `data_check` | `begin_handover` | a planned handover begins; any other stop has the default |
/// | `data_check` | `check_data` | the comparison begins, ends or proves unnecessary |
///
/// `plan` and `planned_stop` can both be set, for example if a fault stops the master while a plan
/// is waiting. The stop takes precedence, and `Node::advance_plan` refuses the plan.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Master {
    term: Term,
    election_win: ElectionWin,
    won_at: Moment,
    /// Since when this master has been allowed to start the services. Usually that is when it won
    /// the election. If it first had to hold the lease without running services, as during
    /// maintenance, it is when that period ended.
    ready_since: Moment,
    /// Whether this master has started the services in this term.
    has_acted: bool,
    /// Whether this node's service runner was told to exit during this term, and still reports that
    /// it is leaving. A runner that was already leaving at the election does not count. This is
    /// unrelated to `NodeState::is_leaving`, which is about the daemon.
    has_begun_to_leave: bool,
    lease_renewal: LeaseRenewal,
    replication: Replication,
    /// The master does not start the services until a majority has acknowledged a heartbeat that
    /// was sent at or after this time (R21).
    fresh_after: Moment,
    /// A handover that is planned but has not begun, because the successor has yet to reply.
    pub(crate) plan: Option<Plan>,
    /// Set from the decision to end this mastership until the end is complete.
    planned_stop: Option<PlannedStop>,
    /// Whether an operator has forced the handover that ends this term (R224). `PlannedStop` has
    /// the same flag, but `release` runs after `finish` has taken `planned_stop`.
    is_forced: bool,
    /// When a planned handover was last refused because of the successor's data.
    pub(crate) data_refused_at: Option<Moment>,
    /// Whether an operator has named a new master while this node is a caretaker, which holds the
    /// lease but runs no services.
    pub(crate) is_asked_to_release: bool,
    /// The progress of the comparison of data positions that follows a planned stop (R97).
    pub(crate) data_check: DataCheck,
}

impl Master {
    /// Takes up the master role after a won election. Stamps the cluster configuration with the new
    /// term (R18), and immediately sends it to all peers, along with a heartbeat.
    pub(crate) fn begin(state: &mut NodeState, election_win: ElectionWin, now: Moment) -> Self {
        let term = election_win.term;
        state.safety.master_of = Some((term, state.me.clone()));
        if !election_win.is_caretaker {
            state.note_incumbent(&state.me.clone());
        }

        let mut master = Self {
            term,
            election_win,
            won_at: now,
            ready_since: now,
            has_acted: false,
            has_begun_to_leave: false,
            lease_renewal: LeaseRenewal::new(term, now),
            replication: Replication::begin(state, term),
            fresh_after: now,
            plan: None,
            planned_stop: None,
            is_forced: false,
            data_refused_at: None,
            is_asked_to_release: false,
            data_check: DataCheck::default(),
        };

        master.lease_renewal.send_heartbeats(state, now);
        master.replication.push_to_all(state, now);
        master
    }

    /// Does everything that is due at `now`: ends the mastership if necessary, commits the
    /// configuration, sends heartbeats, and starts the services.
    ///
    /// The order matters in two places:
    ///
    /// - Every reason to end the mastership is checked before the services are started or their
    ///   deadline is extended.
    /// - A pending edit is committed before `suspend` and `move_above_configured_term` run, so that
    ///   they see the edit at once.
    pub(crate) fn advance(&mut self, state: &mut NodeState, now: Moment) -> Transition {
        if let Some(transition) = self.check_expired_lease(state, now) {
            return transition;
        }
        if let Some(transition) = self.end_caretaking(state, now) {
            return transition;
        }

        // A passive master holds the lease but is not supposed to run services. Keep resetting
        // `ready_since`, so that it does not step down for failing to start them.
        if is_passive(state) && self.lease_left(state, now).is_some() {
            self.ready_since = now;
        }

        // Begin to stop if necessary, and complete a stop that is under way.
        if self.planned_stop.is_none() {
            self.end_if_unable(state, now);
        }
        if let Some(transition) = self.check_data(state, now) {
            return transition;
        }
        if let Some(transition) = self.finish(state, now) {
            return transition;
        }

        // Stop renewing the lease if a process is still alive after its kill deadline. The master
        // cannot release its term while that process lives, so further renewals could block the
        // cluster forever. Once the lease has expired, another node takes over as it would after a
        // crash.
        let should_renew = !state.safety.activity.is_overdue();
        let has_committed_edit = self.replication.count_commit(state);
        if has_committed_edit && should_renew {
            // The heartbeat informs the peers of the commit.
            self.lease_renewal.send_heartbeats(state, now);
        }

        // The committed configuration may require this term to end.
        if let Some(transition) = self.move_above_configured_term(state, now) {
            return transition;
        }
        if let Some(transition) = self.suspend(state, now) {
            return transition;
        }

        if self.lease_renewal.is_due(now) {
            if should_renew {
                self.lease_renewal.send_heartbeats(state, now);
            } else {
                self.lease_renewal.skip_heartbeat(state, now);
            }
            self.consider_move(state, now);
        }

        // Start the services, or let them run for as long as the renewed lease allows.
        if let Some(until) = self.lease_renewal.acting_until(state) {
            if state.safety.activity == Activity::Idle && self.may_start_acting(state, now) {
                self.start_acting_until(state, until, now);
            }
            state.extend_acting(until);
        }

        // `drain` extends the kill deadline if the programs need longer to stop. `finish` ends the
        // term if they have already stopped.
        self.drain(state, now);
        self.finish(state, now).unwrap_or(Transition::Stay)
    }

    /// Begins to end this mastership if this node cannot continue, or if so many voters are
    /// shutting down that no majority would remain.
    fn end_if_unable(&mut self, state: &mut NodeState, now: Moment) {
        if state.safety.withdrawn.is_some() {
            self.leave(state, StopReason::Withdrawn, now);
        } else if state.is_storage_failed() {
            self.leave(state, StopReason::StorageFailed, now);
        } else if self.has_acted_in_term(state) && state.safety.activity == Activity::Idle {
            // The services have stopped, and may not start a second time in this term (R30).
            self.leave(state, StopReason::ActivityEnded, now);
        } else if state.exit_rule(now) == Some(ExitRule::Wait) {
            // So many voters are shutting down that no majority would remain. They delay their exit
            // until this master has stopped, so stop now (R168).
            let plan = Plan::unasked(None, StopReason::VotersLeaving, now);
            self.hand_over(state, plan, None, now);
        }
    }

    /// Steps down if the lease is running out (R31), or if this master has not managed to start the
    /// services in time after its election (R16). Returns `None` if the node remains master.
    pub(crate) fn check_expired_lease(
        &mut self,
        state: &mut NodeState,
        now: Moment,
    ) -> Option<Transition> {
        let is_lease_running_out = state.safety.activity != Activity::Idle
            && self.lease_renewal.is_running_out(state, now);

        if state.safety.activity.is_acting() && is_lease_running_out {
            // Stop now, and kill early enough that all processes are dead when the lease ends
            // (R31).
            let timing = state.timing();
            let end = self.lease_renewal.lease_end(state).unwrap_or(now);
            let kill = end.before(timing.kill() + timing.margin());
            state.stop_acting(StopReason::LeaseRanOut, kill, now);
            return Some(Transition::Follow(StandDelay::from(now)));
        }

        if state.safety.activity.is_stopping() && is_lease_running_out {
            // The lease ran out before this master could finish stopping and release its term. If
            // it had chosen a successor, stay out of elections for `dead_after`, so that the
            // successor can run first.
            let has_successor = self.planned_stop.as_ref().is_some_and(PlannedStop::has_successor);
            let floor = if has_successor { now.after(state.dead_after()) } else { now };
            return Some(Transition::Follow(StandDelay::from(floor)));
        }

        // A winner that has not started the services within `dead_after` steps down (R16).
        let limit = self.ready_since.after(state.dead_after());
        let is_late = !self.has_acted && now.has_surely_reached(limit);
        if is_late && state.keeps(Rule::CheckQuorumForWinner) {
            state.event(Event::Demoted { term: self.term, reason: StopReason::NeverActivated });
            let pause = state.rng.span_below(state.dead_after());
            let failed_elections =
                self.election_win.failed_elections.saturating_add(NEVER_ACTED_PENALTY);
            // This node has failed to start the services, so give another node the chance to win.
            // The voters' promises to this node block such an election for up to `dead_after`. Wait
            // at least that long before running again.
            let floor = now.after(state.dead_after()).after(pause);
            return Some(Transition::Follow(StandDelay {
                floor,
                failed_elections,
                is_eager: false,
            }));
        }

        None
    }

    /// Whether all conditions for starting the services are met (R30).
    fn may_start_acting(&self, state: &NodeState, now: Moment) -> bool {
        let reserve = state.timing().activation_reserve();
        let is_lease_long_enough = self.lease_left(state, now).is_some_and(|left| left >= reserve)
            || !state.keeps(Rule::ActivationReserve);
        let newest_answered = self.lease_renewal.newest_answered(state);
        let is_lease_fresh =
            newest_answered.is_some_and(|sent| sent.has_surely_reached(self.fresh_after));
        let has_committed_in_term =
            self.replication.is_established() || !state.keeps(Rule::CommitBeforeActing);
        let is_caretaker = state.other_incumbent().is_some() && state.keeps(Rule::CaretakerIdle);
        let is_suspended = state.is_suspended() && state.keeps(Rule::SuspendedStays);

        has_committed_in_term
            && is_lease_long_enough
            && is_lease_fresh
            && !self.has_acted_in_term(state)
            && !is_caretaker
            && !is_suspended
            && self.planned_stop.is_none()
            && !state.is_leaving
            && !state.is_storage_failed()
    }

    /// Whether this node has already started the services in this term. It may do so only once
    /// (R30).
    fn has_acted_in_term(&self, state: &NodeState) -> bool {
        self.has_acted && state.keeps(Rule::OneActivation)
    }

    /// Starts the services with permission to run until `until`, and announces this to the peers.
    fn start_acting_until(&mut self, state: &mut NodeState, until: Moment, now: Moment) {
        self.has_acted = true;
        state.fault = None;
        state.has_given_up = false;
        state.start_acting(self.term, until);
        if state.is_asked_to_stand(now) {
            state.note_move(self.term, now);
        }

        let ElectionWin { detect, vote, .. } = self.election_win;
        let election_timing =
            ElectionTiming { detect, vote, commit: now.held_since(self.ready_since) };
        state.event(Event::Elected { term: self.term, election_timing });
        self.lease_renewal.send_heartbeats(state, now);
    }

    /// Prevents the services from starting until a majority has acknowledged a new heartbeat (R21).
    /// Called when the clocks or the scheduling have proved unreliable.
    pub(crate) fn require_fresh_lease(&mut self, state: &mut NodeState, now: Moment) {
        self.fresh_after = now;
        self.lease_renewal.send_heartbeats(state, now);
    }

    /// Adds the times at which this master has to wake up to `next_deadline`.
    pub(crate) fn add_deadlines(&self, state: &NodeState, next_deadline: &mut NextDeadline) {
        self.lease_renewal.add_deadlines(state, next_deadline);
        if !self.has_acted && state.keeps(Rule::CheckQuorumForWinner) {
            next_deadline.waits_until(self.ready_since.after(state.dead_after()));
        }
    }

    // ---- queries and edits ----------------------------------------------------------------------

    pub(crate) fn term(&self) -> Term {
        self.term
    }

    /// Whether a configuration has been committed in this term, and no edit is pending (R19).
    pub(crate) fn is_settled(&self) -> bool {
        self.replication.is_settled()
    }

    /// The remaining time of the lease, or `None` if it has ended.
    pub(crate) fn lease_left(&self, state: &NodeState, now: Moment) -> Option<Duration> {
        self.lease_renewal.lease_left(state, now)
    }

    /// Returns for about how long the voters cannot change, because a supervisor may still rely on a
    /// lease that they do not support (R304).
    pub(crate) fn lease_shortfall(&self, state: &NodeState, now: Moment) -> Option<Duration> {
        self.lease_renewal.shortfall(state, now)
    }

    /// Returns the time until which this master holds the lease, whether or not it runs services
    /// (N9). A master without services counts as the owner only once it has committed the
    /// configuration in this term.
    pub(crate) fn held_until(&self, state: &NodeState) -> Option<Moment> {
        match state.safety.activity {
            Activity::Acting { until, .. } => Some(until),
            // The node holds the lease without running services. Either it is a caretaker, which
            // only keeps monitoring alive, or all services are stopped for maintenance.
            Activity::Idle if is_passive(state) && self.replication.is_established() => {
                if self.has_planned_stop() {
                    return None;
                }
                self.lease_renewal.acting_until(state)
            }
            // The node keeps renewing its lease during a slow planned stop (R83).
            Activity::Stopping { is_overdue: false, .. }
                if self.planned_stop.as_ref().is_some_and(PlannedStop::is_draining) =>
            {
                self.lease_renewal.acting_until(state)
            }
            Activity::Idle | Activity::Stopping { .. } => None,
        }
    }

    /// Returns the state needed to decide on an edit after which the cluster would have `members`.
    pub(crate) fn master_context(
        &self,
        state: &NodeState,
        members: &Membership,
        now: Moment,
    ) -> MasterContext<'_> {
        let lease_end = self.lease_renewal.lease_end_under(state, members);
        #[cfg(test)]
        let lease_end = mutant::lease_end_after_edit(&self.lease_renewal, state, lease_end);

        MasterContext {
            term: self.term,
            is_settled: self.is_settled(),
            is_ending: self.has_planned_stop(),
            round_trip: state.round_trip_under(members),
            lease_end,
            lease_shortfall: self.lease_shortfall(state, now),
            replication: &self.replication,
        }
    }

    /// Sends an extra heartbeat to a peer that has just connected.
    pub(crate) fn heartbeat_new_peer(&mut self, state: &mut NodeState, to: &NodeId, now: Moment) {
        self.lease_renewal.heartbeat_new_peer(state, to, now);
    }

    /// Sends an extra heartbeat to every peer, to get up-to-date replies.
    pub(crate) fn heartbeat_all_peers(&mut self, state: &mut NodeState, now: Moment) {
        self.lease_renewal.send_heartbeats(state, now);
    }

    /// Applies the verdict on a configuration edit. An approved configuration is accepted and sent
    /// to the peers. A rejection is reported to `asker`.
    pub(crate) fn decide_edit(
        &mut self,
        state: &mut NodeState,
        asker: EditOrigin,
        verdict: Result<Document, Rejection>,
        now: Moment,
    ) {
        match verdict {
            Ok(document) => state.safety.disk_state.accept(document),
            Err(why) => {
                let outcome = EditOutcome::Rejected(why);
                return self.replication.edit_tracker.decide(state, asker, outcome);
            }
        }

        // If this master is stopping, the edit can only be a change to the attachment (the data
        // replicated along with cluster.yaml). `has_attached` makes the master keep its term until
        // the successor has received that change (N9).
        if let Some(stop) = &mut self.planned_stop {
            stop.has_attached = true;
        }

        self.replication.replace(state, asker);
        self.lease_renewal.send_heartbeats(state, now);
        self.replication.push_to_all(state, now);
    }

    /// Returns the tracker of the configuration edits that were requested from this master.
    pub(crate) fn edit_tracker(&self) -> &EditTracker {
        &self.replication.edit_tracker
    }

    /// Reports the outcome of the pending edit as unknown, because this mastership ends. The next
    /// master may still commit the edit (R43).
    pub(crate) fn abandon_edit(&mut self, state: &mut NodeState) {
        self.replication.edit_tracker.close(state, EditOutcome::Unknown);
    }

    pub(crate) fn has_planned_stop(&self) -> bool {
        self.planned_stop.is_some()
    }

    /// Returns a helper that checks which peers could take over from this master.
    pub(crate) fn handover_check<'a>(
        &'a self,
        state: &'a NodeState,
        now: Moment,
    ) -> HandoverCheck<'a> {
        HandoverCheck {
            state,
            lease: &self.lease_renewal.lease,
            replication: &self.replication,
            max_lag: state.lag_limit(),
            now,
        }
    }

    // ---- heartbeats ------------------------------------------------------------------------

    /// Handles a voter's reply to a heartbeat, which grants or refuses its promise (R17, R25).
    pub(crate) fn on_heartbeat_ack(
        &mut self,
        state: &mut NodeState,
        from: &NodeId,
        ack: &HeartbeatAck,
        now: Moment,
    ) -> Transition {
        if ack.term != self.term && state.keeps(Rule::LeaseOfOwnTerm) {
            return Transition::Stay;
        }

        match &ack.verdict {
            VoterDecision::Granted => {
                self.lease_renewal.supported(state, from, ack, now);
                self.replication.push_if_missing(state, from, ack, now);
            }
            VoterDecision::Refused(VoteRefusal::StaleTerm { mine }) if *mine > self.term => {
                // The peer is in a later term. That can make the master step down, but only if
                // cluster.yaml lists the peer as a voter, with the disk id that the peer reports
                // (P10).
                if state.is_voter_with_disk(from, ack.presence.storage) {
                    return self.on_later_term(state, from, *mine, now);
                }
            }
            VoterDecision::Refused(_) => {}
        }

        self.advance(state, now)
    }

    /// Handles a peer's acknowledgement that it has stored the configuration on disk.
    pub(crate) fn on_append_ack(
        &mut self,
        state: &mut NodeState,
        from: &NodeId,
        ack: &AppendAck,
        now: Moment,
    ) -> Transition {
        self.replication.count(state, from, ack);
        self.advance(state, now)
    }
}

/// Whether this node, as master, should hold the lease without running services. That is the case
/// while all services are stopped for maintenance (R77). It is also the case if the node is a
/// caretaker, which only keeps monitoring alive while the real master is lost (N9).
fn is_passive(state: &NodeState) -> bool {
    state.is_suspended() || state.other_incumbent().is_some()
}
