//! Tracks the edits of cluster.yaml that a master has received: the pending edit, and the outcomes
//! of earlier edits.
//!
//! The stored outcomes ensure that an edit is processed only once, even if its message arrives
//! twice (R43).

use alloc::collections::VecDeque;

use crate::data::edit::{EditOutcome, EditReply};
use crate::data::effects::ClientReply;
use crate::data::message::Message;
use crate::data::types::{NodeId, Nonce, RequestId};
use crate::state::node_state::NodeState;

/// The maximum number of stored outcomes of forwarded edits. A small number suffices, because each
/// node waits for only one edit at a time.
const DECIDED_MAX: usize = 64;

/// Where an edit was requested.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) enum EditOrigin {
    /// A local client requested the edit.
    Client(RequestId),
    /// A client of another node requested the edit, and that node forwarded it.
    Peer(NodeId, Nonce),
}

/// The edits that a master has received in its term.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct EditTracker {
    /// The requester of the edit that is being replicated, if there is one.
    pending: Option<EditOrigin>,
    /// The outcomes of forwarded edits, newest first.
    decided: VecDeque<(EditOrigin, EditOutcome)>,
}

impl EditTracker {
    /// Marks the edit from `asker` as pending.
    pub(crate) fn open(&mut self, asker: EditOrigin) {
        self.pending = Some(asker);
    }

    pub(crate) fn is_pending(&self, asker: &EditOrigin) -> bool {
        self.pending.as_ref() == Some(asker)
    }

    /// Returns the outcome of the edit from `asker`, if it has already been decided.
    pub(crate) fn recall(&self, asker: &EditOrigin) -> Option<EditOutcome> {
        self.decided.iter().find(|(origin, _)| origin == asker).map(|(_, outcome)| outcome.clone())
    }

    /// Sends `outcome` to the requester of the pending edit. Returns whether an edit was pending.
    pub(crate) fn close(&mut self, state: &mut NodeState, outcome: EditOutcome) -> bool {
        let Some(asker) = self.pending.take() else { return false };
        self.decide(state, asker, outcome);
        true
    }

    /// Sends the outcome of an edit to its requester. Also stores the outcome if a peer forwarded
    /// the edit, because the peer's message may arrive again.
    pub(crate) fn decide(
        &mut self,
        state: &mut NodeState,
        asker: EditOrigin,
        outcome: EditOutcome,
    ) {
        reply(state, &asker, outcome.clone());

        if let EditOrigin::Peer(..) = asker {
            self.decided.truncate(DECIDED_MAX - 1);
            self.decided.push_front((asker, outcome));
        }
    }
}

/// Sends the outcome of an edit to the local client or the peer that requested it.
pub(crate) fn reply(state: &mut NodeState, asker: &EditOrigin, outcome: EditOutcome) {
    match asker {
        EditOrigin::Client(request) => {
            state.effects.answers.push((*request, ClientReply::Edited(outcome)));
        }
        EditOrigin::Peer(id, nonce) => {
            let reply = EditReply { nonce: *nonce, outcome };
            state.send(id, Message::EditReply(reply));
        }
    }
}
