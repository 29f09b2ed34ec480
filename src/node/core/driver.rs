//! The driver: the state of the election behind its one mutex, and everything that must change
//! together with that state. [`election_loop`] has the threads that share it.
//!
//! The driver carries out the effects of each step in the order of their fields: orders, persist,
//! mail, answers, events, sample, left, wake.
//!
//! Nothing blocks under the lock. Disk, network, clients and log are behind bounded queues that
//! drop or replace entries instead of waiting.

mod attachments;
mod election_loop;
mod holder_record;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::time::Duration;

use crossbeam_channel::{Receiver, Sender, bounded};
use quorate_config::wire::control::EventReport;
use quorate_config::wire::hello::FeatureLevel;
use quorate_config::wire::state_metadata::HoldOff;
use quorate_protocol::durable::Document;
use quorate_protocol::effects::{
    ActivityOrder, ClientReply, ClientRequest, ClockFault, Effects, Event, Input, StepDownReason,
};
use quorate_protocol::holders::HolderRecord;
use quorate_protocol::message::Message;
use quorate_protocol::node::Node;
use quorate_protocol::outlook::MasterPosition;
use quorate_protocol::status::{CurrentRole, RankedMember, Status};
use quorate_protocol::types::{Hash, Label, Moment, NodeId, Position, RequestId, Term};
use quorate_protocol::undo::{UndoReport, UndoState};
use quorate_system::clock::{self, Reading};
use quorate_system::poll::Waker;
use quorate_system::thread::lock;
use quorate_system::timer::{self, BootTimer};

use crate::core::acting_window::ActingWindow;
use crate::core::clock_watch::ClockWatch;
use crate::core::counters::Counters;
use crate::core::hook_results::HookResults;
use crate::core::lease_holders::{
    ActivationGate, CoreState, HolderId, KillDeadline, LeaseHolders, LeaseSpan, Mailbox, Mailboxes,
    StopTime,
};
use crate::core::snapshot::{Snapshot, SnapshotCell};
use crate::core::stall_detector::LoopProgress;
use crate::events::acting_log::ActingLog;
use crate::events::history::History;
use crate::events::{DaemonEvent, EventRing, EventStream, Stamp};
use crate::input_sink::{ClusterState, InputSink};
use crate::network::{ConnectionStatus, Network};
use crate::storage::disk_metadata::DiskMetadata;
use crate::storage::state_file::StateWriter;

pub use attachments::CachedRecord;
pub(crate) use attachments::RecordUpdateError;

/// How long a request may take beyond two `dead_after` before its outcome counts as unknown.
const ANSWER_EXTRA: Duration = Duration::from_secs(5);

/// The node, with everything around it that other threads may use.
#[derive(Debug)]
pub struct Driver {
    name: NodeId,
    /// The one mutex behind which all threads share the state of the election.
    core: Mutex<Core>,
    network: OnceLock<Arc<Network>>,
    state_writer: StateWriter,
    /// Wakes the election loop at the next deadline of the state machine.
    election_timer: BootTimer,
    acting: ActingWindow,
    /// Open while a planned end waits for jobs, and everything else continues (R181).
    awaiting_jobs: ActingWindow,
    lease: ActingWindow,
    snapshot_cell: SnapshotCell,
    counters: Counters,
    hook_results: HookResults,
    confirmation: Mutex<Option<HeardCommit>>,
    acting_log: OnceLock<ActingLog>,
    /// Held while the record of holders is changed; never taken under the core's lock.
    fence_writer: Mutex<()>,
    disk_metadata: OnceLock<Arc<DiskMetadata>>,
    loop_progress: LoopProgress,
    sample_requests: (Sender<()>, Receiver<()>),
    left: (Sender<()>, Receiver<()>),
}

/// Everything that changes together with the node, under the lock.
struct Core {
    node: Node,
    name: NodeId,
    clock_watch: ClockWatch,
    due_boot_ns: Option<u64>,
    waiting: BTreeMap<RequestId, Sender<ClientReply>>,
    requests: u64,
    event_ring: EventRing,
    started_boot_ns: u64,
    holders: LeaseHolders,
    mailboxes: Mailboxes,
    /// The wait for jobs at the last `Notice::Jobs`.
    job_wait: Option<Duration>,
    /// The node's verdicts at the last `Notice::SharedFailures`.
    shared_failures: BTreeSet<Label>,
    connected_for: (Hash, Hash, u64),
    hold_off: Option<Moment>,
    has_given_up: bool,
    last_master: Option<MasterPosition>,
    /// The term that this node won last, and the term of the document with which it won.
    won: Option<(Term, Term)>,
    fence: holder_record::FenceState,
    /// What hooks and services have reported; the node knows the worse of both.
    undo: (UndoReport, UndoState),
    subscribers: Vec<Subscriber>,
    /// The position in the last `Notice::Committed`.
    announced: Position,
}

impl std::fmt::Debug for Core {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Core").field("name", &self.name).finish_non_exhaustive()
    }
}

/// A node at one moment: all but `connections` is read under one hold of the lock.
#[derive(Clone, Debug)]
pub struct View {
    /// Everything except the order of members.
    pub status: Status,
    /// All members, in the order in which they would become master.
    pub ranking: Vec<RankedMember>,
    pub committed: Document,
    /// See [`Driver::accepted`].
    pub accepted: Document,
    pub holders: HolderRecord,
    /// What a planned end of this node's mastership is waiting for.
    pub waits_for: Option<StopTime>,
    pub connections: BTreeMap<NodeId, ConnectionStatus>,
}

/// The commit that a heartbeat reports (M13).
#[derive(Clone, Debug)]
pub struct HeardCommit {
    pub master: NodeId,
    /// When it arrived.
    pub at: Moment,
    /// Whether the master acted as such.
    pub is_acting: bool,
    term: Term,
    committed: Position,
}

impl HeardCommit {
    fn of(input: &Input, at: Moment) -> Option<Self> {
        let Input::Received { from, message: Message::Heartbeat(beat) } = input else {
            return None;
        };
        let is_acting = beat.is_acting;
        let term = beat.term;
        let committed = beat.committed;
        Some(Self { master: from.clone(), at, is_acting, term, committed })
    }
}

/// A change that the driver announces to its subscribers.
#[derive(Clone, Copy, Debug)]
pub enum Notice<'a> {
    /// The committed document has a new position. Sent before clients learn of the commit.
    Committed(&'a Document),
    /// The committed document has new content, not only a new position or attachment.
    Revised(&'a Document),
    /// This node begins to act in this term, unless a gate holds it back.
    Started(Term),
    /// A gate has opened.
    GateOpened,
    /// An order to act or to stop was carried out, or a stop was confirmed.
    Activity,
    /// [`Driver::job_wait`] has changed.
    Jobs,
    /// [`Driver::shared_failures`] has changed.
    SharedFailures,
    /// The node has reported events.
    Events,
    /// What the record of holders says about this node has changed, or has to change.
    Holders,
    /// The daemon has reported an event, or something else may have changed this node's findings.
    Findings,
    /// A member or an operator may have announced an address.
    Addresses,
}

/// The report of a node with these hooks and services.
fn worse_of((hooks, services): (UndoReport, UndoState)) -> UndoReport {
    UndoReport { state: hooks.state.and(services), ..hooks }
}

type Subscriber = Box<dyn Fn(Notice<'_>) + Send>;

impl Driver {
    /// Takes a node, what its hooks and its services count as until they report, and the queue to
    /// the state file. Nothing happens before the first `deliver`.
    pub fn new(
        node: Node,
        undo: (UndoReport, UndoState),
        state_writer: StateWriter,
    ) -> io::Result<Self> {
        let node = node.with_undo(worse_of(undo));
        let name = node.durable().identity.node.clone();
        let snapshot_cell = SnapshotCell::new(Snapshot::of(&node, clock::now()));
        let core = Core {
            undo,
            name: node.durable().identity.node.clone(),
            connected_for: contents(&node),
            announced: node.committed().position,
            hold_off: node.hold_off(),
            has_given_up: node.has_given_up(),
            shared_failures: BTreeSet::new(),
            last_master: node.stored_last_master().cloned(),
            node,
            clock_watch: ClockWatch::new(clock::read()),
            due_boot_ns: None,
            waiting: BTreeMap::default(),
            requests: 0,
            event_ring: EventRing::default(),
            started_boot_ns: clock::now().boot_ns,
            holders: LeaseHolders::default(),
            mailboxes: Mailboxes::default(),
            job_wait: None,
            won: None,
            fence: holder_record::FenceState::default(),
            subscribers: Vec::new(),
        };
        Ok(Self {
            name,
            core: Mutex::new(core),
            network: OnceLock::new(),
            state_writer,
            election_timer: BootTimer::new()?,
            acting: ActingWindow::default(),
            awaiting_jobs: ActingWindow::default(),
            lease: ActingWindow::default(),
            snapshot_cell,
            counters: Counters::default(),
            hook_results: HookResults::default(),
            confirmation: Mutex::default(),
            acting_log: OnceLock::new(),
            fence_writer: Mutex::new(()),
            disk_metadata: OnceLock::new(),
            loop_progress: LoopProgress::default(),
            sample_requests: bounded(1),
            left: bounded(1),
        })
    }

    /// Sets the network for outgoing messages. Until then they are dropped, as if the network were
    /// down. Called once.
    pub fn connect(&self, network: Arc<Network>) {
        assert!(self.network.set(network).is_ok(), "a driver has one network");
    }

    /// Sets the acting log. Called once, before the first `deliver`.
    pub(crate) fn log_acting(&self, log: ActingLog) {
        assert!(self.acting_log.set(log).is_ok(), "a driver has one acting log");
    }

    /// Waits until the acting log is written, at most `timeout`.
    pub(crate) fn flush_acting_log(&self, timeout: Duration) {
        if let Some(log) = self.acting_log.get() {
            log.flush(timeout);
        }
    }

    /// Calls `subscriber` with the committed document now, and with every later notice. It runs
    /// under the lock, so it must neither block nor call the driver.
    pub fn subscribe(&self, subscriber: impl Fn(Notice<'_>) + Send + 'static) {
        let mut core = self.lock();
        subscriber(Notice::Committed(core.node.committed()));
        core.subscribers.push(Box::new(subscriber));
    }

    /// Sets the event history.
    pub(crate) fn start_history(&self, history: History) {
        self.lock().event_ring.keep_in(history);
    }

    /// Waits until the history is written, at most `timeout`.
    pub(crate) fn flush_history(&self, timeout: Duration) {
        let history = self.lock().event_ring.history().cloned();
        if let Some(history) = history {
            history.line_writer().flush(timeout);
        }
    }

    /// The current time, as events are stamped with it.
    pub(crate) fn stamp(&self) -> Stamp {
        self.lock().stamp()
    }

    /// Sends a request to the node. The reply comes through the channel; a caller that stops
    /// waiting for it has to call `forget`.
    pub fn ask(&self, client_request: ClientRequest) -> (RequestId, Receiver<ClientReply>) {
        let (sender, receiver) = bounded(1);
        let mut core = self.lock();
        let request = core.next_request();
        core.waiting.insert(request, sender);
        self.take(core, Input::Asked { request, client_request });
        (request, receiver)
    }

    /// Sends the request `client_request` and waits for its outcome; none if that is not known in
    /// time.
    pub(crate) fn outcome_of(&self, client_request: ClientRequest) -> Option<ClientReply> {
        let dead_after = self.committed().config.timing.dead_after();
        let (request, answer) = self.ask(client_request);
        let mut outcome = answer.recv_timeout(dead_after * 2 + ANSWER_EXTRA).ok();
        // A handover takes as long as stopping does, and the node ends the wait itself (R83).
        while outcome.is_none() && self.lock().node.is_handing_over(request) {
            outcome = answer.recv_timeout(ANSWER_EXTRA).ok();
        }
        self.forget(request);
        outcome.or_else(|| answer.try_recv().ok())
    }

    /// Sends a request of the daemon itself, and ignores the reply.
    pub fn submit(&self, client_request: ClientRequest) {
        let mut core = self.lock();
        let request = core.next_request();
        self.take(core, Input::Asked { request, client_request });
    }

    /// Drops the reply to `request`.
    pub fn forget(&self, request: RequestId) {
        self.lock().waiting.remove(&request);
    }

    pub fn name(&self) -> &NodeId {
        &self.name
    }

    pub fn committed(&self) -> Document {
        self.lock().node.committed().clone()
    }

    /// Reports an event of the daemon like one of the node: to the log, the ring buffer and the
    /// followers. Takes the lock briefly.
    pub fn report_event(&self, daemon_event: DaemonEvent) {
        self.counters.count(daemon_event.code);
        let core = &mut *self.lock();
        let term = core.node.durable().term;
        let stamp = core.stamp();
        core.event_ring.push_daemon_event(daemon_event, &core.name, term, stamp);
        core.notify(Notice::Findings);
    }

    /// Tells the subscribers of a change outside the node.
    pub(crate) fn notify(&self, notice: Notice<'_>) {
        self.lock().notify(notice);
    }

    /// The same for `daemon-started`: see [`EventReport::previous_write`].
    pub(crate) fn report_start(&self, daemon_event: DaemonEvent, previous_write: Option<String>) {
        let core = &mut *self.lock();
        let term = core.node.durable().term;
        let stamp = core.stamp();
        core.event_ring.push_start(daemon_event, previous_write, &core.name, term, stamp);
    }

    /// The events in the ring buffer.
    pub fn events(&self) -> Vec<Arc<EventReport>> {
        self.lock().event_ring.kept()
    }

    /// The events in the ring buffer, and all later ones.
    pub(crate) fn follow_events(&self) -> (Vec<Arc<EventReport>>, EventStream) {
        let mut core = self.lock();
        let name = core.name.clone();
        core.event_ring.follow(&name)
    }

    /// What the hardware watchdog has to know. Takes the lock briefly.
    pub(crate) fn core_state(&self) -> CoreState {
        let core = self.lock();
        let timing = core.node.committed().config.timing;
        CoreState {
            task: core.holders.task(timing.kill()),
            stop: timing.stop() + timing.kill(),
            reach: timing.reset_reach(),
            due_boot_ns: core.due_boot_ns,
        }
    }

    /// Ends mastership of `term` at once, in favour of any node that is ready, because nothing
    /// could end the programs that act in it any more (R33).
    pub(crate) fn end_acting(&self, term: Term) {
        let mut core = self.lock();
        if core.holders.may_go_on(term) {
            let request = core.next_request();
            let hold_off = Duration::ZERO;
            let reason = StepDownReason::GuardLost;
            let client_request = ClientRequest::StepDown { hold_off, reason };
            self.take(core, Input::Asked { request, client_request });
        }
    }

    /// Also tries to reach that member at `place`.
    pub fn locate(&self, peer: &NodeId, place: &str) -> Result<(), String> {
        let network = self.network.get().ok_or("this node is still starting")?;
        network.locate(peer, place).inspect(|()| self.notify(Notice::Addresses))
    }

    /// The term in which clients should be sent to this node, and for how much longer. That includes
    /// the time in which a planned end waits for jobs. Readable without the lock.
    pub fn serving(&self, now: Moment) -> Option<(Term, Duration)> {
        self.acting.left_at(now).or_else(|| self.awaiting_jobs.left_at(now))
    }

    /// Whether this node acts as master, readable without the lock.
    pub fn acting(&self) -> &ActingWindow {
        &self.acting
    }

    /// Whether this node holds the lease, even if nothing may act under it. Monitoring needs no
    /// more (N9). Readable without the lock.
    pub fn lease(&self) -> &ActingWindow {
        &self.lease
    }

    /// The progress of the election loop, readable without the lock.
    pub(crate) fn loop_progress(&self) -> &LoopProgress {
        &self.loop_progress
    }

    /// Gets a message once the node has released everything after `Input::Leave`.
    pub fn left(&self) -> &Receiver<()> {
        &self.left.1
    }

    // ---- views for people ---------------------------------------------------------------------

    /// Everything except the order of members. Takes the lock briefly.
    pub fn status(&self) -> Status {
        self.lock().status(clock::now())
    }

    /// Whether this node decides about edits now: as the acting master, or while maintenance stops
    /// everything, as the master that does not act (R77).
    pub(crate) fn is_in_charge(&self) -> bool {
        let snapshot = self.snapshot();
        let is_acting = self.acting().term_at(clock::now()).is_some();
        is_acting
            || snapshot.place.is_suspended && snapshot.summary.current_role == CurrentRole::Winner
    }

    /// The latest document on this disk, committed or not. A removed member receives the document
    /// that removes it, but not the news that it is committed.
    pub fn accepted(&self) -> Document {
        self.lock().node.durable().accepted.clone()
    }

    /// The state of each peer's connections, and what it reported about itself.
    pub fn connections(&self) -> BTreeMap<NodeId, ConnectionStatus> {
        self.network.get().map(|network| network.connections()).unwrap_or_default()
    }

    /// The lowest level among the voters of the committed document, by their latest hellos. None
    /// while a voter has not greeted this process: a caller that must keep working without that
    /// voter commits the fact that the level was reached.
    pub fn voters_level(&self) -> Option<FeatureLevel> {
        let config = self.committed().config;
        let connections = self.connections();
        let mut peers = config.members.voters().filter(|voter| voter.id != *self.name());
        peers.try_fold(FeatureLevel::CURRENT, |lowest, voter| {
            Some(lowest.min(connections.get(&voter.id)?.peer_info.level?))
        })
    }

    /// The lowest level among those voters that have greeted this process.
    pub fn lowest_known_level(&self) -> FeatureLevel {
        let config = self.committed().config;
        let connections = self.connections();
        let levels =
            config.members.voters().filter_map(|it| connections.get(&it.id)?.peer_info.level);
        levels.fold(FeatureLevel::CURRENT, Ord::min)
    }

    /// The other members that were the small build at their latest hello to this process.
    pub fn small_peers(&self) -> Vec<NodeId> {
        let small = self.connections().into_iter().filter(|(_, it)| it.peer_info.is_small);
        small.map(|(id, _)| id).collect()
    }

    /// Whether named records may be committed: no voter is known to run a release that would drop
    /// them. A voter that is away does not prevent it, since a record may be about that very voter.
    pub(crate) fn voters_keep_records(&self) -> bool {
        self.voters_level().is_none_or(|level| level >= FeatureLevel::RECORDS)
    }

    /// The network, once it is connected.
    pub fn network(&self) -> Option<&Network> {
        self.network.get().map(AsRef::as_ref)
    }

    /// What other nodes may ask. Takes the lock briefly.
    fn state_of_cluster(&self) -> ClusterState {
        let core = self.lock();
        let now = clock::now();
        let master = core.status(now).master.map(|master| master.id);
        let standing = core.node.standing(now);
        let durable = core.node.durable();
        let [accepted, committed] = [&durable.accepted, &durable.committed].map(Document::clone);
        ClusterState { accepted, committed, master, standing }
    }

    /// Everything. Takes the lock briefly.
    pub fn view(&self) -> View {
        let connections = self.connections();
        let mut core = self.lock();
        let now = clock::now();
        View {
            status: core.status(now),
            ranking: core.node.ranking(now),
            committed: core.node.committed().clone(),
            accepted: core.node.durable().accepted.clone(),
            holders: core.holder_record().clone(),
            waits_for: core.holders.waits_for(),
            connections,
        }
    }

    /// How long this node may still act as master. The lock keeps the only writer of the acting
    /// window out, so the answer is never a no for lack of a consistent value.
    pub(crate) fn acting_left(&self) -> Option<Duration> {
        let _core = self.lock();
        self.acting.left_at(clock::now()).map(|(_, left)| left)
    }

    // ---- published for readers without the lock -----------------------------------------------

    /// The snapshot of this node after its last step. Takes no lock.
    pub fn snapshot(&self) -> Arc<Snapshot> {
        self.snapshot_cell.read()
    }

    /// The counters. Takes no lock.
    pub(crate) fn counters(&self) -> &Counters {
        &self.counters
    }

    /// What is known of the hooks. Does not take the lock of the node.
    pub(crate) fn hook_results(&self) -> &HookResults {
        &self.hook_results
    }

    fn publish(&self, core: &Core, now: Moment) {
        let mut summary = core.node.summary(now);
        if core.holders.is_held() && summary.current_role == CurrentRole::Master {
            summary.current_role = CurrentRole::Winner;
        }
        let place = self.snapshot_cell.read().place;
        self.snapshot_cell.put(Snapshot {
            summary,
            place,
            lease_holder: core.node.lease_holder(now),
        });
    }

    /// The last heartbeat that confirmed the committed document. Does not take the driver's lock.
    pub fn last_confirmation(&self) -> Option<HeardCommit> {
        lock(&self.confirmation).clone()
    }

    /// After the node has taken the heartbeat. A winner that has committed nothing in its own term
    /// may not know all that its predecessors have committed (R19).
    fn note_confirmation(&self, core: &Core, heard: Option<HeardCommit>) {
        if let Some(heard) = heard
            && heard.term >= core.node.durable().term
            && heard.committed.term == heard.term
            && heard.committed <= core.node.committed().position
        {
            *lock(&self.confirmation) = Some(heard);
        }
    }

    // ---- gates: the hardware watchdog and the `fence` hook ------------------------------------

    /// Nothing acts from now on until `let_act` is called for this gate; orders wake `waker`.
    /// Called once for each gate, before the first `deliver`.
    pub(crate) fn hold_back(&self, gate: ActivationGate, waker: &Arc<Waker>) {
        let waker = Arc::clone(waker);
        self.subscribe(move |notice| {
            if matches!(notice, Notice::Activity) {
                waker.wake();
            }
        });
        let mut core = self.lock();
        core.holders.hold_back(gate);
        core.fence.has_gate |= gate == ActivationGate::Fence;
    }

    /// The term that this gate is holding back. Takes the lock briefly.
    pub(crate) fn held_by(&self, gate: ActivationGate) -> Option<Term> {
        self.lock().holders.held_by(gate)
    }

    /// The term of the document with which this node won `term`, before it got a new position
    /// (R18). Whoever acted before did so in that term or in an earlier one. None if `term` is
    /// over.
    pub(crate) fn inherited_term(&self, term: Term) -> Option<Term> {
        self.lock().won.filter(|(won, _)| *won == term).map(|(_, inherited)| inherited)
    }

    /// Opens this gate for `term`.
    pub(crate) fn let_act(&self, gate: ActivationGate, term: Term) {
        let mut core = self.lock();
        if let Some(span) = core.holders.let_act(gate, term) {
            self.acting.open(term, span.until);
        }
        core.send_updates();
        if gate == ActivationGate::Fence {
            core.fence.opened = Some(term);
        }
        core.notify(Notice::GateOpened);
    }

    // ---- programs under mastership ------------------------------------------------------------

    /// Registers a program that wants to act while this node does; none if there is no room.
    pub fn join(&self, mailbox: &Arc<Mailbox>) -> Option<HolderId> {
        let kill_time = self.kill_time();
        let mut core = self.lock();
        let id = core.holders.join(clock::now(), kill_time)?;
        core.mailboxes.insert(id, mailbox);
        core.send_updates();
        Some(id)
    }

    /// Registers a program that gets nothing from mastership; none if there is no room.
    pub(crate) fn join_backup(&self) -> Option<HolderId> {
        let kill_time = self.kill_time();
        self.lock().holders.join_idle(clock::now(), kill_time)
    }

    /// How long killing may take.
    pub(crate) fn kill_time(&self) -> Duration {
        self.lock().node.committed().config.timing.kill()
    }

    /// Sets how long a holder may take to stop in a planned end (R83).
    pub(crate) fn set_stop_time(&self, id: HolderId, stop_time: Option<StopTime>) {
        let mut core = self.lock();
        core.holders.set_stop_time(id, stop_time);
        core.announce_jobs();
    }

    /// How long a planned end would wait for the jobs that run on this node; none without jobs
    /// (R181).
    pub(crate) fn job_wait(&self) -> Option<Duration> {
        self.lock().holders.job_wait()
    }

    /// Whether this master has planned a handover that has not begun yet.
    pub(crate) fn plans_handover(&self) -> bool {
        self.lock().node.plans_handover()
    }

    /// A program reports that nothing of it that acted in `term` is alive.
    pub fn gone(&self, id: HolderId, term: Term) {
        let mut core = self.lock();
        core.holders.gone(id, term);
        self.take(core, Input::Tick);
    }

    /// When an acting program is surely dead, if everything works.
    pub fn due(&self, id: HolderId) -> Option<KillDeadline> {
        let core = self.lock();
        core.holders.due(id, core.node.committed().config.timing.kill())
    }

    /// A program has disconnected, and its processes are watched until they are gone.
    pub(crate) fn disconnected(&self, id: HolderId) {
        self.lock().holders.disconnected(id);
    }

    /// The hooks report whether the last mastership is undone (R84).
    pub(crate) fn set_hook_undo(&self, report: UndoReport) {
        self.change_undo(|undo| undo.0 = report);
    }

    /// The same for the services.
    pub(crate) fn set_service_undo(&self, state: UndoState) {
        self.change_undo(|undo| undo.1 = state);
    }

    fn change_undo(&self, change: impl FnOnce(&mut (UndoReport, UndoState))) {
        let mut core = self.lock();
        let before = core.undo;
        change(&mut core.undo);
        if core.undo != before {
            let input = Input::Undo(worse_of(core.undo));
            self.take(core, input);
        }
    }

    /// A program has disconnected.
    pub(crate) fn left_holder(&self, id: HolderId) {
        let mut core = self.lock();
        core.holders.leave(id);
        self.take(core, Input::Tick);
    }

    // ---- data positions and hold-offs ---------------------------------------------------------

    /// Sets whether a service provides the `position` command.
    pub(crate) fn set_position_command(&self, has_command: bool) {
        let mut core = self.lock();
        core.node.set_position_command(has_command);
        self.take(core, Input::Tick);
    }

    /// Sets whether the cluster has removed the service that had the `position` (R98).
    pub(crate) fn set_position_removed(&self, is_removed: bool) {
        let mut core = self.lock();
        core.node.set_position_removed(is_removed);
        self.take(core, Input::Tick);
    }

    /// The services whose last failure on this node had a cause that all nodes shared (R177).
    pub(crate) fn shared_failures(&self) -> BTreeSet<String> {
        self.lock().shared_failures.iter().map(ToString::to_string).collect()
    }

    /// Gets a message when the `position` command has to run at once (R96).
    pub(crate) fn sample_requests(&self) -> Receiver<()> {
        self.sample_requests.1.clone()
    }

    fn request_sample(&self) {
        // One slot is enough: the next run begins after all requests so far.
        self.sample_requests.0.try_send(()).ok();
    }

    /// Stores the last master's position if the node has changed it (R98).
    fn store_last_master(&self, core: &mut Core) {
        if core.node.stored_last_master() != core.last_master.as_ref() {
            core.last_master = core.node.stored_last_master().cloned();
            if let Some(disk_metadata) = self.disk_metadata.get() {
                disk_metadata.set_last_master(core.last_master.clone());
            }
        }
    }

    /// Sets where hold-offs are stored. Called once, before the first `deliver`.
    pub(crate) fn persist_hold_offs(&self, disk_metadata: &Arc<DiskMetadata>) {
        assert!(
            self.disk_metadata.set(Arc::clone(disk_metadata)).is_ok(),
            "a driver has one store for hold-offs"
        );
    }

    /// Stores the node's hold-off, and whether it has given up, if either changed.
    fn note_hold_off(&self, core: &mut Core) {
        let hold_off = core.node.hold_off();
        let has_given_up = core.node.has_given_up();
        if (hold_off, has_given_up) == (core.hold_off, core.has_given_up) {
            return;
        }
        (core.hold_off, core.has_given_up) = (hold_off, has_given_up);
        let Some(disk_metadata) = self.disk_metadata.get() else { return };
        let hold_off = hold_off.map(|until| {
            let Reading { moment, wall_ns } = clock::read();
            let left = Duration::from_nanos(until.boot_ns.saturating_sub(moment.boot_ns));
            let left_ms = u64::try_from(left.as_millis()).unwrap_or(u64::MAX);
            HoldOff {
                boot: clock::boot_id(),
                until_boot_ns: until.boot_ns,
                until_ms: (wall_ns / 1_000_000).saturating_add(left_ms),
                left_ms,
            }
        });
        disk_metadata.set_step_down(hold_off, has_given_up);
    }

    // ---- steps --------------------------------------------------------------------------------

    fn lock(&self) -> MutexGuard<'_, Core> {
        self.core.lock().expect("a panic under the lock ends the process")
    }

    /// Steps the node with `input` and carries out all that follows, without waiting for anything.
    /// The clocks are read only here, with the lock held (R20).
    fn take(&self, mut core: MutexGuard<'_, Core>, input: Input) {
        self.loop_progress.begin();
        if let (Input::Persisted { sequence }, Some(network)) = (&input, self.network.get()) {
            network.wrote(*sequence);
        }
        let reading = clock::read();
        for clock_fault in core.clock_faults(reading) {
            self.counters.count_clock_fault(&clock_fault);
            self.step(&mut core, Input::Suspicion(clock_fault));
        }
        if let Some(stopped) = self.confirm(&mut core) {
            self.step(&mut core, stopped);
        }
        for news in core.holders.take_inputs() {
            self.step(&mut core, news);
        }
        core.announce_jobs();
        for news in core.holder_news() {
            self.step(&mut core, news);
        }
        let heard = HeardCommit::of(&input, reading.moment);
        self.step(&mut core, input);
        if core.node.unrecorded_end(reading.moment).is_some() {
            core.notify(Notice::Holders);
        }
        self.note_confirmation(&core, heard);
        self.publish(&core, reading.moment);
        self.loop_progress.end(reading.moment.boot_ns, core.due_boot_ns);
    }

    /// Steps the node, and steps it again for each stop that is confirmed at once because nothing
    /// was running.
    fn step(&self, core: &mut Core, input: Input) {
        let mut inputs = VecDeque::from([input]);
        while let Some(input) = inputs.pop_front() {
            let now = clock::now();
            let effects = core.step(now, input);
            inputs.extend(self.apply_effects(core, now, effects));
        }
    }

    /// Carries out the effects in the order of their fields. Returns the input that the orders
    /// caused.
    fn apply_effects(&self, core: &mut Core, now: Moment, effects: Effects) -> Vec<Input> {
        let Effects { orders, persist, mail, answers, events, sample, left, wake } = effects;
        let stopped = self.execute(core, now, &orders);
        match core.node.held_lease() {
            Some((term, until)) => self.lease.open(term, until),
            None => self.lease.close(),
        }
        self.note_hold_off(core);
        if let Some(record) = persist {
            self.state_writer.put(record);
        }
        if let Some(network) = self.network.get() {
            network.note_accepted(&core.node.durable().accepted);
            mail.into_iter().for_each(|envelope| network.send(envelope));
        }
        core.announce_commit();
        core.announce_shared_failures();
        for (request, answer) in answers {
            if let Some(client) = core.waiting.remove(&request) {
                // One slot, one reply: this fails only if the client has stopped waiting.
                client.try_send(answer).ok();
            }
        }
        self.counters.note(&events);
        core.record_events(&events);
        if !events.is_empty() {
            core.notify(Notice::Events);
        }
        self.reconnect(core);
        if sample {
            self.request_sample();
        }
        self.store_last_master(core);
        if left {
            // One slot: a second notification would add nothing.
            self.left.0.try_send(()).ok();
        }
        let wakes = [wake, core.holders.next()].into_iter().flatten();
        self.wake_at(core, wakes.map(|wake| timer::expiry_for(now, wake)).min());
        stopped
    }

    /// Sets the timer, unless it is already set for the same time and has not fired.
    fn wake_at(&self, core: &mut Core, due_boot_ns: Option<u64>) {
        if !timer::is_set_for(core.due_boot_ns, due_boot_ns) {
            self.election_timer.arm(due_boot_ns);
            core.due_boot_ns = due_boot_ns;
        }
    }

    /// Carries out orders to act or to stop. The acting log always covers the acting window: its
    /// lines are queued before the window opens, and the end is stamped after the window was closed
    /// and everything that acted is gone.
    fn execute(&self, core: &mut Core, now: Moment, orders: &[ActivityOrder]) -> Vec<Input> {
        let log = self.acting_log.get();
        let mut stopped = Vec::new();
        for order in orders {
            match *order {
                ActivityOrder::Start { term, until, kill } => {
                    log.inspect(|log| log.begin(now, term, until));
                    let gate = core.holder_gate(now);
                    core.holders.start_behind(LeaseSpan { term, until, kill }, gate);
                    core.notify(Notice::Started(term));
                    self.open(core, term, until);
                }
                ActivityOrder::Extend { term, until, kill } => {
                    log.inspect(|log| log.extend(now, term, until));
                    self.open(core, term, until);
                    core.holders.extend(LeaseSpan { term, until, kill });
                }
                ActivityOrder::Stop { term, kill } => {
                    self.acting.close();
                    let kill_time = core.node.committed().config.timing.kill();
                    core.holders.stop(term, kill, kill_time);
                    stopped.extend(self.confirm(core));
                }
                ActivityOrder::Drain { term, kill, limit } => {
                    let timing = core.node.committed().config.timing;
                    log.inspect(|log| log.extend(now, term, kill.before(timing.stop())));
                    core.holders.drain(term, kill, limit, &timing, now);
                    if core.holders.awaits_jobs() {
                        self.awaiting_jobs.open(term, kill.before(timing.stop()));
                    }
                    self.acting.close();
                    stopped.extend(self.confirm(core));
                }
            }
            core.send_updates();
            core.notify(Notice::Activity);
        }
        stopped
    }

    /// Opens the acting window, unless a gate is closed.
    fn open(&self, core: &Core, term: Term, until: Moment) {
        if !core.holders.is_held() {
            self.acting.open(term, until);
        }
    }

    /// The input for the node once the last program that acted in a stopped term is gone (R34).
    fn confirm(&self, core: &mut Core) -> Option<Input> {
        let term = core.holders.confirm(clock::now());
        if !core.holders.awaits_jobs() {
            self.awaiting_jobs.close();
        }
        core.send_updates();
        let term = term?;
        self.acting_log.get().inspect(|log| log.end(clock::now(), term));
        core.notify(Notice::Activity);
        Some(Input::Stopped { term })
    }

    /// Updates the network's members and trusted keys if the documents changed (R74).
    fn reconnect(&self, core: &mut Core) {
        let contents = contents(&core.node);
        if contents == core.connected_for {
            return;
        }
        let was = std::mem::replace(&mut core.connected_for, contents);
        self.snapshot_cell.put(Snapshot::of(&core.node, clock::now()));
        if (was.1, was.2) != (contents.1, contents.2) {
            core.notify(Notice::Revised(core.node.committed()));
        }
        if let Some(network) = self.network.get() {
            network.set_timing(core.node.committed().config.timing.dead_after());
            network.set_members(core.node.known_members());
        }
    }
}

impl Core {
    /// No master is reported while acting is held back.
    fn status(&self, now: Moment) -> Status {
        let mut status = self.node.status(now);
        if self.holders.is_held() && status.current_role == CurrentRole::Master {
            (status.current_role, status.acting_until) = (CurrentRole::Winner, None);
        }
        status
    }

    /// Steps the node, and notes the document with which it wins.
    fn step(&mut self, now: Moment, input: Input) -> Effects {
        let document = self.node.durable().accepted.position.term;
        let effects = self.node.step(now, input);
        for event in &effects.events {
            if let Event::Won { term } = event {
                self.won = Some((*term, document));
            }
        }
        effects
    }

    fn notify(&self, notice: Notice<'_>) {
        self.subscribers.iter().for_each(|subscriber| subscriber(notice));
    }

    fn send_updates(&mut self) {
        self.mailboxes.deliver(&mut self.holders);
    }

    fn announce_jobs(&mut self) {
        let job_wait = self.holders.job_wait();
        if std::mem::replace(&mut self.job_wait, job_wait) != job_wait {
            self.notify(Notice::Jobs);
        }
    }

    fn announce_shared_failures(&mut self) {
        if self.shared_failures != *self.node.shared_failures() {
            self.shared_failures.clone_from(self.node.shared_failures());
            self.notify(Notice::SharedFailures);
        }
    }

    fn announce_commit(&mut self) {
        let position = self.node.committed().position;
        if std::mem::replace(&mut self.announced, position) != position {
            self.notify(Notice::Committed(self.node.committed()));
        }
    }

    fn next_request(&mut self) -> RequestId {
        self.requests += 1;
        RequestId(self.requests)
    }

    fn clock_faults(&mut self, reading: Reading) -> Vec<ClockFault> {
        let dead_after = self.node.committed().config.timing.dead_after();
        self.clock_watch.observe(reading, self.due_boot_ns, dead_after)
    }

    fn record_events(&mut self, events: &[Event]) {
        let term = self.node.durable().term;
        for event in events {
            let stamp = self.stamp();
            self.event_ring.push_event(event, &self.name, term, stamp);
        }
    }

    fn stamp(&self) -> Stamp {
        let Reading { moment, wall_ns } = clock::read();
        let uptime_ns = moment.boot_ns.saturating_sub(self.started_boot_ns);
        Stamp { time: clock::wall_text_of(wall_ns), uptime_ms: uptime_ns / 1_000_000 }
    }
}

/// `node` with the rest of the hold-off that its last process had, and with the reason for it.
pub(crate) fn resume_hold_off(node: Node, disk_metadata: &DiskMetadata) -> Node {
    let node = node.with_given_up(disk_metadata.marks().has_given_up);
    let Reading { moment, wall_ns } = clock::read();
    let kept = disk_metadata.marks().hold_off;
    let left = kept.and_then(|kept| {
        kept.left(clock::boot_id().as_deref(), moment.boot_ns, wall_ns / 1_000_000)
    });
    match left {
        Some(left) => node.held_off(left, moment),
        None => node,
    }
}

impl InputSink for Driver {
    fn deliver(&self, input: Input) {
        if let (Input::CrashCleared { term }, Some(log)) = (&input, self.acting_log.get()) {
            log.release(clock::now(), *term);
            // The evidence must not be lost if this daemon is killed right after the release.
            log.flush(Duration::from_secs(1));
        }
        self.take(self.lock(), input);
    }

    fn report_event(&self, daemon_event: DaemonEvent) {
        Self::report_event(self, daemon_event);
    }

    fn note_hello(&self) {
        self.notify(Notice::Addresses);
    }

    fn cluster_state(&self) -> Option<ClusterState> {
        Some(self.state_of_cluster())
    }
}

/// Identifies the contents that define the members, and the committed content revision. A new
/// position with the same content changes none of them.
fn contents(node: &Node) -> (Hash, Hash, u64) {
    let durable = node.durable();
    (durable.accepted.body_hash(), durable.committed.body_hash(), durable.committed.revision)
}
