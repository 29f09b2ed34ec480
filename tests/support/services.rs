//! A test cluster with services. The start and stop commands of the services log their runs to one
//! shared file.

use std::fs;
use std::path::PathBuf;

use quorate_wire::control::StatusReport;
use quorate_wire::services::{ServiceNodeReport, ServiceProblem, ServiceReport, ServiceState};
use rustix::process::{Pid, Signal, kill_process};

use super::cluster::Cluster;
use super::command::make_executable;
use super::growing_file::whole_lines;
use super::http;
use super::load::{Weight, await_room};
use super::node::Node;
use super::polling::eventually;

/// The script behind every step of the test services.
///
/// `step NAME` appends the line `NODE NAME EVENT [KIND]` to the file `steps`. `KIND` is the kind of
/// stop, such as `planned`, and is empty for other events. Health checks and position queries are
/// not logged.
///
/// The script fails while the file `fail-NODE-NAME-EVENT` exists, and hangs while the file
/// `slow-NAME-KIND` exists.
///
/// `step NAME stay` keeps running until SIGTERM, so it can serve as a long-running `command`.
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

/// The definition of a service with a single step, named `a`.
pub(crate) const ONE: &str = "run: {start: [STEP, a], stop: [STEP, a], check: [STEP, a]}\n";

/// Returns the problems that the nodes report for `service`, at most one per node. `NeverLeads`,
/// which means that a node can never become master, is not counted as a problem.
pub(crate) fn problems(service: &ServiceReport) -> Vec<String> {
    let problem_of = |node: &ServiceNodeReport| {
        let never_leads = node.problem == Some(ServiceProblem::NeverLeads);
        let obstacle = if never_leads { None } else { node.obstacle.as_ref() };
        let differs = node.differs.then(|| "its definition differs".to_owned());
        // If the node has several problems, report only the first in this order.
        node.mistake.as_ref().or(obstacle).or(node.failure.as_ref()).cloned().or(differs)
    };
    service.nodes.iter().filter_map(problem_of).collect()
}

/// Returns whether `service` is running, and no node reports a problem with it.
pub(crate) fn is_ready(service: &ServiceReport) -> bool {
    service.state == ServiceState::Running && problems(service).is_empty()
}

/// A cluster of three nodes, together with the script that serves as the start, stop and check
/// command of its services.
pub(crate) struct ServiceCluster {
    pub(crate) cluster: Cluster,
}

impl ServiceCluster {
    /// Initializes three nodes and writes the step script, without starting the daemons.
    pub(crate) fn new() -> Self {
        Self::of(http::founded(3))
    }

    /// Wraps `cluster`, and writes the step script to its directory.
    pub(crate) fn of(cluster: Cluster) -> Self {
        await_room(Weight::SERVICES);
        let services = Self { cluster };
        fs::write(
            services.file("step"),
            STEP.replace("PLACE", services.cluster.place().to_str().unwrap()),
        )
        .unwrap();
        make_executable(services.file("step"));
        services
    }

    /// Defines the service `web` as `text` on every node, and starts the cluster. Waits until the
    /// service runs, and returns the index of its node.
    pub(crate) fn start(&mut self, text: &str) -> usize {
        (0..3).for_each(|index| self.define(index, "web", text));
        self.cluster.start();
        self.cluster.await_settled();

        // Wait until nodes 1 and 2 report that the service is ready. `await_ready` asks only node
        // 0, and the reports of the others may lag behind.
        for index in 1..3 {
            self.until(index, "web runs, and every node is ready", is_ready);
        }
        self.await_ready()
    }

    /// Returns the path of the file `name` in the cluster's directory.
    pub(crate) fn file(&self, name: &str) -> PathBuf {
        self.cluster.place().join(name)
    }

    pub(crate) fn node(&self, index: usize) -> &Node {
        &self.cluster.nodes[index]
    }

    pub(crate) fn name(&self, index: usize) -> &str {
        &self.node(index).name
    }

    /// Writes `text` as the definition of `service` on the node `index`. `STEP` in the text is
    /// replaced by the path of the step script.
    ///
    /// Unless the text sets a timeout, its probes get one that no stall of the machine reaches.
    pub(crate) fn define(&self, index: usize, service: &str, text: &str) {
        let directory = self.node(index).home.join("services");
        fs::create_dir_all(&directory).unwrap();

        let mut text = text.replace("STEP", self.file("step").to_str().unwrap());
        if !text.contains("timeout") {
            for probe in ["check: {", "health: {", "position: {"] {
                text = text.replace(probe, &format!("{probe}timeout: 20s, "));
            }
        }
        fs::write(directory.join(format!("{service}.yaml")), text).unwrap();
    }

    /// Returns the status report of the node `index`, or `None` if its daemon is not running.
    pub(crate) fn status(&self, index: usize) -> Option<StatusReport> {
        serde_json::from_str(&self.node(index).ask(&["status", "--json"]).stdout).ok()
    }

    /// Waits until the node `index` reports a state of the service `web` that satisfies
    /// `condition`, and returns that report.
    pub(crate) fn until(
        &self,
        index: usize,
        what: &str,
        condition: impl Fn(&ServiceReport) -> bool,
    ) -> ServiceReport {
        self.until_service("web", index, what, condition)
    }

    /// Like `until`, for the service `name`.
    pub(crate) fn until_service(
        &self,
        name: &str,
        index: usize,
        what: &str,
        condition: impl Fn(&ServiceReport) -> bool,
    ) -> ServiceReport {
        eventually(what, || {
            self.status(index)?.services.into_iter().find(|it| it.name == name && condition(it))
        })
    }

    /// Sets the last `arguments` of `quorate serve` for the next start of the node `index`. `STEP`
    /// in them is replaced by the path of the step script.
    pub(crate) fn set_arguments(&mut self, index: usize, arguments: &[&str]) {
        let step = self.file("step");
        let expanded = arguments.iter().map(|it| it.replace("STEP", step.to_str().unwrap()));
        self.cluster.nodes[index].arguments = expanded.collect();
    }

    /// Starts every daemon with these last `arguments`, and waits until all nodes could run `main`.
    /// Returns the index of the node that runs it.
    pub(crate) fn start_with_program(&mut self, arguments: &[&str]) -> usize {
        (0..3).for_each(|index| self.set_arguments(index, arguments));
        self.cluster.start();
        self.cluster.await_settled();
        self.await_main()
    }

    /// Waits until all nodes report that `main` runs, and that every voter could take it over.
    /// Returns the index of the node that runs it.
    pub(crate) fn await_main(&self) -> usize {
        let ready_on = |index| self.until_service("main", index, "main is ready", is_ready);
        let node = [2, 1, 0].map(ready_on)[2].node.clone().unwrap();
        self.cluster.nodes.iter().position(|it| it.name == node).unwrap()
    }

    /// Stops the daemon of the node `index`, and starts it with other last `arguments`.
    pub(crate) fn deploy(&mut self, index: usize, arguments: &[&str]) {
        let name = self.name(index).to_owned();
        self.cluster.stop(&name);
        self.set_arguments(index, arguments);
        self.cluster.node(&name).start();
        self.cluster.node(&name).await_start();
    }

    /// Waits until `web` runs and all nodes could take it over. Returns the index of the node that
    /// runs it.
    pub(crate) fn await_ready(&self) -> usize {
        let node = self.until(0, "web runs, and every node is ready", is_ready).node.unwrap();
        self.cluster.nodes.iter().position(|it| it.name == node).unwrap()
    }

    /// Waits until the steps have logged at least `count` lines since the last call, then returns
    /// the lines and clears the log.
    ///
    /// The name of the node with the index `a` is replaced by `A`, and all other node names by `B`.
    /// A test can thus expect the same lines whichever node is master.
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

    /// Creates the empty file `file`, which tells the services' test script how to behave. For
    /// example, `fail-NODE-NAME-EVENT` makes it fail.
    pub(crate) fn order(&self, file: &str) {
        fs::write(self.file(file), "").unwrap();
    }

    /// Kills the daemon of the node `index` and all its descendants, without letting any of them
    /// react.
    pub(crate) fn kill_everything(&mut self, index: usize) {
        // Walk the process tree. Each process is stopped first, so that it cannot fork.
        let mut all = vec![self.node(index).pid()];
        let mut visited = 0;
        while let Some(&pid) = all.get(visited) {
            kill_process(pid, Signal::STOP).ok();
            all.extend(children_of(pid));
            visited += 1;
        }

        // Kill the descendants first, deepest first. `all[0]` is the daemon itself, which `crash`
        // kills.
        for pid in all[1..].iter().rev() {
            kill_process(*pid, Signal::KILL).ok();
        }
        let name = self.name(index).to_owned();
        self.cluster.crash(&name);
    }
}

/// Returns the child processes of all threads of `pid`. The list is empty if `pid` has exited.
fn children_of(pid: Pid) -> Vec<Pid> {
    let Ok(threads) = fs::read_dir(format!("/proc/{}/task", pid.as_raw_nonzero())) else {
        return Vec::new();
    };

    let mut children = Vec::new();
    for thread in threads.flatten() {
        let list = fs::read_to_string(thread.path().join("children")).unwrap_or_default();
        children.extend(list.split_whitespace().filter_map(|it| Pid::from_raw(it.parse().ok()?)));
    }
    children
}
