//! Compares copies of the replicated cluster configuration (the `Document`), and counts the
//! acknowledgements that commit a new version.

use alloc::collections::BTreeSet;

use crate::data::durable::Document;
use crate::data::membership::Membership;
use crate::data::types::{Hash, NodeId, Position, Term};

/// How a peer's copy of the cluster configuration relates to this node's copy.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) enum Relation {
    /// The peer's copy is newer, and should be accepted.
    Newer,
    /// Both copies are identical.
    Same,
    /// The peer's copy is older, so this node keeps its own.
    Older,
    /// The two copies of cluster.yaml have the same term and version, but different contents.
    /// Either the nodes were initialized from different files, or one copy is damaged.
    Conflict,
}

/// Compares a peer's document, given by its `position` and `hash`, with `mine`. Two documents at
/// the same position conflict unless their hashes are equal.
pub(crate) fn relation(mine: &Document, position: Position, hash: Hash) -> Relation {
    match position.cmp(&mine.position) {
        core::cmp::Ordering::Greater => Relation::Newer,
        core::cmp::Ordering::Less => Relation::Older,
        core::cmp::Ordering::Equal if hash == mine.hash => Relation::Same,
        core::cmp::Ordering::Equal => Relation::Conflict,
    }
}

/// The acknowledgements that the master has received for one specific document in one specific term
/// (R18).
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct CommitAcks {
    term: Term,
    position: Position,
    hash: Hash,
    /// The nodes that have acknowledged the document.
    acknowledged_by: BTreeSet<NodeId>,
}

impl CommitAcks {
    /// Starts counting the acknowledgements of `document` in `term`.
    pub(crate) fn of(term: Term, document: &Document) -> Self {
        let Document { position, hash, .. } = *document;
        Self { term, position, hash, acknowledged_by: BTreeSet::new() }
    }

    /// Records an acknowledgement from `node`. It is ignored unless its term, position and hash all
    /// match.
    pub(crate) fn count(&mut self, node: &NodeId, term: Term, position: Position, hash: Hash) {
        if (term, position, hash) == (self.term, self.position, self.hash) {
            self.acknowledged_by.insert(node.clone());
        }
    }

    /// Returns whether `node` has acknowledged the document.
    pub(crate) fn has(&self, node: &NodeId) -> bool {
        self.acknowledged_by.contains(node)
    }

    /// Returns whether the document is committed, which requires acknowledgements from a majority
    /// of the voters. `members` must be the member list of that same document (R18, R42).
    pub(crate) fn are_committed(&self, members: &Membership) -> bool {
        let ack_count =
            members.voters().filter(|voter| self.acknowledged_by.contains(&voter.id)).count();
        ack_count >= members.majority()
    }
}
