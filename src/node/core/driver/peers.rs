//! The driver's access to the network: the connections to the peers, and the features that the
//! peers' releases support.

use std::collections::BTreeMap;

use quorate_config::wire::hello::FeatureLevel;
use quorate_protocol::types::NodeId;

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

    /// Returns the lowest feature level (the set of features that a release supports) among all
    /// voters. Each voter states its level when it connects.
    ///
    /// Returns `None` if some voter has not connected since this daemon started, for example
    /// because it is down. If a feature must work even then, check the level once while it is
    /// known, and store the result in a replicated record.
    pub fn voters_level(&self) -> Option<FeatureLevel> {
        let config = self.committed().config;
        let connections = self.connections();

        let mut lowest = FeatureLevel::CURRENT;
        for voter in config.members.voters().filter(|voter| voter.id != *self.name()) {
            let level = connections.get(&voter.id)?.peer_info.level?;
            lowest = lowest.min(level);
        }
        Some(lowest)
    }

    /// Returns the lowest feature level (the set of features that a release supports) among the
    /// voters that have connected since this daemon started.
    pub fn lowest_known_level(&self) -> FeatureLevel {
        let config = self.committed().config;
        let connections = self.connections();

        let levels =
            config.members.voters().filter_map(|it| connections.get(&it.id)?.peer_info.level);
        levels.fold(FeatureLevel::CURRENT, Ord::min)
    }

    /// Returns whether the voters run releases that preserve the records attached to cluster.yaml.
    /// An older release would drop those records.
    ///
    /// If the release of any voter is unknown, the result is true. That voter may be down, and
    /// waiting for it would block every record, even one that reports its failure.
    pub(crate) fn voters_keep_records(&self) -> bool {
        self.voters_level().is_none_or(|level| level >= FeatureLevel::RECORDS)
    }

    /// Returns the peers whose latest hello says that they run the small build, which has no
    /// monitoring and no web interface.
    pub fn small_peers(&self) -> Vec<NodeId> {
        let small = self.connections().into_iter().filter(|(_, it)| it.peer_info.is_small);
        small.map(|(id, _)| id).collect()
    }
}
