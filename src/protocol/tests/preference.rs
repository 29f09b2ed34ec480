//! Tests that the preferred node is master whenever it can be. Once it has lost mastership, it
//! becomes master again only through a handover, after the failback cooldown.

use core::time::Duration;

use super::test_cluster::{A, B, C, TestCluster};
use crate::membership::Failback;
use crate::tests::sim::configs;
use crate::timing::Timing;
use crate::types::NodeId;

const COOLDOWN: Duration = Duration::from_secs(10);

/// Returns a cluster in which the preferred node `A` has crashed after a long time as master, and
/// `B` has taken over.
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
fn a_second_crash_of_the_preferred_node_restarts_the_cooldown() {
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
    cluster.await_that("a node acts as master", |cluster| cluster.acting().is_some());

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
fn with_failback_disabled_the_preferred_node_does_not_take_mastership_back() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.crash(A);
    cluster.await_master(B);
    cluster.restart(A);
    cluster.assert_only_acting(B, Duration::from_mins(10));
}

/// Promises: P8, P7
/// F92
#[test]
fn a_preferred_node_without_a_majority_does_not_keep_other_nodes_from_leading() {
    let mut cluster = TestCluster::of(3, Failback::Never);
    cluster.isolate(A);
    cluster.await_master(B);
}

/// Promises: P8
#[test]
fn a_node_counts_every_change_of_master_including_a_change_to_no_master() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(Duration::from_secs(1));
    let before = cluster.status(C).changes;

    cluster.crash(A);
    cluster.await_that("c follows b", |cluster| {
        cluster.status(C).master.is_some_and(|master| master.id == configs::name(B))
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

/// Runs the cluster for 100 seconds, and returns by how much the term has risen.
fn terms_in_a_while(cluster: &mut TestCluster) -> u64 {
    let before = cluster.term(B);
    cluster.run_for(Duration::from_secs(100));
    cluster.term(B).0 - before.0
}

/// Promises: P7, P8
#[test]
fn a_preferred_node_that_reaches_only_the_master_causes_few_elections() {
    let mut cluster = TestCluster::of(5, Failback::After(Duration::from_secs(2)));
    cluster.await_master(A);
    cluster.isolate(A);
    cluster.await_master(B);

    // The messages of `A` reach only the master `B`, so `A` cannot win an election.
    cluster.heal();
    for deaf in [C, 3, 4] {
        cluster.cut_one_way(A, deaf);
    }

    // Each failed attempt to make the preferred node `A` master again lengthens the wait before the
    // next attempt (the cooldown). Let the cooldown grow for 100 s, and then count the new terms in
    // another 100 s.
    cluster.run_for(Duration::from_secs(100));
    let terms = terms_in_a_while(&mut cluster);
    assert!(terms <= 10, "{terms} terms, though the cooldown is 32 seconds by now");
}

/// Promises: P7, P8
#[test]
fn a_preferred_node_that_fails_to_win_backs_off_even_with_a_zero_cooldown() {
    let mut cluster = TestCluster::of(3, Failback::After(Duration::ZERO));
    cluster.await_master(A);

    // Every disk write of `A` takes 90% of `dead_after`, the time after which the other nodes give
    // up on a silent master.
    cluster.slow_disk(A, Timing::LAN.dead_after() * 9 / 10);
    cluster.isolate(A);
    cluster.await_master(B);
    cluster.heal();

    // Each failed attempt to make the preferred node `A` master again lengthens the wait before the
    // next attempt (the cooldown). Let the cooldown grow for 100 s, and then count the new terms in
    // another 100 s.
    cluster.run_for(Duration::from_secs(100));
    let terms = terms_in_a_while(&mut cluster);
    assert!(terms <= 30, "{terms} terms, though the cooldown is 16 times dead_after by now");
}
