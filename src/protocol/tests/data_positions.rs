//! Elections and handovers of a cluster whose master writes all the time. The simulator checks that
//! every master has all confirmed writes.

use core::time::Duration;
use std::env;
use std::sync::{Arc, Mutex};

use super::test_cluster::{A, B, C, TestCluster};
use crate::effects::{ClientReply, ClientRequest, ComparedPosition, Event};
use crate::membership::{Failback, MemberRole, Policy};
use crate::message::HandoverRefusal;
use crate::status::{FailoverBlocker, LagLimit};
use crate::tests::sim::configs::{self, Customs, Settings};
use crate::tests::sim::history::Fact;
use crate::tests::sim::random::Draw;
use crate::timing::Timing;

const SECOND: Duration = Duration::from_secs(1);
const NO_LAG: Customs = Customs { max_lag: Some(0), ..Customs::PLAIN };
const FRESHEST: Customs = Customs { policy: Policy::Freshest, ..Customs::PLAIN };
const LIMITED: Customs = Customs { max_lag_on_failover: Some(100), ..NO_LAG };

fn busy(customs: Customs) -> TestCluster {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(SECOND);
    cluster.run_database(customs);
    cluster
}

/// A primary, a replica that has been stalled for long, and a witness.
fn with_stale_replica(customs: Customs) -> TestCluster {
    let roles = [MemberRole::Voter, MemberRole::Voter, MemberRole::Witness];
    let mut cluster =
        TestCluster::lacking(None, &roles, Settings::plain(Timing::LAN, Failback::Never));
    cluster.run_for(SECOND);
    cluster.run_database(customs);
    cluster.accept_loss();
    cluster.replica(B).is_stalled = true;
    cluster.run_for(SECOND * 15);
    cluster
}

/// Collects the positions of all later `Compared` events.
fn comparisons(cluster: &mut TestCluster) -> Arc<Mutex<Vec<ComparedPosition>>> {
    let all = Arc::new(Mutex::new(Vec::new()));
    let kept = Arc::clone(&all);
    cluster.world.listener = Some(Box::new(move |fact| {
        if let Fact::Told { event: Event::Compared { positions, .. }, .. } = fact {
            kept.lock().unwrap().extend(positions.iter().cloned());
        }
    }));
    all
}

fn transfer_to(node: usize) -> ClientRequest {
    ClientRequest::Transfer { to: Some(configs::name(node)) }
}

fn is_led_by(answer: &ClientReply, node: usize) -> bool {
    matches!(answer, ClientReply::HandedOver { to, .. } if *to == configs::name(node))
}

/// Promises: P8
/// F137
#[test]
fn the_replica_with_the_last_writes_wins_although_its_command_is_slow() {
    for customs in [NO_LAG, FRESHEST] {
        let mut cluster = busy(customs);
        let compared = comparisons(&mut cluster);
        cluster.replica(C).sample_time = Duration::from_millis(900);
        cluster.replica(B).is_stalled = true;
        cluster.isolate(A);
        cluster.await_no_master();
        let expected = [B, C].map(|node| ComparedPosition {
            node: configs::name(node),
            value: Some(cluster.replica(node).position),
            is_current: true,
        });
        cluster.await_master(C);
        assert_eq!(*compared.lock().unwrap(), expected);
    }
}

/// Promises: P7
/// F138
#[test]
fn a_command_that_hangs_or_fails_is_replaced_by_its_last_value() {
    for (sample_time, is_failing) in [(SECOND * 100, false), (SECOND / 100, true)] {
        let mut cluster = busy(NO_LAG);
        cluster.replica(B).is_stalled = true;
        cluster.run_for(SECOND * 5);
        let compared = comparisons(&mut cluster);
        (cluster.replica(C).sample_time, cluster.replica(C).is_failing) = (sample_time, is_failing);
        let last = cluster.status(C).fitness.freshness;
        let lost_at = cluster.now();
        cluster.crash(A);
        cluster.await_master(C);
        assert!(cluster.now() < lost_at + SECOND * 3, "{:?}", cluster.now() - lost_at);
        let own = ComparedPosition { node: configs::name(C), value: last, is_current: false };
        assert_eq!(compared.lock().unwrap().last(), Some(&own));
    }
}

/// Promises: P7
/// R96
#[test]
fn an_election_that_ignores_the_data_waits_for_no_sample() {
    let mut cluster = busy(Customs::PLAIN);
    [B, C].into_iter().for_each(|node| cluster.replica(node).sample_time = SECOND * 100);
    let lost_at = cluster.now();
    cluster.crash(A);
    cluster.await_master(B);
    assert!(cluster.now() < lost_at + SECOND);
}

/// Promises: P9
/// R97
#[test]
fn a_transfer_under_load_goes_to_a_replica_that_keeps_up_and_to_no_other() {
    let mut cluster = busy(Customs::PLAIN);
    cluster.replica(C).is_stalled = true;
    cluster.run_for(SECOND / 10);
    let term = cluster.term(A);
    let answer = cluster.ask(A, transfer_to(C));
    let is_refused =
        matches!(answer, ClientReply::HandoverRefused(HandoverRefusal::DataBehind { .. }));
    assert!(is_refused && cluster.term(A) == term, "{answer:?}");
    let answer = cluster.ask(A, transfer_to(B));
    assert!(is_led_by(&answer, B), "{answer:?}");
}

/// Promises: P8, P9
/// R97
#[test]
fn a_master_whose_command_fails_once_it_has_stopped_compares_the_replicas() {
    let mut cluster = busy(NO_LAG);
    cluster.work_stubbornly(A);
    cluster.replica(A).is_failing = true;
    cluster.replica(B).is_stalled = true;
    cluster.run_for(SECOND / 10);
    cluster.leave(A);
    cluster.await_master(C);
}

/// Promises: P8
/// R99
#[test]
fn a_replica_that_samples_later_than_the_master_does_not_displace_it() {
    let settings =
        Settings { customs: FRESHEST, ..Settings::plain(Timing::LAN, Failback::After(SECOND)) };
    let mut cluster = TestCluster::cast(&[MemberRole::Voter; 3], settings, 1);
    cluster.await_master(B);
    cluster.replica_times(&[700, 10, 1_400].map(Duration::from_millis));
    cluster.assert_only_acting(B, SECOND * 60);
}

/// Promises: P8
/// F139
#[test]
fn every_node_reports_that_no_successor_is_within_the_limit() {
    for (customs, expected) in [(NO_LAG, LagLimit::MaxLag), (LIMITED, LagLimit::OnFailover)] {
        let mut cluster = with_stale_replica(customs);
        for node in [A, B, C] {
            let blockers = cluster.status(node).blockers;
            let [FailoverBlocker::DataBehind { limit, .. }] = blockers[..] else {
                panic!("{blockers:?}");
            };
            assert_eq!(limit, expected);
        }
        cluster.replica(B).is_stalled = false;
        cluster.await_that("it has caught up", |cluster| cluster.status(A).blockers.is_empty());
    }
}

/// Promises: P8
/// F139
#[test]
fn a_failover_to_unhealthy_nodes_only_is_reported() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.set_health(B, false);
    cluster.run_for(SECOND);
    assert_eq!(cluster.status(A).blockers, []);
    cluster.set_health(C, false);
    cluster.run_for(SECOND);
    assert_eq!(cluster.status(A).blockers, [FailoverBlocker::OnlyUnhealthy]);
}

/// Promises: P7
/// R98
#[test]
fn the_lost_master_is_never_barred_even_if_its_position_is_unknown() {
    let mut cluster = with_stale_replica(LIMITED);
    cluster.crash(A);
    cluster.run_for(SECOND * 10);
    assert_eq!(cluster.acting(), None);
    cluster.replica(A).is_failing = true;
    cluster.restart(A);
    cluster.await_master(A);
}

/// Promises: P7
#[test]
fn without_a_master_only_a_forced_transfer_elects_a_stale_replica() {
    for asked in [B, C] {
        let mut cluster = with_stale_replica(LIMITED);
        cluster.crash(A);
        cluster.run_for(SECOND * 5);
        let answer = cluster.ask(asked, transfer_to(B));
        let is_refused =
            matches!(answer, ClientReply::HandoverRefused(HandoverRefusal::DataBehind { .. }));
        assert!(is_refused, "{answer:?}");
        let answer = cluster.ask(asked, ClientRequest::ForceTransfer { to: configs::name(B) });
        assert!(is_led_by(&answer, B), "{answer:?}");
    }
}

/// Promises: P8
/// F140
#[test]
fn a_replica_that_was_down_learns_the_position_of_the_lost_master_from_the_witness() {
    let mut cluster = with_stale_replica(LIMITED);
    cluster.crash(B);
    cluster.replica(B).stored.0 = None;
    cluster.crash(A);
    cluster.restart(B);
    cluster.run_for(SECOND * 10);
    assert_eq!(cluster.acting(), None);
}

/// Promises: P8
/// R98
#[test]
fn the_position_of_a_busy_master_is_rarely_stored() {
    let mut cluster = busy(LIMITED);
    cluster.run_for(SECOND * 10);
    let before = [A, B, C].map(|node| cluster.replica(node).stored.1);
    cluster.run_for(SECOND * 1_000);
    assert_eq!(
        [A, B, C].map(|node| cluster.replica(node).stored.1),
        before.map(|writes| writes + 1)
    );
}

/// Promises: P8
/// R98
#[test]
fn a_new_epoch_is_stored_although_no_replica_lags() {
    const EPOCH: u64 = 1 << 44;
    let mut cluster = busy(LIMITED);
    cluster.run_for(SECOND * 10);
    // The second one falls into the pause after any write for a node that seemed to lag.
    for epoch in 1..=2 {
        cluster.database().offset += EPOCH;
        cluster.run_for(SECOND * 6);
        for node in [A, B, C] {
            assert_eq!(cluster.replica(node).stored.0.as_ref().unwrap().value / EPOCH, epoch);
        }
    }
}

/// `DATA_SEEDS=N` runs more than the default.
///
/// Promises: P7, P8
/// R96
#[test]
fn no_confirmed_write_is_lost_however_masters_end() {
    let seeds = env::var("DATA_SEEDS").map_or(25, |count| count.parse().unwrap());
    for seed in 1..=seeds {
        let mut draw = Draw::new(seed);
        let roles = vec![MemberRole::Voter; draw.pick(&[3, 3, 5])];
        let customs =
            Customs { policy: draw.pick(&[Policy::LowestId, Policy::Freshest]), ..NO_LAG };
        let failback = draw.pick(&[Failback::Never, Failback::After(SECOND * 2)]);
        let mut cluster = TestCluster::cast(
            &roles,
            Settings { customs, ..Settings::plain(Timing::LAN, failback) },
            seed,
        );
        cluster.world.add_database();
        cluster.database().chance = Some(draw.fork());
        println!("seed {seed}");
        for _ in 0..8 {
            cluster.await_that("there is a master", |cluster| cluster.acting().is_some());
            cluster.run_for(draw.between(SECOND, SECOND * 6));
            end_master(&mut cluster, &mut draw);
            cluster.run_for(draw.between(SECOND, SECOND * 5));
            cluster.heal();
            (0..roles.len()).for_each(|node| cluster.start(node));
        }
        assert!(cluster.database().confirmed > 0);
    }
}

fn end_master(cluster: &mut TestCluster, draw: &mut Draw) {
    let Some(master) = cluster.acting() else { return };
    let size = cluster.world.plan.size;
    let other = (master + 1 + draw.index(size - 1)) % size;
    match draw.index(7) {
        0 => cluster.world.lose_power(master),
        1 => cluster.isolate(master),
        2 => {
            cluster.cut(master, other);
            cluster.run_for(draw.between(SECOND / 10, SECOND * 3));
            cluster.isolate(master);
        }
        3 => {
            cluster.crash(master);
            cluster.restart(master);
        }
        4 => cluster.leave(master),
        5 => cluster.client_request(master, transfer_to(other)),
        _ => {
            (0..size).for_each(|node| cluster.world.lose_power(node));
            (0..size).filter(|node| *node != master).for_each(|node| cluster.start(node));
        }
    }
}
