//! A cluster whose nodes have hooks that append what they do to one shared file.
//!
//! The file shows what happened, whatever the daemon reports.

use std::fs::{self, OpenOptions};
use std::io::Write;
use std::path::PathBuf;

use rustix::process::Pid;

use super::cluster::Cluster;
use super::command::make_executable;
use super::growing_file::whole_lines;
use super::polling::{child_of, eventually, mentions, pids};

/// Long enough to undo a mastership on a machine that is busy with other tests.
pub(crate) const TIMING: &str = "{heartbeat: 500ms, dead_after: 10s, stop: 4s}";

/// Every hook of every node. `PLACE` is where the cluster is.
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

/// One line of the shared file.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Deed {
    pub(crate) node: String,
    pub(crate) term: u64,
    /// The hook, or `stray` for what one left behind.
    pub(crate) what: String,
    pub(crate) step: String,
}

/// A cluster with hooks.
pub(crate) struct HookedCluster {
    pub(crate) cluster: Cluster,
}

impl HookedCluster {
    /// That many nodes, each with all role hooks and `more` under `hooks`; nothing is started.
    pub(crate) fn founded(count: usize, more: &str) -> Self {
        let cluster = Cluster::timed(count, TIMING);
        let place = cluster.place().to_str().unwrap().to_owned();
        let script = format!("{place}/hook");
        fs::write(&script, HOOK.replace("PLACE", &place)).unwrap();
        make_executable(&script);
        for node in &cluster.nodes {
            let path = node.home.join("node.yaml");
            let mut file = OpenOptions::new().append(true).open(path).unwrap();
            let each =
                ["master", "backup", "no_quorum"].map(|name| format!("  {name}: [{script}]"));
            writeln!(file, "hooks:\n{}\n{more}", each.join("\n")).unwrap();
        }
        Self { cluster }
    }

    /// The same, started.
    pub(crate) fn of(count: usize, more: &str) -> Self {
        let mut hooked = Self::founded(count, more);
        hooked.cluster.start();
        hooked
    }

    /// From now on that hook of that node does this.
    pub(crate) fn let_it(&self, node: &str, hook: &str, mode: &str) {
        fs::write(self.cluster.place().join(format!("{node}.{hook}.mode")), mode).unwrap();
    }

    /// What a hook wrote down about itself.
    pub(crate) fn told(&self, node: &str, hook: &str, what: &str) -> String {
        let path = self.cluster.place().join(format!("{node}.{hook}.{what}"));
        fs::read_to_string(path).unwrap_or_default()
    }

    pub(crate) fn deeds(&self) -> Vec<Deed> {
        let path: PathBuf = self.cluster.place().join("shared");
        let text = whole_lines(path).unwrap_or_default();
        text.lines().filter_map(deed).collect()
    }

    /// Waits for a deed after the first `seen`; gives its place.
    pub(crate) fn waits_for(&self, seen: usize, node: &str, what: &str, step: &str) -> usize {
        eventually(&format!("{node} {what} {step}"), || {
            let is_it = |deed: &Deed| deed.node == node && deed.what == what && deed.step == step;
            self.deeds().iter().skip(seen).position(is_it).map(|place| place + seen)
        })
    }

    /// Waits until any node but `not` begins to be master after the first `seen`.
    pub(crate) fn succeeds(&self, seen: usize, not: &str) -> usize {
        eventually("another master hook begins", || {
            let is_it =
                |deed: &Deed| deed.node != not && deed.what == "master" && deed.step == "begin";
            self.deeds().iter().skip(seen).position(is_it).map(|place| place + seen)
        })
    }

    /// Has that master give mastership up, as soon as another node is ready for it.
    pub(crate) fn gives_up(&self, master: &str, how: &[&str]) {
        let node = self.cluster.nodes.iter().find(|node| node.name == master).unwrap();
        eventually(&format!("{master} does {how:?}"), || {
            let is_done = node.ask(how).code == 0 || node.ask(&["is-master"]).code != 0;
            is_done.then_some(())
        });
    }

    /// That nothing of a mastership acted after another one began, and all was undone before.
    pub(crate) fn never_interleaved(&self) {
        let deeds = self.deeds();
        let mut begun: Option<&Deed> = None;
        let mut is_undone = true;
        for deed in &deeds {
            if deed.what == "master" && deed.step == "begin" {
                let is_again = begun.is_some_and(|begun| begun.term == deed.term);
                assert!(is_undone || is_again, "{deed:?} before an undoing: {deeds:?}");
                (begun, is_undone) = (Some(deed), false);
            }
            if deed.what == "backup" && deed.step == "end" {
                is_undone |= begun.is_some_and(|begun| begun.node == deed.node);
            }
            if ["master", "stray"].contains(&deed.what.as_str()) {
                let term = begun.map_or(0, |begun| begun.term);
                assert!(deed.term >= term, "{deed:?} after term {term} began");
            }
        }
    }

    /// The guard of that node's role hooks.
    pub(crate) fn guard_of(&mut self, node: &str) -> Pid {
        child_of(self.cluster.node(node).pid(), "hooks.lock")
    }

    /// Waits until no hook of this cluster lives, nor anything it left.
    pub(crate) fn all_die(&self) {
        eventually("nothing of any hook lives", || self.living().is_empty().then_some(()));
    }

    /// Whether what lives of hooks lives in a control group of its own.
    pub(crate) fn has_control_group(&self) -> bool {
        let group =
            |pid: i32| fs::read_to_string(format!("/proc/{pid}/cgroup")).unwrap_or_default();
        self.living().into_iter().any(|pid| group(pid).contains("/quorate-run-"))
    }

    /// What lives of them.
    pub(crate) fn living(&self) -> Vec<i32> {
        let mark = format!("QUORATE_SOCKET={}", self.cluster.place().display());
        let ours = |pid: &i32| mentions(*pid, "environ", &mark);
        pids().filter(ours).collect()
    }
}

fn deed(line: &str) -> Option<Deed> {
    let mut words = line.split(' ');
    let mut word = || words.next().map(str::to_owned);
    Some(Deed { node: word()?, term: word()?.parse().ok()?, what: word()?, step: word()? })
}
