//! Tests of probes whose program keeps running, and answers questions.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use super::ServiceCluster;
use crate::support::cluster::Cluster;
use crate::support::command::make_executable;
use crate::support::growing_file::whole_lines;
use crate::support::polling::eventually;

/// For each question, appends its process id to the file `asked`, and runs the file `reply`.
const PROGRAM: &str = r#"#!/bin/sh
cd "${0%/*}"
[ "$QUORATE_RESIDENT" = 1 ] || exit 9
while read -r id; do echo $$ >>asked; . ./reply; done
"#;
const PASS: &str = "echo $id 0 4711";
const HEALTH: &str = "health: {command: [PROGRAM], resident: true, every: 100ms, on_fail: alert}";

fn with_service(text: &str) -> ServiceCluster {
    let mut scene = ServiceCluster::of(Cluster::founded(1));
    install(&scene, "program", PROGRAM);
    install(&scene, "reply", PASS);
    scene.define(0, "web", &text.replace("PROGRAM", scene.file("program").to_str().unwrap()));
    scene.cluster.start();
    scene
}

fn install(scene: &ServiceCluster, name: &str, text: &str) {
    fs::write(scene.file("new"), text).unwrap();
    make_executable(scene.file("new"));
    fs::rename(scene.file("new"), scene.file(name)).unwrap();
}

/// Waits until one process has got two new questions in a row, and returns its id.
fn await_resident(scene: &ServiceCluster) -> String {
    fs::write(scene.file("asked"), "").unwrap();
    eventually("one process is asked twice", || {
        let asked = whole_lines(scene.file("asked")).ok()?;
        let [.., earlier, last] = asked.lines().collect::<Vec<_>>()[..] else { return None };
        (earlier == last).then(|| last.to_owned())
    })
}

fn await_reaped(pid: &str) {
    eventually("the process is gone", || (!Path::new("/proc").join(pid).exists()).then_some(()));
}

fn await_status(scene: &ServiceCluster, text: &str) {
    eventually(text, || {
        scene.node(0).ask(&["status", "--json"]).stdout.contains(text).then_some(())
    });
}

#[test]
fn an_answer_can_fail_the_probe_while_the_program_keeps_running() {
    let scene = with_service(HEALTH);
    let pid = await_resident(&scene);

    install(&scene, "reply", "echo $id 2 the disk is full");
    await_status(&scene, "exit code 2: the disk is full");
    assert_eq!(await_resident(&scene), pid);
}

#[test]
fn a_timeout_an_exit_or_a_wrong_answer_fails_the_probe_and_replaces_the_program() {
    let scene = with_service(&HEALTH.replace("every", "timeout: 2s, every"));
    for (reply, reason) in [
        ("sleep 1000", "timed out after 2s"),
        ("echo done >&2; exit 0", "exited with code 0, although it is `resident`: done"),
        ("echo 1 0 stale", "[TEXT]`: 1 0 stale"),
        ("printf '%s 0\\nsurplus\\n' $id", "the last is: surplus"),
        ("echo $id fine", " fine"),
        ("yes | tr -d '\\n'", "is too long: yyy"),
    ] {
        let pid = await_resident(&scene);
        install(&scene, "reply", reply);
        await_status(&scene, reason);
        await_reaped(&pid);
        install(&scene, "reply", PASS);
    }
    await_resident(&scene);
}

#[test]
fn a_changed_program_is_started_anew_unless_all_users_can_change_it() {
    let scene = with_service(HEALTH);
    let first = await_resident(&scene);

    install(&scene, "program", PROGRAM);
    await_reaped(&first);
    let second = await_resident(&scene);

    fs::set_permissions(scene.file("program"), fs::Permissions::from_mode(0o777)).unwrap();
    await_reaped(&second);
    await_status(&scene, "can be changed by all users");
}

#[test]
fn the_text_of_an_answer_is_the_position() {
    let scene = with_service(
        "interface: lo\nposition: {command: [PROGRAM], resident: true, interval: 100ms}",
    );
    let pid = await_resident(&scene);

    install(&scene, "reply", "echo $id 0 987654321012");
    await_status(&scene, "987654321012");
    assert_eq!(await_resident(&scene), pid);
}

#[test]
fn the_check_of_a_step_has_its_variables_and_ends_with_it() {
    let scene = with_service("run: {start: [STEP, a], check: [PROGRAM], resident: true}");
    let pid = await_resident(&scene);

    install(&scene, "reply", "echo $id 1 lost as $QUORATE_ROLE");
    await_status(&scene, "check: exit code 1: lost as master");
    await_reaped(&pid);
}
