//! The last heartbeat which showed that this node has all that the master has committed (M13).

use super::{Core, Driver};
use crate::protocol::effects::Input;
use crate::protocol::message::Message;
use crate::protocol::types::{Moment, NodeId, Position, Term};
use crate::system::thread::lock;

/// What a heartbeat says about commits.
#[derive(Clone, Debug)]
pub struct HeardCommit {
    pub master: NodeId,
    /// When it arrived.
    pub at: Moment,
    /// Whether the master acted as such.
    pub is_acting: bool,
    term: Term,
    committed: Position,
}

impl HeardCommit {
    pub(super) fn of(input: &Input, at: Moment) -> Option<Self> {
        let Input::Received { from, message: Message::Heartbeat(beat) } = input else {
            return None;
        };
        let (is_acting, term, committed) = (beat.is_acting, beat.term, beat.committed);
        Some(Self { master: from.clone(), at, is_acting, term, committed })
    }
}

impl Driver {
    /// The last heartbeat that confirmed the committed document. Does not take the driver's lock.
    pub fn last_confirmation(&self) -> Option<HeardCommit> {
        lock(&self.confirmation).clone()
    }

    /// After the node has taken the heartbeat. A winner that has committed nothing in its own term
    /// may not know all that its predecessors have committed (R19).
    pub(super) fn note_confirmation(&self, core: &Core, heard: Option<HeardCommit>) {
        if let Some(heard) = heard
            && heard.term >= core.node.durable().term
            && heard.committed.term == heard.term
            && heard.committed <= core.node.committed().position
        {
            *lock(&self.confirmation) = Some(heard);
        }
    }
}
