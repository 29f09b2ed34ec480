//! Tests that a job (`quorate run --once`) waits for the services of the master, and that the wait
//! does not cost the job its slot.
//!
//! The start of the service `web` hangs while the file `slow-a-` exists.

use std::fs;

use quorate_wire::services::ServiceState;

use super::{ONE, ServiceCluster};
use crate::support::jobs::ONE_SLOT;
use crate::support::polling::eventually;
use crate::support::run_cluster::RunCluster;

const HANGING_START: &str = "slow-a-";

/// Starts three nodes with the service `text`. `order` is a file that controls the step script.
/// Waits until the service has `state`.
fn cluster_with(text: &str, order: &str, state: ServiceState) -> RunCluster {
    let mut scene = ServiceCluster::new();
    (0..3).for_each(|index| scene.define(index, "web", text));
    scene.order(order);
    scene.cluster.start();
    scene.cluster.await_settled();
    scene.until(0, state.word(), |web| web.state == state);

    let fixture = RunCluster::over(scene.cluster);
    fixture.let_finish();
    fixture
}

fn with_hanging_start() -> RunCluster {
    cluster_with(ONE, HANGING_START, ServiceState::Starting)
}

fn finish_start(fixture: &RunCluster) {
    fs::remove_file(fixture.cluster.place().join(HANGING_START)).unwrap();
}

fn with_wait(time: &str) -> Vec<&str> {
    [&ONE_SLOT[..], &["--wait", time]].concat()
}

fn await_held_job(fixture: &mut RunCluster, node: &str) {
    eventually(&format!("the job waits on {node}"), || {
        fixture.cluster.node(node).log().contains("waits for the service web").then_some(())
    });
}

/// R315
#[test]
fn a_job_starts_when_the_services_of_the_master_have_started() {
    let mut fixture = with_hanging_start();
    let [master, ..] = fixture.roles();

    let mut job = fixture.fire(&master, &ONE_SLOT);
    await_held_job(&mut fixture, &master);
    assert!(!fixture.ask(&master, &["job", "list"]).stdout.contains("invoices"));

    finish_start(&fixture);
    assert_eq!(job.wait(), 0);
    assert_eq!(fixture.starts(1), [master]);
}

/// R315
#[test]
fn a_job_of_a_scheduler_that_is_a_service_waits_for_the_other_services() {
    let mut fixture = with_hanging_start();
    let [master, ..] = fixture.roles();
    fixture.cluster.node(&master).prefix =
        ["env", "QUORATE_SERVICE=cron"].map(str::to_owned).into();

    let mut job = fixture.fire(&master, &ONE_SLOT);
    await_held_job(&mut fixture, &master);
    finish_start(&fixture);
    assert_eq!(job.wait(), 0);
}

/// R315
#[test]
fn the_slots_of_a_frequent_job_neither_pile_up_nor_skip_each_other() {
    let mut fixture = with_hanging_start();
    let [master, ..] = fixture.roles();
    let finish = fixture.cluster.place().join("finish");
    fs::remove_file(&finish).unwrap();
    let every_second = ["--once", "invoices", "--per", "1s"];
    let second = || quorate_system::clock::wall_ms() / 1000;

    let mut first = fixture.fire(&master, &every_second);
    await_held_job(&mut fixture, &master);
    let first_slot = second();
    eventually("the next slot begins", || (second() > first_slot).then_some(()));

    // The next slot releases the first. It is still held when the service has started.
    let mut next = fixture.fire(&master, &every_second);
    assert_eq!(fixture.starts(1).len(), 1);
    finish_start(&fixture);
    eventually("web runs", || {
        fixture.cluster.node(&master).log().contains("service web is running").then_some(())
    });

    fixture.let_finish();
    assert_eq!((first.wait(), next.wait()), (0, 0), "{}", fixture.mail(&master));
    assert_eq!(fixture.starts(2).len(), 2);
}

/// R315, R316
#[test]
fn a_start_that_outlasts_the_wait_of_every_node_does_not_cost_the_job_its_slot() {
    let mut fixture = with_hanging_start();
    let [master, second, _] = fixture.roles();

    let mut job = fixture.fire(&master, &with_wait("6s"));
    await_held_job(&mut fixture, &master);
    let mut impatient = fixture.fire(&second, &with_wait("1s"));

    assert_eq!((job.wait(), impatient.wait()), (0, 0), "{}", fixture.mail(&second));
    fixture.await_job_results(&second, &["succeeded"]);
    assert_eq!(fixture.starts(1), [master]);
}

/// R315
#[test]
fn a_job_that_waits_during_a_transfer_runs_once_on_the_next_master() {
    let mut fixture = with_hanging_start();
    let [master, second, _] = fixture.roles();
    let jobs = [&master, &second].map(|node| fixture.fire(node, &ONE_SLOT));
    await_held_job(&mut fixture, &master);

    let node = fixture.cluster.node(&master);
    let output = fs::File::create(node.home.join("transfer.log")).unwrap();
    let _transfer = node.start_words(&["transfer", &second], output);
    await_held_job(&mut fixture, &second);
    finish_start(&fixture);

    assert_eq!(jobs.map(|mut job| job.wait()), [0, 0]);
    fixture.await_job_results(&second, &["succeeded"]);
    assert_eq!(fixture.starts(1), [second]);
}

/// R315
#[test]
fn a_job_does_not_wait_for_a_service_that_has_failed_or_is_stopped() {
    let failing = "run: {command: [/bin/false]}\non_fail: alert\n";
    let fixture = cluster_with(failing, "unused", ServiceState::Failed);
    let [master, ..] = fixture.roles();
    assert_eq!(fixture.fire(&master, &ONE_SLOT).wait(), 0);

    fixture.ask(&master, &["job", "forget", "invoices"]).printed();
    fixture.ask(&master, &["service", "stop", "web"]).printed();
    assert_eq!(fixture.fire(&master, &ONE_SLOT).wait(), 0);
    assert_eq!(fixture.starts(2).len(), 2);
}

/// R315
#[test]
fn a_job_does_not_wait_with_a_wait_of_zero_or_if_a_step_has_started_it() {
    let mut fixture = with_hanging_start();
    let [master, ..] = fixture.roles();
    assert_eq!(fixture.fire(&master, &with_wait("0s")).wait(), 0);

    fixture.ask(&master, &["job", "forget", "invoices"]).printed();
    // Only the parent of the job has the variable, as under `env -i` or `sudo`.
    let script = "env -u QUORATE_SERVICE \"$@\"; exit";
    let prefix = ["env", "QUORATE_SERVICE=web", "sh", "-c", script, "sh"];
    fixture.cluster.node(&master).prefix = prefix.map(str::to_owned).into();
    assert_eq!(fixture.fire(&master, &ONE_SLOT).wait(), 0);
    assert_eq!(fixture.starts(2).len(), 2);
    assert!(!fixture.cluster.node(&master).log().contains("waits for the service"));
}
