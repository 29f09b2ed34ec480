//! The node's state machine. Each step takes one input and the current time, and returns a set of
//! effects.
//!
//! A step first handles the passage of time, then the input, then all work that has become due.
//! Finally it emits events and checks the invariants. This module passes inputs to the current role
//! (follower, candidate or master), and performs the role changes that the roles request.
//!
//! A master *acts* while it runs the services. A node can hold the lease without acting: during a
//! maintenance stop, or as a *caretaker*, which only keeps monitoring alive until the last master
//! returns. A *promise* is a voter's commitment not to elect another master for a given time.

mod inbox;
mod pending_handover;
mod forwarded_edit;
mod view;
mod shutdown;

use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use core::time::Duration;

use crate::data::durable::{Document, Durable};
use crate::data::effects::{Alarm, Effects, Input};
use crate::data::membership::Member;
use crate::data::outlook::{MasterPosition, PositionService};
use crate::data::status::{RankedMember, Status, StatusSummary};
use crate::data::types::{Label, Moment, NodeId, Term};
use crate::data::undo::UndoReport;
use crate::identity::meeting::Standing;
use crate::node::forwarded_edit::ForwardedEdit;
use crate::node::pending_handover::PendingHandover;
use crate::roles::candidate::Candidate;
use crate::roles::edit_tracker::EditTracker;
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

/// The maximum number of role changes in one step. The limit guards against an endless loop.
const ROLE_CHANGES_MAX: usize = 8;

/// The node's current role. Each variant owns the state that only this role needs.
#[derive(Clone, Hash, Debug)]
pub(crate) enum Role {
    /// The node follows a master, or waits for one.
    Follower(Follower),
    /// The node is running for election.
    Candidate(Candidate),
    /// The node has won an election. It has not necessarily begun to act as master yet.
    Master(Box<Master>),
}

/// One node of the cluster. Every input goes through [`Node::step`].
///
/// The optional fields begin as `None`, and survive a change of role:
///
/// | field | set by | cleared by |
/// |---|---|---|
/// | `pending_handover` | `await_new_master` | `check_pending_handover` or `refuse_handover` |
/// | `forwarded_edit` | `ask_edit` | `end_forwarded_edit`, on the master's reply or a timeout |
/// | `former_edits` | `enter_role`, when a mastership ends | never |
/// | `leave_by` | `leave`; `check_left` postpones it while this master stops | never |
/// | `timeout_now_of` | `on_timeout_now`, for each accepted message | never |
#[derive(Clone, Hash, Debug)]
pub struct Node {
    /// The state that all roles share.
    pub(crate) state: NodeState,
    /// The current role. Only `enter_role` replaces it, which discards the state of the old role.
    pub(crate) role: Role,
    /// What this node reports about the master and the quorum. It is updated near the end of a
    /// step, so the handlers of an input see the view of the previous step.
    pub(crate) cluster_view: ClusterView,
    /// The transfer or step-down for which a local client awaits the reply.
    pub(crate) pending_handover: Option<PendingHandover>,
    /// The edit of a local client that this node has sent to the master, until the client has its
    /// reply.
    pub(crate) forwarded_edit: Option<ForwardedEdit>,
    /// The term of this process's last mastership that has ended, and the edits that it received.
    pub(crate) former_edits: Option<(Term, EditTracker)>,
    /// The schedule on which a node that is not master sends its state to its peers.
    beats: Beats,
    /// Set once the node is shutting down: the time at which it stops waiting for a successor. Only
    /// a master waits. In any other role, this is the time at which the shutdown began.
    leave_by: Option<Moment>,
    /// The term of the last `TimeoutNow` message that this node has accepted. With that message, a
    /// master that hands over tells its successor to run for election at once. The term is stored
    /// so that a duplicate of the message is ignored (R39).
    pub(crate) timeout_now_of: Option<Term>,
}

impl Node {
    /// Creates the node when its process starts. `seed` determines all randomness.
    ///
    /// The caller must have just written `durable` back to disk (R5). All programs that an earlier
    /// process of this node started as master must have stopped.
    pub fn new(durable: Durable, now: Moment, seed: u64) -> Self {
        let mut state = NodeState::new(durable, now, seed);
        let role = Role::Follower(Follower::new(&mut state, StandDelay::from(now)));
        let cluster_view = ClusterView::new(now);

        Self {
            state,
            role,
            cluster_view,
            pending_handover: None,
            forwarded_edit: None,
            former_edits: None,
            beats: Beats::default(),
            leave_by: None,
            timeout_now_of: None,
        }
    }

    /// Handles one input, and returns the effects. The caller must read `now` after the last
    /// operation that could block (R20).
    ///
    /// A step proceeds in this order:
    ///
    /// 1. End the lease if it has expired, so that no input is handled under an expired lease.
    /// 2. Update the state from the input and the `watch_*` calls.
    /// 3. Let the role do its work, which may change the role.
    /// 4. Based on the final role, reply to clients, decide whether to exit, and compute the next
    ///    wake-up.
    pub fn step(&mut self, now: Moment, input: Input) -> Effects {
        self.check_expired_lease(now);
        self.state.adapt_promise(now);

        self.handle_input(now, input);

        // Do the work that the input or the passage of time has made due.
        self.state.watch_outages(now);
        self.state.watch_failbacks(now);
        self.watch_data(now);
        self.answer_deferred_votes(now);
        self.advance_plan(now);
        self.advance(now);
        // Call `watch_data` again, because `advance` may have changed this node's role. The role
        // determines whether the node has to measure how up to date its data is.
        self.watch_data(now);
        self.share_sample(now);

        if !matches!(self.role, Role::Master(_)) {
            self.beats.send_if_due(&mut self.state, now);
        }

        // Report changes of master, and reply to waiting clients.
        self.cluster_view.observe(&mut self.state, now);
        self.check_pending_handover(now);
        self.expire_forwarded_edit(now);
        self.check_left(now);

        self.check_invariants();
        let mut effects = self.state.take_effects(now);
        effects.wake = self.wake(now);
        effects
    }

    /// Ends a lease that has expired since the last step, for example while the process was paused.
    /// This must happen before the input is handled.
    fn check_expired_lease(&mut self, now: Moment) {
        if let Role::Master(master) = &mut self.role
            && let Some(transition) = master.check_expired_lease(&mut self.state, now)
        {
            self.enter_role(transition, now);
        }
        self.state.watch_stop(now);
    }

    /// Applies one input. Most inputs only update the state, and the rest of `step` acts on it.
    fn handle_input(&mut self, now: Moment, input: Input) {
        match input {
            Input::Tick => {}
            Input::Received { from, message } => self.receive(now, &from, message),
            Input::Connected { to } => self.heartbeat_new_peer(now, &to),
            Input::Persisted { sequence } => self.state.persisted(sequence),
            Input::PersistRefused => self.state.storage_refused(),
            Input::PersistFailed { error } => self.state.storage_failed(error, now),
            Input::Withdraw { reason } => {
                self.state.safety.withdrawn = Some(reason);
                if matches!(self.role, Role::Candidate(_)) {
                    self.enter_role(Transition::Follow(StandDelay::from(now)), now);
                }
            }
            Input::Resume => self.state.safety.withdrawn = None,
            Input::Stopped { term } => self.state.stopped(term),
            Input::Undo(report) => self.state.set_undo(report, now),
            Input::StopTime(stop_time) => self.state.stop_time = stop_time,
            Input::RunsJob(runs_job) => self.state.runs_job = runs_job,
            Input::HooksChanged => {
                self.state.has_given_up = false;
                self.state.has_failed_to_undo = false;
            }
            Input::AwaitsFence(awaits) => self.state.awaits_fence = awaits,
            Input::FormerHolders(nodes) => self.state.former_holders = nodes,
            Input::HandBack { to } => self.plan_hand_back(now, to),
            Input::IsHolder(is_holder) => self.state.departure.is_holder = is_holder,
            Input::EndRecorded { term } => self.state.departure.recorded_end = Some(term),
            Input::LeftBehind { node, term } => {
                self.state.alarm(Alarm::NotUndone { node, term }, now)
            }
            Input::CrashCleared { term } => self.state.release_crashed(term, now),
            Input::Suspicion(clock_fault) => {
                self.state.alarm(Alarm::Suspicion(clock_fault), now);
                if let Role::Master(master) = &mut self.role {
                    master.require_fresh_lease(&mut self.state, now);
                }
            }
            Input::Condition(fitness) => {
                let old = core::mem::replace(&mut self.state.fitness, fitness);
                self.state.watch_definitions(&old, now);
                if let Role::Master(master) = &mut self.role {
                    master.on_fitness(&mut self.state, &old, now);
                }
            }
            Input::Sampled { began } => self.state.sampled(began),
            Input::Asked { request, client_request } => self.ask(now, request, client_request),
            // `Leave` and `Restart` both shut the daemon down, but only `Leave` announces that this
            // node will not be back soon (R168).
            Input::Leave => {
                self.state.departure.announced.get_or_insert(now);
                self.leave(now);
            }
            Input::Restart => self.leave(now),
            Input::ExitUncleaned(scope) => {
                if self.state.undo.state.open_term().is_some() {
                    self.state.departure.uncleaned_exit = Some(scope);
                    self.announce_leave(now);
                }
            }
        }
    }

    // ---- settings and queries for the daemon ----------------------------------------------------

    /// Like `new`, but without randomness: every random delay is the midpoint of its range.
    #[cfg(test)]
    pub(crate) fn without_jitter(durable: Durable, now: Moment, seed: u64) -> Self {
        let mut node = Self::new(durable, now, seed);
        node.state.rng = node.state.rng.without_jitter();
        node.role = Role::Follower(Follower::new(&mut node.state, StandDelay::from(now)));
        node
    }

    /// Disables `rule` in this node, for mutation tests.
    #[cfg(test)]
    pub fn without(mut self, rule: Rule) -> Self {
        self.state.safety.disk_state.mutation = crate::mutant::Mutation::breaking(rule);
        self
    }

    /// Returns the disabled rule, so that tests can also apply it to the decisions that the daemon
    /// makes outside of `step`.
    #[cfg(test)]
    pub(crate) fn mutation(&self) -> &crate::mutant::Mutation {
        &self.state.safety.disk_state.mutation
    }

    /// Restores the hold-off that began when the previous process stepped down. For the duration
    /// `left`, the node runs for election only if no other node can lead.
    pub fn held_off(mut self, left: Duration, now: Moment) -> Self {
        self.state.hold_off = Some(now.after(left));
        self
    }

    /// Restores the value of [`Self::has_given_up`] from the previous process.
    pub fn with_given_up(mut self, has_given_up: bool) -> Self {
        self.state.has_given_up = has_given_up;
        self
    }

    /// Returns whether this node gave up its last term as master because a hook or a program kept
    /// failing. The caller must preserve this value across restarts (R41).
    pub fn has_given_up(&self) -> bool {
        self.state.has_given_up
    }

    /// Declares that the node has a `position` command, which reports how up to date its data is.
    /// The daemon runs the command when `Effects::sample` is set.
    pub fn with_position_command(mut self) -> Self {
        self.state.sampler.has_command = true;
        self
    }

    /// Declares that the node has the program of `quorate serve -- CMD`. The voters then let that
    /// program finish before so many of them exit that no majority remains (R168).
    pub fn with_main_program(mut self) -> Self {
        self.state.departure.has_main_program = true;
        self
    }

    /// Sets whether the node has a `position` command. This can change at runtime, because the
    /// command may belong to a service that is added or removed.
    pub fn set_position_command(&mut self, has_command: bool) {
        self.state.sampler.has_command = has_command;
    }

    /// Sets what the record of the services says about the `position` command (R98).
    pub fn set_position_service(&mut self, service: PositionService) {
        self.state.sampler.position_service = service;
    }

    /// Returns the services whose last failure on this node had a cause common to all nodes (R177).
    pub fn shared_failures(&self) -> &BTreeSet<Label> {
        &self.state.placement.shared_failures.verdicts
    }

    /// Returns the daemon's last report on the cleanup after this node's term as master.
    pub fn undo(&self) -> UndoReport {
        self.state.undo
    }

    /// Restores the value of [`Self::stored_last_master`] from the previous process.
    pub fn with_last_master(mut self, stored: Option<MasterPosition>) -> Self {
        self.state.last_master = LastMaster::restored(stored);
        self
    }

    /// Returns how up to date the last master's data was, as measured by the `position` command.
    /// The caller must preserve this value across restarts. The value changes rarely (R98).
    pub fn stored_last_master(&self) -> Option<&MasterPosition> {
        self.state.last_master.stored.as_ref()
    }

    /// Sets the initial cleanup state of a node with hooks, so that even the node's first message
    /// reports that state.
    pub fn with_undo(mut self, report: UndoReport) -> Self {
        self.state.undo = report;
        self
    }

    /// Returns the end of the hold-off after a step-down, if there is one. Until then, the node
    /// runs for election only if no other node can lead.
    pub fn hold_off(&self) -> Option<Moment> {
        self.state.hold_off
    }

    /// Returns the newest persistent state, which may not be on disk yet.
    pub fn durable(&self) -> &Durable {
        self.state.durable()
    }

    /// Returns the newest cluster.yaml that is known to be committed.
    pub fn committed(&self) -> &Document {
        &self.state.durable().committed
    }

    /// Returns the other members that the accepted or the committed cluster.yaml lists. The daemon
    /// connects to these nodes and trusts their keys (R74).
    pub fn known_members(&self) -> Vec<Member> {
        self.state.known_members()
    }

    /// Returns the status of this node at `now`.
    pub fn status(&self, now: Moment) -> Status {
        view::of(self, now)
    }

    /// Returns the most frequently read status fields. The role is evaluated at `now`, and the
    /// other fields are as of the last step.
    pub fn summary(&self, now: Moment) -> StatusSummary {
        view::summary(self, now)
    }

    /// Returns all members in the order in which they would become master at `now`. Members that
    /// cannot lead come last.
    pub fn ranking(&self, now: Moment) -> Vec<RankedMember> {
        ranking::of(&self.state, now)
    }

    /// Returns whether this node's cluster has a master, and how long its daemons have been
    /// running. These facts are needed if some nodes have split off by forced recovery. They decide
    /// whether this node gives way to the recovered cluster.
    pub fn standing(&self, now: Moment) -> Standing {
        Standing::of(&self.state, &self.cluster_view, now)
    }

    // ---- roles -------------------------------------------------------------------------------

    /// Lets the current role do the work that is due, and repeats this until the role stops
    /// changing.
    fn advance(&mut self, now: Moment) {
        for _ in 0..ROLE_CHANGES_MAX {
            let transition = match &mut self.role {
                Role::Follower(follower) => {
                    let is_my_turn = follower.decide_to_stand(&mut self.state, now);
                    if is_my_turn { Transition::Stand(None) } else { Transition::Stay }
                }
                Role::Candidate(candidate) => candidate.advance(&mut self.state, now),
                Role::Master(master) => master.advance(&mut self.state, now),
            };

            if transition == Transition::Stay {
                return;
            }
            self.enter_role(transition, now);
        }
    }

    /// Performs the role change that `transition` requests. The new role is always built afresh,
    /// even if a follower becomes a follower.
    pub(crate) fn enter_role(&mut self, transition: Transition, now: Moment) {
        let failed_elections = match &self.role {
            Role::Follower(follower) => follower.failed_elections(),
            Role::Candidate(candidate) => candidate.failed_elections(),
            Role::Master(_) => 0,
        };

        let next = match transition {
            Transition::Stay => return,
            Transition::Follow(timeout) => Role::Follower(Follower::new(&mut self.state, timeout)),
            Transition::Stand(release) => {
                match Candidate::begin(&mut self.state, release, failed_elections, now) {
                    Some(candidate) => Role::Candidate(candidate),
                    None => {
                        // The node may not run for election yet. Try again later.
                        let floor = now.after(self.state.timing().round_limit());
                        let timeout = StandDelay { floor, failed_elections, is_eager: false };
                        Role::Follower(Follower::new(&mut self.state, timeout))
                    }
                }
            }
            Transition::Lead(election_win) => {
                Role::Master(Box::new(Master::begin(&mut self.state, election_win, now)))
            }
        };

        // If this node leaves the master role, end the work that only a master can finish.
        if let Role::Master(master) = &mut self.role {
            master.abandon_edit(&mut self.state);
            self.former_edits = Some((master.term(), master.edit_tracker().clone()));
            self.state.sampler.end_survey();
        }
        self.role = next;
    }

    /// Returns the remaining time of this node's own lease, if it holds one.
    pub(crate) fn lease_left(&self, now: Moment) -> Option<Duration> {
        match &self.role {
            Role::Master(master) => master.lease_left(&self.state, now),
            Role::Follower(_) | Role::Candidate(_) => None,
        }
    }

    /// Returns the term and the expiry time of this node's lease, if it holds one. A node can hold
    /// the lease without running services. The lease then still lets it commit replicated data,
    /// such as the monitoring state (N9).
    pub fn held_lease(&self) -> Option<(Term, Moment)> {
        match &self.role {
            Role::Master(master) => Some((master.term(), master.held_until(&self.state)?)),
            Role::Follower(_) | Role::Candidate(_) => None,
        }
    }

    /// Returns the node that holds the lease. This is the master, or else an election winner that
    /// does not act, such as during a maintenance.
    pub fn lease_owner(&self, now: Moment) -> Option<NodeId> {
        if let Some(master) = &self.cluster_view.master {
            return Some(master.id.clone());
        }

        if self.held_lease().is_some_and(|(_, until)| !now.may_have_reached(until)) {
            return Some(self.state.me.clone());
        }

        // No master is running the services, but an idle election winner may hold the lease. The
        // only candidate for that is the node that this node has promised to support. Return that
        // node if both of these hold:
        // - It has committed cluster.yaml in its term.
        // - It is idle on purpose, either for a maintenance, or as a caretaker that only keeps
        //   monitoring alive.
        let promise = self.state.running_promise(now)?;
        let last_master = self.durable().incumbent.as_ref();
        let is_caretaker = last_master.is_some_and(|id| *id != promise.master);
        let has_committed = promise.term == self.committed().position.term;
        if has_committed && (is_caretaker || self.state.is_suspended()) {
            return Some(promise.master.clone());
        }
        None
    }

    /// Returns the current master if it is in a planned stop, during which it keeps renewing its
    /// lease (R83). Returns `None` otherwise.
    pub(crate) fn stopping_master(&self, now: Moment) -> Option<&NodeId> {
        let state = &self.state;
        if let Role::Master(master) = &self.role {
            let is_in_time = master.has_planned_stop() && !state.safety.activity.is_overdue();
            return is_in_time.then_some(&state.me);
        }

        // This node is not the master. The master is the node that it has promised to support, so
        // check whether that node last reported a planned stop.
        let master = &state.running_promise(now)?.master;
        let is_stopping = state.peers.get(master)?.presence.is_stopping;
        is_stopping.then_some(master)
    }

    /// Returns whether this node is master, has planned a handover, and is waiting for its peers'
    /// replies before it begins.
    pub fn plans_handover(&self) -> bool {
        matches!(&self.role, Role::Master(master) if master.plan.is_some())
    }

    // ---- state reports -----------------------------------------------------------------------

    /// Sends this node's state to `to` at once. A master sends it in a heartbeat, and any other
    /// node in a `Beat` message.
    fn heartbeat_new_peer(&mut self, now: Moment, to: &NodeId) {
        if let Role::Master(master) = &mut self.role {
            master.heartbeat_new_peer(&mut self.state, to, now);
            return;
        }
        self.state.send_state_to(to, now);
    }

    /// Requests a run of the `position` command if one is due, and tracks how up to date the last
    /// master's data was (R96, R98).
    fn watch_data(&mut self, now: Moment) {
        self.state.watch_samples(matches!(self.role, Role::Master(_)), now);
        self.state.watch_last_master(now);
    }

    /// Sends this node's state to the other voters at once if there is news about *samples* (R96,
    /// R97). A sample is a result of the `position` command, which measures how up to date a node's
    /// data is. There are two kinds of news:
    ///
    /// - This node has a new sample, for which the voters may be waiting.
    /// - This node needs new samples from the voters.
    fn share_sample(&mut self, now: Moment) {
        if self.state.sampler.take_news() {
            for to in self.state.other_voter_names() {
                self.heartbeat_new_peer(now, &to);
            }
        }
    }

    // ---- the end of a step -------------------------------------------------------------------

    /// Returns the earliest deadline at which the node needs its next step.
    fn wake(&self, now: Moment) -> Option<Moment> {
        let mut next_deadline = NextDeadline::new(now);
        match &self.role {
            Role::Follower(follower) => {
                follower.add_deadlines(&self.state, now, &mut next_deadline)
            }
            Role::Candidate(candidate) => candidate.add_deadlines(&mut next_deadline),
            Role::Master(master) => master.add_deadlines(&self.state, &mut next_deadline),
        }

        if !matches!(self.role, Role::Master(_)) {
            next_deadline.waits_until(self.beats.deadline(&self.state, now));
        }
        self.state.sampler.add_deadlines(now, &mut next_deadline);
        if let Some(promise) = self.state.running_promise(now) {
            next_deadline.waits_until(promise.until);
        }

        // Wake up when the stop would become overdue. That is the kill deadline plus the time for
        // killing and the safety margin, by when every process should be dead.
        if let Activity::Stopping { kill, is_overdue: false, .. } = self.state.safety.activity {
            let timing = self.state.timing();
            next_deadline.ends_at(kill.after(timing.kill()).after(timing.margin()));
        }

        // Wake up when a peer would begin to count as unreachable.
        for silence in self.state.peers.silences(now, self.state.dead_after()) {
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

    /// Asserts the invariants that must hold after every step. The checks run in release builds
    /// too.
    fn check_invariants(&self) {
        let durable = self.state.durable();
        let acting_in = match self.state.safety.activity {
            Activity::Acting { term, .. } => Some(term),
            Activity::Idle | Activity::Stopping { .. } => None,
        };

        match &self.role {
            Role::Master(master) => {
                assert_eq!(master.term(), durable.term, "a master is in its own term");
                assert_eq!(
                    durable.vote.as_ref(),
                    Some(&self.state.me),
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
