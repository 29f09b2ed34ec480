//! What a node does with reports on undoing, its own and those of its peers (R84).

use crate::data::effects::Alarm;
use crate::data::message::PeerState;
use crate::data::types::{Moment, NodeId};
use crate::data::undo::{ReleasedTerm, UndoReport, UndoState};
use crate::mutant::Rule;
use crate::state::node_state::NodeState;

impl NodeState {
    /// Whether this node holds nothing of an earlier mastership.
    pub(crate) fn is_undone(&self) -> bool {
        self.undo.state == UndoState::Done || !self.keeps(Rule::UndoReported)
    }

    /// Whether this node can neither clean up nor lead, because its disk has failed (R290). The disk
    /// may hold nothing but the state, so a cleanup gets its usual time. It gets no more, because a
    /// service runner that has died with the disk never reports a failure.
    pub(crate) fn is_defunct(&self, now: Moment) -> bool {
        let Some(failed_at) = self.disk_failed_at else { return false };
        if self.undo.state == UndoState::Done && !self.activity.is_stopping() {
            return false;
        }
        let cleanup_time = self.stop_time.max(self.timing().stop());
        matches!(self.undo.state, UndoState::Failed(_))
            || now.waited_since(failed_at) >= cleanup_time.saturating_add(self.dead_after())
    }

    /// The hooks of this node report their state.
    pub(crate) fn set_undo(&mut self, report: UndoReport, now: Moment) {
        self.undo = report;
        if let Some(term) = report.state.failed_term() {
            self.alarm(Alarm::NotUndone { node: self.me.clone(), term }, now);
        }
    }

    /// Whether `id` would fence this node before it acts.
    pub(crate) fn is_fenced_by(&self, id: &NodeId) -> bool {
        self.peers.get(id).and_then(|peer| peer.presence.undo).is_some_and(|it| it.has_fence)
    }

    /// Whether `successor` would have to wait for a former holder that this node hears (R222).
    pub(crate) fn hears_holder_beside(&self, successor: &NodeId, now: Moment) -> bool {
        let others = self.former_holders.iter().filter(|id| *id != successor);
        let heard = others.filter_map(|id| self.peers.heard(id, now, self.dead_after()));
        let mut awaited = heard.filter(|peer| !peer.presence.is_defunct);
        awaited.any(|peer| peer.presence.undo.is_some_and(|it| it.state != UndoState::Done))
            && self.keeps(Rule::NoMoveBesideHolder)
    }

    /// Raises an alarm while `id` reports that it could not undo a term.
    pub(crate) fn on_peer_undo(&mut self, id: &NodeId, presence: &PeerState, now: Moment) {
        if let Some(term) = presence.undo.and_then(|report| report.state.failed_term()) {
            self.alarm(Alarm::NotUndone { node: id.clone(), term }, now);
        }
    }

    /// Processes a release by `holder`, with an alarm if the term is not undone.
    pub(crate) fn record_release(&mut self, holder: &NodeId, released: ReleasedTerm, now: Moment) {
        if !released.is_undone && !self.has_released(holder, released.term) {
            self.alarm(Alarm::NotUndone { node: holder.clone(), term: released.term }, now);
        }
        self.note_release(holder, released);
    }
}
