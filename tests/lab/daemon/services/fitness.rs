//! Tests of which node becomes master when services fail or the service runner exits, and of how
//! the services are stopped.
//!
//! `scene.order(NAME)` injects a fault by creating the file `NAME`: `fail-…` makes a step of a
//! service fail, and `slow-…` makes it hang. `take_steps(index, …)` returns the log of the steps
//! that have run, in which `A` is the node `index` and `B` is any other node.

use std::fs::{self, File};
use std::io::{self, Write};
use std::net::TcpStream;

use quorate_wire::codes::Code;
use quorate_wire::control::StatusReport;
use quorate_wire::findings::Weight;
use quorate_wire::services::{ServiceReport, ServiceState};
use rustix::process::{Signal, kill_process};

use super::ServiceCluster;
use crate::support::cluster_timing::{DEAD_AFTER_MS, STOP_MS};
use crate::support::command::Running;
use crate::support::growing_file::whole_lines;
use crate::support::polling::eventually;

/// A service with a single step, named `a`.
const WEB: &str = "run: {start: [STEP, a], stop: [STEP, a]}\n";

/// A health command that fails while the file `fail-NODE-NAME-health` exists. Each test substitutes
/// its own name for the placeholder `NAME`.
const HEALTH: &str = "health: {command: [STEP, NAME], every: 1s, fails: 1}\n";

impl ServiceCluster {
    /// Asserts that the other nodes wait while the master `old` takes long over a planned stop of
    /// the service. Only a stop after a fault has a short time limit.
    ///
    /// The caller must have made the stop hang by creating the file `slow-a-planned`. This function
    /// lets the stop finish after six seconds, and no other node may start the service before that.
    fn assert_slow_stop_is_awaited(&self, old: usize) {
        assert_eq!(self.take_steps(old, 2), ["A a start", "A a stop planned"]);

        let began = self.status(old).unwrap().uptime_ms;
        eventually("six seconds have passed", || {
            self.status(old).filter(|status| status.uptime_ms > began + 6_000)
        });
        assert_eq!(fs::read_to_string(self.file("steps")).unwrap(), "");

        fs::remove_file(self.file("slow-a-planned")).unwrap();
        assert_eq!(self.take_steps(old, 1), ["B a start"]);
    }

    /// Starts the service runner of node `index` as a separate process, as an init system would.
    fn start_runner(&self, index: usize) -> Running {
        let node = self.node(index);
        let mut line = node.line(&["service-runner"]);

        // Change the value of `--state-dir` to the subdirectory `services`, where the service
        // runner keeps its state.
        let state = line.iter_mut().find(|argument| **argument == *node.state()).unwrap();
        *state = node.state().join("services").into();
        Running::start(&node.prefix, line, File::create(node.home.join("runner.log")).unwrap())
    }

    /// Starts a program that delays the end of mastership until the file `finish` exists.
    fn start_slow_program(&self, index: usize) -> Running {
        let script = r#"trap "" TERM; echo "$QUORATE_NODE program start" >>"$0/steps"
            until [ -e "$0/finish" ]; do sleep 0.05; done"#;
        let node = self.node(index);
        let place = self.cluster.place().to_str().unwrap();
        let mut line = node.line(&["run", "--grace", "5m"]);
        line.extend(["--", "sh", "-c", script, place].map(Into::into));
        Running::start(&node.prefix, line, File::create(self.file("clients.log")).unwrap())
    }

    /// Returns whether `quorate events` on node `index` lists an event with this code.
    fn has_event(&self, index: usize, code: &str) -> bool {
        self.node(index).ask(&["events", "--json"]).stdout.contains(&format!("\"{code}\""))
    }
}

/// R178
#[test]
fn a_terminated_runner_ends_mastership_and_gets_the_full_time_for_its_stop() {
    let mut scene = ServiceCluster::new();
    let old = scene.start(WEB);

    scene.order("slow-a-planned");
    kill_process(scene.runner(old), Signal::TERM).unwrap();

    scene.assert_slow_stop_is_awaited(old);
    assert!(scene.has_event(old, "ended-runner-leaving"));
}

#[test]
fn a_runner_that_starts_before_the_reload_of_the_first_service_moves_nothing() {
    let mut scene = ServiceCluster::new();
    scene.cluster.start();
    scene.cluster.await_settled();
    let master = scene.node(0).ask(&["master"]).stdout;
    let master = (0..3).find(|index| scene.name(*index) == master.trim()).unwrap();
    let began = scene.status(master).unwrap().uptime_ms;

    // The runner is starting until its slow probe has a result.
    let text = format!("{WEB}health: {{command: [/bin/sleep, \"3\"]}}\n");
    for index in (0..3).filter(|index| *index != master) {
        scene.define(index, "web", &text);
        kill_process(scene.node(index).pid(), Signal::HUP).unwrap();
    }
    eventually("the term is old enough for a handover", || {
        scene.status(master).filter(|status| status.uptime_ms > began + 2 * DEAD_AFTER_MS)
    });

    scene.define(master, "web", &text);
    let _runner = scene.start_runner(master);
    assert_eq!(scene.take_steps(master, 1), ["A a start"]);
}

/// R139
#[test]
fn a_new_runner_does_not_cancel_the_handover_of_a_runner_that_has_cleaned_up() {
    // The test starts the service runners itself, as an init system would.
    let mut scene = ServiceCluster::new();
    for index in 0..3 {
        scene.define(index, "web", WEB);
        let prefix = ["env", "QUORATE_SERVICE_RUNNER=init"].map(String::from);
        scene.cluster.nodes[index].prefix.extend(prefix);
    }

    scene.cluster.start();
    let mut runners: Vec<_> = (0..3).map(|index| scene.start_runner(index)).collect();
    scene.cluster.await_settled();
    let old = scene.await_ready();

    // Terminate the master's service runner, which makes the master hand over. To keep the handover
    // from finishing for now, first start a program on the master that is slow to exit.
    let _program = scene.start_slow_program(old);
    assert_eq!(scene.take_steps(old, 2), ["A a start", "A program start"]);
    runners[old].signal(Signal::TERM);
    assert_eq!(runners[old].wait(), 0);
    assert_eq!(scene.take_steps(old, 1), ["A a stop planned"]);

    // Start a new service runner, and make it run the service's `stop` command once more, as it
    // would for a unit of an init system. To that end, delete the record of started steps: without
    // it, the runner stops everything. `slow-a-lost` makes this stop hang.
    fs::remove_dir_all(scene.node(old).state().join("services")).unwrap();
    scene.order("slow-a-lost");
    runners[old] = scene.start_runner(old);
    eventually("the new runner either waits for the daemon or runs a step", || {
        let has_run_a_step = !fs::read_to_string(scene.file("steps")).unwrap().is_empty();
        (has_run_a_step || scene.node(old).log().contains("runner waits")).then_some(())
    });

    // A program that waits for the file `finish` has been delaying the handover. Create that file,
    // and wait until the daemon has either completed or cancelled the handover.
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
fn a_failing_service_moves_although_another_fails_everywhere_and_a_third_stops_slowly() {
    let mut scene = ServiceCluster::new();
    for index in 0..3 {
        scene.define(index, "cache", &HEALTH.replace("NAME", "cache"));
        scene.define(index, "mail", &HEALTH.replace("NAME", "mail"));
        scene.order(&format!("fail-{}-cache-health", scene.name(index)));
    }

    let old = scene.start(WEB);
    let has_failed = |index| scene.status(index).is_some_and(|it| !it.objections.is_empty());
    eventually("cache fails on every node", || (0..3).all(has_failed).then_some(()));

    // `mail` fails on the master only, and `web` is slow to stop.
    scene.order("slow-a-planned");
    scene.order(&format!("fail-{}-mail-health", scene.name(old)));
    scene.assert_slow_stop_is_awaited(old);
}

/// R41, R177
#[test]
fn a_failed_start_is_remembered_after_reload_and_restart_until_a_transfer_retries_it() {
    let mut scene = ServiceCluster::new();
    scene.start(WEB);
    let broken = scene.name(0).to_owned();
    let other = scene.name(1).to_owned();
    scene.cluster.hand_to(&other);

    // Make the start fail on the first node, and enable an immediate failback to that node.
    scene.order(&format!("fail-{broken}-a-start"));
    let text = scene.node(1).ask(&["show"]).printed();
    let mut lines: Vec<_> = text.lines().filter(|line| !line.starts_with("election:")).collect();
    lines.push("election: {failback: 0}");
    let text = lines.join("\n");
    fs::write(scene.file("next.yaml"), text).unwrap();
    scene.node(1).ask(&["apply", scene.file("next.yaml").to_str().unwrap()]).printed();

    let reports_failed_start =
        |status: &StatusReport| status.findings.iter().any(|it| it.is(Code::StartFailed));
    eventually("the failback has failed", || scene.status(2).filter(reports_failed_start));
    let is_running = |it: &ServiceReport| it.state == ServiceState::Running;
    let node_of_service = scene.until(2, "web runs again", is_running).node;

    // Reload the broken node, then kill and restart it.
    scene.node(0).signal(Signal::HUP);
    scene.kill_everything(0);
    scene.cluster.node(&broken).start();
    let after_restart =
        eventually("the new runner has reported", || scene.status(0).filter(reports_failed_start));

    // Verify that mastership does not return to the broken node within 2.5 leases. A failback would have
    // happened by then. It only has to wait until the restarted node may vote again, and for the
    // failback delay, which the failed start has doubled.
    scene.cluster.let_run_for(&broken, after_restart.uptime_ms + DEAD_AFTER_MS * 5 / 2);
    let status = scene.status(2).unwrap();
    assert!(reports_failed_start(&status) && status.ranking.failback.is_none(), "{status:?}");
    assert_eq!((status.term, &status.services[0].node), (after_restart.term, &node_of_service));

    // Once the step is repaired, an explicit transfer tries the node again.
    fs::remove_file(scene.file(&format!("fail-{broken}-a-start"))).unwrap();
    scene.node(2).ask(&["transfer", &broken]).printed();
    assert_eq!(scene.await_ready(), 0);
}

/// R177
#[test]
fn a_service_that_is_down_during_maintenance_is_recorded_as_failed_after_a_handover() {
    let mut scene = ServiceCluster::new();
    let old = scene.start(&format!("{WEB}check: {{command: [STEP, a], every: 1s, fails: 1}}\n"));
    let name = scene.name(old).to_owned();
    let next = (old + 1) % 3;

    scene.node(old).ask(&["maintenance", "on"]).printed();
    scene.order(&format!("fail-{name}-a-check"));
    scene.until(old, "web is down", |it| it.state == ServiceState::Failed);

    scene.cluster.hand_to(scene.name(next));
    let has_failure = |status: &StatusReport| {
        status.findings.iter().any(|it| it.is(Code::StartFailed) && it.is_on(&name))
    };
    eventually("the new master reports the failure", || scene.status(next).filter(has_failure));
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
    scene.until((old + 1) % 3, "a follower reports web as running", |web| {
        web.state == ServiceState::Running
    });

    // Start a job that runs until the file `finish` exists.
    let node = scene.node(old);
    let log = || File::create(scene.file("clients.log")).unwrap();
    let mut line = node.line(&["run", "--once", "backup"]);
    line.extend(["--", "sh", "-c", script, place].map(Into::into));
    let mut job = Running::start(&[], line, log());
    assert_eq!(scene.take_steps(old, 1), ["A job begins"]);

    // Request a transfer, and wait for longer than the cluster allows a master for stopping.
    let mut transfer = node.start_words(&["transfer"], log());
    let uptime_while_stopping =
        || scene.status(old).filter(|it| it.role.as_str() == "stopping").map(|it| it.uptime_ms);
    let began = eventually("the transfer has begun", uptime_while_stopping);
    eventually("the stop time has passed", || {
        uptime_while_stopping().filter(|now| *now > began + STOP_MS + 500)
    });

    // While the job runs, the old master keeps serving.
    let answer = reply_to(&node.http, "/master");
    assert!(answer.starts_with("HTTP/1.1 200"), "/master must still report a master: {answer}");
    let web = scene.status((old + 1) % 3).unwrap().services.remove(0);
    assert_eq!((web.state, web.node.as_deref()), (ServiceState::Running, Some(scene.name(old))));

    scene.order("finish");
    assert_eq!((job.wait(), transfer.wait()), (0, 0));
    let steps = scene.take_steps(old, 3);
    assert_eq!(steps[..3], ["A job ends", "A a stop planned", "B b stop planned"]);
}

/// Sends a GET request for `path` to `address`, and returns the whole HTTP response.
fn reply_to(address: &str, path: &str) -> String {
    let mut stream = TcpStream::connect(address).unwrap();
    write!(stream, "GET {path} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n").unwrap();
    io::read_to_string(stream).unwrap()
}

/// R97, R176
#[test]
fn with_equal_data_positions_a_failing_master_hands_over_to_the_healthy_node() {
    let mut scene = ServiceCluster::new();
    for index in 0..3 {
        fs::write(scene.file(&format!("position-{}", scene.name(index))), "7").unwrap();
    }
    let health = HEALTH.replace("NAME", "h");
    scene.start(&format!("{WEB}{health}position: {{command: [STEP, p]}}\n"));
    scene.node(0).ask(&["set", "election.max_lag=0"]).printed();
    scene.cluster.hand_to(scene.name(1));

    // Node 1 is master, and nodes 0 and 2 are equally good successors as far as their data goes.
    // Make the health command fail on node 0, so that only node 2 can take over.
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

    let failure_file = |index| format!("fail-{}-a-start", scene.name(index));
    (0..3).for_each(|index| scene.order(&failure_file(index)));
    scene.node(first).ask(&["service", "restart", "web"]);

    let announcement = format!("quorate will try {} in ", scene.name(first));
    eventually("the status announces the next attempt", || {
        scene.node(first).ask(&["status"]).stdout.contains(&announcement).then_some(())
    });

    fs::remove_file(scene.file(&failure_file(first))).unwrap();
    let web = scene.until(first, "web runs again", |it| it.state == ServiceState::Running);
    assert_eq!(web.node.as_deref(), Some(scene.name(first)));
}

/// R178
#[test]
fn a_transfer_stops_waiting_for_a_job_when_a_service_goes_down() {
    let mut scene = ServiceCluster::new();
    let old = scene.start(&format!("{WEB}{}", HEALTH.replace("NAME", "h")));

    // Start a job that never ends by itself, and has a grace period of 30 minutes.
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
    eventually("the master waits for the job", || {
        scene.status(old).filter(|status| status.role.as_str() == "stopping")
    });

    scene.order(&format!("fail-{}-h-health", scene.name(old)));
    assert_eq!(scene.take_steps(old, 2), ["A a stop planned", "B a start"]);
}

/// R177
#[test]
fn nodes_that_failed_in_a_shared_outage_become_ready_again_even_after_a_restart() {
    let mut scene = ServiceCluster::new();
    let first = scene.start("run: {start: [/bin/sh, -c, 'test ! -e STEP.away']}");

    // The start fails on every node while the file `step.away` exists.
    scene.order("step.away");
    assert_eq!(scene.node(first).ask(&["service", "restart", "web"]).code, 1);
    let web = scene.until(first, "web has failed on every node", |web| {
        web.state == ServiceState::Failed && web.nodes.iter().all(|it| it.last_failure.is_some())
    });
    assert!(web.nodes.iter().all(|it| !it.ready));

    fs::remove_file(scene.file("step.away")).unwrap();

    // The nodes on which the start failed become ready again once the service has run for a minute.
    // That exceeds the timeout of a single wait, so wait the first 30 s here, and the rest in
    // `await_ready`.
    scene.until(first, "web runs again", |web| web.state == ServiceState::Running);
    let began = scene.status(first).unwrap().uptime_ms;
    eventually("web has worked for half a minute", || {
        scene.status(first).filter(|status| status.uptime_ms > began + 30_000)
    });
    assert_ne!(scene.await_ready(), first);

    // After a restart, the node reports its earlier start failure only as an informational finding,
    // and may still run the service.
    let name = scene.name(first).to_owned();
    scene.cluster.stop(&name);
    scene.cluster.node(&name).start();
    let notice = eventually("the node reports its old failure", || {
        let findings = scene.status(first)?.findings;
        findings.into_iter().find(|it| it.is(Code::StartFailed) && it.is_on(&name))
    });
    assert_eq!(notice.weight, Weight::Notice);
    scene.until(first, "the restarted node is ready", |web| {
        web.on(&name).is_some_and(|node| node.ready)
    });
}
