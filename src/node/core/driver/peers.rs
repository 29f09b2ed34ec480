//! The driver's access to the network and to the connections with the peers.

use std::collections::BTreeMap;

use quorate_network::{ConnectionStatus, Network};
use quorate_protocol::types::NodeId;

use super::{Driver, Notice};

impl Driver {
    /// Returns the network, or `None` if `connect` has not been called yet.
    pub fn network(&self) -> Option<&Network> {
        self.network.get().map(AsRef::as_ref)
    }

    /// Returns the state of the connections to each peer, and the information that each peer has
    /// sent about itself.
    pub fn connections(&self) -> BTreeMap<NodeId, ConnectionStatus> {
        self.network.get().map(|network| network.connections()).unwrap_or_default()
    }

    /// Adds `place` as another address at which to try to reach the member `peer`.
    pub fn locate(&self, peer: &NodeId, place: &str) -> Result<(), String> {
        let network = self.network.get().ok_or("this node is still starting")?;
        network.locate(peer, place).inspect(|()| self.notify(Notice::Addresses))
    }

    /// Returns the peers whose latest hello says that they run the small build, which has no
    /// monitoring and no web interface.
    pub fn small_peers(&self) -> Vec<NodeId> {
        let small = self.connections().into_iter().filter(|(_, it)| it.peer_info.is_small);
        small.map(|(id, _)| id).collect()
    }
}
