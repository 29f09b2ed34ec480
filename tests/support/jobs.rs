//! Helpers for tests of jobs: commands that `quorate run --once` runs at most once per time slot in
//! the whole cluster.

use std::fs::{self, File};
use std::path::PathBuf;

use quorate_wire::jobs::{JobRunReport, JobsReport};

use super::command::{Outcome, Running};
use super::growing_file::whole_lines;
use super::polling::eventually;
use super::run_cluster::RunCluster;

/// The shell script of the test job. It logs its start to the file `starts`, and exits when the
/// file `finish` exists. Both are in the directory `$0`.
pub(crate) const JOB: &str = r#"echo "$QUORATE_NODE $QUORATE_JOB $QUORATE_SLOT" >>"$0/starts"
until [ -e "$0/finish" ]; do sleep 0.05; done"#;

/// The flags of `quorate run` for a job whose time slot is so long that a whole test runs within
/// one slot.
pub(crate) const ONE_SLOT: [&str; 4] = ["--once", "invoices", "--per", "366d"];

impl RunCluster {
    /// Starts the test job on `node` with `quorate run` and `flags`, as cron would.
    pub(crate) fn fire(&self, node: &str, flags: &[&str]) -> Running {
        let place = self.cluster.place().to_str().unwrap();
        let (prefix, line) = self.line(node, flags, &["sh", "-c", JOB, place]);
        let mail = File::options().create(true).append(true).open(self.mail_file(node)).unwrap();
        Running::start(&prefix, line, mail)
    }

    /// Returns the file that collects the standard error of the jobs on `node`. Cron would send
    /// this output by mail.
    pub(crate) fn mail_file(&self, node: &str) -> PathBuf {
        self.cluster.place().join(format!("{node}.mail"))
    }

    /// Returns what the jobs on `node` have written to standard error so far.
    pub(crate) fn mail(&self, node: &str) -> String {
        whole_lines(self.mail_file(node)).unwrap()
    }

    /// Makes all running and future test jobs exit.
    pub(crate) fn let_finish(&self) {
        fs::write(self.cluster.place().join("finish"), "").unwrap();
    }

    /// Waits until the job has started at least `count` times. Returns the node of each start, in
    /// order.
    pub(crate) fn starts(&self, count: usize) -> Vec<String> {
        eventually("the job starts", || {
            let text = whole_lines(self.cluster.place().join("starts")).ok()?;
            // A line has the form `NODE invoices SLOT`, where `SLOT` is a date. The `2` in the
            // pattern is the first digit of its year.
            let starts = text.lines().filter_map(|line| line.split_once(" invoices 2"));
            let nodes: Vec<String> = starts.map(|(node, _)| node.to_owned()).collect();
            (nodes.len() >= count).then_some(nodes)
        })
    }

    /// Runs the `quorate` command `words` on `node` to completion.
    pub(crate) fn ask(&self, node: &str, words: &[&str]) -> Outcome {
        self.cluster.nodes.iter().find(|it| it.name == node).unwrap().ask(words)
    }

    /// Waits until `quorate jobs` on `node` lists runs with exactly these `results`, newest first.
    /// Returns the runs.
    pub(crate) fn await_job_results(&self, node: &str, results: &[&str]) -> Vec<JobRunReport> {
        eventually(&format!("{node} lists {results:?}"), || {
            let json = self.ask(node, &["jobs", "--json"]).printed();
            let runs = serde_json::from_str::<JobsReport>(&json).unwrap().jobs.pop()?.runs;
            let actual: Vec<&str> = runs.iter().map(|run| run.result.as_str()).collect();
            let is_expected = actual == results;
            is_expected.then_some(runs)
        })
    }

    /// Waits for a master, and returns its name followed by the names of the two other nodes.
    pub(crate) fn roles(&self) -> [String; 3] {
        let (master, _) = self.cluster.await_settled();
        let names = self.cluster.nodes.iter().map(|node| node.name.clone());
        let mut others = names.filter(|name| *name != master);
        [master.clone(), others.next().unwrap(), others.next().unwrap()]
    }
}
