//! The interface through which the network code passes input to the election state machine, and
//! reads this node's view of the cluster.

use quorate_protocol::durable::Document;
use quorate_protocol::effects::Input;
use quorate_protocol::meeting::Standing;
use quorate_protocol::membership::Member;
use quorate_protocol::types::NodeId;
use quorate_protocol::types::Pin;
use quorate_protocol::types::StorageId;

use crate::daemon_event::DaemonEvent;

/// A running node's view of its cluster.
#[derive(Clone, Debug)]
pub struct ClusterState {
    /// The latest cluster.yaml that the node has stored, which may not be committed yet.
    pub accepted: Document,
    /// The latest cluster.yaml that the node knows to be committed.
    pub committed: Document,
    /// The current master, if the node knows one.
    pub master: Option<NodeId>,
    /// Whether the cluster has a master, and how long its daemons have been running. If an operator
    /// has replaced the cluster by a forced recovery, these facts decide whether this node gives
    /// way to the new cluster.
    pub standing: Standing,
}

impl ClusterState {
    /// Returns whether `pin` is the hash of a member's key. Both the committed cluster.yaml and the
    /// latest stored one are searched.
    pub fn has_key(&self, pin: Pin) -> bool {
        self.all_members().any(|member| member.pins().any(|key| key == pin))
    }

    /// Returns the members whose key has the hash `pin`, or whose storage id is `storage`. Both the
    /// latest stored cluster.yaml and the committed one are searched.
    pub fn lines_of(&self, pin: Pin, storage: StorageId) -> impl Iterator<Item = &Member> {
        self.all_members()
            .filter(move |member| member.storage == storage || member.pins().any(|key| key == pin))
    }

    /// Returns the members in the accepted cluster.yaml, followed by those in the committed one.
    fn all_members(&self) -> impl Iterator<Item = &Member> {
        self.accepted.config.members.all().chain(self.committed.config.members.all())
    }
}

/// The receiver of input for the election state machine.
pub trait InputSink: Send + Sync {
    /// Passes `input`, such as `Received` or `Connected`, to the state machine. May take the
    /// driver's lock briefly.
    fn deliver(&self, input: Input);

    /// Reports an event about a member.
    fn report_event(&self, daemon_event: DaemonEvent) {
        log::log!(daemon_event.severity.log_level(), "{}", daemon_event.message);
    }

    /// Called when a member has sent its hello message, which may announce a new address.
    fn note_hello(&self) {}

    /// Returns this node's view of its cluster, or `None` if this sink is not backed by a running
    /// node.
    fn cluster_state(&self) -> Option<ClusterState> {
        None
    }
}
