//! The record of holders: the replicated list of nodes that may still hold resources, such as an
//! address or a mount, that they set up as master (R165).
//!
//! A master commits its name to the record before it sets up anything that outlives its lease. The
//! winner of a later election has all committed data, so it knows every holder (R13). A name is
//! removed after a successful stop, a fence, or an operator's confirmation.
//!
//! Before it acts as master, the winner deals with the former holders:
//!
//! - It waits for every holder that is reachable (R220). A holder that cannot clean up because its
//!   disk has failed counts as unreachable (R290).
//! - It also waits for an unreachable holder whose last report was a failed stop (R309).
//! - If the winner has a `fence` hook, it does not act while any other holder remains (R95).
//! - Without such a hook, it acts despite any other unreachable holder, and every node raises a warning.
//!
//! | when | the master calls this function, and commits the result |
//! |---|---|
//! | it has won, and may not act yet | [`Takeover::advance`](super::takeover::Takeover::advance) |
//! | its `fence` hook has succeeded | [`HolderRecord::clear_fenced`] |
//! | afterwards, at any time, and before it sets anything up | [`HolderRecord::keep_up`] |
//! | an operator confirms | [`HolderRecord::confirm`] |
//! | it has stopped for a shutdown (R169) | [`HolderRecord::end_term`] |
//!
//! Some masters are *unrecorded*. A master does not enter itself if it has neither a `fence` hook
//! nor anything to clean up. But every master writes its term into cluster.yaml (R18, R19). If the
//! winner finds a term there that the record does not account for, it looks up that term's master
//! in its own event log. If the log does not show it, every node that may lead becomes a *suspect*.
//!
//! The code compares four terms:
//!
//! | name | meaning |
//! |---|---|
//! | `status.term` | the current term of this node |
//! | `record.term` | the term of the last master that updated the record; older entries are *former* |
//! | `record.complete_until` | up to this term, no master is unrecorded |
//! | `inherited` | the term of the previous master, taken from the winner's cluster.yaml |
//!
//! `keeps(rule)` is always true in production. Mutation tests make it false to switch off one rule.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::data::status::{PeerStatus, Status, Suspension};
use crate::data::types::{NodeId, StorageId, Term};
use crate::data::undo::UndoState;
#[cfg(test)]
use crate::mutant;
use crate::mutant::{Mutation, Rule};

/// The term before the first election, which never has a master. A cleanup report names this term
/// if the node is not known to have been master.
const NO_TERM: Term = Term(0);

/// The replicated list of nodes that may still hold resources that they set up as master.
///
/// An *entry* is a node in `holders` or in `suspects`. The fields are written as follows:
///
/// | field | set by | when |
/// |---|---|---|
/// | `term`, `has_fence` | `take_over` | at every call, to the values of the calling master |
/// | `complete_until` | `take_over_to_fence`, `enter` | at every call, to `term` |
/// | | `end_term` | the master has cleaned up, and all earlier masters are accounted for |
/// | `holders` | `enter` | the master adds itself |
/// | | `take_over` | in a new term, an unrecorded master is known not to have cleaned up |
/// | | `take_over_to_fence` | the record is incomplete, and the event log names the last master |
/// | `suspects` | `take_over_to_fence` | the record is incomplete, and the last master is unknown |
/// | `fence_due` | `take_over` | `has_fence` changes from true to false |
/// | `awaited` | `note_awaited` | at every `Takeover::advance`, which replaces the whole set |
/// | `failed` | `note_awaited` | a former holder reports a failed stop, or stops reporting it |
/// | `storage` | `take_over`, `enter` | an entry lacks a storage id, or the master adds itself |
/// | `confirmations` | `confirm` | an operator confirms; the number is never removed |
///
/// `clear_by_reports`, `clear_fenced`, `confirm` and `end_term` remove entries. They all use
/// `retain`, which also removes the node from the other fields. In addition:
///
/// - A node leaves `suspects` when it is listed in `holders`.
/// - A node leaves `fence_due` when it enters itself as master.
/// - `take_over` empties `awaited` in a new term, and `enter` empties `failed`.
///
/// `keep_up` and `take_over_to_fence` call `take_over`, which calls `clear_by_reports`.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct HolderRecord {
    /// The term of the last master that has updated this record, or zero if none has. It can be
    /// older than the current master's term, because `keep_up` leaves a record without entries
    /// unchanged.
    pub term: Term,
    /// Whether the master of `term` has a `fence` hook.
    pub has_fence: bool,
    /// The record accounts for every master up to and including this term. Such a master holds no
    /// resources unless it has an entry. A later master may be unrecorded.
    pub complete_until: Term,
    /// The nodes that may hold resources, each with the last term in which it may have set them up.
    pub holders: BTreeMap<NodeId, Term>,
    /// The nodes that may have been master but never added themselves to this record. The value is
    /// the term in which the node may have been master.
    pub suspects: BTreeMap<NodeId, Term>,
    /// The former masters that still have to be fenced, although the current master has no `fence`
    /// hook. An earlier master had such a hook, but did not get to fence them.
    pub fence_due: BTreeSet<NodeId>,
    /// For each node, the sequence number of the last confirmation by an operator that the node
    /// holds no resources (R167).
    pub confirmations: BTreeMap<NodeId, u64>,
    /// The storage id (the identity of the disk) of each holder and suspect. It distinguishes a
    /// holder from a new machine with the same name (R223). A record that release 0.10 has stored
    /// lacks this field.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub storage: BTreeMap<NodeId, StorageId>,
    /// The former masters whose cleanup the winner of `term` must wait for before it starts its
    /// services (R220).
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub awaited: BTreeSet<NodeId>,
    /// The former masters whose last report was a failed stop, unless a master has acted since. The
    /// winners of later terms wait for them too, even if they have not received that report (R309).
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub failed: BTreeSet<NodeId>,
}

/// Whether a master sets up resources that outlive its lease, and therefore need a cleanup.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CleanupNeed {
    None,
    Some,
}

/// The node that the winner of an election has to fence, according to its own event log.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Target {
    /// No fence is needed, because no other node can still be acting as master.
    Nobody,
    /// The named node was the last master, and may still be running the services.
    Node(String),
    /// The event log does not show which node was the last master.
    Unknown,
}

impl HolderRecord {
    /// Brings the record up to the term that this node has won, and removes the nodes that have
    /// cleaned up. It may be called repeatedly. The first call in a term also adds any earlier
    /// master that is missing from the record and has reported an unfinished cleanup.
    pub fn take_over(&mut self, reports: &HolderReports<'_>) {
        let status = reports.status;
        if self.term < status.term {
            self.prepare_new_term(reports);
        }

        // The previous master had a `fence` hook, and this one has none. The nodes that the
        // previous master had yet to fence must still be fenced, so note them in `fence_due`.
        // `self.term` is not updated yet, so `former` omits the previous master itself.
        if self.has_fence && !status.has_fence {
            self.fence_due = self.former().cloned().collect();
        }

        self.term = status.term;
        self.has_fence = status.has_fence;
        self.note_storage(reports);
        self.clear_by_reports(reports);
    }

    /// Resets and updates the record for a newly won term. `take_over` calls this only once per
    /// term.
    fn prepare_new_term(&mut self, reports: &HolderReports<'_>) {
        self.awaited.clear();

        #[cfg(test)]
        if let Some(filter) = mutant::holder_filter(&reports.mutation, self.term) {
            self.retain(filter);
        }
        #[cfg(test)]
        if mutant::ignores_unfinished_stops(&reports.mutation) {
            return;
        }

        // Add the former masters that are missing from the record (R165).
        self.add_unrecorded(reports);
    }

    /// Like `take_over`, but for an election winner that has a `fence` hook. If the last master is
    /// missing from the record, this also adds that master, so that it gets fenced (R95).
    ///
    /// `inherited` is the term of the cluster.yaml with which the winner was elected. `last` is the
    /// last master according to the winner's event log.
    pub(crate) fn take_over_to_fence(
        &mut self,
        reports: &HolderReports<'_>,
        inherited: Term,
        last: &Target,
    ) {
        let is_complete = self.was_ever_written() && self.complete_until >= inherited;
        if !is_complete && reports.keeps(Rule::FenceUnrecorded) {
            match last {
                Target::Nobody => {}
                Target::Node(name) => {
                    if let Some(node) = NodeId::new(name) {
                        self.add(node, inherited);
                    }
                }
                Target::Unknown => {
                    let rivals = reports.status.peers.iter().filter(|peer| peer.may_lead);
                    self.suspects.extend(rivals.map(|peer| (peer.id.clone(), inherited)));
                }
            }
        }

        self.take_over(reports);
        // Remove the suspects (nodes that may have been master) that are already listed as holders.
        self.suspects.retain(|node, _| !self.holders.contains_key(node));
        self.complete_until = self.term;
    }

    /// Returns whether any master has written this record. An unwritten record proves nothing about
    /// former masters.
    fn was_ever_written(&self) -> bool {
        *self != Self::default()
    }

    /// Updates the record of nodes that may hold resources. The master calls this once it has no
    /// former master left to wait for or to fence. If the master will itself need a cleanup
    /// (`need`), it is added to the record.
    pub fn keep_up(&mut self, reports: &HolderReports<'_>, need: CleanupNeed) {
        let mut changed = self.clone();
        changed.take_over(reports);
        if need == CleanupNeed::Some {
            changed.enter(&reports.status.node, reports.status.storage);
        }

        // Store the update only if the record lists some node, before or after the change.
        // Otherwise only the term would change. Skipping that saves a commit at each change of
        // master, in clusters that never have anything to clean up.
        let has_entries = self.entries().next().is_some() || changed.entries().next().is_some();
        if has_entries {
            *self = changed;
        }
    }

    /// Returns whether a node that has just won an election must wait for a former holder (R220).
    pub fn holds_back(&self, reports: &HolderReports<'_>) -> bool {
        let mut record = self.clone();
        record.take_over(reports);
        record.note_awaited(reports);
        !record.awaited.is_empty()
    }

    /// Sets `awaited` to the former holders that the winner must wait for (R220, R309).
    pub(crate) fn note_awaited(&mut self, reports: &HolderReports<'_>) {
        self.failed = self.former_peers(reports, |peer| self.has_failed_last(peer));
        self.awaited = self.former_peers(reports, |peer| self.must_await(peer, reports));
    }

    /// Returns the former holders among the peers for which `is_wanted` is true.
    fn former_peers(
        &self,
        reports: &HolderReports<'_>,
        is_wanted: impl Fn(&PeerStatus) -> bool,
    ) -> BTreeSet<NodeId> {
        let peers = self.former().filter_map(|node| reports.peer(node));
        peers.filter(|peer| is_wanted(peer)).map(|peer| peer.id.clone()).collect()
    }

    /// Returns whether the former holder `peer` belongs into `failed`.
    fn has_failed_last(&self, peer: &PeerStatus) -> bool {
        let failed_term = peer.last_undo.and_then(UndoState::failed_term);
        if peer.is_defunct {
            return false;
        }
        if peer.is_heard {
            return failed_term.is_some();
        }

        // A report about an earlier term is outdated. If a later master has acted beside this
        // holder, a wait would only add an outage.
        let is_about_last_master = |term| term >= self.complete_until && self.names(&peer.id, term);
        self.failed.contains(&peer.id) || failed_term.is_some_and(is_about_last_master)
    }

    /// Returns whether the winner must wait for the former holder `peer` to clean up.
    fn must_await(&self, peer: &PeerStatus, reports: &HolderReports<'_>) -> bool {
        let status = reports.status;
        let has_failed = self.failed.contains(&peer.id) && reports.keeps(Rule::FailedHolderAwaited);
        if !has_failed && !self.may_still_clean_up(peer, status) {
            return false;
        }

        // With a forced transfer, the operator has chosen not to wait (R224).
        if status.is_forced && reports.keeps(Rule::ForcedWinnerActs) {
            return false;
        }

        // During a maintenance that stops everything, the winner starts nothing, so it need not
        // wait.
        status.suspension.is_none() && reports.keeps(Rule::HeardHolderAwaited)
    }

    /// Returns whether the former holder `peer` is alive, and has a cleanup to finish.
    fn may_still_clean_up(&self, peer: &PeerStatus, status: &Status) -> bool {
        if !peer.is_heard || peer.is_defunct || peer.last_undo == Some(UndoState::Done) {
            return false;
        }

        // Begin to wait for a peer only if it is clearly alive (R220). `is_heard` does not prove
        // that, because a crashed master can still count as reachable when its successor is
        // elected. So the peer's last message must be younger than half of the shortest promise. A
        // peer that is already being waited for (`awaited`) is exempt.
        let is_recent =
            peer.last_heard.is_some_and(|age| age < status.timing.shortest_promise() / 2);
        is_recent || self.awaited.contains(&peer.id)
    }

    /// Returns the former master to which the election winner must hand over. That node has failed
    /// to stop its services, so only it can run them safely (R221).
    ///
    /// Returns `None` if a second node, possibly the winner itself, holds resources too. In that
    /// case no node can safely start the services.
    pub(crate) fn failed_holder(&self, reports: &HolderReports<'_>) -> Option<&NodeId> {
        if self.awaited.len() > 1 {
            return None;
        }

        let holder = self.awaited.first()?;
        let must_lead = matches!(reports.present_state(holder), Some(UndoState::Failed(_)))
            && reports.status.undo == UndoState::Done
            && reports.keeps(Rule::FailedHolderLeads);
        must_lead.then_some(holder)
    }

    /// Removes the nodes that have reported a successful stop.
    ///
    /// Also removes the nodes that have been removed from the cluster, unless they must be fenced.
    /// An operator who removes a node thereby confirms that it holds no resources.
    pub(crate) fn clear_by_reports(&mut self, reports: &HolderReports<'_>) {
        let cleared: Vec<NodeId> = self
            .entries()
            .filter(|(node, term)| self.is_cleared(node, **term, reports))
            .map(|(node, _)| node.clone())
            .collect();
        self.retain(|node, _| !cleared.contains(node));
    }

    /// Returns whether `node` can be dropped from the record, which lists it as holding resources
    /// from `term`.
    ///
    /// A new machine may have taken over the name `node`. The new machine's reports are then
    /// ignored, and the original machine counts as having left the cluster (R223).
    fn is_cleared(&self, node: &NodeId, term: Term, reports: &HolderReports<'_>) -> bool {
        let is_holders_disk = |storage| self.is_held_by(node, storage, reports);

        // The holder itself has reported its cleanup.
        if reports.has_cleaned_up(node, term)
            && reports.reported_storage(node).is_none_or(is_holders_disk)
        {
            return true;
        }

        // Otherwise, remove the entry only if the holder has left the cluster and need not be
        // fenced.
        let is_member = reports.member_storage(node).is_some_and(is_holders_disk);
        !is_member && !self.is_fence_due(node)
    }

    /// Removes nodes for which the `fence` hook has succeeded.
    pub fn clear_fenced(&mut self, nodes: &[NodeId]) {
        self.retain(|node, _| !nodes.contains(node));
    }

    /// Returns whether an operator may confirm that `node` holds no resources. That is allowed if
    /// the node reports a failed stop, or is a former master that has not reported its cleanup.
    pub fn may_confirm(&self, reports: &HolderReports<'_>, node: &NodeId) -> bool {
        matches!(reports.present_state(node), Some(UndoState::Failed(_)))
            || self.left_behind(reports).contains(node)
    }

    /// Records an operator's confirmation that `node` holds no resources any more, and removes the
    /// node from the record. The current master is not removed, because it still runs the services.
    pub fn confirm(&mut self, reports: &HolderReports<'_>, node: &NodeId) {
        let current_term = reports.status.term;
        let is_kept = |term| term >= current_term && reports.keeps(Rule::ConfirmedMasterStays);
        self.retain(|holder, term| holder != node || is_kept(term));

        // Each confirmation must get a higher number than all earlier ones. Adding one does not
        // guarantee that, because a forced recovery may have restored an old record with a lower
        // number. The current term never decreases, so use it as a lower bound.
        let number = self.confirmation(node).saturating_add(1).max(current_term.0);
        self.confirmations.insert(node.clone(), number);
    }

    /// Returns the number of the last confirmation for `node`, or zero if there is none.
    pub fn confirmation(&self, node: &NodeId) -> u64 {
        self.confirmations.get(node).copied().unwrap_or_default()
    }

    /// Returns whether `winner` may start its services, because no other node is left to wait for
    /// or to fence. The winner must have called `take_over` already.
    pub fn may_act(&self, winner: &NodeId) -> bool {
        self.awaited.is_empty() && (!self.has_fence || self.former().all(|node| node == winner))
    }

    /// Enters `master` as a holder in its term. The master must have called `take_over` already.
    pub fn enter(&mut self, master: &NodeId, storage: StorageId) {
        self.add(master.clone(), self.term);
        self.storage.insert(master.clone(), storage);
        self.fence_due.remove(master);
        self.failed.clear();
        self.complete_until = self.term;
    }

    /// Returns whether the record lists `node` as a holder in `term`, which allows the node to set
    /// up resources.
    pub fn names(&self, node: &NodeId, term: Term) -> bool {
        self.holders.get(node) == Some(&term)
    }

    /// Removes a master that is shutting down from the record, provided that it has cleaned up.
    /// `inherited` is the term of the cluster.yaml with which that master was elected.
    pub fn end_term(&mut self, reports: &HolderReports<'_>, inherited: Term) {
        let status = reports.status;
        self.clear_by_reports(reports);

        if status.undo == UndoState::Done {
            self.retain(|node, _| *node != status.node);
            // Every master up to the term `complete_until` is accounted for in the record. If that
            // includes the previous master (term `inherited`), extend it to the current term. The
            // only master since then is this one, which has cleaned up and needs no entry.
            if self.complete_until >= inherited {
                self.complete_until = status.term;
            }
        }
    }

    /// Returns the nodes that may still hold resources from a term before `self.term`, whether they
    /// are known holders or only suspects.
    pub fn former(&self) -> impl Iterator<Item = &NodeId> {
        self.entries().filter(|(_, term)| **term < self.term).map(|(node, _)| node)
    }

    /// Returns the nodes other than the current master that may still hold resources.
    ///
    /// During a maintenance that stops all services, the previous master is included at once. It is
    /// not necessary that the new master has updated the record with `take_over` first (R77).
    pub fn left_behind(&self, reports: &HolderReports<'_>) -> BTreeSet<NodeId> {
        let status = reports.status;
        let is_suspended = status.suspension == Some(Suspension::Complete)
            && reports.keeps(Rule::SuspensionAwaitsUndo);
        if !is_suspended {
            return self.uncleared_former(reports);
        }

        // `uncleared_former` considers only entries from before the record's term. Advance a copy
        // of the record to the current term, so that the previous master's entry is included.
        let mut record = self.clone();
        record.add_unrecorded(reports);
        record.term = record.term.max(status.term);

        // Omit nodes that are still stopping. They have not left anything behind yet, and the
        // maintenance waits for their stop anyway.
        let mut nodes = record.uncleared_former(reports);
        nodes.retain(|node| !reports.is_stopping(node));
        nodes
    }

    /// Returns the former masters that may still hold resources. Unlike `former`, this omits the
    /// current master. It also omits the nodes that, according to `reports`, have cleaned up or
    /// left the cluster.
    fn uncleared_former(&self, reports: &HolderReports<'_>) -> BTreeSet<NodeId> {
        // Work on a copy, so that the reports are applied without changing the replicated record.
        let mut record = self.clone();
        record.clear_by_reports(reports);
        let mut nodes: BTreeSet<NodeId> = record.former().cloned().collect();

        // Leave out the current master, which is supposed to hold resources. The exception is an
        // entry under its name that refers to an earlier machine with the same name.
        if let Some(master) = &reports.status.master
            && !self.is_replaced(&master.id, reports)
        {
            nodes.remove(&master.id);
        }
        nodes
    }

    /// Returns the nodes that still have to be fenced.
    pub fn unfenced(&self, reports: &HolderReports<'_>) -> BTreeSet<NodeId> {
        self.left_behind(reports).into_iter().filter(|node| self.is_fence_due(node)).collect()
    }

    /// Returns the nodes that an operator must be warned about because they have not cleaned up.
    /// These are the former masters that will not be fenced, and every node that reports a failed
    /// stop.
    pub fn not_undone(&self, reports: &HolderReports<'_>) -> BTreeSet<NodeId> {
        let status = reports.status;
        let mut nodes = self.left_behind(reports);
        nodes.retain(|node| !self.is_fence_due(node));

        let members = status.peers.iter().map(|peer| &peer.id).chain([&status.node]);
        for node in members {
            if reports.present_state(node).and_then(UndoState::failed_term).is_some() {
                nodes.insert(node.clone());
            }
        }

        nodes
    }

    /// Adds the former masters that are missing from the record and have not cleaned up.
    fn add_unrecorded(&mut self, reports: &HolderReports<'_>) {
        for peer in &reports.status.peers {
            let Some(term) = last_term_without_cleanup(peer) else { continue };

            // The peer was master in `term`, and has not cleaned up. Add it if that term is over,
            // and the record may have missed it. The record already accounts for all terms up to
            // `complete_until`, and for all terms before its own last update (`self.term`).
            let is_uncovered = term > self.complete_until && term >= self.term;
            if is_uncovered && term < reports.status.term {
                self.add(peer.id.clone(), term);
            }
        }
    }

    /// Adds `node` as a holder in `term`, and removes it from the suspects. If the node already has
    /// an entry, keeps the later term.
    pub fn add(&mut self, node: NodeId, term: Term) {
        let term = self.suspects.remove(&node).map_or(term, |suspected| suspected.max(term));
        let recorded = self.holders.entry(node).or_default();
        *recorded = term.max(*recorded);
    }

    /// Returns whether a missing cleanup on `node` requires a fence. Otherwise it only causes a
    /// warning.
    pub fn is_fence_due(&self, node: &NodeId) -> bool {
        self.has_fence || self.fence_due.contains(node)
    }

    /// Returns whether another machine has joined the cluster under the name of the holder `node`
    /// (R223).
    pub(crate) fn is_replaced(&self, node: &NodeId, reports: &HolderReports<'_>) -> bool {
        reports.member_storage(node).is_some_and(|storage| !self.is_held_by(node, storage, reports))
    }

    /// Returns whether the record's entry for `node` is about the machine with the disk `storage`,
    /// and not about another machine with the same name. An entry without a storage id matches
    /// every disk.
    fn is_held_by(&self, node: &NodeId, storage: StorageId, reports: &HolderReports<'_>) -> bool {
        self.storage.get(node).is_none_or(|recorded| *recorded == storage)
            || !reports.keeps(Rule::HolderByStorage)
    }

    /// Gives each entry that lacks a storage id the id of the current member with that name.
    fn note_storage(&mut self, reports: &HolderReports<'_>) {
        for node in self.holders.keys().chain(self.suspects.keys()) {
            if let Some(storage) = reports.member_storage(node) {
                self.storage.entry(node.clone()).or_insert(storage);
            }
        }
    }

    /// Returns all holders and suspects, each with its term.
    fn entries(&self) -> impl Iterator<Item = (&NodeId, &Term)> {
        self.holders.iter().chain(&self.suspects)
    }

    /// Keeps only the entries for which `may_hold` is true, and drops the data about removed nodes.
    fn retain(&mut self, may_hold: impl Fn(&NodeId, Term) -> bool) {
        self.holders.retain(|node, term| may_hold(node, *term));
        self.suspects.retain(|node, term| may_hold(node, *term));

        let has_entry =
            |node: &NodeId| self.holders.contains_key(node) || self.suspects.contains_key(node);
        self.fence_due.retain(has_entry);
        self.awaited.retain(has_entry);
        self.failed.retain(has_entry);
        self.storage.retain(|node, _| has_entry(node));
    }
}

/// Returns the latest term in which `peer` was master and after which it has not cleaned up. The
/// evidence is the peer's last report, or the message with which it released its term.
fn last_term_without_cleanup(peer: &PeerStatus) -> Option<Term> {
    let released = peer.release.filter(|it| !it.is_undone).map(|it| it.term);
    let reported = peer.last_undo.and_then(UndoState::open_term);
    [released, reported].into_iter().flatten().max()
}

/// A view of a node's status that shows which nodes have cleaned up. It covers the node's own
/// state, and the reports and releases that the node has received from its peers.
#[derive(Debug)]
pub struct HolderReports<'a> {
    pub(crate) status: &'a Status,
    mutation: Mutation,
}

impl<'a> HolderReports<'a> {
    pub fn of(status: &'a Status) -> Self {
        Self { status, mutation: Mutation::default() }
    }

    /// Like `of`, but for a mutation test in which `mutation` disables one rule.
    #[cfg(test)]
    pub(crate) fn under(status: &'a Status, mutation: &Mutation) -> Self {
        Self { status, mutation: mutation.clone() }
    }

    /// Returns whether `node` is known to have cleaned up everything that it set up in `term`
    /// (R166).
    fn has_cleaned_up(&self, node: &NodeId, term: Term) -> bool {
        if *node == self.status.node {
            return self.proves_cleanup(self.status.undo, self.status.term, term);
        }

        let Some(peer) = self.peer(node) else { return false };
        // The peer has released `term` or a later term, and stated that it had cleaned up.
        if let Some(release) = peer.release
            && (release.undoes(term) || !self.keeps(Rule::FenceUnlessUndone))
        {
            return true;
        }

        // Otherwise the peer's last report must prove the cleanup.
        let Some(state) = peer.last_undo else { return false };
        let Some(reported_in) = peer.term else { return false };
        self.proves_cleanup(state, reported_in, term)
    }

    /// Returns whether a report of `state`, sent in the term `reported_in`, proves that the sender
    /// has cleaned up after `term`. A report from `term` itself proves nothing, because the node
    /// may have sent it before it set anything up as master.
    fn proves_cleanup(&self, state: UndoState, reported_in: Term, term: Term) -> bool {
        let is_clean = state == UndoState::Done || term == NO_TERM;
        is_clean && (reported_in > term || !self.keeps(Rule::ReportOfLaterTerm))
    }

    /// Returns whether `node` reports a pending cleanup for a known term.
    fn is_stopping(&self, node: &NodeId) -> bool {
        matches!(self.present_state(node), Some(UndoState::Pending(term)) if term != NO_TERM)
    }

    /// Returns the current cleanup state of `node`, if it is the local node or a reachable peer.
    fn present_state(&self, node: &NodeId) -> Option<UndoState> {
        if *node == self.status.node { Some(self.status.undo) } else { self.peer(node)?.undo }
    }

    /// Returns the storage id of `node`, or `None` if it is not a member.
    fn member_storage(&self, node: &NodeId) -> Option<StorageId> {
        if *node == self.status.node {
            return Some(self.status.storage);
        }
        Some(self.peer(node)?.storage)
    }

    /// Returns the storage id from the last report of `node`. If the node has not reported, returns
    /// the storage id that cluster.yaml lists for it.
    fn reported_storage(&self, node: &NodeId) -> Option<StorageId> {
        self.peer(node).and_then(|peer| peer.reported_storage).or_else(|| self.member_storage(node))
    }

    fn peer(&self, node: &NodeId) -> Option<&PeerStatus> {
        self.status.peers.iter().find(|peer| peer.id == *node)
    }

    /// Returns whether `rule` applies, which is always the case outside of mutation tests.
    fn keeps(&self, rule: Rule) -> bool {
        self.mutation.keeps(rule)
    }
}
