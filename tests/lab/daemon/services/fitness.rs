//! Where mastership goes when services fail or their runner exits, and how the services stop.

use std::fs::{self, File};
use std::io::{self, Write};
use std::net::TcpStream;

use quorate_config::wire::codes::Code;
use quorate_config::wire::control::StatusReport;
use quorate_config::wire::findings::Weight;
use quorate_config::wire::services::{ServiceReport, ServiceState};
use rustix::process::{Signal, kill_process};

use super::ServiceCluster;
use crate::support::command::Running;
use crate::support::growing_file::whole_lines;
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
    let has_moved = || whole_lines(scene.file("steps")).unwrap().contains("a start");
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

/// R41, R177
#[test]
fn a_failed_run_outlasts_a_reload_and_a_restart_and_a_transfer_tries_it_again() {
    let mut scene = ServiceCluster::new();
    scene.start(WEB);
    let (broken, other) = (scene.name(0).to_owned(), scene.name(1).to_owned());
    scene.cluster.hand_to(&other);
    scene.order(&format!("fail-{broken}-a-start"));
    let text = scene.node(1).ask(&["show"]).printed();
    let lines = text.lines().filter(|it| !it.starts_with("election:"));
    let text = lines.chain(["election: {failback: 0}"]).collect::<Vec<_>>().join("\n");
    fs::write(scene.file("next.yaml"), text).unwrap();
    scene.node(1).ask(&["apply", scene.file("next.yaml").to_str().unwrap()]).printed();
    let has_failed = |it: &StatusReport| it.findings.iter().any(|it| it.is(Code::StartFailed));
    eventually("the failback has failed", || scene.status(2).filter(has_failed));
    let runs = |it: &ServiceReport| it.state == ServiceState::Running;
    let master = scene.until(2, "web runs again", runs).node;

    scene.node(0).signal(Signal::HUP);
    scene.kill_everything(0);
    scene.cluster.node(&broken).start();
    let known = eventually("the new runner has reported", || scene.status(0).filter(has_failed));
    // Beyond the quiet period, and beyond the doubled delay of a failback.
    scene.cluster.outlives(&broken, known.uptime_ms + 15_000);
    let status = scene.status(2).unwrap();
    assert!(has_failed(&status) && status.ranking.failback.is_none(), "{status:?}");
    assert_eq!((status.term, &status.services[0].node), (known.term, &master));

    fs::remove_file(scene.file(&format!("fail-{broken}-a-start"))).unwrap();
    scene.node(2).ask(&["transfer", &broken]).printed();
    assert_eq!(scene.await_ready(), 0);
}

/// R177
#[test]
fn a_service_that_is_down_when_a_master_in_maintenance_hands_over_has_failed_there() {
    let mut scene = ServiceCluster::new();
    let old = scene.start(&format!("{WEB}check: {{command: [STEP, a], every: 1s, fails: 1}}\n"));
    let (name, next) = (scene.name(old).to_owned(), (old + 1) % 3);
    scene.node(old).ask(&["maintenance", "on"]).printed();
    scene.order(&format!("fail-{name}-a-check"));
    scene.until(old, "web is down", |it| it.state == ServiceState::Failed);
    scene.cluster.hand_to(scene.name(next));
    let is_known = |it: &StatusReport| {
        it.findings.iter().any(|it| it.is(Code::StartFailed) && it.is_on(&name))
    };
    eventually("the failure is known", || scene.status(next).filter(is_known));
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
    let stopping =
        || scene.status(old).filter(|it| it.role.as_str() == "stopping").map(|it| it.uptime_ms);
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

/// R97, R176
#[test]
fn with_equal_positions_a_failing_master_hands_over_to_the_node_that_is_ready() {
    let mut scene = ServiceCluster::new();
    for index in 0..3 {
        fs::write(scene.file(&format!("position-{}", scene.name(index))), "7").unwrap();
    }
    let health = HEALTH.replace("NAME", "h");
    scene.start(&format!("{WEB}{health}position: {{command: [STEP, p]}}\n"));
    scene.node(0).ask(&["set", "election.max_lag=0"]).printed();
    scene.cluster.hand_to(scene.name(1));
    scene.order(&format!("fail-{}-h-health", scene.name(0)));
    scene.until(1, "the first node fails", |it| it.on(scene.name(0)).unwrap().problem.is_some());
    let term = scene.status(1).unwrap().term;
    scene.order(&format!("fail-{}-h-health", scene.name(1)));
    let next =
        eventually("mastership moves", || scene.status(2)?.master.filter(|it| it.term > term));
    assert_eq!(next.id, scene.name(2));
}

/// R177, R200
#[test]
fn a_service_that_has_failed_everywhere_returns_on_the_node_that_the_status_announces() {
    let mut scene = ServiceCluster::new();
    let first = scene.start(WEB);
    let defect = |index| format!("fail-{}-a-start", scene.name(index));
    (0..3).for_each(|index| scene.order(&defect(index)));
    scene.node(first).ask(&["service", "restart", "web"]);
    let announcement = format!("quorate will try {} in ", scene.name(first));
    eventually("the second round is announced", || {
        scene.node(first).ask(&["status"]).stdout.contains(&announcement).then_some(())
    });
    fs::remove_file(scene.file(&defect(first))).unwrap();
    let web = scene.until(first, "web runs again", |it| it.state == ServiceState::Running);
    assert_eq!(web.node.as_deref(), Some(scene.name(first)));
}

/// R178
#[test]
fn a_transfer_stops_waiting_for_a_job_when_a_service_goes_down() {
    let mut scene = ServiceCluster::new();
    let old = scene.start(&format!("{WEB}{}", HEALTH.replace("NAME", "h")));
    let node = scene.node(old);
    let log = || File::create(scene.file("clients.log")).unwrap();
    let script = r#"echo "$QUORATE_NODE job" >>"$0/steps"; exec sleep 3600"#;
    let mut line = node.line(&["run", "--once", "backup", "--grace", "30m"]);
    line.extend(
        ["--", "sh", "-c", script, scene.cluster.place().to_str().unwrap()].map(Into::into),
    );
    let _job = Running::start(&[], line, log());
    assert_eq!(scene.take_steps(old, 2), ["A a start", "A job"]);
    let _transfer = node.start_words(&["transfer"], log());
    eventually("it waits", || scene.status(old).filter(|it| it.role.as_str() == "stopping"));
    scene.order(&format!("fail-{}-h-health", scene.name(old)));
    assert_eq!(scene.take_steps(old, 2), ["A a stop planned", "B a start"]);
}

/// R177
#[test]
fn after_an_outage_that_all_nodes_shared_the_others_are_ready_again_also_after_a_restart() {
    let mut scene = ServiceCluster::new();
    let first = scene.start("run: {start: [/bin/sh, -c, 'test ! -e STEP.away']}");
    scene.order("step.away");
    assert_eq!(scene.node(first).ask(&["service", "restart", "web"]).code, 1);
    let web = scene.until(first, "it has failed on every node", |web| {
        web.state == ServiceState::Failed && web.nodes.iter().all(|it| it.last_failure.is_some())
    });
    assert!(web.nodes.iter().all(|it| !it.ready));
    fs::remove_file(scene.file("step.away")).unwrap();

    // The recovery takes a minute, which is longer than one wait may last.
    scene.until(first, "it runs again", |web| web.state == ServiceState::Running);
    let began = scene.status(first).unwrap().uptime_ms;
    eventually("half of the recovery has passed", || {
        scene.status(first).filter(|it| it.uptime_ms > began + 30_000)
    });
    assert_ne!(scene.await_ready(), first);

    let name = scene.name(first).to_owned();
    scene.cluster.stop(&name);
    scene.cluster.node(&name).start();
    let notice = eventually("the node reports its old failure", || {
        let findings = scene.status(first)?.findings;
        findings.into_iter().find(|it| it.is(Code::StartFailed) && it.is_on(&name))
    });
    assert_eq!(notice.weight, Weight::Notice);
    scene.until(first, "it is ready", |web| web.on(&name).is_some_and(|it| it.ready));
}
