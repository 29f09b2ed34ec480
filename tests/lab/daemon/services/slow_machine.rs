//! Tests the maximum number of services on a machine that is slow to start processes.

use std::fs::File;

use quorate_settings::service::SERVICES_MAX;
use quorate_wire::services::ServiceState;

use super::ServiceCluster;
use crate::lab::support::network::require;
use crate::support::command::{QUORATE, Running};
use crate::support::growing_file::whole_lines;
use crate::support::node::Node;
use crate::support::polling::eventually;

/// Starts the service runner of `node` under strace, which delays each start of a process or thread
/// by 0.2 s. The delay also applies to the runner's descendants. Other system calls are not slowed
/// down.
fn start_slow_runner(node: &Node) -> Running {
    let forks = "clone,clone3,fork,vfork";
    let home = node.home.display();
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

    // Each start and stop appends a line to a file. Half of the services are long-running commands,
    // and the other half have `start` and `stop` scripts.
    let log = scene.file("noted").display().to_string();
    let logging_command = |what: &str, rest: &str| {
        format!("[/bin/sh, -c, 'echo $QUORATE_NODE {what} $QUORATE_STOP >>{log}; {rest}']")
    };
    let command = format!("run: {{command: {}}}\n", logging_command("start", "exec sleep 1000"));
    let script = format!(
        "run: {{start: {}, stop: {}}}\n",
        logging_command("start", ""),
        logging_command("stop", "")
    );
    for index in 0..3 {
        // Define `SERVICES_MAX - 1` services. The service `web`, which is added below, brings the
        // total to the maximum.
        for number in 1..SERVICES_MAX {
            let text = if number % 2 == 0 { &command } else { &script };
            scene.define(index, &format!("s{number}"), text);
        }
    }

    let fast = 0;
    let slow = 2;
    (0..3).for_each(|index| scene.define(index, "web", &command));

    // The test starts the runner of the slow node itself, as an init system would.
    scene.cluster.nodes[slow].prefix =
        ["env", "QUORATE_SERVICE_RUNNER=init"].map(Into::into).into();
    scene.cluster.start();
    scene.cluster.await_settled();
    let _runner = start_slow_runner(scene.node(slow));
    scene.await_ready();

    // Move mastership to the slow node, and away from it again.
    for index in [slow, fast] {
        scene.cluster.hand_to(scene.name(index));

        // The delays alone use up most of one wait's time limit, so wait for each start separately.
        for wanted in 1..=SERVICES_MAX {
            eventually(&format!("{wanted} services run"), || {
                let status = scene.status(index).filter(|it| it.role.as_str() == "master")?;
                let running = status.services.iter().filter(|it| it.state == ServiceState::Running);
                (running.count() >= wanted).then_some(())
            });
        }
    }

    // Check the log of the slow node. Every service must have started once. Half of the services
    // have a `stop` script, and each of those must have logged `stop planned`. There must be no
    // `stop lost`, which marks a cleanup after a fault.
    let log = whole_lines(log).unwrap();
    let count =
        |what| log.lines().filter(|it| *it == format!("{} {what}", scene.name(slow))).count();
    let counts = ["start", "stop planned", "stop lost"].map(count);
    assert_eq!(counts, [SERVICES_MAX, SERVICES_MAX / 2, 0]);
}
