//! Decides which of two clusters stops if both have the same id but different founding documents.
//!
//! This happens if lines were added to a file after a node had been created from it: then one of
//! two nodes does not list the other. Only the founding document tells the two clusters apart, so
//! only a node that still has that document stops. Once it has been edited, a majority has decided
//! who is listed. The present master plays no part, because both sides must reach the same
//! decision.

use core::cmp::Reverse;

use serde::{Deserialize, Serialize};

use crate::data::durable::Document;
use crate::data::types::{Hash, Position};
use crate::mutant::{Mutation, Rule};

/// The content revision of a founding document.
const FIRST_REVISION: u64 = 1;

/// What the decision needs to know of the document of one side.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Lineage {
    /// Its content revision.
    pub revision: u64,
    /// Its position: how far its cluster has come.
    pub position: Position,
    /// The number of its voters.
    pub voters: usize,
    /// The hash of its text. The attachment changes without an edit, and plays no part (R90).
    pub hash: Hash,
}

impl Lineage {
    /// The lineage of `document`.
    pub fn of(document: &Document) -> Self {
        Mutation::default().lineage(document)
    }

    /// Whether it has never been edited.
    pub fn is_founding(&self) -> bool {
        self.revision <= FIRST_REVISION
    }

    /// Whether it is a founding document with another text than `other`.
    pub fn is_founded_apart_from(&self, other: &Self) -> bool {
        self.is_founding() && self.hash != other.hash
    }

    /// Whether a node with this document stops for good. A voter that it lists, with the listed key
    /// and disk, has `theirs` under the same cluster id, and does not know the node.
    pub fn stops_for_voter(&self, theirs: &Self) -> bool {
        self.is_founding() && self.is_younger_than(theirs)
    }

    /// Whether a node with this document stops for good. A node that it does not list has `theirs`,
    /// which lists this one, under the same cluster id. That node has proved this by naming this
    /// node's disk, which only such documents contain. A document that is merely out of date comes
    /// from a founding one with several voters, and does not stop a node.
    pub fn is_superseded_by_nonmember(&self, theirs: &Self) -> bool {
        let is_other_cluster =
            theirs.is_founded_apart_from(self) || (self.voters == 1 && !theirs.is_founding());
        self.is_founding() && is_other_cluster && self.is_younger_than(theirs)
    }

    /// Of two documents, the edited one is older, then the one with the higher term. Then the one
    /// with fewer voters, because lines are added to a file. Versions rise with every attachment,
    /// so each side could find itself behind: only version 0, which never prevails, counts (R90).
    fn is_younger_than(&self, other: &Self) -> bool {
        let age = |one: &Self| {
            let Position { term, version } = one.position;
            (!one.is_founding(), term, version > 0, Reverse(one.voters), one.hash.0)
        };
        age(self) < age(other)
    }
}

impl Mutation {
    pub(crate) fn lineage(&self, document: &Document) -> Lineage {
        let Document { revision, position, mut hash, .. } = *document;
        if self.keeps(Rule::FoundingByText) {
            hash = document.body_hash();
        }
        Lineage { revision, position, voters: document.config.members.voters().count(), hash }
    }
}
