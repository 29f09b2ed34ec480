//! Tests how suspending a machine, or pausing a virtual machine, affects a master's lease and a
//! voter's promise not to vote for another node.

use core::time::Duration;

use super::test_cluster::{A, B, C, TestCluster};
use crate::timing::Timing;

const SECOND: Duration = Duration::from_secs(1);
const MS: Duration = Duration::from_millis(1);

/// Returns the remaining time of the promise that `node` has made to the master.
fn promised(cluster: &TestCluster, node: usize) -> Duration {
    cluster.status(node).promise.map_or(Duration::ZERO, |(_, left)| left)
}

/// Returns a cluster of three nodes whose master, `a`, has just been isolated. The other nodes
/// still follow `a`.
fn with_isolated_master() -> TestCluster {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(SECOND);
    cluster.isolate(A);
    cluster.run_for(MS * 20);
    cluster
}

/// F33
/// Promises: P1, P6
#[test]
fn time_spent_in_suspend_does_not_count_towards_a_voters_promise() {
    let mut cluster = with_isolated_master();
    let before = promised(&cluster, C);
    assert!(before > Timing::LAN.dead_after() / 2, "{before:?}");

    cluster.suspend(C);
    cluster.run_for(before / 2);
    cluster.resume(C);

    // The suspend must not have used up any of the time for which C has promised not to vote for
    // another node. A promise expires only when both of the node's clocks have reached its end, and
    // one of them, the raw monotonic clock, stops during a suspend.
    let after = promised(&cluster, C);
    assert!(after + MS >= before, "{before:?} before, {after:?} after");
    cluster.await_master(B);
}

/// F39
/// Promises: P1, P7
#[test]
fn a_paused_virtual_machine_only_delays_the_election() {
    let mut cluster = with_isolated_master();
    let before = promised(&cluster, C);

    cluster.halt(C);
    cluster.run_for(SECOND * 5);
    assert_eq!(cluster.acting(), None, "b alone is not a majority");

    cluster.resume(C);
    assert!(promised(&cluster, C) + MS >= before, "the pause must not shorten the promise");

    cluster.await_master(B);
    cluster.heal();
    cluster.assert_only_acting(B, SECOND * 10);
}

/// F32
/// Promises: P1, P6
#[test]
fn a_suspended_master_is_replaced_and_does_not_act_after_resuming() {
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
