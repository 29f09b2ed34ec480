//! A test cluster whose nodes run programs with `quorate run`, which runs a program only while its
//! node is master.
//!
//! Each program repeatedly appends its term to one shared file. The file shows which programs
//! really ran, and in what order.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::path::PathBuf;

use rustix::process::Pid;

use super::cluster::Cluster;
use super::command::{Outcome, QUORATE, Running, run};
use super::growing_file::whole_lines;
use super::polling::{child_of, eventually, mentions, pids};

/// The test program, a shell script that keeps appending its term to the file `$1`. `$2` selects
/// how hard it is to stop.
///
/// `plain` exits on SIGTERM. All other modes ignore SIGTERM.
///
/// `stubborn` also starts a copy of itself that double-forks into its own session.
///
/// `hopping` starts 200 sleeping children, and a chain of processes that each fork the next one and
/// exit.
///
/// `scattered` starts 200 sleeping processes that ignore SIGTERM, each in its own session.
///
/// `loop` and `hop` are the modes of the processes that `stubborn` and `hopping` start.
const ACTS: &str = r#"
log=$1
act() { while :; do echo "$QUORATE_TERM" >> "$log"; sleep 0.02; done; }
case $2 in
plain) act ;;
loop) trap '' TERM HUP INT; act ;;
stubborn) trap '' TERM HUP INT; (setsid sh "$0" "$log" loop &); act ;;
hop)
    trap '' TERM HUP INT
    echo "$QUORATE_TERM" >> "$log"
    if [ "$3" -gt 0 ]; then sh "$0" "$log" hop $(($3 - 1)) & fi ;;
hopping)
    n=0
    while [ $n -lt 200 ]; do (trap '' TERM; exec sleep 600) & n=$((n + 1)); done
    sh "$0" "$log" hop 20000 &
    trap '' TERM; act ;;
scattered)
    trap '' TERM HUP INT
    n=0
    while [ $n -lt 200 ]; do (setsid sleep 600 &); n=$((n + 1)); done
    act ;;
esac
"#;

/// Lets a planned move kill a program that ignores SIGTERM as soon as a lost lease does.
pub(crate) const SHORT_GRACE: &str = "--grace=4s";

/// A cluster whose nodes can run the test program with `quorate run`.
pub(crate) struct RunCluster {
    pub(crate) cluster: Cluster,
}

impl RunCluster {
    /// Starts a cluster of `count` nodes, and waits until one of them is master.
    pub(crate) fn of(count: usize) -> Self {
        let run_cluster = Self::over(Cluster::of(count));
        run_cluster.cluster.await_settled();
        run_cluster
    }

    /// Wraps `cluster`, and writes the test program to its directory.
    pub(crate) fn over(cluster: Cluster) -> Self {
        fs::write(cluster.place().join("acts.sh"), ACTS).unwrap();
        Self { cluster }
    }

    /// Returns the path of the file to which the programs append their terms.
    pub(crate) fn shared(&self) -> PathBuf {
        self.cluster.place().join("shared")
    }

    /// Returns the wrapper command of `node`, and the command line `quorate run FLAGS -- CMD` for
    /// that node.
    pub(crate) fn line(
        &self,
        node: &str,
        flags: &[&str],
        cmd: &[&str],
    ) -> (Vec<String>, Vec<String>) {
        let node = self.cluster.nodes.iter().find(|one| one.name == node).unwrap();
        let text = |path: PathBuf| path.to_str().unwrap().to_owned();

        let mut line = vec![QUORATE.to_owned(), "run".to_owned()];
        line.extend(["--config".to_owned(), text(node.home.join("node.yaml"))]);
        line.extend(["--socket".to_owned(), text(node.socket())]);
        line.extend(flags.iter().map(|flag| (*flag).to_owned()));
        line.push("--".to_owned());
        line.extend(cmd.iter().map(|word| (*word).to_owned()));
        (node.prefix.clone(), line)
    }

    /// Runs `quorate run FLAGS -- CMD` on `node` to completion.
    pub(crate) fn run(&self, node: &str, flags: &[&str], cmd: &[&str]) -> Outcome {
        let (prefix, line) = self.line(node, flags, cmd);
        run(&prefix, line)
    }

    /// Starts the test program in `mode` on `node`, with `quorate run` and `flags`.
    pub(crate) fn start(&self, node: &str, flags: &[&str], mode: &str) -> Running {
        let script = self.cluster.place().join("acts.sh");
        let script = script.to_str().unwrap();
        let shared = self.shared();
        let cmd = ["sh", script, shared.to_str().unwrap(), mode];

        let (prefix, line) = self.line(node, flags, &cmd);
        let log = File::create(self.cluster.place().join(format!("{node}.run"))).unwrap();
        Running::start(&prefix, line, log)
    }

    /// Returns the terms that the programs have written to the shared file, in the order of
    /// writing.
    pub(crate) fn terms(&self) -> Vec<u64> {
        let text = whole_lines(self.shared()).unwrap_or_default();
        text.lines().filter_map(|line| line.parse().ok()).collect()
    }

    /// Waits until a program runs in a term later than `term`, and returns that term.
    pub(crate) fn await_term_after(&self, term: u64) -> u64 {
        eventually("a program runs in a later term", || {
            self.terms().last().copied().filter(|last| *last > term)
        })
    }

    /// Asserts that no program of an earlier term wrote to the shared file after a program of a
    /// later term.
    pub(crate) fn assert_no_overlap(&self) {
        let terms = self.terms();
        let inversion = terms.windows(2).find(|pair| pair[0] > pair[1]);
        assert!(
            inversion.is_none(),
            "an earlier term acted after a later one: {inversion:?} in {terms:?}"
        );
    }

    /// Returns the ids of the running programs and their descendants, without their supervisors.
    /// They are recognized by `QUORATE_SOCKET` in their environment.
    pub(crate) fn running_pids(&self) -> BTreeSet<i32> {
        let mark = format!("QUORATE_SOCKET={}", self.cluster.place().display());
        let ours = |pid: &i32| {
            mentions(*pid, "environ", &mark) && !mentions(*pid, "cmdline", "run-keeper")
        };
        pids().filter(ours).collect()
    }

    /// Waits until all programs and their descendants have exited.
    pub(crate) fn await_all_exited(&self) {
        eventually("all program processes have exited", || {
            self.running_pids().is_empty().then_some(())
        });
    }

    /// Runs the `stubborn` test program on every node, and calls `breaks` with the master's name to
    /// inject a fault. Asserts that a program then runs in a later term, without overlapping the
    /// old one.
    pub(crate) fn assert_fails_over_after(mut self, breaks: impl FnOnce(&mut Cluster, &str)) {
        let names: Vec<_> = self.cluster.nodes.iter().map(|node| node.name.clone()).collect();
        let (master, _) = self.cluster.await_settled();
        let _runs: Vec<_> = names
            .iter()
            .map(|name| self.start(name, &["--restart", SHORT_GRACE], "stubborn"))
            .collect();
        let term = self.await_term_after(0);

        breaks(&mut self.cluster, &master);

        assert!(self.await_term_after(term) > term);
        self.assert_no_overlap();
    }
}

/// Returns the id of the supervisor process (`run-keeper`) that is a child of the `quorate run`
/// process `client`.
pub(crate) fn keeper_of(client: Pid) -> Pid {
    child_of(client, "run-keeper")
}
