//! The driver, which runs the election state machine and connects it to the rest of the daemon.
//!
//! The state machine (`Node`) performs no I/O. The driver keeps it behind one mutex, together with
//! all state that must change with it (`Core`). Every input goes through `Driver::process`, which
//! steps the state machine and carries out the resulting `Effects`.
//!
//! No code blocks while it has the lock. Output to the disk, the network, clients and the log goes
//! through bounded queues, which drop or replace entries instead of waiting. The exception is a
//! small message to a peer whose queue is empty, which is written to the non-blocking socket at once.
//!
//! The driver's mutexes are locked in this order: `holder_record_writer`, `core`,
//! `commit_heartbeat`. "The lock" always means `core`. Subscribers are called while it is held, so
//! they must not call a method of the driver that takes it.
//!
//! This file contains only that path from an input to its effects. Each other job has a module:
//!
//! | module | job |
//! |---|---|
//! | [`election_loop`] | delivers a tick at each deadline, and lists the threads that share the mutex |
//! | `activity` | starts and stops acting as master, which means running services, programs, jobs and hooks |
//! | `programs` | registers the *tenants*, the local processes that act under this node's lease |
//! | `cleanup` | tracks whether hooks and services have cleaned up |
//! | `holder_record` | maintains the *record of holders*, the replicated list of nodes that may still have a master's resources |
//! | `requests`, `attachments` | submit client requests, edits of cluster.yaml, and replicated records |
//! | `notices`, `event_log` | publish changes and events |
//! | `queries`, `peers` | give read access to the state of this node and of its peers |
//! | `data_position`, `step_down` | store the values that must survive a restart |
//! | `startup` | creates the driver |

mod election_loop;
mod activity;
mod programs;
mod cleanup;
mod holder_record;
mod requests;
mod attachments;
mod notices;
mod event_log;
mod queries;
mod peers;
mod data_position;
mod step_down;
mod startup;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::time::Duration;

use crossbeam_channel::{Receiver, Sender, bounded};
use quorate_network::Network;
use quorate_protocol::effects::{ClientReply, ClockFault, Effects, Event, Input};
use quorate_protocol::node::Node;
use quorate_protocol::outlook::MasterPosition;
use quorate_protocol::types::{Hash, Label, Moment, NodeId, Position, RequestId, Term};
use quorate_storage::daemon_event::DaemonEvent;
use quorate_storage::disk_metadata::DiskMetadata;
use quorate_storage::input_sink::{ClusterState, InputSink};
use quorate_storage::state_file::StateWriter;
use quorate_system::clock::{self, Reading};
use quorate_system::timer::{self, BootTimer};

use self::cleanup::CleanupStates;
use self::notices::Subscriber;
use crate::core::acting_window::ActingWindow;
use crate::core::clock_watch::ClockWatch;
use crate::core::counters::Counters;
use crate::core::hook_results::HookResults;
use crate::core::snapshot::{Snapshot, SnapshotCell};
use crate::core::stall_detector::LoopProgress;
use crate::core::tenants::{Mailboxes, Tenants};
use crate::events::EventRing;
use crate::events::acting_log::ActingLog;
use crate::events::log_levels::LogLevels;

pub use attachments::CachedRecord;
pub(crate) use attachments::RecordUpdateError;
pub use notices::Notice;
pub use queries::{CommitHeartbeat, View};
pub(crate) use step_down::restore_step_down;

/// The election state machine of this node, with the queues and published values through which
/// other threads use it.
#[derive(Debug)]
pub struct Driver {
    name: NodeId,
    /// The state of the election. All threads share it through this one mutex.
    core: Mutex<Core>,
    /// The connections to the peers. Unset until `connect` is called.
    network: OnceLock<Arc<Network>>,
    state_writer: StateWriter,
    /// Wakes the election loop at the next deadline of the state machine.
    election_timer: BootTimer,
    /// The time window in which this node acts as master, which means running its services and
    /// programs.
    acting: ActingWindow,
    /// The time window in which a planned stop of the master waits for jobs to finish. The services
    /// and programs keep running during that time (R181).
    awaiting_jobs: ActingWindow,
    /// The time window in which this node holds the master's lease. It opens even before the node
    /// is allowed to run services.
    lease: ActingWindow,
    snapshot_cell: SnapshotCell,
    counters: Counters,
    hook_results: HookResults,
    /// The latest heartbeat in which the master confirmed that this node's committed cluster.yaml
    /// is up to date. Only `store_commit_heartbeat` writes it. It is never cleared, and so may be
    /// old.
    commit_heartbeat: Mutex<Option<CommitHeartbeat>>,
    /// The audit log of when this node acts as master, if one is configured.
    acting_log: OnceLock<ActingLog>,
    /// Serializes changes to the replicated list of nodes that may still hold a master's resources
    /// (the record of holders). It must never be locked while `core` is locked.
    holder_record_writer: Mutex<()>,
    /// The store for state that must survive a restart, such as how long this node avoids elections
    /// after a step-down.
    disk_metadata: OnceLock<Arc<DiskMetadata>>,
    loop_progress: LoopProgress,
    /// The channel that requests an immediate run of the `position` command.
    sample_requests: Signal,
    /// The channel that signals that the node has finished `Input::Leave`, so that the daemon may
    /// exit.
    leave_finished: Signal,
}

impl InputSink for Driver {
    fn deliver(&self, input: Input) {
        // `CrashCleared` means that the previous daemon crashed while it was master in `term`, and
        // that all its processes have died since. The crashed daemon could not write the end of its
        // term to the audit log, so do that for it.
        if let (Input::CrashCleared { term }, Some(log)) = (&input, self.acting_log.get()) {
            log.release(clock::now(), *term);
            // Flush now, so that this entry of the audit log is not lost if the daemon is killed
            // right afterwards.
            log.flush(Duration::from_secs(1));
        }

        self.process(self.lock(), input);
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

impl Driver {
    /// Steps the state machine with `input` and carries out all effects, without blocking.
    ///
    /// The caller does not pass in the time, because the clocks must be read while the lock is held
    /// (R20).
    fn process(&self, mut core: MutexGuard<'_, Core>, input: Input) {
        self.loop_progress.begin();

        // `Input::Persisted` means that a write of the state file has completed. The state machine
        // may react by sending messages that rely on that write. So the network layer must learn of
        // the write first.
        if let (Input::Persisted { sequence }, Some(network)) = (&input, self.network.get()) {
            network.wrote(*sequence);
        }

        // Report clock faults first, so that the state machine knows of them when it handles
        // `input`.
        let reading = clock::read();
        for clock_fault in core.clock_faults(reading) {
            self.counters.count_clock_fault(&clock_fault);
            self.step_and_apply(&mut core, Input::Suspicion(clock_fault));
        }

        // Next, tell the state machine about changes to the programs that run under the lease, and
        // to the replicated list of nodes that may still hold a master's resources.
        if let Some(stopped) = self.advance_stop(&mut core) {
            self.step_and_apply(&mut core, stopped);
        }
        for update in core.tenants.take_inputs() {
            self.step_and_apply(&mut core, update);
        }
        core.announce_stop_waits();
        for update in core.take_holder_record_inputs() {
            self.step_and_apply(&mut core, update);
        }

        // Handle the input itself. If it is a heartbeat, copy its commit information first, because
        // the step consumes `input`.
        let heartbeat = CommitHeartbeat::of(&input, reading.moment);
        self.step_and_apply(&mut core, input);

        // The cluster keeps a replicated list of the nodes that may hold a master's resources. A
        // master whose programs have stopped must note that in the list before it gives up its
        // term. If that note is still missing, wake the thread that updates the list.
        if core.node.unrecorded_end(reading.moment).is_some() {
            core.notify(Notice::HolderRecord);
        }

        // Publish the new state to the readers that do not take the lock.
        self.store_commit_heartbeat(&core, heartbeat);
        self.publish(&core, reading.moment);
        self.loop_progress.end(reading.moment.boot_ns, core.due_boot_ns);
    }

    /// Steps the state machine with `input`, and applies the effects. The step may order the
    /// programs to stop. If none is running, the stop is complete at once, and a second step
    /// reports that with `Input::Stopped`.
    fn step_and_apply(&self, core: &mut Core, input: Input) {
        let mut inputs = VecDeque::from([input]);
        while let Some(input) = inputs.pop_front() {
            let now = clock::now();
            let effects = core.step_node(now, input);
            inputs.extend(self.apply_effects(core, now, effects));
        }
    }

    /// Carries out `effects`, in the order in which the fields of `Effects` are declared. Returns
    /// an `Input::Stopped` for each requested stop that completed immediately.
    fn apply_effects(&self, core: &mut Core, now: Moment, effects: Effects) -> Vec<Input> {
        let Effects { orders, persist, mail, answers, events, sample, left, wake } = effects;

        // Start, continue or stop acting as master, and publish the current lease.
        let stopped = self.apply_orders(core, now, &orders);
        match core.node.held_lease() {
            Some((term, until)) => self.lease.open(term, until),
            None => self.lease.close(),
        }

        // Queue the changed state for the disk.
        self.store_step_down(core);
        if let Some(record) = persist {
            self.state_writer.put(record);
        }

        // Send the messages to the peers.
        if let Some(network) = self.network.get() {
            network.note_accepted(&core.node.durable().accepted);
            for envelope in mail {
                network.send(envelope);
            }
        }

        // Notify the subscribers first, so that they know of a commit before any client gets its
        // reply.
        core.announce_commit();
        core.announce_shared_failures();
        for (request, answer) in answers {
            if let Some(client) = core.reply_channels.remove(&request) {
                // The channel has room for the one reply, so this fails only if the client has
                // stopped waiting.
                client.try_send(answer).ok();
            }
        }

        self.counters.count_protocol_events(&events);
        core.record_events(&events, self.network());
        if !events.is_empty() {
            core.notify(Notice::Events);
        }

        self.apply_document_change(core);
        if sample {
            // Request a run of the `position` command. If an earlier request is still queued, the
            // command runs only once.
            self.sample_requests.raise();
        }
        self.store_last_master(core);
        if left {
            self.leave_finished.raise();
        }

        // Set the timer to the state machine's next deadline, or to the next deadline for stopping
        // the programs if that is earlier.
        let wakes = [wake, core.tenants.next()].into_iter().flatten();
        self.set_election_timer(core, wakes.map(|wake| timer::expiry_for(now, wake)).min());
        stopped
    }

    /// Applies a change of the accepted or committed cluster.yaml: publishes a new snapshot,
    /// notifies the subscribers, and updates the network's members and trusted keys (R74).
    fn apply_document_change(&self, core: &mut Core) {
        let contents = DocumentContents::of(&core.node);
        if contents == core.applied_contents {
            return;
        }
        let previous = std::mem::replace(&mut core.applied_contents, contents);

        self.snapshot_cell.put(Snapshot::of(&core.node, clock::now()));
        if previous.committed_hash != contents.committed_hash
            || previous.committed_revision != contents.committed_revision
        {
            core.notify(Notice::Revised(core.node.committed()));
        }

        if let Some(network) = self.network.get() {
            network.set_timing(core.node.committed().config.timing.dead_after());
            network.set_members(core.node.known_members());
        }
    }

    /// Sets the election timer to `due_boot_ns`, unless it is already set for that time and has not
    /// fired yet.
    fn set_election_timer(&self, core: &mut Core, due_boot_ns: Option<u64>) {
        if !timer::is_set_for(core.due_boot_ns, due_boot_ns) {
            self.election_timer.arm(due_boot_ns);
            core.due_boot_ns = due_boot_ns;
        }
    }

    fn lock(&self) -> MutexGuard<'_, Core> {
        self.core.lock().expect("a panic under the lock ends the process")
    }
}

/// The election state machine, and all state that must change under the same lock.
///
/// Three groups of fields remember what was last passed on, so that a change can be detected. The
/// current values are in `node` and `tenants`.
///
/// | fields | last passed to | written by |
/// |---|---|---|
/// | `announced_*` | the subscribers | the `announce_*` methods in `notices` |
/// | `stored_*` | `disk_metadata` | `store_step_down`, `store_last_master` |
/// | `applied_contents` | the snapshot and the network | `apply_document_change` |
struct Core {
    /// The state machine.
    node: Node,
    name: NodeId,
    clock_watch: ClockWatch,
    /// When the election timer fires, in nanoseconds on the boot-time clock, or `None` if the timer
    /// is disarmed. Only `set_election_timer` changes it.
    due_boot_ns: Option<u64>,
    /// The reply channels of the client requests that are still in progress.
    reply_channels: BTreeMap<RequestId, Sender<ClientReply>>,
    /// The number of client requests so far. It provides the request ids.
    requests: u64,
    /// The recent events, and the subscribers to new ones.
    event_ring: EventRing,
    log_levels: LogLevels,
    /// The boot time at which the driver was created. Event timestamps count from it.
    started_boot_ns: u64,
    /// The programs that run under this node's lease, and the conditions that must be met before
    /// they may start.
    tenants: Tenants,
    /// The mailboxes through which the programs that run under the lease are told of changes to it.
    mailboxes: Mailboxes,
    /// How long a planned stop would wait for the running jobs and programs, as last announced by
    /// `Notice::StopWaits`. It is kept to detect changes.
    announced_stop_waits: [Option<Duration>; 2],
    /// The services that have failed for a reason that would affect every node. This is the set
    /// that subscribers were last sent in a `Notice::SharedFailures`.
    announced_shared_failures: BTreeSet<Label>,
    /// The versions of cluster.yaml for which the network was last configured.
    applied_contents: DocumentContents,
    /// The time until which this node avoids running for election after a step-down. This is a copy
    /// of the value on disk.
    stored_hold_off: Option<Moment>,
    /// Whether the node gave up mastership because a hook or program kept failing. This is a copy
    /// of the value on disk.
    stored_has_given_up: bool,
    /// How recent the last master's data was, as measured by the `position` command. This is a copy
    /// of the value on disk.
    stored_last_master: Option<MasterPosition>,
    /// The last election that this node won. `step_node` sets it, and it stays after that term has
    /// ended.
    won: Option<WonElection>,
    /// The state for fencing, and for the replicated list of nodes that may still hold a master's
    /// resources.
    fence: holder_record::FenceState,
    /// The cleanup states that the hooks and the services have reported.
    undo: CleanupStates,
    subscribers: Vec<Subscriber>,
    /// The position (term and version) of the committed cluster.yaml that was last sent in a
    /// `Notice::Committed`.
    announced_commit: Position,
}

impl Core {
    /// Runs one step of the state machine. If this node wins an election in that step, stores two
    /// terms in `self.won`: the term that it has won, and the term of the cluster.yaml that it had
    /// before (`inherited_term`).
    fn step_node(&mut self, now: Moment, input: Input) -> Effects {
        let inherited_term = self.node.durable().accepted.position.term;
        let effects = self.node.step(now, input);

        for event in &effects.events {
            if let Event::Won { term } = event {
                self.won = Some(WonElection { term: *term, inherited_term });
            }
        }

        effects
    }

    fn clock_faults(&mut self, reading: Reading) -> Vec<ClockFault> {
        let dead_after = self.node.committed().config.timing.dead_after();
        self.clock_watch.observe(reading, self.due_boot_ns, dead_after)
    }
}

impl std::fmt::Debug for Core {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Core").field("name", &self.name).finish_non_exhaustive()
    }
}

/// An election that this node has won.
#[derive(Clone, Copy)]
struct WonElection {
    term: Term,
    /// The term of the latest cluster.yaml that this node had when it won the election.
    ///
    /// No former master can have acted in a later term. Such a master would first have committed
    /// cluster.yaml under its own term, and this node would have that version, because an
    /// election's winner has all committed versions.
    inherited_term: Term,
}

/// A fingerprint of the two versions of cluster.yaml that together define the cluster's members:
/// the latest one that this node has stored (`accepted`), and the committed one.
///
/// Only their texts count. The fingerprint stays the same if only the attached records change, or a
/// document's term or version number.
#[derive(Clone, Copy, PartialEq, Eq)]
struct DocumentContents {
    accepted_hash: Hash,
    committed_hash: Hash,
    committed_revision: u64,
}

impl DocumentContents {
    fn of(node: &Node) -> Self {
        let durable = node.durable();
        Self {
            accepted_hash: durable.accepted.body_hash(),
            committed_hash: durable.committed.body_hash(),
            committed_revision: durable.committed.revision,
        }
    }
}

/// A channel without data, which holds at most one pending notification.
#[derive(Debug)]
struct Signal {
    sender: Sender<()>,
    receiver: Receiver<()>,
}

impl Signal {
    fn new() -> Self {
        let (sender, receiver) = bounded(1);
        Self { sender, receiver }
    }

    /// Notifies the receiver without blocking. Does nothing if an earlier notification is still
    /// unread.
    fn raise(&self) {
        self.sender.try_send(()).ok();
    }
}
