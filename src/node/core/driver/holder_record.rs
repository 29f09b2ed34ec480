//! The driver's access to the *record of holders*. This is the replicated list of nodes that may
//! still hold resources that they set up as master, such as an address or a mount (R165).
//!
//! This module reads the record, and commits changes to it. It also handles `quorate
//! fence-confirm`, by which an operator confirms that a node holds nothing. The decisions are made
//! in [`quorate_protocol::holders`] and [`quorate_protocol::takeover`].
//!
//! The winner of an election first adds to the record each former master that has not cleaned up,
//! and commits the record under its own term. The code calls this *taking over*. Before it acts as
//! master, the winner may have to wait for these nodes or fence them. This precondition is the
//! *fence gate*.
//!
//! The record is normally committed along with cluster.yaml. If a master cannot commit a change, it
//! keeps a *local* version in memory, and uses that until its term ends or it begins to stop. The
//! table shows what `update_holder_record` does to each version:
//!
//! | case | committed record | local version |
//! |---|---|---|
//! | the commit succeeds | changed | discarded |
//! | cluster.yaml would exceed its size limit | unchanged | changed |
//! | the commit fails for another reason (returns the error) | possibly changed | unchanged |
//! | the term is over (returns `Ok`) | unchanged | discarded |
//!
//! Several queries ask in which term this node is master. They are built from four conditions:
//!
//! - *started*: the state machine has ordered the node to start, and not yet to stop
//!   (`Tenants::may_go_on`). A gate may still keep the node from acting.
//! - *suspended*: the node holds the lease, but maintenance has stopped all services.
//! - *blocked*: the fence gate is closed (`Tenants::held_by`). This implies *started*.
//! - *listed*: the record has this node as a holder in that term.
//!
//! | query | condition |
//! |---|---|
//! | `Core::leads` | started or suspended |
//! | `unblocked_term` | started or suspended, with the lease, and not blocked |
//! | `is_waiting_to_act` | suspended or blocked |
//! | `term_blocked_without_fence_hook` | blocked, on a node without a `fence` hook |
//! | `recorded_term` | started and listed |

use std::cell::Cell;
use std::time::Duration;

use log::Level;
use quorate_protocol::durable::Document;
use quorate_protocol::effects::Input;
use quorate_protocol::holders::{CleanupNeed, HolderRecord, HolderReports};
use quorate_protocol::status::{CurrentRole, Status};
use quorate_protocol::takeover::{FencePolicy, HolderNews, Takeover, TakeoverStep};
use quorate_protocol::types::{Moment, NodeId, Position, Term};
use quorate_protocol::undo::UndoState;
use quorate_storage::daemon_event::DaemonEvent;
use quorate_system::clock::{self, pause};
use quorate_system::logger::repeated;
use quorate_system::poll::Deadline;
use quorate_system::thread::lock;
use quorate_wire::codes::Code;
use quorate_wire::holder_record;
use quorate_wire::services::{SERVICE_RECORD, ServiceRecord};

use super::{Core, Driver, Notice, RecordUpdateError};
use crate::core::tenants::ActivationGate;

/// How long `confirm_fenced` waits for a newly elected master to commit its first update of the
/// record of holders.
const TAKE_OVER_WITHIN: Duration = Duration::from_secs(3);
const TAKE_OVER_PAUSE: Duration = Duration::from_millis(20);

/// The driver's state for the record of holders and for fencing.
#[derive(Default)]
pub(super) struct FenceState {
    /// The decoded committed record of holders, cached together with the position (term and
    /// version) of the cluster.yaml that it came from.
    decoded: Option<(Position, HolderRecord)>,
    /// This master's in-memory version of the record of holders. It is `Some` if a change to the
    /// record could not be committed. Only `update_holder_record` writes it. The value can outlast
    /// its term, so read it through `local_record`, which ignores an outdated version.
    local: Option<HolderRecord>,
    /// Whether this node has a `fence` hook. If so, after each election that it wins, the node
    /// first checks whether a former master must be fenced. Only then does it act as master.
    ///
    /// `add_gate` sets this flag, and nothing clears it.
    pub(super) has_gate: bool,
    /// The last term in which this node finished waiting for former masters to clean up or be
    /// fenced. `open_gate` sets it, and only `is_taking_over` reads it.
    pub(super) opened: Option<Term>,
    /// Whether the hooks set up resources that outlive the lease, and therefore need a cleanup.
    hooks_need_cleanup: bool,
    /// Whether the services set up resources that outlive the lease.
    services_need_cleanup: bool,
    /// This node's entry in the list of nodes that may hold a master's resources, as last announced
    /// by `Notice::HolderRecord`.
    announced: OwnEntry,
    /// What the state machine was last told about the nodes that may hold a master's resources. It
    /// is kept so that only changes are passed on.
    news: HolderNews,
}

/// This node's entry in the record of holders, the replicated list of nodes that may still hold a
/// master's resources.
#[derive(Clone, Copy, PartialEq, Eq, Default)]
struct OwnEntry {
    /// The term in which this node, as master, may have set up resources. `None` if the list of
    /// such nodes does not include this node.
    term: Option<Term>,
    /// The sequence number of the last `quorate fence-confirm` for this node. With that command, an
    /// operator confirms that the node holds no resources.
    confirmation: u64,
}

impl Driver {
    /// Returns the list of nodes that may still hold a master's resources. That is the committed
    /// list, unless this master could not commit its own version and keeps it in memory.
    pub fn holder_record(&self) -> HolderRecord {
        self.lock().holder_record().clone()
    }

    /// Returns the sequence number of the last committed `quorate fence-confirm` for this node, or
    /// zero if there is none. With that command, an operator confirms that the node holds no
    /// resources.
    ///
    /// Each confirmation has a greater number than all earlier ones. [`Notice::HolderRecord`]
    /// announces a change.
    pub fn fence_confirm_number(&self) -> u64 {
        self.lock().holder_record().confirmation(&self.name)
    }

    /// Like `fence_confirm_number`, but reads the latest cluster.yaml that this node has stored on
    /// disk, even if that is not yet known to be committed.
    pub(crate) fn stored_fence_confirm_number(&self) -> u64 {
        decode(&self.accepted()).confirmation(&self.name)
    }

    /// Sets whether the services set up resources that outlive the lease. If so, this node, when it
    /// is master, adds itself to the replicated list of nodes that may have to clean up.
    pub(crate) fn set_services_need_cleanup(&self, need_cleanup: bool) {
        self.set_need(need_cleanup, |state| &mut state.services_need_cleanup);
    }

    /// Sets whether the hooks set up resources that outlive the lease.
    pub(crate) fn set_hooks_need_cleanup(&self, need_cleanup: bool) {
        self.set_need(need_cleanup, |state| &mut state.hooks_need_cleanup);
    }

    /// Sets the flag that `field` selects, and notifies the subscribers if it has changed.
    fn set_need(&self, need_cleanup: bool, field: fn(&mut FenceState) -> &mut bool) {
        let mut core = self.lock();
        if std::mem::replace(field(&mut core.fence), need_cleanup) != need_cleanup {
            core.notify(Notice::HolderRecord);
        }
    }

    /// Returns this master's term, once the replicated record of holders lists this node for that
    /// term. The record tells later masters who may have to clean up. So until this returns `Some`,
    /// the master must not set up resources that outlive its lease, such as an address or a mount.
    ///
    /// If the record cannot be committed, the master's in-memory version of it counts instead.
    /// [`Notice::HolderRecord`] is sent when the result changes.
    pub(crate) fn recorded_term(&self) -> Option<Term> {
        let mut core = self.lock();
        let term = core.holder_record().holders.get(&self.name).copied()?;
        // Return the term only if this node is still its master and is not stopping.
        core.tenants.may_go_on(term).then_some(term)
    }

    /// Sends [`Notice::HolderRecord`] if this node's entry or confirmation in the record has
    /// changed.
    pub(crate) fn announce_holder_record(&self) {
        let mut core = self.lock();
        let record = core.holder_record();
        let own = OwnEntry {
            term: record.holders.get(&self.name).copied(),
            confirmation: record.confirmation(&self.name),
        };

        if core.fence.announced != own {
            core.fence.announced = own;
            core.notify(Notice::HolderRecord);
        }
    }

    /// Returns the term in which this node is elected but runs nothing, because maintenance has
    /// stopped all services (R77).
    pub(crate) fn suspended_term(&self) -> Option<Term> {
        self.lock().suspended_term()
    }

    /// Returns the term in which this node is master, or `None` if it is not master or still waits
    /// for a former master to clean up or be fenced.
    pub(crate) fn unblocked_term(&self) -> Option<Term> {
        let core = self.lock();
        let (term, _) = core.node.held_lease()?;
        let is_unblocked =
            core.leads(term) && core.tenants.held_by(ActivationGate::Fence).is_none();
        is_unblocked.then_some(term)
    }

    /// Returns the term in which this newly elected node waits for a former master to clean up.
    /// Returns `None` if the node has a `fence` hook, because the thread of that hook then handles
    /// the wait.
    pub(crate) fn term_blocked_without_fence_hook(&self) -> Option<Term> {
        let core = self.lock();
        if core.fence.has_gate { None } else { core.tenants.held_by(ActivationGate::Fence) }
    }

    /// Returns whether this node has won `term` but is not yet allowed to run services, because of
    /// maintenance or because it waits for a former master.
    pub fn is_waiting_to_act(&self, term: Term) -> bool {
        let core = self.lock();
        core.suspended_term() == Some(term)
            || core.tenants.held_by(ActivationGate::Fence) == Some(term)
    }

    /// Decides how this newly elected node deals with former masters next, such as by waiting for
    /// one or fencing it. Commits the decision to the list of nodes that may still hold a master's
    /// resources. Returns `None` if there is nothing left to decide, because `term` has ended or
    /// this node already acts as master.
    pub(crate) fn advance_takeover(
        &self,
        term: Term,
        takeover: &Takeover,
        hook: Option<&FencePolicy>,
    ) -> Result<Option<TakeoverStep>, RecordUpdateError> {
        // The closure cannot return a value, so it stores its decision in `step`. If the update is
        // retried, the closure runs again and overwrites that decision.
        let step = Cell::new(None);
        let outcome = self.update_holder_record(term, |record, reports| {
            if self.is_waiting_to_act(term) {
                step.set(Some(takeover.advance(record, reports, hook)));
            } else {
                step.set(None);
            }
        });

        // If this node has stopped waiting to act as master during the update, discard `step` and
        // any error. That happens if `term` has ended, or if the node has begun to act.
        if !self.is_waiting_to_act(term) {
            return Ok(None);
        }
        outcome?;
        Ok(step.take())
    }

    /// Requests that mastership be handed back to the former master `to`, because that node has
    /// failed to stop its services (R221).
    pub(crate) fn hand_back(&self, to: NodeId) {
        self.process(self.lock(), Input::HandBack { to });
    }

    /// Returns whether the hooks or services will set up resources in `term` that need a cleanup.
    /// If so, `HolderRecord::keep_up` adds this master to the record.
    ///
    /// Unlike in `take_holder_record_inputs`, a `fence` hook does not count here. A master with
    /// that hook has already added itself, in `advance_takeover`.
    pub(crate) fn cleanup_need(&self, term: Term) -> CleanupNeed {
        let core = self.lock();
        let is_needed = core.tenants.may_go_on(term) && core.fence.needs_cleanup();
        if is_needed { CleanupNeed::Some } else { CleanupNeed::None }
    }

    /// Returns the term of this master if it has stopped its programs, but has not yet told the
    /// cluster so. [`Self::record_end`] does that, by updating the replicated list of nodes that
    /// may hold resources. Until then, the master cannot give up the term (R169).
    pub(crate) fn unrecorded_end(&self) -> Option<Term> {
        self.lock().node.unrecorded_end(clock::now())
    }

    /// Records that this node has stopped acting as master in `term`, by committing a change to the
    /// list of nodes that may hold a master's resources. Only then may the state machine give up
    /// the term.
    pub fn record_end(&self, term: Term) -> Result<(), RecordUpdateError> {
        // `inherited_term` returns `None` if `term` is not the last term that this node won. There
        // is then nothing to record.
        let Some(inherited) = self.inherited_term(term) else { return Ok(()) };
        self.update_holder_record(term, |record, reports| record.end_term(reports, inherited))?;
        self.process(self.lock(), Input::EndRecorded { term });
        Ok(())
    }

    /// Returns the master for which this stopping node has to wait, because the master may still
    /// count on this node for its majority. The daemon exits only once this returns `None` (R168).
    pub(crate) fn awaited_master(&self) -> Option<NodeId> {
        self.lock().node.awaited_master(clock::now()).cloned()
    }

    /// Returns the cleanup states of the hooks and of the services, in that order.
    pub(crate) fn undo_states(&self) -> (UndoState, UndoState) {
        let undo = self.lock().undo;
        (undo.hooks.state, undo.services)
    }

    /// Returns the longest time that a program or service of this node may take to stop.
    pub(crate) fn longest_grace(&self) -> Duration {
        self.lock().tenants.longest_grace()
    }

    /// Raises an alarm that `node` may still hold resources that it set up in `term`.
    pub(crate) fn raise_not_undone(&self, node: &NodeId, term: Term) {
        self.process(self.lock(), Input::LeftBehind { node: node.clone(), term });
    }

    /// Returns whether this master has an uncommitted, in-memory version of the list of nodes that
    /// may hold resources.
    pub(crate) fn is_holder_record_local(&self) -> bool {
        self.lock().local_record().is_some()
    }

    /// Applies `change` to the record of holders (the list of nodes that may hold a master's
    /// resources), and commits the result. This node must have won the election in `term`.
    ///
    /// `change` may be called several times, each time with a fresh copy of the record. In some
    /// cases the result is kept only in memory; see the module documentation.
    pub(crate) fn update_holder_record(
        &self,
        term: Term,
        change: impl Fn(&mut HolderRecord, &HolderReports<'_>),
    ) -> Result<(), RecordUpdateError> {
        let _one_writer = lock(&self.holder_record_writer);

        // `changed` returns the record with `change` applied, or `None` if `term` has ended. It
        // starts from this master's in-memory record, `local`, if there is one. Otherwise it starts
        // from the committed record, `stored`.
        let local = self.lock().local_record().cloned();
        let changed = |stored: HolderRecord| {
            let status = self.status();
            if status.term != term {
                return None;
            }

            let mut record = local.clone().unwrap_or(stored);
            change(&mut record, &HolderReports::of(&status));
            Some(record)
        };

        let outcome = self.update_attachment(|present| {
            let stored = decode(present);
            let record = changed(stored.clone())?;
            if record == stored {
                // The record needs no change, but an earlier update of it may still be pending.
                // Returning `None` would let that update take effect. Return the unchanged document
                // instead, which `update_attachment` then commits after that update.
                return Some(Ok(present.clone()));
            }
            Some(holder_record::write(present, &record))
        });

        // If the changed record is too large to be committed, keep it in memory instead. Otherwise
        // no in-memory copy is needed.
        let in_memory = match outcome {
            Ok(()) => None,
            Err(error @ RecordUpdateError::TooLarge(_)) => {
                // Log the error only the first time, when there is no in-memory copy of the record
                // yet.
                if local.is_none() {
                    log::error!("the record of holders is kept only on this node: {error}");
                }
                changed(decode(&self.committed()))
            }
            Err(error) => return Err(error),
        };

        self.lock().fence.local = in_memory;
        Ok(())
    }

    /// Records an operator's confirmation that `node` holds no resources, so that it counts as
    /// fenced (R167).
    ///
    /// # Errors
    /// Returns a message for the operator if the confirmation was not recorded, or may not have
    /// been.
    pub(crate) fn confirm_fenced(&self, node: &NodeId, author: &str) -> Result<(), String> {
        let status = self.await_take_over()?;

        // The operator confirms that `node` holds no resources. Accept that only if it was in
        // doubt: `node` is a former master that has not cleaned up, or it reports that a service
        // failed to stop.
        let before = self.holder_record();
        if !before.may_confirm(&HolderReports::of(&status), node) && !self.has_failed_stop(node) {
            return Err(format!(
                "{node} does not have to be fenced and reports no failed stop, as far as {} \
                 knows: see quorate status",
                self.name
            ));
        }

        self.require_lease_for_confirmation()?;

        // Commit two changes to the list of nodes that may hold resources:
        //
        // 1. `take_over` updates the list for this term. On its first call in a term, it adds the
        //    former masters that the list has missed and that have not cleaned up. A master that is
        //    stopping skips this step.
        // 2. `confirm` removes `node`. If this came first, `take_over` could add `node` back.
        let leads = self.lock().leads(status.term);
        let outcome = self.update_holder_record(status.term, |record, reports| {
            if leads {
                record.take_over(reports);
            }
            record.confirm(reports, node);
        });
        outcome
            .map_err(|error| format!("the confirmation may not be recorded: {error}; try again"))?;

        // `Ok` does not prove that the confirmation was recorded: `update_holder_record` changes
        // nothing if this node's term has ended meanwhile. Each recorded confirmation increases a
        // counter for `node`, so check that counter.
        if self.holder_record().confirmation(node) <= before.confirmation(node) {
            return Err("mastership ended before this was recorded: try again".to_owned());
        }

        self.announce_holder_record();
        let message = format!("{node} counts as fenced: {author} confirmed it");
        self.report_event(DaemonEvent::new(Code::FenceWaived, message));
        Ok(())
    }

    /// Waits until this node, if it is newly elected, has recorded which former masters have not
    /// cleaned up. Returns the status after the wait.
    ///
    /// `quorate fence-confirm` removes a node from that record. It has to wait first, or the new
    /// master could add the node back right afterwards.
    fn await_take_over(&self) -> Result<Status, String> {
        let mut status = self.status();
        let deadline = Deadline::after(TAKE_OVER_WITHIN);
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
        Ok(status)
    }

    /// Fails unless this node holds the lease. Only the holder of the lease can commit a change,
    /// and it can do so even before it acts as master.
    fn require_lease_for_confirmation(&self) -> Result<(), String> {
        let lease_owner = self.lock().node.lease_owner(clock::now());
        match lease_owner {
            Some(master) if master == self.name => Ok(()),
            Some(master) => Err(format!("only the master can record this: run it on {master}")),
            None => Err("only a master can record this, and none acts or waits for `fence` \
                         now: see quorate status"
                .to_owned()),
        }
    }

    /// Returns whether `node` reports that it has failed to stop one of its services.
    ///
    /// The answer comes from the replicated record of services. Each node also tells its peers
    /// whether it has cleaned up, but that covers only what it ran as master. It would miss the
    /// `backup` steps of a service, which run on the other nodes.
    fn has_failed_stop(&self, node: &NodeId) -> bool {
        let record: ServiceRecord = self.record(SERVICE_RECORD).unwrap_or_default();
        let Some(entry) = record.nodes.get(node.as_str()) else { return false };
        entry.services.values().any(|service| service.has_failed_stop)
    }

    /// Returns whether this node has won `term`, but has not yet recorded which former masters
    /// still have to clean up.
    ///
    /// `quorate fence-confirm` removes a node from that record. It must wait while this is true, or
    /// the node could be added back.
    fn is_taking_over(&self, term: Term) -> bool {
        let mut core = self.lock();

        // `is_gated` says whether fencing still keeps this node from acting as master. That is so
        // if it has won the election, has a `fence` hook (`has_gate`), and has not yet finished
        // fencing in `term` (`opened`).
        let is_winner = core.status(clock::now()).current_role == CurrentRole::Winner;
        let is_gated = is_winner && core.fence.has_gate && core.fence.opened != Some(term);

        // A *caretaker* holds the lease only to keep monitoring running, and does not act as
        // master. It never records former masters, so there is no takeover to wait for.
        let is_caretaker = core.node.held_lease().is_some() && !core.leads(term);

        // This node sets `complete_until` to `term` when it has added to the record all former
        // masters that have not cleaned up. Until then, it is still taking over.
        is_gated && !is_caretaker && core.holder_record().complete_until != term
    }
}

/// Decodes the record of holders (the nodes that may still hold a master's resources) from
/// `document`.
///
/// A damaged record is logged and treated as empty. That does not disable fencing: a new master
/// with a `fence` hook then fences the last master that it has seen.
fn decode(document: &Document) -> HolderRecord {
    holder_record::read(document).unwrap_or_else(|why| {
        repeated(Level::Error, format!("the record of holders cannot be read: {why}"));
        HolderRecord::default()
    })
}

impl FenceState {
    fn needs_cleanup(&self) -> bool {
        self.hooks_need_cleanup || self.services_need_cleanup
    }
}

impl Core {
    /// Returns this master's in-memory record if there is one, and otherwise the committed record.
    pub(super) fn holder_record(&mut self) -> &HolderRecord {
        // Decode the committed record again only if the document has changed.
        let document = self.node.committed();
        if self.fence.decoded.as_ref().is_none_or(|(at, _)| *at != document.position) {
            self.fence.decoded = Some((document.position, decode(document)));
        }

        let committed = self.fence.decoded.as_ref().map(|(_, record)| record);
        self.local_record().or(committed).expect("the committed record was decoded above")
    }

    /// Returns this master's uncommitted version of the list of nodes that may hold resources, if
    /// it has one in memory. That version applies only in the term in which it was made, and only
    /// until the master begins to stop.
    fn local_record(&self) -> Option<&HolderRecord> {
        self.fence.local.as_ref().filter(|record| self.leads(record.term))
    }

    /// Returns the precondition `ActivationGate::Fence` if this newly elected node must wait for a
    /// former master to clean up. Despite the name, this also applies to a node without a `fence`
    /// hook (R220).
    pub(super) fn former_master_gate(&mut self, now: Moment) -> Option<ActivationGate> {
        let status = self.status(now);
        let must_wait = self.holder_record().holds_back(&HolderReports::of(&status));
        must_wait.then_some(ActivationGate::Fence)
    }

    /// Returns the inputs that tell the state machine how the list of nodes that may hold a
    /// master's resources has changed since the last call.
    pub(super) fn take_holder_record_inputs(&mut self) -> Vec<Input> {
        // `need` tells the state machine whether this node, as master, may set up resources that
        // need a cleanup. Assume so if its hooks or services say so, or if it has a `fence` hook
        // (`has_gate`).
        let is_needed = self.fence.has_gate || self.fence.needs_cleanup();
        let need = if is_needed { CleanupNeed::Some } else { CleanupNeed::None };
        let record = self.holder_record().clone();
        self.fence.news.take(&self.name, &record, &self.tenants, need)
    }

    /// Returns whether this node is the master of `term` and is not stopping. This includes a
    /// master that runs no services at present, as during maintenance.
    fn leads(&self, term: Term) -> bool {
        self.tenants.may_go_on(term) || self.suspended_term() == Some(term)
    }

    /// Returns the term in which this node holds the lease but runs nothing, because maintenance
    /// has stopped all services.
    fn suspended_term(&self) -> Option<Term> {
        let (term, _) = self.node.held_lease()?;
        let is_suspended = self.node.committed().config.is_suspended()
            && self.node.summary(clock::now()).current_role == CurrentRole::Winner;
        is_suspended.then_some(term)
    }
}
