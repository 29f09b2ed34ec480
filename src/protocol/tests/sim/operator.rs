//! What operators type, at any machine and in any order: they found nodes, join, renew, restore
//! and recover them, copy and move state directories, and leave all of it half done.
//! Never writes a state of its own making: what a command writes comes from the protocol's own
//! code. What it asks first is told here in the simulator's terms.

mod copies;
mod identity;
mod meeting;
mod recovery;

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
use crate::tests::sim::missing::Missing;
use crate::tests::sim::operator::copies::Twins;
use crate::tests::sim::operator::identity::{Checks, Marks};
use crate::tests::sim::operator::meeting::{Origin, Watch};
use crate::tests::sim::world::{Due, World};
use crate::types::{NodeId, StorageId, Term};

/// So many founding files are kept.
const FILES_MAX: usize = 4;
/// So many backups are kept.
const BACKUPS_MAX: usize = 4;
/// Storage ids with higher numbers are not given out.
const DISK_NUMBER_MAX: usize = 250;

/// What is typed, and on which machine.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Command {
    /// `init --from FILE`, with a file that others were founded from, or one with more lines.
    Found,
    /// `invite` somewhere, and `join` here; again, if that was broken off.
    Join,
    /// `init --renew`.
    Renew,
    /// `backup`.
    Backup,
    /// `restore`, with any backup there is.
    Restore,
    /// `recover --generation`, with or without backups.
    Recover,
    /// `node promote`.
    Promote,
    /// `node remove`; the daemon goes on, or is started again later.
    Remove,
    /// The state directory is copied to another machine, and a daemon is started there.
    Copy,
    /// The same, and `confirm-moved`: the old machine is gone for good.
    Move,
    /// `serve`.
    Start,
    /// The machine is taken away for repair, and comes back as it was.
    Repair,
    /// The machine is copied while it runs, and both go on.
    CopyMachine,
    /// A snapshot of the disk is put back.
    RollBack,
    /// `confirm-moved`, for a state that was copied.
    ConfirmMoved,
}

/// Where there is no state.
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
/// Where there is a state and no daemon.
const WITHOUT_DAEMON: [Command; 6] = [
    Command::Start,
    Command::Start,
    Command::Renew,
    Command::Recover,
    Command::Copy,
    Command::Move,
];
/// What else is typed there where people copy machines.
const WITHOUT_DAEMON_COPIED: [Command; 3] =
    [Command::RollBack, Command::ConfirmMoved, Command::ConfirmMoved];
/// Where a daemon runs.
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
/// What else is typed there where people copy machines.
const WITH_DAEMON_COPIED: [Command; 2] = [Command::CopyMachine, Command::RollBack];

/// What operators have at hand, and what their machines are.
pub(crate) struct Operators {
    /// The generations they have made.
    pub(crate) lineage: Lineage,
    /// The files that nodes are founded from.
    files: Vec<Document>,
    /// What `backup` wrote.
    backups: Vec<Durable>,
    /// The machine on which each machine's state was written.
    written_at: Vec<usize>,
    /// Whose disk says nothing any more, since its cluster was founded twice.
    pub(crate) is_silenced: Vec<bool>,
    /// The machine that answers at each node's address.
    addresses: Vec<usize>,
    /// The number of the next storage id.
    next_disk: usize,
    /// What each machine's daemon knows of the others' identities.
    checks: Vec<Checks>,
    /// Two machines that use one key, if there are any.
    twins: Option<Twins>,
    /// What the hypervisor kept of each machine's disk.
    snapshots: Vec<Vec<Snapshot>>,
    /// Whose disk has forgotten something.
    is_old: Vec<bool>,
    /// What each generation was recovered from.
    origins: Vec<Origin>,
    /// What each machine knows of other clusters.
    watches: Vec<Watch>,
    /// Founding files that were written after a recovery, and list none of its machines.
    unaware_files: Vec<Document>,
}

impl World {
    /// A cluster is founded on some of the machines that its file lists, perhaps not on all.
    pub(crate) fn found_by_hand(&mut self) {
        let size = self.plan.size;
        let listed = 1 + self.draw.index(size);
        let settings = self.plan.settings[0];
        let some = configs::document_of(&self.plan.roles[..listed], settings, 0);
        let founding = some.or_else(|| configs::document_of(&self.plan.roles, settings, 0));
        let founding = founding.expect("somebody may lead");
        for node in 0..size {
            let is_listed = founding.config.members.find(&configs::name(node)).is_some();
            let is_left_out = node > 0 && self.draw.one_in(3);
            self.settle_in(node, configs::founding(node, &founding));
            self.machines[node].is_away = !is_listed || is_left_out;
        }
        self.employ_operators(founding);
    }

    /// There are operators from now on, who have the file that this cluster was founded from.
    pub(crate) fn employ_operators(&mut self, founding: Document) {
        let size = self.plan.size;
        let first = |machine: &Machine| vec![Snapshot::of(machine.disk.record().clone())];
        let snapshots = self.machines.iter().map(first).collect();
        self.operators = Some(Box::new(Operators {
            lineage: Lineage::new(),
            files: vec![founding],
            backups: Vec::new(),
            written_at: (0..size).collect(),
            is_silenced: vec![false; size],
            addresses: (0..size).collect(),
            next_disk: size,
            checks: (0..size).map(|_| Checks::default()).collect(),
            twins: None,
            snapshots,
            is_old: vec![false; size],
            origins: vec![Origin::default()],
            watches: vec![Watch::default(); size],
            unaware_files: Vec::new(),
        }));
    }

    /// Somebody types something at this machine, and goes on there, or forgets about it.
    pub(crate) fn type_something(&mut self, at: usize) {
        let machine = &self.machines[at];
        if machine.is_gone || self.operators.is_none() {
            return;
        }
        if self.is_copy(at) {
            return self.stop_copy();
        }
        let machine = &self.machines[at];
        let copies = self.plan.has_copies && self.draw.one_in(3);
        let choices: &[Command] = match &machine.node {
            _ if machine.is_away => &WITHOUT_STATE,
            None if copies => &WITHOUT_DAEMON_COPIED,
            None => &WITHOUT_DAEMON,
            Some(_) if copies => &WITH_DAEMON_COPIED,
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
            // Whoever gets its first state now cannot know what that disk said.
            Command::Found | Command::Join | Command::Restore if self.has_old_disk() => {}
            Command::Found => self.found_from_file(at),
            Command::Join => self.join_by_token(at),
            Command::Renew => self.renew(at),
            Command::Backup => self.back_up(at),
            Command::Restore => self.restore(at),
            Command::Recover => self.recover(at),
            Command::Promote => self.enter(at, Some(MemberRole::Voter)),
            Command::Remove => self.enter(at, None),
            Command::Copy | Command::Move => self.copy(command, at),
            Command::Start => self.start(at),
            Command::CopyMachine => self.copy_machine(at),
            Command::RollBack => self.roll_back(at),
            Command::ConfirmMoved => self.confirm_moved(at),
            Command::Repair => {
                self.lose_power(at);
                let away = self.promise() * 40;
                let away = self.draw.skewed(Duration::from_millis(1), away);
                self.queue.put(self.now.after(away), Due::Start { node: at });
            }
        }
    }

    // ---- where machines are ------------------------------------------------------------------

    /// The machine that answers at the address of this node, if it still is that node.
    pub(crate) fn at_address(&self, id: &NodeId) -> Option<usize> {
        let index = configs::index(id);
        let Some(operators) = &self.operators else { return Some(index) };
        Some(operators.addresses[index]).filter(|machine| self.machines[*machine].id == *id)
    }

    /// Whether the state on this machine was written there, and is not silenced; else no daemon
    /// starts from it.
    pub(crate) fn is_at_home(&self, node: usize) -> bool {
        let Some(operators) = &self.operators else { return true };
        let is_here = operators.written_at[node] == node;
        !operators.is_silenced[node] && (is_here || self.missing == Some(Missing::CopyRefusal))
    }

    pub(crate) fn identity(&self, node: usize) -> Identity {
        self.machines[node].disk.record().identity.clone()
    }

    fn new_storage(&mut self) -> Option<StorageId> {
        let operators = self.operators.as_mut()?;
        operators.next_disk += 1;
        let disk = Some(operators.next_disk - 1).filter(|disk| *disk <= DISK_NUMBER_MAX);
        disk.map(configs::storage_of)
    }

    /// A machine without a daemon gets this state, and a daemon that begins with it.
    fn begin_with(&mut self, node: usize, first: Durable) {
        self.put_state(node, first, Marks::new());
        self.start_or_forget(node);
    }

    fn start_or_forget(&mut self, node: usize) {
        if !self.draw.one_in(4) {
            self.start(node);
        }
    }

    // ---- commands ----------------------------------------------------------------------------

    fn found_from_file(&mut self, node: usize) {
        let Some(operators) = &self.operators else { return };
        let mut document = self.draw.pick(&operators.files);
        if !lists(&document, &self.identity(node)) {
            let Some(longer) = self.with_more_lines(&document, node) else { return };
            self.note_new_file(&longer);
            document = longer;
        }
        if self.has_lost_terms() {
            return;
        }
        let (may_be_founded, is_apart) = self.may_be_founded(node, &document);
        if !may_be_founded {
            self.counters.add(Count::FoundingsRefused);
            return;
        }
        if let Some(operators) = self.operators.as_mut().filter(|_| is_apart) {
            operators.lineage.part();
        }
        let cluster = document.config.cluster;
        let generation = document.config.generation;
        let identity = Identity { cluster, generation, ..self.identity(node) };
        self.begin_with(node, Durable::founding(identity, document));
        self.counters.add(Count::NodesFoundedLater);
    }

    /// Whether whoever led the first generation, or last of all, is lost with its terms: then
    /// people write a higher one into the file before they found others from it.
    fn has_lost_terms(&self) -> bool {
        let Some(operators) = &self.operators else { return false };
        let known = |node: usize| {
            let machine = &self.machines[node];
            let is_there = !machine.is_away && !machine.is_gone && self.is_at_home(node);
            is_there.then(|| (generation_at(machine), machine.disk.record().term))
        };
        let known: Vec<_> = (0..self.plan.size).filter_map(known).collect();
        let first = operators.lineage.first_came_to();
        let last = operators.lineage.came_to();
        let knows_first = known.iter().any(|one| one.0 == 0 && Some(one.1) >= first);
        let knows_last = known.iter().any(|one| Some(one.1) >= last);
        first.is_some() && !knows_first || last.is_some() && !knows_last
    }

    /// The founding file grows by the line of this node, and perhaps by those of all that have no
    /// state yet. Who had one joins: under a new storage id it would be told its old terms only
    /// after it has led.
    fn with_more_lines(&mut self, document: &Document, node: usize) -> Option<Document> {
        let mut seats = configs::seats(document, self.plan.size);
        let takes_all = self.draw.one_in(2);
        for other in 0..self.plan.size {
            let Identity { node: name, storage, .. } = self.identity(other);
            let is_new = configs::disk(storage) == other && self.machines[other].is_away;
            if other == node && !is_new {
                return None;
            }
            if is_new && (other == node || takes_all) {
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

    /// The node's line is entered, and once that is committed its state is founded from it.
    fn join_by_token(&mut self, node: usize) {
        let ours = self.identity(node);
        let running = self.machines.iter().filter_map(|machine| machine.node.as_ref());
        let documents = running.map(|running| running.committed());
        let documents: Vec<Document> = documents.filter(|one| lists(one, &ours)).cloned().collect();
        if documents.is_empty() {
            return self.enter(node, Some(MemberRole::Observer));
        }
        let document = self.draw.pick(&documents);
        if document.position.term == Term(0) && self.has_lost_terms() {
            return;
        }
        let cluster = document.config.cluster;
        let generation = document.config.generation;
        let identity = Identity { cluster, generation, ..ours };
        self.begin_with(node, Durable::founding(identity, document));
        self.counters.add(Count::MachinesJoined);
    }

    /// The machine gets that role in the cluster that has a master; an observer joins anew.
    pub(crate) fn take_in(&mut self, node: usize, role: MemberRole) {
        if role == MemberRole::Voter {
            return self.enter(node, Some(role));
        }
        self.renew(node);
        self.join_by_token(node);
        self.run_for(self.promise());
        self.join_by_token(node);
        self.start(node);
    }

    /// Somebody edits the line of this node, with the disk that it has now.
    fn enter(&mut self, node: usize, role: Option<MemberRole>) {
        let is_up = |one: &usize| self.machines[*one].node.is_some();
        let running: Vec<usize> = (0..self.plan.size).filter(is_up).collect();
        if running.is_empty() {
            return;
        }
        let any = self.draw.pick(&running);
        let editor = self.acting().filter(|master| is_up(master)).unwrap_or(any);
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

    fn renew(&mut self, node: usize) {
        let Some(storage) = self.new_storage() else { return };
        self.crash(node);
        let mut record = self.machines[node].disk.record().clone();
        if let Some(operators) = self.operators.as_mut() {
            operators.is_silenced[node] = false;
            if operators.written_at[node] != node {
                // A copy becomes the node that this machine was.
                operators.written_at[node] = node;
                self.machines[node].id = configs::name(node);
            }
        }
        record.identity.node = self.machines[node].id.clone();
        record.identity.storage = storage;
        self.settle_in(node, record);
        self.machines[node].is_away = true;
        if let Some(operators) = self.operators.as_mut() {
            operators.lineage.wipe(generation_at(&self.machines[node]), &self.machines);
        }
        self.counters.add(Count::StatesRenewed);
    }

    fn back_up(&mut self, node: usize) {
        let record = self.machines[node].disk.record().clone();
        if let Some(operators) = self.operators.as_mut() {
            operators.backups.truncate(BACKUPS_MAX - 1);
            operators.backups.insert(0, record);
        }
    }

    /// What is kept beside the backup's document, and no vote (R52).
    fn restore(&mut self, node: usize) {
        let backups = self.operators.as_ref().map_or(&[][..], |operators| &operators.backups);
        if backups.is_empty() {
            return;
        }
        let kept = self.draw.pick(backups);
        let Identity { cluster, generation, .. } = kept.identity;
        let identity = Identity { cluster, generation, ..self.identity(node) };
        let first = Durable {
            term: kept.term,
            promise_high_water: kept.promise_high_water,
            ..Durable::founding(identity, kept.committed)
        };
        self.begin_with(node, first);
        self.counters.add(Count::BackupsRestored);
    }

    /// Other machines that have no state.
    fn free_machines(&self, node: usize) -> Vec<usize> {
        let is_free = |other: &usize| {
            let machine = &self.machines[*other];
            *other != node && machine.is_away && !machine.is_gone
        };
        (0..self.plan.size).filter(is_free).collect()
    }

    /// The state directory and node.yaml go to a machine that has no state.
    fn copy(&mut self, command: Command, node: usize) {
        let free = self.free_machines(node);
        if free.is_empty() || !self.is_at_home(node) {
            return;
        }
        let target = self.draw.pick(&free);
        if command == Command::Move {
            self.crash(node);
            self.machines[node].is_gone = true;
        }
        let id = self.machines[node].id.clone();
        if let Some(operators) = self.operators.as_mut() {
            let is_moved = command == Command::Move;
            operators.written_at[target] = if is_moved { target } else { node };
            if is_moved {
                operators.addresses[configs::index(&id)] = target;
            }
        }
        self.copy_state(node, target);
        self.start_or_forget(target);
        let is_moved = command == Command::Move;
        self.counters.add(if is_moved { Count::StatesMoved } else { Count::StatesCopied });
    }
}

/// Whether this document has the line of that node, with its disk.
fn lists(document: &Document, ours: &Identity) -> bool {
    let listed = document.config.members.find(&ours.node);
    listed.is_some_and(|listed| listed.storage == ours.storage)
}
