//! One disk that lives twice: a machine that was copied while it ran, a disk that a snapshot rolled
//! back in place, and `confirm-moved` where the state was not moved.
//! Leaves out what no node could notice ("Limits of recovery" in the manual): whoever hears one
//! of two copies hears the other, and of a disk that forgot something all others know that.

use core::time::Duration;

use crate::durable::Durable;
use crate::tests::sim::clock::TrueTime;
use crate::tests::sim::configs;
use crate::tests::sim::counters::Count;
use crate::tests::sim::faults::{Kind, Undo};
use crate::tests::sim::operator::identity::Marks;
use crate::tests::sim::world::{Due, World};

/// Two machines whose daemons use one key and one disk's state.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Twins {
    original: usize,
    copy: usize,
    /// Whose calls the copy answers, a bit each: both have one address.
    answers: u16,
}

/// What a hypervisor keeps of a disk.
#[derive(Clone)]
pub(crate) struct Snapshot {
    record: Durable,
    marks: Marks,
}

impl Snapshot {
    /// A disk on which nothing was written since it was founded.
    pub(crate) fn of(record: Durable) -> Self {
        Self { record, marks: Marks::new() }
    }
}

impl World {
    /// The machine that answers when this one calls that node.
    pub(crate) fn reached(&self, from: usize, id: &crate::types::NodeId) -> Option<usize> {
        let there = self.at_address(id)?;
        let twins = self.twins().filter(|twins| twins.original == there);
        let copy = twins.filter(|twins| twins.answers & 1 << from != 0).map(|twins| twins.copy);
        Some(copy.unwrap_or(there))
    }

    /// The machine whose cables this one uses: whoever hears a copy hears its original.
    pub(crate) fn wire(&self, machine: usize) -> usize {
        let twins = self.twins().filter(|twins| twins.copy == machine);
        twins.map_or(machine, |twins| twins.original)
    }

    fn twins(&self) -> Option<Twins> {
        self.operators.as_ref()?.twins
    }

    pub(super) fn is_copy(&self, machine: usize) -> bool {
        self.twins().is_some_and(|twins| twins.copy == machine)
    }

    /// A machine is copied while it runs, its identity included, and both go on.
    pub(super) fn copy_machine(&mut self, node: usize) {
        let free = self.free_machines(node);
        let machine = &self.machines[node];
        let is_there = self.at_address(&machine.id) == Some(node);
        let is_at_work = is_there && !needs_nobody(machine.disk.record());
        if free.is_empty() || self.twins().is_some() || !is_at_work {
            return;
        }
        let copy = self.draw.pick(&free);
        self.copy_state(node, copy);
        self.live_twice(node, copy);
    }

    /// All that is on one machine comes to another.
    pub(crate) fn copy_state(&mut self, original: usize, copy: usize) {
        let record = self.machines[original].disk.record().clone();
        let marks = self.marks_of(original);
        self.machines[copy].id = self.machines[original].id.clone();
        self.put_state(copy, record, marks);
    }

    /// Both live until somebody stops the copy. Often people copy what seems to be in trouble.
    fn live_twice(&mut self, original: usize, copy: usize) {
        let some = self.draw.below(1 << self.plan.size);
        let answers = u16::try_from(some).expect("at most nine machines");
        let lasts = self.promise() * 12;
        let lasts = self.draw.between(Duration::from_millis(1), lasts);
        if self.draw.one_in(2) {
            let links = self.links_of(Kind::Bridge, original);
            self.cut_for(links, lasts);
        }
        self.start_copy(original, copy, answers);
        self.follow_up(lasts, Kind::Operator, copy);
    }

    /// A daemon starts from a copied state while the original runs. The machines in `answers`, a
    /// bit each, reach the copy instead.
    pub(crate) fn start_copy(&mut self, original: usize, copy: usize, answers: u16) {
        if let Some(operators) = self.operators.as_mut() {
            operators.written_at[copy] = copy;
            operators.twins = Some(Twins { original, copy, answers });
        }
        self.counters.add(Count::MachinesCopied);
        self.start(copy);
    }

    /// Somebody stops the copy. What it wrote stays there, and is known as a copy from now on.
    pub(super) fn stop_copy(&mut self) {
        let Some(operators) = self.operators.as_mut() else { return };
        let Some(twins) = operators.twins.take() else { return };
        operators.written_at[twins.copy] = twins.original;
        self.crash(twins.copy);
    }

    /// A copy is not kept when its original has ended: that would be a disk that forgot something,
    /// and nobody need have noticed that yet.
    pub(crate) fn end_copy_of(&mut self, node: usize) {
        if self.twins().is_some_and(|twins| twins.original == node) {
            self.stop_copy();
        }
    }

    /// The hypervisor keeps the first state of each machine, and a later one.
    pub(super) fn take_snapshot(&mut self, node: usize) {
        let is_there = !self.machines[node].is_away && self.is_at_home(node);
        if !self.plan.has_copies || !is_there {
            return;
        }
        let marks = self.marks_of(node);
        let record = self.machines[node].disk.record().clone();
        if let Some(operators) = self.operators.as_mut() {
            let kept = &mut operators.snapshots[node];
            kept.truncate(1);
            kept.push(Snapshot { record, marks });
        }
    }

    /// A snapshot is put back, perhaps since the others have not reached each other for a while.
    pub(super) fn roll_back(&mut self, node: usize) {
        if self.draw.one_in(3) {
            return self.put_back(node);
        }
        let promise = self.promise();
        let links = self.links_of(Kind::Bridge, node);
        self.cut_for(links, promise * 8);
        let pause = self.draw.between(promise, promise * 4);
        self.later(pause, Undo::PutBack(node));
    }

    /// The machine starts with what was on its disk before.
    pub(crate) fn put_back(&mut self, node: usize) {
        let ours = self.identity(node);
        let Some(operators) = &self.operators else { return };
        let is_usable = |one: &&Snapshot| {
            let is_ours = one.record.identity == ours && !needs_nobody(&one.record);
            is_ours && self.is_known_to_be_old(node, &one.record)
        };
        let usable: Vec<_> = operators.snapshots[node].iter().filter(is_usable).cloned().collect();
        if usable.is_empty() || !self.is_at_home(node) {
            return;
        }
        let snapshot = self.draw.pick(&usable);
        self.start_from(node, snapshot);
    }

    /// The power goes, and comes back when the snapshot is on the disk.
    pub(crate) fn start_from(&mut self, node: usize, snapshot: Snapshot) {
        self.lose_power(node);
        self.put_state(node, snapshot.record, snapshot.marks);
        self.mark_old(node);
        self.counters.add(Count::DisksRolledBack);
        self.start(node);
    }

    /// `confirm-moved` where the state was copied: its old place lives on, or this is not all that
    /// was in it at its end.
    pub(super) fn confirm_moved(&mut self, node: usize) {
        let ours = self.identity(node);
        let Some(operators) = &self.operators else { return };
        let is_copied = operators.written_at[node] != node && !operators.is_silenced[node];
        if !is_copied || needs_nobody(self.machines[node].disk.record()) {
            return;
        }
        let is_same = |other: &usize| {
            let machine = &self.machines[*other];
            *other != node && !machine.is_away && machine.disk.record().identity == ours
        };
        let same: Vec<usize> = (0..self.plan.size).filter(is_same).collect();
        let there = self.at_address(&ours.node);
        let original = there.filter(|there| self.machines[*there].node.is_some());
        if let Some(original) = original {
            if same.contains(&original) && self.twins().is_none() {
                self.counters.add(Count::CopiesConfirmed);
                self.live_twice(original, node);
            }
            return;
        }
        if !self.is_known_to_be_old(node, self.machines[node].disk.record()) {
            return;
        }
        same.iter().for_each(|other| self.machines[*other].is_gone = true);
        if let Some(operators) = self.operators.as_mut() {
            operators.written_at[node] = node;
            operators.addresses[configs::index(&ours.node)] = node;
        }
        self.counters.add(Count::CopiesConfirmed);
        self.mark_old(node);
        self.start(node);
    }

    fn mark_old(&mut self, node: usize) {
        if let Some(operators) = self.operators.as_mut() {
            operators.is_old[node] = true;
        }
    }

    /// Whether a daemon may use a disk that has forgotten something, since nobody has told it yet.
    pub(super) fn has_old_disk(&self) -> bool {
        let is_used = |node: usize| {
            let machine = &self.machines[node];
            !machine.is_away && !machine.is_gone && self.is_at_home(node)
        };
        let Some(operators) = &self.operators else { return false };
        (0..self.plan.size).any(|node| operators.is_old[node] && is_used(node))
    }

    fn marks_of(&self, node: usize) -> Marks {
        let operators = self.operators.as_ref();
        operators.map_or_else(Marks::new, |operators| operators.checks[node].kept.clone())
    }

    /// A machine has this state, with what was kept beside the record, and no daemon yet.
    pub(super) fn put_state(&mut self, node: usize, record: Durable, marks: Marks) {
        self.settle_in(node, record);
        // Sessions ended with the last daemon; what was said to it reaches no other.
        let is_for_it = |due: &Due| matches!(due, Due::Deliver { to, .. } if *to == node);
        self.queue.forget_after(TrueTime::default(), is_for_it);
        if let Some(operators) = self.operators.as_mut() {
            operators.checks[node].kept = marks;
        }
    }
}

/// Whether its node could lead without a word to anybody, who might know better.
fn needs_nobody(record: &Durable) -> bool {
    let documents = [&record.accepted, &record.committed];
    documents.iter().any(|document| document.config.members.majority() == 1)
}
