//! The replicated record of the nodes that may still hold what a master holds (R95).

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::protocol::types::{NodeId, Term};

/// Its name among the named records (R94).
pub const FENCE_RECORD: &str = "fence";

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct FenceRecord {
    /// The record accounts for all masters up to this term.
    pub term: Term,
    /// The winner of that term, from before it acts.
    pub holder: Option<NodeId>,
    /// Former masters that have to be fenced.
    pub lost: BTreeSet<NodeId>,
    /// Nodes of which any may have been master without recording it.
    pub suspects: BTreeSet<NodeId>,
}

impl FenceRecord {
    /// All nodes that have to be fenced.
    pub fn unfenced(&self) -> impl Iterator<Item = &NodeId> {
        self.lost.union(&self.suspects)
    }

    pub fn is_clear(&self) -> bool {
        self.lost.is_empty() && self.suspects.is_empty()
    }

    /// Removes the nodes that are known to hold nothing.
    pub fn clear(&mut self, is_out: impl Fn(&NodeId) -> bool) {
        self.lost.retain(|node| !is_out(node));
        self.suspects.retain(|node| !is_out(node));
    }
}

pub const NOT_UNDONE_RECORD: &str = "not_undone";

/// The former masters whose `backup` has not succeeded (R84). A master without a `fence` hook keeps
/// this record, so that every node goes on reporting them.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct NotUndoneRecord {
    pub nodes: BTreeSet<NodeId>,
    /// Silent nodes that an operator has confirmed, whatever they reported last.
    pub confirmed: BTreeSet<NodeId>,
}
