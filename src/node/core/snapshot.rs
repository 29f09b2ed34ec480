//! A snapshot of this node's state, for code that reads the state often and must not take the
//! driver's lock.
//!
//! The snapshot does not say whether this node is acting as master, because that depends on the
//! time of the read. Use [`crate::core::acting_window`] for that.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use quorate_protocol::membership::MemberRole;
use quorate_protocol::node::Node;
use quorate_protocol::status::StatusSummary;
use quorate_protocol::types::{Moment, NodeId};
use quorate_system::thread::lock;

/// This node's role and related settings in the committed cluster.yaml. They change only with that
/// file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ConfiguredRole {
    /// The node's role, or `None` if cluster.yaml does not list the node.
    pub role: Option<MemberRole>,
    /// Whether the node is on standby.
    pub is_standby: bool,
    /// Whether `quorate maintenance on --stop` is in effect, so that no node runs the master's
    /// workload.
    pub is_suspended: bool,
    /// How long a node waits for a peer's reply. The wait is one heartbeat interval, hence the
    /// name. With adaptive timing (`adapt`), it is at least an eighth of the failure timeout
    /// `dead_after`.
    pub heartbeat: Duration,
}

impl ConfiguredRole {
    /// Reads the role of `node` from its committed cluster.yaml.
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

/// The state of this node after the last step of the election state machine.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Snapshot {
    /// A summary of the node's part in the election.
    pub summary: StatusSummary,
    /// The node's role in cluster.yaml, as opposed to its current role in the election.
    pub place: ConfiguredRole,
    /// The node that holds the lease, even if it is not acting as master.
    pub lease_owner: Option<NodeId>,
}

impl Snapshot {
    /// Takes a snapshot of `node` at `now`.
    pub fn of(node: &Node, now: Moment) -> Self {
        Self {
            summary: node.summary(now),
            place: ConfiguredRole::of(node),
            lease_owner: node.lease_owner(now),
        }
    }
}

/// The cell through which the snapshot is published. Its lock is held only while a pointer is
/// copied.
#[derive(Debug)]
pub(crate) struct SnapshotCell(Mutex<Arc<Snapshot>>);

impl SnapshotCell {
    pub(crate) fn new(first: Snapshot) -> Self {
        Self(Mutex::new(Arc::new(first)))
    }

    /// Returns the latest snapshot.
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
