//! Where mastership goes when services fail or their runner exits, and how the services stop.

use std::fs::{self, File};
use std::io::{self, Write};
use std::net::TcpStream;

use quorate_config::wire::codes::Code;
use quorate_config::wire::services::{ServiceReport, ServiceState};
use rustix::process::{Signal, kill_process};

use super::ServiceCluster;
use crate::support::cluster::Cluster;
use crate::support::command::Running;
use crate::support::polling::eventually;

const WEB: &str = "run: {start: [STEP, a], stop: [STEP, a]}\n";

const HEALTH: &str = "health: {command: [STEP, NAME], every: 1s, fails: 1}\n";

impl ServiceCluster {
    /// Waits until `old` has been stopping for longer than a fault allows, and lets the stop end.
    fn outlast_a_fault(&self, old: usize) {
        assert_eq!(self.take_steps(old, 2), ["A a start", "A a stop planned"]);
        let began = self.status(old).unwrap().uptime_ms;
        eventually("six seconds have passed", || {
            self.status(old).filter(|it| it.uptime_ms > began + 6_000)
        });
        assert_eq!(fs::read_to_string(self.file("steps")).unwrap(), "");
        fs::remove_file(self.file("slow-a-planned")).unwrap();
        assert_eq!(self.take_steps(old, 1), ["B a start"]);
    }

    fn start_runner(&self, index: usize) -> Running {
        let node = self.node(index);
        let mut line = node.line(&["service-runner"]);
        let state = line.iter_mut().find(|it| **it == *node.state()).unwrap();
        *state = node.state().join("services").into();
        Running::start(&node.prefix, line, File::create(node.home.join("runner.log")).unwrap())
    }

    /// Starts a program that delays the end of mastership until the file `finish` exists.
    fn start_slow_program(&self, index: usize) -> Running {
        let script = r#"trap "" TERM; echo "$QUORATE_NODE program start" >>"$0/steps"
            until [ -e "$0/finish" ]; do sleep 0.05; done"#;
        let (node, place) = (self.node(index), self.cluster.place().to_str().unwrap());
        let mut line = node.line(&["run", "--grace", "5m"]);
        line.extend(["--", "sh", "-c", script, place].map(Into::into));
        Running::start(&node.prefix, line, File::create(self.file("clients.log")).unwrap())
    }

    fn has_event(&self, index: usize, code: &str) -> bool {
        self.node(index).ask(&["events", "--json"]).stdout.contains(&format!("\"{code}\""))
    }
}

/// R178
#[test]
fn a_runner_that_is_told_to_exit_ends_mastership_and_stops_in_its_own_time() {
    let mut scene = ServiceCluster::new();
    let old = scene.start(WEB);
    scene.order("slow-a-planned");
    kill_process(scene.runner(old), Signal::TERM).unwrap();
    scene.outlast_a_fault(old);
    assert!(scene.has_event(old, "ended-runner-leaving"));
}

/// R139
#[test]
fn a_new_runner_does_not_call_off_the_handover_of_one_that_has_cleaned_up() {
    // The test starts the runners, as an init does.
    let mut scene = ServiceCluster::new();
    for index in 0..3 {
        scene.define(index, "web", WEB);
        let prefix = ["env", "QUORATE_SERVICE_RUNNER=init"].map(String::from);
        scene.cluster.nodes[index].prefix.extend(prefix);
    }
    scene.cluster.start();
    let mut runners: Vec<_> = (0..3).map(|index| scene.start_runner(index)).collect();
    scene.cluster.settles();
    let old = scene.await_ready();
    let _program = scene.start_slow_program(old);
    assert_eq!(scene.take_steps(old, 2), ["A a start", "A program start"]);
    runners[old].signal(Signal::TERM);
    assert_eq!(runners[old].wait(), 0);
    assert_eq!(scene.take_steps(old, 1), ["A a stop planned"]);

    // Without a record the new runner stops every step, as it always does with units.
    fs::remove_dir_all(scene.node(old).state().join("services")).unwrap();
    scene.order("slow-a-lost");
    runners[old] = scene.start_runner(old);
    eventually("the daemon delays the new runner, or serves it", || {
        let is_served = !fs::read_to_string(scene.file("steps")).unwrap().is_empty();
        (is_served || scene.node(old).log().contains("runner waits")).then_some(())
    });
    scene.order("finish");
    let is_called_off = || scene.has_event(old, Code::HandoverCalledOff.name());
    let has_moved = || fs::read_to_string(scene.file("steps")).unwrap().contains("a start");
    eventually("the handover is decided", || (is_called_off() || has_moved()).then_some(()));
    assert!(!is_called_off());
    let mut steps = scene.take_steps(old, 2);
    steps.sort();
    assert_eq!(steps, ["A a stop lost", "B a start"]);
    fs::remove_file(scene.file("slow-a-lost")).unwrap();
}

/// R176, R178
#[test]
fn a_service_moves_past_one_that_fails_everywhere_and_a_slow_third_is_not_killed() {
    let mut scene = ServiceCluster::new();
    for index in 0..3 {
        scene.define(index, "cache", &HEALTH.replace("NAME", "cache"));
        scene.define(index, "mail", &HEALTH.replace("NAME", "mail"));
        scene.order(&format!("fail-{}-cache-health", scene.name(index)));
    }
    let old = scene.start(WEB);
    let has_failed = |index| scene.status(index).is_some_and(|it| !it.objections.is_empty());
    eventually("cache fails on every node", || (0..3).all(has_failed).then_some(()));
    scene.order("slow-a-planned");
    scene.order(&format!("fail-{}-mail-health", scene.name(old)));
    scene.outlast_a_fault(old);
}

/// R177
#[test]
fn a_node_on_which_a_service_has_crashed_gets_no_second_attempt_while_it_crashes_on_the_master() {
    let timing = "{heartbeat: 250ms, dead_after: 3s, stop: 500ms}";
    let mut scene = ServiceCluster::of(Cluster::timed(3, timing));
    let first =
        scene.start("interface: lo\ngrace: 1s\ncheck: {command: [STEP, a], every: 1s, fails: 1}\n");
    (0..3).for_each(|index| scene.order(&format!("fail-{}-a-check", scene.name(index))));
    let has_failed_on_all = |it: &ServiceReport| it.nodes.iter().all(|it| it.obstacle.is_some());
    let last = scene.until(first, "web has failed on every node", has_failed_on_all).node;
    // That ends the unfit periods of all nodes, as a minute would.
    scene.node(first).ask(&["service", "stop", "web"]).printed();
    let is_fit = |index| scene.status(index).is_some_and(|it| it.objections.is_empty());
    eventually("every node is fit", || (0..3).all(is_fit).then_some(()));
    let term = scene.status(first).unwrap().term;
    scene.node(first).ask(&["service", "start", "web"]);
    scene.until(first, "web fails again", |it| it.state == ServiceState::Failed);
    scene.cluster.outlives(scene.name(first), scene.status(first).unwrap().uptime_ms + 8_000);
    assert_eq!(scene.status(first).unwrap().term, term, "web was on {last:?}");
}

/// R181
#[test]
fn a_transfer_stops_the_services_only_when_a_job_has_finished() {
    let mut scene = ServiceCluster::new();
    let old = scene.start(&format!("{WEB}backup: {{start: [STEP, b], stop: [STEP, b]}}\n"));
    let script = r#"note() { echo "$QUORATE_NODE job $1" >>"$0/steps"; }
        note begins; until [ -e "$0/finish" ]; do sleep 0.05; done; note ends"#;
    let place = scene.cluster.place().to_str().unwrap();
    scene.take_steps(old, 3);
    scene.until((old + 1) % 3, "a follower knows it", |it| it.state == ServiceState::Running);
    let (node, log) = (scene.node(old), || File::create(scene.file("clients.log")).unwrap());
    let mut line = node.line(&["run", "--once", "backup"]);
    line.extend(["--", "sh", "-c", script, place].map(Into::into));
    let mut job = Running::start(&[], line, log());
    assert_eq!(scene.take_steps(old, 1), ["A job begins"]);
    let mut transfer = node.start_words(&["transfer"], log());
    let stopping = || scene.status(old).filter(|it| it.role == "stopping").map(|it| it.uptime_ms);
    let began = eventually("the transfer has begun", stopping);
    eventually("the stop time has passed", || stopping().filter(|now| *now > began + 2_500));
    let answer = reply_to(&node.http, "/master");
    assert!(answer.starts_with("HTTP/1.1 200"), "load balancers still send clients: {answer}");
    let seen = scene.status((old + 1) % 3).unwrap().services.remove(0);
    assert_eq!((seen.state, seen.node.as_deref()), (ServiceState::Running, Some(scene.name(old))));
    scene.order("finish");
    assert_eq!((job.wait(), transfer.wait()), (0, 0));
    let steps = scene.take_steps(old, 3);
    assert_eq!(steps[..3], ["A job ends", "A a stop planned", "B b stop planned"]);
}

fn reply_to(address: &str, path: &str) -> String {
    let mut stream = TcpStream::connect(address).unwrap();
    write!(stream, "GET {path} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n").unwrap();
    io::read_to_string(stream).unwrap()
}
