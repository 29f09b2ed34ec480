//! Suspended machines and paused virtual machines: their leases and their promises.

use core::time::Duration;

use super::test_cluster::{A, B, C, TestCluster};
use crate::timing::Timing;

const SECOND: Duration = Duration::from_secs(1);
const MS: Duration = Duration::from_millis(1);

/// How much of its promise a voter has left.
fn promised(cluster: &TestCluster, node: usize) -> Duration {
    cluster.status(node).promise.map_or(Duration::ZERO, |(_, left)| left)
}

/// c follows a, whose words have just stopped arriving.
fn bereft() -> TestCluster {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(SECOND);
    cluster.isolate(A);
    cluster.run_for(MS * 20);
    cluster
}

/// F33
/// Promises: P1, P6
#[test]
fn a_promise_lasts_as_long_as_if_its_voter_had_not_slept() {
    let mut cluster = bereft();
    let before = promised(&cluster, C);
    assert!(before > Timing::LAN.dead_after() / 2, "{before:?}");
    cluster.suspend(C);
    cluster.run_for(before / 2);
    cluster.resume(C);
    // One of its clocks slept with it, and a promise ends by the slower one.
    let after = promised(&cluster, C);
    assert!(after + MS >= before, "{before:?} before, {after:?} after");
    cluster.await_master(B);
}

/// F39
/// Promises: P1, P7
#[test]
fn a_voter_whose_machine_stood_still_costs_time_and_nothing_else() {
    let mut cluster = bereft();
    let before = promised(&cluster, C);
    cluster.halt(C);
    cluster.run_for(SECOND * 5);
    assert_eq!(cluster.acting(), None, "one of three hears nobody");
    cluster.resume(C);
    assert!(promised(&cluster, C) + MS >= before, "it holds what it promised for longer");
    cluster.await_master(B);
    cluster.heal();
    cluster.assert_only_acting(B, SECOND * 10);
}

/// F32
/// Promises: P1, P6
#[test]
fn a_master_that_slept_is_master_no_more() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(SECOND);
    let term = cluster.term(A);
    cluster.suspend(A);
    cluster.run_for(SECOND * 3_600);
    assert_eq!(cluster.acting(), Some(B));
    cluster.resume(A);
    cluster.assert_only_acting(B, SECOND * 5);
    assert!(cluster.term(A) > term);
}
