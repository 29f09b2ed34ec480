//! Remembers the IP address at which each peer was last reached, as a fallback for when the peer's
//! host name does not resolve (R291).
//!
//! The name server may be a service of this very cluster. It then starts only after an election,
//! and the election needs the peers' addresses. An outdated address is harmless: the machine there
//! lacks the peer's key, so the attempt just fails.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};

use quorate_protocol::membership::Member;
use quorate_protocol::types::{Label, NodeId};
use quorate_storage::disk_metadata::DiskMetadata;
use quorate_system::thread::lock;

use crate::outbound::PeerLink;
use crate::socket::is_name;

/// The last known IP addresses of the peers that have a host name. They are kept on disk.
#[derive(Debug)]
pub struct StoredAddresses {
    disk_metadata: Arc<DiskMetadata>,
    /// The members whose address is a host name, keyed by their `host:port` in cluster.yaml.
    named: Mutex<BTreeMap<Label, NodeId>>,
}

impl StoredAddresses {
    pub(crate) fn new(disk_metadata: Arc<DiskMetadata>) -> Self {
        Self { disk_metadata, named: Mutex::default() }
    }

    /// Notes which members have a host name, and forgets the addresses of removed members.
    pub(crate) fn set_members(&self, members: &[Member]) {
        let named = members.iter().filter(|member| is_name(&member.address));
        *lock(&self.named) =
            named.map(|member| (member.address.clone(), member.id.clone())).collect();
        self.disk_metadata.retain_reached(|peer| members.iter().any(|member| member.id == *peer));
    }

    /// Stores the IP address at which `link` has just reached its peer, as a fallback for when the
    /// peer's host name does not resolve.
    ///
    /// The fallback is needed only if a host name was dialed, or if cluster.yaml lists one.
    /// Otherwise any stored address is removed.
    pub(crate) fn note_connected(&self, link: &PeerLink) {
        let Some((dialed, target)) = link.dialed() else { return };
        let has_name = is_name(&dialed) || is_name(&link.listed_address());
        self.disk_metadata.set_reached_at(&link.peer, has_name.then_some(target));
    }

    /// Returns the stored address of the member whose `host:port` in cluster.yaml is `name`.
    pub(crate) fn of(&self, name: &str) -> Option<SocketAddr> {
        let peer = lock(&self.named).get(name)?.clone();
        self.disk_metadata.reached_at(&peer)
    }
}
