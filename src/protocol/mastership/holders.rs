//! The record of holders: the nodes that may still hold what they set up as master (R165).
//!
//! A master commits its name before it sets up anything that outlives its lease, and a winner has
//! everything that was committed (R13). A name leaves the record by a successful stop, a fence or
//! an operator's confirmation. No winner acts beside a holder that it hears (R220), and a winner
//! with a `fence` hook acts beside no holder at all (R95). Otherwise the winner acts, and every node
//! warns. A holder that cannot clean up because its disk has failed counts as not heard (R290).
//!
//! | when | the master calls, and commits the result |
//! |---|---|
//! | it has won, and may not act yet | [`Takeover::advance`](super::takeover::Takeover::advance) |
//! | its `fence` hook has succeeded | [`HolderRecord::clear_fenced`] |
//! | afterwards, at any time, and before it sets anything up | [`HolderRecord::keep_up`] |
//! | an operator confirms | [`HolderRecord::confirm`] |
//! | it has stopped for a shutdown (R169) | [`HolderRecord::end_term`] |
//!
//! A master that has neither a `fence` hook nor anything to clean up records nothing, and neither
//! do some older releases. It shows in the document of the winner, whose term is then later than
//! the record accounts for (R18, R19). The events that the winner saw name that master. If the
//! document is later than those too, it may be any node.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::data::status::{PeerStatus, Status, Suspension};
use crate::data::types::{NodeId, StorageId, Term};
use crate::data::undo::UndoState;
use crate::mutant::{Mutation, Rule};

#[derive(Clone, PartialEq, Eq, Hash, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct HolderRecord {
    /// The last term whose master has taken the record over.
    pub term: Term,
    /// Whether that master has a `fence` hook.
    pub has_fence: bool,
    /// The record accounts for all masters up to this term.
    pub complete_until: Term,
    /// Each node that may hold something, and the last term in which it may have set that up.
    pub holders: BTreeMap<NodeId, Term>,
    /// The nodes that may have been master without recording it, each with the term in question.
    pub suspects: BTreeMap<NodeId, Term>,
    /// The holders and suspects that were still to be fenced when a master without a `fence` hook
    /// took over from a master with one.
    pub fence_due: BTreeSet<NodeId>,
    /// The number of the last confirmation for each node (R167).
    pub confirmations: BTreeMap<NodeId, u64>,
    /// The storage id of each holder and suspect (R223). Release 0.10 drops it.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub storage: BTreeMap<NodeId, StorageId>,
    /// The former holders for whose cleanup the winner of `term` waits (R220).
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub awaited: BTreeSet<NodeId>,
}

/// Whether a master sets up something that outlives its lease.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CleanupNeed {
    None,
    Some,
}

/// The last master according to the winner's events, if it has to be fenced.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Target {
    /// None: no other node can still act.
    Nobody,
    Node(String),
    /// An unknown node.
    Unknown,
}

impl HolderRecord {
    /// Begins the term of the winner. A master that recorded nothing is added if its own reports
    /// show that it has left something behind.
    pub fn take_over(&mut self, reports: &HolderReports<'_>) {
        let status = reports.status;
        if self.term < status.term {
            self.awaited.clear();
            if !reports.keeps(Rule::FenceOutlivesWinner) {
                let last = self.term;
                self.retain(|_, term| term >= last);
            }
            if reports.keeps(Rule::UnfinishedStop) {
                for (node, term) in self.unrecorded(reports) {
                    self.add(node, term);
                }
            }
        }
        if self.has_fence && !status.has_fence {
            self.fence_due = self.former().cloned().collect();
        }
        self.term = status.term;
        self.has_fence = status.has_fence;
        self.note_storage(reports);
        self.clear_by_reports(reports);
    }

    /// The same for a winner with a `fence` hook, which also fences a master that left no trace in
    /// the record. It won with a document of the term `inherited`.
    pub(crate) fn take_over_to_fence(
        &mut self,
        reports: &HolderReports<'_>,
        inherited: Term,
        last: &Target,
    ) {
        let is_complete = self.complete_until >= inherited && *self != Self::default();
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
        self.suspects.retain(|node, _| !self.holders.contains_key(node));
        self.complete_until = self.term;
    }

    /// Brings the record up to date for a master that nothing holds back.
    pub fn keep_up(&mut self, reports: &HolderReports<'_>, need: CleanupNeed) {
        let mut changed = self.clone();
        changed.take_over(reports);
        if need == CleanupNeed::Some {
            changed.enter(&reports.status.node, reports.status.storage);
        }
        // A change of master without anything to clean up commits nothing.
        if self.entries().chain(changed.entries()).next().is_some() {
            *self = changed;
        }
    }

    /// Whether a node that has just won has to wait for a former holder (R220).
    pub fn holds_back(&self, reports: &HolderReports<'_>) -> bool {
        let mut record = self.clone();
        record.take_over(reports);
        record.note_awaited(reports);
        !record.awaited.is_empty()
    }

    /// Notes the former holders that are heard and have not cleaned up (R220).
    pub(crate) fn note_awaited(&mut self, reports: &HolderReports<'_>) {
        self.awaited = self
            .former()
            .filter_map(|node| reports.peer(node))
            .filter(|peer| self.must_await(peer, reports))
            .map(|peer| peer.id.clone())
            .collect();
    }

    /// Whether the winner has to wait for the cleanup of the former holder `peer`.
    fn must_await(&self, peer: &PeerStatus, reports: &HolderReports<'_>) -> bool {
        let status = reports.status;
        if !peer.is_heard || peer.is_defunct || peer.last_undo == Some(UndoState::Done) {
            return false;
        }
        // A master that has died counts as heard for `dead_after`, and its promise may have been
        // shorter. So a wait begins only if the last message is younger than any promise is long.
        let is_recent =
            peer.last_heard.is_some_and(|age| age < status.timing.shortest_promise() / 2);
        if !is_recent && !self.awaited.contains(&peer.id) {
            return false;
        }
        if status.is_forced && reports.keeps(Rule::ForcedWinnerActs) {
            return false;
        }
        status.suspension.is_none() && reports.keeps(Rule::HeardHolderAwaited)
    }

    /// The holder that has to lead in place of the winner, because its stop has failed (R221). If
    /// several nodes hold something, none of them may start it.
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

    /// Removes the nodes that have reported a successful stop. Unless a fence is due, the removal
    /// of a member counts as a confirmation.
    pub(crate) fn clear_by_reports(&mut self, reports: &HolderReports<'_>) {
        let cleared: Vec<NodeId> = self
            .entries()
            .filter(|(node, term)| self.is_cleared(node, **term, reports))
            .map(|(node, _)| node.clone())
            .collect();
        self.retain(|node, _| !cleared.contains(node));
    }

    /// Whether the entry of `node` for `term` can be removed. Another machine under the same name
    /// neither reports for the holder nor keeps the holder a member (R223).
    fn is_cleared(&self, node: &NodeId, term: Term, reports: &HolderReports<'_>) -> bool {
        let is_holder = |storage| self.is_held_by(node, storage, reports);
        if reports.has_cleaned_up(node, term) && reports.sender(node).is_none_or(is_holder) {
            return true;
        }
        let is_member = reports.member(node).is_some_and(is_holder);
        !is_member && !self.is_fence_due(node)
    }

    /// Removes nodes for which the `fence` hook has succeeded.
    pub fn clear_fenced(&mut self, nodes: &[NodeId]) {
        self.retain(|node, _| !nodes.contains(node));
    }

    /// Whether there is anything to confirm about `node`.
    pub fn may_confirm(&self, reports: &HolderReports<'_>, node: &NodeId) -> bool {
        matches!(reports.present_state(node), Some(UndoState::Failed(_)))
            || self.left_behind(reports).contains(node)
    }

    /// An operator confirms that `node` holds nothing of what it has failed to stop. The master
    /// stays in the record for its present term, in which it goes on acting.
    pub fn confirm(&mut self, reports: &HolderReports<'_>, node: &NodeId) {
        let present = reports.status.term;
        let is_kept = |term| term >= present && reports.keeps(Rule::ConfirmedMasterStays);
        self.retain(|one, term| one != node || is_kept(term));
        // Terms keep rising when a recovery falls back to an older record.
        let number = self.confirmation(node).saturating_add(1).max(present.0);
        self.confirmations.insert(node.clone(), number);
    }

    /// The number of the last confirmation for `node`, or zero.
    pub fn confirmation(&self, node: &NodeId) -> u64 {
        self.confirmations.get(node).copied().unwrap_or_default()
    }

    /// Whether `winner`, which has taken the record over, has no other node left to wait for.
    pub fn may_act(&self, winner: &NodeId) -> bool {
        self.awaited.is_empty() && (!self.has_fence || self.former().all(|node| node == winner))
    }

    /// Names the master, which has taken the record over, as a holder in its term.
    pub fn enter(&mut self, master: &NodeId, storage: StorageId) {
        self.add(master.clone(), self.term);
        self.storage.insert(master.clone(), storage);
        self.fence_due.remove(master);
        self.complete_until = self.term;
    }

    /// Whether `node` may set something up in `term`.
    pub fn names(&self, node: &NodeId, term: Term) -> bool {
        self.holders.get(node) == Some(&term)
    }

    /// Ends the term of a master that has stopped for good, if it has cleaned up. It won with a
    /// document of the term `inherited`.
    pub fn end_term(&mut self, reports: &HolderReports<'_>, inherited: Term) {
        let status = reports.status;
        self.clear_by_reports(reports);
        if status.undo == UndoState::Done {
            self.retain(|node, _| *node != status.node);
            if self.complete_until >= inherited {
                self.complete_until = status.term;
            }
        }
    }

    /// The holders and suspects of the terms before the one in which the record was taken over.
    pub fn former(&self) -> impl Iterator<Item = &NodeId> {
        self.entries().filter(|(_, term)| **term < self.term).map(|(node, _)| node)
    }

    /// The nodes other than the master that may still hold something. While maintenance stops
    /// everything, that includes the last master before the record is taken over (R77).
    pub fn left_behind(&self, reports: &HolderReports<'_>) -> BTreeSet<NodeId> {
        let status = reports.status;
        let mut record = self.clone();
        let is_suspended = status.suspension == Some(Suspension::Complete)
            && reports.keeps(Rule::SuspensionAwaitsUndo);
        if is_suspended {
            for (node, term) in self.unrecorded(reports) {
                record.add(node, term);
            }
            record.term = record.term.max(status.term);
        }
        record.clear_by_reports(reports);
        let mut nodes: BTreeSet<NodeId> = record.former().cloned().collect();
        if let Some(master) = &status.master
            && !self.is_replaced(&master.id, reports)
        {
            nodes.remove(&master.id);
        }
        if is_suspended {
            // A node that is still stopping delays the end of the stop for maintenance anyway.
            nodes.retain(|node| !reports.is_stopping(node));
        }
        nodes
    }

    /// The nodes that have to be fenced.
    pub fn unfenced(&self, reports: &HolderReports<'_>) -> BTreeSet<NodeId> {
        self.left_behind(reports).into_iter().filter(|node| self.is_fence_due(node)).collect()
    }

    /// The nodes to warn of: those that no `fence` hook deals with, and all that report a failed
    /// stop.
    pub fn not_undone(&self, reports: &HolderReports<'_>) -> BTreeSet<NodeId> {
        let status = reports.status;
        let mut nodes = self.left_behind(reports);
        nodes.retain(|node| !self.is_fence_due(node));
        let all = status.peers.iter().map(|peer| &peer.id).chain([&status.node]);
        for node in all {
            if reports.present_state(node).and_then(UndoState::failed_term).is_some() {
                nodes.insert(node.clone());
            }
        }
        nodes
    }

    /// The peers whose last report or release is about a term that the record knows nothing of.
    fn unrecorded(&self, reports: &HolderReports<'_>) -> BTreeMap<NodeId, Term> {
        let mut unrecorded = BTreeMap::new();
        for peer in &reports.status.peers {
            let released = peer.release.filter(|it| !it.is_undone).map(|it| it.term);
            let reported = peer.last_undo.and_then(UndoState::open_term);
            let Some(term) = released.max(reported) else { continue };
            let is_new = term > self.complete_until && term >= self.term;
            if is_new && term < reports.status.term {
                unrecorded.insert(peer.id.clone(), term);
            }
        }
        unrecorded
    }

    /// Adds a holder. Of two terms, the later one counts.
    pub fn add(&mut self, node: NodeId, term: Term) {
        let term = self.suspects.remove(&node).map_or(term, |suspected| suspected.max(term));
        let known = self.holders.entry(node).or_default();
        *known = term.max(*known);
    }

    /// Whether `node`, if it is left behind, has to be fenced rather than warned of.
    pub fn is_fence_due(&self, node: &NodeId) -> bool {
        self.has_fence || self.fence_due.contains(node)
    }

    /// Whether another machine has joined under the name of the holder `node` (R223).
    pub(crate) fn is_replaced(&self, node: &NodeId, reports: &HolderReports<'_>) -> bool {
        reports.member(node).is_some_and(|storage| !self.is_held_by(node, storage, reports))
    }

    fn is_held_by(&self, node: &NodeId, storage: StorageId, reports: &HolderReports<'_>) -> bool {
        self.storage.get(node).is_none_or(|known| *known == storage)
            || !reports.keeps(Rule::HolderByStorage)
    }

    /// An entry without a storage id is about the present member of that name.
    fn note_storage(&mut self, reports: &HolderReports<'_>) {
        for node in self.holders.keys().chain(self.suspects.keys()) {
            if let Some(storage) = reports.member(node) {
                self.storage.entry(node.clone()).or_insert(storage);
            }
        }
    }

    fn entries(&self) -> impl Iterator<Item = (&NodeId, &Term)> {
        self.holders.iter().chain(&self.suspects)
    }

    fn retain(&mut self, may_hold: impl Fn(&NodeId, Term) -> bool) {
        self.holders.retain(|node, term| may_hold(node, *term));
        self.suspects.retain(|node, term| may_hold(node, *term));
        let is_named =
            |it: &NodeId| self.holders.contains_key(it) || self.suspects.contains_key(it);
        self.fence_due.retain(is_named);
        self.awaited.retain(is_named);
        self.storage.retain(|node, _| is_named(node));
    }
}

/// What one node knows from its own state, and from the reports and releases of its peers.
#[derive(Debug)]
pub struct HolderReports<'a> {
    pub(crate) status: &'a Status,
    mutation: Mutation,
}

impl<'a> HolderReports<'a> {
    pub fn of(status: &'a Status) -> Self {
        Self { status, mutation: Mutation::default() }
    }

    /// The same for a node in which a rule is disabled.
    #[cfg(test)]
    pub(crate) fn under(status: &'a Status, mutation: &Mutation) -> Self {
        Self { status, mutation: mutation.clone() }
    }

    /// Whether `node` is known to hold nothing of `term` (R166).
    fn has_cleaned_up(&self, node: &NodeId, term: Term) -> bool {
        if *node == self.status.node {
            return self.proves_cleanup(self.status.undo, self.status.term, term);
        }
        let Some(peer) = self.peer(node) else { return false };
        if let Some(release) = peer.release
            && (release.undoes(term) || !self.keeps(Rule::FenceUnlessUndone))
        {
            return true;
        }
        let Some(state) = peer.last_undo else { return false };
        let Some(reported_in) = peer.term else { return false };
        self.proves_cleanup(state, reported_in, term)
    }

    /// Whether a report of `state` shows that its sender holds nothing of `term`. A report from
    /// that very term proves nothing, because it may have been sent before the node acted.
    fn proves_cleanup(&self, state: UndoState, reported_in: Term, term: Term) -> bool {
        // Before the first master there is nothing to clean up.
        let is_clean = state == UndoState::Done || term == Term(0);
        is_clean && (reported_in > term || !self.keeps(Rule::ReportOfLaterTerm))
    }

    /// Whether `node` reports that it has yet to clean up after a known term.
    fn is_stopping(&self, node: &NodeId) -> bool {
        matches!(self.present_state(node), Some(UndoState::Pending(term)) if term != Term(0))
    }

    /// What `node` reports, if it is this node or is heard.
    fn present_state(&self, node: &NodeId) -> Option<UndoState> {
        if *node == self.status.node { Some(self.status.undo) } else { self.peer(node)?.undo }
    }

    /// The storage id of the member `node`.
    fn member(&self, node: &NodeId) -> Option<StorageId> {
        if *node == self.status.node {
            return Some(self.status.storage);
        }
        Some(self.peer(node)?.storage)
    }

    /// The storage id with which `node` has reported last.
    fn sender(&self, node: &NodeId) -> Option<StorageId> {
        self.peer(node).and_then(|peer| peer.reported_storage).or_else(|| self.member(node))
    }

    fn peer(&self, node: &NodeId) -> Option<&PeerStatus> {
        self.status.peers.iter().find(|peer| peer.id == *node)
    }

    fn keeps(&self, rule: Rule) -> bool {
        self.mutation.keeps(rule)
    }
}
