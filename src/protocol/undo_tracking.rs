//! What a node does with reports on undoing, its own and those of its peers (R84).

use alloc::vec::Vec;

use crate::protocol::effects::Alarm;
use crate::protocol::mutant::Rule;
use crate::protocol::node_state::NodeState;
use crate::protocol::types::{Moment, NodeId};
use crate::protocol::undo::{ReleasedTerm, UndoReport, UndoState};

impl NodeState {
    /// Whether this node holds nothing of an earlier mastership.
    pub(crate) fn is_undone(&self) -> bool {
        self.undo.state == UndoState::Done || !self.keeps(Rule::UndoReported)
    }

    /// The hooks of this node report their state.
    pub(crate) fn set_undo(&mut self, report: UndoReport, now: Moment) {
        self.undo = report;
        self.hear_undo(&self.me.clone(), Some(report), now);
    }

    /// Whether `id` would fence this node before it acts.
    pub(crate) fn is_fenced_by(&self, id: &NodeId) -> bool {
        self.peers.get(id).and_then(|peer| peer.presence.undo).is_some_and(|it| it.has_fence)
    }

    /// The nodes that could not undo a term, as far as this node knows. One that has gone silent
    /// since counts until it is back, unless a `fence` hook deals with it.
    pub(crate) fn not_undone(&self, now: Moment) -> Vec<NodeId> {
        let has_failed = |report: UndoReport| report.state.failed_term().is_some();
        let is_left = |id: &NodeId| match self.peers.heard(id, now, self.dead_after()) {
            Some(peer) => peer.presence.undo.is_some_and(has_failed),
            None => {
                let last = self.peers.get(id).and_then(|peer| peer.presence.undo);
                let is_unclean = self.releases.get(id).is_some_and(|it| !it.is_undone);
                let was_left = last.is_some_and(|it| it.state != UndoState::Done);
                is_unclean && was_left && !self.undo.has_fence
            }
        };
        let own = has_failed(self.undo).then(|| self.me.clone());
        own.into_iter().chain(self.peer_names().into_iter().filter(is_left)).collect()
    }

    /// Raises an alarm while `id` reports that it could not undo a term.
    pub(crate) fn hear_undo(&mut self, id: &NodeId, report: Option<UndoReport>, now: Moment) {
        if let Some(term) = report.and_then(|report| report.state.failed_term()) {
            self.alarm(Alarm::NotUndone { node: id.clone(), term }, now);
        }
    }

    /// Processes a release by `holder`, with an alarm if the term is not undone.
    pub(crate) fn hear_release(&mut self, holder: &NodeId, released: ReleasedTerm, now: Moment) {
        if !released.is_undone && !self.has_released(holder, released.term) {
            self.alarm(Alarm::NotUndone { node: holder.clone(), term: released.term }, now);
        }
        self.note_release(holder, released);
    }
}
