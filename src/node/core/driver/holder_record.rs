//! The record of holders (R165) in the daemon: reads it, commits changes, and takes an operator's
//! confirmation. The decisions are those of [`quorate_protocol::holders`] and
//! [`quorate_protocol::takeover`].

use std::cell::Cell;
use std::time::Duration;

use log::Level;
use quorate_config::wire::codes::Code;
use quorate_config::wire::holder_record;
use quorate_config::wire::services::{SERVICE_RECORD, ServiceRecord};
use quorate_protocol::durable::Document;
use quorate_protocol::effects::Input;
use quorate_protocol::holders::{CleanupNeed, HolderRecord, HolderReports};
use quorate_protocol::status::CurrentRole;
use quorate_protocol::takeover::{FencePolicy, HolderNews, Takeover, TakeoverStep};
use quorate_protocol::types::{Moment, NodeId, Position, Term};
use quorate_protocol::undo::UndoState;
use quorate_system::clock::{self, pause};
use quorate_system::poll::Deadline;
use quorate_system::thread::lock;

use super::{Core, Driver, Notice, RecordUpdateError};
use crate::core::lease_holders::ActivationGate;
use crate::events::DaemonEvent;
use crate::events::logger::repeated;

/// How long a confirmation waits for a winner to commit the record of its term.
const TAKE_OVER_WITHIN: Duration = Duration::from_secs(3);
const TAKE_OVER_PAUSE: Duration = Duration::from_millis(20);

/// What the core keeps for the record of holders and for fencing.
#[derive(Default)]
pub(super) struct FenceState {
    /// The committed record, and the position of its document.
    decoded: Option<(Position, HolderRecord)>,
    /// The record of this node's term while it cannot be committed.
    local: Option<HolderRecord>,
    /// Whether the `fence` hook can hold this node back.
    pub(super) has_gate: bool,
    /// The last term for which that gate was opened.
    pub(super) opened: Option<Term>,
    /// Whether the hooks, and the services, would set up something that outlives the lease.
    hooks_need_cleanup: bool,
    services_need_cleanup: bool,
    /// This node's entry and confirmation in the last `Notice::Holders`.
    announced: (Option<Term>, u64),
    news: HolderNews,
}

impl Driver {
    /// The committed record, or that of this master if it could not be committed.
    pub fn holder_record(&self) -> HolderRecord {
        self.lock().holder_record().clone()
    }

    /// The number of the last committed confirmation that this node holds nothing, or zero. Each is
    /// greater than all earlier ones. [`Notice::Holders`] announces a change.
    pub fn confirmation(&self) -> u64 {
        self.lock().holder_record().confirmation(&self.name)
    }

    /// The same by the latest document on this disk, which the committed one may lag behind.
    pub(crate) fn stored_confirmation(&self) -> u64 {
        decode(&self.accepted()).confirmation(&self.name)
    }

    /// Sets whether the services would set up something that outlives the lease. As master, this
    /// node then records itself as a holder.
    pub(crate) fn set_services_need_cleanup(&self, need_cleanup: bool) {
        self.set_need(need_cleanup, |state| &mut state.services_need_cleanup);
    }

    /// The same for the hooks.
    pub(crate) fn set_hooks_need_cleanup(&self, need_cleanup: bool) {
        self.set_need(need_cleanup, |state| &mut state.hooks_need_cleanup);
    }

    fn set_need(&self, need_cleanup: bool, field: fn(&mut FenceState) -> &mut bool) {
        let mut core = self.lock();
        if std::mem::replace(field(&mut core.fence), need_cleanup) != need_cleanup {
            core.notify(Notice::Holders);
        }
    }

    /// The term in which this master may set up something that outlives its lease, because the
    /// record names it, in memory if it cannot be committed. [`Notice::Holders`] announces a change.
    pub(crate) fn recorded_term(&self) -> Option<Term> {
        let mut core = self.lock();
        let term = core.holder_record().holders.get(&self.name).copied();
        term.filter(|term| core.holders.may_go_on(*term))
    }

    /// Sends [`Notice::Holders`] if the record says something new about this node.
    pub(crate) fn announce_holder_record(&self) {
        let mut core = self.lock();
        let record = core.holder_record();
        let own = (record.holders.get(&self.name).copied(), record.confirmation(&self.name));
        if std::mem::replace(&mut core.fence.announced, own) != own {
            core.notify(Notice::Holders);
        }
    }

    /// The term that this node leads without acting, because maintenance stops everything (R77).
    pub(crate) fn suspended_term(&self) -> Option<Term> {
        self.lock().suspended_term()
    }

    /// The term that this node leads, unless it waits for a former master.
    pub(crate) fn unblocked_term(&self) -> Option<Term> {
        let core = self.lock();
        let (term, _) = core.node.held_lease().filter(|(term, _)| core.leads(*term))?;
        core.holders.held_by(ActivationGate::Fence).is_none().then_some(term)
    }

    /// The term in which this node waits for a former master, if it has no thread for `fence`.
    pub(crate) fn term_held_without_fence(&self) -> Option<Term> {
        let core = self.lock();
        if core.fence.has_gate { None } else { core.holders.held_by(ActivationGate::Fence) }
    }

    /// Whether this node leads `term`, and nothing acts here yet.
    pub fn is_held(&self, term: Term) -> bool {
        let core = self.lock();
        [core.suspended_term(), core.holders.held_by(ActivationGate::Fence)].contains(&Some(term))
    }

    /// Commits what the winner of `term` has to, and returns its next step; none if it is not held
    /// back any more.
    pub(crate) fn advance_takeover(
        &self,
        term: Term,
        takeover: &Takeover,
        hook: Option<&FencePolicy>,
    ) -> Result<Option<TakeoverStep>, RecordUpdateError> {
        let step = Cell::new(None);
        let outcome = self.update_holder_record(term, |record, reports| {
            step.set(self.is_held(term).then(|| takeover.advance(record, reports, hook)));
        });
        if self.is_held(term) { outcome.map(|()| step.take()) } else { Ok(None) }
    }

    /// Asks for a handover to the holder `to`, whose stop has failed (R221).
    pub(crate) fn hand_back(&self, to: NodeId) {
        self.take(self.lock(), Input::HandBack { to });
    }

    /// Whether hooks or services are going to set something up in `term`.
    pub(crate) fn cleanup_need(&self, term: Term) -> CleanupNeed {
        let core = self.lock();
        let is_needed = core.holders.may_go_on(term) && core.fence.needs_cleanup();
        if is_needed { CleanupNeed::Some } else { CleanupNeed::None }
    }

    /// The term whose release waits for [`Self::record_end`] (R169).
    pub(crate) fn unrecorded_end(&self) -> Option<Term> {
        self.lock().node.unrecorded_end(clock::now())
    }

    /// Commits the end of `term`, and lets the node release it.
    pub fn record_end(&self, term: Term) -> Result<(), RecordUpdateError> {
        let Some(inherited) = self.inherited_term(term) else { return Ok(()) };
        self.update_holder_record(term, |record, reports| record.end_term(reports, inherited))?;
        self.take(self.lock(), Input::EndRecorded { term });
        Ok(())
    }

    /// The master for which this node delays its exit (R168).
    pub(crate) fn awaited_master(&self) -> Option<NodeId> {
        self.lock().node.awaited_master(clock::now()).cloned()
    }

    /// What the hooks, and what the services, report about their cleanup.
    pub(crate) fn undo_states(&self) -> (UndoState, UndoState) {
        let (hooks, services) = self.lock().undo;
        (hooks.state, services)
    }

    /// The longest time that a program or service of this node may take to stop.
    pub(crate) fn longest_grace(&self) -> Duration {
        self.lock().holders.longest_grace()
    }

    /// Raises the alarm that `node` may still hold something of `term`.
    pub(crate) fn raise_not_undone(&self, node: &NodeId, term: Term) {
        self.take(self.lock(), Input::LeftBehind { node: node.clone(), term });
    }

    /// Whether this master's record still has to be committed.
    pub(crate) fn is_holder_record_local(&self) -> bool {
        self.lock().local_record().is_some()
    }

    /// Commits what `change` makes of the record, as the winner of `term`. The record stays in
    /// memory while a voter runs a release that would not keep it, and if the document has no room.
    pub(crate) fn update_holder_record(
        &self,
        term: Term,
        change: impl Fn(&mut HolderRecord, &HolderReports<'_>),
    ) -> Result<(), RecordUpdateError> {
        let _one_writer = lock(&self.fence_writer);
        let local = self.lock().local_record().cloned();
        let changed = |stored: HolderRecord| {
            let status = Some(self.status()).filter(|status| status.term == term)?;
            let mut record = local.clone().unwrap_or(stored);
            change(&mut record, &HolderReports::of(&status));
            Some(record)
        };
        let stored = decode(&self.committed());
        let is_kept = self.voters_keep_records() || stored != HolderRecord::default();
        let outcome = is_kept.then(|| {
            self.update_attachment(|present| {
                let stored = decode(present);
                let record = changed(stored.clone())?;
                let is_same = record == stored;
                Some(if is_same {
                    Ok(present.clone())
                } else {
                    holder_record::write(present, &record)
                })
            })
        });
        let local = match outcome {
            Some(Ok(())) => None,
            Some(Err(error @ RecordUpdateError::TooLarge(_))) => {
                if local.is_none() {
                    log::error!("the record of holders is kept only on this node: {error}");
                }
                changed(stored)
            }
            Some(Err(error)) => return Err(error),
            None => changed(stored),
        };
        self.lock().fence.local = local;
        Ok(())
    }

    /// An operator confirms that `node` holds nothing (R167).
    ///
    /// # Errors
    /// Why nothing was changed, or may not have been, for people.
    pub(crate) fn confirm_fenced(&self, node: &NodeId, author: &str) -> Result<(), String> {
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
        let before = self.holder_record();
        if !before.may_confirm(&HolderReports::of(&status), node) && !self.has_failed_stop(node) {
            return Err(format!(
                "{node} does not have to be fenced and reports no failed stop, as far as {} \
                 knows: see quorate status",
                self.name
            ));
        }
        let lease_holder = self.lock().node.lease_holder(clock::now());
        match lease_holder {
            Some(master) if master == self.name => {}
            Some(master) => {
                return Err(format!("only the master can record this: run it on {master}"));
            }
            None => {
                return Err("only a master can record this, and none acts or waits for `fence` \
                            now: see quorate status"
                    .to_owned());
            }
        }
        let leads = self.lock().leads(status.term);
        let outcome = self.update_holder_record(status.term, |record, reports| {
            if leads {
                record.take_over(reports);
            }
            record.confirm(reports, node);
        });
        outcome
            .map_err(|error| format!("the confirmation may not be recorded: {error}; try again"))?;
        if self.holder_record().confirmation(node) <= before.confirmation(node) {
            return Err("mastership ended before this was recorded: try again".to_owned());
        }
        self.announce_holder_record();
        let message = format!("{node} counts as fenced: {author} confirmed it");
        self.report_event(DaemonEvent::new(Code::FenceWaived, message));
        Ok(())
    }

    /// Whether a service of `node` reports a failed `stop`. One of its `backup` steps belongs to no
    /// mastership, so a master does not report that to its peers.
    fn has_failed_stop(&self, node: &NodeId) -> bool {
        let record: ServiceRecord = self.record(SERVICE_RECORD).unwrap_or_default();
        let services = record.nodes.get(node.as_str()).map(|it| it.services.values());
        services.into_iter().flatten().any(|service| service.has_failed_stop)
    }

    /// Whether this node has won `term`, and has yet to derive its record from the earlier one.
    /// That may add a node again which was removed from the earlier record.
    fn is_taking_over(&self, term: Term) -> bool {
        let mut core = self.lock();
        let is_winner = core.status(clock::now()).current_role == CurrentRole::Winner;
        let is_gated = is_winner && core.fence.has_gate && core.fence.opened != Some(term);
        let is_caretaker = core.node.held_lease().is_some() && !core.leads(term);
        is_gated && !is_caretaker && core.holder_record().complete_until != term
    }

    /// Whether `master` has taken the record over in `term`, and has no node left to fence.
    pub(crate) fn has_fenced_all(&self, master: &NodeId, term: Term) -> bool {
        let record = self.holder_record();
        record.complete_until == term && record.may_act(master)
    }
}

/// A record that cannot be read counts as empty. A winner with a `fence` hook then fences the last
/// master that it saw.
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
    pub(super) fn holder_record(&mut self) -> &HolderRecord {
        let document = self.node.committed();
        if self.fence.decoded.as_ref().is_none_or(|(at, _)| *at != document.position) {
            self.fence.decoded = Some((document.position, decode(document)));
        }
        let committed = self.fence.decoded.as_ref().map(|(_, record)| record);
        self.local_record().or(committed).expect("the committed record was decoded above")
    }

    fn local_record(&self) -> Option<&HolderRecord> {
        self.fence.local.as_ref().filter(|record| self.leads(record.term))
    }

    /// The gate that a winner without a `fence` hook has to wait behind, if any (R220).
    pub(super) fn holder_gate(&mut self, now: Moment) -> Option<ActivationGate> {
        let status = self.status(now);
        let is_held = self.holder_record().holds_back(&HolderReports::of(&status));
        is_held.then_some(ActivationGate::Fence)
    }

    /// What has changed for the node.
    pub(super) fn holder_news(&mut self) -> Vec<Input> {
        let is_needed = self.fence.has_gate || self.fence.needs_cleanup();
        let need = if is_needed { CleanupNeed::Some } else { CleanupNeed::None };
        let record = self.holder_record().clone();
        self.fence.news.take(&self.name, &record, &self.holders, need)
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
}
