//! Tests what `quorate service test` and `quorate transfer` report about a service that does not
//! work.
//!
//! A trial is a run of `quorate service test --steps`, which really starts and stops the service.
//! `scene.order(NAME)` injects a fault by creating the file `NAME`: `fail-…` makes a step of the
//! service fail, and `slow-…` makes it hang.

use std::fs;
use std::time::Duration;

use quorate_system::poll::Deadline;
use quorate_wire::control::HandoverReport;
use quorate_wire::services::ServiceState;

use super::ServiceCluster;
use crate::lab::support::findings::await_cause;
use crate::support::command::Outcome;
use crate::support::polling::eventually;

/// The definition of a service with one step, `a`, and a check, `c`. `STEP` is a placeholder for
/// the test script that implements both.
const CHECKED: &str = "run: {start: [STEP, a], stop: [STEP, a]}\n\
                       check: {command: [STEP, c], every: 100ms}\ngrace: 1s\n";
/// The arguments of a plain `quorate service test`, which inspects the service without starting or
/// stopping it.
const TEST: [&str; 3] = ["service", "test", "web"];
/// The arguments for a trial, which really starts and stops the steps on the node.
const TRIAL: [&str; 5] = ["service", "test", "web", "--steps", "--force"];

/// Asserts that the command exited with `code`, and that its standard output contains `expected`.
fn assert_output(outcome: &Outcome, code: i32, expected: &str) {
    let Outcome { stdout, stderr, .. } = outcome;
    assert!(
        outcome.code == code && stdout.contains(expected),
        "{}: {stdout}{stderr}",
        outcome.code
    );
}

/// Makes a service step fail on a follower. `name` is the step, and `event` is the action that
/// fails, such as `start` or `check`. Then transfers mastership to that follower, and waits until
/// the service has moved on to another node.
///
/// Returns the index of the failing node, and the name of the file that causes the failure.
fn fail_on_a_node(
    scene: &ServiceCluster,
    master: usize,
    name: &str,
    event: &str,
) -> (usize, String) {
    let broken = (master + 1) % 3;
    let node = scene.name(broken);
    let failure_file = format!("fail-{node}-{name}-{event}");
    scene.order(&failure_file);

    let outcome = scene.node(master).ask(&["transfer", node]);
    assert_output(&outcome, 1, &format!("{node} is now master"));
    assert!(outcome.stderr.contains("as ordered"), "{}", outcome.stderr);

    await_cause(scene.node(broken), &format!("start-failed of web on {node}"));
    scene.until(broken, "web runs elsewhere", |it| it.state == ServiceState::Running);
    (broken, failure_file)
}

#[test]
fn a_test_runs_the_check_on_the_master_and_fails_while_the_service_is_down() {
    let mut scene = ServiceCluster::new();
    let master = scene.start(&format!("{CHECKED}on_fail: alert\n"));
    let follower = (master + 1) % 3;
    let step = scene.file("step").display().to_string();

    assert_output(&scene.node(master).ask(&TEST), 0, &format!("ok       check {step}"));
    assert!(!scene.node(follower).ask(&TEST).printed().contains("check"));

    scene.order(&format!("fail-{}-c-check", scene.name(master)));
    assert_output(
        &scene.node(master).ask(&TEST),
        1,
        &format!("error    check {step}: exit code 3"),
    );

    scene.until(follower, "web has failed", |it| it.state == ServiceState::Failed);
    let down = format!("web is down: it has failed on {}: check", scene.name(master));
    assert_output(&scene.node(follower).ask(&TEST), 1, &down);

    // If its argument is a file path, `service test` ignores the state of the running service. It
    // therefore succeeds although `web` is down.
    let file = scene.node(follower).home.join("services/web.yaml");
    scene.node(follower).ask(&["service", "test", file.to_str().unwrap()]).printed();
}

#[test]
fn a_failure_on_a_node_is_shown_until_a_trial_of_the_steps_has_worked_there() {
    let mut scene = ServiceCluster::new();
    let master = scene.start(CHECKED);
    let (broken, failure_file) = fail_on_a_node(&scene, master, "a", "start");
    let node = scene.node(broken);
    let name = scene.name(broken);
    let last_failure = format!("failed when {name} last ran it");

    assert_output(&node.ask(&TRIAL), 1, "start exited with code 3");

    // Removing the cause of the failure is not enough: `service test` still reports that the
    // service has failed on this node.
    fs::remove_file(scene.file(&failure_file)).unwrap();
    assert_output(&node.ask(&TEST), 1, &last_failure);

    // Edit the service file, but do not let the daemon reload it. `service test --steps` then tries
    // the edited steps, while the daemon would still run the old ones. A successful trial must
    // therefore not clear the node's earlier failure.
    scene.define(broken, "web", &CHECKED.replace(", a]", ", b]"));
    assert_output(&node.ask(&TRIAL), 1, "the file that was tried is not in effect");

    scene.define(broken, "web", CHECKED);
    assert_output(&node.ask(&TRIAL), 0, &format!("{name} is ready again"));
    node.ask(&TEST).printed();
}

#[test]
fn a_trial_clears_no_failure_if_another_node_could_have_answered_its_check() {
    let mut scene = ServiceCluster::new();
    let master = scene.start(&CHECKED.replace("[STEP, c]", "[STEP, c, \"http://192.0.2.10/\"]"));
    let (broken, failure_file) = fail_on_a_node(&scene, master, "c", "check");
    fs::remove_file(scene.file(&failure_file)).unwrap();

    // The check of `web` contacts 192.0.2.10. Declare that as a service address, in a second
    // service file that only `service test` reads. Such an address is held by the master, so the
    // check may be answered by the master. Its success must therefore not clear the failure on the
    // node `broken`.
    scene.define(broken, "vip", "address: 192.0.2.10\n");
    assert_output(&scene.node(broken).ask(&TRIAL), 0, "asks 192.0.2.10, a service address");
    assert_output(&scene.node(broken).ask(&TEST), 1, "last ran it");
}

#[test]
fn a_trial_lets_a_command_run_for_five_seconds_and_waits_for_the_check_of_a_step() {
    let scene = ServiceCluster::new();
    scene.define(0, "web", "run: {command: [STEP, a, stay]}");
    let earliest = Deadline::after(Duration::from_secs(5));
    assert_output(&scene.node(0).ask(&TRIAL), 0, "all steps start");
    assert!(earliest.has_passed());

    scene.define(0, "web", super::ONE);
    scene.order(&format!("fail-{}-a-check", scene.name(0)));
    assert_output(&scene.node(0).ask(&TRIAL), 1, "check exited with code 3");
}

#[test]
fn a_transfer_lists_the_running_services_and_succeeds_even_if_a_start_is_slow() {
    let mut scene = ServiceCluster::new();
    let master = scene.start(CHECKED);
    let next = (master + 1) % 3;
    let third = (master + 2) % 3;

    let outcome = scene.node(third).ask(&["transfer", scene.name(next)]);
    assert_output(&outcome, 0, &format!("\nrunning on {}: web\n", scene.name(next)));
    scene.await_ready();

    // Make the start of step `a` hang. The file for that is called `slow-a-`: a hanging stop would
    // have `planned` or `lost` after the last hyphen, but a start has nothing there.
    scene.order("slow-a-");
    let outcome = scene.node(next).ask(&["step-down", "--wait", "2s", "--json"]);
    let report: HandoverReport = serde_json::from_str(&outcome.printed()).unwrap();
    assert!(report.message.contains("not running on"), "{report:?}");
    assert!(report.services.iter().all(|it| it.state != ServiceState::Running), "{report:?}");
}

#[test]
fn a_transfer_hands_over_but_exits_with_1_if_a_service_then_fails() {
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

/// Returns a service whose program crashes after the number of seconds in the file `crash-NODE`.
/// Without that file, the program runs for 1000 seconds.
fn crashing(scene: &ServiceCluster) -> String {
    let script = format!("cat {}-$QUORATE_NODE || echo 1000", scene.file("crash").display());
    format!("run: {{command: [/bin/sh, -c, 'sleep $({script}); exit 1']}}\n")
}

/// R252
#[test]
fn a_transfer_reports_a_late_crash_and_a_trial_runs_long_enough_to_repeat_it() {
    let mut scene = ServiceCluster::new();
    let master = scene.start(&crashing(&scene));
    let broken = (master + 1) % 3;
    let node = scene.node(broken);
    let name = scene.name(broken);

    // Make the program crash on that node after 3 s.
    let crash = scene.file(&format!("crash-{name}"));
    fs::write(&crash, "3").unwrap();
    scene.node(master).ask(&["transfer", name]).refused(1, &["service web: it has"]);
    await_cause(node, &format!("start-failed of web on {name}"));
    scene.until(broken, "web runs elsewhere", |it| it.state == ServiceState::Running);

    let trial = node.ask(&TRIAL);
    assert_output(&trial, 1, "error    /bin/sh");
    assert!(trial.stderr.contains("to outlive their last failure"), "{}", trial.stderr);
    assert_output(&node.ask(&TEST), 1, "last ran it");

    // Repair the program. `transfer` watches a program for twice as long as it ran before its last
    // crash, here 2 × 3 s, and only then reports success. Assert that the command takes at least
    // 5.5 s, which leaves a margin.
    fs::remove_file(crash).unwrap();
    let earliest = Deadline::after(Duration::from_millis(5_500));
    node.ask(&["transfer", name]).printed();
    assert!(earliest.has_passed());
    scene.until(broken, "the service has run long enough to clear the failure", |web| {
        web.on(name).unwrap().trial_ms.is_none()
    });
}

/// R253
#[test]
fn a_stop_that_fails_in_a_trial_is_reported_and_repeated_until_it_succeeds() {
    let mut scene = ServiceCluster::new();
    let tried = (scene.start(CHECKED) + 1) % 3;
    let node = scene.node(tried);
    let name = scene.name(tried);

    let order = format!("fail-{name}-a-stop");
    scene.order(&order);
    assert_output(&node.ask(&TRIAL), 1, "the service runner repeats the stop");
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
    scene.cluster.await_settled();

    // Make the hook fail on one of the followers.
    let master = scene.node(0).ask(&["master"]).printed();
    let name = (0..3).map(|it| scene.name(it)).find(|it| *it != master.trim()).unwrap();
    let order = format!("fail-{name}-h-master");
    scene.order(&order);
    scene.node(0).ask(&["transfer", name]).refused(1, &["hook master failed", "as ordered"]);

    fs::remove_file(scene.file(&order)).unwrap();
    eventually("the transfer succeeds", || {
        // `online` makes the node eligible again after its failure.
        scene.node(0).ask(&["online", name]);
        (scene.node(0).ask(&["transfer", name]).code == 0).then_some(())
    });
}
