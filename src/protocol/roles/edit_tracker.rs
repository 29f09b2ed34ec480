//! The edits requested from a master: the pending one, and the outcome of earlier ones.
//!
//! An edit is judged once, even if its message arrives twice (R43).

use alloc::collections::VecDeque;

use crate::data::edit::{EditOutcome, EditReply};
use crate::data::effects::ClientReply;
use crate::data::message::Message;
use crate::data::types::{NodeId, Nonce, RequestId};
use crate::state::node_state::NodeState;

/// The number of outcomes kept for other nodes. Each node waits for one edit at a time.
const DECIDED_MAX: usize = 64;

/// Where an edit was requested.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) enum EditOrigin {
    /// By a local client.
    Client(RequestId),
    /// By a client of another node, which forwarded the edit.
    Peer(NodeId, Nonce),
}

/// The edits requested from a master in its term.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct EditTracker {
    pending: Option<EditOrigin>,
    decided: VecDeque<(EditOrigin, EditOutcome)>,
}

impl EditTracker {
    /// The edit of this client or node is pending from now on.
    pub(crate) fn open(&mut self, asker: EditOrigin) {
        self.pending = Some(asker);
    }

    pub(crate) fn is_pending(&self, asker: &EditOrigin) -> bool {
        self.pending.as_ref() == Some(asker)
    }

    /// The outcome of an edit that was already decided.
    pub(crate) fn recall(&self, asker: &EditOrigin) -> Option<EditOutcome> {
        self.decided.iter().find(|(known, _)| known == asker).map(|(_, outcome)| outcome.clone())
    }

    /// Reports the outcome of the pending edit. Returns whether there was one.
    pub(crate) fn close(&mut self, voter: &mut NodeState, outcome: EditOutcome) -> bool {
        let Some(asker) = self.pending.take() else { return false };
        self.decide(voter, asker, outcome);
        true
    }

    /// Reports and remembers the outcome of an edit.
    pub(crate) fn decide(
        &mut self,
        voter: &mut NodeState,
        asker: EditOrigin,
        outcome: EditOutcome,
    ) {
        reply(voter, &asker, outcome.clone());
        if let EditOrigin::Peer(..) = asker {
            self.decided.truncate(DECIDED_MAX - 1);
            self.decided.push_front((asker, outcome));
        }
    }
}

/// Reports the outcome of an edit.
pub(crate) fn reply(voter: &mut NodeState, asker: &EditOrigin, outcome: EditOutcome) {
    match asker {
        EditOrigin::Client(request) => {
            voter.effects.answers.push((*request, ClientReply::Edited(outcome)));
        }
        EditOrigin::Peer(id, nonce) => {
            let reply = EditReply { nonce: *nonce, outcome };
            voter.send(id, Message::EditReply(reply));
        }
    }
}
