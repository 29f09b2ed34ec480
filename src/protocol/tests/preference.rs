//! The preferred node leads if it can, and returns only by a handover after the failback delay.

use core::time::Duration;

use super::test_cluster::{A, B, C, TestCluster};
use crate::membership::Failback;
use crate::tests::sim::configs;
use crate::timing::Timing;
use crate::types::NodeId;

const COOLDOWN: Duration = Duration::from_secs(10);

/// A cluster whose preferred node led for long, died, and was replaced.
fn failed_over() -> TestCluster {
    let mut cluster = TestCluster::of(3, Failback::After(COOLDOWN));
    cluster.await_master(A);
    cluster.run_for(COOLDOWN * 2);
    cluster.crash(A);
    cluster.await_master(B);
    cluster
}

/// Promises: P8
#[test]
fn a_returning_preferred_node_waits_for_the_cooldown_and_then_leads() {
    let mut cluster = failed_over();
    cluster.restart(A);
    cluster.assert_only_acting(B, COOLDOWN - Duration::from_secs(1));
    cluster.await_master(A);
}

/// Promises: P8
/// R41, F90
#[test]
fn a_flap_restarts_the_cooldown() {
    let mut cluster = failed_over();
    cluster.restart(A);
    cluster.run_for(COOLDOWN - Duration::from_secs(2));
    cluster.crash(A);
    cluster.run_for(Duration::from_secs(3));
    cluster.restart(A);
    cluster.assert_only_acting(B, COOLDOWN - Duration::from_secs(1));
    cluster.await_master(A);
}

/// Promises: P8
/// F93
#[test]
fn a_regained_quorum_elects_the_preferred_node_without_cooldown() {
    let mut cluster = failed_over();
    cluster.crash(B);
    cluster.run_for(COOLDOWN);
    assert_eq!(cluster.acting(), None);
    let before = cluster.now();
    cluster.restart(A);
    cluster.restart(B);
    cluster.await_that("somebody acts", |cluster| cluster.acting().is_some());
    assert_eq!(cluster.acting(), Some(A));
    assert!(cluster.now() - before < COOLDOWN / 2);
}

/// Promises: P8
/// R41, F90
#[test]
fn a_preferred_node_that_dies_again_soon_waits_twice_as_long() {
    let mut cluster = failed_over();
    cluster.restart(A);
    cluster.await_master(A);
    cluster.run_for(Duration::from_secs(2));
    cluster.crash(A);
    cluster.await_master(B);
    cluster.restart(A);
    cluster.assert_only_acting(B, COOLDOWN * 2 - Duration::from_secs(1));
    cluster.await_master(A);
}

/// Promises: P8
#[test]
fn failback_never_means_never() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.crash(A);
    cluster.await_master(B);
    cluster.restart(A);
    cluster.assert_only_acting(B, Duration::from_secs(600));
}

/// Promises: P8, P7
/// F92
#[test]
fn a_preferred_node_that_hears_no_majority_keeps_nobody_from_leading() {
    let mut cluster = TestCluster::of(3, Failback::Never);
    cluster.isolate(A);
    cluster.await_master(B);
}

/// Promises: P8
#[test]
fn everybody_counts_the_changes_of_master_it_saw_none_included() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(Duration::from_secs(1));
    let before = cluster.status(C).changes;
    cluster.crash(A);
    cluster.await_that("c follows b", |cluster| {
        cluster.status(C).master.is_some_and(|m| m.id == configs::name(B))
    });
    let seen = cluster.status(C).changes - before;
    assert_eq!(seen, 2, "a to none, none to b");
}

/// Promises: P8
#[test]
fn names_are_ordered_by_bytes() {
    let id = |text: &str| NodeId::new(text).expect("valid");
    assert!(id("B") < id("a"));
    assert!(id("node-10") < id("node-2"));
    assert_eq!(NodeId::new(""), None);
    assert_eq!(NodeId::new("a b"), None);
    assert_eq!(NodeId::new(&"x".repeat(65)), None);
}

/// How many terms pass in a hundred seconds.
fn terms_in_a_while(cluster: &mut TestCluster) -> u64 {
    let before = cluster.term(B);
    cluster.run_for(Duration::from_secs(100));
    cluster.term(B).0 - before.0
}

/// Promises: P7, P8
#[test]
fn a_preferred_node_that_only_the_master_hears_moves_nothing() {
    let mut cluster = TestCluster::of(5, Failback::After(Duration::from_secs(2)));
    cluster.await_master(A);
    cluster.isolate(A);
    cluster.await_master(B);
    cluster.heal();
    for deaf in [C, 3, 4] {
        cluster.cut_one_way(A, deaf);
    }
    cluster.run_for(Duration::from_secs(100));
    let terms = terms_in_a_while(&mut cluster);
    assert!(terms <= 10, "{terms} terms, though the cooldown is 32 seconds by now");
}

/// Promises: P7, P8
#[test]
fn a_preferred_node_that_fails_to_win_has_a_cooldown_even_where_there_is_none() {
    let mut cluster = TestCluster::of(3, Failback::After(Duration::ZERO));
    cluster.await_master(A);
    // Every write takes nearly as long as others wait for it.
    cluster.slow_disk(A, Timing::LAN.dead_after() * 9 / 10);
    cluster.isolate(A);
    cluster.await_master(B);
    cluster.heal();
    cluster.run_for(Duration::from_secs(100));
    let terms = terms_in_a_while(&mut cluster);
    assert!(terms <= 30, "{terms} terms, though the cooldown is sixteen promises by now");
}
