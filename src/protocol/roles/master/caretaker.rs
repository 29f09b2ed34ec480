//! The end of a term as *caretaker*. A caretaker is an election winner that holds the lease but
//! runs no services (N9).
//!
//! If only operators may move mastership, no other node may run the services when the master is
//! lost. Monitoring, however, still needs a node that holds the lease and commits the monitoring
//! data. Another voter is therefore elected as caretaker. All it does is update the attachment,
//! which is the data that is replicated along with cluster.yaml.
//!
//! The caretaker releases its term as soon as the lost master (the *incumbent*) is back, or an
//! operator names a new master. The caretaker's heartbeats name the incumbent, and every voter
//! stores that name on disk. So even after further elections or restarts, no voter mistakes a
//! caretaker for the incumbent.

use super::Master;
use crate::data::effects::{Event, StopReason};
use crate::data::types::{Moment, NodeId};
use crate::roles::transition::Transition;
use crate::state::node_state::NodeState;

impl Master {
    /// Releases the term if this node is a caretaker and has to give up that role. A caretaker
    /// holds the lease in place of a lost master (the *incumbent*), but runs no services.
    ///
    /// If the incumbent is back, the release names it as successor. Otherwise the release names no
    /// successor.
    pub(super) fn end_caretaking(
        &mut self,
        state: &mut NodeState,
        now: Moment,
    ) -> Option<Transition> {
        let incumbent = state.other_incumbent()?.clone();
        if state.safety.withdrawn.is_some() {
            // This node has withdrawn from the cluster. Such a node lets its lease expire instead
            // of releasing its term, even if it is only a monitoring caretaker (R101).
            return None;
        }

        let reason = if state.is_leaving {
            StopReason::Leaving
        } else if state.is_storage_failed() {
            StopReason::StorageFailed
        } else if self.is_asked_to_release || state.is_asked_to_stand(now) {
            StopReason::TransferAsked
        } else if self.is_incumbent_back(state, &incumbent, now) {
            StopReason::Failback
        } else {
            return None;
        };

        let successor = if reason == StopReason::Failback { Some(incumbent) } else { None };
        state.end_cause = Some((self.term, reason.clone().into()));
        state.event(Event::HandoverBegun { to: successor.clone(), reason });
        Some(self.release(state, successor, now))
    }

    /// Whether `incumbent`, the last master that was allowed to run services, is reachable again
    /// and could win an election. To win, it must have this term's version of the configuration.
    fn is_incumbent_back(&self, state: &NodeState, incumbent: &NodeId, now: Moment) -> bool {
        let position = state.durable().accepted.position;
        let Some(peer) = state.peers.heard(incumbent, now, state.dead_after()) else {
            return false;
        };

        self.is_settled()
            && peer.hears_us
            && peer.presence.is_vote_ready
            && peer.presence.position == position
    }
}
