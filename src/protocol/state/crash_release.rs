//! Releases the term of a master whose daemon has crashed, so that the other nodes need not wait
//! for its lease to expire (R79). The restarted daemon on the same node sends the release.
//!
//! That daemon first verifies that no process of the term is alive (R80). The release needs no disk
//! write, because the node can never be master in that term again: its term and its own vote are
//! already on disk, and no node runs for election twice in one term.
//!
//! The node still does not vote during the usual quiet period after its start. Its disk may have
//! been rolled back, in which case it may have forgotten a promise that is still running.

use crate::data::effects::Event;
use crate::data::message::{Message, Release};
use crate::data::types::{Moment, NodeId, Term};
use crate::mutant::Rule;
use crate::state::node_state::NodeState;

impl NodeState {
    /// Releases `term`, in which a crashed daemon on this node was master. The caller has verified
    /// that none of that daemon's processes is alive.
    pub(crate) fn release_crashed(&mut self, term: Term, now: Moment) {
        // Only the current term can be released, and only if this node ran for election in it.
        let is_current_term = term == self.term() || !self.keeps(Rule::CrashReleaseOfLastTerm);
        let has_voted_for_itself = self.durable().vote.as_ref() == Some(&self.me);
        if !is_current_term || !has_voted_for_itself {
            return;
        }

        // Release the crashed daemon's term only once, and only during the quiet period after
        // startup, in which this node takes no part in elections. A later release would be useless,
        // because all promises to the crashed daemon have expired by then. It would also be risky:
        // this daemon may have run for election itself, and could release its own term by mistake.
        let is_already_released = self.safety.crashed_in.is_some();
        if self.quiet_left(now).is_none() || is_already_released {
            return;
        }

        let term = self.term();
        self.safety.crashed_in = Some(term);
        self.event(Event::StopConfirmed { term });
        for to in self.peer_names() {
            self.send_state_to(&to, now);
        }
    }

    /// Sends this node's state to `to`. If this daemon has released the term of an earlier daemon
    /// that crashed, it then sends that release too.
    ///
    /// The order matters. The release starts an election, in which `to` might wait for this node to
    /// run first. The state tells `to` in advance that this node cannot run yet.
    pub(crate) fn send_state_to(&mut self, to: &NodeId, now: Moment) {
        let presence = self.presence_for(to, now);
        self.send(to, Message::Beat(presence));

        if let Some(term) = self.safety.crashed_in
            && term == self.term()
        {
            let release = Release {
                term,
                successor: None,
                is_undone: self.is_undone(),
                is_forced: false,
                cause: None,
            };
            self.send(to, Message::Release(release));
        }
    }

    /// Whether the daemon on the peer `id` was started after `time`, according to its last report.
    pub(crate) fn has_restarted_since(&self, id: &NodeId, time: Moment) -> bool {
        // `age` is how long the peer's daemon had been running when it sent the report.
        self.peers.get(id).is_some_and(|peer| peer.presence.age < peer.reported.waited_since(time))
    }
}
