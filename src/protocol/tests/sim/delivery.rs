//! Sends messages and opens sessions between simulated machines.
//!
//! The nodes decide what is sent, and the faults decide which links are cut.

use super::trace_text;
use crate::effects::Input;
use crate::message::{Message, VoteRefusal, VoterDecision};
use crate::tests::sim::configs;
use crate::tests::sim::counters::Count;
use crate::tests::sim::history::Fact;
use crate::tests::sim::world::{Due, World};
use crate::types::Term;

impl World {
    /// Sends `message` from the machine `from` to the machine `to`. The network may drop, delay or
    /// duplicate it.
    pub(crate) fn post(&mut self, from: usize, to: usize, mut message: Message) {
        // A faulty voter turns each of its heartbeat acknowledgements into a refusal that names a
        // later term.
        if self.refuser == Some(from)
            && let Message::HeartbeatAck(ack) = &mut message
        {
            let mine = Term(ack.term.0 + 1);
            ack.verdict = VoterDecision::Refused(VoteRefusal::StaleTerm { mine });
        }

        if self.trace.is_wanted() {
            let sender = configs::name(from).to_string();
            let receiver = configs::name(to).to_string();
            let text = trace_text::of_message(&message);
            self.trace.note(self.now, format_args!("{sender} -> {receiver} {text}"));
        }

        self.observe(&Fact::Said { node: from, to, message: &message });
        // The simulator may choose this moment to inject a fault at the sender or the receiver.
        self.aim_at_message(from, to, &message);

        // `wire` returns the machine whose network links are used. For a clone, that is its
        // original.
        let by = self.speaker(from);
        let sending_end = self.wire(from);
        let receiving_end = self.wire(to);

        // A lost message has no arrival time, and a duplicated one has two.
        let [arrival, duplicate_arrival] = self.network.carry(self.now, sending_end, receiving_end);
        let Some(arrival) = arrival else { return };

        let input = Box::new(Input::Received { from: self.machines[from].id.clone(), message });
        if let Some(duplicate_arrival) = duplicate_arrival {
            self.queue.put(arrival, Due::Deliver { to, by, input: input.clone() });
            self.queue.put(duplicate_arrival, Due::Deliver { to, by, input });
        } else {
            self.queue.put(arrival, Due::Deliver { to, by, input });
        }
    }

    /// Tries to open a session from `from` to `to`. Both daemons must be running, the link must
    /// work, and each node must know the other's key.
    pub(crate) fn open(&mut self, from: usize, to: usize) {
        let is_up = |node: usize| self.machines[node].node.is_some();
        let know_each_other = self.knows(from, to) && self.knows(to, from);
        let id = self.machines[to].id.clone();
        // A cloned machine has the same node name as its original. A connection to that name
        // reaches only one of the two, so check that this is `to`. A clone and its original never
        // connect to each other.
        let reaches_target = self.reached(from, &id) == Some(to) && self.machines[from].id != id;
        let is_open = reaches_target && !self.network.is_cut(self.wire(from), self.wire(to));
        if !is_open || !is_up(from) || !is_up(to) {
            return;
        }

        // If `from` is behind a NAT, `to` cannot connect back. So whenever `from` connects, it also
        // opens a new callback connection, over which `to` sends its messages.
        if let Some(opens) = self.network.replace_callback(self.now, from, to) {
            self.counters.add(Count::CallbacksOpened);
            self.queue.put(opens, Due::Open { from: to, to: from });
        }

        if know_each_other {
            self.feed(from, Input::Connected { to: id });
        } else {
            // One of the nodes does not know the other's key. They check whether they belong to
            // separately founded clusters.
            self.ask_why(from, to);
        }
    }

    /// Schedules an attempt to open a session from `from` to `to` after a short delay.
    pub(crate) fn open_soon(&mut self, from: usize, to: usize) {
        let after = self.network.opening(from, to);
        self.queue.put(self.now.after(after), Due::Open { from, to });
    }
}
