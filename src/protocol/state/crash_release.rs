//! Releases the term of a master whose process crashed, so that nobody waits for its lease (R79).
//!
//! The daemon establishes that nothing of the term is alive (R80). Nothing has to be written: term
//! and vote were on disk before the election, and no node stands twice in one term. The quiet
//! period goes on, because a disk that was rolled back may have forgotten a later promise.

use crate::data::effects::Event;
use crate::data::message::{Message, Release};
use crate::data::types::{Moment, NodeId, Term};
use crate::mutant::Rule;
use crate::state::node_state::NodeState;

impl NodeState {
    /// An earlier process of this node acted in `term`, and nothing that it ran is alive.
    pub(crate) fn release_crashed(&mut self, term: Term, now: Moment) {
        let is_last = term == self.term() || !self.keeps(Rule::CrashReleaseOfLastTerm);
        let is_own = self.durable().vote.as_ref() == Some(&self.me);
        // After the quiet period no promise is left, and this process may have stood itself.
        if !is_last || !is_own || self.quiet_left(now).is_none() || self.crashed_in.is_some() {
            return;
        }
        let term = self.term();
        self.crashed_in = Some(term);
        self.event(Event::StopConfirmed { term });
        for to in self.peer_names() {
            self.introduce(&to, now);
        }
    }

    /// Sends this node's state, and then the release if there is one: the receiver thus knows that
    /// it need not let this node go first.
    pub(crate) fn introduce(&mut self, to: &NodeId, now: Moment) {
        let presence = self.presence_for(to, now);
        self.send(to, Message::Beat(presence));
        if let Some(term) = self.crashed_in
            && term == self.term()
        {
            let release =
                Release { term, successor: None, is_undone: self.is_undone(), is_forced: false };
            self.send(to, Message::Release(release));
        }
    }

    /// Whether the process of `id` that is heard now was started after `time`.
    pub(crate) fn has_restarted_since(&self, id: &NodeId, time: Moment) -> bool {
        self.peers.get(id).is_some_and(|peer| peer.presence.age < peer.reported.waited_since(time))
    }
}
