//! Information about each peer: the contents of its latest hello, and the state of its connection
//! to this node.
//!
//! A hello is the first frame that each side sends in a session. Its contents grant no rights. A
//! member is identified by its key, and cluster.yaml determines what the member may do.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard};

use quorate_protocol::types::NodeId;
use quorate_system::thread::lock;
use quorate_wire::hello::{Hello, SPOKEN};

/// The information that this node has about one peer.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct PeerInfo {
    /// The release of quorate that the peer runs.
    pub release: Option<String>,
    /// The protocol version that is used with the peer, or `None` before its first hello.
    pub protocol: Option<u32>,
    /// Whether the peer runs the small build of quorate, as opposed to the full build.
    pub is_small: bool,
    /// The address that the peer advertises as its own.
    pub address: Option<String>,
    /// The address at which the peer serves HTTP.
    pub http: Option<String>,
    /// This node's advertised address, if the peer dials that address instead of the one in
    /// cluster.yaml. This happens after this node has moved to a new address.
    pub reaches_us: Option<String>,
    /// A description of the state of the peer's connection to this node, or `None` if the peer has
    /// never connected.
    pub call: Option<String>,
    /// The number of the peer's messages that were ignored because only a later release understands
    /// them.
    pub passed_over: u64,
    /// The kind of the last message that was ignored as unknown.
    pub unknown: Option<String>,
}

/// The `PeerInfo` of every peer.
#[derive(Debug, Default)]
pub(crate) struct PeerDirectory(Mutex<BTreeMap<NodeId, PeerInfo>>);

impl PeerDirectory {
    /// Stores the contents of a `hello` from `peer`. `us` is this node's own hello. Returns whether
    /// the peer's advertised address has changed.
    pub(crate) fn record_hello(&self, peer: &NodeId, hello: &Hello, us: &Hello) -> bool {
        let mut all = self.lock();
        let peer_info = all.entry(peer.clone()).or_default();
        peer_info.release = hello.release.clone();
        peer_info.is_small = hello.small;
        peer_info.http = hello.http.clone();
        peer_info.protocol = SPOKEN.common(hello.versions());

        // The peer's hello may name the address at which the peer reaches this node. Set
        // `reaches_us` if that is the address which this node advertises, and clear it otherwise.
        //
        // If the hello names no address, keep the old value, because the peer may not have finished
        // connecting to this node yet.
        if let Some(reached_at) = hello.places.get(&us.node) {
            let is_own_address = us.address.as_ref() == Some(reached_at);
            peer_info.reaches_us = if is_own_address { Some(reached_at.clone()) } else { None };
        }

        let has_changed = peer_info.address != hello.address;
        peer_info.address = hello.address.clone();
        has_changed
    }

    /// Sets the description of `peer`'s connection to this node. Returns whether the description
    /// has changed.
    pub(crate) fn set_inbound_status(&self, peer: &NodeId, description: String) -> bool {
        let mut all = self.lock();
        let peer_info = all.entry(peer.clone()).or_default();
        let has_changed = peer_info.call.as_ref() != Some(&description);
        peer_info.call = Some(description);
        has_changed
    }

    /// Counts a message of the unknown `kind` from `peer`. Returns true if it is the peer's first
    /// unknown message, or if `kind` differs from that of the previous one.
    pub(crate) fn note_unknown_message(&self, peer: &NodeId, kind: &str) -> bool {
        let mut all = self.lock();
        let peer_info = all.entry(peer.clone()).or_default();
        peer_info.passed_over += 1;
        let has_changed = peer_info.unknown.as_deref() != Some(kind);
        peer_info.unknown = Some(kind.to_owned());
        has_changed
    }

    /// Returns the information about `peer`, or the defaults if there is none.
    pub(crate) fn of(&self, peer: &NodeId) -> PeerInfo {
        self.lock().get(peer).cloned().unwrap_or_default()
    }

    /// Removes the entries of all nodes that are not members.
    pub(crate) fn retain(&self, is_member: impl Fn(&NodeId) -> bool) {
        self.lock().retain(|peer, _| is_member(peer));
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<NodeId, PeerInfo>> {
        lock(&self.0)
    }
}
