//! Processes that still run as master of this node although its daemon is dead. They are ended
//! before this daemon takes part in any election, and count as alive as long as the system shows
//! them.
//!
//! If the supervisors of `quorate run` are dead too, as after `pkill -9 quorate`, nothing else
//! would end the processes: they are killed at once. Living supervisors end them by their own
//! clocks. They get a SIGCONT in case they are stopped, and what is left when the old lease is over
//! is killed.
//!
//! The processes are found by control group, by environment, and by the list of the previous daemon
//! (`run_record`).

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::io;
use std::ops::ControlFlow;
use std::time::Duration;

use crossbeam_channel::Receiver;
use rustix::process::Signal as ProcessSignal;

use crate::daemon::sd_notify::Supervisor;
use crate::daemon::storage::state_file::StateFile;
use crate::daemon::workload::run_record::{self, Recorded, RecordedMaster, RecordedRun};
use crate::protocol::durable::Identity;
use crate::protocol::types::Moment;
use crate::system::cgroup::{Cgroup, PopulatedCgroup};
use crate::system::clock;
use crate::system::environment_scan::{EnvironmentScan, Marks, command_of};
use crate::system::pidfd::PidFd;
use crate::system::procfs::{self, Process, Snapshot};
use crate::system::run_processes::{RunProcesses, supervisors_of};
use crate::system::signals::Signal;
use crate::wire::environment;

/// The interval between checks while anything is alive.
const LOOK_AGAIN: Duration = Duration::from_millis(20);
/// The interval between checks for processes that do not die.
const LOOK_LATER: Duration = Duration::from_millis(500);
/// After this time, the longer interval applies.
const QUICK_FOR: Duration = Duration::from_secs(10);
/// The interval between log lines, and between signals that wake supervisors.
const TELL_AGAIN: Duration = Duration::from_secs(10);
/// How much longer the service manager is asked to wait, each time.
const START_LATER: Duration = Duration::from_secs(60);
/// At most this many processes are named in a log line.
const NAMED_MAX: usize = 3;

/// Ends what earlier daemons of `nodes`, all of which are this node, left behind, and returns when
/// none of it is alive. Aborted by a signal that ends this daemon. The result is the mastership in
/// which the last daemon ended, if it did.
pub fn end_all(
    nodes: &[Identity],
    store: &StateFile,
    signals: &Receiver<Signal>,
) -> ControlFlow<(), Option<RecordedMaster>> {
    let (directory, timing) = (store.directory(), store.last().committed.config.timing);
    // No lease that they granted lasts longer.
    let lease_end = clock::now().after(timing.dead_after() + timing.kill());
    let recorded = run_record::read(directory);
    let Recorded { mut runs, master, .. } = recorded.unwrap_or_else(|why| {
        log::warn!(
            "{why}: what an earlier daemon left running as master is found by its environment and \
             its control group only"
        );
        Recorded::default()
    });
    for node in nodes {
        let mut leftovers = Leftovers::of(node, std::mem::take(&mut runs), lease_end);
        while !leftovers.kill_and_check() {
            if let Ok(Signal::Leave(number)) = signals.recv_timeout(leftovers.pause()) {
                log::warn!("signal {number}: ending, and what ran as master before may still live");
                return ControlFlow::Break(());
            }
        }
    }
    if directory.has(run_record::FILE) {
        run_record::forget(directory);
    }
    // After an orderly end, the node has voted in a later term or has no quiet period.
    let last = store.last();
    let may_be_promised = !last.promise_high_water.is_zero();
    ControlFlow::Continue(master.filter(|master| may_be_promised && master.term == last.term.0))
}

/// Whether nothing runs as master of `node`, by control groups and environment. Kills nothing.
pub(crate) fn are_gone(node: &Identity) -> bool {
    Leftovers::of(node, Vec::new(), clock::now()).find().is_none()
}

/// The search for processes of one node.
struct Leftovers {
    /// The label of its control groups.
    owner: String,
    scan: EnvironmentScan,
    recorded: Vec<RecordedRun>,
    /// The same runs, once the first check has shown which process ids still refer to their
    /// processes.
    runs: Option<Vec<RunProcesses>>,
    began: Moment,
    lease_end: Moment,
    /// When the next log line is due, and supervisors are woken again.
    next_line: Option<Moment>,
    /// Processes that were seen alive.
    pinned: BTreeMap<(i32, u64), PidFd>,
    service_manager: Option<Supervisor>,
}

/// What one check found alive.
#[derive(Default)]
struct Living {
    /// Processes below supervisors that are alive, or may be.
    supervised: Vec<Process>,
    supervisors: Vec<i32>,
    /// Processes that nothing else ends.
    left: Vec<Process>,
    groups: Vec<PopulatedCgroup>,
    /// Processes that could not be identified.
    unread: Vec<Process>,
    /// Why nothing is known at all.
    trouble: Option<io::Error>,
}

impl Living {
    fn is_nothing(&self) -> bool {
        !self.has_any() && self.unread.is_empty() && self.trouble.is_none()
    }

    /// Whether anything that surely ran as master is alive.
    fn has_any(&self) -> bool {
        !(self.supervised.is_empty() && self.left.is_empty() && self.groups.is_empty())
    }

    /// Some of the processes, for people.
    fn names(&self) -> String {
        let groups = self.groups.iter().map(|found| found.group.to_string());
        let processes = self.left.iter().chain(&self.supervised).map(named);
        let all = processes.chain(self.unread.iter().map(unread)).chain(groups);
        all.take(NAMED_MAX).collect::<Vec<_>>().join(", ")
    }
}

impl Leftovers {
    fn of(node: &Identity, recorded: Vec<RecordedRun>, lease_end: Moment) -> Self {
        let variables = vec![
            format!("{}={}", environment::CLUSTER_ID, node.cluster),
            format!("{}={}", environment::NODE, node.node),
            format!("{}=master", environment::ROLE),
        ];
        Self {
            owner: format!("{}/{}", node.cluster, node.node),
            scan: EnvironmentScan::new(variables),
            recorded,
            runs: None,
            began: clock::now(),
            lease_end,
            next_line: None,
            pinned: BTreeMap::default(),
            service_manager: None,
        }
    }

    /// Checks once, and acts on the result; true when nothing is alive.
    fn kill_and_check(&mut self) -> bool {
        let Some(living) = self.find() else { return true };
        let now = clock::now();
        let is_over = now.has_surely_reached(self.lease_end);
        let refused = self.kill(&living, is_over);
        if self.next_line.is_none_or(|next| now.has_surely_reached(next)) {
            let later = now.after(TELL_AGAIN);
            self.next_line = Some(if is_over { later } else { later.earliest(self.lease_end) });
            wake(&living.supervisors);
            let names = living.names();
            tell(&living, &names, refused, is_over);
            let manager = || Supervisor::named(|name| std::env::var_os(name));
            let manager = self.service_manager.get_or_insert_with(manager);
            manager.waiting(&format!("waiting for the end of {names}"), START_LATER);
        }
        false
    }

    fn find(&mut self) -> Option<Living> {
        // A process that forks and exits all the time may be missed once.
        (0..2).map(|_| self.living()).find(|living| !living.is_nothing())
    }

    fn pause(&self) -> Duration {
        let is_new = !clock::now().has_surely_reached(self.began.after(QUICK_FOR));
        // A failover may be waiting for this.
        let soon = (clock::now().waited_since(self.began) / 2).min(LOOK_AGAIN);
        if is_new { soon } else { LOOK_LATER }
    }

    fn living(&mut self) -> Living {
        let groups = Cgroup::populated(&self.owner);
        let snapshot = match Snapshot::take() {
            Ok(snapshot) => snapshot,
            // Without /proc nothing runs here at all: `quorate run` and the hook supervisor refuse
            // to start.
            Err(error) if error.kind() == io::ErrorKind::NotFound => Snapshot::default(),
            Err(error) => return Living { trouble: Some(error), ..Living::default() },
        };
        let marks = self.scan.read_all(&snapshot);
        let mut living = Living { groups, unread: marks.unread.clone(), ..Living::default() };
        self.find_recorded(&snapshot, &mut living);
        find_marked(&snapshot, &marks, &mut living);
        let roots: Vec<i32> = living.left.iter().map(|one| one.pid).collect();
        let below = snapshot.below(&roots, |one| one.pid == std::process::id().cast_signed());
        living.left.extend(below.into_iter().filter(|one| !one.is_dead()));
        let is_below = |one: &Process| living.supervised.iter().any(|other| other.is(one));
        living.left.retain(|one| !is_below(one));
        // One process may have been found in several ways.
        for found in [&mut living.left, &mut living.supervised] {
            found.sort_unstable_by_key(Process::id);
            found.dedup_by_key(|one| one.id());
        }
        living
    }

    fn find_recorded(&mut self, snapshot: &Snapshot, living: &mut Living) {
        let recorded = &self.recorded;
        let runs = self.runs.get_or_insert_with(|| {
            recorded.iter().map(|run| RunProcesses::restored(&run.processes, snapshot)).collect()
        });
        for (run, processes) in recorded.iter().zip(runs) {
            // This may take hours, and process ids are reused.
            processes.observe(&[], snapshot);
            let is_spared = |one: &Process| {
                run.spared.contains(&one.id()) || one.pid == std::process::id().cast_signed()
            };
            let is_supervisor =
                |one: &&Process| run.supervisors.contains(&one.id()) && !one.is_dead();
            let supervisors = snapshot.processes.iter().filter(is_supervisor);
            let supervisors: Vec<i32> = supervisors.map(|one| one.pid).collect();
            if supervisors.is_empty() {
                processes.kill_groups();
            }
            living.supervised.extend(snapshot.below(&supervisors, is_spared));
            let left = processes.find(snapshot, &Marks::default(), |one| {
                is_spared(one) || supervisors.contains(&one.pid)
            });
            living.left.extend(left);
            living.supervisors.extend(supervisors);
        }
        living.supervised.retain(|one| !one.is_dead());
    }

    /// Kills what nothing else ends, and everything once the old lease is over. Returns the error,
    /// if the system refused.
    fn kill(&mut self, living: &Living, is_over: bool) -> Option<io::Error> {
        let mut refused = None;
        for found in living.groups.iter().filter(|found| is_over || found.is_left_behind()) {
            // A group that was removed meanwhile needs no kill.
            refused = found.group.kill().err().filter(|_| !found.group.is_empty()).or(refused);
        }
        let supervised = living.supervised.iter().filter(|_| is_over);
        let all: Vec<&Process> = living.left.iter().chain(supervised).collect();
        self.pinned.retain(|_, one| !one.is_dead());
        for one in all {
            if let Entry::Vacant(place) = self.pinned.entry(one.id()) {
                // The process has ended meanwhile.
                let Ok(pinned) = PidFd::of(one) else { continue };
                place.insert(pinned);
            }
            let pinned = self.pinned.get(&one.id());
            refused = pinned.and_then(|one| one.signal(ProcessSignal::KILL).err()).or(refused);
        }
        refused
    }
}

fn tell(living: &Living, names: &str, refused: Option<io::Error>, is_over: bool) {
    match refused {
        Some(error) => log::error!(
            "an earlier daemon left this running as master: {names}, and this one may not kill it \
             ({error}): end it by hand; this node takes no part before"
        ),
        // These are named below.
        None if !living.has_any() => {}
        None if is_over || !living.left.is_empty() => {
            log::warn!("killing what an earlier daemon left running as master: {names}");
        }
        None => log::info!(
            "waiting for what an earlier daemon left running as master, and its supervisor ends: \
             {names}"
        ),
    }
    if !living.unread.is_empty() {
        log::error!(
            "{} processes hang in the kernel and may have run as master, such as {}: this node \
             takes no part before they can be read or end",
            living.unread.len(),
            unread(&living.unread[0])
        );
    }
    if let Some(error) = &living.trouble {
        log::error!("the processes of this machine cannot be listed: {error}; trying again");
    }
}

/// Finds processes by environment variables that only programs under this node's mastership have.
fn find_marked(snapshot: &Snapshot, marks: &Marks, living: &mut Living) {
    let us = std::process::id().cast_signed();
    let is_marked =
        |one: &&Process| !one.is_dead() && one.pid != us && marks.has_variables(one.pid);
    for one in snapshot.processes.iter().filter(is_marked) {
        match supervisors_of(one, marks) {
            Some(supervisors) if supervisors.is_empty() => living.left.push(*one),
            supervisors => {
                living.supervisors.extend(supervisors.unwrap_or_default());
                living.supervised.push(*one);
            }
        }
    }
}

/// Continues supervisors that were stopped: they then see that their time is over.
fn wake(supervisors: &[i32]) {
    for pid in supervisors {
        let Ok(Some(process)) = Process::read(*pid) else { continue };
        if let Err(error) = PidFd::of(&process).and_then(|one| one.signal(ProcessSignal::CONT)) {
            log::debug!("cannot wake process {pid}: {error}");
        }
    }
}

fn named(one: &Process) -> String {
    format!("process {} ({})", one.pid, command_of(one.pid))
}

/// Describes a process whose command line cannot be read either.
fn unread(one: &Process) -> String {
    format!("process {} ({})", one.pid, procfs::name_of(one.pid))
}
