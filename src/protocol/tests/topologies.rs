//! Tests unusual network topologies and long absences of nodes. A majority that can communicate
//! must elect one master and keep it.

use core::time::Duration;

use super::test_cluster::{A, B, C, TestCluster};
use crate::membership::Failback;
use crate::timing::Timing;
use crate::types::Term;

const D: usize = 3;
const E: usize = 4;
const SECOND: Duration = Duration::from_secs(1);

/// Returns the term that each of `nodes` has stored on disk.
fn terms(cluster: &TestCluster, nodes: &[usize]) -> Vec<Term> {
    nodes.iter().map(|node| cluster.disk(*node).term).collect()
}

/// F08
/// Promises: P7, P10
#[test]
fn a_partially_connected_cluster_keeps_one_master_and_term_for_ten_minutes() {
    // `a`, `b` and `c` are fully connected. `d` can reach only `b`, and `e` can reach only `c`.
    let mut cluster = TestCluster::of(5, Failback::Never);
    for (one, other) in [(D, A), (D, C), (D, E), (E, A), (E, B)] {
        cluster.cut(one, other);
    }

    cluster.await_that("a node acts as master", |cluster| cluster.acting().is_some());
    let master = cluster.acting().expect("a node acts as master");
    assert!([A, B, C].contains(&master), "d and e cannot reach a majority");

    cluster.run_for(SECOND * 2);
    let before = terms(&cluster, &[A, B, C, D, E]);
    cluster.assert_only_acting(master, SECOND * 600);
    assert_eq!(terms(&cluster, &[A, B, C, D, E]), before);
}

/// F12
/// Promises: P1, P6, P10
#[test]
fn neither_of_two_voters_becomes_master_without_the_other() {
    for (lost, remaining) in [(A, B), (B, A)] {
        let mut cluster = TestCluster::led_by_a(2);
        cluster.crash(lost);
        cluster.await_no_master();
        cluster.run_for(SECOND * 60);

        assert_eq!(cluster.acting(), None);
        let survivor = cluster.status(remaining);
        assert_eq!((survivor.quorum_have, survivor.quorum_need), (1, 2));

        cluster.restart(lost);
        cluster.await_that("a node acts as master", |cluster| cluster.acting().is_some());
    }
}

/// F19
/// Promises: P10
#[test]
fn a_node_that_is_isolated_for_a_day_returns_without_raising_the_term() {
    // With a heartbeat only every 15 s, a whole day can be simulated quickly.
    let slow = Timing::new(SECOND * 15, SECOND * 60, SECOND, 10_000, SECOND);
    let mut cluster = TestCluster::timed(3, slow.expect("fits"));
    cluster.run_for(SECOND * 60);

    cluster.isolate(C);
    let before = terms(&cluster, &[A, C]);
    cluster.assert_only_acting(A, SECOND * 86_400);
    assert_eq!(terms(&cluster, &[A, C]), before, "an isolated node must not raise its term");

    cluster.heal();
    cluster.assert_only_acting(A, SECOND * 600);
    assert_eq!(terms(&cluster, &[A, C]), before);
}

/// F20
/// Promises: P7
#[test]
fn a_returning_voter_with_an_old_term_immediately_helps_to_elect_a_master() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(SECOND);
    cluster.isolate(B);

    // Crash and restart the master three times while `b` is isolated. Each time, a new election
    // raises the term.
    for _ in 0..3 {
        let master = cluster.acting().expect("a node acts as master");
        cluster.crash(master);
        cluster.restart(master);
        cluster.await_no_master();
        cluster.await_that("a node acts as master", |cluster| cluster.acting().is_some());
    }

    let master = cluster.acting().expect("a node acts as master");
    assert!(cluster.disk(B).term < cluster.disk(master).term, "b has missed the latest terms");

    // Crash the master. The remaining node then needs the vote of `b` to reach a majority.
    cluster.heal();
    cluster.crash(master);
    let died = cluster.now();
    cluster.await_that("another node acts as master", |cluster| {
        cluster.acting().is_some_and(|acting| acting != master)
    });
    assert!(cluster.now() - died < Timing::LAN.dead_after() * 3, "{:?}", cluster.now() - died);
}

/// F94
/// Promises: P2, P7
#[test]
fn two_candidates_that_cannot_reach_each_other_yield_a_master_within_three_terms() {
    let mut cluster = TestCluster::led_by_a(3);
    // `a` and `b` cannot reach each other, so each considers itself the best candidate.
    cluster.cut(A, B);

    for _ in 0..10 {
        let before = cluster.disk(C).term;

        for node in [A, B, C] {
            cluster.crash(node);
        }
        for node in [A, B, C] {
            cluster.restart(node);
        }

        cluster.await_no_master();
        cluster.await_that("a node acts as master", |cluster| cluster.acting().is_some());
        let after = cluster.disk(C).term;
        assert!(after.0 - before.0 <= 3, "{before:?} {after:?}");
        cluster.run_for(SECOND);
    }
}
