//! Creates the driver, and attaches the components that are started after it.
//!
//! The daemon calls `new`, then `set_disk_metadata` and `set_acting_log`, and then `connect`. The
//! network delivers incoming messages to the driver, so the driver must exist first. That is why
//! the network is attached last, by `connect`.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::{Arc, Mutex, OnceLock};

use quorate_network::Network;
use quorate_protocol::node::Node;
use quorate_protocol::undo::{UndoReport, UndoState};
use quorate_storage::disk_metadata::DiskMetadata;
use quorate_storage::state_file::StateWriter;
use quorate_system::clock;
use quorate_system::timer::BootTimer;

use super::cleanup::CleanupStates;
use super::{Core, DocumentContents, Driver, Signal, holder_record};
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

impl Driver {
    /// Creates a driver for `node`. Nothing happens until the first call of `deliver`.
    ///
    /// `undo` tells whether the hooks (first) and the services (second) have cleaned up after this
    /// node's last term as master. These values apply until the hooks and the services report their
    /// own. `state_writer` is the queue of writes to the state file.
    pub fn new(
        node: Node,
        undo: (UndoReport, UndoState),
        state_writer: StateWriter,
    ) -> io::Result<Self> {
        let (hooks, services) = undo;
        let undo = CleanupStates { hooks, services };

        let node = node.with_undo(undo.combined());
        let name = node.durable().identity.node.clone();
        let snapshot_cell = SnapshotCell::new(Snapshot::of(&node, clock::now()));

        let core = Core {
            undo,
            name: node.durable().identity.node.clone(),
            applied_contents: DocumentContents::of(&node),
            announced_commit: node.committed().position,
            stored_hold_off: node.hold_off(),
            stored_has_given_up: node.has_given_up(),
            announced_shared_failures: BTreeSet::new(),
            stored_last_master: node.stored_last_master().cloned(),
            node,
            clock_watch: ClockWatch::new(clock::read()),
            due_boot_ns: None,
            reply_channels: BTreeMap::default(),
            requests: 0,
            event_ring: EventRing::default(),
            log_levels: LogLevels::default(),
            started_boot_ns: clock::now().boot_ns,
            tenants: Tenants::default(),
            mailboxes: Mailboxes::default(),
            announced_stop_waits: [None; 2],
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
            commit_heartbeat: Mutex::default(),
            acting_log: OnceLock::new(),
            holder_record_writer: Mutex::new(()),
            disk_metadata: OnceLock::new(),
            loop_progress: LoopProgress::default(),
            sample_requests: Signal::new(),
            leave_finished: Signal::new(),
        })
    }

    /// Sets the store for two values that must survive a restart: when this node last stepped down,
    /// and how recent the last master's data was. Must be called only once, before the first
    /// `deliver`.
    pub(crate) fn set_disk_metadata(&self, disk_metadata: &Arc<DiskMetadata>) {
        assert!(
            self.disk_metadata.set(Arc::clone(disk_metadata)).is_ok(),
            "a driver has one store for hold-offs"
        );
    }

    /// Sets the audit log that records when this node acts as master. Must be called only once,
    /// before the first `deliver`.
    pub(crate) fn set_acting_log(&self, log: ActingLog) {
        assert!(self.acting_log.set(log).is_ok(), "a driver has one acting log");
    }

    /// Sets the network through which messages are sent. Until then, outgoing messages are dropped
    /// as if the network were down. Must be called only once.
    pub fn connect(&self, network: Arc<Network>) {
        assert!(self.network.set(network).is_ok(), "a driver has one network");
    }
}
