//! The interface through which the network passes input to the node, and asks it about its cluster.

use quorate_protocol::durable::Document;
use quorate_protocol::effects::Input;
use quorate_protocol::meeting::Standing;
use quorate_protocol::membership::Member;
use quorate_protocol::types::NodeId;
use quorate_protocol::types::Pin;
use quorate_protocol::types::StorageId;

use crate::events::DaemonEvent;

/// What a running node knows of its cluster.
#[derive(Clone, Debug)]
pub struct ClusterState {
    /// Its latest document.
    pub accepted: Document,
    /// The latest document that it knows to be committed.
    pub committed: Document,
    /// The master that it knows.
    pub master: Option<NodeId>,
    /// What decides whether it gives way to a recovery.
    pub standing: Standing,
}

impl ClusterState {
    /// Whether that is the key of a member.
    pub(crate) fn has_key(&self, pin: Pin) -> bool {
        let members = [&self.accepted, &self.committed].map(|one| one.config.members.all());
        members.into_iter().flatten().any(|one| one.pins().any(|known| known == pin))
    }

    /// The lines of the node with that key or that disk, in both documents.
    pub(crate) fn lines_of(&self, pin: Pin, storage: StorageId) -> impl Iterator<Item = &Member> {
        let members = [&self.accepted, &self.committed].map(|one| one.config.members.all());
        let is_it =
            move |one: &&Member| one.storage == storage || one.pins().any(|known| known == pin);
        members.into_iter().flatten().filter(is_it)
    }
}

/// Receives input for the node.
pub trait InputSink: Send + Sync {
    /// Takes `Received` or `Connected`. May take the core's lock briefly.
    fn deliver(&self, input: Input);

    /// Reports an event about a member.
    fn report_event(&self, daemon_event: DaemonEvent) {
        log::log!(daemon_event.severity.log_level(), "{}", daemon_event.message);
    }

    /// A member has sent its hello, which may announce an address.
    fn note_hello(&self) {}

    /// What this node knows of its cluster; none if there is no node.
    fn cluster_state(&self) -> Option<ClusterState> {
        None
    }
}
