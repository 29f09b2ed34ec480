//! The master's replication of the cluster configuration (the *document*). The master gives the
//! document a position in its own term, sends it to the peers, counts their acknowledgements, and
//! commits it.
//!
//! Whether an edit is allowed is decided in `edit_check`.
//!
//! A *position* is the term and version of a document. `keeps(rule)` is a switch for mutation
//! tests. Read it as `true`.

use alloc::collections::BTreeMap;

use crate::data::durable::Document;
use crate::data::edit::EditOutcome;
use crate::data::message::{Append, AppendAck, HeartbeatAck, Message};
use crate::data::types::{Moment, NodeId, Position, Term};
#[cfg(test)]
use crate::mutant;
use crate::mutant::Rule;
use crate::roles::edit_tracker::{EditOrigin, EditTracker};
use crate::state::node_state::NodeState;
use crate::state::register::CommitAcks;

/// The replication state of the master's current configuration document.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Replication {
    term: Term,
    /// The sequence number of the local disk write that contains the document.
    recorded_by: u64,
    /// The voters that have stored the document.
    copies: CommitAcks,
    /// Whether the current document is committed.
    is_committed: bool,
    /// Whether any document has been committed in this term (R19).
    is_established: bool,
    /// When the document was last sent to each peer.
    pushed: BTreeMap<NodeId, Moment>,
    pub(crate) edit_tracker: EditTracker,
}

impl Replication {
    /// Begins replication in a newly won term.
    pub(crate) fn begin(state: &mut NodeState, term: Term) -> Self {
        restamp(state, term);

        Self {
            term,
            recorded_by: state.durable().sequence,
            copies: CommitAcks::of(term, &state.durable().accepted),
            is_committed: false,
            is_established: false,
            pushed: BTreeMap::new(),
            edit_tracker: EditTracker::default(),
        }
    }

    /// Whether any document has been committed in this term (R19).
    pub(crate) fn is_established(&self) -> bool {
        self.is_established
    }

    /// Whether a document has been committed in this term, and no edit is pending (R19).
    pub(crate) fn is_settled(&self) -> bool {
        self.is_established && self.is_committed
    }

    /// Sends the current document to the peer `to`.
    fn push(&mut self, state: &mut NodeState, to: &NodeId, now: Moment) {
        self.pushed.insert(to.clone(), now);
        let document = state.durable().accepted.clone();
        state.send(to, Message::Append(Append { term: self.term, document }));
    }

    /// Sends the current document to every peer.
    pub(crate) fn push_to_all(&mut self, state: &mut NodeState, now: Moment) {
        for to in state.peer_names() {
            self.push(state, &to, now);
        }
    }

    /// Resends the document if the peer's heartbeat reply shows that the peer lacks it, or that a
    /// voter's acknowledgement was lost. Each peer gets it at most once per heartbeat.
    pub(crate) fn push_if_missing(
        &mut self,
        state: &mut NodeState,
        to: &NodeId,
        ack: &HeartbeatAck,
        now: Moment,
    ) {
        let mine = &state.durable().accepted;
        let has_document = ack.position == mine.position && ack.hash == mine.hash;
        let is_ack_missing =
            state.is_voter_with_disk(to, ack.presence.storage) && !self.copies.has(to);
        let has_newer_document = ack.position > mine.position;

        let pause = state.timing().reply_time();
        let may_resend = self.pushed.get(to).is_none_or(|last| now.held_since(*last) >= pause);
        if (!has_document || is_ack_missing) && !has_newer_document && may_resend {
            self.push(state, to, now);
        }
    }

    /// Counts a voter's acknowledgement that it has stored a document. The acknowledgement only
    /// counts if it is for the current document and the current term (R18).
    pub(crate) fn count(&mut self, state: &NodeState, from: &NodeId, ack: &AppendAck) {
        if !state.is_voter_with_disk(from, ack.storage) {
            return;
        }

        #[cfg(test)]
        let ack = mutant::counted_ack(state, self.term, ack);
        self.copies.count(from, ack.term, ack.position, ack.hash);
    }

    /// Whether the current document is committed, and `id` has acknowledged it.
    pub(crate) fn is_held_by(&self, id: &NodeId) -> bool {
        self.is_committed && self.copies.has(id)
    }

    /// Starts replicating an edited document, which this node has already accepted.
    pub(crate) fn replace(&mut self, state: &mut NodeState, asker: EditOrigin) {
        // If the edit raises `dead_after`, this master will request longer promises from the
        // voters. Store the new length on disk first. If the daemon restarts, it then knows how
        // long to wait for those promises to expire (R12).
        let promise = state.durable().accepted.config.timing.dead_after();
        state.safety.disk_state.note_lease_asked(promise);

        self.copies = CommitAcks::of(self.term, &state.durable().accepted);
        self.recorded_by = state.durable().sequence;
        self.is_committed = false;
        self.edit_tracker.open(asker);
    }

    /// Commits the document once a majority of the voters has stored it (R2, R18). This node counts
    /// only after its own write has finished.
    ///
    /// Returns whether an edit was just committed, in which case all peers should be notified at
    /// once.
    pub(crate) fn count_commit(&mut self, state: &mut NodeState) -> bool {
        if state.is_storage_failed() {
            return false;
        }

        // Count this node's own copy once it is on disk.
        let me = state.me.clone();
        let is_on_disk = state.safety.disk_state.is_recorded(self.recorded_by)
            || !state.keeps(Rule::DurableCommit);
        if !self.copies.has(&me) && is_on_disk {
            let mine = state.durable().accepted.clone();
            self.copies.count(&me, self.term, mine.position, mine.hash);
        }

        if self.is_committed {
            return false;
        }

        if !self.copies.are_committed(state.members()) {
            return false;
        }

        // Once an edit that raises `dead_after` is committed, this master requests longer promises
        // from the voters. The new promise length must be on its own disk before then, so delay the
        // commit until that write has finished (R12).
        let raises_dead_after =
            state.durable().accepted.config.timing.dead_after() > state.dead_after();
        if raises_dead_after && !is_on_disk {
            return false;
        }

        self.is_committed = true;
        self.is_established = true;
        state.commit_accepted();

        // Report the commit to whoever requested the edit. There is no requester if the new master
        // has only stamped the document with its term.
        let Document { position, revision, .. } = state.durable().accepted;
        self.edit_tracker.close(state, EditOutcome::Committed { position, revision })
    }
}

/// Gives the document a position in the newly won `term`. Its content and its voters stay the same
/// (R18).
fn restamp(state: &mut NodeState, term: Term) {
    #[cfg(test)]
    if mutant::skips_restamp(state) {
        return;
    }

    let mine = state.durable().accepted.clone();
    let version = mine.position.version.saturating_add(1);
    state.safety.disk_state.accept(mine.restamped(Position { term, version }));
}
