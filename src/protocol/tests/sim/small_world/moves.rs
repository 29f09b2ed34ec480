//! The state transitions (*moves*) of the exhaustive search: this module lists the moves that are
//! possible in a state, and applies them.
//!
//! A move is a scheduled event, a *deviation* from the schedule such as a fault, or the end of an
//! earlier deviation. Only deviations count against the budget of a search.

use std::sync::Arc;

use crate::effects::{ClientRequest, Input};
use crate::message::Message;
use crate::tests::sim::configs;
use crate::tests::sim::disk::Health;
use crate::tests::sim::machine::SleepState;
use crate::tests::sim::small_world::state::{Due, SIZE, Small};
use crate::types::RequestId;

/// A transition from one state of the search to the next. A `usize` field is the index of a node,
/// unless stated otherwise.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Move {
    // Scheduled moves.
    /// The first event in the queue is processed.
    Next,
    /// The queue is empty, and time advances to the next timer.
    Pass,
    // The following moves end an earlier fault, such as a delay or a crash. The search limits the
    // number of faults (*deviations*), but not the number of these moves.
    /// The delayed message at this index of `Small::held` arrives.
    Arrive(usize),
    /// A killed daemon restarts.
    Restart(usize),
    /// A paused daemon resumes.
    Resume(usize),
    /// All links work again.
    Heal,
    /// A stalled disk write completes.
    Finish(usize),
    // The following moves are deviations from the fault-free execution. A search allows only a
    // limited number of them.
    /// The message that is due is delayed, possibly forever.
    Hold,
    /// The message that is due is delivered, and a duplicate may arrive later.
    Repeat,
    /// The timer tick that is due is postponed until after the other queued events.
    Late,
    /// The disk write that is due stalls until a `Finish` move.
    Stall,
    /// The write that is due fails.
    Fail,
    /// A daemon is killed before it handles its next event. A write in progress is lost.
    Crash(usize),
    /// A daemon is killed before it handles its next event, but its write in progress reaches the
    /// disk.
    CrashWritten(usize),
    /// A machine loses power, which kills the daemon and its child processes.
    PowerLoss(usize),
    /// A daemon is paused, as by SIGSTOP, before it handles its next event.
    Pause(usize),
    /// A node loses all links.
    Isolate(usize),
    /// Two nodes lose their link.
    Part(usize, usize),
    /// Messages from the first node to the second are lost.
    Deafen(usize, usize),
    /// An operator submits an edit of cluster.yaml to the acting master.
    Edit(usize),
    /// An operator requests a handover from the first node to the second.
    Transfer(usize, usize),
}

/// The kinds of deviations from a fault-free execution that the search may inject.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Kind {
    /// Messages are delayed, lost or duplicated.
    Mail,
    /// Timer ticks are late, or daemons are paused.
    Delay,
    /// Writes are slow or fail.
    Disk,
    /// Daemons are killed, or machines lose power.
    Death,
    /// Links fail.
    Link,
    /// An operator requests an edit or a handover.
    Wish,
}

impl Kind {
    pub(crate) const ALL: [Self; 6] =
        [Self::Mail, Self::Delay, Self::Disk, Self::Death, Self::Link, Self::Wish];
}

impl Move {
    /// Returns the kind of deviation that this move is, or `None` if it is not a deviation.
    pub(crate) fn kind(self) -> Option<Kind> {
        match self {
            Self::Next
            | Self::Pass
            | Self::Arrive(_)
            | Self::Restart(_)
            | Self::Resume(_)
            | Self::Heal
            | Self::Finish(_) => None,
            Self::Hold | Self::Repeat => Some(Kind::Mail),
            Self::Late | Self::Pause(_) => Some(Kind::Delay),
            Self::Stall | Self::Fail => Some(Kind::Disk),
            Self::Crash(_) | Self::CrashWritten(_) | Self::PowerLoss(_) => Some(Kind::Death),
            Self::Isolate(_) | Self::Part(..) | Self::Deafen(..) => Some(Kind::Link),
            Self::Edit(_) | Self::Transfer(..) => Some(Kind::Wish),
        }
    }
}

impl Small {
    /// Returns all moves that are possible in this state.
    ///
    /// A fault on node A has the same effect whether it comes before or after an event on node B.
    /// To avoid exploring both orders, a fault is offered only right before the next event of the
    /// node that it affects.
    pub(crate) fn moves(&self) -> Vec<Move> {
        match self.queue.front() {
            Some(due) => self.moves_before(due),
            None => self.moves_between_instants(),
        }
    }

    /// Sends `node` an operator's request to hand mastership over to `to`.
    fn transfer(&mut self, node: usize, to: usize) {
        self.transfers += 1;
        let client_request = ClientRequest::Transfer { to: Some(configs::name(to)) };
        // The offset keeps the id distinct from the ids of edits, which count from 1.
        let request = RequestId(100 + u64::from(self.transfers));
        self.feed(node, Input::Asked { request, client_request });
    }

    fn is_awake(&self, node: usize) -> bool {
        self.machines[node].is_awake()
    }

    /// Returns the possible moves when `due` is the first event in the queue.
    fn moves_before(&self, due: &Due) -> Vec<Move> {
        let node = due.node();
        let mut moves = vec![Move::Next];
        // A node that is paused or down does not handle the event, so no further fault is tried on
        // it.
        if !self.is_awake(node) {
            return moves;
        }

        // A delayed message for this node may arrive before the event.
        for (index, (_from, to, _message)) in self.held.iter().enumerate() {
            if *to == node {
                moves.push(Move::Arrive(index));
            }
        }

        match due {
            // A `Beat` is only a sign of life. It carries no promise, vote or configuration, so it
            // is never delayed or duplicated.
            Due::Deliver { message, .. } if !matches!(**message, Message::Beat(_)) => {
                moves.extend([Move::Hold, Move::Repeat]);
            }
            // Links fail only right before a tick, which limits the number of executions.
            Due::Tick { .. } => {
                moves.extend([Move::Late, Move::Isolate(node)]);
                let peers = (0..SIZE).filter(|peer| *peer != node);
                moves.extend(peers.clone().map(|peer| Move::Part(node, peer)));
                moves.extend(peers.map(|peer| Move::Deafen(node, peer)));
            }
            Due::Written { .. } => moves.extend([Move::Stall, Move::Fail]),
            Due::Deliver { .. } | Due::Stopped { .. } | Due::Open { .. } => {}
        }

        moves.extend([Move::Pause(node), Move::Crash(node)]);
        if self.machines[node].disk.is_writing() {
            moves.push(Move::CrashWritten(node));
        }
        // Without child processes, a power loss would be the same as `Crash`.
        if self.machines[node].guard.children().is_some() {
            moves.push(Move::PowerLoss(node));
        }
        moves
    }

    /// Returns the possible moves when the queue is empty.
    fn moves_between_instants(&self) -> Vec<Move> {
        let mut moves = vec![Move::Pass];

        for (index, (_from, to, _message)) in self.held.iter().enumerate() {
            if self.is_awake(*to) {
                moves.push(Move::Arrive(index));
            }
        }

        for node in 0..SIZE {
            let machine = &self.machines[node];
            // A killed daemon restarts only after its child processes have exited.
            if machine.node.is_none() && machine.guard.children().is_none() {
                moves.push(Move::Restart(node));
            }
            if machine.nap != SleepState::Awake {
                moves.push(Move::Resume(node));
            }
            if self.stalled[node] {
                moves.push(Move::Finish(node));
            }
        }
        if self.cut.iter().flatten().any(|is_cut| *is_cut) {
            moves.push(Move::Heal);
        }

        // An execution has at most one edit and one handover.
        if let Some(master) = self.acting().filter(|master| self.is_awake(*master)) {
            if self.edits == 0 {
                moves.push(Move::Edit(master));
            }
            if self.transfers == 0 {
                let others = (0..SIZE).filter(|node| *node != master);
                moves.extend(others.map(|to| Move::Transfer(master, to)));
            }
        }

        moves
    }

    /// Applies the move `chosen` to this state.
    pub(crate) fn make(&mut self, chosen: Move) {
        // Mark every move other than the scheduled ones in the trace.
        let is_scheduled = matches!(chosen, Move::Next | Move::Pass);
        if !is_scheduled && self.lines.is_some() {
            let description = self.describe(chosen);
            self.trace_line(|| format!("** {description}"));
        }

        match chosen {
            Move::Next => {
                if let Some(due) = self.queue.pop_front() {
                    self.handle_due(due);
                }
            }
            Move::Pass => {
                if let Some(at) = self.next_instant() {
                    self.pass_to(at);
                }
            }
            Move::Arrive(index) => {
                let (from, to, message) = self.held.remove(index);
                self.handle_due(Due::Deliver { from, to, message });
            }
            Move::Restart(node) => self.start(node),
            Move::Resume(node) => self.resume(node),
            Move::Heal => self.cut = Default::default(),
            Move::Finish(node) => {
                self.stalled[node] = false;
                self.written(node);
            }
            Move::Hold | Move::Repeat | Move::Late | Move::Stall | Move::Fail => {
                self.deviate(chosen);
            }
            Move::Crash(node) => self.crash(node, false),
            Move::CrashWritten(node) => self.crash(node, true),
            Move::PowerLoss(node) => self.lose_power(node),
            Move::Pause(node) => self.machines[node].nap = SleepState::Paused,
            Move::Isolate(node) => (0..SIZE).for_each(|peer| self.part(node, peer)),
            Move::Part(node, peer) => self.part(node, peer),
            Move::Deafen(from, to) => self.cut[from][to] = true,
            Move::Edit(master) => self.edit(master),
            Move::Transfer(master, to) => self.transfer(master, to),
        }
    }

    /// Applies `deviation` to the first event in the queue.
    fn deviate(&mut self, deviation: Move) {
        let Some(due) = self.queue.pop_front() else { return };
        match (deviation, due) {
            (Move::Hold, Due::Deliver { from, to, message }) => {
                self.held.push((from, to, message));
            }
            (Move::Repeat, Due::Deliver { from, to, message }) => {
                self.held.push((from, to, Arc::clone(&message)));
                self.handle_due(Due::Deliver { from, to, message });
            }
            (Move::Stall, Due::Written { node }) => self.stalled[node] = true,
            (Move::Fail, Due::Written { node }) => {
                self.machines[node].disk.health = Health::Failing;
                self.written(node);
            }
            // `Move::Late` puts the tick at the end of the queue.
            (_, due) => self.queue.push_back(due),
        }
    }

    /// Cuts the link between `node` and `peer` in both directions.
    fn part(&mut self, node: usize, peer: usize) {
        if node != peer {
            self.cut[node][peer] = true;
            self.cut[peer][node] = true;
        }
    }

    /// Describes a move for the trace.
    fn describe(&self, chosen: Move) -> String {
        let name = configs::name;
        match chosen {
            Move::Arrive(index) => {
                let (from, to, _) = &self.held[index];
                format!("what {} said to {} arrives late", name(*from), name(*to))
            }
            Move::Restart(node) => format!("{} starts again", name(node)),
            Move::Resume(node) => format!("{} goes on", name(node)),
            Move::Finish(node) => format!("the slow write of {} ends", name(node)),
            Move::Crash(node) => format!("{} is killed", name(node)),
            Move::CrashWritten(node) => format!("{} is killed right after its write", name(node)),
            Move::PowerLoss(node) => format!("{} loses power", name(node)),
            Move::Pause(node) => format!("{} is stopped", name(node)),
            Move::Isolate(node) => format!("{} loses all links", name(node)),
            Move::Part(node, peer) => format!("no link between {} and {}", name(node), name(peer)),
            Move::Deafen(from, to) => format!("{} does not hear {}", name(to), name(from)),
            Move::Edit(node) => format!("{} is asked for an edit", name(node)),
            Move::Transfer(from, to) => {
                format!("{} is asked to hand over to {}", name(from), name(to))
            }
            Move::Heal => "all links work".to_owned(),
            Move::Next
            | Move::Pass
            | Move::Hold
            | Move::Repeat
            | Move::Late
            | Move::Stall
            | Move::Fail => {
                // These moves apply to the first event in the queue, so the description names the
                // nodes of that event.
                let subject = self.queue.front().map(|due| match due {
                    Due::Deliver { from, to, .. } => {
                        format!("{} to {}", name(*from), name(*to))
                    }
                    due => name(due.node()).to_string(),
                });
                format!("{chosen:?} {}", subject.unwrap_or_default())
            }
        }
    }
}
