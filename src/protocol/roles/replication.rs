//! Replication of the master's document: re-stamp it, send it, count its copies, commit it.
//!
//! `edit_check` decides whether an edit is allowed.

use alloc::collections::BTreeMap;

use crate::data::durable::Document;
use crate::data::edit::EditOutcome;
use crate::data::message::{Append, AppendAck, HeartbeatAck, Message};
use crate::data::types::{Moment, NodeId, Position, Term};
use crate::mutant::Rule;
use crate::roles::edit_tracker::{EditOrigin, EditTracker};
use crate::state::node_state::NodeState;
use crate::state::register::CommitAcks;

/// One document, and the nodes that have it.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Replication {
    term: Term,
    /// The sequence number of the record that contains the document.
    recorded_by: u64,
    copies: CommitAcks,
    /// Whether the document in `copies` is committed.
    is_committed: bool,
    /// Whether any document of this term is committed (R19).
    is_established: bool,
    pushed: BTreeMap<NodeId, Moment>,
    pub(crate) edit_tracker: EditTracker,
}

impl Replication {
    /// Re-stamps the document in the term just won: same bytes, same voters (R18).
    pub(crate) fn begin(voter: &mut NodeState, term: Term) -> Self {
        let mine = voter.durable().accepted.clone();
        if voter.keeps(Rule::Restamp) {
            let version = mine.position.version.saturating_add(1);
            voter.disk_state.accept(mine.restamped(Position { term, version }));
        }
        Self {
            term,
            recorded_by: voter.durable().sequence,
            copies: CommitAcks::of(term, &voter.durable().accepted),
            is_committed: false,
            is_established: false,
            pushed: BTreeMap::new(),
            edit_tracker: EditTracker::default(),
        }
    }

    /// Whether a document of this term is committed (R19).
    pub(crate) fn is_established(&self) -> bool {
        self.is_established
    }

    /// Whether a document of this term is committed, and no other is pending (R19).
    pub(crate) fn is_settled(&self) -> bool {
        self.is_established && self.is_committed
    }

    fn push(&mut self, voter: &mut NodeState, to: &NodeId, now: Moment) {
        self.pushed.insert(to.clone(), now);
        let document = voter.durable().accepted.clone();
        voter.send(to, Message::Append(Append { term: self.term, document }));
    }

    /// Sends the document to every peer that may lack it.
    pub(crate) fn push_to_all(&mut self, voter: &mut NodeState, now: Moment) {
        for to in voter.peer_names() {
            self.push(voter, &to, now);
        }
    }

    /// Sends the document to a peer whose reply shows that it lacks it, or to a voter whose
    /// acknowledgement was lost, at most once per heartbeat.
    pub(crate) fn push_if_missing(
        &mut self,
        voter: &mut NodeState,
        to: &NodeId,
        ack: &HeartbeatAck,
        now: Moment,
    ) {
        let mine = &voter.durable().accepted;
        let is_counted = self.copies.has(to) || !voter.counts(to, ack.presence.storage);
        let has_it = (ack.position, ack.hash) == (mine.position, mine.hash) && is_counted;
        let pause = voter.timing().reply_time();
        let is_time = self.pushed.get(to).is_none_or(|last| now.held_since(*last) >= pause);
        if !has_it && ack.position <= mine.position && is_time {
            self.push(voter, to, now);
        }
    }

    /// A voter reports a document on its disk. Only the present document, in this term, counts
    /// (R18).
    pub(crate) fn count(&mut self, voter: &NodeState, from: &NodeId, ack: &AppendAck) {
        if !voter.counts(from, ack.storage) {
            return;
        }
        if voter.keeps(Rule::ExactCopy) {
            self.copies.count(from, ack.term, ack.position, ack.hash);
        } else {
            let mine = &voter.durable().accepted;
            self.copies.count(from, self.term, mine.position, mine.hash);
        }
    }

    /// Whether the present document is committed, and `id` has acknowledged it.
    pub(crate) fn is_held_by(&self, id: &NodeId) -> bool {
        self.is_committed && self.copies.has(id)
    }

    /// Continues with an edited document, which `voter` has already accepted.
    pub(crate) fn replace(&mut self, voter: &mut NodeState, asker: EditOrigin) {
        let promise = voter.durable().accepted.config.timing.dead_after();
        voter.disk_state.note_lease_asked(promise);
        self.copies = CommitAcks::of(self.term, &voter.durable().accepted);
        self.recorded_by = voter.durable().sequence;
        self.is_committed = false;
        self.edit_tracker.open(asker);
    }

    /// Commits the document once it is on this disk and acknowledged by a majority (R2, R18).
    /// Returns whether an edit was just committed, which all peers should learn at once.
    pub(crate) fn count_commit(&mut self, voter: &mut NodeState) -> bool {
        if voter.is_storage_failed() {
            return false;
        }
        let me = voter.me.clone();
        let is_on_disk =
            voter.disk_state.is_recorded(self.recorded_by) || !voter.keeps(Rule::DurableCommit);
        if !self.copies.has(&me) && is_on_disk {
            let mine = voter.durable().accepted.clone();
            self.copies.count(&me, self.term, mine.position, mine.hash);
        }
        if self.is_committed {
            return false;
        }
        // From the commit on the master requests a longer promise, so M has to cover it before
        // (R12).
        let is_longer = voter.durable().accepted.config.timing.dead_after() > voter.dead_after();
        if !self.copies.are_committed(voter.members()) || (is_longer && !is_on_disk) {
            return false;
        }
        self.is_committed = true;
        self.is_established = true;
        voter.commit_accepted();
        let Document { position, revision, .. } = voter.durable().accepted;
        self.edit_tracker.close(voter, EditOutcome::Committed { position, revision })
    }
}
