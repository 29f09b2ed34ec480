//! As many services as a node can have, on a machine that takes long to start a process.

use std::fs::File;

use quorate_config::settings::service::SERVICES_MAX;
use quorate_config::wire::services::ServiceState;

use super::ServiceCluster;
use crate::lab::support::network::require;
use crate::support::command::{QUORATE, Running};
use crate::support::growing_file::whole_lines;
use crate::support::node::Node;
use crate::support::polling::eventually;

/// Starts the runner of `node`. Each start of a process or thread, by it or below it, takes 0.2 s.
/// Other system calls do not wait for strace.
fn start_slow_runner(node: &Node) -> Running {
    let (forks, home) = ("clone,clone3,fork,vfork", node.home.display());
    let line = format!(
        "strace -D -f --seccomp-bpf -qq -o /dev/null -e signal=none -e trace={forks} \
         -e inject={forks}:delay_enter=200000 {QUORATE} service-runner --config {home}/node.yaml \
         --state-dir {home}/runner --socket {home}/sock"
    );
    Running::start(&[], line.split(' '), File::create(node.home.join("runner.log")).unwrap())
}

#[test]
fn all_services_start_once_and_stop_although_that_takes_several_leases() {
    let Some(()) = require(&["strace"]) else { return };
    let mut scene = ServiceCluster::new();
    let noted = scene.file("noted").display().to_string();
    let note = |what: &str, rest: &str| {
        format!("[/bin/sh, -c, 'echo $QUORATE_NODE {what} $QUORATE_STOP >>{noted}; {rest}']")
    };
    let command = format!("run: {{command: {}}}\n", note("start", "exec sleep 1000"));
    let script = format!("run: {{start: {}, stop: {}}}\n", note("start", ""), note("stop", ""));
    for (index, number) in (0..3).flat_map(|index| (1..SERVICES_MAX).map(move |it| (index, it))) {
        scene.define(
            index,
            &format!("s{number}"),
            if number % 2 == 0 { &command } else { &script },
        );
    }
    let (fast, slow) = (0, 2);
    (0..3).for_each(|index| scene.define(index, "web", &command));
    scene.cluster.nodes[slow].prefix =
        ["env", "QUORATE_SERVICE_RUNNER=init"].map(Into::into).into();
    scene.cluster.start();
    scene.cluster.settles();
    let _runner = start_slow_runner(scene.node(slow));
    scene.await_ready();
    for index in [slow, fast] {
        scene.cluster.hand_to(scene.name(index));
        eventually("all services run", || {
            let status = scene.status(index).filter(|it| it.role.as_str() == "master")?;
            status.services.iter().all(|it| it.state == ServiceState::Running).then_some(())
        });
    }
    let noted = whole_lines(noted).unwrap();
    let count =
        |what| noted.lines().filter(|it| *it == format!("{} {what}", scene.name(slow))).count();
    let counts = ["start", "stop planned", "stop lost"].map(count);
    assert_eq!(counts, [SERVICES_MAX, SERVICES_MAX / 2, 0]);
}
