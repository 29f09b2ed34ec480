//! Tests of `quorate service signal`, and of the process ids in `service show`.

use std::fs;

use quorate_wire::services::ServiceState;
use rustix::process::{Signal, kill_process};

use super::{ONE, ServiceCluster};
use crate::support::command::{Outcome, make_executable};
use crate::support::growing_file::whole_lines;
use crate::support::polling::{child_of, eventually};

/// A program with one child. Each of the two writes its process id to the file `pid-NAME`, and
/// appends its name and each signal to the file `signals`. The first argument is the program's name.
const LISTENER: &str = r#"#!/bin/sh
cd "${0%/*}"
[ "$1" = child ] || "$0" child &
trap 'echo "$1 HUP" >> signals' HUP
trap 'echo "$1 USR1" >> signals' USR1
echo $$ > "pid-$1"
while :; do sleep 0.05; done
"#;
const LISTENS: &str = "run: {command: [STEP.listener, app]}";

fn scene_with_listener() -> ServiceCluster {
    let scene = ServiceCluster::new();
    fs::write(scene.file("step.listener"), LISTENER).unwrap();
    make_executable(scene.file("step.listener"));
    scene
}

fn ask(scene: &ServiceCluster, index: usize, line: &str) -> Outcome {
    scene.node(index % 3).ask(&line.split(' ').collect::<Vec<_>>())
}

fn await_lines(scene: &ServiceCluster, file: &str, count: usize) -> String {
    eventually(&format!("{file} has {count} lines"), || {
        whole_lines(scene.file(file)).ok().filter(|text| text.lines().count() >= count)
    })
}

/// Waits until the listener `name` and a child handle their signals, and describes the listener.
fn await_listener(scene: &ServiceCluster, name: &str, master: usize) -> String {
    await_lines(scene, "pid-child", 1);
    let pid = await_lines(scene, &format!("pid-{name}"), 1);
    format!("process {} (step.listener) on {}", pid.trim(), scene.name(master))
}

/// R314
#[test]
fn a_signal_from_any_node_reaches_only_the_program_and_is_in_the_history() {
    let mut scene = scene_with_listener();
    let master = scene.start(LISTENS);
    let process = await_listener(&scene, "app", master);

    for (index, word) in ["HUP", "hup", "SIGHUP"].into_iter().enumerate() {
        let printed = ask(&scene, index, &format!("service signal web {word}")).printed();
        assert_eq!(printed, format!("sent SIGHUP to {process}\n"));
        await_lines(&scene, "signals", index + 1);
    }
    ask(&scene, master, "service signal web USR1").printed();
    assert_eq!(await_lines(&scene, "signals", 4), "app HUP\n".repeat(3) + "app USR1\n");

    for index in 0..3 {
        let entry = format!("@{} sent SIGHUP to {process}", scene.name(index));
        for node in [index, master] {
            eventually("the history has the signal once", || {
                let history = ask(&scene, node, "history --all -n 99").printed();
                (history.matches(&entry).count() == 1).then_some(())
            });
        }
    }
}

#[test]
fn a_program_that_is_slow_to_stop_can_still_be_signalled() {
    let mut scene = scene_with_listener();
    let stubborn = LISTENER.replace("echo $$", "trap 'echo TERM >> asked' TERM\necho $$");
    fs::write(scene.file("step.listener"), stubborn).unwrap();
    let master = scene.start(LISTENS);
    let process = await_listener(&scene, "app", master);

    let output = fs::File::create(scene.file("stop.log")).unwrap();
    let _stop = scene.node(master).start_words(&["service", "stop", "web"], output);
    await_lines(&scene, "asked", 1);
    let printed = ask(&scene, master + 1, "service signal web KILL").printed();
    assert_eq!(printed, format!("sent SIGKILL to {process}\n"));
}

#[test]
fn the_program_of_the_command_line_is_shown_and_signalled() {
    let mut scene = scene_with_listener();
    let master = scene.start_with_program(&["--", "STEP.listener", "app"]);
    let process = await_listener(&scene, "app", master);

    let shown = ask(&scene, master + 1, "service show main").printed();
    assert!(shown.contains(&process), "{shown}");
    ask(&scene, master + 1, "service signal main HUP").printed();
    assert_eq!(await_lines(&scene, "signals", 1), "app HUP\n");
}

#[test]
fn each_program_of_the_service_gets_the_signal_and_no_other_program() {
    let mut scene = scene_with_listener();
    (0..3).for_each(|index| scene.define(index, "other", "run: {command: [STEP.listener, other]}"));
    let master = scene.start(
        "run: [{command: [STEP.listener, one]}, {command: [STEP.listener, two]}]\n\
         backup: {command: [STEP.listener, backup]}",
    );
    let [one, two, _] = ["one", "two", "other"].map(|it| await_listener(&scene, it, master));

    let printed = ask(&scene, master + 1, "service signal web HUP").printed();
    assert_eq!(printed, format!("sent SIGHUP to {one}\nsent SIGHUP to {two}\n"));
    let signals = await_lines(&scene, "signals", 2);
    assert!(["one HUP\ntwo HUP\n", "two HUP\none HUP\n"].contains(&signals.as_str()), "{signals}");
}

#[test]
fn the_command_fails_if_no_program_gets_the_signal() {
    let mut scene = scene_with_listener();
    (0..3).for_each(|index| scene.define(index, "mount", ONE));
    let master = scene.start(LISTENS);
    await_listener(&scene, "app", master);
    let ask = |line| ask(&scene, master + 1, line);

    ask("service signal web").refused(2, &["SIGNAL is missing"]);
    ask("service signal web STOP").refused(2, &["`STOP`", "HUP, USR1"]);
    ask("service signal wep HUP").refused(1, &["no node has a service wep"]);
    ask("service signal mount HUP").refused(1, &["mount has no `command`"]);

    // During maintenance, the program is not started again.
    ask("maintenance on").printed();
    ask("service signal web KILL").printed();
    scene.until(master, "the program is dead", |web| web.state == ServiceState::Failed);
    ask("service signal web HUP").refused(1, &["a program of web is not running"]);

    ask("service stop web").printed();
    ask("service signal web HUP").refused(1, &["web is stopped"]);
}

/// R314
#[test]
fn a_signal_that_has_timed_out_is_not_sent_later() {
    let mut scene = scene_with_listener();
    let master = scene.start(LISTENS);
    await_listener(&scene, "app", master);
    let runner = child_of(scene.node(master).pid(), "service-runner");

    kill_process(runner, Signal::STOP).unwrap();
    let outcome = ask(&scene, master + 1, "service signal web HUP");
    kill_process(runner, Signal::CONT).unwrap();
    outcome.refused(75, &["does not answer", "may have been sent"]);

    ask(&scene, master + 1, "service signal web USR1").printed();
    assert_eq!(await_lines(&scene, "signals", 1), "app USR1\n");
}
