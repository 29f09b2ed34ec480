//! How words and sessions travel between machines: said, carried by the network, let in.
//! Never decides what a node says, nor which links are cut.

use super::trace_text;
use crate::effects::Input;
use crate::message::{HeartbeatReply, Message, VoteRefusal};
use crate::tests::sim::configs;
use crate::tests::sim::counters::Count;
use crate::tests::sim::history::Fact;
use crate::tests::sim::world::{Due, World};
use crate::types::Term;

impl World {
    /// A node says something to the one on another machine.
    pub(crate) fn post(&mut self, from: usize, to: usize, mut message: Message) {
        if self.refuser == Some(from)
            && let Message::HeartbeatAck(ack) = &mut message
        {
            let mine = Term(ack.term.0 + 1);
            ack.verdict = HeartbeatReply::Refused(VoteRefusal::StaleTerm { mine });
        }
        if self.trace.is_wanted() {
            let [from, to, words] = [
                configs::name(from).to_string(),
                configs::name(to).to_string(),
                trace_text::of_message(&message),
            ];
            self.trace.note(self.now, format_args!("{from} -> {to} {words}"));
        }
        self.observe(&Fact::Said { node: from, to, message: &message });
        self.aim_at_words(from, to, &message);
        let by = self.speaker(from);
        let [near, far] = [self.wire(from), self.wire(to)];
        let [first, second] = self.network.carry(self.now, near, far);
        let Some(last) = second.or(first) else { return };
        let input = Box::new(Input::Received { from: self.machines[from].id.clone(), message });
        if let (Some(at), true) = (first, second.is_some()) {
            self.queue.put(at, Due::Deliver { to, by, input: input.clone() });
        }
        self.queue.put(last, Due::Deliver { to, by, input });
    }

    /// A session opens, unless something prevents it.
    pub(crate) fn open(&mut self, from: usize, to: usize) {
        let is_up = |node: usize| self.machines[node].node.is_some();
        let are_known = self.knows(from, to) && self.knows(to, from);
        let id = self.machines[to].id.clone();
        let is_there = self.reached(from, &id) == Some(to) && self.machines[from].id != id;
        let is_open = is_there && !self.network.is_cut(self.wire(from), self.wire(to));
        if !is_open || !is_up(from) || !is_up(to) {
            return;
        }
        if let Some(opens) = self.network.replace_callback(self.now, from, to) {
            self.counters.add(Count::CallbacksOpened);
            self.queue.put(opens, Due::Open { from: to, to: from });
        }
        if are_known {
            self.feed(from, Input::Connected { to: id });
        } else {
            self.ask_why(from, to);
        }
    }

    /// Sessions in one direction open soon, if nothing prevents it then.
    pub(crate) fn open_soon(&mut self, from: usize, to: usize) {
        let after = self.network.opening(from, to);
        self.queue.put(self.now.after(after), Due::Open { from, to });
    }
}
