//! What `service test` and `transfer` report about a service that does not work.

use std::fs;
use std::time::Duration;

use quorate_config::wire::control::HandoverReport;
use quorate_config::wire::services::ServiceState;
use quorate_system::poll::Deadline;

use super::ServiceCluster;
use crate::lab::support::findings::await_cause;
use crate::support::command::Outcome;
use crate::support::polling::eventually;

const CHECKED: &str = "run: {start: [STEP, a], stop: [STEP, a]}\n\
                       check: {command: [STEP, c], every: 100ms}\ngrace: 1s\n";
const TEST: [&str; 3] = ["service", "test", "web"];
const TRIAL: [&str; 5] = ["service", "test", "web", "--steps", "--force"];

fn shows(outcome: &Outcome, code: i32, words: &str) {
    let Outcome { stdout, stderr, .. } = outcome;
    assert!(outcome.code == code && stdout.contains(words), "{}: {stdout}{stderr}", outcome.code);
}

/// Transfers mastership to a node on which `event` of the step `name` fails, and waits until
/// another node has taken over. Returns that node, and the file that makes it fail.
fn fail_on_a_node(
    scene: &ServiceCluster,
    master: usize,
    [name, event]: [&str; 2],
) -> (usize, String) {
    let broken = (master + 1) % 3;
    let node = scene.name(broken);
    let order = format!("fail-{node}-{name}-{event}");
    scene.order(&order);
    let outcome = scene.node(master).ask(&["transfer", node]);
    shows(&outcome, 1, &format!("{node} is now master"));
    assert!(outcome.stderr.contains("as ordered"), "{}", outcome.stderr);
    await_cause(scene.node(broken), &format!("start-failed of web on {node}"));
    scene.until(broken, "web runs elsewhere", |it| it.state == ServiceState::Running);
    (broken, order)
}

#[test]
fn a_test_runs_the_check_on_the_master_and_fails_while_the_service_is_down() {
    let mut scene = ServiceCluster::new();
    let master = scene.start(&format!("{CHECKED}on_fail: alert\n"));
    let (follower, step) = ((master + 1) % 3, scene.file("step").display().to_string());
    shows(&scene.node(master).ask(&TEST), 0, &format!("ok       check {step}"));
    assert!(!scene.node(follower).ask(&TEST).printed().contains("check"));
    scene.order(&format!("fail-{}-c-check", scene.name(master)));
    shows(&scene.node(master).ask(&TEST), 1, &format!("error    check {step}: exit code 3"));
    scene.until(follower, "it has failed", |it| it.state == ServiceState::Failed);
    let down = format!("web is down: it has failed on {}: check", scene.name(master));
    shows(&scene.node(follower).ask(&TEST), 1, &down);
    let file = scene.node(follower).home.join("services/web.yaml");
    scene.node(follower).ask(&["service", "test", file.to_str().unwrap()]).printed();
}

#[test]
fn a_failure_on_a_node_is_shown_until_a_trial_of_the_steps_has_worked_there() {
    let mut scene = ServiceCluster::new();
    let master = scene.start(CHECKED);
    let (broken, order) = fail_on_a_node(&scene, master, ["a", "start"]);
    let (node, name) = (scene.node(broken), scene.name(broken));
    let evidence = format!("failed when {name} last ran it");
    shows(&node.ask(&TRIAL), 1, "start exited with code 3");
    fs::remove_file(scene.file(&order)).unwrap();
    shows(&node.ask(&TEST), 1, &evidence);
    scene.define(broken, "web", &CHECKED.replace(", a]", ", b]"));
    shows(&node.ask(&TRIAL), 1, "the file that was tried is not in effect");
    scene.define(broken, "web", CHECKED);
    shows(&node.ask(&TRIAL), 0, &format!("{name} is ready again"));
    node.ask(&TEST).printed();
}

#[test]
fn a_check_that_another_node_may_answer_clears_no_failure() {
    let mut scene = ServiceCluster::new();
    let master = scene.start(&CHECKED.replace("[STEP, c]", "[STEP, c, \"http://192.0.2.10/\"]"));
    let (broken, order) = fail_on_a_node(&scene, master, ["c", "check"]);
    fs::remove_file(scene.file(&order)).unwrap();
    // The runner does not read this file, so no machine gets the address.
    scene.define(broken, "vip", "address: 192.0.2.10\n");
    shows(&scene.node(broken).ask(&TRIAL), 0, "asks 192.0.2.10, a service address");
    shows(&scene.node(broken).ask(&TEST), 1, "last ran it");
}

#[test]
fn a_trial_lets_a_command_run_for_five_seconds_and_waits_for_the_check_of_a_step() {
    let scene = ServiceCluster::new();
    scene.define(0, "web", "run: {command: [STEP, a, stay]}");
    let earliest = Deadline::after(Duration::from_secs(5));
    shows(&scene.node(0).ask(&TRIAL), 0, "all steps start");
    assert!(earliest.has_passed());
    scene.define(0, "web", super::ONE);
    scene.order(&format!("fail-{}-a-check", scene.name(0)));
    shows(&scene.node(0).ask(&TRIAL), 1, "check exited with code 3");
}

#[test]
fn a_transfer_reports_a_service_that_runs_and_succeeds_although_one_is_slow() {
    let mut scene = ServiceCluster::new();
    let master = scene.start(CHECKED);
    let (next, third) = ((master + 1) % 3, (master + 2) % 3);
    let outcome = scene.node(third).ask(&["transfer", scene.name(next)]);
    shows(&outcome, 0, &format!("\nrunning on {}: web\n", scene.name(next)));
    scene.await_ready();
    scene.order("slow-a-");
    let outcome = scene.node(next).ask(&["step-down", "--wait", "2s", "--json"]);
    let report: HandoverReport = serde_json::from_str(&outcome.printed()).unwrap();
    assert!(report.message.contains("not running on"), "{report:?}");
    assert!(report.services.iter().all(|it| it.state != ServiceState::Running), "{report:?}");
}

#[test]
fn a_transfer_after_which_a_service_fails_has_handed_over_and_exits_with_1() {
    let mut scene = ServiceCluster::new();
    let master = scene.start(&format!("{CHECKED}on_fail: alert\n"));
    let next = scene.name((master + 1) % 3);
    scene.order(&format!("fail-{next}-c-check"));
    let outcome = scene.node(master).ask(&["transfer", next, "--json"]);
    let report: HandoverReport = serde_json::from_str(&outcome.stdout).unwrap();
    assert_eq!((outcome.code, &*report.outcome), (1, "handed-over"));
    assert_eq!(report.services[0].state, ServiceState::Failed);
    assert!(report.message.contains(&format!("it has failed on {next}: check")), "{report:?}");
}

/// A program that exits after as many seconds as the file `crash-NODE` says.
fn crashing(scene: &ServiceCluster) -> String {
    let script = format!("cat {}-$QUORATE_NODE || echo 1000", scene.file("crash").display());
    format!("run: {{command: [/bin/sh, -c, 'sleep $({script}); exit 1']}}\n")
}

/// R252
#[test]
fn a_transfer_reports_a_late_crash_and_a_trial_has_to_outlive_it() {
    let mut scene = ServiceCluster::new();
    let master = scene.start(&crashing(&scene));
    let broken = (master + 1) % 3;
    let (node, name) = (scene.node(broken), scene.name(broken));
    let crash = scene.file(&format!("crash-{name}"));
    fs::write(&crash, "3").unwrap();
    scene.node(master).ask(&["transfer", name]).refused(1, &["service web: it has"]);
    await_cause(node, &format!("start-failed of web on {name}"));
    scene.until(broken, "web runs elsewhere", |it| it.state == ServiceState::Running);
    let trial = node.ask(&TRIAL);
    shows(&trial, 1, "error    /bin/sh");
    assert!(trial.stderr.contains("to outlive their last failure"), "{}", trial.stderr);
    shows(&node.ask(&TEST), 1, "last ran it");
    fs::remove_file(crash).unwrap();
    let earliest = Deadline::after(Duration::from_millis(5_500));
    node.ask(&["transfer", name]).printed();
    assert!(earliest.has_passed());
    scene
        .until(broken, "it has outlived the failure", |it| it.on(name).unwrap().trial_ms.is_none());
}

/// R253
#[test]
fn a_stop_that_fails_in_a_trial_is_reported_and_repeated_until_it_succeeds() {
    let mut scene = ServiceCluster::new();
    let tried = (scene.start(CHECKED) + 1) % 3;
    let (node, name) = (scene.node(tried), scene.name(tried));
    let order = format!("fail-{name}-a-stop");
    scene.order(&order);
    shows(&node.ask(&TRIAL), 1, "the service runner repeats the stop");
    await_cause(node, &format!("cleanup-failed of web on {name}"));
    fs::remove_file(scene.file(&order)).unwrap();
    scene.await_ready();
}

#[test]
fn a_transfer_exits_with_1_if_the_master_hook_fails_and_with_0_after_its_repair() {
    let mut scene = ServiceCluster::new();
    for node in &scene.cluster.nodes {
        let file = node.home.join("node.yaml");
        let hooks = format!("hooks: {{master: [{}, h]}}\n", scene.file("step").display());
        fs::write(&file, fs::read_to_string(&file).unwrap() + &hooks).unwrap();
    }
    scene.cluster.start();
    scene.cluster.settles();
    let master = scene.node(0).ask(&["master"]).printed();
    let name = (0..3).map(|it| scene.name(it)).find(|it| *it != master.trim()).unwrap();
    let order = format!("fail-{name}-h-master");
    scene.order(&order);
    scene.node(0).ask(&["transfer", name]).refused(1, &["hook master failed", "as ordered"]);
    fs::remove_file(scene.file(&order)).unwrap();
    eventually("the transfer succeeds", || {
        scene.node(0).ask(&["online", name]);
        (scene.node(0).ask(&["transfer", name]).code == 0).then_some(())
    });
}
