//! Pauses the process groups that an earlier daemon has recorded, so that they can be examined.
//!
//! A program that keeps forking and exiting has none of its recorded processes left, and each new
//! one may be gone before its environment is read. Its group remains, but the id alone is no reason
//! to kill, because the kernel may have given that id to an unrelated group. The kernel stops a
//! whole group atomically, and the environment of the members then shows whose group it is.

use std::io;
use std::time::Duration;

use quorate_system::clock::pause;
use quorate_system::environment_scan::Marks;
use quorate_system::poll::Deadline;
use quorate_system::procfs::{self, Process, Snapshot};
use quorate_system::run_processes::RunProcesses;
use rustix::process::{Pid, Signal, kill_process_group};

use crate::workload::run_record::RecordedRun;

/// How long the members may take to stop. A member that is still within exec has no environment.
const STOP_WITHIN: Duration = Duration::from_secs(1);
const CHECK_EVERY: Duration = Duration::from_millis(2);

/// Process groups that have received SIGSTOP. They continue when this value is dropped.
pub(super) struct PausedGroups(Vec<Pid>);

impl PausedGroups {
    /// Pauses the groups of those `runs` that have lost all their supervisors.
    pub(super) fn of(runs: &[RecordedRun]) -> io::Result<Self> {
        let mut paused = Self(Vec::new());
        for run in runs {
            if run.supervisors.iter().copied().any(procfs::is_alive) {
                continue;
            }

            let own_group = Process::own()?.group;
            for group in RunProcesses::possible_groups(&run.processes) {
                // The signal fails if there is no such group, or if it could not be killed either.
                if group.as_raw_pid() != own_group
                    && kill_process_group(group, Signal::STOP).is_ok()
                {
                    paused.0.push(group);
                }
            }
        }

        let deadline = Deadline::after(STOP_WITHIN);
        while !paused.0.is_empty() && paused.has_running_member()? && !deadline.has_passed() {
            pause(CHECK_EVERY);
        }
        Ok(paused)
    }

    /// Kills each group that has a member with the master's variables, and resumes the others.
    pub(super) fn kill_marked(self, snapshot: &Snapshot, marks: &Marks) {
        for group in &self.0 {
            if members(*group, snapshot).any(|member| marks.has_variables(member.pid)) {
                // A member that cannot be killed is found alive by the next search, and reported.
                kill_process_group(*group, Signal::KILL).ok();
            }
        }
    }

    fn has_running_member(&self) -> io::Result<bool> {
        let snapshot = Snapshot::take()?;
        Ok(self.0.iter().flat_map(|group| members(*group, &snapshot)).any(Process::is_running))
    }
}

impl Drop for PausedGroups {
    fn drop(&mut self) {
        for group in &self.0 {
            // The signal fails only if the group has ended.
            kill_process_group(*group, Signal::CONT).ok();
        }
    }
}

fn members(group: Pid, snapshot: &Snapshot) -> impl Iterator<Item = &Process> {
    snapshot.processes.iter().filter(move |process| process.group == group.as_raw_pid())
}
