//! Simulates the records with which nodes detect that a peer's disk was rolled back (R54).
//!
//! Each node counts the writes of its state file, and reports this *write count* to its peers. A
//! *mark* is the highest write count that a peer has reported. A write count below the mark reveals
//! a rollback. The module `identity` makes that comparison whenever a session opens.
//!
//! Every `usize` is the index of a machine.

use core::time::Duration;
use std::collections::BTreeMap;

use crate::durable::Durable;
use crate::tests::sim::clock::TrueTime;
use crate::tests::sim::world::World;
use crate::types::{NodeId, StorageId};

/// How long a daemon may delay storing a peer's new write count (its *mark*) on disk. The count is
/// stored sooner if the state file is written for another reason.
const STORED_WITHIN: Duration = Duration::from_secs(10);

/// How often the state file on one disk has been written.
#[derive(Clone, Copy)]
pub(super) struct WriteCount {
    pub(super) storage: StorageId,
    pub(super) writes: u64,
}

impl WriteCount {
    /// Returns the write count of the disk that holds `record`.
    pub(super) fn of(record: &Durable) -> Self {
        Self { storage: record.identity.storage, writes: record.sequence }
    }

    /// Returns whether this count is higher than `other`, and both belong to the same disk.
    pub(super) fn exceeds(self, other: Self) -> bool {
        self.storage == other.storage && self.writes > other.writes
    }
}

/// The highest write count that each peer has reported to one node (that peer's mark), by the name
/// of the peer.
pub(super) type Marks = BTreeMap<NodeId, WriteCount>;

/// The marks of one machine, in its daemon's memory and in its state file.
#[derive(Default)]
pub(super) struct MarkTable {
    in_memory: Marks,
    pub(super) stored: Marks,
    /// The time of the oldest change that is not stored yet, if there is one.
    unstored_since: Option<TrueTime>,
}

impl MarkTable {
    /// Returns the running daemon's mark for `peer`.
    pub(super) fn mark_for(&self, peer: &NodeId) -> Option<WriteCount> {
        self.in_memory.get(peer).copied()
    }

    /// Resets the marks in memory to the stored ones, as a starting daemon does.
    pub(super) fn load(&mut self) {
        self.in_memory = self.stored.clone();
        self.unstored_since = None;
    }

    /// Records that `peer` has reported `count` writes to its disk. Only the highest count, the
    /// peer's *mark*, is kept. If the peer has a different disk, the new count replaces the old
    /// one.
    fn raise(&mut self, peer: &NodeId, count: WriteCount, now: TrueTime) {
        let mark = self.mark_for(peer).filter(|mark| mark.storage == count.storage);
        if mark.is_none_or(|mark| count.exceeds(mark)) {
            self.in_memory.insert(peer.clone(), count);
            self.unstored_since.get_or_insert(now);
        }
    }

    fn store(&mut self) {
        self.stored = self.in_memory.clone();
        self.unstored_since = None;
    }

    /// Returns whether a real daemon would have stored its peers' latest write counts (marks) by
    /// `now`. The simulator has no timer for that write. It makes up for the write when the daemon
    /// ends, if it is overdue by then.
    fn is_store_overdue(&self, now: TrueTime) -> bool {
        self.unstored_since.is_some_and(|since| now.since(since) >= STORED_WITHIN)
    }

    /// Returns the marks that would remain if the daemon crashed at `now`.
    fn after_crash(&self, now: TrueTime) -> &Marks {
        if self.is_store_overdue(now) { &self.in_memory } else { &self.stored }
    }
}

impl World {
    pub(super) fn mark_table(&self, machine: usize) -> &MarkTable {
        &self.operator_state().marks[machine]
    }

    pub(super) fn mark_table_mut(&mut self, machine: usize) -> &mut MarkTable {
        &mut self.operator_state_mut().marks[machine]
    }

    /// Records on `machine` that `peer` has reported `count` writes to its disk. The highest count
    /// is kept as the peer's *mark*, in order to detect a rollback. This is done only for voters.
    pub(super) fn raise_mark(&mut self, machine: usize, peer: &NodeId, count: WriteCount) {
        let Some(daemon) = self.machines[machine].node.as_ref() else { return };
        let accepted = daemon.durable().accepted.config.members.find(peer);
        let member = accepted.or_else(|| daemon.committed().config.members.find(peer));
        if member.is_some_and(|member| member.votes() && member.storage == count.storage) {
            let now = self.now;
            self.mark_table_mut(machine).raise(peer, count, now);
        }
    }

    /// Stores the marks of `machine`. Called after a write of the state file, which includes them.
    pub(crate) fn keep_marks(&mut self, machine: usize) {
        if self.operators.is_some() {
            self.mark_table_mut(machine).store();
        }
    }

    /// Called when the daemon on `machine` ends. If a real daemon would have stored its peers'
    /// latest write counts (the marks) by this time, stores them now.
    pub(crate) fn end_checks(&mut self, machine: usize) {
        if self.operators.is_some() && self.mark_table(machine).is_store_overdue(self.now) {
            self.mark_table_mut(machine).store();
        }
    }

    /// Returns whether every peer of `machine` would notice a rollback of that machine's disk to
    /// `record`. A peer must notice it even after a crash of its own. Returns false if there are no
    /// peers.
    pub(super) fn is_rollback_detectable(&self, machine: usize, record: &Durable) -> bool {
        if self.operators.is_none() {
            return false;
        }

        let ours = &record.identity;
        let is_peer = |other: &usize| {
            let peer = &self.machines[*other];
            let theirs = &peer.disk.record().identity;
            let has_state = !peer.is_away && !peer.is_gone;
            let is_other_node = *other != machine && peer.id != ours.node;
            has_state && is_other_node && theirs.cluster == ours.cluster
        };
        let has_higher_mark = |peer: usize| {
            let mark = self.mark_table(peer).after_crash(self.now).get(&ours.node);
            mark.is_some_and(|mark| mark.exceeds(WriteCount::of(record)))
        };

        let mut peers = (0..self.plan.size).filter(is_peer).peekable();
        peers.peek().is_some() && peers.all(has_higher_mark)
    }
}
