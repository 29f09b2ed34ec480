//! Starts jobs in a cluster.

use std::fs::{self, File};
use std::path::PathBuf;

use quorate_config::wire::jobs::{JobRunReport, JobsReport};

use super::command::{Outcome, Running};
use super::growing_file::whole_lines;
use super::polling::eventually;
use super::run_cluster::RunCluster;

/// Notes its start, and ends once a file exists.
pub(crate) const JOB: &str = r#"echo "$QUORATE_NODE $QUORATE_JOB $QUORATE_SLOT" >>"$0/starts"
until [ -e "$0/finish" ]; do sleep 0.05; done"#;

/// A slot that no test outlasts.
pub(crate) const ONE_SLOT: [&str; 4] = ["--once", "invoices", "--per", "366d"];

impl RunCluster {
    /// Starts what cron would on that node.
    pub(crate) fn fire(&self, node: &str, flags: &[&str]) -> Running {
        let place = self.cluster.place().to_str().unwrap();
        let (prefix, line) = self.line(node, flags, &["sh", "-c", JOB, place]);
        let mail = File::options().create(true).append(true).open(self.mail_file(node)).unwrap();
        Running::start(&prefix, line, mail)
    }

    pub(crate) fn mail_file(&self, node: &str) -> PathBuf {
        self.cluster.place().join(format!("{node}.mail"))
    }

    pub(crate) fn mail(&self, node: &str) -> String {
        whole_lines(self.mail_file(node)).unwrap()
    }

    pub(crate) fn let_finish(&self) {
        fs::write(self.cluster.place().join("finish"), "").unwrap();
    }

    /// Waits for that many starts, and returns the nodes of all.
    pub(crate) fn starts(&self, count: usize) -> Vec<String> {
        eventually("the job starts", || {
            let text = whole_lines(self.cluster.place().join("starts")).ok()?;
            let nodes = text.lines().filter_map(|line| Some(line.split_once(" invoices 2")?.0));
            Some(nodes.map(str::to_owned).collect()).filter(|it: &Vec<_>| it.len() >= count)
        })
    }

    pub(crate) fn ask(&self, node: &str, words: &[&str]) -> Outcome {
        self.cluster.nodes.iter().find(|it| it.name == node).unwrap().ask(words)
    }

    /// Waits until `node` lists these results, newest first.
    pub(crate) fn lists(&self, node: &str, results: &[&str]) -> Vec<JobRunReport> {
        eventually(&format!("{node} lists {results:?}"), || {
            let json = self.ask(node, &["jobs", "--json"]).printed();
            let runs = serde_json::from_str::<JobsReport>(&json).unwrap().jobs.pop()?.runs;
            runs.iter().map(|run| run.result.as_str()).eq(results.iter().copied()).then_some(runs)
        })
    }

    /// The master, and the two others.
    pub(crate) fn roles(&self) -> [String; 3] {
        let (master, _) = self.cluster.settles();
        let names = self.cluster.nodes.iter().map(|node| node.name.clone());
        let mut others = names.filter(|name| *name != master);
        [master.clone(), others.next().unwrap(), others.next().unwrap()]
    }
}
