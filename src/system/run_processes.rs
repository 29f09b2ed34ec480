//! Tracks the processes of a run, which is one execution of a supervised program or hook. They can
//! be found even if their supervisors have died and there is no control group.
//!
//! A process belongs to the run if any of the following holds:
//!
//! - It was seen as a descendant of the run's supervisors while they were alive.
//! - The leader of its session or process group was seen as such a descendant.
//! - It descends from a process that belongs to the run.
//!
//! This finds processes that a search for environment variables misses. Servers overwrite their
//! environment to set a process title, `su -` clears the environment, and the environment of
//! another user's process may be unreadable.

use std::collections::BTreeMap;

use rustix::io::Errno;
use rustix::process::{Pid, Signal, kill_process_group, test_kill_process_group};

use crate::environment_scan::Marks;
use crate::procfs::{Process, Snapshot};

/// The maximum number of ancestors that `supervisors_of` visits.
const ANCESTORS_MAX: usize = 1000;

/// The processes that are known to belong to one run.
#[derive(Clone, Default, Debug)]
pub struct RunProcesses {
    /// Maps the id of each process that belongs to the run to its start time. A process is added
    /// when a scan finds it among the descendants of the run's supervisors. The start time tells it
    /// apart from a later process with the same id.
    seen: BTreeMap<i32, u64>,
}

impl RunProcesses {
    /// Restores the state from `seen`, a saved list of process ids and start times.
    ///
    /// Entries whose ids may have been reused since are dropped. An id cannot have been reused if a
    /// saved process that is still alive has it as its process id, group id or session id.
    pub fn restored(seen: &[(i32, u64)], snapshot: &Snapshot) -> Self {
        let was_seen = |process: &&Process| seen.contains(&process.id());
        let living: Vec<&Process> = snapshot.processes.iter().filter(was_seen).collect();

        let is_reserved =
            |pid: i32| living.iter().any(|process| reserved_ids(process).contains(&pid));
        Self { seen: seen.iter().copied().filter(|(pid, _)| is_reserved(*pid)).collect() }
    }

    /// Returns the process groups that the saved processes `seen` may have created. Unlike with
    /// `restored`, a group that has lost its leader may be an unrelated one with a reused id.
    pub fn possible_groups(seen: &[(i32, u64)]) -> Vec<Pid> {
        Self { seen: seen.iter().copied().collect() }.groups().collect()
    }

    /// Records `living`, the current descendants of the run's supervisors.
    ///
    /// Also forgets each recorded id that is free again, because the kernel may give it to an
    /// unrelated process. An id is free once no process has it as its process, group or session id.
    pub fn observe(&mut self, living: &[Process], snapshot: &Snapshot) {
        let mut ids_in_use: Vec<i32> = snapshot.processes.iter().flat_map(reserved_ids).collect();
        // Also count the ids of processes whose /proc entry is unreadable. `Process::hidden` gets
        // their group and session ids through system calls. The 0 is a dummy parent id.
        let unreadable = snapshot.unreadable.iter();
        ids_in_use.extend(unreadable.flat_map(|pid| reserved_ids(&Process::hidden(*pid, 0))));
        ids_in_use.sort();

        // Keep the ids that are still in use. A scan of /proc can miss a process group whose
        // members keep forking and exiting. So before dropping an id, also ask the kernel whether a
        // group has that id.
        self.seen.retain(|pid, _| ids_in_use.binary_search(pid).is_ok() || has_group(*pid));

        for process in living {
            self.seen.insert(process.pid, process.started);
        }
    }

    /// Records the process group id of each process in `living`. The leader of a group may exit
    /// before any scan sees it, for example a hook that only starts a program in the background.
    /// The recorded id keeps such a group attributed to the run.
    ///
    /// The group `inherited` is skipped. It is the group of the process that started the run, and
    /// is not part of the run.
    pub fn observe_groups(&mut self, living: &[Process], inherited: i32) {
        for process in
            living.iter().filter(|process| process.group != inherited && process.group > 1)
        {
            // `seen` maps a process id to its start time, which is unknown if the group's leader
            // was never seen. Use `u64::MAX` in that case. No real process has this start time, so
            // a process that later reuses the id is recognized as unrelated.
            self.seen.entry(process.group).or_insert(u64::MAX);
        }
    }

    /// Returns the recorded processes as pairs of process id and start time.
    pub fn seen(&self) -> Vec<(i32, u64)> {
        self.seen.iter().map(|(pid, started)| (*pid, *started)).collect()
    }

    /// Returns the living processes of the run, except those for which `is_spared` returns true.
    pub fn find(&self, snapshot: &Snapshot, is_spared: impl Fn(&Process) -> bool) -> Vec<Process> {
        let belongs = |process: &&Process| !is_spared(process) && self.has_seen(process, snapshot);
        let mut found: Vec<Process> = snapshot.processes.iter().filter(belongs).copied().collect();

        // Add their descendants, without listing any process twice.
        let roots: Vec<i32> = found.iter().map(|process| process.pid).collect();
        let descendants =
            snapshot.below(&roots, |process| is_spared(process) || roots.contains(&process.pid));
        found.extend(descendants);

        found.retain(|process| !process.is_dead());
        found
    }

    /// Kills the process groups that were created by processes of the run. The kernel signals a
    /// whole group atomically, so this also kills a program that forks and exits faster than /proc
    /// can be scanned.
    pub fn kill_groups(&self) {
        for group in self.groups() {
            // Errors are ignored: a process that cannot be killed is later found alive and
            // reported.
            kill_process_group(group, Signal::KILL).ok();
        }
    }

    /// Returns whether all process groups of the run are dead. A group is dead if the kernel
    /// reports that it does not exist, or if `snapshot` shows only zombies in it. Call
    /// `kill_groups` before taking the snapshot.
    pub fn groups_are_dead(&self, snapshot: &Snapshot) -> bool {
        self.groups().all(|group| {
            if test_kill_process_group(group) == Err(Errno::SRCH) {
                return true;
            }

            // The group exists, so it has members. It counts as dead if they are all zombies. If
            // the snapshot shows no member at all, the scan has missed a process, which may be
            // alive.
            let is_member = |process: &&Process| process.group == group.as_raw_nonzero().get();
            let mut members = snapshot.processes.iter().filter(is_member).peekable();
            members.peek().is_some() && members.all(Process::is_dead)
        })
    }

    /// Returns the ids of the process groups that the run may have created.
    ///
    /// A group has the id of the process that created it, so these are simply the recorded process
    /// ids. An id that an unrelated process has reused is left out.
    fn groups(&self) -> impl Iterator<Item = Pid> {
        // Exclude the id 1: signalling that group means `kill(-1)`, which signals every process.
        let is_ours = |(pid, started): &(&i32, &u64)| **pid > 1 && is_not_reused(**pid, **started);
        self.seen.iter().filter(is_ours).filter_map(|(pid, _)| Pid::from_raw(*pid))
    }

    /// Returns whether `process`, or the leader of its group or session, was recorded as part of
    /// the run.
    pub fn has_seen(&self, process: &Process, snapshot: &Snapshot) -> bool {
        let is_recorded_leader = |leader: i32| {
            let Some(started) = self.seen.get(&leader) else { return false };
            // The id `leader` was recorded for a process of the run. It is still valid unless a
            // process with a different start time has the id by now.
            snapshot.find(leader).is_none_or(|current| current.started == *started)
        };

        self.seen.get(&process.pid) == Some(&process.started)
            || is_recorded_leader(process.group)
            || is_recorded_leader(process.session)
    }
}

/// Returns the ids that the kernel cannot reuse while `process` exists.
fn reserved_ids(process: &Process) -> [i32; 3] {
    [process.pid, process.group, process.session]
}

/// Returns whether `pid` is unused, or still belongs to the process with the start time `started`.
/// Returns false if /proc cannot be read, because the id may then belong to an unrelated process.
fn is_not_reused(pid: i32, started: u64) -> bool {
    match Process::read(pid) {
        Ok(Some(current)) => current.started == started,
        Ok(None) => true,
        Err(_) => false,
    }
}

/// Returns whether a process group with the id `number` exists. Ids up to 1 never count.
fn has_group(number: i32) -> bool {
    if number <= 1 {
        return false;
    }
    Pid::from_raw(number).is_some_and(|group| test_kill_process_group(group) != Err(Errno::SRCH))
}

/// Returns the ids of the supervisors of `descendant`: the quorate processes among `descendant` and
/// its ancestors. Returns `None` if `descendant` has exited or an ancestor cannot be identified.
///
/// The calling process is never listed. In a container it may be process 1, which is an ancestor
/// even of processes that it does not supervise.
///
/// Each parent id is read afresh from /proc, because it may have changed since the last snapshot.
pub fn supervisors_of(descendant: &Process, marks: &Marks) -> Option<Vec<i32>> {
    let mut found = Vec::new();
    let mut pid = descendant.pid;

    for _ in 0..ANCESTORS_MAX {
        // Stop at the calling process, or at the top of the process tree, where the parent id is 0.
        if pid == own_pid() || pid == 0 {
            return Some(found);
        }

        if marks.is_quorate(pid)? {
            found.push(pid);
        }

        pid = match Process::read(pid) {
            Ok(Some(process)) => process.parent,
            // An ancestor has just exited and its children have a new parent, so start over.
            Ok(None) if pid != descendant.pid => {
                found.clear();
                descendant.pid
            }
            Ok(None) | Err(_) => return None,
        };
    }

    None
}

fn own_pid() -> i32 {
    std::process::id().cast_signed()
}
