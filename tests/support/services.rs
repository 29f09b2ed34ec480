//! A cluster with services, whose steps note what they do.

use std::fs;
use std::path::PathBuf;

use quorate_config::wire::control::StatusReport;
use quorate_config::wire::services::{
    ServiceNodeReport, ServiceProblem, ServiceReport, ServiceState,
};
use rustix::process::{Pid, Signal, kill_process};

use super::cluster::Cluster;
use super::command::make_executable;
use super::growing_file::whole_lines;
use super::node::Node;
use super::polling::eventually;

/// Long enough for the lifetime of an address, and for a busy machine.
pub(crate) const TIMING: &str = "{heartbeat: 250ms, dead_after: 6s, stop: 2s}";

/// Every step: `step NAME` notes its event, and fails while the file `fail-NODE-NAME-EVENT` exists.
/// With `stay` it is a command.
pub(crate) const STEP: &str = r#"#!/bin/sh
cd PLACE
note() { echo "$QUORATE_NODE $1" >> steps; }
[ ! -e "fail-$QUORATE_NODE-$1-$QUORATE_EVENT" ] || { echo "as ordered" >&2; exit 3; }
case $QUORATE_EVENT in
position) exec cat "position-$QUORATE_NODE" ;;
check | health) exit 0 ;;
esac
name=$1
[ "${2:-}" != stay ] || trap 'note "$name term"; exit' TERM
note "$1 $QUORATE_EVENT${QUORATE_STOP:+ $QUORATE_STOP}"
while [ "${2:-}" = stay ] || [ -e "slow-$1-${QUORATE_STOP:-}" ]; do sleep 0.05; done
"#;

/// A service with one step.
pub(crate) const ONE: &str = "run: {start: [STEP, a], stop: [STEP, a], check: [STEP, a]}\n";

/// What the nodes report against a service.
pub(crate) fn problems(service: &ServiceReport) -> Vec<String> {
    let of_node = |node: &ServiceNodeReport| {
        let obstacle =
            node.obstacle.as_ref().filter(|_| node.problem != Some(ServiceProblem::NeverLeads));
        let differs = node.differs.then(|| "its definition differs".to_owned());
        node.mistake.as_ref().or(obstacle).or(node.failure.as_ref()).cloned().or(differs)
    };
    service.nodes.iter().filter_map(of_node).collect()
}

fn is_ready(service: &ServiceReport) -> bool {
    service.state == ServiceState::Running && problems(service).is_empty()
}

/// Three nodes, and a script for their steps.
pub(crate) struct ServiceCluster {
    pub(crate) cluster: Cluster,
}

impl ServiceCluster {
    pub(crate) fn new() -> Self {
        Self::of(Cluster::timed(3, TIMING))
    }

    pub(crate) fn of(cluster: Cluster) -> Self {
        let scene = Self { cluster };
        fs::write(
            scene.file("step"),
            STEP.replace("PLACE", scene.cluster.place().to_str().unwrap()),
        )
        .unwrap();
        make_executable(scene.file("step"));
        scene
    }

    /// Gives every node the service `web`, starts them, and returns the one that runs it.
    pub(crate) fn start(&mut self, text: &str) -> usize {
        (0..3).for_each(|index| self.define(index, "web", text));
        self.cluster.start();
        self.cluster.settles();
        // A node may still have an earlier record, in which a service runner is starting.
        for index in 1..3 {
            self.until(index, "web runs, and every node is ready", is_ready);
        }
        self.await_ready()
    }

    pub(crate) fn file(&self, name: &str) -> PathBuf {
        self.cluster.place().join(name)
    }

    pub(crate) fn node(&self, index: usize) -> &Node {
        &self.cluster.nodes[index]
    }

    pub(crate) fn name(&self, index: usize) -> &str {
        &self.node(index).name
    }

    /// `STEP` in the text stands for the script.
    pub(crate) fn define(&self, index: usize, service: &str, text: &str) {
        let directory = self.node(index).home.join("services");
        fs::create_dir_all(&directory).unwrap();
        let text = text.replace("STEP", self.file("step").to_str().unwrap());
        fs::write(directory.join(format!("{service}.yaml")), text).unwrap();
    }

    pub(crate) fn status(&self, index: usize) -> Option<StatusReport> {
        serde_json::from_str(&self.node(index).ask(&["status", "--json"]).stdout).ok()
    }

    /// Waits until that node reports `web` as `is_so` wants it.
    pub(crate) fn until(
        &self,
        index: usize,
        what: &str,
        is_so: impl Fn(&ServiceReport) -> bool,
    ) -> ServiceReport {
        eventually(what, || {
            self.status(index)?.services.into_iter().find(|it| it.name == "web" && is_so(it))
        })
    }

    /// Waits until `web` runs and all nodes could take over. Returns where it runs.
    pub(crate) fn await_ready(&self) -> usize {
        let node = self.until(0, "web runs, and every node is ready", is_ready).node.unwrap();
        self.cluster.nodes.iter().position(|it| it.name == node).unwrap()
    }

    /// What the steps have noted since the last call, with A for the node `a` and B for all others.
    pub(crate) fn take_steps(&self, a: usize, count: usize) -> Vec<String> {
        let text = eventually("the steps have run", || {
            whole_lines(self.file("steps")).ok().filter(|text| text.lines().count() >= count)
        });
        fs::write(self.file("steps"), "").unwrap();
        let short = |line: &str| {
            let (node, rest) = line.split_once(' ').unwrap();
            format!("{} {rest}", if node == self.name(a) { "A" } else { "B" })
        };
        text.lines().map(short).collect()
    }

    pub(crate) fn order(&self, file: &str) {
        fs::write(self.file(file), "").unwrap();
    }

    /// Kills the daemon and all its descendants at once.
    pub(crate) fn kill_everything(&mut self, index: usize) {
        let (mut all, mut done) = (vec![self.node(index).pid()], 0);
        while let Some(&pid) = all.get(done) {
            kill_process(pid, Signal::STOP).ok();
            let tasks = fs::read_dir(format!("/proc/{}/task", pid.as_raw_nonzero()))
                .into_iter()
                .flatten()
                .flatten();
            let lists: Vec<_> = tasks
                .filter_map(|task| fs::read_to_string(task.path().join("children")).ok())
                .collect();
            all.extend(
                lists.join(" ").split_whitespace().filter_map(|it| Pid::from_raw(it.parse().ok()?)),
            );
            done += 1;
        }
        for pid in all[1..].iter().rev() {
            kill_process(*pid, Signal::KILL).ok();
        }
        let name = self.name(index).to_owned();
        self.cluster.crash(&name);
    }
}
