//! Tests of the order in which the steps of a service run, of failing steps, and of the cleanup.
//!
//! `take_steps` returns log entries such as "A a start":
//! - `A` is the node that was passed to `take_steps`. Any other node appears as `B`.
//! - `a` is the name of the step.
//! - `start` is the event. A stop appears as `stop planned`, or as `stop lost` after a crash.
//!
//! `scene.order` creates a file that controls the step script. For example, the file
//! `fail-NODE-STEP-EVENT` makes that step fail with exit code 3.

use std::fs;

use quorate_wire::services::{ServiceReport, ServiceState};
use rustix::process::Signal;

use super::{ONE, ServiceCluster, problems};
use crate::support::command::make_executable;
use crate::support::polling::eventually;

/// A service with three steps: `a` and `b` have `start` and `stop` commands, and `c` is a
/// long-running program.
const THREE: &str = "run:\n  - {start: [STEP, a], stop: [STEP, a]}\n  - {start: [STEP, b], stop: \
    [STEP, b]}\n  \
                     - {command: [STEP, c, stay]}\n";

#[test]
fn steps_start_in_order_and_stop_in_reverse_before_the_next_master_starts() {
    let mut scene = ServiceCluster::new();
    let old = scene.start(THREE);
    assert_eq!(scene.take_steps(old, 3), ["A a start", "A b start", "A c start"]);

    scene.cluster.hand_to(scene.name((old + 1) % 3));
    let moved =
        ["A c term", "A b stop planned", "A a stop planned", "B a start", "B b start", "B c start"];
    assert_eq!(scene.take_steps(old, 6), moved);
}

#[test]
fn started_steps_are_stopped_after_a_crash_even_if_the_service_file_is_gone() {
    let mut scene = ServiceCluster::new();
    let old = scene.start(ONE);

    scene.kill_everything(old);
    fs::remove_file(scene.node(old).home.join("services/web.yaml")).unwrap();
    assert_eq!(scene.take_steps(old, 2), ["A a start", "B a start"]);

    scene.cluster.nodes[old].start();
    assert_eq!(scene.take_steps(old, 1), ["A a stop lost"]);
}

#[test]
fn a_changed_file_stops_the_old_steps_and_leaves_other_services_alone() {
    let mut scene = ServiceCluster::new();
    (0..3).for_each(|index| scene.define(index, "other", "run: {command: [STEP, c, stay]}"));
    let master = scene.start(ONE);
    // Discard the two log entries for the starts of both services.
    scene.take_steps(master, 2);

    scene.define(master, "web", &ONE.replace(", a]", ", b]"));
    scene.node(master).signal(Signal::HUP);
    assert_eq!(scene.take_steps(master, 2), ["A a stop planned", "A b start"]);
    scene.until(master, "the other nodes are outdated", |web| {
        web.nodes.iter().filter(|node| node.differs).count() == 2
    });
}

#[test]
fn an_invalid_service_file_does_not_affect_the_running_service() {
    let mut scene = ServiceCluster::new();
    let master = scene.start(ONE);

    scene.define(master, "web", "stop: 5s\nrun: {comand: [STEP]}\n");
    scene.node(master).signal(Signal::HUP);
    let report = scene.until((master + 1) % 3, "a follower reports the error", |web| {
        web.nodes.iter().any(|node| node.mistake.is_some())
    });

    assert!(
        problems(&report)[0].contains("web.yaml:2:7: there is an error in `run`"),
        "{report:?}"
    );
    assert_eq!(report.state, ServiceState::Running);
    // The log holds only the original start, so the service was not stopped or restarted.
    assert_eq!(scene.take_steps(master, 1), ["A a start"]);
}

#[test]
fn an_invalid_new_file_on_a_follower_causes_no_outage_and_outdates_no_node() {
    let mut scene = ServiceCluster::new();
    let master = scene.start(ONE);
    let follower = (master + 1) % 3;

    scene.define(follower, "other", "run: {comand: [STEP]}\n");
    scene.node(follower).signal(Signal::HUP);
    let other = eventually("the master knows the file", || {
        scene.status(master)?.services.into_iter().find(|service| service.name == "other")
    });

    assert_eq!(other.outage(), None);
    let nodes: Vec<_> =
        other.nodes.iter().map(|node| (&*node.node, node.mistake.is_some())).collect();
    assert_eq!(nodes, [(scene.name(follower), true)]);
}

#[test]
fn a_service_that_fails_its_check_is_restarted_once_and_then_moves() {
    let mut scene = ServiceCluster::new();
    let old = scene.start(
        "run: {start: [STEP, a], stop: [STEP, a]}\ngrace: 0\ncheck: {command: \
        [STEP, web], every: 100ms}",
    );

    scene.order(&format!("fail-{}-web-check", scene.name(old)));
    let is_elsewhere = |web: &ServiceReport| {
        web.state == ServiceState::Running && web.node.as_deref() != Some(scene.name(old))
    };
    scene.until(old, "web runs on another node", is_elsewhere);

    let steps = scene.take_steps(old, 5);
    assert_eq!(steps[..4], ["A a start", "A a stop planned", "A a start", "A a stop planned"]);
    assert_eq!(steps.last().unwrap(), "B a start");
}

#[test]
fn a_services_health_and_position_commands_apply_to_the_whole_node() {
    let mut scene = ServiceCluster::new();
    (0..3).for_each(|index| {
        fs::write(scene.file(&format!("position-{}", scene.name(index))), "7").unwrap()
    });
    let master =
        scene.start("health: {command: [STEP, h], every: 100ms}\nposition: {command: [STEP, p]}");

    let other = (master + 1) % 3;
    eventually("the position is known", || {
        scene.status(other)?.freshness.filter(|freshness| freshness.value == Some(7))
    });

    scene.order(&format!("fail-{}-h-health", scene.name(other)));
    scene.until(master, "the node is unfit", |web| {
        problems(web).iter().any(|why| why.contains("exit code 3"))
    });
    assert!(scene.status(other).unwrap().objections[0].starts_with("services: web: health"));
}

/// R275
#[test]
fn a_recovered_follower_is_ready_only_after_its_backup_steps_have_run_again() {
    let mut scene = ServiceCluster::new();
    let master = scene.start(
        "run: {start: [STEP, a]}\nbackup: {start: [STEP, b]}\nhealth: {command: [STEP, h], every: \
         100ms}",
    );
    let follower = (master + 1) % 3;
    // Discard the logged starts: step `a` on the master, and the `backup` step on both followers.
    scene.take_steps(follower, 3);

    let failure = format!("fail-{}-h-health", scene.name(follower));
    scene.order(&failure);
    scene.until(master, "the follower is unfit", |web| {
        problems(web).iter().any(|problem| problem.contains("health"))
    });

    // Let the health command pass again, which makes the follower rerun its `backup` step `b`.
    // First create the file `slow-b-`, which makes that step hang.
    scene.order("slow-b-");
    fs::remove_file(scene.file(&failure)).unwrap();
    assert_eq!(scene.take_steps(follower, 1), ["A b start"]);
    scene.until(master, "the follower waits for its backup steps", |web| {
        let Some(node) = web.on(scene.name(follower)) else { return false };
        !node.ready
            && node.obstacle.as_ref().is_some_and(|why| why.contains("not finished starting"))
    });

    let findings = scene.status(master).unwrap().findings;
    let starting =
        findings.iter().find(|finding| finding.message.contains("not finished starting")).unwrap();
    assert!(starting.advice.starts_with("wait for them"), "{starting:?}");

    fs::remove_file(scene.file("slow-b-")).unwrap();
    assert_eq!(scene.await_ready(), master);
}

/// R275
#[test]
fn backup_steps_do_not_restart_forever_if_health_depends_on_them() {
    let mut scene = ServiceCluster::new();
    // The script simulates a server that becomes healthy only 0.5 s after its `start` command has
    // returned.
    let server = scene.file("server");
    let script = r#"#!/bin/sh
up="$0-$QUORATE_NODE"
case $1 in
start) echo >> "$up.starts"; (sleep 0.5; touch "$up") > /dev/null 2>&1 & ;;
stop) rm -f "$up" ;;
*) test -e "$up" ;;
esac
"#;
    fs::write(&server, script).unwrap();
    make_executable(&server);

    // `S` stands for the path of the script. `scene.start` waits until all nodes are ready, so the
    // test fails there if the slow health check makes the steps restart forever.
    let text = "run: {start: [S, start], stop: [S, stop]}\nbackup: {start: [S, start], stop: [S, \
        stop]}\nhealth: {command: [S, test], every: 100ms, fails: 1, rises: 1}";
    scene.start(&text.replace("[S", &format!("[{}", server.display())));

    // The script appends one byte to this file at each start.
    let starts = |index| fs::read(scene.file(&format!("server-{}.starts", scene.name(index))));
    assert!((0..3).any(|index| starts(index).unwrap().len() > 1), "no steps ran again");
}

#[test]
fn config_check_names_every_service_file_that_the_runner_would_refuse() {
    let scene = ServiceCluster::new();
    scene.define(0, "sound", "run: {command: [/bin/sleep, '600']}");
    assert!(scene.node(0).ask(&["config", "check"]).printed().contains("sound.yaml: valid"));

    scene.define(0, "shop", "run: {command: [/usr/bin/docker, start, shop]}");
    scene.define(0, "web", "run: {command: [/usr/bin/systemctl, start, nginx]}");
    let expected = ["shop.yaml:1", "docker start", "web.yaml:1", r#"{unit: "nginx"}"#];
    scene.node(0).ask(&["config", "check"]).refused(78, &expected);
}
