//! Tests of `command` steps that behave like queue workers: their variables and log, their planned
//! exit, and their slow stop.

use std::fs::{self, File};

use quorate_wire::services::ServiceState;
use rustix::process::Signal;

use super::ServiceCluster;
use crate::support::cluster::Cluster;
use crate::support::command::{Running, make_executable};
use crate::support::growing_file::whole_lines;
use crate::support::polling::eventually;

/// Starts a single node with the service `web`, whose file is `text`. In that text, `WORKER` stands
/// for the keys of a step that runs `script` in the cluster's directory, which is `PLACE`.
fn with_worker(script: &str, text: &str) -> ServiceCluster {
    let mut scene = ServiceCluster::of(Cluster::founded(1));
    fs::write(scene.file("worker"), format!("#!/bin/sh\n{script}\n")).unwrap();
    make_executable(scene.file("worker"));
    fs::write(scene.file("env"), "TOKEN='first $one'\n").unwrap();
    make_executable(scene.file("env"));

    let keys = "command: [PLACE/worker], dir: PLACE, log: PLACE/output";
    let place = scene.cluster.place().to_str().unwrap();
    scene.define(0, "web", &text.replace("WORKER", keys).replace("PLACE", place));
    scene.cluster.start();
    scene
}

/// Waits until the worker's log has at least `count` lines, and returns them.
fn output(scene: &ServiceCluster, count: usize) -> String {
    eventually("the worker has written its output", || {
        whole_lines(scene.file("output")).ok().filter(|text| text.lines().count() >= count)
    })
}

fn events(scene: &ServiceCluster) -> String {
    scene.node(0).ask(&["events", "--json"]).printed()
}

#[test]
fn steps_and_probes_run_quorate_itself_without_a_path() {
    let text = "health: {command: [quorate, fence-check, PLACE/probed, '7']}\n\
                run: [{start: [quorate, version]}, {command: [quorate, version], log: PLACE/output}]";
    let scene = with_worker("", text);

    assert!(output(&scene, 1).contains(env!("CARGO_PKG_VERSION")));
    eventually("the probe has run", || scene.file("probed").exists().then_some(()));
}

/// R299
#[test]
fn each_start_reads_the_variables_again_and_only_the_program_gets_them() {
    let script = "echo $QUEUE $TOKEN $(grep -c QUEUE /proc/$PPID/environ) >&2\nexec sleep 1000";
    let text = "run: {WORKER, env: {QUEUE: orders, TOKEN: overridden}, env_file: PLACE/env}";
    let scene = with_worker(script, text);
    output(&scene, 1);

    fs::write(scene.file("env"), "TOKEN=hunter2\nhunter2\n").unwrap();
    scene.node(0).ask(&["service", "restart", "web"]).printed();
    assert_eq!(output(&scene, 2), "orders first $one 0\norders hunter2 0\n");

    let log = scene.node(0).log();
    assert!(log.contains("env:2: the line is ignored") && !log.contains("hunter2"), "{log}");
}

/// R265
#[test]
fn a_file_of_variables_that_disappears_is_a_finding() {
    let scene = with_worker("echo; exec sleep 1000", "run: {WORKER, env_file: PLACE/env}");
    output(&scene, 1);

    fs::remove_file(scene.file("env")).unwrap();
    eventually("the start would fail", || {
        let status = scene.node(0).ask(&["status", "--json"]).stdout;
        (status.contains("start-would-fail") && status.contains("env does not exist")).then_some(())
    });
}

/// R295
#[test]
fn a_planned_exit_restarts_only_the_worker_and_gives_its_check_a_new_grace_period() {
    // The probe passes while the first run lives, and later only when the test says so. Each
    // failure after the first run logs a line.
    let script = "[ -e pid ] && exec sleep 1000; echo $$ >new; mv new pid; exec sleep 15";
    let probe = "cd PLACE; read pid <pid || exit; kill -0 $pid || [ -e ready ] || ! echo >>output";
    let text = format!(
        "run: [{{command: [STEP, a, stay]}}, {{WORKER}}]\ngrace: 10m\n\
         check: {{command: [/bin/sh, -c, '{probe}'], every: 1s, fails: 3}}"
    );
    let scene = with_worker(script, &text);

    output(&scene, 5);
    scene.order("ready");
    scene.until(0, "the worker is ready", |web| web.state == ServiceState::Running);
    assert!(!events(&scene).contains("service-failed"));
    assert_eq!(scene.take_steps(0, 1), ["A a start"]);
}

/// R295
#[test]
fn a_helper_may_outlive_a_planned_exit_for_a_moment_but_not_stay_in_the_background() {
    let script = "echo; sleep 11; if mkdir first 2>&-; then sleep 0.05 & else sleep 1000 & fi";
    let scene = with_worker(script, "run: {WORKER}");
    output(&scene, 2);
    assert!(!events(&scene).contains("service-failed"));

    eventually("the second exit is a failure", || {
        events(&scene).contains("went into the background").then_some(())
    });
}

/// R295
#[test]
fn planned_exits_do_not_hide_a_check_that_never_passes() {
    let text = "run: {WORKER}\ngrace: 15s\ncheck: {command: [/bin/false], every: 100ms}";
    let scene = with_worker("exec sleep 12", text);
    scene.until(0, "the check fails", |web| web.reason.iter().any(|why| why.contains("check")));
}

/// R295
#[test]
fn an_early_exit_with_0_is_a_failure_that_names_the_key_which_allows_it() {
    let scene = with_worker("echo", "run: {WORKER}");
    output(&scene, 1);
    eventually("the exit is a failure", || events(&scene).contains("recycles: true").then_some(()));
}

/// R295
#[test]
fn a_worker_that_recycles_may_exit_at_once_but_not_go_into_the_background() {
    let script = "echo; if [ -e detach ]; then sleep 1000 & else sleep 0.05 & fi";
    let scene = with_worker(script, "run: {WORKER, recycles: true}");
    output(&scene, 3);
    assert!(!events(&scene).contains("service-failed"));

    scene.order("detach");
    eventually("the exit is a failure", || {
        events(&scene).contains("went into the background").then_some(())
    });
}

/// R295
#[test]
fn a_worker_that_recycles_is_running_until_its_check_fails() {
    let text = "run: {WORKER, recycles: true}\ngrace: 2s\n\
                check: {command: [/bin/sh, -c, 'test ! -e PLACE/broken'], every: 100ms}";
    let scene = with_worker("echo", text);
    let since = || scene.until(0, "web runs", |web| web.state == ServiceState::Running).since;
    let before = since();
    output(&scene, output(&scene, 1).len() + 3);
    assert_eq!(since(), before);

    scene.order("broken");
    scene.until(0, "the check fails", |web| web.reason.iter().any(|why| why.contains("check")));
}

/// R295
#[test]
fn a_check_that_fails_after_a_worker_has_recycled_gets_a_new_grace_period() {
    let text = "run: {WORKER, recycles: true}\ngrace: 10m\n\
                check: {command: [/bin/sh, -c, 'test ! -e PLACE/slow'], every: 100ms}";
    let scene = with_worker("echo", text);
    scene.until(0, "web runs", |web| web.state == ServiceState::Running);
    output(&scene, 3);

    scene.order("slow");
    scene.until(0, "web is starting", |web| web.state == ServiceState::Starting);
    assert!(!events(&scene).contains("service-failed"));
}

/// R298
#[test]
fn a_worker_gets_its_signal_alone_and_is_stopping_until_its_child_has_finished() {
    let script = "trap 'echo asked; wait; exit' USR1\n\
                  sh -c 'echo working; until [ -e done ]; do sleep 0.1; done; echo finished' &\n\
                  wait";
    let scene = with_worker(script, "run: {WORKER, signal: USR1, signal_to: first}\nstop: 10m");
    output(&scene, 1);

    scene.define(0, "web", "run: {command: [STEP, a, stay]}");
    scene.node(0).signal(Signal::HUP);
    output(&scene, 2);
    scene.until(0, "the worker drains", |web| web.state == ServiceState::Stopping);

    scene.order("done");
    assert_eq!(scene.take_steps(0, 1), ["A a start"]);
    assert_eq!(output(&scene, 3), "working\nasked\nfinished\n");
    assert!(!events(&scene).contains("service-stop-forced"));
}

/// R298
#[test]
fn a_child_that_got_no_signal_is_killed_at_the_deadline_and_that_is_an_event() {
    let scene =
        with_worker("sleep 1000 & echo $!; wait", "run: {WORKER, signal_to: first}\nstop: 1s");
    let child = output(&scene, 1);

    let stop = scene.node(0).ask(&["service", "stop", "web"]);
    assert_eq!(stop.code, 0, "{}", stop.stderr);
    assert!(stop.stderr.contains("was stopped by force"), "{}", stop.stderr);
    assert!(!fs::exists(format!("/proc/{}", child.trim())).unwrap());
    assert!(events(&scene).contains("service web did not stop within 1s"));
}

/// Starts a transfer away from `master`, and does not wait for it.
fn begin_transfer(scene: &ServiceCluster, master: usize) -> Running {
    let node = scene.node(master);
    let log = File::create(scene.file("transfer.log")).unwrap();
    Running::start(&node.prefix, node.line(&["transfer", scene.name((master + 1) % 3)]), log)
}

/// R298
#[test]
fn a_lowered_stop_ends_a_hanging_stop_command_and_its_repetition() {
    let mut scene = ServiceCluster::new();
    let hanging = "[/bin/sh, -c, ': >STEP.hangs; exec sleep 1000']";
    let master = scene.start(&format!("run: {{start: [STEP, a], stop: {hanging}}}\nstop: 1h"));
    assert_eq!(scene.take_steps(master, 1), ["A a start"]);

    let _transfer = begin_transfer(&scene, master);
    eventually("the stop hangs", || scene.file("step.hangs").exists().then_some(()));

    // The move is cancelled, and the same node starts the service again.
    assert_eq!(scene.node(master).ask(&["service", "set", "web", "stop=1s"]).code, 0);
    assert_eq!(scene.take_steps(master, 1), ["A a start"]);
    (0..3).for_each(|index| scene.kill_everything(index));
}

/// R298
#[test]
fn a_lowered_stop_ends_a_repetition_that_hangs_and_a_raised_one_lets_the_next_finish() {
    let mut scene = ServiceCluster::new();
    let stop = "echo >>STEP.tries; [ -e STEP.free ] && sleep 3 && exec touch STEP.stopped; \
                [ $QUORATE_STOP = planned ] && exit 1; : >STEP.hangs; exec sleep 1000";
    let master =
        scene.start(&format!("run: {{start: [STEP, a], stop: [/bin/sh, -c, '{stop}']}}\nstop: 1h"));
    let node = scene.node(master);
    node.ask(&["service", "stop", "web"]);
    eventually("the repetition hangs", || scene.file("step.hangs").exists().then_some(()));

    let tries = || whole_lines(scene.file("step.tries")).unwrap().len();
    let before = tries();
    node.ask(&["service", "set", "web", "stop=1s"]);
    eventually("two more repetitions begin", || (tries() >= before + 2).then_some(()));

    scene.order("step.free");
    node.ask(&["service", "set", "web", "stop=1m"]);
    eventually("the stop finishes", || scene.file("step.stopped").exists().then_some(()));
}

/// R298
#[test]
fn a_stop_that_is_lowered_to_end_a_worker_leaves_an_earlier_step_its_time() {
    let mut scene = ServiceCluster::new();
    let worker =
        "[/bin/sh, -c, 'trap \": >STEP.asked\" TERM; : >STEP.up; while :; do sleep 1; done']";
    let earlier = "{start: [/bin/true], stop: [/bin/sh, -c, 'sleep 3; : >STEP.stopped']}";
    let master = scene.start(&format!("run: [{earlier}, {{command: {worker}}}]\nstop: 1h"));
    eventually("the worker runs", || scene.file("step.up").exists().then_some(()));

    let _transfer = begin_transfer(&scene, master);
    eventually("the worker is asked to stop", || scene.file("step.asked").exists().then_some(()));
    assert_eq!(scene.node(master).ask(&["service", "set", "web", "stop=1s"]).code, 0);

    eventually("the earlier step has stopped", || {
        scene.file("step.stopped").exists().then_some(())
    });
    let next = scene.name((master + 1) % 3);
    scene.until(master, "the move succeeds", |web| {
        web.state == ServiceState::Running && web.node.as_deref() == Some(next)
    });
    (0..3).for_each(|index| scene.kill_everything(index));
}

/// R298
#[test]
fn a_stopped_service_is_waiting_for_a_worker_until_a_lowered_stop_ends_that_worker() {
    let mut scene = ServiceCluster::new();
    let worker =
        "run: {command: [/bin/sh, -c, 'trap \"\" TERM; : >STEP.deaf; exec sleep 1000']}\nstop: 1h";
    (0..3).for_each(|index| scene.define(index, "worker", worker));
    let master = scene.start("run: {command: [STEP, a, stay]}");
    eventually("the worker ignores its signal", || scene.file("step.deaf").exists().then_some(()));

    let next = (master + 1) % 3;
    let node = scene.node(master);
    let _transfer = begin_transfer(&scene, master);
    scene.until(next, "web waits", |web| web.waits_for == ["worker"]);
    let list = scene.node(next).ask(&["service", "list"]).printed();
    assert!(list.contains("it is waiting for worker to stop"), "{list}");

    assert_eq!(node.ask(&["service", "set", "worker", "stop=1s"]).code, 0);
    scene.until(next, "web runs again", |web| web.state == ServiceState::Running);
    (0..3).for_each(|index| scene.kill_everything(index));
}
