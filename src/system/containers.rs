//! The processes of containers, found in /proc without asking their engine.
//!
//! Each running container has a *monitor*, which is the parent of its first process, adopts its
//! orphans, and has the container's id among its arguments. That is a shim of containerd under Docker
//! (core/runtime/v2/README.md of containerd), and `conmon` under Podman (conmon(8)).

use std::collections::BTreeSet;
use std::{fs, io};

use crate::procfs::{self, Process, Snapshot};

/// Returns the processes of the containers `ids`.
///
/// A monitor's other children, such as Podman's cleanup, share its mount namespace. A process whose
/// namespace cannot be read counts as one of the container.
pub fn processes_of(ids: &[String]) -> io::Result<Vec<Process>> {
    let monitors: Vec<_> = monitors_of(ids)?.iter().map(|it| it.pid).collect();
    if monitors.is_empty() {
        return Ok(Vec::new());
    }

    let namespace = |pid: i32| fs::read_link(format!("/proc/{pid}/ns/mnt")).ok();
    let outside: Vec<_> = monitors.iter().filter_map(|pid| namespace(*pid)).collect();
    let mut found = Snapshot::take()?.below(&monitors, |_| false);
    found.retain(|it| !it.is_dead() && namespace(it.pid).is_none_or(|it| !outside.contains(&it)));
    Ok(found)
}

/// Returns the monitors of the containers `ids`.
pub fn monitors_of(ids: &[String]) -> io::Result<Vec<Process>> {
    let mut found = Vec::new();
    for pid in procfs::pids()? {
        let pid = pid?;
        if is_monitor_of(pid, ids) {
            found.extend(Process::read(pid)?);
        }
    }
    Ok(found)
}

/// Returns whether the process `pid` is the monitor of one of the containers `ids`.
pub fn is_monitor_of(pid: i32, ids: &[String]) -> bool {
    is_monitor(pid) && procfs::arguments_of(pid).iter().any(|word| ids.contains(word))
}

fn is_monitor(pid: i32) -> bool {
    matches!(procfs::name_of(pid).as_str(), "containerd-shim" | "conmon")
}

/// Follows the monitors of this machine, and reads only the names of new processes.
#[derive(Debug, Default)]
pub struct MonitorScan {
    /// The processes of the last scan.
    seen: BTreeSet<i32>,
    /// Those that two scans have found to be no monitor. A single scan may see a monitor before it
    /// has executed its program.
    others: BTreeSet<i32>,
}

impl MonitorScan {
    /// Returns the process ids of all monitors.
    pub fn monitors(&mut self) -> io::Result<BTreeSet<i32>> {
        let all: BTreeSet<i32> = procfs::pids()?.collect::<io::Result<_>>()?;
        let monitors: BTreeSet<i32> =
            all.difference(&self.others).copied().filter(|pid| is_monitor(*pid)).collect();

        self.others = &(&all & &self.seen) - &monitors;
        self.seen = all;
        Ok(monitors)
    }
}
