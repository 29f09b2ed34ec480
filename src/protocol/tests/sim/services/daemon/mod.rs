//! The simulated daemon of one machine.
//!
//! Production code makes the decisions: `Node`, `Tenants` and `Takeover`. This file passes the
//! inputs and effects between them as the real daemon does, and simulates a job, the `fence` hook
//! and the `position` command.
//!
//! ```text
//! peers, disk ◄──► Node ── start, stop ──► Tenants ── lease updates ──► runner, job
//!                   ▲                           ▲
//!                   │ commit the record         │ open the fence gate
//!                   └───────── Takeover ────────┘
//!                                 └──► `fence` hook
//! ```
//!
//! The winner of an election starts no services while `Takeover` deals with former masters that
//! have not cleaned up. This wait is called the *fence gate*.
//!
//! The host drives the daemon through these methods:
//!
//! | method | called when |
//! |---|---|
//! | `deliver` | a message from a peer arrives |
//! | `finish_write` | a disk write completes |
//! | `attach`, `receive` | the runner connects, sends a message, or disconnects |
//! | `settle` | any event has occurred on the machine, or the time `next_wake` has come |
//!
//! This file has the state, and drives the node, the disk and the timers. The module `takeover`
//! maintains the record of holders, and `runner_link` handles the connection to the service runner.
//!
//! `Bus::send` and the disk draw random numbers. Reordering those calls changes the run of every
//! seed.

mod takeover;
mod runner_link;

use std::assert_matches;

use core::time::Duration;
use std::collections::BTreeMap;
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use super::plan::Plan;
use super::world::{Bus, Channel, Event, NODES, millis, seconds, time_of};
use crate::durable::Document;
use crate::effects::{ActivityOrder, ClientRequest, Event as NodeEvent, Input, StopReason};
use crate::fitness::Unfitness;
use crate::holders::{CleanupNeed, HolderRecord, HolderReports};
use crate::membership::Override;
use crate::message::{Envelope, Message};
use crate::mutant::Rule;
use crate::node::Node;
use crate::outlook::MasterPosition;
use crate::runner::knowledge;
use crate::runner::messages::{MasterRun, RunnerReport, Situation};
use crate::status::Status;
use crate::takeover::{HolderNews, Takeover};
use crate::tenants::{ActivationGate, LeaseSpan, StopTime, TenantId, Tenants};
use crate::tests::sim::clock::TrueTime;
use crate::tests::sim::configs;
use crate::tests::sim::disk::{Disk, Ending};
use crate::types::{Label, NodeId, Position, RequestId, Term};
use crate::undo::UndoReport;

/// The interval between two runs of the `position` command: the default of `position.interval`.
pub(super) const SAMPLE_INTERVAL: Duration = seconds(5);
/// How long the `position` command runs.
const SAMPLE_DURATION: Duration = millis(10);
/// The time that is allowed for killing the processes that run under the lease.
const KILL_TIME: Duration = millis(250);

/// The name of the counter for jobs that were killed before they had finished.
pub(super) const KILLED_JOB: &str = "a killed job";

/// The state that survives a restart of the daemon: its disk, its settings, and injected faults.
pub(super) struct DaemonFiles {
    pub(super) disk: Disk,
    /// Whether runs of the `fence` hook fail.
    pub(super) does_fence_fail: bool,
    /// Whether the `health` command of node.yaml fails.
    pub(super) is_sick: bool,
    /// Whether this node's file for the first service differs from the one that the cluster wants.
    pub(super) is_outdated: bool,
    /// The output of the `position` command, which measures how fresh this node's data is. `None`
    /// if the node has no such command.
    pub(super) position: Option<u64>,
    /// Whether that command prints its position as the floor too.
    has_floor: bool,
    /// The last master's position, as the daemon has stored it for its next start.
    last_master: Option<MasterPosition>,
    /// Whether a `fence` hook is configured.
    has_fence: bool,
    /// Whether a runner on this machine has ever reported that its services need a cleanup.
    has_cleanup_marker: bool,
    /// The names of the service files.
    services: Vec<Label>,
    /// Whether the node ended its last term as master because a hook or a program kept failing.
    has_given_up: bool,
    /// The runs of services that the replicated service record lists. `None` unless a script has a
    /// `check`, because the record is not simulated otherwise.
    master_runs: Option<BTreeMap<String, MasterRun>>,
    /// The rule of the election that is disabled, if any.
    missing: Option<Rule>,
}

impl DaemonFiles {
    pub(super) fn new(index: usize, plan: &Plan) -> Self {
        let document = configs::document_of(&plan.roles(), plan.settings, 0).unwrap();
        let founding = configs::founding(index, &document);
        let write_latency = (millis(1), millis(20));

        Self {
            disk: Disk::new(founding, write_latency),
            does_fence_fail: false,
            is_sick: false,
            is_outdated: false,
            position: if plan.has_position && index < plan.machines { Some(1) } else { None },
            has_floor: plan.has_floor,
            last_master: None,
            has_fence: plan.has_fence,
            has_cleanup_marker: false,
            services: plan.services(index).keys().map(|name| name.as_str().into()).collect(),
            has_given_up: false,
            master_runs: plan.disk_check.map(|_| BTreeMap::new()),
            missing: plan.missing,
        }
    }
}

/// A running daemon process. All of this state is lost when the process ends.
pub(super) struct Daemon {
    // What the host and the oracles observe.
    /// The unique id of this process. The host drops the disk events of earlier processes.
    pub(super) instance_id: u64,
    /// The time at which this process started.
    pub(super) started: TrueTime,
    /// Whether the node has completed its shutdown, so that the process may exit.
    pub(super) has_left: bool,
    /// Whether a job has been killed. The oracle that checks this flag also resets it.
    pub(super) has_killed_job: bool,
    /// The last term for which this node has sent a `Release` message.
    pub(super) released: Option<Term>,

    // The production state machines.
    node: Node,
    tenants: Tenants,
    /// Remembers which changes of the `HolderRecord` have already been passed to `node`. That
    /// record is the replicated list of the nodes that may still hold resources.
    holder_news: HolderNews,

    // The simulated daemon's own state.
    /// The index of this machine in the cluster.
    index: usize,
    timers: Timers,
    runner: RunnerLink,
    job: Option<Job>,
    mastership: Mastership,
    seen: NodeSnapshot,
    /// The last result of the `position` command.
    freshness: Option<u64>,
}

/// The times at which `settle` has work to do. `None` means that the work is not scheduled.
struct Timers {
    /// When the node needs its next `Input::Tick`.
    tick: Option<TrueTime>,
    /// When the next run of the `position` command completes.
    sample: Option<TrueTime>,
    /// When to call `Daemon::reconcile`, which updates the service runner and the replicated list
    /// of nodes that may hold resources. Whenever one of the two may need an update, this timer is
    /// set to the current time.
    reconcile: Option<TrueTime>,
}

/// What the daemon knows about the service runner.
struct RunnerLink {
    session: Option<Session>,
    /// The id under which a disconnected runner is still registered in `Tenants`. The runner stays
    /// registered until its supervisor processes, which run the steps of its services, have exited.
    orphaned_tenant: Option<TenantId>,
    /// Why the runner, or its absence, makes this node unfit to be master.
    unfitness: Option<Unfitness>,
    /// Whether any runner has reported to this daemon that its services need a cleanup.
    cleanup_need: CleanupNeed,
}

/// The connection to a service runner.
struct Session {
    /// The unique id of this connection. The daemon drops messages that carry the id of an earlier
    /// connection.
    id: u64,
    /// The id under which the runner is registered in `Tenants`, once it has asked for the lease.
    tenant: Option<TenantId>,
    /// The last term for which the runner was ordered to stop.
    stopped_term: Option<u64>,
    last_report: Option<RunnerReport>,
    /// The last `Situation` that was sent to the runner.
    last_situation: Option<Situation>,
}

/// A job that runs under this node's lease.
struct Job {
    tenant: TenantId,
    term: Term,
    /// When the job finishes, unless it is killed first.
    finish_at: TrueTime,
    /// The kill deadline from the last lease update.
    kill_at: Option<TrueTime>,
}

/// What the daemon remembers about this node's terms as master.
#[derive(Default)]
struct Mastership {
    last_win: Option<ElectionWin>,
    /// The last term in which the node ordered the processes that run under its lease to stop.
    ending_term: Option<Term>,
}

/// The state that belongs to an election that this node has won, including its takeover from the
/// former masters.
struct ElectionWin {
    /// The term in this node's copy of cluster.yaml just before the node won the election.
    inherited_term: Term,
    /// The procedure that waits for former masters to clean up, or fences them. It is `None` until
    /// this node finds that it must wait before it starts its services.
    takeover: Option<Takeover>,
    fence_run: Option<FenceRun>,
    /// The nodes that the `fence` hook has fenced successfully in this term.
    fenced: Vec<NodeId>,
}

/// A run of the `fence` hook that is in progress.
struct FenceRun {
    finish_at: TrueTime,
    targets: Vec<NodeId>,
}

/// Copies of the node's state. `deliver` compares them with the node in order to detect changes.
struct NodeSnapshot {
    /// The position (term and version) of the committed cluster.yaml.
    committed: Position,
    /// The record of the nodes that may still hold resources, as attached to the committed
    /// cluster.yaml.
    record: HolderRecord,
    /// The services whose last failure on this node had a cause common to all nodes.
    shared_failures: BTreeSet<Label>,
}

impl Daemon {
    /// Starts the daemon of the machine `index`, and connects it to its peers.
    pub(super) fn start(index: usize, files: &mut DaemonFiles, bus: &mut Bus) -> Self {
        let cleanup =
            UndoReport { state: knowledge::before_first_report(), has_fence: files.has_fence };
        let mut node = Node::new(files.disk.record().clone(), bus.moment(), bus.draw.bits());
        if files.position.is_some() {
            node = node.with_position_command().with_last_master(files.last_master.clone());
        }
        if let Some(rule) = files.missing {
            node = node.without(rule);
        }
        let seen = NodeSnapshot {
            committed: node.committed().position,
            record: committed_record(&node),
            shared_failures: BTreeSet::new(),
        };

        // A node with a `fence` hook does not start its services right after winning an election.
        // It first checks for former masters that need fencing.
        let mut tenants = Tenants::default();
        if files.has_fence {
            tenants.hold_back(ActivationGate::Fence);
        }

        let mut daemon = Self {
            instance_id: bus.new_instance_id(),
            started: bus.now,
            has_left: false,
            has_killed_job: false,
            released: None,
            node: node.with_undo(cleanup).with_given_up(files.has_given_up),
            tenants,
            holder_news: HolderNews::default(),
            index,
            timers: Timers {
                tick: None,
                sample: files.position.is_some().then(|| bus.now.after(SAMPLE_DURATION)),
                reconcile: Some(bus.now),
            },
            runner: RunnerLink {
                session: None,
                orphaned_tenant: None,
                unfitness: None,
                cleanup_need: CleanupNeed::None,
            },
            job: None,
            mastership: Mastership::default(),
            seen,
            freshness: None,
        };
        daemon.report_fitness(files, bus);

        for peer in (0..NODES).filter(|peer| *peer != index) {
            announce_connection(peer, index, bus);
            announce_connection(index, peer, bus);
        }
        daemon
    }

    // ---- queries for the scenario and the oracles ---------------------------------------------

    pub(super) fn status(&self, bus: &Bus) -> Status {
        self.node.status(bus.moment())
    }

    /// Returns the committed record of the nodes that may still hold resources from their time as
    /// master.
    pub(super) fn record(&self) -> &HolderRecord {
        &self.seen.record
    }

    /// Returns the last report of the runner, if one is connected and has reported.
    pub(super) fn report(&self) -> Option<&RunnerReport> {
        self.runner.session.as_ref()?.last_report.as_ref()
    }

    /// Returns the term in which this node may run the master's programs. Returns `None` if the
    /// node has no lease, has been ordered to stop, or is still waiting for former masters to clean
    /// up or be fenced.
    pub(super) fn acting_term(&self) -> Option<Term> {
        let (term, _) = self.node.held_lease()?;
        (self.tenants.may_go_on(term) && !self.tenants.is_held()).then_some(term)
    }

    /// Like `acting_term`, but returns `None` once a handover has begun in that term.
    pub(super) fn serving_term(&self) -> Option<Term> {
        self.acting_term().filter(|term| Some(*term) != self.mastership.ending_term)
    }

    pub(super) fn has_lease(&self) -> bool {
        self.node.held_lease().is_some()
    }

    pub(super) fn has_job(&self) -> bool {
        self.job.is_some()
    }

    pub(super) fn is_in_maintenance(&self) -> bool {
        self.node.committed().config.maintenance.is_some()
    }

    // ---- actions of operators and of the init system ------------------------------------------

    /// Sends the request of a local client to the node. The reply is only traced.
    pub(super) fn ask(
        &mut self,
        client_request: ClientRequest,
        files: &mut DaemonFiles,
        bus: &mut Bus,
    ) {
        let request = RequestId(bus.new_instance_id());
        self.deliver(Input::Asked { request, client_request }, files, bus);
    }

    /// Simulates `quorate maintenance on`, or `off` if a maintenance is in progress.
    pub(super) fn toggle_maintenance(&mut self, files: &mut DaemonFiles, bus: &mut Bus) {
        let current = self.node.committed();
        let mut document =
            configs::document(NODES, configs::settings(current), bus.new_instance_id());
        let config = Arc::make_mut(&mut document.config);
        config.election.is_automatic = true;
        config.maintenance = (!self.is_in_maintenance()).then(Override::default);
        self.propose(&document, files, bus);
    }

    pub(super) fn committed(&self) -> &Document {
        self.node.committed()
    }

    pub(super) fn propose(&mut self, document: &Document, files: &mut DaemonFiles, bus: &mut Bus) {
        // Carry over the attachment of cluster.yaml, which lists the nodes that may still hold
        // resources.
        let current = self.node.committed();
        let document = configs::attach(document, current.attached());
        self.ask(ClientRequest::Propose { revision: current.revision, document }, files, bus);
    }

    /// Simulates `quorate fence-confirm`, with which an operator confirms that `node` holds no
    /// resources. This updates the replicated list of nodes that may hold resources. Does nothing
    /// if the confirmation is not allowed for that node.
    pub(super) fn confirm(&mut self, node: &NodeId, files: &mut DaemonFiles, bus: &mut Bus) {
        let status = self.status(bus);
        let mut record = self.record().clone();
        let reports = HolderReports::of(&status);

        if record.may_confirm(&reports, node) {
            bus.count("a confirmation");
            record.confirm(&reports, node);
            self.propose_record(&record, files, bus);
        }
    }

    /// Starts a job that runs for `duration`. A planned stop waits up to `grace` for the job. Does
    /// nothing if this node is not acting as master, or already runs a job.
    pub(super) fn run_job(&mut self, duration: Duration, grace: Duration, bus: &Bus) {
        let Some(term) = self.acting_term() else { return };
        if self.job.is_some() {
            return;
        }

        let tenant = self.tenants.join(bus.moment(), KILL_TIME);
        let tenant = tenant.expect("the limit of tenants is not reached");
        self.tenants.set_stop_time(tenant, Some(StopTime::Job(grace)));
        self.job = Some(Job { tenant, term, finish_at: bus.now.after(duration), kill_at: None });

        self.timers.tick = Some(bus.now);
        self.timers.reconcile = Some(bus.now);
    }

    /// Begins an orderly shutdown, as SIGTERM does.
    pub(super) fn leave(&mut self, files: &mut DaemonFiles, bus: &mut Bus) {
        bus.trace(self.index, format_args!("daemon <- SIGTERM"));
        self.deliver(Input::Leave, files, bus);
    }

    // ---- inputs and effects of the node -------------------------------------------------------

    /// Passes `input` to the node, and carries out all effects.
    pub(super) fn deliver(&mut self, input: Input, files: &mut DaemonFiles, bus: &mut Bus) {
        // Before `input`, the node gets any pending news about the local processes that run under
        // its lease, and about the replicated list of nodes that may still hold resources.
        let mut inputs = VecDeque::from_iter(self.take_completed_stop(bus));
        inputs.extend(self.tenants.take_inputs());
        inputs.extend(self.take_record_changes(files));
        inputs.push_back(input);

        while let Some(input) = inputs.pop_front() {
            let follow_ups = self.step_node(input, files, bus);
            inputs.extend(follow_ups);
        }

        self.detect_changes(bus);
        files.has_given_up = self.node.has_given_up();
        self.send_lease_updates(bus);
    }

    /// Returns `Input::Stopped` once all processes that ran under the lease of an ending term have
    /// stopped.
    fn take_completed_stop(&mut self, bus: &Bus) -> Option<Input> {
        self.tenants.confirm(bus.moment()).map(|term| Input::Stopped { term })
    }

    /// Returns the inputs that tell the node of changes in:
    ///
    /// - the replicated list of nodes that may hold resources;
    /// - whether this node's services must wait for former masters to clean up.
    fn take_record_changes(&mut self, files: &DaemonFiles) -> Vec<Input> {
        // A master with a `fence` hook always lists itself among the nodes that may hold resources,
        // even if its services need no cleanup.
        let need = if files.has_fence { CleanupNeed::Some } else { self.runner.cleanup_need };
        let own_name = configs::name(self.index);
        self.holder_news.take(&own_name, &self.seen.record, &self.tenants, need)
    }

    /// Runs one step of the node, and carries out its effects. Returns the inputs that result
    /// immediately from those effects.
    fn step_node(&mut self, input: Input, files: &mut DaemonFiles, bus: &mut Bus) -> Vec<Input> {
        // Save the term of this node's copy of cluster.yaml, because winning an election in this
        // step would overwrite it. A new master needs the old value to work out which former master
        // it may have to fence.
        let inherited_term = self.node.durable().accepted.position.term;
        let effects = self.node.step(bus.moment(), input);

        // An order to stop completes at once if no process is running under the lease.
        let mut follow_ups = Vec::new();
        for order in effects.orders {
            self.execute_order(order, bus);
            follow_ups.extend(self.take_completed_stop(bus));
        }

        if let Some(record) = effects.persist {
            let latency = files.disk.submit(record, &mut bus.draw);
            self.schedule_write_completion(latency, bus);
        }
        for envelope in effects.mail {
            self.send_to_peer(envelope, bus);
        }

        for event in &effects.events {
            self.handle_event(event, inherited_term, bus);
        }
        for (_, reply) in &effects.answers {
            bus.trace(self.index, format_args!("{reply:?}"));
        }

        if effects.sample && files.position.is_some() {
            self.timers.sample = Some(bus.now.after(SAMPLE_DURATION));
        }
        files.last_master = self.node.stored_last_master().cloned();
        self.has_left |= effects.left;
        self.timers.tick = effects.wake.map(time_of);

        follow_ups
    }

    /// Forwards the node's order (start, continue or stop) to the processes that run under its
    /// lease.
    fn execute_order(&mut self, order: ActivityOrder, bus: &Bus) {
        let timing = self.node.committed().config.timing;

        match order {
            ActivityOrder::Start { term, until, kill } => {
                // Delay the start while a reachable former master is still cleaning up, whether or
                // not this node has a `fence` hook. The cached list of former masters in
                // `self.seen` may be stale, so read the list from the committed configuration.
                let status = self.status(bus);
                let reports = self.holder_reports(&status);
                let must_wait = committed_record(&self.node).holds_back(&reports);

                let gate = must_wait.then_some(ActivationGate::Fence);
                self.tenants.start_behind(LeaseSpan { term, until, kill }, gate);
                self.timers.reconcile = Some(bus.now);
            }
            ActivityOrder::Extend { term, until, kill } => {
                self.tenants.extend(LeaseSpan { term, until, kill });
            }
            ActivityOrder::Stop { term, kill } => {
                self.mastership.ending_term = Some(term);
                self.tenants.stop(term, kill, timing.kill());
            }
            ActivityOrder::Drain { term, kill, limit } => {
                self.mastership.ending_term = Some(term);
                self.tenants.drain(term, kill, limit, &timing, bus.moment());
            }
        }
    }

    fn send_to_peer(&mut self, envelope: Envelope, bus: &mut Bus) {
        let message = envelope.message;
        if let Message::Release(release) = &message {
            self.released = Some(release.term);
        }

        let input = Box::new(Input::Received { from: configs::name(self.index), message });
        let event = Event::FromPeer { from: self.index, input };
        bus.send(configs::index(&envelope.to), Channel::Peer(self.index), event);
    }

    /// Traces an event of the node. Also records a won election, and counts some kinds of handover.
    fn handle_event(&mut self, event: &NodeEvent, inherited_term: Term, bus: &mut Bus) {
        bus.trace(self.index, format_args!("{event:?}"));
        self.timers.reconcile = Some(bus.now);

        match event {
            NodeEvent::Won { .. } => {
                self.mastership.last_win = Some(ElectionWin::new(inherited_term));
            }
            NodeEvent::HandoverBegun { reason: StopReason::HolderLeads, .. } => {
                bus.count("a holder that leads again");
            }
            NodeEvent::HandoverCalledOff { .. } => bus.count("a call-off"),
            NodeEvent::HandoverBegun { reason: StopReason::Failback, .. } => {
                bus.count("a failback")
            }
            _ => {}
        }
    }

    /// Updates the snapshot of the node, and schedules `reconcile` if it has work to do.
    fn detect_changes(&mut self, bus: &Bus) {
        let committed = self.node.committed().position;
        if self.seen.committed != committed {
            self.seen.committed = committed;
            self.seen.record = committed_record(&self.node);
            bus.trace(self.index, format_args!("has {:?}", self.seen.record));
            self.timers.reconcile = Some(bus.now);
        }

        // A master that is shutting down cannot exit until `reconcile` has written the end of its
        // term to the replicated `HolderRecord`. So schedule `reconcile` at once. If its timer is
        // already set, leave it alone, because `reconcile` may be waiting for that write to be
        // committed.
        if self.node.unrecorded_end(bus.moment()).is_some() {
            self.timers.reconcile.get_or_insert(bus.now);
        }

        if self.seen.shared_failures != *self.node.shared_failures() {
            self.seen.shared_failures.clone_from(self.node.shared_failures());
            self.timers.reconcile = Some(bus.now);
        }
    }

    // ---- the disk -----------------------------------------------------------------------------

    /// Completes the current disk write, begins the next queued write, and informs the node.
    pub(super) fn finish_write(&mut self, files: &mut DaemonFiles, bus: &mut Bus) {
        assert_matches!(files.disk.finish(&mut bus.draw), Some(Ending::Written(_)));

        let latency = files.disk.begin(&mut bus.draw);
        self.schedule_write_completion(latency, bus);

        self.deliver(Input::Persisted { sequence: files.disk.record().sequence }, files, bus);
    }

    /// Queues the event that completes a disk write. `latency` is `None` if no write has begun.
    fn schedule_write_completion(&self, latency: Option<Duration>, bus: &mut Bus) {
        if let Some(latency) = latency {
            bus.put(
                bus.now.after(latency),
                self.index,
                Event::Written { instance_id: self.instance_id },
            );
        }
    }

    // ---- timers -------------------------------------------------------------------------------

    /// Returns the earliest time at which `settle` has work to do.
    pub(super) fn next_wake(&self) -> Option<TrueTime> {
        let deadlines = [
            self.timers.tick,
            self.timers.reconcile,
            self.timers.sample,
            self.tenants.next().map(time_of),
            self.job.as_ref().map(|job| job.finish_at),
            self.job.as_ref().and_then(|job| job.kill_at),
        ];
        deadlines.into_iter().flatten().min()
    }

    /// Runs all work that is due. `has_orphans` is whether step supervisors of a dead runner are
    /// still alive.
    pub(super) fn settle(&mut self, has_orphans: bool, files: &mut DaemonFiles, bus: &mut Bus) {
        let now = bus.now;
        let mut must_tick =
            is_due(self.timers.tick, now) || is_due(self.tenants.next().map(time_of), now);

        // The protocol state machine may be waiting for a job to end, or for the last supervisor
        // process of a dead runner to exit. Give it a tick when either happens.
        if let Some(job) = self.job.take_if(|job| job.finish_at <= now || is_due(job.kill_at, now))
        {
            self.end_job(&job, bus);
            must_tick = true;
        }
        if !has_orphans && let Some(tenant) = self.runner.orphaned_tenant.take() {
            self.remove_orphaned_tenant(tenant);
            must_tick = true;
        }
        if must_tick {
            self.deliver(Input::Tick, files, bus);
        }

        if is_due(self.timers.sample, now) {
            self.finish_sample(files, bus);
        }
        if is_due(self.timers.reconcile, now) {
            self.reconcile(files, bus);
        }
    }

    /// Records in the statistics that a job has finished or was killed. Removes the job from the
    /// processes that run under this node's lease.
    fn end_job(&mut self, job: &Job, bus: &mut Bus) {
        let was_killed = job.finish_at > bus.now;
        self.has_killed_job |= was_killed;
        bus.count(if was_killed { KILLED_JOB } else { "a finished job" });

        self.tenants.gone(job.tenant, job.term);
        self.tenants.leave(job.tenant);
        self.timers.reconcile = Some(bus.now);
    }

    /// Unregisters a dead runner from the processes that run under this node's lease. Called once
    /// all of the runner's step supervisor processes have exited.
    fn remove_orphaned_tenant(&mut self, tenant: TenantId) {
        // If the runner was running services, tell `tenants` that their processes have exited.
        // `gone` needs the term in which they ran, and `due` is called only to find that term.
        if let Some(deadline) = self.tenants.due(tenant, Duration::ZERO) {
            self.tenants.gone(tenant, deadline.term);
        }
        self.tenants.leave(tenant);
    }

    /// Passes the result of the `position` command to the node, and schedules the next run.
    fn finish_sample(&mut self, files: &mut DaemonFiles, bus: &mut Bus) {
        self.timers.sample = Some(bus.now.after(SAMPLE_INTERVAL));
        self.freshness = files.position;

        self.report_fitness(files, bus);
        self.deliver(Input::Sampled { began: bus.moment().before(SAMPLE_DURATION) }, files, bus);
    }

    /// Passes changes in the node's status on to the service runner, and to the replicated record
    /// of the nodes that may still hold resources.
    fn reconcile(&mut self, files: &mut DaemonFiles, bus: &mut Bus) {
        self.timers.reconcile = None;
        let status = self.status(bus);

        // Schedule the next call after `pause`, unless `update_record` has already set the timer
        // itself.
        let pause = self.update_record(&status, files, bus);
        if self.timers.reconcile.is_none() {
            self.timers.reconcile = pause.map(|pause| bus.now.after(pause));
        }

        self.send_situation(&status, files, bus);
    }
}

/// Informs the machine `to` that its connection to the machine `from` is established.
fn announce_connection(from: usize, to: usize, bus: &mut Bus) {
    let input = Box::new(Input::Connected { to: configs::name(from) });
    bus.send(to, Channel::Peer(from), Event::FromPeer { from, input });
}

/// Decodes the list of nodes that may still hold resources. The list is stored as JSON in the
/// attachment of the cluster.yaml that `node` has committed.
fn committed_record(node: &Node) -> HolderRecord {
    node.committed().attached().map(|json| serde_json::from_str(json).unwrap()).unwrap_or_default()
}

fn is_due(deadline: Option<TrueTime>, now: TrueTime) -> bool {
    deadline.is_some_and(|deadline| deadline <= now)
}
