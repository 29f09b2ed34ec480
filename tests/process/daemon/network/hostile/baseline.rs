//! Checks that an attack leaves the daemons undisturbed. A test records a `Baseline` before
//! the attack, and later uses it to check mastership, memory, descriptors, threads, log size and
//! responsiveness.
//!
//! Each daemon counts every change of master that it has seen, including changes to and from having
//! no master. If the count is the same before and after the attack, mastership has not moved in
//! between, not even briefly.

use std::collections::BTreeMap;
use std::fs;

use quorate_wire::control::StatusReport;

use crate::support::cluster::{Cluster, report};
use crate::support::time_scale::{PATIENCE, now};

/// The limit for a daemon's peak memory use, in KiB. It is more than twice what a debug build needs
/// when all of its connection slots are in use.
const MEMORY_MAX_KIB: u64 = 16 << 10;
/// The maximum number of lines that one attack may add to a daemon's log.
const LINES_MAX: usize = 200;

/// The measurements of one daemon before the attack.
#[derive(Debug)]
struct DaemonBaseline {
    pid: u32,
    /// The number of changes of master that the daemon has seen.
    changes: u64,
    /// The number of open file descriptors.
    files: usize,
    threads: usize,
    /// The number of lines in the daemon's log.
    lines: usize,
}

/// The state of the cluster before an attack, against which the later state is checked.
#[derive(Debug)]
pub(super) struct Baseline {
    master: String,
    term: u64,
    /// The baseline of each daemon, by node name.
    before: BTreeMap<String, DaemonBaseline>,
}

impl Baseline {
    /// Waits until the cluster has a stable master, and records the baseline of every running
    /// daemon.
    pub(super) fn record(cluster: &Cluster) -> Self {
        let (master, term) = cluster.await_settled();
        let names: Vec<String> = cluster.until("all daemons answer", |view| {
            view.values().all(Option::is_some).then(|| view.keys().cloned().collect())
        });

        let baselines = names.into_iter().map(|name| {
            let status = fresh(cluster, &name);
            let baseline = DaemonBaseline {
                pid: status.pid,
                changes: status.changes,
                files: count(status.pid, "fd"),
                threads: count(status.pid, "task"),
                lines: lines(cluster, &name),
            };
            (name, baseline)
        });
        Self { master, term, before: baselines.collect() }
    }

    /// Returns the master and its term at the time of the baseline.
    pub(super) fn master_and_term(&self) -> (&str, u64) {
        (&self.master, self.term)
    }

    /// Asserts that mastership has not moved since the baseline, and that every daemon still
    /// answers `quorate status` and has stayed within its memory and log limits.
    pub(super) fn assert_undisturbed(&self, cluster: &Cluster) {
        assert_eq!(
            cluster.await_agreed_master(),
            (self.master.clone(), self.term),
            "mastership moved"
        );
        for (name, before) in &self.before {
            let status = fresh(cluster, name);
            assert_eq!(status.pid, before.pid, "{name} was restarted");
            assert_eq!(status.changes, before.changes, "{name} saw mastership move");
        }

        self.assert_responsive(cluster);
        self.assert_within_limits(cluster);
    }

    /// Asserts that every daemon answers `quorate status` and names the original master.
    pub(super) fn assert_responsive(&self, cluster: &Cluster) {
        for node in cluster.nodes.iter().filter(|node| self.before.contains_key(&node.name)) {
            let shown = node.ask(&["status"]).printed();
            assert!(shown.contains(&self.master), "{}: {shown}", node.name);
        }
    }

    /// Asserts that no daemon has exceeded `MEMORY_MAX_KIB` or logged more than `LINES_MAX` new
    /// lines.
    pub(super) fn assert_within_limits(&self, cluster: &Cluster) {
        for (name, before) in &self.before {
            let peak = peak_memory_kib(before.pid);
            assert!(peak <= MEMORY_MAX_KIB, "{name} grew to {peak} KiB");
            let written = lines(cluster, name) - before.lines;
            assert!(written <= LINES_MAX, "{name} wrote {written} lines about one attack");
        }
    }

    /// Waits until no daemon has more descriptors or threads than it had before the attack.
    pub(super) fn await_resources_released(&self) {
        let start = now();
        for (name, before) in &self.before {
            loop {
                let files = count(before.pid, "fd");
                let threads = count(before.pid, "task");
                if files <= before.files && threads <= before.threads {
                    break;
                }

                assert!(
                    now() - start < PATIENCE,
                    "{name} has {files} descriptors and {threads} threads; it had {} and {}",
                    before.files,
                    before.threads
                );
                std::thread::park_timeout(std::time::Duration::from_millis(5));
            }
        }
    }
}

/// Returns a status report that the daemon `name` produced after this function was called.
pub(super) fn fresh(cluster: &Cluster, name: &str) -> StatusReport {
    cluster.until("a status report", |view| report(view, name).cloned())
}

/// Waits until the log of the daemon `name` has a line that contains all of `words`. Returns the
/// first such line.
pub(super) fn wait_for_line(cluster: &Cluster, name: &str, words: &[&str]) -> String {
    let start = now();
    loop {
        let log = log(cluster, name);
        let has_all = |line: &&str| words.iter().all(|word| line.contains(word));
        if let Some(line) = log.lines().find(has_all) {
            return line.to_owned();
        }

        assert!(now() - start < PATIENCE, "{name} never logged {words:?}:\n{log}");
        std::thread::park_timeout(std::time::Duration::from_millis(5));
    }
}

/// Returns everything that the daemon `name` has logged so far.
pub(super) fn log(cluster: &Cluster, name: &str) -> String {
    let node = cluster.nodes.iter().find(|node| node.name == name);
    node.expect("the test names a node of its cluster").log()
}

/// Returns the number of lines in the log of the daemon `name`.
fn lines(cluster: &Cluster, name: &str) -> usize {
    log(cluster, name).lines().count()
}

/// Returns the number of entries in the directory `/proc/<pid>/<what>`.
fn count(pid: u32, what: &str) -> usize {
    let listed = fs::read_dir(format!("/proc/{pid}/{what}"));
    listed.expect("the daemon runs, and is ours").count()
}

/// Returns the peak resident memory of the process in KiB, excluding file-backed pages.
fn peak_memory_kib(pid: u32) -> u64 {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).expect("the daemon runs");
    let kib = |name: &str| -> u64 {
        let value = status.lines().find_map(|line| line.strip_prefix(name));
        let number = value.and_then(|text| text.split_whitespace().next()?.parse().ok());
        number.expect("the system says how much memory a process had")
    };

    // Subtract the mapped executable, which is large in an unoptimized build.
    kib("VmHWM:").saturating_sub(kib("RssFile:"))
}
