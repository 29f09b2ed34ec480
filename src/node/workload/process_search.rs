//! Finds and kills the processes of a mastership that their supervisors have not ended.
//!
//! A process is found by its environment, by what was recorded while its supervisors lived
//! (`system::run_processes`), or because it descends from such a process. The callers decide when
//! to kill, and what to spare: `reaper` for one run of this daemon, `leftovers` for everything that
//! an earlier daemon left.

use std::collections::btree_map::{BTreeMap, Entry};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use quorate_config::wire::environment;
use quorate_protocol::durable::Identity;
use quorate_protocol::types::Term;
use quorate_system::cgroup::Cgroup;
use quorate_system::environment_scan::{EnvironmentScan, Marks, command_of};
use quorate_system::kill;
use quorate_system::pidfd::PidFd;
use quorate_system::procfs::{self, Process, Snapshot};
use quorate_system::run_processes::{RunProcesses, supervisors_of};

use crate::workload::run_record::RecordedRun;

/// The interval between checks while anything is alive.
pub(super) const CHECK_EVERY: Duration = Duration::from_millis(20);
/// The interval between checks for processes that do not die.
pub(super) const CHECK_STUCK_EVERY: Duration = Duration::from_millis(500);
/// The interval between log lines about the same processes.
pub(super) const LOG_EVERY: Duration = Duration::from_secs(10);

/// Which processes to find.
pub(super) enum Selector {
    /// Everything that ran as master of the node, with the runs that an earlier daemon recorded.
    Node(Vec<RecordedRun>),
    /// One run of this daemon, and other processes of its term that have no supervisor.
    Run { term: Term, spared: Vec<(i32, u64)>, processes: RunProcesses },
}

/// A repeated search for the same processes.
#[derive(Debug)]
pub(super) struct ProcessSearch {
    scan: EnvironmentScan,
    /// Runs whose process ids may have been reused; the first snapshot shows which were.
    unverified: Vec<RecordedRun>,
    runs: Vec<KnownRun>,
    /// The processes that were killed, until the kernel reports that they have ended.
    killed: BTreeMap<(i32, u64), Arc<PidFd>>,
}

#[derive(Debug)]
struct KnownRun {
    supervisors: Vec<(i32, u64)>,
    spared: Vec<(i32, u64)>,
    processes: RunProcesses,
    is_service_runner: bool,
}

/// What one search found alive.
#[derive(Default)]
pub(super) struct Found {
    /// Processes whose own supervisors are dead.
    pub(super) orphaned: Vec<Process>,
    /// Processes below a supervisor that is alive, or may be. Some may also be `orphaned`.
    pub(super) supervised: Vec<Process>,
    pub(super) supervisors: Vec<i32>,
    /// Processes that hang in the kernel, so that their environment cannot be read.
    pub(super) unread: Vec<Process>,
    /// What /proc showed.
    pub(super) snapshot: Snapshot,
}

impl ProcessSearch {
    pub(super) fn of(node: &Identity, selector: Selector) -> Self {
        let mut variables = vec![
            format!("{}={}", environment::CLUSTER_ID, node.cluster),
            format!("{}={}", environment::NODE, node.node),
            format!("{}=master", environment::ROLE),
        ];
        let (unverified, runs) = match selector {
            Selector::Node(recorded) => (recorded, Vec::new()),
            Selector::Run { term, spared, processes } => {
                variables.push(format!("{}={}", environment::TERM, term.0));
                (
                    Vec::new(),
                    vec![KnownRun {
                        supervisors: Vec::new(),
                        spared,
                        processes,
                        is_service_runner: false,
                    }],
                )
            }
        };
        Self { scan: EnvironmentScan::new(variables), unverified, runs, killed: BTreeMap::new() }
    }

    /// Searches /proc once. The process groups of runs without a supervisor are killed on the way,
    /// which also ends a program that forks and exits faster than /proc can be read.
    pub(super) fn find(&mut self) -> io::Result<Found> {
        let snapshot = self.snapshot()?;
        let marks = self.scan.read_all(&snapshot);
        let mut found = Found { unread: marks.unread.clone(), ..Found::default() };
        self.runs.iter().for_each(|run| run.find(&snapshot, &mut found));
        find_marked(&snapshot, &marks, &mut found);
        let roots: Vec<i32> = found.orphaned.iter().map(|one| one.pid).collect();
        found.orphaned.extend(snapshot.below(&roots, is_this_daemon));
        for list in [&mut found.orphaned, &mut found.supervised] {
            list.retain(|one| !one.is_dead());
            // One process may have been found in several ways.
            list.sort_by_key(Process::id);
            list.dedup_by_key(|one| one.id());
        }
        Ok(Found { snapshot, ..found })
    }

    /// The living descendants of the subreaper `root`, except those that are spared.
    pub(super) fn find_below(&mut self, root: i32) -> io::Result<Vec<Process>> {
        let snapshot = self.snapshot()?;
        let mut below = snapshot.below(&[root], |one| self.runs.iter().any(|run| run.spares(one)));
        below.retain(|one| !one.is_dead());
        Ok(below)
    }

    fn snapshot(&mut self) -> io::Result<Snapshot> {
        let snapshot = match Snapshot::take() {
            // Without /proc nothing runs here at all: the supervisors refuse to start.
            Err(error) if error.kind() == io::ErrorKind::NotFound => Snapshot::default(),
            outcome => outcome?,
        };
        self.runs.extend(self.unverified.drain(..).map(|run| KnownRun {
            processes: RunProcesses::restored(&run.processes, &snapshot),
            supervisors: run.supervisors,
            spared: run.spared,
            is_service_runner: run.is_service_runner,
        }));
        // The search may go on for hours, and process ids are reused.
        self.runs.iter_mut().for_each(|run| run.processes.observe(&[], &snapshot));
        Ok(snapshot)
    }

    /// Whether the process groups of the runs are dead. An earlier `find` must have killed them.
    pub(super) fn process_groups_are_dead(&self, found: &Found) -> bool {
        self.runs.iter().all(|run| run.processes.groups_are_dead(&found.snapshot))
    }

    /// One round of killing `cgroups`, and the processes that `list` finds.
    ///
    /// # Errors
    /// The last refusal of the kernel. Everything else was still killed.
    pub(super) fn kill<'a>(
        &mut self,
        cgroups: impl Iterator<Item = &'a Cgroup>,
        mut list: impl FnMut(&mut Self) -> Vec<Process>,
    ) -> io::Result<()> {
        // One that fails does not spare the others.
        let cgroups_killed = cgroups.map(Cgroup::kill).reduce(Result::and).unwrap_or(Ok(()));
        self.killed.retain(|_, one| !one.is_dead());
        let processes_killed = kill::stop_then_kill(|| {
            for one in list(self) {
                // A process that cannot be opened has ended, or is found again in the next round.
                if let Entry::Vacant(place) = self.killed.entry(one.id())
                    && let Ok(pinned) = PidFd::of(&one)
                {
                    place.insert(Arc::new(pinned));
                }
            }
            self.killed.values().cloned().collect()
        });
        processes_killed.and(cgroups_killed)
    }

    /// The processes that were killed and have not ended yet.
    pub(super) fn dying(&self) -> impl Iterator<Item = &PidFd> {
        self.killed.values().map(Arc::as_ref).filter(|one| !one.is_dead())
    }
}

impl KnownRun {
    fn spares(&self, one: &Process) -> bool {
        self.spared.contains(&one.id()) || is_this_daemon(one)
    }

    fn find(&self, snapshot: &Snapshot, found: &mut Found) {
        let is_supervisor = |one: &&Process| self.supervisors.contains(&one.id()) && !one.is_dead();
        let supervisors = snapshot.processes.iter().filter(is_supervisor);
        let supervisors: Vec<i32> = supervisors.map(|one| one.pid).collect();
        if supervisors.is_empty() {
            self.processes.kill_groups();
        }
        // A service runner starts a new supervisor to repeat a `stop` that was cut short. That may
        // take minutes, and the peers fence a node that stays silent meanwhile (R171). A `start`
        // below a supervisor that was not recorded yet is found by its environment.
        let cleans_up = |one: &Process| {
            self.is_service_runner
                && supervisors.contains(&one.parent)
                && !self.processes.has_seen(one, snapshot)
                && procfs::command_of(one.pid).starts_with("quorate guard")
        };
        let is_apart = |one: &Process| self.spares(one) || cleans_up(one);
        found.supervised.extend(snapshot.below(&supervisors, is_apart));
        let is_spared = |one: &Process| self.spares(one) || supervisors.contains(&one.pid);
        found.orphaned.extend(self.processes.find(snapshot, is_spared));
        found.supervisors.extend(supervisors);
    }
}

/// Finds processes by environment variables that only programs under this node's mastership have.
fn find_marked(snapshot: &Snapshot, marks: &Marks, found: &mut Found) {
    let is_marked =
        |one: &&Process| !one.is_dead() && !is_this_daemon(one) && marks.has_variables(one.pid);
    for one in snapshot.processes.iter().filter(is_marked) {
        match supervisors_of(one, marks) {
            Some(supervisors) if supervisors.is_empty() => found.orphaned.push(*one),
            supervisors => {
                found.supervisors.extend(supervisors.unwrap_or_default());
                found.supervised.push(*one);
            }
        }
    }
}

fn is_this_daemon(one: &Process) -> bool {
    one.pid == std::process::id().cast_signed()
}

/// The label of the control groups of programs under the mastership of `node`.
pub(super) fn cgroup_label(node: &Identity) -> String {
    format!("{}/{}", node.cluster, node.node)
}

/// Names a process by its command line.
pub(super) fn describe(one: &Process) -> String {
    kill::name(one.pid, &command_of(one.pid))
}

/// Names a process of `Found::unread`, whose command line cannot be read either.
pub(super) fn describe_unread(one: &Process) -> String {
    kill::name(one.pid, &procfs::name_of(one.pid))
}
