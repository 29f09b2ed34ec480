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

/// Notices that a container has started on this machine. It reads only the names of new processes.
#[derive(Debug, Default)]
pub struct MonitorScan {
    /// The processes of the last scan.
    seen: BTreeSet<i32>,
    /// Those that two scans have looked at. A single scan may see a monitor before it has executed its
    /// program, or before the engine calls its container running.
    settled: BTreeSet<i32>,
}

impl MonitorScan {
    /// Returns whether there may be a monitor that the last scan but one has not seen.
    pub fn has_news(&mut self) -> bool {
        let all = procfs::pids().and_then(Iterator::collect::<io::Result<BTreeSet<i32>>>);
        let Ok(all) = all else { return true };

        let has_news = all.difference(&self.settled).any(|pid| is_monitor(*pid));
        self.settled = &all & &self.seen;
        self.seen = all;
        has_news
    }
}
