//! A test cluster whose hooks log their start and end to one shared file.
//!
//! The file shows which hooks really ran and in what order, independently of what the daemons
//! report.

use std::fs::{self, OpenOptions};
use std::io::Write;
use std::path::PathBuf;

use rustix::process::Pid;

use super::cluster::Cluster;
use super::command::make_executable;
use super::growing_file::whole_lines;
use super::http;
use super::polling::{child_of, eventually, mentions, pids};

/// The script that serves as every hook of every node. `PLACE` is replaced by the cluster's
/// directory.
///
/// The script logs its start and its end, and saves its input, environment and process attributes
/// for `saved_file`. The file `NODE.HOOK.mode` selects how it misbehaves:
///
/// - `slow`, `slower`: it takes three or five seconds.
/// - `fails`: it exits with 3.
/// - `leaves`: it leaves a *stray* process behind, which ignores SIGTERM and keeps logging.
/// - `freezes`: likewise, but the stray process writes to `frost`, a file system that a test
///   freezes.
/// - `hangs`: it starts a stray process, ignores SIGTERM, and never exits.
/// - `floods`: it prints 200 MB.
const HOOK: &str = r#"#!/bin/sh
place=PLACE
say() { echo "$QUORATE_NODE $QUORATE_TERM $QUORATE_EVENT $1" >> "$place/shared"; }
me=$place/$QUORATE_NODE.$QUORATE_EVENT
say begin
cat > "$me.json"
env > "$me.env"
{ ls /proc/self/fd; umask; pwd; cut -d ' ' -f 6 /proc/$$/stat; echo $$; } > "$me.place"
stray() {
    (trap '' TERM HUP; setsid sh -c 'trap "" TERM HUP
        while :; do echo "$QUORATE_NODE $QUORATE_TERM stray act" >> "$0/shared"; sleep 0.02; done' \
        "$1" > /dev/null 2>&1 &)
}
case $(cat "$me.mode" 2> /dev/null) in
slow) sleep 3 ;;
slower) sleep 5 ;;
fails) echo "not today"; exit 3 ;;
leaves) stray "$place" ;;
freezes) stray "$place/frost" ;;
hangs) trap '' TERM; stray "$place"; while :; do sleep 1; done ;;
floods) head -c 200000000 /dev/zero | tr '\0' x; echo ;;
esac
say end
"#;

/// One line of the log that the hooks of all nodes share. It records an action of a hook.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct HookLogLine {
    pub(crate) node: String,
    pub(crate) term: u64,
    /// The name of the hook, or `stray` for a background process that a hook left running.
    pub(crate) what: String,
    /// What the line records: `begin` or `end` for a hook, or `act` for a process that a hook left
    /// running.
    pub(crate) step: String,
}

/// A cluster with hooks.
pub(crate) struct HookedCluster {
    pub(crate) cluster: Cluster,
}

impl HookedCluster {
    /// Initializes `count` nodes with the hooks `master`, `backup` and `no_quorum`, without
    /// starting the daemons. The lines in `more` are appended to the `hooks` section of each
    /// node.yaml.
    pub(crate) fn founded(count: usize, more: &str) -> Self {
        let cluster = http::founded(count);

        let place = cluster.place().to_str().unwrap().to_owned();
        let script = format!("{place}/hook");
        fs::write(&script, HOOK.replace("PLACE", &place)).unwrap();
        make_executable(&script);

        for node in &cluster.nodes {
            let path = node.home.join("node.yaml");
            let mut file = OpenOptions::new().append(true).open(path).unwrap();
            let hook_lines =
                ["master", "backup", "no_quorum"].map(|name| format!("  {name}: [{script}]"));
            writeln!(file, "hooks:\n{}\n{more}", hook_lines.join("\n")).unwrap();
        }

        Self { cluster }
    }

    /// Initializes the cluster as `founded` does, and starts the daemons.
    pub(crate) fn of(count: usize, more: &str) -> Self {
        let mut hooked = Self::founded(count, more);
        hooked.cluster.start();
        hooked
    }

    /// Sets how `hook` behaves on `node` in future runs. `mode` is one of the cases in the `HOOK`
    /// script, such as `slow` or `fails`.
    pub(crate) fn set_hook_mode(&self, node: &str, hook: &str, mode: &str) {
        fs::write(self.cluster.place().join(format!("{node}.{hook}.mode")), mode).unwrap();
    }

    /// Returns a file that `hook` saved in its last run on `node`. `what` is the file's extension:
    /// `json` for the hook's standard input, `env` for its environment, or `place` for its process
    /// attributes.
    pub(crate) fn saved_file(&self, node: &str, hook: &str, what: &str) -> String {
        let path = self.cluster.place().join(format!("{node}.{hook}.{what}"));
        fs::read_to_string(path).unwrap_or_default()
    }

    /// Returns the lines that the hooks of all nodes have written to their shared log so far.
    pub(crate) fn hook_log(&self) -> Vec<HookLogLine> {
        let path: PathBuf = self.cluster.place().join("shared");
        let text = whole_lines(path).unwrap_or_default();
        text.lines().filter_map(parse_log_line).collect()
    }

    /// Waits until the shared hook log has a line for `node`, the hook `what` and the `step` (such
    /// as `begin`). Ignores the first `seen` lines, and returns the index of the matching line.
    pub(crate) fn await_hook(&self, seen: usize, node: &str, what: &str, step: &str) -> usize {
        eventually(&format!("{node} {what} {step}"), || {
            let is_match =
                |deed: &HookLogLine| deed.node == node && deed.what == what && deed.step == step;
            self.hook_log().iter().skip(seen).position(is_match).map(|index| index + seen)
        })
    }

    /// Waits until the `master` hook starts on any node except `not`. Ignores the first `seen`
    /// lines of the shared hook log, and returns the index of the matching line.
    pub(crate) fn await_successor(&self, seen: usize, not: &str) -> usize {
        eventually("another master hook begins", || {
            let is_match = |deed: &HookLogLine| {
                deed.node != not && deed.what == "master" && deed.step == "begin"
            };
            self.hook_log().iter().skip(seen).position(is_match).map(|index| index + seen)
        })
    }

    /// Makes `master` give up mastership by running the `quorate` command `how`. The command fails
    /// while no other node is ready to take over, so it is retried until it succeeds or `master`
    /// has stopped being master.
    pub(crate) fn give_up_mastership(&self, master: &str, how: &[&str]) {
        let node = self.cluster.nodes.iter().find(|node| node.name == master).unwrap();
        eventually(&format!("{master} does {how:?}"), || {
            let is_done = node.ask(how).code == 0 || node.ask(&["is-master"]).code != 0;
            is_done.then_some(())
        });
    }

    /// Asserts that masterships did not overlap:
    /// - A `master` hook starts only after the previous master has finished its `backup` hook.
    /// - After that start, nothing from an earlier term logs anything. This covers `master` hooks
    ///   and the processes that they left behind.
    pub(crate) fn assert_no_overlap(&self) {
        let deeds = self.hook_log();
        // `last_start` is the log line with which the latest `master` hook began. `is_cleaned_up`
        // says whether that node has finished a `backup` hook since then.
        let mut last_start: Option<&HookLogLine> = None;
        let mut is_cleaned_up = true;

        for deed in &deeds {
            // When a `master` hook starts, the previous master must have finished its `backup`
            // hook. The exception is a retry of the `master` hook within the same term.
            if deed.what == "master" && deed.step == "begin" {
                let is_retry = last_start.is_some_and(|last_start| last_start.term == deed.term);
                assert!(
                    is_cleaned_up || is_retry,
                    "{deed:?} before the previous master cleaned up: {deeds:?}"
                );
                last_start = Some(deed);
                is_cleaned_up = false;
            }

            // Only a `backup` hook on the previous master itself counts as that master's cleanup.
            let is_last_master = last_start.is_some_and(|last_start| last_start.node == deed.node);
            if is_last_master && deed.what == "backup" && deed.step == "end" {
                is_cleaned_up = true;
            }

            // Once a new master has started, nothing from an earlier term may still write to the
            // log: neither a `master` hook, nor a process that a hook left running (`stray`).
            if ["master", "stray"].contains(&deed.what.as_str()) {
                let term = last_start.map_or(0, |last_start| last_start.term);
                assert!(deed.term >= term, "{deed:?} after term {term} began");
            }
        }
    }

    /// Returns the process id of the supervisor that runs the role hooks of `node`.
    pub(crate) fn hook_supervisor_of(&mut self, node: &str) -> Pid {
        // The supervisor is the daemon's child that has this lock file in its command line.
        child_of(self.cluster.node(node).pid(), "hooks.lock")
    }

    /// Waits until all hooks of this cluster, and all processes that they started, have exited.
    pub(crate) fn await_all_exited(&self) {
        eventually("all hook processes have exited", || {
            self.running_pids().is_empty().then_some(())
        });
    }

    /// Returns whether any running hook process is in a cgroup that quorate created for it.
    pub(crate) fn has_control_group(&self) -> bool {
        let group =
            |pid: i32| fs::read_to_string(format!("/proc/{pid}/cgroup")).unwrap_or_default();
        self.running_pids().into_iter().any(|pid| group(pid).contains("/quorate-run-"))
    }

    /// Returns the ids of the running hooks of this cluster and of their descendants. They are
    /// recognized by `QUORATE_SOCKET` in their environment.
    pub(crate) fn running_pids(&self) -> Vec<i32> {
        let mark = format!("QUORATE_SOCKET={}", self.cluster.place().display());
        let ours = |pid: &i32| mentions(*pid, "environ", &mark);
        pids().filter(ours).collect()
    }
}

/// Parses a line of the shared file, which has the form `NODE TERM WHAT STEP`.
fn parse_log_line(line: &str) -> Option<HookLogLine> {
    let mut words = line.split(' ');
    let mut word = || words.next().map(str::to_owned);
    Some(HookLogLine { node: word()?, term: word()?.parse().ok()?, what: word()?, step: word()? })
}
