//! What each member last reported about itself at the start of a session in either direction, and
//! the state of its own connection to this node. None of it is trusted: the key identifies the
//! member, and the document says what it may do.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard};

use quorate_config::wire::hello::{FeatureLevel, Hello, SPOKEN};
use quorate_protocol::types::NodeId;
use quorate_system::thread::lock;

/// What is known of one member.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct PeerInfo {
    pub release: Option<String>,
    /// The version of the protocol that is spoken with it; none before its hello.
    pub protocol: Option<u32>,
    /// What it supports; none before its hello.
    pub level: Option<FeatureLevel>,
    /// Whether it is the small build.
    pub is_small: bool,
    /// Whether it reports findings about itself.
    pub shares_findings: bool,
    /// The address that it announces.
    pub address: Option<String>,
    /// The address at which it serves HTTP.
    pub http: Option<String>,
    /// The address at which it reaches this node, if that differs from the document and this node
    /// announces it too.
    pub reaches_us: Option<String>,
    /// The state of its own connection to this node, in words; none if it never connected.
    pub call: Option<String>,
    /// How many of its messages were skipped because only a later release knows them.
    pub passed_over: u64,
    /// The kind of the last of these.
    pub unknown: Option<String>,
}

/// What is known of all members.
#[derive(Debug, Default)]
pub(crate) struct PeerDirectory(Mutex<BTreeMap<NodeId, PeerInfo>>);

impl PeerDirectory {
    /// `peer` sent its hello to `us`. Returns whether it announces a new address.
    pub(crate) fn met(&self, peer: &NodeId, hello: &Hello, us: &Hello) -> bool {
        let mut all = self.lock();
        let peer_info = all.entry(peer.clone()).or_default();
        peer_info.release = hello.release.clone();
        peer_info.level = Some(hello.level);
        peer_info.is_small = hello.small;
        peer_info.shares_findings = hello.findings;
        peer_info.http = hello.http.clone();
        peer_info.protocol = SPOKEN.common(hello.versions());
        // If two sessions begin at once, the hello of one may not contain this yet.
        if let Some(place) = hello.places.get(&us.node) {
            let is_own_address = us.address.as_ref() == Some(place);
            peer_info.reaches_us = if is_own_address { Some(place.clone()) } else { None };
        }
        let is_news = peer_info.address != hello.address;
        peer_info.address = hello.address.clone();
        is_news
    }

    /// Sets the state of `peer`'s connection to this node; true if it is new.
    pub(crate) fn called(&self, peer: &NodeId, words: String) -> bool {
        let mut all = self.lock();
        let peer_info = all.entry(peer.clone()).or_default();
        let is_news = peer_info.call.as_ref() != Some(&words);
        peer_info.call = Some(words);
        is_news
    }

    /// `peer` sent a message of that unknown kind; true if the last one was of another kind, or
    /// none.
    pub(crate) fn passed_over(&self, peer: &NodeId, kind: &str) -> bool {
        let mut all = self.lock();
        let peer_info = all.entry(peer.clone()).or_default();
        peer_info.passed_over += 1;
        let is_news = peer_info.unknown.as_deref() != Some(kind);
        peer_info.unknown = Some(kind.to_owned());
        is_news
    }

    /// What is known of `peer`.
    pub(crate) fn of(&self, peer: &NodeId) -> PeerInfo {
        self.lock().get(peer).cloned().unwrap_or_default()
    }

    /// Forgets nodes that are no longer members.
    pub(crate) fn retain(&self, is_member: impl Fn(&NodeId) -> bool) {
        self.lock().retain(|peer, _| is_member(peer));
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<NodeId, PeerInfo>> {
        lock(&self.0)
    }
}
