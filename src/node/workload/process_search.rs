//! Finds and kills processes that ran as master, and that their supervisors have not ended.
//!
//! A *run* is the process tree of one client, which is a `quorate run` or the service runner. Its
//! *supervisors* are the client itself and the helper processes that watch its programs.
//!
//! A process is found in one of three ways:
//!
//! - by its environment variables,
//! - by the ids that were recorded while its supervisors were alive (`system::run_processes`),
//! - as a descendant of a process that was already found.
//!
//! The callers decide when to kill and what to spare. `reaper` handles one run of this daemon, and
//! `leftovers` handles everything that an earlier daemon left behind.

use std::collections::btree_map::{BTreeMap, Entry};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use quorate_protocol::durable::Identity;
use quorate_protocol::sorting::SortOn;
use quorate_protocol::types::Term;
use quorate_system::cgroup::Cgroup;
use quorate_system::environment_scan::{EnvironmentScan, Marks, command_of};
use quorate_system::kill;
use quorate_system::pidfd::PidFd;
use quorate_system::procfs::{self, Process, Snapshot};
use quorate_system::run_processes::{RunProcesses, supervisors_of};
use quorate_wire::environment;

use crate::workload::paused_groups::PausedGroups;
use crate::workload::run_record::RecordedRun;

/// The interval between checks while processes are alive.
pub(super) const CHECK_EVERY: Duration = Duration::from_millis(20);
/// The interval between checks once the processes count as stuck.
pub(super) const CHECK_STUCK_EVERY: Duration = Duration::from_millis(500);
/// The interval between log lines about the same processes.
pub(super) const LOG_EVERY: Duration = Duration::from_secs(10);

/// The pid and the start time of a process. Both are needed, because the kernel reuses pids.
type ProcessId = (i32, u64);
/// Which processes to find.
pub(super) enum Selector {
    /// Selects all processes that the node ran as master. The value lists the runs that an earlier
    /// daemon has recorded.
    Node(Vec<RecordedRun>),
    /// Selects the processes of one `quorate run` that is connected to this daemon, except for the
    /// processes in `spared`. Also selects every other process that was started in `term` and has
    /// lost its supervisor.
    Run { term: Term, spared: Vec<ProcessId>, processes: RunProcesses },
}

/// A repeated search for the same processes.
#[derive(Debug)]
pub(super) struct ProcessSearch {
    /// Finds processes by the environment variables that quorate gives to the master's programs.
    scan: EnvironmentScan,
    /// The process trees that an earlier daemon has recorded. The kernel may have reused their pids
    /// since then. They are checked against the first snapshot of /proc, and then moved to `runs`.
    unverified: Vec<RecordedRun>,
    runs: Vec<KnownRun>,
    /// The processes that were killed. `kill` adds them, and drops the dead ones at the start of
    /// its next round. `dying` therefore has to filter out those that have ended since.
    killed: BTreeMap<ProcessId, Arc<PidFd>>,
}

/// A run whose processes the search follows.
#[derive(Debug)]
struct KnownRun {
    /// The processes that would normally end the run: the client and its supervisor.
    supervisors: Vec<ProcessId>,
    /// Processes that do not belong to the run, and must not be killed.
    spared: Vec<ProcessId>,
    /// The processes that were observed below the supervisors.
    processes: RunProcesses,
    is_service_runner: bool,
}

/// The living processes that one search has found.
#[derive(Default)]
pub(super) struct Found {
    /// Processes whose own supervisors are dead, and also the recorded processes of every known
    /// run, even if its supervisor is alive (see `KnownRun::find`).
    pub(super) orphaned: Vec<Process>,
    /// Processes below a supervisor that is or may be alive. Some of them may also be listed in
    /// `orphaned`.
    pub(super) supervised: Vec<Process>,
    /// The pids of the living supervisors. A pid may be listed more than once.
    pub(super) supervisors: Vec<i32>,
    /// Processes that hang in the kernel, so that their environment cannot be read.
    pub(super) unread: Vec<Process>,
    /// The snapshot of /proc on which the search was based.
    pub(super) snapshot: Snapshot,
}

impl ProcessSearch {
    /// Prepares a search for the processes of `node` that `selector` describes.
    pub(super) fn of(node: &Identity, selector: Selector) -> Self {
        let mut variables = vec![
            format!("{}={}", environment::CLUSTER_ID, node.cluster),
            format!("{}={}", environment::NODE, node.node),
            format!("{}=master", environment::ROLE),
        ];

        let mut unverified = Vec::new();
        let mut runs = Vec::new();
        match selector {
            Selector::Node(recorded) => unverified = recorded,
            Selector::Run { term, spared, processes } => {
                variables.push(format!("{}={}", environment::TERM, term.0));
                // Leave the list of supervisors empty, because the caller (`Reaper`) watches them
                // itself.
                let supervisors = Vec::new();
                runs.push(KnownRun { supervisors, spared, processes, is_service_runner: false });
            }
        }

        Self { scan: EnvironmentScan::new(variables), unverified, runs, killed: BTreeMap::new() }
    }

    /// Searches /proc once. As a side effect, kills the process groups of runs that have no
    /// supervisor. Killing a whole group also ends a program that forks and exits too fast to be
    /// found in /proc.
    pub(super) fn find(&mut self) -> io::Result<Found> {
        let paused = PausedGroups::of(&self.unverified)?;
        let snapshot = self.snapshot()?;
        let marks = self.scan.read_all(&snapshot);
        let mut found = Found { unread: marks.unread.clone(), ..Found::default() };

        for run in &self.runs {
            run.find(&snapshot, &mut found);
        }
        find_marked(&snapshot, &marks, &mut found);
        paused.kill_marked(&snapshot, &marks);

        // The descendants of orphaned processes are orphaned too.
        let roots: Vec<i32> = found.orphaned.iter().map(|process| process.pid).collect();
        found.orphaned.extend(snapshot.below(&roots, is_this_daemon));

        for list in [&mut found.orphaned, &mut found.supervised] {
            list.retain(|process| !process.is_dead());
            // One process may have been found in several ways.
            list.sort_on(Process::id);
            list.dedup_by_key(|process| process.id());
        }

        Ok(Found { snapshot, ..found })
    }

    /// Returns the living descendants of the subreaper `root`, except the spared ones.
    pub(super) fn find_below(&mut self, root: i32) -> io::Result<Vec<Process>> {
        let snapshot = self.snapshot()?;
        let mut below =
            snapshot.below(&[root], |process| self.runs.iter().any(|run| run.spares(process)));
        below.retain(|process| !process.is_dead());
        Ok(below)
    }

    /// Takes a snapshot of /proc, and updates the known runs from it.
    fn snapshot(&mut self) -> io::Result<Snapshot> {
        let snapshot = match Snapshot::take() {
            // If /proc is not mounted, no program can be running, because a supervisor refuses to
            // start without /proc.
            Err(error) if error.kind() == io::ErrorKind::NotFound => Snapshot::default(),
            outcome => outcome?,
        };

        self.runs.extend(self.unverified.drain(..).map(|run| KnownRun {
            processes: RunProcesses::restored(&run.processes, &snapshot),
            supervisors: run.supervisors,
            spared: run.spared,
            is_service_runner: run.is_service_runner,
        }));

        // Drop the recorded pids whose processes have exited. The search may last for hours, and
        // the kernel could meanwhile reuse those pids for unrelated processes.
        for run in &mut self.runs {
            run.processes.observe(&[], &snapshot);
        }
        Ok(snapshot)
    }

    /// Returns whether the process groups of all runs are dead. This only checks them, so call
    /// `find` first, which kills them.
    pub(super) fn process_groups_are_dead(&self, found: &Found) -> bool {
        self.runs.iter().all(|run| run.processes.groups_are_dead(&found.snapshot))
    }

    /// Performs one round of killing: first `cgroups`, then the processes that `list` returns.
    ///
    /// The processes are first stopped, so that they cannot fork. `list` is called repeatedly until
    /// it returns no new process, and all of them are then killed.
    ///
    /// # Errors
    /// Returns an error from the kernel if a kill failed. The other targets are killed regardless.
    pub(super) fn kill<'a>(
        &mut self,
        cgroups: impl Iterator<Item = &'a Cgroup>,
        mut list: impl FnMut(&mut Self) -> Vec<Process>,
    ) -> io::Result<()> {
        // Try every control group, even if killing one of them fails.
        let mut cgroups_killed: io::Result<()> = Ok(());
        for cgroup in cgroups {
            let outcome = cgroup.kill();
            cgroups_killed = cgroups_killed.and(outcome);
        }

        self.killed.retain(|_, pidfd| !pidfd.is_dead());
        let processes_killed = kill::stop_then_kill(|| {
            for process in list(self) {
                // If a pidfd cannot be opened, the process has either exited or will be found again
                // in the next round.
                if let Entry::Vacant(place) = self.killed.entry(process.id())
                    && let Ok(pidfd) = PidFd::of(&process)
                {
                    place.insert(Arc::new(pidfd));
                }
            }
            self.killed.values().cloned().collect()
        });

        processes_killed.and(cgroups_killed)
    }

    /// Returns the processes that were killed but have not exited yet.
    pub(super) fn dying(&self) -> impl Iterator<Item = &PidFd> {
        self.killed.values().map(Arc::as_ref).filter(|pidfd| !pidfd.is_dead())
    }
}

impl KnownRun {
    fn spares(&self, process: &Process) -> bool {
        self.spared.contains(&process.id()) || is_this_daemon(process)
    }

    /// Adds the living processes of this run to `found`. Kills the run's process groups if it has
    /// no living supervisor.
    fn find(&self, snapshot: &Snapshot, found: &mut Found) {
        let is_supervisor =
            |process: &&Process| self.supervisors.contains(&process.id()) && !process.is_dead();
        let supervisors = snapshot.processes.iter().filter(is_supervisor);
        let supervisors: Vec<i32> = supervisors.map(|process| process.pid).collect();
        if supervisors.is_empty() {
            self.processes.kill_groups();
        }

        // The descendants of a living supervisor count as supervised, with two exceptions:
        // processes that the program did not start (`spares`), and the helper that repeats a
        // service's interrupted `stop` command.
        let is_exempt = |process: &Process| {
            self.spares(process) || self.is_cleanup_supervisor(process, &supervisors, snapshot)
        };
        found.supervised.extend(snapshot.below(&supervisors, is_exempt));

        // Add all recorded processes of the run to `orphaned`, even those that still have a
        // supervisor. A caller that wants only true orphans must leave out the processes that are
        // also in `supervised`.
        let is_spared =
            |process: &Process| self.spares(process) || supervisors.contains(&process.pid);
        found.orphaned.extend(self.processes.find(snapshot, is_spared));
        found.supervisors.extend(supervisors);
    }

    /// Returns whether `process` is a helper (`quorate guard`) that the service runner has started
    /// to repeat a service's interrupted `stop` command. Such a helper is a child of one of
    /// `supervisors`, and is too new to be among the recorded processes.
    ///
    /// A starting daemon waits for leftover processes to end, but must not wait for this helper.
    /// The `stop` command may take minutes. The daemon would be silent all that time, and its peers
    /// would fence the node (R171).
    ///
    /// This test may also match a helper that runs a `start` command. That is safe, because the
    /// `start` command itself is still found by its environment variables.
    fn is_cleanup_supervisor(
        &self,
        process: &Process,
        supervisors: &[i32],
        snapshot: &Snapshot,
    ) -> bool {
        self.is_service_runner
            && supervisors.contains(&process.parent)
            && !self.processes.has_seen(process, snapshot)
            && procfs::command_of(process.pid).starts_with("quorate guard")
    }
}

/// Adds to `found` the processes whose environment variables show that they were started for this
/// node as master.
fn find_marked(snapshot: &Snapshot, marks: &Marks, found: &mut Found) {
    let is_marked = |process: &&Process| {
        !process.is_dead() && !is_this_daemon(process) && marks.has_variables(process.pid)
    };
    for process in snapshot.processes.iter().filter(is_marked) {
        match supervisors_of(process, marks) {
            Some(supervisors) if supervisors.is_empty() => found.orphaned.push(*process),
            Some(supervisors) => {
                found.supervisors.extend(supervisors);
                found.supervised.push(*process);
            }
            // The process's ancestors are unknown. Count it as supervised, because one of them may
            // be a living supervisor.
            None => found.supervised.push(*process),
        }
    }
}

fn is_this_daemon(process: &Process) -> bool {
    process.pid == std::process::id().cast_signed()
}

/// Returns the label that marks the control groups of programs that run while `node` is master.
pub(super) fn cgroup_label(node: &Identity) -> String {
    format!("{}/{}", node.cluster, node.node)
}

/// Describes a process by its pid and command line.
pub(super) fn describe(process: &Process) -> String {
    kill::name(process.pid, &command_of(process.pid))
}

/// Describes a process from `Found::unread` by its pid and name, because its command line cannot be
/// read.
pub(super) fn describe_unread(process: &Process) -> String {
    kill::public_name(process.pid)
}
