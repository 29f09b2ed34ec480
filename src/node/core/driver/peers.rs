//! The driver's access to the network: the connections to the peers, and the features that the
//! peers' releases support.

use std::collections::BTreeMap;

use quorate_protocol::types::NodeId;
use quorate_wire::hello::FeatureLevel;

use super::{Driver, Notice};
use crate::network::{ConnectionStatus, Network};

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

    /// Returns the lowest feature level (the set of features that a release supports) among the
    /// voters that have connected since this daemon started.
    ///
    /// A voter is old only if its hello has said so (M9). Any other voter may be down, and waiting
    /// for it would disable features for as long, even the alert that reports its failure.
    pub fn lowest_known_level(&self) -> FeatureLevel {
        let config = self.committed().config;
        let connections = self.connections();

        let levels =
            config.members.voters().filter_map(|it| connections.get(&it.id)?.peer_info.level);
        levels.fold(FeatureLevel::CURRENT, Ord::min)
    }

    /// Returns whether the voters run releases that preserve the records attached to cluster.yaml.
    /// An older release would drop those records.
    pub(crate) fn voters_keep_records(&self) -> bool {
        self.lowest_known_level() >= FeatureLevel::RECORDS
    }

    /// Returns the peers whose latest hello says that they run the small build, which has no
    /// monitoring and no web interface.
    pub fn small_peers(&self) -> Vec<NodeId> {
        let small = self.connections().into_iter().filter(|(_, it)| it.peer_info.is_small);
        small.map(|(id, _)| id).collect()
    }
}
