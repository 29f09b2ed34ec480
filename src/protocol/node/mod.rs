//! The node as a state machine: one input and the time in, one set of effects out.
//!
//! A step handles the time first, then the input, then everything that has become due, then events,
//! and checks the invariants last. This module passes inputs to the roles, and performs the changes
//! of role that they request.

mod inbox;
mod pending_handover;
mod forwarded_edit;
mod view;

use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use core::time::Duration;

use crate::data::durable::{Document, Durable};
use crate::data::effects::{Alarm, Effects, Input};
use crate::data::membership::Member;
use crate::data::outlook::MasterPosition;
use crate::data::status::{RankedMember, Status, StatusSummary};
use crate::data::types::{Label, Moment, NodeId, Term};
use crate::data::undo::UndoReport;
use crate::identity::meeting::Standing;
use crate::node::forwarded_edit::ForwardedEdit;
use crate::node::pending_handover::PendingHandover;
use crate::roles::candidate::Candidate;
use crate::roles::follower::Follower;
use crate::roles::master::Master;
use crate::roles::transition::{StandDelay, Transition};
use crate::state::activity::Activity;
use crate::state::beats::Beats;
use crate::state::cluster_view::ClusterView;
use crate::state::deadline::NextDeadline;
use crate::state::node_state::NodeState;
use crate::state::selection::lag::LastMaster;
use crate::state::selection::ranking;

pub use crate::mutant::Rule;

/// The maximum number of role changes in one step. More would be a loop.
const TURNS_MAX: usize = 8;

/// The present role. Each variant owns the state that only this role needs.
#[derive(Clone, Hash, Debug)]
pub(crate) enum Role {
    /// Follows a master, or waits for one.
    Follower(Follower),
    /// Stands for election.
    Candidate(Candidate),
    /// Won a term.
    Master(Box<Master>),
}

/// One node of the cluster. Every input goes through [`Node::step`].
#[derive(Clone, Hash, Debug)]
pub struct Node {
    pub(crate) voter: NodeState,
    pub(crate) role: Role,
    pub(crate) cluster_view: ClusterView,
    pub(crate) pending_handover: Option<PendingHandover>,
    pub(crate) forwarded_edit: Option<ForwardedEdit>,
    beats: Beats,
    leave_by: Option<Moment>,
    /// The term of the last `TimeoutNow` that was followed. Each is valid once (R39).
    pub(crate) timeout_now_of: Option<Term>,
}

impl Node {
    /// A node at the start of its process. `durable` has just been written back to disk (R5), and
    /// nothing that an earlier process of this node ran still acts. `seed` determines all
    /// randomness.
    pub fn new(durable: Durable, now: Moment, seed: u64) -> Self {
        let mut voter = NodeState::new(durable, now, seed);
        let role = Role::Follower(Follower::new(&mut voter, StandDelay::from(now)));
        let cluster_view = ClusterView::new(now);
        Self {
            voter,
            role,
            cluster_view,
            pending_handover: None,
            forwarded_edit: None,
            beats: Beats::default(),
            leave_by: None,
            timeout_now_of: None,
        }
    }

    /// The same as `new`, but without randomness: every random span is the middle of its range.
    #[cfg(test)]
    pub(crate) fn without_jitter(durable: Durable, now: Moment, seed: u64) -> Self {
        let mut node = Self::new(durable, now, seed);
        node.voter.rng = node.voter.rng.without_jitter();
        node.role = Role::Follower(Follower::new(&mut node.voter, StandDelay::from(now)));
        node
    }

    /// The same node with `rule` disabled, to show that tests notice.
    #[cfg(test)]
    pub fn without(mut self, rule: Rule) -> Self {
        self.voter.disk_state.mutation = crate::mutant::Mutation::breaking(rule);
        self
    }

    /// The disabled rule, for the decisions that the daemon makes outside of `step`.
    #[cfg(test)]
    pub(crate) fn mutation(&self) -> &crate::mutant::Mutation {
        &self.voter.disk_state.mutation
    }

    /// The same node, held off for another `left`, because of a step-down before this process
    /// started.
    pub fn held_off(mut self, left: Duration, now: Moment) -> Self {
        self.voter.hold_off = Some(now.after(left));
        self
    }

    /// The same node with the [`Self::has_given_up`] of its previous process.
    pub fn with_given_up(mut self, has_given_up: bool) -> Self {
        self.voter.has_given_up = has_given_up;
        self
    }

    /// Whether a hook or a program kept failing in its last mastership. That has to survive a
    /// restart (R41).
    pub fn has_given_up(&self) -> bool {
        self.voter.has_given_up
    }

    /// The same node with a `position` command, which answers `Effects::sample`.
    pub fn with_position_command(mut self) -> Self {
        self.voter.sampler.has_command = true;
        self
    }

    /// Sets whether there is a `position` command from now on: that of a service comes and goes.
    pub fn set_position_command(&mut self, has_command: bool) {
        self.voter.sampler.has_command = has_command;
    }

    /// Sets whether the cluster has removed the service that had the `position` (R98).
    pub fn set_position_removed(&mut self, is_removed: bool) {
        self.voter.sampler.is_position_removed = is_removed;
    }

    /// The services whose last failure on this node had a cause that all nodes shared (R177).
    pub fn shared_failures(&self) -> &BTreeSet<Label> {
        &self.voter.placement.shared_failures.verdicts
    }

    /// What this node was last told about undoing its mastership.
    pub fn undo(&self) -> UndoReport {
        self.voter.undo
    }

    /// The same node with the [`Self::stored_last_master`] of its previous process.
    pub fn with_last_master(mut self, stored: Option<MasterPosition>) -> Self {
        self.voter.last_master = LastMaster::restored(stored);
        self
    }

    /// The master's position that has to survive a restart. It changes rarely (R98).
    pub fn stored_last_master(&self) -> Option<&MasterPosition> {
        self.voter.last_master.stored.as_ref()
    }

    /// The same node with hooks, whose state is part of its very first message.
    pub fn with_undo(mut self, report: UndoReport) -> Self {
        self.voter.undo = report;
        self
    }

    /// Until when this node is held off after a step-down, if it is.
    pub fn hold_off(&self) -> Option<Moment> {
        self.voter.hold_off
    }

    /// The newest record, which may not be on disk yet.
    pub fn durable(&self) -> &Durable {
        self.voter.durable()
    }

    /// The newest document known to be committed.
    pub fn committed(&self) -> &Document {
        &self.voter.durable().committed
    }

    /// All other members of the accepted and the committed document: the nodes to connect to, and
    /// whose keys to trust (R74).
    pub fn known_members(&self) -> Vec<Member> {
        self.voter.known_members()
    }

    /// The status of this node at `now`.
    pub fn status(&self, now: Moment) -> Status {
        view::of(self, now)
    }

    /// The most frequently read fields, as of the last step, with the role at `now`.
    pub fn summary(&self, now: Moment) -> StatusSummary {
        view::summary(self, now)
    }

    /// All members in the order in which they would lead at `now`. Those that could not come last.
    pub fn ranking(&self, now: Moment) -> Vec<RankedMember> {
        ranking::of(&self.voter, now)
    }

    /// What decides at `now` whether this node gives way to a recovery of its cluster.
    pub fn standing(&self, now: Moment) -> Standing {
        Standing::of(&self.voter, &self.cluster_view, now)
    }

    /// Handles one input, and returns the effects. `now` is read after the last operation that
    /// could block (R20).
    pub fn step(&mut self, now: Moment, input: Input) -> Effects {
        self.check_expired_lease(now);
        self.voter.adapt_promise(now);
        self.take(now, input);
        self.voter.watch_outages(now);
        self.voter.watch_failbacks(now);
        self.watch_data(now);
        self.answer_deferred_votes(now);
        self.advance_plan(now);
        self.advance(now);
        self.watch_data(now);
        self.share_sample(now);
        if !matches!(self.role, Role::Master(_)) {
            self.beats.send_if_due(&mut self.voter, now);
        }
        self.cluster_view.observe(&mut self.voter, now);
        self.check_pending_handover(now);
        self.expire_forwarded_edit(now);
        self.check_left(now);
        self.check_invariants();
        let mut effects = self.voter.take_effects(now);
        effects.wake = self.wake(now);
        effects
    }

    /// A lease that ended while this node was not running ends before anything else happens.
    fn check_expired_lease(&mut self, now: Moment) {
        if let Role::Master(master) = &mut self.role
            && let Some(transition) = master.check_expired_lease(&mut self.voter, now)
        {
            self.enter_role(transition, now);
        }
        self.voter.watch_stop(now);
    }

    fn take(&mut self, now: Moment, input: Input) {
        match input {
            Input::Tick => {}
            Input::Received { from, message } => self.receive(now, &from, message),
            Input::Connected { to } => self.heartbeat_new_peer(now, &to),
            Input::Persisted { sequence } => self.voter.persisted(sequence),
            Input::PersistRefused => self.voter.storage_refused(),
            Input::PersistFailed { error } => self.voter.storage_failed(error, now),
            Input::Withdraw { reason } => {
                self.voter.withdrawn = Some(reason);
                if matches!(self.role, Role::Candidate(_)) {
                    self.enter_role(Transition::Follow(StandDelay::from(now)), now);
                }
            }
            Input::Resume => self.voter.withdrawn = None,
            Input::Stopped { term } => self.voter.stopped(term),
            Input::Undo(report) => self.voter.set_undo(report, now),
            Input::StopTime(stop_time) => self.voter.stop_time = stop_time,
            Input::RunsJob(runs_job) => self.voter.runs_job = runs_job,
            Input::HooksChanged => {
                self.voter.has_given_up = false;
                self.voter.has_failed_to_undo = false;
            }
            Input::AwaitsFence(awaits) => self.voter.awaits_fence = awaits,
            Input::FormerHolders(nodes) => self.voter.former_holders = nodes,
            Input::HandBack { to } => self.plan_hand_back(now, to),
            Input::IsHolder(is_holder) => self.voter.departure.is_holder = is_holder,
            Input::EndRecorded { term } => self.voter.departure.recorded_end = Some(term),
            Input::LeftBehind { node, term } => {
                self.voter.alarm(Alarm::NotUndone { node, term }, now)
            }
            Input::CrashCleared { term } => self.voter.release_crashed(term, now),
            Input::Suspicion(clock_fault) => {
                self.voter.alarm(Alarm::Suspicion(clock_fault), now);
                if let Role::Master(master) = &mut self.role {
                    master.require_fresh_lease(&mut self.voter, now);
                }
            }
            Input::Condition(fitness) => {
                let old = core::mem::replace(&mut self.voter.fitness, fitness);
                self.voter.watch_definitions(&old, now);
                if let Role::Master(master) = &mut self.role {
                    master.on_fitness(&mut self.voter, &old, now);
                }
            }
            Input::Sampled { began } => self.voter.sampled(began),
            Input::Asked { request, client_request } => self.ask(now, request, client_request),
            Input::Leave => {
                self.voter.departure.announced.get_or_insert(now);
                self.leave(now);
            }
            Input::Restart => self.leave(now),
        }
    }

    // ---- roles -------------------------------------------------------------------------------

    /// Does what has become due, until nothing is left.
    fn advance(&mut self, now: Moment) {
        for _ in 0..TURNS_MAX {
            let transition = match &mut self.role {
                Role::Follower(follower) => {
                    let is_my_turn = follower.wants_to_stand(&mut self.voter, now);
                    if is_my_turn { Transition::Stand(None) } else { Transition::Stay }
                }
                Role::Candidate(candidate) => candidate.advance(&mut self.voter, now),
                Role::Master(master) => master.advance(&mut self.voter, now),
            };
            if transition == Transition::Stay {
                return;
            }
            self.enter_role(transition, now);
        }
    }

    pub(crate) fn enter_role(&mut self, transition: Transition, now: Moment) {
        let failed_elections = match &self.role {
            Role::Follower(follower) => follower.failed_elections(),
            Role::Candidate(candidate) => candidate.failed_elections(),
            Role::Master(_) => 0,
        };
        let next = match transition {
            Transition::Stay => return,
            Transition::Follow(timeout) => Role::Follower(Follower::new(&mut self.voter, timeout)),
            Transition::Stand(release) => {
                match Candidate::begin(&mut self.voter, release, failed_elections, now) {
                    Some(candidate) => Role::Candidate(candidate),
                    None => {
                        let floor = now.after(self.voter.timing().round_limit());
                        let timeout = StandDelay { floor, failed_elections, is_eager: false };
                        Role::Follower(Follower::new(&mut self.voter, timeout))
                    }
                }
            }
            Transition::Lead(election_win) => {
                Role::Master(Box::new(Master::begin(&mut self.voter, election_win, now)))
            }
        };
        if let Role::Master(master) = &mut self.role {
            master.abandon_edit(&mut self.voter);
            self.voter.sampler.end_survey();
        }
        self.role = next;
    }

    /// The remaining time of this node's own lease, if it holds one.
    pub(crate) fn lease_left(&self, now: Moment) -> Option<Duration> {
        match &self.role {
            Role::Master(master) => master.lease_left(&self.voter, now),
            Role::Follower(_) | Role::Candidate(_) => None,
        }
    }

    /// The term in which this node may commit attachments, and until when, whether or not it acts
    /// (N9).
    pub fn held_lease(&self) -> Option<(Term, Moment)> {
        match &self.role {
            Role::Master(master) => Some((master.term(), master.held_until(&self.voter)?)),
            Role::Follower(_) | Role::Candidate(_) => None,
        }
    }

    /// The master, or the winner of a term in which nothing acts.
    pub fn lease_holder(&self, now: Moment) -> Option<NodeId> {
        if let Some(master) = &self.cluster_view.master {
            return Some(master.id.clone());
        }
        if self.held_lease().is_some_and(|(_, until)| !now.may_have_reached(until)) {
            return Some(self.voter.me.clone());
        }
        let promise = self.voter.running_promise(now)?;
        let is_caretaker =
            self.durable().incumbent.as_ref().is_some_and(|it| *it != promise.holder);
        let is_settled = promise.term == self.committed().position.term;
        if is_settled && (is_caretaker || self.voter.is_suspended()) {
            return Some(promise.holder.clone());
        }
        None
    }

    /// The master that is stopping under a lease which it still renews, if there is one (R83).
    pub(crate) fn stopping_master(&self, now: Moment) -> Option<&NodeId> {
        let voter = &self.voter;
        if let Role::Master(master) = &self.role {
            let is_in_time = master.has_planned_stop() && !voter.activity.is_overdue();
            return is_in_time.then_some(&voter.me);
        }
        let master = &voter.running_promise(now)?.holder;
        voter.peers.get(master)?.presence.is_stopping.then_some(master)
    }

    /// Whether this master has planned a handover, and waits for the replies that let it begin.
    pub fn plans_handover(&self) -> bool {
        matches!(&self.role, Role::Master(master) if master.plan.is_some())
    }

    /// The term whose release waits for `Input::EndRecorded` (R169).
    pub fn unrecorded_end(&self, now: Moment) -> Option<Term> {
        let Role::Master(master) = &self.role else { return None };
        master.awaits_record(&self.voter, now).then(|| master.term())
    }

    /// The master for which this node delays its exit (R168).
    pub fn awaited_master(&self, now: Moment) -> Option<&NodeId> {
        self.voter.awaited_master(now)
    }

    // ---- state reports -----------------------------------------------------------------------

    fn heartbeat_new_peer(&mut self, now: Moment, to: &NodeId) {
        if let Role::Master(master) = &mut self.role {
            master.heartbeat_new_peer(&mut self.voter, to, now);
            return;
        }
        self.voter.introduce(to, now);
    }

    fn watch_data(&mut self, now: Moment) {
        self.voter.watch_samples(matches!(self.role, Role::Master(_)), now);
        self.voter.watch_last_master(now);
    }

    /// Other voters may be waiting for a new sample, or have to be asked for theirs (R96, R97).
    fn share_sample(&mut self, now: Moment) {
        if self.voter.sampler.take_news() {
            for to in self.voter.other_voter_names() {
                self.heartbeat_new_peer(now, &to);
            }
        }
    }

    // ---- shutdown ----------------------------------------------------------------------------

    fn leave(&mut self, now: Moment) {
        if self.leave_by.is_some() {
            return;
        }
        let timing = self.voter.timing();
        self.voter.is_leaving = true;
        self.leave_by = Some(now);
        match &mut self.role {
            Role::Follower(_) => {}
            Role::Candidate(_) => self.enter_role(Transition::Follow(StandDelay::from(now)), now),
            Role::Master(master) => {
                self.leave_by =
                    Some(now.after(timing.stop_budget()).after(timing.dead_after() / 2));
                if !master.has_planned_stop() {
                    self.plan_to_leave(now);
                }
                return;
            }
        }
        self.announce_leave(now);
    }

    /// Without this, peers would count a follower as present for `dead_after` after its exit.
    fn announce_leave(&mut self, now: Moment) {
        for to in self.voter.peer_names() {
            self.voter.introduce(&to, now);
        }
    }

    /// Whether this node holds nothing any more, and its vote is no longer needed.
    fn check_left(&mut self, now: Moment) {
        let Some(mut leave_by) = self.leave_by else { return };
        if self.stopping_master(now) == Some(&self.voter.me) {
            // The wait for the successor begins when the stop is complete.
            leave_by = leave_by.latest(now.after(self.voter.dead_after() / 2));
            self.leave_by = Some(leave_by);
        }
        let is_free =
            !matches!(self.role, Role::Master(_)) && self.voter.activity == Activity::Idle;
        let is_replaced = self.cluster_view.master.as_ref().is_some_and(|m| m.id != self.voter.me);
        let is_alone = self.voter.other_voters().next().is_none();
        let is_done = is_replaced || is_alone || now.has_surely_reached(leave_by);
        let may_settle = is_free || !self.voter.keeps(Rule::SettledWhenFree);
        let is_settled = !is_alone || (may_settle && self.voter.settle(now));
        let is_needed = self.voter.awaited_master(now).is_some();
        self.voter.effects.left = is_free && is_done && is_settled && !is_needed;
    }

    // ---- the end of a step -------------------------------------------------------------------

    fn wake(&self, now: Moment) -> Option<Moment> {
        let mut next_deadline = NextDeadline::new(now);
        match &self.role {
            Role::Follower(follower) => {
                follower.add_deadlines(&self.voter, now, &mut next_deadline)
            }
            Role::Candidate(candidate) => candidate.add_deadlines(&mut next_deadline),
            Role::Master(master) => master.add_deadlines(&self.voter, &mut next_deadline),
        }
        if !matches!(self.role, Role::Master(_)) {
            next_deadline.waits_until(self.beats.deadline(&self.voter, now));
        }
        self.voter.sampler.add_deadlines(now, &mut next_deadline);
        if let Some(promise) = self.voter.running_promise(now) {
            next_deadline.waits_until(promise.until);
        }
        if let Activity::Stopping { kill, is_overdue: false, .. } = self.voter.activity {
            let timing = self.voter.timing();
            next_deadline.ends_at(kill.after(timing.kill()).after(timing.margin()));
        }
        for silence in self.voter.peers.silences(now, self.voter.dead_after()) {
            next_deadline.waits_until(silence);
        }
        let edit_deadline = self.forwarded_edit.as_ref().map(ForwardedEdit::deadline);
        let handover_deadline = self.pending_handover.as_ref().map(PendingHandover::deadline);
        for end in [edit_deadline, handover_deadline, self.leave_by].into_iter().flatten() {
            if !now.has_surely_reached(end) {
                next_deadline.waits_until(end);
            }
        }
        next_deadline.wake()
    }

    /// Checks what must hold after every step, in release builds too.
    fn check_invariants(&self) {
        let durable = self.voter.durable();
        let acting_in = match self.voter.activity {
            Activity::Acting { term, .. } => Some(term),
            Activity::Idle | Activity::Stopping { .. } => None,
        };
        match &self.role {
            Role::Master(master) => {
                assert_eq!(master.term(), durable.term, "a master is in its own term");
                assert_eq!(
                    durable.vote.as_ref(),
                    Some(&self.voter.me),
                    "a master voted for itself"
                );
                assert!(acting_in.is_none_or(|t| t == master.term()), "it acts in its own term");
            }
            Role::Follower(_) | Role::Candidate(_) => {
                assert!(acting_in.is_none(), "only a master acts");
            }
        }
    }
}
