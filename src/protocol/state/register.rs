//! The replicated document: which of two copies is newer, and whether a majority has it.

use alloc::collections::BTreeSet;

use crate::data::durable::Document;
use crate::data::membership::Membership;
use crate::data::types::{Hash, NodeId, Position, Term};

/// How a document from a peer relates to this node's.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) enum Relation {
    /// Accept it.
    Newer,
    /// It is the document that this node has.
    Same,
    /// Keep the document that this node has.
    Older,
    /// The same position, but different bytes: the nodes were created from different files, or one
    /// document is damaged.
    Conflict,
}

/// Compares positions. Documents at the same position must have the same hash.
pub(crate) fn relation(mine: &Document, position: Position, hash: Hash) -> Relation {
    match position.cmp(&mine.position) {
        core::cmp::Ordering::Greater => Relation::Newer,
        core::cmp::Ordering::Less => Relation::Older,
        core::cmp::Ordering::Equal if hash == mine.hash => Relation::Same,
        core::cmp::Ordering::Equal => Relation::Conflict,
    }
}

/// The nodes that acknowledged exactly this document, in exactly this term (R18).
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct CommitAcks {
    term: Term,
    position: Position,
    hash: Hash,
    holders: BTreeSet<NodeId>,
}

impl CommitAcks {
    pub(crate) fn of(term: Term, document: &Document) -> Self {
        let Document { position, hash, .. } = *document;
        Self { term, position, hash, holders: BTreeSet::new() }
    }

    /// Counts `holder`, if it acknowledged exactly this document in exactly this term.
    pub(crate) fn count(&mut self, holder: &NodeId, term: Term, position: Position, hash: Hash) {
        if (term, position, hash) == (self.term, self.position, self.hash) {
            self.holders.insert(holder.clone());
        }
    }

    pub(crate) fn has(&self, holder: &NodeId) -> bool {
        self.holders.contains(holder)
    }

    /// Whether a majority of the document's own voters has acknowledged it (R18, R42).
    pub(crate) fn are_committed(&self, members: &Membership) -> bool {
        let held = members.voters().filter(|voter| self.holders.contains(&voter.id)).count();
        held >= members.majority()
    }
}
