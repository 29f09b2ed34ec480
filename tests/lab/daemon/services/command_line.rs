//! Tests of `quorate serve -- CMD` in a deploy, and as process 1 of a container.

use std::fs;
use std::path::Path;

use quorate_system::procfs::children_of;
use quorate_wire::services::ServiceState;
use rustix::process::{Pid, Signal, kill_process};

use super::ServiceCluster;
use crate::lab::support::findings::await_all_is_well;
use crate::lab::support::network::apart;
use crate::support::cluster::Cluster;
use crate::support::command::QUORATE;
use crate::support::growing_file::whole_lines;
use crate::support::polling::{child_of, eventually};
use crate::support::shop::Shop;

/// Restarts one node after another with this `release` of the program, and the master last. Like an
/// orchestrator, it waits only until each node is connected again.
fn roll_out(scene: &mut ServiceCluster, release: &str) {
    let script = "[ $0 != crashing ] || exit 1; exec STEP $0 stay";
    let (master, _) = scene.cluster.await_agreed_master();
    let mut order = [2, 1, 0];
    order.sort_by_key(|index| scene.name(*index) == master);

    for index in order {
        scene.deploy(index, &["--", "sh", "-c", script, release]);
        scene.cluster.await_agreed_master();
    }
}

fn await_start_of(scene: &ServiceCluster, release: &str) {
    eventually(&format!("the release {release} starts"), || {
        whole_lines(scene.file("steps")).ok()?.contains(&format!("{release} start")).then_some(())
    });
}

/// R302
#[test]
fn a_good_a_crashing_and_a_repaired_release_cause_one_alert_and_one_recovery() {
    let mut scene = ServiceCluster::new();
    let master = scene.start_with_program(&["--", "STEP", "first", "stay"]);
    let shop = Shop::with_webhook(scene.node(master), |_| String::new());

    roll_out(&mut scene, "good");
    await_start_of(&scene, "good");
    scene.await_main();
    assert_eq!(shop.state.lock().unwrap().messages, []);

    roll_out(&mut scene, "crashing");
    let alerts = shop.await_alerts(&["down"]);
    let (_, alert) = &alerts[0];
    assert!(alert.to_string().contains("exited with code 1"), "{alert}");

    roll_out(&mut scene, "repaired");
    await_start_of(&scene, "repaired");
    let master = scene.await_main();
    (0..3).for_each(|index| await_all_is_well(scene.node(index)));
    // The outage ends when the program has worked for a minute.
    scene.cluster.let_run_for(scene.name(master), 40_000);
    shop.await_alerts(&["down", "up"]);
}

/// Runs `program` as process 1 of a container that has no shell, with `sleep` as CMD. Checks that a
/// killed CMD is started again, and that SIGTERM ends the container in order.
pub(crate) fn assert_works_as_process_1(program: &Path) {
    let Some(mut prefix) = apart() else { return };
    let mut scene = ServiceCluster::of(Cluster::founded(1));
    let hide_shells = "for shell in /bin/sh /bin/bash; do mount --bind /dev/null $shell || exit; \
                       done; exec \"$@\"";
    prefix.extend(["sh", "-c", hide_shells, "sh"].map(str::to_owned));
    scene.set_arguments(0, &["--", "sleep", "600"]);

    let node = &mut scene.cluster.nodes[0];
    node.program = program.into();
    node.prefix = prefix;
    node.start();
    node.prefix.clear();

    let daemon = child_of(node.pid(), "serve");
    let await_program = || {
        let supervisor = child_of(child_of(daemon, "service-runner"), "run-keeper");
        eventually("CMD runs", || {
            let pid = *children_of(supervisor.as_raw_pid()).ok()?.first()?;
            let name = fs::read_to_string(format!("/proc/{pid}/comm")).ok()?;
            if name == "sleep\n" { Pid::from_raw(pid) } else { None }
        })
    };
    kill_process(await_program(), Signal::KILL).unwrap();
    eventually("CMD is started again", || {
        (scene.node(0).log().matches("service main is running").count() == 2).then_some(())
    });
    scene.until_service("main", 0, "main runs", |main| main.state == ServiceState::Running);

    kill_process(daemon, Signal::TERM).unwrap();
    let node = &mut scene.cluster.nodes[0];
    assert_eq!(node.await_exit(), 0);
    assert!(node.log().contains("service main has stopped"), "{}", node.log());
}

#[test]
fn a_daemon_with_a_program_works_as_process_1_without_a_shell() {
    assert_works_as_process_1(QUORATE.as_ref());
}
