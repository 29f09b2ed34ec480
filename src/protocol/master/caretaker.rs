//! The caretaker: a winner that holds the lease and never acts (N9).
//!
//! Where mastership moves by hand only, nobody may act after the loss of the master. Monitoring
//! still needs a lease and commits. So another voter wins a term in which it only replaces
//! attachments, and releases it as soon as a node may act: the last master, or one that an operator
//! names. Its heartbeats name the last master, and every voter keeps that name on disk, so that
//! neither votes nor restarts make a caretaker the incumbent.

use super::Master;
use crate::protocol::effects::{Event, StopReason};
use crate::protocol::node_state::NodeState;
use crate::protocol::transition::Transition;
use crate::protocol::types::{Moment, NodeId};

impl Master {
    /// Releases the term of a caretaker that has to end. It names no successor but the incumbent.
    pub(super) fn end_caretaking(
        &mut self,
        voter: &mut NodeState,
        now: Moment,
    ) -> Option<Transition> {
        let incumbent = voter.other_incumbent()?.clone();
        let (successor, reason) = if voter.withdrawn.is_some() {
            // It ends like any master that has withdrawn, without a release (R101).
            return None;
        } else if voter.is_leaving {
            (None, StopReason::Leaving)
        } else if voter.is_storage_failed() {
            (None, StopReason::StorageFailed)
        } else if self.is_asked_to_release || voter.is_summoned(now) {
            (None, StopReason::TransferAsked)
        } else if self.is_back(voter, &incumbent, now) {
            (Some(incumbent), StopReason::Failback)
        } else {
            return None;
        };
        voter.event(Event::HandoverBegun { to: successor.clone(), reason });
        Some(self.release(voter, successor, now))
    }

    /// Whether `incumbent` has this term's document, and could win with it.
    fn is_back(&self, voter: &NodeState, incumbent: &NodeId, now: Moment) -> bool {
        let position = voter.durable().accepted.position;
        let peer = voter.peers.heard(incumbent, now, voter.dead_after());
        self.is_settled()
            && peer.is_some_and(|it| {
                it.hears_us && it.presence.is_vote_ready && it.presence.position == position
            })
    }
}
