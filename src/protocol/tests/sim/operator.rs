//! Simulated operators, who run administrative commands on any machine and in any order.
//!
//! They found, join, renew, restore and recover nodes, they copy and move state directories, and
//! they often leave a procedure half done. To *found* a node is to create its first state from a
//! cluster.yaml, the *founding file*.
//!
//! The state that a command writes is computed by the protocol's real code. This module only
//! imitates the checks that the command makes before it writes.
//!
//! A *generation* is the cluster as it was founded (number 0), or a cluster that `recover` has
//! created. A node is *silenced* if it has stopped for good, until an operator runs `init --renew`.

mod copies;
mod identity;
mod marks;
mod meeting;
mod origin;
mod recovery;
mod safeguards;

pub(crate) use copies::Snapshot;
pub(crate) use identity::Speaker;

use core::time::Duration;

use crate::durable::{Document, Durable, Identity};
use crate::effects::ClientRequest;
use crate::membership::MemberRole;
use crate::tests::sim::configs::{self, Seat};
use crate::tests::sim::counters::Count;
use crate::tests::sim::faults::Kind;
use crate::tests::sim::lineage::{Lineage, generation_at};
use crate::tests::sim::machine::Machine;
use crate::tests::sim::operator::copies::Twins;
use crate::tests::sim::operator::identity::Checks;
use crate::tests::sim::operator::marks::{MarkTable, Marks};
use crate::tests::sim::operator::meeting::Watch;
use crate::tests::sim::operator::origin::Origin;
use crate::tests::sim::world::{Due, World};
use crate::types::{NodeId, StorageId, Term};

/// The maximum number of founding files (the input of `init --from`) that the operators keep.
const FILES_MAX: usize = 4;
/// The maximum number of backups that the operators keep.
const BACKUPS_MAX: usize = 4;
/// The highest disk number for which a storage id is issued.
const DISK_NUMBER_MAX: usize = 250;

/// An action that an operator takes on one machine.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Command {
    /// Initializes the node with `init --from FILE`. FILE is the cluster.yaml from which other
    /// nodes were initialized, or a copy of it that lists more nodes.
    Found,
    /// `invite` on a member and `join` on this machine. An interrupted join is repeated.
    Join,
    /// `init --renew`, which discards the node's state and gives its disk a new storage id.
    Renew,
    /// `backup`.
    Backup,
    /// `restore` from a randomly chosen backup.
    Restore,
    /// `recover --generation`, with or without backups.
    Recover,
    /// `node promote`.
    Promote,
    /// `node remove`. The removed node's daemon keeps running, or is started again later.
    Remove,
    /// The state directory is copied to another machine, and a daemon is started there.
    Copy,
    /// The state directory is moved to another machine, followed by `confirm-moved`. The old
    /// machine never returns.
    Move,
    /// `serve`, which starts the daemon.
    Start,
    /// The machine is switched off for repair, and later returns with its state unchanged.
    Repair,
    /// The machine is cloned while it runs, and both the original and the clone keep running.
    CopyMachine,
    /// The disk is rolled back to a snapshot.
    RollBack,
    /// `confirm-moved`, misused on a state directory that was copied instead of moved.
    ConfirmMoved,
}

/// The commands to choose from on a machine that has no state. Repeated entries are more likely.
const WITHOUT_STATE: [Command; 8] = [
    Command::Found,
    Command::Found,
    Command::Found,
    Command::Join,
    Command::Join,
    Command::Join,
    Command::Restore,
    Command::Recover,
];
/// The commands to choose from on a machine that has a state but no running daemon.
const WITHOUT_DAEMON: [Command; 6] = [
    Command::Start,
    Command::Start,
    Command::Renew,
    Command::Recover,
    Command::Copy,
    Command::Move,
];
/// Extra commands to choose from on a machine without a running daemon. They are used only in runs
/// that clone machines and roll back disks.
const WITHOUT_DAEMON_COPIED: [Command; 3] =
    [Command::RollBack, Command::ConfirmMoved, Command::ConfirmMoved];
/// The commands to choose from on a machine whose daemon is running.
const WITH_DAEMON: [Command; 12] = [
    Command::Recover,
    Command::Recover,
    Command::Backup,
    Command::Promote,
    Command::Promote,
    Command::Promote,
    Command::Remove,
    Command::Repair,
    Command::Repair,
    Command::Recover,
    Command::Renew,
    Command::Copy,
];
/// Extra commands to choose from on a machine whose daemon is running. They are used only in runs
/// that clone machines and roll back disks.
const WITH_DAEMON_COPIED: [Command; 2] = [Command::CopyMachine, Command::RollBack];

/// The extra state of a run with operators: their files and backups, and the effects of their
/// commands on each machine.
pub(crate) struct Operators {
    /// The history of all generations: the founded cluster and each cluster that was recovered from
    /// it.
    pub(crate) lineage: Lineage,
    /// The cluster.yaml files that operators can pass to `init --from`.
    files: Vec<Document>,
    /// The backups that `backup` has written, newest first.
    backups: Vec<Durable>,
    /// For each machine: the index of the machine on which its state directory was written. That is
    /// another machine if the state was copied.
    written_at: Vec<usize>,
    /// For each machine: whether its node has stopped for good. A node does so when it finds a
    /// second cluster with the same id, when it learns that its disk was rolled back, or when its
    /// cluster ends.
    pub(crate) is_silenced: Vec<bool>,
    /// The machine that answers at each node's address.
    addresses: Vec<usize>,
    /// The number of the next storage id.
    next_disk: usize,
    /// For each machine: its daemon's sessions, and its records for detecting duplicated peers.
    checks: Vec<Checks>,
    /// For each machine: its records for detecting rolled-back peers.
    marks: Vec<MarkTable>,
    /// The running original and its running clone, if a machine is currently cloned.
    twins: Option<Twins>,
    /// For each machine: the hypervisor's snapshots of its disk.
    snapshots: Vec<Vec<Snapshot>>,
    /// For each machine: whether its disk has lost writes through a rollback or an outdated copy.
    is_rolled_back: Vec<bool>,
    /// For each generation: the clusters from which it was recovered.
    origins: Vec<Origin>,
    /// For each machine: what it has learned about other clusters.
    watches: Vec<Watch>,
    /// The cluster.yaml files that operators wrote for `init --from` after a recovery, and that
    /// list no machine of a recovered cluster. A node that starts from such a file never contacts a
    /// recovered cluster, and so cannot learn of the recovery.
    unaware_files: Vec<Document>,
}

impl World {
    /// Sets up a new cluster as an operator would, from a cluster.yaml. Some of the machines that
    /// the file lists may be left uninitialized.
    pub(crate) fn found_by_hand(&mut self) {
        let size = self.plan.size;
        // The founding file lists the first `listed` machines. If none of those could be master, it
        // lists all machines instead.
        let listed = 1 + self.draw.index(size);
        let settings = self.plan.settings[0];
        let partial = configs::document_of(&self.plan.roles[..listed], settings, 0);
        let founding = partial.or_else(|| configs::document_of(&self.plan.roles, settings, 0));
        let founding = founding.expect("at least one node can be master");

        for node in 0..size {
            let is_listed = founding.config.members.find(&configs::name(node)).is_some();
            let is_left_out = node > 0 && self.draw.one_in(3);
            self.settle_in(node, configs::founding(node, &founding));
            self.machines[node].is_away = !is_listed || is_left_out;
        }

        self.employ_operators(founding);
    }

    /// Adds operators to the run. `founding` is the file from which the cluster was founded.
    pub(crate) fn employ_operators(&mut self, founding: Document) {
        let size = self.plan.size;
        let first_snapshot = |machine: &Machine| vec![Snapshot::of(machine.disk.record().clone())];
        let snapshots = self.machines.iter().map(first_snapshot).collect();
        self.operators = Some(Box::new(Operators {
            lineage: Lineage::new(),
            files: vec![founding],
            backups: Vec::new(),
            written_at: (0..size).collect(),
            is_silenced: vec![false; size],
            addresses: (0..size).collect(),
            next_disk: size,
            checks: (0..size).map(|_| Checks::default()).collect(),
            marks: (0..size).map(|_| MarkTable::default()).collect(),
            twins: None,
            snapshots,
            is_rolled_back: vec![false; size],
            origins: vec![Origin::default()],
            watches: vec![Watch::default(); size],
            unaware_files: Vec::new(),
        }));
    }

    fn operator_state(&self) -> &Operators {
        self.operators.as_ref().expect("only runs with operators get here")
    }

    fn operator_state_mut(&mut self) -> &mut Operators {
        self.operators.as_mut().expect("only runs with operators get here")
    }

    /// Runs a random operator command on machine `at`. In two cases out of three, a further command
    /// on that machine is scheduled.
    pub(crate) fn run_random_command(&mut self, at: usize) {
        let machine = &self.machines[at];
        if machine.is_gone || self.operators.is_none() {
            return;
        }
        // On a running clone, the operator's only action is to stop the clone.
        if self.is_copy(at) {
            return self.stop_copy();
        }

        let machine = &self.machines[at];
        let uses_copies = self.plan.has_copies && self.draw.one_in(3);
        let choices: &[Command] = match &machine.node {
            _ if machine.is_away => &WITHOUT_STATE,
            None if uses_copies => &WITHOUT_DAEMON_COPIED,
            None => &WITHOUT_DAEMON,
            Some(_) if uses_copies => &WITH_DAEMON_COPIED,
            Some(_) => &WITH_DAEMON,
        };
        let command = self.draw.pick(choices);

        self.trace.note(self.now, format_args!("{command:?} is typed at {}", configs::name(at)));
        self.carry_out(command, at);
        self.take_snapshot(at);

        if !self.draw.one_in(3) {
            let pause = self.promise() * 3;
            let pause = self.draw.skewed(Duration::from_millis(1), pause);
            self.follow_up(pause, Kind::Operator, at);
        }
    }

    fn carry_out(&mut self, command: Command, at: usize) {
        match command {
            // Do not set up a new node while another node may still run from a rolled-back disk.
            // Peers detect a rollback because the disk's write count is lower than the one they
            // remember. A new node remembers no count, so it could not detect this one.
            Command::Found | Command::Join | Command::Restore if self.has_rolled_back_disk() => {}
            Command::Found => self.found_from_file(at),
            Command::Join => self.join_by_token(at),
            Command::Renew => self.renew(at),
            Command::Backup => self.back_up(at),
            Command::Restore => self.restore(at),
            Command::Recover => self.recover(at),
            Command::Promote => self.propose_role(at, Some(MemberRole::Voter)),
            Command::Remove => self.propose_role(at, None),
            Command::Copy | Command::Move => self.copy(command, at),
            Command::Start => self.start(at),
            Command::CopyMachine => self.copy_machine(at),
            Command::RollBack => self.roll_back(at),
            Command::ConfirmMoved => self.confirm_moved(at),
            Command::Repair => {
                self.lose_power(at);
                let downtime = self.promise() * 40;
                let downtime = self.draw.skewed(Duration::from_millis(1), downtime);
                self.queue.put(self.now.after(downtime), Due::Start { node: at });
            }
        }
    }

    // ---- where machines are ------------------------------------------------------------------

    /// Returns the machine at the address of node `id`, or `None` if that machine has since become
    /// another node.
    pub(crate) fn at_address(&self, id: &NodeId) -> Option<usize> {
        let index = configs::index(id);
        let Some(operators) = &self.operators else { return Some(index) };
        let machine = operators.addresses[index];
        (self.machines[machine].id == *id).then_some(machine)
    }

    /// Returns whether a daemon may start on this machine. The state must have been written on the
    /// same machine, and the node must not be silenced.
    pub(crate) fn may_run_daemon(&self, node: usize) -> bool {
        let Some(operators) = &self.operators else { return true };
        let is_copied = operators.written_at[node] != node;
        let is_refused = is_copied && self.safeguards().refuses_copied_states();
        !operators.is_silenced[node] && !is_refused
    }

    pub(crate) fn identity(&self, node: usize) -> Identity {
        self.machines[node].disk.record().identity.clone()
    }

    /// Issues an unused storage id, or returns `None` if there is none left.
    fn new_storage(&mut self) -> Option<StorageId> {
        let operators = self.operators.as_mut()?;
        let disk = operators.next_disk;
        operators.next_disk += 1;
        (disk <= DISK_NUMBER_MAX).then(|| configs::storage_of(disk))
    }

    /// Installs the state `first` on a machine that has no daemon, and usually starts the daemon.
    fn begin_with(&mut self, node: usize, first: Durable) {
        self.put_state(node, first, Marks::new());
        self.start_or_forget(node);
    }

    /// Resets what the simulator tracks for `node`, because the node gets a new state. The node
    /// forgets how many disk writes each peer has reported (the *marks*), and what it knew of other
    /// clusters. Its disk also stops counting as rolled back.
    pub(crate) fn forget_marks(&mut self, node: usize) {
        if let Some(operators) = self.operators.as_mut() {
            operators.marks[node].stored.clear();
            operators.is_rolled_back[node] = false;
            operators.watches[node] = Watch::default();
        }
    }

    /// Starts the daemon, except in one case out of four, in which the operator forgets to.
    fn start_or_forget(&mut self, node: usize) {
        if !self.draw.one_in(4) {
            self.start(node);
        }
    }

    // ---- commands ----------------------------------------------------------------------------

    /// Simulates `init --from FILE` with a randomly chosen founding file.
    fn found_from_file(&mut self, node: usize) {
        let Some(operators) = &self.operators else { return };
        let mut document = self.draw.pick(&operators.files);
        // If the file does not list this machine, the operator adds the machine to a copy of the
        // file.
        if !lists(&document, &self.identity(node)) {
            let Some(longer) = self.with_more_members(&document, node) else { return };
            self.note_new_file(&longer);
            document = longer;
        }

        if self.has_lost_terms() {
            return;
        }

        let check = self.may_be_founded(node, &document);
        if !check.may_proceed {
            self.counters.add(Count::FoundingsRefused);
            return;
        }
        if check.has_hidden_conflict
            && let Some(operators) = self.operators.as_mut()
        {
            operators.lineage.part();
        }

        let cluster = document.config.cluster;
        let generation = document.config.generation;
        let identity = Identity { cluster, generation, ..self.identity(node) };
        self.begin_with(node, Durable::founding(identity, document));
        self.counters.add(Count::NodesFoundedLater);
    }

    /// Returns whether the last master's term has been forgotten, because every remaining disk
    /// holds a lower one. A node that is initialized with `init --from` would then reuse terms.
    /// Real operators would first write a higher term into its cluster.yaml, but the simulator does
    /// not model that.
    ///
    /// The result is true if this has happened within the original cluster, or across all clusters
    /// including the recovered ones.
    fn has_lost_terms(&self) -> bool {
        let Some(operators) = &self.operators else { return false };
        let generation_and_term = |node: usize| {
            let machine = &self.machines[node];
            let is_there = !machine.is_away && !machine.is_gone && self.may_run_daemon(node);
            is_there.then(|| (generation_at(machine), machine.disk.record().term))
        };
        let disks: Vec<_> = (0..self.plan.size).filter_map(generation_and_term).collect();

        let has_lost_in_first =
            operators.lineage.last_acting_term_of_first().is_some_and(|last_term| {
                !disks.iter().any(|(generation, term)| *generation == 0 && *term >= last_term)
            });
        let has_lost_overall = operators
            .lineage
            .last_acting_term()
            .is_some_and(|last_term| !disks.iter().any(|(_, term)| *term >= last_term));
        has_lost_in_first || has_lost_overall
    }

    /// Returns a copy of the founding file `document` (the input of `init --from`) with `node`
    /// added. Half of the time, all other uninitialized machines are added too.
    ///
    /// Returns `None` if `node` once had a state and has lost it. It may have used terms that it
    /// has forgotten, and could reuse them if it started from the founding file. Such a node must
    /// use `join`.
    fn with_more_members(&mut self, document: &Document, node: usize) -> Option<Document> {
        let mut seats = configs::seats(document, self.plan.size);
        let adds_all = self.draw.one_in(2);
        for other in 0..self.plan.size {
            let Identity { node: name, storage, .. } = self.identity(other);
            // A machine has never been initialized if it waits to be set up (`is_away`), and its
            // disk has never been replaced. Machine `i` starts with disk `i`.
            let is_new = configs::disk(storage) == other && self.machines[other].is_away;
            if other == node && !is_new {
                return None;
            }
            if is_new && (other == node || adds_all) {
                let role = Some(MemberRole::Voter);
                seats[configs::index(&name)] = Seat { role, disk: configs::disk(storage) };
            }
        }

        self.edits += 1;
        let longer = configs::seated(&seats, configs::settings(document), self.edits)?;
        let files = &mut self.operators.as_mut()?.files;
        files.truncate(FILES_MAX - 1);
        files.push(longer.clone());
        Some(longer)
    }

    /// Simulates one step of `invite` and `join`. If no committed configuration lists the node yet,
    /// proposes to add it as an observer. Otherwise creates the node's state from such a
    /// configuration.
    fn join_by_token(&mut self, node: usize) {
        let ours = self.identity(node);
        let running = self.machines.iter().filter_map(|machine| machine.node.as_ref());
        let documents = running.map(|running| running.committed());
        let documents: Vec<Document> = documents.filter(|one| lists(one, &ours)).cloned().collect();
        if documents.is_empty() {
            return self.propose_role(node, Some(MemberRole::Observer));
        }

        let document = self.draw.pick(&documents);
        // A `document` from term 0 is still the original cluster.yaml, so the new node would start
        // from term 0. If no remaining disk remembers the last master's term either, a term could
        // be used twice. Skip the join in that case.
        if document.position.term == Term(0) && self.has_lost_terms() {
            return;
        }

        let cluster = document.config.cluster;
        let generation = document.config.generation;
        let identity = Identity { cluster, generation, ..ours };
        self.begin_with(node, Durable::founding(identity, document));
        self.counters.add(Count::MachinesJoined);
    }

    /// Performs one step of adding `node` to the cluster that currently has a master. If `role` is
    /// `Voter`, this proposes to promote the node. Otherwise it discards the node's state and lets
    /// the node join as an observer.
    pub(crate) fn take_in(&mut self, node: usize, role: MemberRole) {
        if role == MemberRole::Voter {
            return self.propose_role(node, Some(role));
        }

        self.renew(node);
        // The first call adds the node to cluster.yaml. The second call creates its state.
        self.join_by_token(node);
        self.run_for(self.promise());
        self.join_by_token(node);
        self.start(node);
    }

    /// Proposes an edit of cluster.yaml that lists `node` with `role` and its current disk. A
    /// `role` of `None` removes the node.
    fn propose_role(&mut self, node: usize, role: Option<MemberRole>) {
        let is_up = |one: &usize| self.machines[*one].node.is_some();
        let running: Vec<usize> = (0..self.plan.size).filter(is_up).collect();
        if running.is_empty() {
            return;
        }

        // The edit is proposed on the master if its daemon is running, and on a random node
        // otherwise.
        let random_node = self.draw.pick(&running);
        let editor = self.acting().filter(|master| is_up(master)).unwrap_or(random_node);
        let Some(running) = self.machines[editor].node.as_ref() else { return };
        let committed = running.committed().clone();

        let Identity { node: name, storage, .. } = self.identity(node);
        let mut seats = configs::seats(&committed, self.plan.size);
        seats[configs::index(&name)] = Seat { role, disk: configs::disk(storage) };

        self.edits += 1;
        let settings = configs::settings(&committed);
        let cluster = committed.config.cluster;
        let generation = committed.config.generation;
        if let Some(document) = configs::seated(&seats, settings, self.edits) {
            let document = configs::of_cluster(document, cluster, generation);
            self.ask(editor, ClientRequest::Propose { revision: committed.revision, document });
        }
    }

    /// Simulates `init --renew`: the machine gets a new storage id and has to join again.
    fn renew(&mut self, node: usize) {
        let Some(storage) = self.new_storage() else { return };
        self.crash(node);

        let mut record = self.machines[node].disk.record().clone();
        if let Some(operators) = self.operators.as_mut() {
            operators.is_silenced[node] = false;
            if operators.written_at[node] != node {
                // The machine held a copy of another node's state, and used that node's name. Give
                // it its own name back.
                operators.written_at[node] = node;
                self.machines[node].id = configs::name(node);
            }
        }

        record.identity.node = self.machines[node].id.clone();
        record.identity.storage = storage;
        // After `init --renew`, the machine has a new storage id but no usable state. The simulator
        // keeps that id in `record`, so install the record, but mark the machine as not set up yet
        // (`is_away`).
        self.settle_in(node, record);
        self.machines[node].is_away = true;

        if let Some(operators) = self.operators.as_mut() {
            operators.lineage.wipe(generation_at(&self.machines[node]), &self.machines);
        }
        self.counters.add(Count::StatesRenewed);
    }

    /// Simulates `backup`. If there are too many backups, the oldest is dropped.
    fn back_up(&mut self, node: usize) {
        let record = self.machines[node].disk.record().clone();
        if let Some(operators) = self.operators.as_mut() {
            operators.backups.truncate(BACKUPS_MAX - 1);
            operators.backups.insert(0, record);
        }
    }

    /// Simulates the command `restore`, with a random backup. The node gets the backup's committed
    /// configuration, its term, and the length of its longest promise to a master
    /// (`promise_high_water`). The vote is not restored (R52).
    fn restore(&mut self, node: usize) {
        let backups = self.operators.as_ref().map_or(&[][..], |operators| &operators.backups);
        if backups.is_empty() {
            return;
        }

        let backup = self.draw.pick(backups);
        let Identity { cluster, generation, .. } = backup.identity;
        let identity = Identity { cluster, generation, ..self.identity(node) };
        let first = Durable {
            term: backup.term,
            promise_high_water: backup.promise_high_water,
            ..Durable::founding(identity, backup.committed)
        };

        self.begin_with(node, first);
        self.counters.add(Count::BackupsRestored);
    }

    /// Returns the machines other than `node` that have no state.
    fn free_machines(&self, node: usize) -> Vec<usize> {
        let is_free = |other: &usize| {
            let machine = &self.machines[*other];
            *other != node && machine.is_away && !machine.is_gone
        };
        (0..self.plan.size).filter(is_free).collect()
    }

    /// Copies or moves the state directory and node.yaml of `node` to a machine that has no state.
    fn copy(&mut self, command: Command, node: usize) {
        let free = self.free_machines(node);
        if free.is_empty() || !self.may_run_daemon(node) {
            return;
        }

        let target = self.draw.pick(&free);
        let is_moved = command == Command::Move;
        if is_moved {
            self.crash(node);
            self.machines[node].is_gone = true;
        }

        let id = self.machines[node].id.clone();
        if let Some(operators) = self.operators.as_mut() {
            if is_moved {
                // Simulate `confirm-moved`: the state counts as written on the machine `target`,
                // which also takes over the node's address.
                operators.written_at[target] = target;
                operators.addresses[configs::index(&id)] = target;
            } else {
                operators.written_at[target] = node;
            }
        }

        self.copy_state(node, target);
        self.start_or_forget(target);
        self.counters.add(if is_moved { Count::StatesMoved } else { Count::StatesCopied });
    }
}

/// Returns whether `document` lists the node `ours` with its storage id.
fn lists(document: &Document, ours: &Identity) -> bool {
    let listed = document.config.members.find(&ours.node);
    listed.is_some_and(|listed| listed.storage == ours.storage)
}
