//! Tests how the health of nodes affects elections and handovers.
//!
//! Health changes which node runs for election first. It never bars a node from running.

use std::assert_matches;

use core::time::Duration;

use super::test_cluster::{A, B, C, TestCluster};
use crate::effects::{ClientReply, ClientRequest};
use crate::membership::Failback;
use crate::message::HandoverRefusal;
use crate::tests::sim::configs::{self, Customs};
use crate::timing::Timing;

/// Promises: P8, P9
#[test]
fn an_unhealthy_master_hands_over_within_a_heartbeat_or_two() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(Duration::from_secs(2));

    let before = cluster.now();
    cluster.set_health(A, false);
    cluster.await_master(B);

    assert!(cluster.now() - before < Timing::LAN.heartbeat() * 3, "{:?}", cluster.now() - before);
    cluster.assert_only_acting(B, Duration::from_secs(5));
}

/// Promises: P7, P8
#[test]
fn an_unhealthy_master_stays_while_no_other_node_is_healthy() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(Duration::from_secs(2));
    cluster.set_health(B, false);
    cluster.set_health(C, false);
    cluster.run_for(Duration::from_secs(1));

    let term = cluster.term(A);
    cluster.set_health(A, false);
    cluster.assert_only_acting(A, Duration::from_secs(20));
    assert_eq!(cluster.term(A), term);

    cluster.set_health(C, true);
    cluster.await_master(C);
}

/// Promises: P7
/// F93
#[test]
fn a_master_is_elected_even_if_no_node_is_healthy() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(Duration::from_secs(2));
    for node in [B, C] {
        cluster.set_health(node, false);
    }

    cluster.crash(A);
    let before = cluster.now();
    cluster.await_that("a node acts as master", |cluster| cluster.acting().is_some());

    assert!(cluster.now() - before < Timing::LAN.dead_after() * 4, "{:?}", cluster.now() - before);
}

/// Promises: P8
#[test]
fn an_unhealthy_node_runs_for_election_last_even_if_it_is_preferred() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(Duration::from_secs(2));
    cluster.set_health(B, false);

    cluster.run_for(Duration::from_secs(1));
    cluster.crash(A);
    cluster.await_master(C);
}

/// Promises: P8
#[test]
fn the_failback_cooldown_starts_when_the_node_is_healthy_again() {
    let cooldown = Duration::from_secs(10);
    let mut cluster = TestCluster::of(3, Failback::After(cooldown));
    cluster.await_master(A);
    cluster.run_for(cooldown * 2);

    cluster.set_health(A, false);
    cluster.await_master(B);
    cluster.run_for(cooldown * 3);

    cluster.set_health(A, true);
    cluster.assert_only_acting(B, cooldown - Duration::from_secs(1));
    cluster.await_master(A);
}

/// Promises: P7
#[test]
fn a_single_voter_becomes_master_even_if_it_is_unhealthy() {
    let mut cluster = TestCluster::of(1, Failback::Never);
    cluster.await_master(A);

    cluster.crash(A);
    cluster.restart(A);
    cluster.set_health(A, false);
    cluster.await_master(A);
}

/// Promises: P9
#[test]
fn a_master_does_not_hand_over_to_an_unhealthy_node() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(Duration::from_secs(2));
    cluster.set_health(B, false);
    cluster.run_for(Duration::from_secs(1));

    let answer = cluster.ask(A, ClientRequest::Transfer { to: Some(configs::name(B)) });
    assert_eq!(answer, ClientReply::HandoverRefused(HandoverRefusal::Unhealthy));

    let answer = cluster.ask(A, ClientRequest::Transfer { to: None });
    assert_matches!(answer, ClientReply::HandedOver { ref to, .. } if *to == configs::name(C));
}

#[test]
fn a_handover_to_any_node_is_refused_with_the_reason_of_the_best_candidate() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(Duration::from_secs(2));
    cluster.set_health(B, false);
    cluster.pause(C);
    cluster.run_for(Duration::from_secs(1));

    // The refusal gives the reason that applies to the best candidate. That is the unhealthy `B`,
    // because `C` does not respond at all.
    let answer = cluster.ask(A, ClientRequest::Transfer { to: None });
    assert_eq!(answer, ClientReply::HandoverRefused(HandoverRefusal::Unhealthy));
}

/// Promises: P7, P8
#[test]
fn the_failback_cooldown_doubles_each_time_the_preferred_node_fails_as_master() {
    let cooldown = Duration::from_secs(5);
    let mut cluster = TestCluster::of(3, Failback::After(cooldown));
    cluster.await_master(A);
    cluster.run_for(cooldown * 2);

    // `A` repeatedly fails and gets mastership back after a delay. The first time, it was master
    // for long, so the delay is the normal `cooldown`. In the later rounds it fails after only 2 s,
    // and each such failure doubles the delay.
    for factor in [1, 2, 4] {
        cluster.set_health(A, false);
        cluster.await_master(B);

        cluster.set_health(A, true);
        cluster.assert_only_acting(B, cooldown * factor - Duration::from_secs(1));
        cluster.await_master(A);
        cluster.run_for(Duration::from_secs(2));
    }
}

/// Promises: P7, P8
#[test]
fn a_healthy_node_on_standby_runs_for_election_before_an_unhealthy_node() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(Duration::from_secs(2));
    cluster.edit_customs(A, Customs { standby: 1 << C, ..Customs::PLAIN });
    cluster.set_health(B, false);
    cluster.run_for(Duration::from_secs(1));

    cluster.crash(A);
    cluster.await_master(C);
}

/// Promises: P7
#[test]
fn unhealthy_nodes_run_for_election_one_after_the_other() {
    for seed in 1..20 {
        let mut cluster = TestCluster::with_seed(5, Failback::Never, seed);
        cluster.run_for(Duration::from_secs(5));
        let master = cluster.acting().expect("a node acts as master");

        // Slow down links and disks by 3 ms. With that delay, nodes that ran for election at the
        // same time would split the vote, and the failover would take too long.
        cluster.set_delay(Duration::from_millis(3));
        for node in (0..5).filter(|node| *node != master) {
            cluster.slow_disk(node, Duration::from_millis(3));
            cluster.set_health(node, false);
        }
        cluster.run_for(Duration::from_secs(2));

        cluster.crash(master);
        let before = cluster.now();
        cluster.await_that("another node acts as master", |cluster| {
            cluster.acting().is_some_and(|node| node != master)
        });

        let took = cluster.now() - before;
        assert!(took < Timing::LAN.dead_after() * 5 / 2, "{seed}: {took:?}");
    }
}

/// Promises: P9
#[test]
fn a_leaving_master_hands_over_to_an_unhealthy_node_if_no_node_is_healthy() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(Duration::from_secs(2));
    for node in [B, C] {
        cluster.set_health(node, false);
    }
    cluster.run_for(Duration::from_secs(1));

    let before = cluster.now();
    cluster.leave(A);
    cluster.await_master(B);

    assert!(cluster.now() - before < Timing::LAN.dead_after() / 4, "{:?}", cluster.now() - before);
}
