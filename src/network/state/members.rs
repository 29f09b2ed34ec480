//! Applies changes of the member list to the trusted keys, the incoming connections and the
//! outgoing links.
//!
//! The link to a voter has its own sender thread. The links to all observers share one thread.
//!
//! The order of the steps in `set_members` matters in two places:
//!
//! - It replaces the trusted keys before it closes the connections that use a removed key. A
//!   connection that is just being set up escapes that closing, but `register_inbound` then finds
//!   its key untrusted.
//! - It updates the list of observers before it creates links, because `new_link` reads that list
//!   to choose the thread.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use quorate_protocol::membership::Member;
use quorate_protocol::types::NodeId;
use quorate_system::thread::{lock, spawn};

use super::NetworkState;
use crate::observers::{ObserverPool, PoolCommand};
use crate::outbound::{self, OutboundSession, PeerLink};
use crate::outbox::Outbox;
use crate::session::PartialWrite;

/// The entries of the member list, grouped by peer. A peer can be listed more than once.
type EntriesByPeer<'a> = BTreeMap<&'a NodeId, Vec<&'a Member>>;

impl NetworkState {
    /// Makes `members` the set of nodes that this node trusts and connects to. This node's own
    /// entry is skipped.
    ///
    /// If `members` has several entries for one node, the keys of all these entries are trusted.
    pub(crate) fn set_members(self: &Arc<Self>, members: &[Member]) -> io::Result<()> {
        let others = || members.iter().filter(|member| member.id != self.hello.node);
        let own = members.iter().rfind(|member| member.id == self.hello.node);
        *lock(&self.own_address) = own.map(|own| Arc::clone(&own.address));

        // After a forced recovery, keep trusting the members of the old cluster. They may still
        // connect to learn what became of their cluster.
        let all_former = self.identity_checks.former_members();
        let former: Vec<&Member> =
            all_former.iter().filter(|old| old.id != self.hello.node).collect();
        // If a key is listed under two names, `trust` uses the later name. List the current members
        // last, so that they win over a former member that had the same key.
        self.trust.set(former.iter().copied().chain(others()));
        self.identity_checks.set_members(others());
        self.stored_addresses.set_members(members);

        let mut entries: EntriesByPeer<'_> = BTreeMap::default();
        for member in others() {
            entries.entry(&member.id).or_default().push(member);
        }

        // Forget the nodes that were removed.
        self.slots.retain(|peer| entries.contains_key(peer));
        self.peer_directory.retain(|peer| entries.contains_key(peer));

        self.end_untrusted_sessions(&entries, &former);
        self.note_observers(&entries);
        self.update_links(&entries)
    }

    /// Ends each incoming session that uses an untrusted key. A peer's key is trusted if the peer
    /// is listed with that key in `entries` or in `former`.
    fn end_untrusted_sessions(&self, entries: &EntriesByPeer<'_>, former: &[&Member]) {
        for inbound in lock(&self.inbound).values() {
            let has_key = |member: &Member| member.pins().any(|pin| pin == inbound.pin);
            let is_member_key = entries
                .get(&inbound.peer)
                .is_some_and(|peer_entries| peer_entries.iter().any(|member| has_key(member)));
            let is_former_key = former.iter().any(|old| old.id == inbound.peer && has_key(old));

            if !is_member_key && !is_former_key {
                inbound.end();
            }
        }
    }

    /// Updates the list of observers. A peer can have several `entries`, and counts as an observer
    /// only if none of them has a vote. If an observer has become a voter, its connections move
    /// from the shared thread to dedicated ones.
    fn note_observers(&self, entries: &EntriesByPeer<'_>) {
        let mut observers = Vec::new();
        for (name, peer_entries) in entries {
            if !peer_entries.iter().any(|member| member.votes()) {
                observers.push(NodeId::clone(name));
            }
        }
        let previous_observers = std::mem::replace(&mut *lock(&self.observers), observers);

        // If the observer thread was never started, it has no sessions to hand over.
        let Some(observer_pool) = lock(&self.observer_pool).clone() else { return };
        for peer in previous_observers {
            let has_become_voter = entries.contains_key(&peer) && !self.is_observer(&peer);
            if has_become_voter {
                observer_pool.put(PoolCommand::Promote(peer));
            }
        }
    }

    /// Makes the outgoing links match `entries`. If a link cannot be created, the other links are
    /// still updated, and the last error is returned.
    fn update_links(self: &Arc<Self>, entries: &EntriesByPeer<'_>) -> io::Result<()> {
        // Close the links to removed members.
        let mut links = lock(&self.links);
        links.retain(|peer, link| {
            let is_member = entries.contains_key(peer);
            if !is_member {
                link.outbox.close();
            }
            is_member
        });

        // Update the remaining links, and create links to new members.
        let mut outcome = Ok(());
        for (name, peer_entries) in entries {
            match links.get(*name) {
                Some(link) => {
                    link.update_from_members(peer_entries);
                    // A failure to dial a peer is saved on disk only if the peer is a voter. This
                    // peer may have just been promoted from observer to voter, so try again to save
                    // its failure.
                    if link.dial_failure().is_some() {
                        self.disk_metadata.set_undialable(name, true);
                    }
                }
                None => match self.new_link(peer_entries) {
                    Ok(link) => {
                        links.insert(NodeId::clone(name), link);
                    }
                    Err(error) => outcome = Err(error),
                },
            }
        }

        outcome
    }

    /// Creates the link to a new member, and starts to connect: on the observer thread for an
    /// observer, or on a dedicated thread for a voter.
    fn new_link(self: &Arc<Self>, entries: &[&Member]) -> io::Result<Arc<PeerLink>> {
        let link = Arc::new(PeerLink::new(entries, Outbox::new(self.dead_after())?));
        // If dialing the peer failed before this daemon was restarted, assume that it still fails.
        // The link then begins by asking the peer to open the connection (a callback).
        if self.disk_metadata.is_undialable(&link.peer) {
            link.set_dial_failure(Some("not tried since the start".to_owned()));
        }

        if self.is_observer(&link.peer) {
            let observer_pool = self.observer_pool()?;
            *lock(&self.senders) += 1;
            observer_pool.put(PoolCommand::Connect(Arc::clone(&link)));
            return Ok(link);
        }

        *lock(&self.senders) += 1;
        self.run_link(&link, None).inspect_err(|_| self.sender_has_ended())?;
        Ok(link)
    }

    /// Starts a dedicated sender thread for `link`. The link must already be counted in `senders`.
    pub(crate) fn run_link(
        self: &Arc<Self>,
        link: &Arc<PeerLink>,
        handed_over: Option<(OutboundSession, PartialWrite)>,
    ) -> io::Result<()> {
        let name = format!("send-{}", link.peer);
        let shared = Arc::clone(self);
        let link = Arc::clone(link);

        spawn(&name, move || {
            outbound::run_heartbeat_sender(&shared, &link, handed_over);
            shared.sender_has_ended();
        })?;
        Ok(())
    }

    /// Records that the sender of one outgoing link has finished. Wakes `flush`, which waits for
    /// all senders to finish.
    pub(crate) fn sender_has_ended(&self) {
        *lock(&self.senders) -= 1;
        self.sender_ended.notify_all();
    }

    /// Returns whether `peer` is an observer, whose sessions run on the shared observer thread.
    pub(crate) fn is_observer(&self, peer: &NodeId) -> bool {
        lock(&self.observers).binary_search(peer).is_ok()
    }

    /// Returns the handle of the observer thread, and starts the thread on first use.
    pub(crate) fn observer_pool(self: &Arc<Self>) -> io::Result<Arc<ObserverPool>> {
        let mut guard = lock(&self.observer_pool);
        if let Some(observer_pool) = &*guard {
            return Ok(Arc::clone(observer_pool));
        }

        let observer_pool = ObserverPool::open(self)?;
        *guard = Some(Arc::clone(&observer_pool));
        Ok(observer_pool)
    }
}
