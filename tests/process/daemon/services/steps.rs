//! The order of steps, their failures, and undoing them.

use std::fs;

use quorate_config::wire::services::{ServiceReport, ServiceState};
use rustix::process::Signal;

use super::{ONE, ServiceCluster, problems};
use crate::support::command::make_executable;
use crate::support::polling::eventually;

const THREE: &str = "run:\n  - {start: [STEP, a], stop: [STEP, a]}\n  - {start: [STEP, b], stop: \
    [STEP, b]}\n  \
                     - {command: [STEP, c, stay]}\n";

#[test]
fn steps_start_in_order_and_have_stopped_in_reverse_before_the_next_master_starts() {
    let mut scene = ServiceCluster::new();
    let old = scene.start(THREE);
    assert_eq!(scene.take_steps(old, 3), ["A a start", "A b start", "A c start"]);
    scene.cluster.hand_to(scene.name((old + 1) % 3));
    let moved =
        ["A c term", "A b stop planned", "A a stop planned", "B a start", "B b start", "B c start"];
    assert_eq!(scene.take_steps(old, 6), moved);
}

#[test]
fn what_was_started_is_undone_by_the_record_although_the_file_is_gone() {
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
    scene.take_steps(master, 2);
    scene.define(master, "web", &ONE.replace(", a]", ", b]"));
    scene.node(master).signal(Signal::HUP);
    assert_eq!(scene.take_steps(master, 2), ["A a stop planned", "A b start"]);
    scene.until(master, "the others differ", |it| {
        it.nodes.iter().filter(|node| node.differs).count() == 2
    });
}

#[test]
fn a_file_with_a_mistake_leaves_the_running_service_alone() {
    let mut scene = ServiceCluster::new();
    let master = scene.start(ONE);
    scene.define(master, "web", "stop: 5s\nrun: {comand: [STEP]}\n");
    scene.node(master).signal(Signal::HUP);
    let report = scene.until((master + 1) % 3, "the mistake is known", |web| {
        web.nodes.iter().any(|node| node.mistake.is_some())
    });
    assert!(
        problems(&report)[0].contains("web.yaml:2:7: there is an error in `run`"),
        "{report:?}"
    );
    assert_eq!(report.state, ServiceState::Running);
    assert_eq!(scene.take_steps(master, 1), ["A a start"]);
}

#[test]
fn a_new_file_with_a_mistake_on_a_follower_is_no_outage_and_nothing_to_pull() {
    let mut scene = ServiceCluster::new();
    let master = scene.start(ONE);
    let follower = (master + 1) % 3;
    scene.define(follower, "other", "run: {comand: [STEP]}\n");
    scene.node(follower).signal(Signal::HUP);
    let other = eventually("the master knows the file", || {
        scene.status(master)?.services.into_iter().find(|it| it.name == "other")
    });
    assert_eq!(other.outage(), None);
    let nodes: Vec<_> = other.nodes.iter().map(|it| (&*it.node, it.mistake.is_some())).collect();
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
    let is_elsewhere = |it: &ServiceReport| {
        it.state == ServiceState::Running && it.node.as_deref() != Some(scene.name(old))
    };
    scene.until(old, "it runs on another node", is_elsewhere);
    let steps = scene.take_steps(old, 5);
    assert_eq!(steps[..4], ["A a start", "A a stop planned", "A a start", "A a stop planned"]);
    assert_eq!(steps.last().unwrap(), "B a start");
}

#[test]
fn health_makes_a_node_unfit_and_position_is_that_of_the_node() {
    let mut scene = ServiceCluster::new();
    (0..3).for_each(|index| {
        fs::write(scene.file(&format!("position-{}", scene.name(index))), "7").unwrap()
    });
    let master =
        scene.start("health: {command: [STEP, h], every: 100ms}\nposition: {command: [STEP, p]}");
    let other = (master + 1) % 3;
    eventually("the position is known", || {
        scene.status(other)?.freshness.filter(|it| it.value == Some(7))
    });
    scene.order(&format!("fail-{}-h-health", scene.name(other)));
    scene.until(master, "the node is unfit", |it| {
        problems(it).iter().any(|why| why.contains("exit code 3"))
    });
    assert!(scene.status(other).unwrap().objections[0].starts_with("services: web: health"));
}

/// R275
#[test]
fn a_follower_whose_health_passes_again_is_ready_only_after_its_backup_steps_have_run_again() {
    let mut scene = ServiceCluster::new();
    let master = scene.start(
        "run: {start: [STEP, a]}\nbackup: {start: [STEP, b]}\nhealth: {command: [STEP, h], every: \
         100ms}",
    );
    let follower = (master + 1) % 3;
    scene.take_steps(follower, 3);
    let failure = format!("fail-{}-h-health", scene.name(follower));
    scene.order(&failure);
    scene.until(master, "it is unfit", |it| problems(it).iter().any(|it| it.contains("health")));
    scene.order("slow-b-");
    fs::remove_file(scene.file(&failure)).unwrap();
    assert_eq!(scene.take_steps(follower, 1), ["A b start"]);
    scene.until(master, "it awaits its steps", |it| {
        it.on(scene.name(follower)).is_some_and(|it| {
            !it.ready && it.obstacle.as_ref().is_some_and(|it| it.contains("not finished starting"))
        })
    });
    let findings = scene.status(master).unwrap().findings;
    let starting = findings.iter().find(|it| it.message.contains("not finished starting")).unwrap();
    assert!(starting.advice.starts_with("wait for them"), "{starting:?}");
    fs::remove_file(scene.file("slow-b-")).unwrap();
    assert_eq!(scene.await_ready(), master);
}

/// R275
#[test]
fn health_that_tests_what_the_backup_steps_start_does_not_restart_them_for_ever() {
    let mut scene = ServiceCluster::new();
    // The server answers only some time after its `start` has returned.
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
    let text = "run: {start: [S, start], stop: [S, stop]}\nbackup: {start: [S, start], stop: [S, \
        stop]}\nhealth: {command: [S, test], every: 100ms, fails: 1, rises: 1}";
    scene.start(&text.replace("[S", &format!("[{}", server.display())));
    let starts = |index| fs::read(scene.file(&format!("server-{}.starts", scene.name(index))));
    assert!((0..3).any(|index| starts(index).unwrap().len() > 1), "no steps ran again");
}
