//! Tracks whether this node and its peers have cleaned up after being master (R84).
//!
//! Cleaning up, called "undo" in the code, means running the `backup` hook and stopping the
//! services.

use crate::data::effects::{Alarm, EndCause};
use crate::data::message::PeerState;
use crate::data::types::{Moment, NodeId, Term};
use crate::data::undo::{ExitScope, ReleasedTerm, UndoReport, UndoState};
use crate::mutant::Rule;
use crate::state::node_state::NodeState;

impl NodeState {
    /// Returns whether this node has finished cleaning up after its last mastership.
    pub(crate) fn is_undone(&self) -> bool {
        self.undo.state == UndoState::Done || !self.keeps(Rule::UndoReported)
    }

    /// Returns the cleanup state for the peers.
    ///
    /// The next master keeps waiting for a node whose last report is `Failed` (R309). A cleanup that
    /// is unfinished when the daemon exits has failed, unless the machine shuts down and so finishes it.
    pub(crate) fn undo_report(&self) -> UndoReport {
        let state = match (self.departure.uncleaned_exit, self.undo.state.open_term()) {
            (Some(ExitScope::Daemon), Some(term)) => UndoState::Failed(term),
            (Some(ExitScope::Machine), Some(term)) => UndoState::Pending(term),
            (None, _) | (_, None) => self.undo.state,
        };
        UndoReport { state, ..self.undo }
    }

    /// Returns whether this node can neither clean up nor lead, because its disk has failed (R290).
    ///
    /// The cleanup may still succeed if that disk held only the daemon's state, so it gets its
    /// usual time. After that, it counts as failed even without a report. The report would come
    /// from the service runner, which the disk failure may have killed.
    pub(crate) fn is_defunct(&self, now: Moment) -> bool {
        let Some(failed_at) = self.disk_failed_at else { return false };
        // There is nothing left to clean up.
        if self.undo.state == UndoState::Done && !self.safety.activity.is_stopping() {
            return false;
        }

        // A cleanup that this node has interrupted has not had its usual time yet.
        if self.repeats_cleanup_until.is_some_and(|until| !now.has_surely_reached(until)) {
            return false;
        }

        let cleanup_time = self.stop_time.max(self.timing().stop());
        matches!(self.undo.state, UndoState::Failed(_))
            || now.waited_since(failed_at) >= cleanup_time.saturating_add(self.dead_after())
    }

    /// Records the cleanup state that this node's hooks report, and raises an alarm if the cleanup
    /// has failed.
    pub(crate) fn set_undo(&mut self, report: UndoReport, now: Moment) {
        self.undo = report;
        if let Some(term) = report.state.failed_term() {
            self.alarm(Alarm::NotUndone { node: self.me.clone(), term }, now);
        }
    }

    /// Returns whether peer `id` has a `fence` hook, so that it would fence this node before
    /// starting its services.
    pub(crate) fn is_fenced_by(&self, id: &NodeId) -> bool {
        self.peers.get(id).is_some_and(|peer| peer.presence.undo.has_fence)
    }

    /// Returns whether some former master other than `successor` is reachable and still cleaning
    /// up. If so, `successor` would have to wait for that cleanup after a handover (R222).
    pub(crate) fn hears_holder_beside(&self, successor: &NodeId, now: Moment) -> bool {
        let others = self.former_holders.iter().filter(|id| *id != successor);
        let reachable = others.filter_map(|id| self.peers.heard(id, now, self.dead_after()));
        // Do not wait for a peer that can never finish its cleanup because its disk has failed.
        let mut awaited = reachable.filter(|peer| !peer.presence.is_defunct);
        awaited.any(|peer| peer.presence.undo.state != UndoState::Done)
            && self.keeps(Rule::NoMoveBesideHolder)
    }

    /// Raises an alarm if peer `id` reports that it failed to clean up after being master.
    pub(crate) fn on_peer_undo(&mut self, id: &NodeId, presence: &PeerState, now: Moment) {
        if let Some(term) = presence.undo.state.failed_term() {
            self.alarm(Alarm::NotUndone { node: id.clone(), term }, now);
        }
    }

    /// Returns why the master of `term` has stopped, if this node knows.
    pub(crate) fn end_cause_of(&self, term: Term) -> Option<&EndCause> {
        self.end_cause.as_ref().filter(|(ended, _)| *ended == term).map(|(_, cause)| cause)
    }

    /// Records that `master` has released a term. Raises an alarm if it did so without cleaning up.
    pub(crate) fn record_release(
        &mut self,
        master: &NodeId,
        released: ReleasedTerm,
        cause: Option<&EndCause>,
        now: Moment,
    ) {
        if let Some(cause) = cause
            && self.end_cause.as_ref().is_none_or(|(term, _)| *term < released.term)
        {
            self.end_cause = Some((released.term, cause.clone()));
        }
        if !released.is_undone && !self.has_released(master, released.term) {
            self.alarm(Alarm::NotUndone { node: master.clone(), term: released.term }, now);
        }
        self.note_release(master, released);
    }
}
