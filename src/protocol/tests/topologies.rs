//! Unusual networks and long absences: a majority that can communicate has one master, and keeps
//! it.

use core::time::Duration;

use super::test_cluster::{A, B, C, TestCluster};
use crate::membership::Failback;
use crate::timing::Timing;
use crate::types::Term;

const D: usize = 3;
const E: usize = 4;
const SECOND: Duration = Duration::from_secs(1);

fn terms(cluster: &TestCluster, nodes: &[usize]) -> Vec<Term> {
    nodes.iter().map(|node| cluster.disk(*node).term).collect()
}

/// F08
/// Promises: P7, P10
#[test]
fn a_triangle_with_two_tails_has_one_master_for_ten_minutes_and_no_new_term() {
    let mut cluster = TestCluster::of(5, Failback::Never);
    for (one, other) in [(D, A), (D, C), (D, E), (E, A), (E, B)] {
        cluster.cut(one, other);
    }
    cluster.await_that("somebody acts", |cluster| cluster.acting().is_some());
    let master = cluster.acting().expect("somebody acts");
    assert!([A, B, C].contains(&master), "a tail hears no majority");
    cluster.run_for(SECOND * 2);
    let before = terms(&cluster, &[A, B, C, D, E]);
    cluster.assert_only_acting(master, SECOND * 600);
    assert_eq!(terms(&cluster, &[A, B, C, D, E]), before);
}

/// F12
/// Promises: P1, P6, P10
#[test]
fn of_two_voters_neither_leads_without_the_other() {
    for lost in [A, B] {
        let mut cluster = TestCluster::led_by_a(2);
        cluster.crash(lost);
        cluster.await_no_master();
        cluster.run_for(SECOND * 60);
        assert_eq!(cluster.acting(), None);
        let left = cluster.status(A + B - lost);
        assert_eq!((left.quorum_have, left.quorum_need), (1, 2));
        cluster.restart(lost);
        cluster.await_that("somebody acts", |cluster| cluster.acting().is_some());
    }
}

/// F19
/// Promises: P10
#[test]
fn a_node_that_was_alone_for_a_day_comes_back_in_its_old_term() {
    let slow = Timing::new(SECOND * 15, SECOND * 60, SECOND, 10_000, SECOND);
    let mut cluster = TestCluster::timed(3, slow.expect("fits"));
    cluster.run_for(SECOND * 60);
    cluster.isolate(C);
    let before = terms(&cluster, &[A, C]);
    cluster.assert_only_acting(A, SECOND * 86_400);
    assert_eq!(terms(&cluster, &[A, C]), before, "it may not take a term by itself");
    cluster.heal();
    cluster.assert_only_acting(A, SECOND * 600);
    assert_eq!(terms(&cluster, &[A, C]), before);
}

/// F20
/// Promises: P7
#[test]
fn a_voter_with_an_old_term_helps_to_elect_at_once_on_its_return() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(SECOND);
    cluster.isolate(B);
    for _ in 0..3 {
        let master = cluster.acting().expect("somebody acts");
        cluster.crash(master);
        cluster.restart(master);
        cluster.await_no_master();
        cluster.await_that("somebody acts", |cluster| cluster.acting().is_some());
    }
    let master = cluster.acting().expect("somebody acts");
    assert!(cluster.disk(B).term < cluster.disk(master).term, "b knows nothing of the last terms");
    cluster.heal();
    cluster.crash(master);
    let died = cluster.now();
    cluster.await_that("somebody else acts", |cluster| {
        cluster.acting().is_some_and(|acting| acting != master)
    });
    assert!(cluster.now() - died < Timing::LAN.dead_after() * 3, "{:?}", cluster.now() - died);
}

/// F94
/// Promises: P2, P7
#[test]
fn two_that_each_think_themselves_preferred_settle_it_within_three_terms() {
    let mut cluster = TestCluster::led_by_a(3);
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
        cluster.await_that("one of them acts", |cluster| cluster.acting().is_some());
        assert!(cluster.disk(C).term.0 - before.0 <= 3, "{before:?} {:?}", cluster.disk(C).term);
        cluster.run_for(SECOND);
    }
}
