//! A published snapshot of this node for frequent readers, who must not take the lock. Whether this
//! node acts is not part of it; [`crate::core::acting_window`] says that by the reader's
//! clock.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use quorate_protocol::membership::MemberRole;
use quorate_protocol::node::Node;
use quorate_protocol::status::StatusSummary;
use quorate_protocol::types::{Moment, NodeId};
use quorate_system::thread::lock;

/// This node's role according to the committed document; it only changes with that.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ConfiguredRole {
    /// Its role; none if the document does not list it.
    pub role: Option<MemberRole>,
    /// Whether it is on standby.
    pub is_standby: bool,
    /// Whether maintenance stops everything that runs as master, on all nodes.
    pub is_suspended: bool,
    /// The heartbeat interval; with `adapt`, the longer time that a reply may take.
    pub heartbeat: Duration,
}

impl ConfiguredRole {
    /// The role of `node`.
    pub fn of(node: &Node) -> Self {
        let config = &node.committed().config;
        let own = config.members.find(&node.durable().identity.node);
        Self {
            role: own.map(|own| own.role),
            is_standby: own.is_some_and(|own| own.standby.is_some()),
            is_suspended: config.is_suspended(),
            heartbeat: config.timing.reply_time(),
        }
    }
}

/// A snapshot after the last step of the core.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Snapshot {
    /// What the node is doing.
    pub summary: StatusSummary,
    pub place: ConfiguredRole,
    /// The node that holds the lease, whether or not anything acts under it.
    pub lease_holder: Option<NodeId>,
}

impl Snapshot {
    /// The snapshot of `node` at `now`.
    pub fn of(node: &Node, now: Moment) -> Self {
        Self {
            summary: node.summary(now),
            place: ConfiguredRole::of(node),
            lease_holder: node.lease_holder(now),
        }
    }
}

/// The published snapshot. Its lock is held only while a pointer is copied.
#[derive(Debug)]
pub(crate) struct SnapshotCell(Mutex<Arc<Snapshot>>);

impl SnapshotCell {
    /// Starts with a first snapshot.
    pub(crate) fn new(first: Snapshot) -> Self {
        Self(Mutex::new(Arc::new(first)))
    }

    /// The latest snapshot.
    pub(crate) fn read(&self) -> Arc<Snapshot> {
        Arc::clone(&lock(&self.0))
    }

    /// Replaces the snapshot, if the new one differs.
    pub(crate) fn put(&self, snapshot: Snapshot) {
        if *self.read() != snapshot {
            let newest = Arc::new(snapshot);
            *lock(&self.0) = newest;
        }
    }
}
