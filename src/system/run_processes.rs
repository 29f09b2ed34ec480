//! The processes of one run, found even if their supervisors are dead and there is no control
//! group. A process belongs to the run if it
//!
//! - was seen below the run's supervisors while they lived,
//! - is in a session or a process group whose leader was, or
//! - descends from such a process.
//!
//! This finds what a search by environment misses: servers overwrite their environment to show a
//! title, `su -` empties it, and that of another user's program may be unreadable.

use std::collections::BTreeMap;

use rustix::io::Errno;
use rustix::process::{Pid, Signal, kill_process_group, test_kill_process_group};

use crate::environment_scan::Marks;
use crate::procfs::{Process, Snapshot};

/// The longest chain of parents that is followed.
const ANCESTORS_MAX: usize = 1000;

/// What is known of one run.
#[derive(Clone, Default, Debug)]
pub struct RunProcesses {
    /// Processes seen below its supervisors, with their start times.
    seen: BTreeMap<i32, u64>,
}

impl RunProcesses {
    /// Restores `seen`, pairs of process id and start time, without those that are obsolete. The id
    /// of a dead process refers to the run only while a living process has it as its group or
    /// session; afterwards it may be reused.
    pub fn restored(seen: &[(i32, u64)], snapshot: &Snapshot) -> Self {
        let is_known = |one: &&Process| seen.contains(&one.id());
        let living: Vec<&Process> = snapshot.processes.iter().filter(is_known).collect();
        let is_held = |pid: i32| living.iter().any(|one| numbers(one).contains(&pid));
        Self { seen: seen.iter().copied().filter(|(pid, _)| is_held(*pid)).collect() }
    }

    /// Remembers `living`, the descendants of the run's supervisors. Forgets ids that are no longer
    /// in use as process, group or session, since only those can be reused.
    pub fn observe(&mut self, living: &[Process], snapshot: &Snapshot) {
        let mut taken: Vec<i32> = snapshot.processes.iter().flat_map(numbers).collect();
        // For unreadable processes, the kernel still tells group and session.
        let unreadable = snapshot.unreadable.iter();
        taken.extend(unreadable.flat_map(|pid| numbers(&Process::hidden(*pid, 0))));
        taken.sort();
        // A process that forks and exits repeatedly may be in no snapshot, but is in its group.
        self.seen.retain(|pid, _| taken.binary_search(pid).is_ok() || has_group(*pid));
        for one in living {
            self.seen.insert(one.pid, one.started);
        }
    }

    /// Also remembers the process groups of `living` whose leaders ended before they were seen, as
    /// a hook does that starts something in the background. `inherited` is not the run's own group.
    pub fn observe_groups(&mut self, living: &[Process], inherited: i32) {
        for one in living.iter().filter(|one| one.group != inherited && one.group > 1) {
            // No process has this start time, so the group counts only while it has no leader.
            self.seen.entry(one.group).or_insert(u64::MAX);
        }
    }

    /// The remembered processes, as process id and start time.
    pub fn seen(&self) -> Vec<(i32, u64)> {
        self.seen.iter().map(|(pid, started)| (*pid, *started)).collect()
    }

    /// The living processes of the run.
    pub fn find(&self, snapshot: &Snapshot, is_spared: impl Fn(&Process) -> bool) -> Vec<Process> {
        let belongs = |one: &&Process| !is_spared(one) && self.has_seen(one, snapshot);
        let mut found: Vec<Process> = snapshot.processes.iter().filter(belongs).copied().collect();
        let roots: Vec<i32> = found.iter().map(|one| one.pid).collect();
        let below = snapshot.below(&roots, |one| is_spared(one) || roots.contains(&one.pid));
        found.extend(below);
        found.retain(|one| !one.is_dead());
        found
    }

    /// Kills the process groups that its processes led. The kernel does that in one step, which
    /// also ends a program that forks and exits faster than /proc can be read.
    pub fn kill_groups(&self) {
        for group in self.groups() {
            // A process that may not be killed is found alive, and reported.
            kill_process_group(group, Signal::KILL).ok();
        }
    }

    /// Whether nothing is alive in those groups: the kernel reports that they do not exist, or
    /// `snapshot`, taken after they were killed, contains only their zombies.
    pub fn groups_are_dead(&self, snapshot: &Snapshot) -> bool {
        self.groups().all(|group| {
            let is_in = |one: &&Process| one.group == group.as_raw_nonzero().get();
            let mut members = snapshot.processes.iter().filter(is_in).peekable();
            test_kill_process_group(group) == Err(Errno::SRCH)
                || members.peek().is_some() && members.all(Process::is_dead)
        })
    }

    /// The process groups of the run. A group has the id of the process that created it, so it
    /// belongs to another program only if the id was reused.
    fn groups(&self) -> impl Iterator<Item = Pid> {
        let is_ours = |(pid, started): &(&i32, &u64)| {
            // Signalling group 1 would signal every process.
            **pid > 1
                && Process::read(**pid)
                    .is_ok_and(|now| now.is_none_or(|now| now.started == **started))
        };
        self.seen.iter().filter(is_ours).filter_map(|(pid, _)| Pid::from_raw(*pid))
    }

    /// Whether the process, or the leader of its group or session, was seen.
    pub fn has_seen(&self, one: &Process, snapshot: &Snapshot) -> bool {
        let led_by = |leader: i32| {
            let Some(started) = self.seen.get(&leader) else { return false };
            // The id may now belong to another process, which leads other groups.
            snapshot.find(leader).is_none_or(|now| now.started == *started)
        };
        self.seen.get(&one.pid) == Some(&one.started) || led_by(one.group) || led_by(one.session)
    }
}

/// The ids that cannot be reused while this process exists.
fn numbers(one: &Process) -> [i32; 3] {
    [one.pid, one.group, one.session]
}

fn has_group(number: i32) -> bool {
    if number <= 1 {
        return false;
    }
    Pid::from_raw(number).is_some_and(|group| test_kill_process_group(group) != Err(Errno::SRCH))
}

/// Our supervisors above `one`, or itself, which end it in time. None if a process above it is
/// gone, or cannot be identified. This process does not count: as process 1 of a container, it is
/// above all others. Parents are read one by one, since they may have changed since any snapshot.
pub fn supervisors_of(one: &Process, marks: &Marks) -> Option<Vec<i32>> {
    let mut found = Vec::new();
    let mut pid = one.pid;
    for _ in 0..ANCESTORS_MAX {
        if pid == own_pid() || pid == 0 {
            return Some(found);
        }
        if marks.is_quorate(pid)? {
            found.push(pid);
        }
        pid = match Process::read(pid) {
            Ok(Some(process)) => process.parent,
            // Its parent has just died, so it has another one now.
            Ok(None) if pid != one.pid => {
                found.clear();
                one.pid
            }
            Ok(None) | Err(_) => return None,
        };
    }
    None
}

fn own_pid() -> i32 {
    std::process::id().cast_signed()
}
