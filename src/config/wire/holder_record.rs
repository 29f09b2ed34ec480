//! The record of holders (R165) among the named records of a document (R94).
//!
//! Releases 0.7 to 0.9 keep the same facts in the records `fence` and `not_undone`, and carry the
//! record `holders` along unchanged. Every write therefore sets all three. If the two older records
//! differ from what `holders` implies, such a release has changed them, and they count.

use std::collections::{BTreeMap, BTreeSet};

use quorate_protocol::durable::Document;
use quorate_protocol::holders::HolderRecord;
use quorate_protocol::types::{NodeId, Term};
use serde::{Deserialize, Serialize};

use crate::wire::attachment::{named, with_named};
use crate::wire::codec::WireError;

const HOLDERS: &str = "holders";
const FENCE: &str = "fence";
const NOT_UNDONE: &str = "not_undone";

/// The record in `document`; an empty one if it has none.
///
/// # Errors
/// One of the named records cannot be decoded.
pub fn read(document: &Document) -> Result<HolderRecord, String> {
    let record: HolderRecord = named(document, HOLDERS)?.unwrap_or_default();
    let older = OlderRecords {
        fence: named(document, FENCE)?.unwrap_or_default(),
        not_undone: named(document, NOT_UNDONE)?.unwrap_or_default(),
    };
    let is_current = older == OlderRecords::of(&record);
    Ok(if is_current { record } else { older.migrate(record, document.position.term) })
}

/// `document` with `record`.
pub fn write(document: &Document, record: &HolderRecord) -> Result<Document, WireError> {
    let OlderRecords { fence, not_undone } = OlderRecords::of(record);
    let document = with_named(document, HOLDERS, record)?;
    with_named(&with_named(&document, FENCE, &fence)?, NOT_UNDONE, &not_undone)
}

#[derive(PartialEq, Eq, Debug)]
struct OlderRecords {
    fence: FenceRecord,
    not_undone: NotUndoneRecord,
}

/// What a master with a `fence` hook reads and writes in those releases.
#[derive(PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct FenceRecord {
    /// The record accounts for all masters up to this term.
    term: Term,
    /// The master of that term.
    holder: Option<NodeId>,
    /// Former masters that have to be fenced.
    lost: BTreeSet<NodeId>,
    suspects: BTreeSet<NodeId>,
}

/// What a master without the hook reads and writes in those releases.
#[derive(PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct NotUndoneRecord {
    /// The nodes of which every node warns.
    nodes: BTreeSet<NodeId>,
    /// Nodes whose last report does not count while they are silent.
    confirmed: BTreeSet<NodeId>,
    /// The masters whose hooks have acted, each with its last term.
    holders: BTreeMap<NodeId, Term>,
}

impl OlderRecords {
    fn of(record: &HolderRecord) -> Self {
        let term = record.complete_until;
        let names = || record.holders.keys();
        let holder = names().find(|node| record.names(node, term)).cloned();
        let lost = names().filter(|node| holder.as_ref() != Some(*node)).cloned().collect();
        let suspects = record.suspects.keys().cloned().collect();
        let confirmed = record.confirmations.keys().filter(|it| !record.holders.contains_key(*it));
        let mut not_undone =
            NotUndoneRecord { confirmed: confirmed.cloned().collect(), ..Default::default() };
        if !record.has_fence {
            not_undone.nodes =
                record.former().filter(|it| !record.is_fence_due(it)).cloned().collect();
            not_undone.holders.clone_from(&record.holders);
        }
        Self { fence: FenceRecord { term, holder, lost, suspects }, not_undone }
    }

    /// The record that follows from these. `last` is the one that this release wrote last, and
    /// `present` is the term of the document.
    fn migrate(self, last: HolderRecord, present: Term) -> HolderRecord {
        let Self { fence, not_undone } = self;
        let before = |term: Term| Term(term.0.saturating_sub(1));
        let hooks_acted = not_undone.holders.values().max().copied().unwrap_or_default();
        // These two sets have no terms, and are about the masters before the present one.
        let is_current = !not_undone.nodes.is_empty() || !not_undone.confirmed.is_empty();
        let taken_over = last.term.max(fence.term).max(hooks_acted);
        let fence_due = &(&fence.lost | &fence.suspects) - &not_undone.nodes;
        let mut record = HolderRecord {
            term: if is_current { present } else { taken_over },
            has_fence: (last.has_fence || fence.term > last.complete_until)
                && hooks_acted <= fence.term,
            complete_until: fence.term,
            holders: BTreeMap::new(),
            suspects: fence.suspects.into_iter().map(|node| (node, before(fence.term))).collect(),
            fence_due,
            confirmations: last.confirmations,
            ..HolderRecord::default()
        };
        let lost = fence.lost.into_iter().map(|node| (node, before(fence.term)));
        let warned_of = not_undone.nodes.into_iter().map(|node| (node, before(present)));
        let holder = fence.holder.map(|node| (node, fence.term));
        for (node, term) in lost.chain(warned_of).chain(holder).chain(not_undone.holders) {
            record.add(node, term);
        }
        record
    }
}
