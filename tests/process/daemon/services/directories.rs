//! Tests of what the commands report if others can change the directory of a node.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;

use quorate_wire::services::ServiceState;
use rustix::process::Signal;

use super::ServiceCluster;
use crate::support::cluster::Cluster;
use crate::support::polling::eventually;

/// Starts one node, and lets all users write to the directory above its home.
fn node_in_an_open_directory() -> (ServiceCluster, String) {
    let scene = ServiceCluster::of(Cluster::of(1));
    scene.cluster.await_settled();
    let place = scene.cluster.place();
    fs::set_permissions(place, Permissions::from_mode(0o777)).unwrap();
    let remedy = format!("chmod go-w {}", place.display());
    (scene, remedy)
}

#[test]
fn service_add_names_a_refused_directory_and_writes_nothing() {
    let (scene, remedy) = node_in_an_open_directory();

    let add = scene.node(0).ask(&["service", "add", "web", "run.command=/bin/sleep 600"]);
    add.refused(107, &["nothing was changed"]);
    assert!(add.stdout.contains(&remedy), "{}", add.stdout);
    assert!(!scene.node(0).home.join("services").exists());
}

#[test]
fn the_status_names_a_refused_directory_and_the_service_starts_after_the_repair() {
    let (scene, remedy) = node_in_an_open_directory();

    scene.define(0, "web", "run: {command: [/bin/sleep, '600']}");
    scene.node(0).signal(Signal::HUP);
    eventually("a finding has the remedy", || {
        scene.status(0)?.findings.iter().any(|it| it.advice.contains(&remedy)).then_some(())
    });

    fs::set_permissions(scene.cluster.place(), Permissions::from_mode(0o755)).unwrap();
    scene.until(0, "the service runs", |web| web.state == ServiceState::Running);
    assert_eq!(scene.node(0).log().matches("cannot start the service runner").count(), 1);
}

#[test]
fn a_daemon_with_a_program_does_not_start_in_a_refused_directory() {
    let (mut scene, remedy) = node_in_an_open_directory();
    scene.cluster.stop("alpha");

    scene.set_arguments(0, &["--", "sleep", "600"]);
    scene.node(0).fail_to_start().refused(77, &[&remedy]);
}
