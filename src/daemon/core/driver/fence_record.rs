//! The records of who has to be fenced (R95) and who is not undone (R84), and the operator's ways
//! to remove a node from them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::{Core, Driver, Notice, RecordUpdateError};
use crate::compact::collect::CollectTree;
use crate::daemon::core::lease_holders::ActivationGate;
use crate::daemon::events::DaemonEvent;
use crate::protocol::effects::{ClientRequest, Input};
use crate::protocol::fencing::FenceRecord;
use crate::protocol::message::Message;
use crate::protocol::status::{CurrentRole, PeerStatus, Status, Suspension};
use crate::protocol::types::{NodeId, Term};
use crate::protocol::undo::UndoState;
use crate::system::clock::{self, pause};
use crate::system::poll::Deadline;
use crate::system::thread::lock;
use crate::wire::attachment;
use crate::wire::codes::Code;
use crate::wire::fence_record::{FENCE_RECORD, NOT_UNDONE_RECORD, NotUndoneRecord};

/// How long a confirmation waits for a winner to commit the record of its term.
const TAKE_OVER_WITHIN: Duration = Duration::from_secs(3);
const TAKE_OVER_PAUSE: Duration = Duration::from_millis(20);

/// What the core keeps for fencing.
#[derive(Default)]
pub(super) struct FenceState {
    /// The record of this node's term while it cannot be committed.
    local: Option<FenceRecord>,
    /// An operator's transfer, which waits until its effect on the record is committed.
    transfer: Option<Input>,
    /// The last `Input::AwaitsFence`.
    is_awaited: bool,
    /// Whether the `fence` hook can hold this node back.
    pub(super) has_gate: bool,
    /// The last term for which that gate was opened.
    pub(super) opened: Option<Term>,
    /// Whether the services would set up something that outlives the lease.
    services_need_cleanup: bool,
    /// The last term for which this node has recorded itself.
    recorded: Option<Term>,
}

impl Driver {
    /// The number of the last committed confirmation that this node holds nothing, or zero. Each is
    /// greater than all earlier ones. [`Notice::Holders`] announces a change.
    pub fn confirmation(&self) -> u64 {
        let record: NotUndoneRecord = self.record(NOT_UNDONE_RECORD).unwrap_or_default();
        record.confirmations.get(&self.name).copied().unwrap_or_default()
    }

    /// Sets whether the services would set up something that outlives the lease. As master, this
    /// node then records itself as a holder.
    pub fn set_services_need_cleanup(&self, need_cleanup: bool) {
        let mut core = self.lock();
        if std::mem::replace(&mut core.fence.services_need_cleanup, need_cleanup) != need_cleanup {
            core.notify(Notice::Holders);
        }
    }

    /// Whether this master may set up something that outlives its lease: the record names it for
    /// its term, or cannot be kept. [`Notice::Holders`] announces that this has become true.
    pub fn is_recorded_holder(&self) -> bool {
        let core = self.lock();
        core.fence.recorded.is_some_and(|term| core.holders.may_go_on(term))
    }

    /// Records this node for `term` if its services wait for that.
    pub fn record_for_services(&self, term: Term) {
        let is_needed = self.lock().fence.services_need_cleanup;
        if is_needed && !self.is_recorded_holder() {
            self.record_holder(term);
            let mut core = self.lock();
            core.fence.recorded = Some(term);
            core.notify(Notice::Holders);
        }
    }

    /// The committed record, or that of this master if it could not be committed.
    pub fn fence_record(&self) -> Option<FenceRecord> {
        let local = self.lock().local_fence_record();
        local.or_else(|| self.record(FENCE_RECORD))
    }

    /// The term that this node leads without acting, because maintenance stops everything (R77).
    pub fn suspended_term(&self) -> Option<Term> {
        self.lock().suspended_term()
    }

    /// The nodes that have to be fenced. Under a master that does not act, that includes a silent
    /// last master from the start, so that nobody takes it for stopped before it is recorded.
    pub fn unfenced(&self, status: &Status) -> BTreeSet<NodeId> {
        let record = self.fence_record().unwrap_or_default();
        let is_lost = |peer: &&PeerStatus| {
            status.suspension == Some(Suspension::Complete)
                && record.holder.as_ref() == Some(&peer.id)
                && !peer.is_heard
                && !peer.release.is_some_and(|it| it.undoes(record.term))
        };
        let lost = status.peers.iter().filter(is_lost).map(|peer| &peer.id);
        record.unfenced().chain(lost).cloned().collect_tree()
    }

    /// The nodes that are not undone, by their own reports or by the committed record.
    pub fn not_undone(&self, status: &Status) -> BTreeSet<NodeId> {
        let record: NotUndoneRecord = self.record(NOT_UNDONE_RECORD).unwrap_or_default();
        let is_left = |node: &NodeId| {
            let mut peers = status.peers.iter().filter(|peer| peer.id == *node);
            let is_master = status.master.as_ref().is_some_and(|master| master.id == *node);
            let is_own = *node == status.node && status.undo != UndoState::Done;
            !is_master && (is_own || peers.any(|peer| peer.undo != Some(UndoState::Done)))
        };
        let is_reported = |node: &&NodeId| {
            let is_heard = status.peers.iter().any(|peer| peer.id == **node && peer.is_heard);
            is_heard || **node == status.node || !record.confirmed.contains(*node)
        };
        let reported = status.not_undone.iter().filter(is_reported).cloned();
        let is_awaited = status.suspension == Some(Suspension::Complete);
        let holders = record.holders.iter().filter(|(node, term)| {
            is_awaited && may_hold(status, node, **term) && !is_undoing(status, node)
        });
        let recorded = record.nodes.iter().filter(|node| is_left(node));
        recorded.chain(holders.map(|(node, _)| node)).cloned().chain(reported).collect_tree()
    }

    /// Commits that the hooks of this node act in `term`. A failure is logged and delays nothing
    /// further: the reports of this node still name the term.
    pub fn record_holder(&self, term: Term) {
        let outcome = self.update_record(NOT_UNDONE_RECORD, |record: Option<NotUndoneRecord>| {
            let mut record = record.unwrap_or_default();
            remove_undone_holders(&mut record, &self.status());
            record.holders.insert(self.name.clone(), term);
            let is_master = self.lock().leads(term);
            (is_master && self.voters_keep_records()).then_some(record)
        });
        let is_master = self.lock().leads(term);
        if let (Err(why), true) = (outcome, is_master) {
            log::warn!("cannot record that the hooks of this node act in term {}: {why}", term.0);
        }
    }

    /// Commits that the `fence` hook has succeeded for `nodes`, so that they hold nothing.
    pub fn remove_holders(&self, nodes: &[NodeId]) -> Result<(), RecordUpdateError> {
        self.update_record(NOT_UNDONE_RECORD, |record: Option<NotUndoneRecord>| {
            let mut record = record?;
            record.holders.retain(|node, _| !nodes.contains(node));
            Some(record)
        })
    }

    /// Whether this master's record still has to be committed.
    pub fn is_fence_record_local(&self) -> bool {
        self.lock().local_fence_record().is_some()
    }

    /// Commits what `change` makes of the record, as master of `term`. The record stays in memory
    /// while a voter runs a release that would not keep it, and if the document has no room.
    pub fn update_fence_record(
        &self,
        term: Term,
        change: impl Fn(Option<FenceRecord>) -> FenceRecord,
    ) -> Result<(), RecordUpdateError> {
        let _one_writer = lock(&self.fence_writer);
        let local = self.lock().local_fence_record();
        let is_supported = self.voters_keep_records();
        let outcome =
            (is_supported || self.record::<FenceRecord>(FENCE_RECORD).is_some()).then(|| {
                self.update_record(FENCE_RECORD, |stored| {
                    let is_master = self.lock().leads(term);
                    is_master.then(|| change(local.clone().or(stored)))
                })
            });
        let local = match outcome {
            Some(Ok(())) => None,
            Some(Err(error @ RecordUpdateError::TooLarge(_))) => {
                if local.is_none() {
                    log::error!("the list of nodes to fence is kept only on this node: {error}");
                }
                Some(change(self.fence_record()))
            }
            Some(Err(error)) => return Err(error),
            None => Some(change(local)),
        };
        self.lock().fence.local = local;
        Ok(())
    }

    /// The peers that follow this node in `term`, and what they report of their own terms. A
    /// release before 0.7 follows only when it takes them for undone.
    pub fn followers(&self, term: Term) -> BTreeMap<NodeId, UndoState> {
        let follows = |peer: &PeerStatus| {
            peer.is_heard && peer.term == Some(term) && peer.follows.as_ref() == Some(&self.name)
        };
        let followers = self.status().peers.into_iter().filter(follows);
        followers.map(|peer| (peer.id, peer.undo.unwrap_or(UndoState::Done))).collect_tree()
    }

    /// An operator confirms that `node` holds nothing.
    ///
    /// # Errors
    /// Why nothing was changed, or may not have been, for people.
    pub fn confirm_fenced(&self, node: &NodeId, author: &str) -> Result<(), String> {
        let (mut status, deadline) = (self.status(), Deadline::after(TAKE_OVER_WITHIN));
        while self.is_taking_over(status.term) {
            if deadline.has_passed() {
                return Err(format!(
                    "{} has won term {}, and has not yet recorded which nodes have to be fenced; \
                     nothing was changed: try again",
                    self.name, status.term.0
                ));
            }
            pause(TAKE_OVER_PAUSE);
            status = self.status();
        }
        let is_unfenced = self.unfenced(&status).contains(node);
        if !is_unfenced && !self.not_undone(&status).contains(node) {
            return Err(format!(
                "{node} does not have to be fenced, as far as {} knows: see quorate status",
                self.name
            ));
        }
        let reports = |peer: &PeerStatus| peer.id == *node && peer.is_heard;
        if !is_unfenced && (*node == self.name || status.peers.iter().any(reports)) {
            return Err(format!(
                "{node} reports that its `backup` hook has not succeeded: fix that hook"
            ));
        }
        if !self.lock().leads(status.term) || self.is_taking_over(status.term) {
            let master = self.lock().node.lease_holder(clock::now()).filter(|id| *id != self.name);
            return Err(match master {
                Some(master) => format!("only the master can record this: run it on {master}"),
                None => "only a master can record this, and none acts or waits for `fence` now: \
                         see quorate status"
                    .to_owned(),
            });
        }
        let without = |record: Option<FenceRecord>| {
            let mut record = record.unwrap_or_default();
            record.clear(|one| one == node);
            record.holder.take_if(|holder| holder == node);
            record
        };
        let confirm = |record: Option<NotUndoneRecord>| {
            let mut record = record.unwrap_or_default();
            record.nodes.remove(node);
            record.holders.remove(node);
            record.confirmed.insert(node.clone());
            let number = record.confirmations.entry(node.clone()).or_default();
            *number = status.term.0.max(*number + 1);
            Some(record)
        };
        let mut outcome = Ok(());
        let stored: NotUndoneRecord = self.record(NOT_UNDONE_RECORD).unwrap_or_default();
        if self.not_undone(&status).contains(node) || stored.holders.contains_key(node) {
            outcome = self.update_record(NOT_UNDONE_RECORD, confirm);
        }
        if is_unfenced {
            outcome = outcome.and_then(|()| self.update_fence_record(status.term, without));
        }
        outcome
            .map_err(|error| format!("the confirmation may not be recorded: {error}; try again"))?;
        if self.fence_record().is_some_and(|record| record.unfenced().any(|one| one == node)) {
            return Err("mastership ended before this was recorded: try again".to_owned());
        }
        self.lock().notify(Notice::Holders);
        self.report_fence_waived(&format!("{node} counts as fenced: {author} confirmed it"));
        Ok(())
    }

    /// Whether this node has won `term`, and has yet to derive its record from the earlier one.
    /// That may add a node again which was removed from the earlier record.
    fn is_taking_over(&self, term: Term) -> bool {
        let core = self.lock();
        let is_winner = core.status(clock::now()).current_role == CurrentRole::Winner;
        let is_gated = is_winner && core.fence.has_gate && core.fence.opened != Some(term);
        let is_caretaker = core.node.held_lease().is_some() && !core.leads(term);
        drop(core);
        is_gated && !is_caretaker && self.fence_record().is_none_or(|record| record.term != term)
    }

    pub fn report_fence_waived(&self, message: &str) {
        self.report_event(DaemonEvent::new(Code::FenceWaived, message));
    }

    /// Whether an operator's transfer waits for [`Self::resume_transfer`].
    pub fn has_deferred_transfer(&self) -> bool {
        self.lock().fence.transfer.is_some()
    }

    /// Passes the deferred transfer to the node, if there is one.
    pub fn resume_transfer(&self) {
        let mut core = self.lock();
        if let Some(input) = core.fence.transfer.take() {
            self.take(core, input);
        }
    }
}

/// Removes the holders that have undone their term, or are no longer members.
pub(crate) fn remove_undone_holders(record: &mut NotUndoneRecord, status: &Status) {
    record.holders.retain(|node, term| may_hold(status, node, *term));
}

/// Whether `node` is a member that may hold something of `term`. A report from that very term
/// proves nothing, because it may have been sent before the hooks acted.
fn may_hold(status: &Status, node: &NodeId, term: Term) -> bool {
    if *node == status.node {
        return status.term <= term || status.undo != UndoState::Done;
    }
    status.peers.iter().find(|peer| peer.id == *node).is_some_and(|peer| {
        let is_done = peer.is_heard && peer.undo.is_none_or(|it| it == UndoState::Done);
        let has_reported = is_done && peer.term > Some(term);
        !has_reported && !peer.release.is_some_and(|it| it.undoes(term))
    })
}

/// Whether `node` reports that it is still undoing a term. That report delays a stop by itself.
fn is_undoing(status: &Status, node: &NodeId) -> bool {
    let peer = status.peers.iter().find(|peer| peer.id == *node);
    let state = if *node == status.node { Some(status.undo) } else { peer.and_then(|it| it.undo) };
    matches!(state, Some(UndoState::Pending(term)) if term != Term(0))
}

impl Core {
    fn local_fence_record(&self) -> Option<FenceRecord> {
        self.fence.local.clone().filter(|record| self.leads(record.term))
    }

    fn leads(&self, term: Term) -> bool {
        self.holders.may_go_on(term) || self.suspended_term() == Some(term)
    }

    fn suspended_term(&self) -> Option<Term> {
        let (term, _) = self.node.held_lease()?;
        let is_suspended = self.node.committed().config.is_suspended()
            && self.node.summary(clock::now()).current_role == CurrentRole::Winner;
        is_suspended.then_some(term)
    }

    /// Tells the node when this master begins or ceases to wait for `fence`. The last value stays
    /// while the master hands over.
    pub(super) fn fence_news(&mut self) -> Option<Input> {
        let (term, _) = self.node.held_lease().filter(|(term, _)| self.holders.may_go_on(*term))?;
        let is_awaited = self.holders.held_by(ActivationGate::Fence).is_some() && {
            let stored = || attachment::named(self.node.committed(), FENCE_RECORD).ok().flatten();
            let record: Option<FenceRecord> = self.local_fence_record().or_else(stored);
            record.is_none_or(|record| record.term != term || !record.is_clear())
        };
        let has_changed = std::mem::replace(&mut self.fence.is_awaited, is_awaited) != is_awaited;
        has_changed.then_some(Input::AwaitsFence(is_awaited))
    }

    /// Returns `input`, unless it is a transfer away from a winner that waits for `fence`. With
    /// that an operator confirms that the lost nodes are out, which has to be committed first.
    pub(super) fn unless_deferred(&mut self, input: Input) -> Input {
        let is_transfer = matches!(
            &input,
            Input::Received { message: Message::Handover(_), .. }
                | Input::Asked {
                    client_request: ClientRequest::Transfer { .. }
                        | ClientRequest::ForceTransfer { .. },
                    ..
                }
        );
        let is_waiting = |term| {
            let record = attachment::named::<FenceRecord>(self.node.committed(), FENCE_RECORD);
            matches!(record, Ok(Some(record)) if record.term == term && !record.is_clear())
        };
        let held = self.holders.held_by(ActivationGate::Fence);
        if !is_transfer || self.fence.transfer.is_some() || !held.is_some_and(is_waiting) {
            return input;
        }
        self.fence.transfer = Some(input);
        Input::Tick
    }
}
