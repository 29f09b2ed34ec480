//! Reads and writes the record of holders. It lists the nodes that may still hold resources from
//! their time as master, such as IP addresses (R165). It is replicated together with cluster.yaml,
//! as a named record (R94).
//!
//! A master of release 0.7 to 0.9 (an "older master") has stored the same facts in two other
//! records, which a document may still hold. So there are three records:
//!
//! | record | original author |
//! |---|---|
//! | `holders` | any master of a later release; an older master left it unchanged |
//! | `fence` | an older master that had a `fence` hook |
//! | `not_undone` | an older master that had no `fence` hook |
//!
//! `write` stores `holders`, and derives the other two records from it (see `OlderRecords::of`).
//! `read` derives them again, and compares the result with the stored ones. A difference means that
//! an older master has changed them. `holders` is then outdated, and `OlderRecords::migrate`
//! rebuilds it from the other two.
//!
//! `read` trusts `holders` if the other two are both absent. The previous release would forget which
//! nodes to fence in that case, so `write` must still store all three.

use std::collections::{BTreeMap, BTreeSet};

use quorate_protocol::durable::Document;
use quorate_protocol::holders::HolderRecord;
use quorate_protocol::types::{NodeId, Term};
use serde::{Deserialize, Serialize};

use crate::attachment::{named, with_named};
use crate::codec::WireError;

// The names under which the three records are stored.
const HOLDERS: &str = "holders";
const FENCE: &str = "fence";
const NOT_UNDONE: &str = "not_undone";

/// Returns the record of the nodes that may still hold resources, as stored in `document`. The
/// record is empty if `document` has none.
///
/// Changes that an older master has stored in the records `fence` and `not_undone` are merged into
/// the result.
///
/// # Errors
/// One of the records `holders`, `fence` and `not_undone` cannot be decoded.
pub fn read(document: &Document) -> Result<HolderRecord, String> {
    let record: HolderRecord = named(document, HOLDERS)?.unwrap_or_default();
    let older = match (named(document, FENCE)?, named(document, NOT_UNDONE)?) {
        (None, None) => return Ok(record),
        (fence, not_undone) => OlderRecords {
            fence: fence.unwrap_or_default(),
            not_undone: not_undone.unwrap_or_default(),
        },
    };

    if older == OlderRecords::of(&record) {
        return Ok(record);
    }

    // The stored `fence` and `not_undone` records are not the ones that this release wrote, so an
    // older master has changed them. Merge its changes into the record of holders.
    Ok(older.migrate(record, document.position.term))
}

/// Returns a copy of `document` that contains `record`. The same facts are also stored in the
/// records `fence` and `not_undone`, with which `read` compares it.
pub fn write(document: &Document, record: &HolderRecord) -> Result<Document, WireError> {
    let OlderRecords { fence, not_undone } = OlderRecords::of(record);

    let document = with_named(document, HOLDERS, record)?;
    let document = with_named(&document, FENCE, &fence)?;
    with_named(&document, NOT_UNDONE, &not_undone)
}

/// The two records that releases 0.7 to 0.9 have stored in place of the record of holders.
#[derive(PartialEq, Eq, Debug)]
struct OlderRecords {
    fence: FenceRecord,
    not_undone: NotUndoneRecord,
}

/// The record that an older master has stored if it had a `fence` hook.
#[derive(PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct FenceRecord {
    /// The last election term that this record covers. The record accounts for all masters up to
    /// and including that term.
    term: Term,
    /// The node that was master in `term`, if it may still hold resources.
    holder: Option<NodeId>,
    /// The former masters that have to be fenced.
    lost: BTreeSet<NodeId>,
    /// The nodes that may have become master without being able to update this record. They have to
    /// be fenced, like the nodes in `lost`.
    suspects: BTreeSet<NodeId>,
}

/// The record that an older master has stored if it had no `fence` hook.
#[derive(PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct NotUndoneRecord {
    /// The former masters that have not cleaned up. Every node shows a warning about them.
    nodes: BTreeSet<NodeId>,
    /// The nodes for which an operator has confirmed that they hold no resources. While such a node
    /// is unreachable, the confirmation counts instead of what the node itself last reported.
    confirmed: BTreeSet<NodeId>,
    /// The masters that have run their hooks, each with its last term.
    holders: BTreeMap<NodeId, Term>,
}

impl OlderRecords {
    /// Converts `record` into the two older records, which list the nodes to fence or to warn
    /// about.
    ///
    /// This conversion must never change. `read` detects an update by an older master by repeating
    /// the conversion and comparing the result with the stored records.
    fn of(record: &HolderRecord) -> Self {
        Self { fence: FenceRecord::of(record), not_undone: NotUndoneRecord::of(record) }
    }

    /// Rebuilds the holder record after an older master has changed the older records `fence` and
    /// `not_undone`, which are in `self`.
    ///
    /// The lists of nodes come from `self`. Details that the old format lacks, such as the sequence
    /// numbers of the operators' confirmations, come from `outdated`, the previous holder record.
    /// `current_term` is the term of the document that contains the records.
    fn migrate(self, outdated: HolderRecord, current_term: Term) -> HolderRecord {
        let Self { fence, not_undone } = self;

        // Find the last term whose master had no `fence` hook. `not_undone.holders` lists only
        // masters without that hook, so take its highest term.
        let last_hookless_term = not_undone.holders.values().max().copied().unwrap_or_default();

        // The older records do not say whether the latest master has a `fence` hook, so infer it in
        // two steps:
        // - Some master had the hook if `outdated` says so, or if `fence.term` has grown since
        //   then. Only a master with the hook increases that term.
        // - The hook was dropped again if a master without it had a later term.
        let had_fence = outdated.has_fence || fence.term > outdated.complete_until;
        let was_fence_dropped = last_hookless_term > fence.term;
        let has_fence = had_fence && !was_fence_dropped;

        // Determine the term in which the older records were last updated. Normally that is the
        // highest term that they mention. But entries in `not_undone.nodes` and
        // `not_undone.confirmed` carry no term, and could have been added just now. So if there are
        // any, use the current term.
        let has_undated_entries = !not_undone.nodes.is_empty() || !not_undone.confirmed.is_empty();
        let term = if has_undated_entries {
            current_term
        } else {
            outdated.term.max(fence.term).max(last_hookless_term)
        };

        // The nodes in the `fence` record still have to be fenced. But if a node is also listed in
        // `not_undone.nodes`, the cluster only warns about it, and does not fence it.
        let listed_for_fencing = &fence.lost | &fence.suspects;
        let fence_due = &listed_for_fencing - &not_undone.nodes;

        // The old format does not store the last term of a former master. Assume the latest
        // possible one, `fence.term - 1`. For example, if a record of term 7 lists a node as a
        // former master, assume that the node was master in term 6.
        let before_fence_term = previous_term(fence.term);
        let mut record = HolderRecord {
            term,
            has_fence,
            complete_until: fence.term,
            holders: BTreeMap::new(),
            suspects: fence.suspects.into_iter().map(|node| (node, before_fence_term)).collect(),
            fence_due,
            confirmations: outdated.confirmations,
            ..HolderRecord::default()
        };
        for node in fence.lost {
            record.add(node, before_fence_term);
        }
        for node in not_undone.nodes {
            record.add(node, previous_term(current_term));
        }

        // Add the former and current masters whose terms are known. A node that is added twice
        // keeps the later term.
        if let Some(node) = fence.holder {
            record.add(node, fence.term);
        }
        for (node, last_term) in not_undone.holders {
            record.add(node, last_term);
        }

        record
    }
}

impl FenceRecord {
    /// Converts `record` to the `fence` record. The field `holder` names the master of the term
    /// `record.complete_until`. The field `lost` lists all other nodes that may still hold
    /// resources.
    fn of(record: &HolderRecord) -> Self {
        let term = record.complete_until;
        let holder = record.holders.keys().find(|node| record.names(node, term)).cloned();
        let lost =
            record.holders.keys().filter(|node| holder.as_ref() != Some(*node)).cloned().collect();
        let suspects = record.suspects.keys().cloned().collect();

        Self { term, holder, lost, suspects }
    }
}

impl NotUndoneRecord {
    /// Derives the `not_undone` record from `record`. If the master has a `fence` hook, only the
    /// field `confirmed` is filled in.
    fn of(record: &HolderRecord) -> Self {
        // List the nodes for which an operator has confirmed that they hold no resources. But if
        // such a node is also in `holders`, it may hold resources after all, so leave it out.
        let confirmed = record
            .confirmations
            .keys()
            .filter(|node| !record.holders.contains_key(*node))
            .cloned()
            .collect();
        if record.has_fence {
            return Self { confirmed, ..Self::default() };
        }

        // `nodes` lists the former masters that the cluster only warns about. Leave out those that
        // still have to be fenced, because `migrate` takes a node in this list as not needing to be
        // fenced.
        let nodes = record.former().filter(|node| !record.is_fence_due(node)).cloned().collect();
        Self { nodes, confirmed, holders: record.holders.clone() }
    }
}

fn previous_term(term: Term) -> Term {
    Term(term.0.saturating_sub(1))
}
