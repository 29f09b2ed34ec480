//! Queries about the other members: which of them count towards a majority, which of them this node
//! communicates with, and which are reachable.
//!
//! A node has two versions of the cluster configuration: the newest that it has *accepted*, and the
//! last *committed* one. Majorities follow the accepted version (R42), while connections go to the
//! members of both. A voter counts only if it has the disk that the configuration lists for it
//! (R52).
//!
//! `keeps(rule)` is a switch for mutation tests. Read it as `true`.

use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;

use crate::data::durable::Durable;
use crate::data::membership::{Member, Membership};
use crate::data::types::{Moment, NodeId, StorageId};
use crate::mutant::Rule;
use crate::state::liveness::Peer;
use crate::state::node_state::NodeState;

impl NodeState {
    /// Returns this node's member entry, if the accepted configuration lists it as a voter with its
    /// current disk (R13, R52).
    pub(crate) fn own_vote(&self) -> Option<&Member> {
        self.members().voter(&self.me, self.durable().identity.storage)
    }

    /// Whether `id` is a member with the disk `storage` (R52).
    pub(crate) fn is_member_with_disk(&self, id: &NodeId, storage: StorageId) -> bool {
        self.members().find(id).is_some_and(|member| self.is_disk_of(member, storage))
    }

    /// Whether votes and acknowledgements from `id` count: it must be a voter, and `storage` must
    /// be the disk that is listed for it (R52).
    pub(crate) fn is_voter_with_disk(&self, id: &NodeId, storage: StorageId) -> bool {
        let member = self.members().find(id).filter(|member| member.votes());
        member.is_some_and(|member| self.is_disk_of(member, storage))
    }

    /// Whether `storage` identifies the disk that the configuration lists for `member` (R52).
    fn is_disk_of(&self, member: &Member, storage: StorageId) -> bool {
        member.storage == storage || !self.keeps(Rule::StorageCounts)
    }

    pub(crate) fn other_voters(&self) -> impl Iterator<Item = &Member> + Clone {
        self.members().voters().filter(|member| member.id != self.me)
    }

    pub(crate) fn other_voter_names(&self) -> Vec<NodeId> {
        self.other_voters().map(|member| member.id.clone()).collect()
    }

    /// Returns the members with which this node communicates, from both the accepted and the
    /// committed configuration. A voter communicates with all other members, an observer only with
    /// voters (R49).
    pub(crate) fn known_members(&self) -> Vec<Member> {
        let accepted = self.durable().accepted.config.members.all();
        let committed = self.durable().committed.config.members.all();

        // The accepted entries come last, so they replace the committed entries of the same nodes.
        let mut members_by_id: BTreeMap<&NodeId, &Member> = BTreeMap::new();
        for member in committed.chain(accepted).filter(|member| self.communicates_with(member)) {
            members_by_id.insert(&member.id, member);
        }
        members_by_id.into_values().cloned().collect()
    }

    /// Whether this node keeps a connection to `other`. Observers do not connect to each other,
    /// because there may be thousands of them.
    fn communicates_with(&self, other: &Member) -> bool {
        if other.id == self.me {
            return false;
        }
        other.votes() || self.knows_as_voter(&self.me) || self.knows_as_voter(&other.id)
    }

    /// Whether `id` is a voter in the accepted or the committed configuration.
    fn knows_as_voter(&self, id: &NodeId) -> bool {
        let Durable { accepted, committed, .. } = self.durable();
        accepted.config.members.find(id).is_some_and(Member::votes)
            || committed.config.members.find(id).is_some_and(Member::votes)
    }

    /// Returns the names of all [`Self::known_members`], in the same order.
    pub(crate) fn peer_names(&self) -> Vec<NodeId> {
        let Durable { accepted, committed, .. } = self.durable();
        // In the common case that no edit is pending, avoid cloning the members.
        if Arc::ptr_eq(&accepted.config, &committed.config) {
            let peers =
                accepted.config.members.all().filter(|member| self.communicates_with(member));
            return peers.map(|member| member.id.clone()).collect();
        }
        self.known_members().into_iter().map(|member| member.id).collect()
    }

    /// Whether `id` is a member in the accepted or the committed configuration.
    pub(crate) fn knows(&self, id: &NodeId) -> bool {
        let accepted = &self.durable().accepted.config.members;
        accepted.find(id).is_some() || self.durable().committed.config.members.find(id).is_some()
    }

    /// Whether `id` may become master according to the accepted configuration. If `id` is not
    /// listed there, the committed configuration decides.
    pub(crate) fn knows_as_electable(&self, id: &NodeId) -> bool {
        let member =
            self.members().find(id).or_else(|| self.durable().committed.config.members.find(id));
        let Some(member) = member else { return false };
        member.may_lead() || !self.keeps(Rule::LeadersMayLead)
    }

    /// Returns the peer state of `voter`, if it has sent a message within `dead_after` and has the
    /// disk that is listed for it (R52).
    pub(crate) fn heard(&self, voter: &Member, now: Moment) -> Option<&Peer> {
        let peer = self.peers.heard(&voter.id, now, self.dead_after())?;
        self.is_disk_of(voter, peer.presence.storage).then_some(peer)
    }

    /// Returns the number of reachable voters, including this node if it is a voter.
    pub(crate) fn reachable_voter_count(&self, now: Moment) -> usize {
        let others = self.other_voters().filter(|voter| self.heard(voter, now).is_some()).count();
        others + usize::from(self.own_vote().is_some())
    }

    /// Whether a majority of the voters is reachable from this node.
    pub(crate) fn is_majority_reachable(&self, now: Moment) -> bool {
        self.form_majority(self.other_voters().filter(|voter| self.heard(voter, now).is_some()))
    }

    /// Whether `others` form a majority, together with this node if it is a voter.
    fn form_majority<'a>(&self, others: impl Iterator<Item = &'a Member>) -> bool {
        let needed = self.members().majority() - usize::from(self.own_vote().is_some());
        others.take(needed).count() == needed
    }

    /// Returns the round-trip time within which a majority of `members` replies to this node, or
    /// `None` if too few round trips have been measured.
    pub(crate) fn round_trip_under(&self, members: &Membership) -> Option<Duration> {
        let others = members.voters().filter(|member| member.id != self.me);
        let measured = others.filter_map(|member| self.peers.get(&member.id)?.round_trip);
        let mut trips: Vec<Duration> = measured.collect();
        trips.sort_unstable();

        // This node is part of the majority itself, and needs no round trip.
        let needed = members.majority() - 1;
        if needed == 0 {
            return Some(Duration::ZERO);
        }
        // The peer that completes the majority is the `needed`-th fastest one.
        trips.get(needed - 1).copied()
    }

    /// Whether `voter` is reachable, and its clock is accurate enough to support a lease (R27).
    pub(crate) fn can_rely_on(&self, voter: &Member, now: Moment) -> bool {
        self.heard(voter, now).is_some_and(|peer| !self.is_deviant(peer))
    }

    /// Whether the clock of the peer `id` deviates too much to support a lease (R27).
    pub(crate) fn is_clock_deviant(&self, id: &NodeId) -> bool {
        self.peers.get(id).is_some_and(|peer| self.is_deviant(peer))
    }

    /// Whether the clock rate of `peer` differs from this node's by more than the allowed drift
    /// (R27).
    fn is_deviant(&self, peer: &Peer) -> bool {
        peer.is_clock_deviant() && self.keeps(Rule::ClockRateWatch)
    }

    /// Whether a majority of the voters is reachable and has clocks accurate enough to support a
    /// lease.
    pub(crate) fn can_rely_on_majority(&self, now: Moment) -> bool {
        self.form_majority(self.other_voters().filter(|voter| self.can_rely_on(voter, now)))
    }
}
