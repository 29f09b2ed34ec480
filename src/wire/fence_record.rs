//! The named records (R94) of the nodes that may still hold what a master holds.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::protocol::types::{NodeId, Term};

/// The name of the [`crate::protocol::fencing::FenceRecord`] (R95).
pub const FENCE_RECORD: &str = "fence";

pub const NOT_UNDONE_RECORD: &str = "not_undone";

/// The former masters whose `backup` has not succeeded (R84). A master without a `fence` hook keeps
/// this record, so that every node goes on reporting them.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct NotUndoneRecord {
    pub nodes: BTreeSet<NodeId>,
    /// Silent nodes that an operator has confirmed, whatever they reported last.
    pub confirmed: BTreeSet<NodeId>,
    /// The masters whose hooks have acted, each with its last term, until that is known to be
    /// undone. They count only while maintenance stops everything (R77).
    pub holders: BTreeMap<NodeId, Term>,
    /// The number of the last confirmation for each node.
    pub confirmations: BTreeMap<NodeId, u64>,
}
