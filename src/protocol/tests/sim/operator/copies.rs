//! Simulates the ways in which a node's state gets duplicated: cloning a running machine, rolling a
//! disk back to a snapshot, and running `confirm-moved` on a state that was only copied.
//!
//! The simulation leaves out the cases that no node could detect (see "Limits of recovery" in the
//! manual). It therefore has two restrictions. A peer that can reach a machine can always reach its
//! clone too. A disk is rolled back only to a state that all other nodes know to be outdated.

use core::time::Duration;

use crate::durable::Durable;
use crate::tests::sim::clock::TrueTime;
use crate::tests::sim::configs;
use crate::tests::sim::counters::Count;
use crate::tests::sim::faults::{Kind, Undo};
use crate::tests::sim::operator::marks::Marks;
use crate::tests::sim::world::{Due, World};

/// A machine and its clone, whose daemons run with the same key and started from the same state.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Twins {
    original: usize,
    copy: usize,
    /// The clone and the original have the same address. Bit `i` is set if a connection from
    /// machine `i` to that address reaches the clone.
    answers: u16,
}

/// A hypervisor's snapshot of a node's disk.
#[derive(Clone)]
pub(crate) struct Snapshot {
    record: Durable,
    /// How many writes this node had seen on each peer's disk, as stored when the snapshot was
    /// taken.
    marks: Marks,
}

impl Snapshot {
    /// Returns the snapshot of a disk that has not been written since its node was founded.
    pub(crate) fn of(record: Durable) -> Self {
        Self { record, marks: Marks::new() }
    }
}

impl World {
    /// Returns the machine that answers when machine `from` connects to node `id`. This may be a
    /// clone of that node.
    pub(crate) fn reached(&self, from: usize, id: &crate::types::NodeId) -> Option<usize> {
        let there = self.at_address(id)?;
        if let Some(twins) = self.twins()
            && twins.original == there
            && twins.answers & 1 << from != 0
        {
            return Some(twins.copy);
        }
        Some(there)
    }

    /// Returns the machine whose network links `machine` uses. A clone shares the links of its
    /// original, so a peer reaches either both or neither.
    pub(crate) fn wire(&self, machine: usize) -> usize {
        match self.twins() {
            Some(twins) if twins.copy == machine => twins.original,
            _ => machine,
        }
    }

    fn twins(&self) -> Option<Twins> {
        self.operators.as_ref()?.twins
    }

    /// Returns whether `machine` is the running clone of another machine.
    pub(super) fn is_copy(&self, machine: usize) -> bool {
        self.twins().is_some_and(|twins| twins.copy == machine)
    }

    /// Clones a running machine, including its identity. Both machines keep running.
    pub(super) fn copy_machine(&mut self, node: usize) {
        let free = self.free_machines(node);
        let machine = &self.machines[node];
        let is_at_its_address = self.at_address(&machine.id) == Some(node);
        let is_detectable = is_at_its_address && !has_majority_of_one(machine.disk.record());
        if free.is_empty() || self.twins().is_some() || !is_detectable {
            return;
        }

        let copy = self.draw.pick(&free);
        self.copy_state(node, copy);
        self.run_both(node, copy);
    }

    /// Copies the node name and the whole stored state from machine `original` to machine `copy`.
    pub(crate) fn copy_state(&mut self, original: usize, copy: usize) {
        let record = self.machines[original].disk.record().clone();
        let marks = self.stored_marks(original);
        self.machines[copy].id = self.machines[original].id.clone();
        self.put_state(copy, record, marks);
    }

    /// Starts the clone beside its original, and schedules the operator's command that stops the
    /// clone.
    fn run_both(&mut self, original: usize, copy: usize) {
        let mask = self.draw.below(1 << self.plan.size);
        let answers = u16::try_from(mask).expect("at most nine machines");
        let lasts = self.promise() * 12;
        let lasts = self.draw.between(Duration::from_millis(1), lasts);

        // Operators often clone a machine that seems to be in trouble, so half of the time the
        // network is also partitioned.
        if self.draw.one_in(2) {
            let links = self.links_of(Kind::Bridge, original);
            self.cut_for(links, lasts);
        }

        self.start_copy(original, copy, answers);
        self.follow_up(lasts, Kind::Operator, copy);
    }

    /// Starts a daemon from a copied state while the original runs. `answers` is a bit mask of the
    /// machines whose connections reach the copy instead of the original.
    pub(crate) fn start_copy(&mut self, original: usize, copy: usize, answers: u16) {
        if let Some(operators) = self.operators.as_mut() {
            operators.written_at[copy] = copy;
            operators.twins = Some(Twins { original, copy, answers });
        }
        self.counters.add(Count::MachinesCopied);
        self.start(copy);
    }

    /// Stops the running clone, if there is one. Its state stays on its disk, but is marked as a
    /// copy, so that no daemon starts from it.
    pub(super) fn stop_copy(&mut self) {
        let Some(operators) = self.operators.as_mut() else { return };
        let Some(twins) = operators.twins.take() else { return };
        operators.written_at[twins.copy] = twins.original;
        self.crash(twins.copy);
    }

    /// Stops the clone of `node`, if there is one. Called when the original daemon ends.
    ///
    /// A clone that kept running alone would replace the original, but lack its latest writes. The
    /// peers might be unable to detect that, so the simulator leaves this case out.
    pub(crate) fn end_copy_of(&mut self, node: usize) {
        if self.twins().is_some_and(|twins| twins.original == node) {
            self.stop_copy();
        }
    }

    /// Takes a snapshot of the machine's disk. Only the first and the latest snapshot of each
    /// machine are kept.
    pub(super) fn take_snapshot(&mut self, node: usize) {
        let has_usable_state = !self.machines[node].is_away && self.may_run_daemon(node);
        if !self.plan.has_copies || !has_usable_state {
            return;
        }

        let marks = self.stored_marks(node);
        let record = self.machines[node].disk.record().clone();
        if let Some(operators) = self.operators.as_mut() {
            let kept = &mut operators.snapshots[node];
            kept.truncate(1);
            kept.push(Snapshot { record, marks });
        }
    }

    /// Rolls the disk back to a snapshot, either at once or after the network has been partitioned
    /// for a while.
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

    /// Restores a random snapshot to the machine's disk, and restarts the machine. Only snapshots
    /// qualify that every peer would recognize as outdated. Does nothing if there is none.
    pub(crate) fn put_back(&mut self, node: usize) {
        let ours = self.identity(node);
        let Some(operators) = &self.operators else { return };
        let is_usable = |snapshot: &&Snapshot| {
            let is_ours =
                snapshot.record.identity == ours && !has_majority_of_one(&snapshot.record);
            is_ours && self.is_rollback_detectable(node, &snapshot.record)
        };
        let usable: Vec<_> = operators.snapshots[node].iter().filter(is_usable).cloned().collect();
        if usable.is_empty() || !self.may_run_daemon(node) {
            return;
        }

        let snapshot = self.draw.pick(&usable);
        self.start_from(node, snapshot);
    }

    /// Cuts the machine's power, restores `snapshot` to its disk, and starts the daemon again.
    pub(crate) fn start_from(&mut self, node: usize, snapshot: Snapshot) {
        self.lose_power(node);
        self.put_state(node, snapshot.record, snapshot.marks);
        self.note_rollback(node);
        self.counters.add(Count::DisksRolledBack);
        self.start(node);
    }

    /// Simulates an operator who runs `confirm-moved` on a state that was copied instead of moved.
    /// That is a mistake: the original may still be running, or may have written more since the
    /// copy was made.
    pub(super) fn confirm_moved(&mut self, node: usize) {
        let ours = self.identity(node);
        let Some(operators) = &self.operators else { return };
        let is_copied = operators.written_at[node] != node && !operators.is_silenced[node];
        if !is_copied || has_majority_of_one(self.machines[node].disk.record()) {
            return;
        }

        let has_same_identity = |other: &usize| {
            let machine = &self.machines[*other];
            *other != node && !machine.is_away && machine.disk.record().identity == ours
        };
        let same_identity: Vec<usize> = (0..self.plan.size).filter(has_same_identity).collect();

        // If the original is still running, the copy runs beside it as a clone.
        let there = self.at_address(&ours.node);
        let original = there.filter(|there| self.machines[*there].node.is_some());
        if let Some(original) = original {
            if same_identity.contains(&original) && self.twins().is_none() {
                self.counters.add(Count::CopiesConfirmed);
                self.run_both(original, node);
            }
            return;
        }

        // The original is not running, so the copy replaces it permanently. The copy may lack the
        // original's latest writes, which amounts to a rollback of the disk. Simulate this only if
        // every peer can detect the rollback.
        if !self.is_rollback_detectable(node, self.machines[node].disk.record()) {
            return;
        }
        for other in same_identity {
            self.machines[other].is_gone = true;
        }
        if let Some(operators) = self.operators.as_mut() {
            operators.written_at[node] = node;
            operators.addresses[configs::index(&ours.node)] = node;
        }

        self.counters.add(Count::CopiesConfirmed);
        self.note_rollback(node);
        self.start(node);
    }

    /// Records that the disk of `node` has lost writes.
    fn note_rollback(&mut self, node: usize) {
        if let Some(operators) = self.operators.as_mut() {
            operators.is_rolled_back[node] = true;
        }
    }

    /// Returns whether some machine has a rolled-back disk from which a daemon can still run. A
    /// daemon stops for good once a peer tells it of the rollback.
    pub(super) fn has_rolled_back_disk(&self) -> bool {
        let is_used = |node: usize| {
            let machine = &self.machines[node];
            !machine.is_away && !machine.is_gone && self.may_run_daemon(node)
        };
        let Some(operators) = &self.operators else { return false };
        (0..self.plan.size).any(|node| operators.is_rolled_back[node] && is_used(node))
    }

    /// Returns the write counts of the peers' disks, as stored in the state file of `node`.
    fn stored_marks(&self, node: usize) -> Marks {
        let operators = self.operators.as_ref();
        operators.map_or_else(Marks::new, |operators| operators.marks[node].stored.clone())
    }

    /// Installs the state `record` on a machine, without starting a daemon. `marks` is stored with
    /// it, and holds the number of disk writes that each peer has reported.
    pub(super) fn put_state(&mut self, node: usize, record: Durable, marks: Marks) {
        self.settle_in(node, record);

        // The sessions ended with the previous daemon, so messages that are still in flight must
        // not reach the next one.
        let is_for_node = |due: &Due| matches!(due, Due::Deliver { to, .. } if *to == node);
        self.queue.forget_after(TrueTime::default(), is_for_node);

        if let Some(operators) = self.operators.as_mut() {
            operators.marks[node].stored = marks;
        }
    }
}

/// Returns whether a configuration in `record` has only one voter. Such a voter can become master
/// without contacting any peer. Only peers can detect a cloned or rolled-back disk, so that would
/// go unnoticed.
fn has_majority_of_one(record: &Durable) -> bool {
    let documents = [&record.accepted, &record.committed];
    documents.iter().any(|document| document.config.members.majority() == 1)
}
