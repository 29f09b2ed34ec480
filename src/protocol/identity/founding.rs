//! Decides which of two clusters stops if both have the same id but different founding documents.
//!
//! The founding document is the first cluster.yaml of a cluster. For example, a user initializes
//! node A from a file, adds node B to the file, and initializes B from it. A and B then have
//! different founding documents, and A's does not list B.
//!
//! Of two conflicting clusters, the younger one stops. Whether a cluster currently has a master
//! plays no part, because both sides must reach the same result.
//!
//! A node stops only if its cluster.yaml is still the founding document. After an edit, a majority
//! has decided who is a member, and nothing distinguishes the two clusters any more.

use core::cmp::Reverse;

use serde::{Deserialize, Serialize};

use crate::data::durable::Document;
use crate::data::types::{Hash, Position};

/// The revision number of a cluster.yaml that has never been edited.
const FIRST_REVISION: u64 = 1;

/// The properties of a cluster.yaml that decide which of two conflicting clusters stops.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Lineage {
    /// The document's content revision, which rises with every edit.
    pub revision: u64,
    /// The document's term and version, which show how far its cluster has progressed.
    pub position: Position,
    /// The number of voters that the document lists.
    pub voters: usize,
    /// The hash of the document's text. It excludes the attachment (the data that is replicated
    /// along with the text), because the attachment changes without an edit (R90).
    pub hash: Hash,
}

impl Lineage {
    /// Returns the lineage of `document`.
    pub fn of(document: &Document) -> Self {
        Self {
            revision: document.revision,
            position: document.position,
            voters: document.config.members.voters().count(),
            hash: document.body_hash(),
        }
    }

    /// Returns whether the document has never been edited.
    pub fn is_founding(&self) -> bool {
        self.revision <= FIRST_REVISION
    }

    /// Returns whether this document has never been edited, and its text differs from that of
    /// `other`.
    pub fn is_founded_apart_from(&self, other: &Self) -> bool {
        self.is_founding() && self.hash != other.hash
    }

    /// Returns whether this node must stop permanently after it has met a voter whose cluster.yaml
    /// does not list this node.
    ///
    /// `self` describes this node's cluster.yaml, and `theirs` the voter's. Both have the same
    /// cluster id. The caller has checked that this node's file lists that voter with the correct
    /// key and disk.
    pub fn stops_for_voter(&self, theirs: &Self) -> bool {
        self.is_founding() && self.is_younger_than(theirs)
    }

    /// Returns whether this node must stop permanently because a peer belongs to an older cluster
    /// with the same id. The peer is not in this node's cluster.yaml, but its own cluster.yaml
    /// lists this node. It has proved that by sending this node's storage id.
    ///
    /// `self` describes this node's file, and `theirs` the peer's. Returns false if the peer's file
    /// could simply be a newer version of this node's file.
    pub fn is_superseded_by_nonmember(&self, theirs: &Self) -> bool {
        // An edited cluster.yaml on the peer could normally be a later version of ours, and so
        // proves no conflict. But if this node is the only voter in our file, no edit can be
        // committed without it. An edit that it does not know must then come from another cluster.
        let is_edited_without_us = self.voters == 1 && !theirs.is_founding();
        let is_other_cluster = theirs.is_founded_apart_from(self) || is_edited_without_us;
        self.is_founding() && is_other_cluster && self.is_younger_than(theirs)
    }

    /// Returns whether this document ranks as younger than `other`. The first of these criteria in
    /// which they differ decides:
    ///
    /// 1. An edited document is older than one that was never edited.
    /// 2. The document with the higher term is older.
    /// 3. A document with a version above 0 is older than one with version 0.
    /// 4. The document with fewer voters is older, because users add members to a file.
    /// 5. The hash breaks a tie.
    ///
    /// Criterion 3 does not compare the exact versions, because they keep rising even without an
    /// edit. Two clusters would compare them at different moments, and each could conclude that it
    /// is the younger one (R90).
    fn is_younger_than(&self, other: &Self) -> bool {
        // The elements of the tuple are the five criteria listed in this function's documentation,
        // in the same order. The document with the greater tuple is older.
        let age = |lineage: &Self| {
            let Position { term, version } = lineage.position;
            (!lineage.is_founding(), term, version > 0, Reverse(lineage.voters), lineage.hash.0)
        };
        age(self) < age(other)
    }
}
