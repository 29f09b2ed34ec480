//! The record of who has to be fenced (R95), and the operator's ways to remove a node from it.

use std::collections::BTreeMap;

use super::{Core, Driver, RecordUpdateError};
use crate::daemon::core::lease_holders::ActivationGate;
use crate::daemon::events::{DaemonEvent, Severity};
use crate::protocol::effects::{ClientRequest, Input};
use crate::protocol::message::Message;
use crate::protocol::status::PeerStatus;
use crate::protocol::types::{NodeId, Term};
use crate::protocol::undo::UndoState;
use crate::system::thread::lock;
use crate::wire::fence_record::{FENCE_RECORD, FenceRecord};
use crate::wire::hello::FeatureLevel;
use crate::wire::{attachment, codes};

/// What the core keeps for fencing.
#[derive(Default)]
pub(super) struct FenceState {
    /// The record of this node's term while it cannot be committed.
    local: Option<FenceRecord>,
    /// An operator's transfer, which waits until its effect on the record is committed.
    transfer: Option<Input>,
}

impl Driver {
    /// The committed record, or that of this master if it could not be committed.
    pub fn fence_record(&self) -> Option<FenceRecord> {
        let local = self.lock().local_fence_record();
        local.or_else(|| self.record(FENCE_RECORD))
    }

    /// Whether this master's record still has to be committed.
    pub fn is_fence_record_local(&self) -> bool {
        self.lock().local_fence_record().is_some()
    }

    /// Commits what `change` makes of the record, as master of `term`. The record stays in memory
    /// while a voter runs a release that would not keep it, and if the document has no room.
    ///
    /// # Errors
    /// As [`Self::update_record`].
    pub fn update_fence_record(
        &self,
        term: Term,
        change: impl Fn(Option<FenceRecord>) -> FenceRecord,
    ) -> Result<(), RecordUpdateError> {
        let _one_writer = lock(&self.fence_writer);
        let local = self.lock().local_fence_record();
        // A voter that is away may be the one to fence, so only a known release prevents this.
        let is_supported = self.voters_level().is_none_or(|level| level >= FeatureLevel::RECORDS);
        let outcome =
            (is_supported || self.record::<FenceRecord>(FENCE_RECORD).is_some()).then(|| {
                self.update_record(FENCE_RECORD, |stored| {
                    let is_master = self.lock().holders.may_go_on(term);
                    is_master.then(|| change(local.clone().or(stored)))
                })
            });
        let local = match outcome {
            Some(Ok(())) => None,
            Some(Err(error @ RecordUpdateError::TooLarge(_))) => {
                if local.is_none() {
                    log::error!("only this node knows who has to be fenced: {error}");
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
        followers.map(|peer| (peer.id, peer.undo.unwrap_or(UndoState::Done))).collect()
    }

    /// An operator confirms that `node` holds nothing.
    ///
    /// # Errors
    /// Why nothing was changed, or may not have been, for people.
    pub fn confirm_fenced(&self, node: &NodeId, author: &str) -> Result<(), String> {
        let status = self.status();
        if !self.fence_record().is_some_and(|record| record.unfenced().any(|one| one == node)) {
            return Err(format!(
                "{node} does not have to be fenced, as far as {} knows: see quorate status",
                self.name
            ));
        }
        if !self.lock().holders.may_go_on(status.term) {
            let master = status.master.filter(|master| master.id != self.name);
            return Err(match master {
                Some(master) => format!("only the master can record this: run it on {}", master.id),
                None => "only a master can record this, and none acts or waits for `fence` now: \
                         see quorate status"
                    .to_owned(),
            });
        }
        let without = |record: Option<FenceRecord>| {
            let mut record = record.unwrap_or_default();
            record.clear(|one| one == node);
            record
        };
        self.update_fence_record(status.term, without)
            .map_err(|error| format!("the confirmation may not be recorded: {error}; try again"))?;
        if self.fence_record().is_some_and(|record| record.unfenced().any(|one| one == node)) {
            return Err("mastership ended before this was recorded: try again".to_owned());
        }
        self.report_fence_waived(&format!("{node} counts as fenced: {author} confirmed it"));
        Ok(())
    }

    pub fn report_fence_waived(&self, message: &str) {
        let (code, message) = (codes::FENCE_WAIVED, message.to_owned());
        self.report_event(DaemonEvent { code, severity: Severity::Warning, reason: None, message });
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

impl Core {
    fn local_fence_record(&self) -> Option<FenceRecord> {
        self.fence.local.clone().filter(|record| self.holders.may_go_on(record.term))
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
