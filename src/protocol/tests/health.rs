//! Health changes which node stands first, and never which nodes may stand.

use core::time::Duration;

use super::test_cluster::{A, B, C, TestCluster};
use crate::effects::{ClientReply, ClientRequest};
use crate::membership::Failback;
use crate::message::HandoverRefusal;
use crate::tests::sim::configs::{self, Customs};
use crate::timing::Timing;

/// Promises: P8, P9
#[test]
fn a_master_whose_work_is_out_of_order_hands_over_within_a_heartbeat_or_two() {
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
fn a_master_whose_work_is_out_of_order_stays_while_nobody_else_is_better() {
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
fn where_no_work_is_in_order_somebody_leads_all_the_same() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(Duration::from_secs(2));
    for node in [B, C] {
        cluster.set_health(node, false);
    }
    cluster.crash(A);
    let before = cluster.now();
    cluster.await_that("somebody acts", |cluster| cluster.acting().is_some());
    assert!(cluster.now() - before < Timing::LAN.dead_after() * 4, "{:?}", cluster.now() - before);
}

/// Promises: P8
#[test]
fn a_node_whose_work_is_out_of_order_stands_last_though_it_is_preferred() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(Duration::from_secs(2));
    cluster.set_health(B, false);
    cluster.run_for(Duration::from_secs(1));
    cluster.crash(A);
    cluster.await_master(C);
}

/// Promises: P8
#[test]
fn the_cool_down_counts_from_when_the_work_is_in_order_again() {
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
fn a_single_voter_leads_whatever_its_work_is_like() {
    let mut cluster = TestCluster::of(1, Failback::Never);
    cluster.await_master(A);
    cluster.crash(A);
    cluster.restart(A);
    cluster.set_health(A, false);
    cluster.await_master(A);
}

/// Promises: P9
#[test]
fn nobody_hands_over_to_a_node_whose_work_is_out_of_order() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(Duration::from_secs(2));
    cluster.set_health(B, false);
    cluster.run_for(Duration::from_secs(1));
    let answer = cluster.ask(A, ClientRequest::Transfer { to: Some(configs::name(B)) });
    assert_eq!(answer, ClientReply::HandoverRefused(HandoverRefusal::Unhealthy));
    let answer = cluster.ask(A, ClientRequest::Transfer { to: None });
    assert!(matches!(answer, ClientReply::HandedOver { ref to, .. } if *to == configs::name(C)));
}

#[test]
fn a_handover_to_any_node_is_refused_with_the_reason_of_the_best_candidate() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(Duration::from_secs(2));
    cluster.set_health(B, false);
    cluster.pause(C);
    cluster.run_for(Duration::from_secs(1));
    let answer = cluster.ask(A, ClientRequest::Transfer { to: None });
    assert_eq!(answer, ClientReply::HandoverRefused(HandoverRefusal::Unhealthy));
}

/// Promises: P7, P8
#[test]
fn a_preferred_node_that_falls_sick_whenever_it_leads_waits_longer_each_time() {
    let cooldown = Duration::from_secs(5);
    let mut cluster = TestCluster::of(3, Failback::After(cooldown));
    cluster.await_master(A);
    cluster.run_for(cooldown * 2);
    for doubled in [1, 2, 4] {
        cluster.set_health(A, false);
        cluster.await_master(B);
        cluster.set_health(A, true);
        cluster.assert_only_acting(B, cooldown * doubled - Duration::from_secs(1));
        cluster.await_master(A);
        cluster.run_for(Duration::from_secs(2));
    }
}

/// Promises: P7, P8
#[test]
fn a_node_on_standby_whose_work_is_in_order_stands_before_one_whose_is_not() {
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
fn where_no_work_is_in_order_those_left_stand_one_after_the_other() {
    for seed in 1..20 {
        let mut cluster = TestCluster::by_chance(5, Failback::Never, seed);
        cluster.run_for(Duration::from_secs(5));
        let master = cluster.acting().expect("somebody acts");
        cluster.set_delay(Duration::from_millis(3));
        for node in (0..5).filter(|node| *node != master) {
            cluster.slow_disk(node, Duration::from_millis(3));
            cluster.set_health(node, false);
        }
        cluster.run_for(Duration::from_secs(2));
        cluster.crash(master);
        let before = cluster.now();
        cluster.await_that("another acts", |s| s.acting().is_some_and(|node| node != master));
        let took = cluster.now() - before;
        assert!(took < Timing::LAN.dead_after() * 5 / 2, "{seed}: {took:?}");
    }
}

/// Promises: P9
#[test]
fn a_leaving_master_hands_over_to_a_node_that_is_not_healthy_where_none_is() {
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
