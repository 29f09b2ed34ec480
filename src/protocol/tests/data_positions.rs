//! Tests for elections and handovers while the master continuously writes to a replicated database.
//! The simulator checks that every new master has all confirmed writes.

use core::time::Duration;
use std::env;
use std::sync::{Arc, Mutex};

use super::test_cluster::{A, B, C, TestCluster};
use crate::effects::{ClientReply, ClientRequest, ComparedPosition, Event, Fitness};
use crate::fitness::Unfitness;
use crate::membership::{Failback, MemberRole, Policy};
use crate::message::HandoverRefusal;
use crate::status::{FailoverBlocker, LagLimit};
use crate::tests::fitness::with_last_write;
use crate::tests::sim::configs::{self, Customs, Settings};
use crate::tests::sim::history::Fact;
use crate::tests::sim::random::Draw;
use crate::timing::Timing;

const SECOND: Duration = Duration::from_secs(1);
/// Election settings under which a voter refuses any candidate with older data than its own.
const NO_LAG: Customs = Customs { max_lag: Some(0), ..Customs::PLAIN };
/// Election settings that prefer the node with the newest data.
const FRESHEST: Customs = Customs { policy: Policy::Freshest, ..Customs::PLAIN };
/// Like `NO_LAG`, but in a failover a candidate's data position must also be within 100 of the last
/// master's.
const LIMITED: Customs = Customs { max_lag_on_failover: Some(100), ..NO_LAG };

/// Returns a three-node cluster with the election settings `customs`, whose master `a` writes
/// continuously.
fn busy(customs: Customs) -> TestCluster {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(SECOND);
    cluster.run_database(customs);
    cluster
}

/// Returns a cluster with the primary `a`, a replica `b` that has been stalled for 15 s, and a
/// witness `c`.
fn with_stale_replica(customs: Customs) -> TestCluster {
    let roles = [MemberRole::Voter, MemberRole::Voter, MemberRole::Witness];
    let mut cluster =
        TestCluster::led_by_a_with(None, &roles, Settings::plain(Timing::LAN, Failback::Never));

    cluster.run_for(SECOND);
    cluster.run_database(customs);
    cluster.accept_loss();

    cluster.replica(B).is_stalled = true;
    cluster.run_for(SECOND * 15);
    cluster
}

/// Returns a shared list that collects the data positions from all future `Event::Compared` events.
fn comparisons(cluster: &mut TestCluster) -> Arc<Mutex<Vec<ComparedPosition>>> {
    let collected = Arc::new(Mutex::new(Vec::new()));
    let sink = Arc::clone(&collected);
    cluster.world.listener = Some(Box::new(move |fact| {
        if let Fact::Told { event: Event::Compared { positions, .. }, .. } = fact {
            sink.lock().unwrap().extend(positions.iter().cloned());
        }
    }));
    collected
}

fn transfer_to(node: usize) -> ClientRequest {
    ClientRequest::Transfer { to: Some(configs::name(node)) }
}

/// Returns whether `answer` reports a successful handover to `node`.
fn is_handover_to(answer: &ClientReply, node: usize) -> bool {
    matches!(answer, ClientReply::HandedOver { to, .. } if *to == configs::name(node))
}

/// Returns how many times `node` has written the master's data position to disk.
fn position_writes(cluster: &mut TestCluster, node: usize) -> u32 {
    let (_, writes) = cluster.replica(node).stored;
    writes
}

/// Promises: P8
/// F137
#[test]
fn the_replica_with_the_newest_data_wins_although_its_position_command_is_slow() {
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
fn the_last_known_position_is_used_if_the_position_command_hangs_or_fails() {
    // In the first case, the `position` command hangs for 100 s. In the second, it fails after 10
    // ms.
    for (sample_time, is_failing) in [(SECOND * 100, false), (SECOND / 100, true)] {
        let mut cluster = busy(NO_LAG);
        cluster.replica(B).is_stalled = true;
        cluster.run_for(SECOND * 5);
        let compared = comparisons(&mut cluster);

        cluster.replica(C).sample_time = sample_time;
        cluster.replica(C).is_failing = is_failing;
        let last = cluster.status(C).fitness.freshness();

        let lost_at = cluster.now();
        cluster.crash(A);
        cluster.await_master(C);

        assert!(cluster.now() < lost_at + SECOND * 3, "{:?}", cluster.now() - lost_at);
        let own = ComparedPosition { node: configs::name(C), value: last, is_current: false };
        assert_eq!(compared.lock().unwrap().last(), Some(&own));
    }
}

/// R306
#[test]
fn a_failed_sample_of_a_former_master_does_not_turn_its_own_traffic_into_a_write() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(SECOND);
    let running = cluster.world.machines[A].node.as_mut().unwrap();
    Arc::make_mut(running).set_position_command(true);
    let own = with_last_write(900, 850);
    cluster.report_fitness(A, own);
    cluster.run_for(SECOND);

    for node in [A, B] {
        cluster.isolate(node);
    }
    cluster.report_fitness(A, with_last_write(914, 850));
    cluster.await_no_master();
    cluster.report_fitness(A, Fitness::unfit(Unfitness::Broken));
    cluster.set_freshness(B, 850);
    cluster.heal();
    cluster.await_master(B);
    assert_eq!(cluster.status(B).loss, None);
}

/// R307
#[test]
fn a_newer_copy_on_standby_wins_without_delay_and_an_unhealthy_one_does_not_win() {
    for (standby, successor) in [(1 << C, C), (0, B)] {
        let mut cluster = busy(Customs { standby, ..Customs::PLAIN });
        cluster.accept_loss();
        cluster.replica(C).is_unhealthy = standby == 0;
        cluster.replica(B).is_stalled = true;
        cluster.run_for(SECOND * 6);

        let lost_at = cluster.now();
        cluster.crash(A);
        cluster.await_that("there is a successor", |it| it.acting().is_some_and(|it| it != A));
        assert_eq!(cluster.acting(), Some(successor));
        assert!(cluster.now() < lost_at + Timing::LAN.dead_after() * 2);
    }
}

/// Promises: P9
/// R97
#[test]
fn a_transfer_under_load_is_accepted_only_for_a_replica_that_keeps_up() {
    let mut cluster = busy(Customs::PLAIN);
    cluster.replica(C).is_stalled = true;
    cluster.run_for(SECOND / 10);

    let term = cluster.term(A);
    let answer = cluster.ask(A, transfer_to(C));
    let is_refused =
        matches!(answer, ClientReply::HandoverRefused(HandoverRefusal::DataBehind { .. }));
    assert!(is_refused && cluster.term(A) == term, "{answer:?}");

    let answer = cluster.ask(A, transfer_to(B));
    assert!(is_handover_to(&answer, B), "{answer:?}");
}

/// Promises: P8, P9
/// R97
#[test]
fn a_leaving_master_with_a_failing_position_command_picks_the_newest_replica() {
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
    let mut cluster = TestCluster::with_roles(&[MemberRole::Voter; 3], settings, 1);
    cluster.await_master(B);

    // The `position` command takes a different time on each node: 700 ms on `A`, 10 ms on the
    // master `B`, and 1,400 ms on `C`.
    cluster.replica_times(&[700, 10, 1_400].map(Duration::from_millis));
    cluster.assert_only_acting(B, SECOND * 60);
}

/// Promises: P8
/// F139
#[test]
fn every_node_reports_that_no_successor_is_within_the_lag_limit() {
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
        cluster.await_that("the replica has caught up", |cluster| {
            cluster.status(A).blockers.is_empty()
        });
    }
}

/// Promises: P8
/// F139
#[test]
fn the_status_reports_when_all_possible_successors_are_unhealthy() {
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
fn the_last_master_can_be_reelected_even_if_its_position_is_unknown() {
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
    for contacted in [B, C] {
        let mut cluster = with_stale_replica(LIMITED);
        cluster.crash(A);
        cluster.run_for(SECOND * 5);

        let answer = cluster.ask(contacted, transfer_to(B));
        let is_refused =
            matches!(answer, ClientReply::HandoverRefused(HandoverRefusal::DataBehind { .. }));
        assert!(is_refused, "{answer:?}");

        let answer = cluster.ask(contacted, ClientRequest::ForceTransfer { to: configs::name(B) });
        assert!(is_handover_to(&answer, B), "{answer:?}");
    }
}

/// Promises: P8
/// F140
#[test]
fn a_restarted_replica_learns_the_position_of_the_lost_master_from_the_witness() {
    let mut cluster = with_stale_replica(LIMITED);
    cluster.crash(B);
    // Erase the master's position from the disk of `b`, so that only the witness knows it.
    let (stored_position, _writes) = &mut cluster.replica(B).stored;
    *stored_position = None;

    cluster.crash(A);
    cluster.restart(B);
    cluster.run_for(SECOND * 10);

    assert_eq!(cluster.acting(), None);
}

/// Promises: P8
/// R98
#[test]
fn a_replica_that_has_caught_up_and_fallen_behind_again_is_barred_after_a_restart_of_all() {
    for is_seen in [true, false] {
        let mut cluster = with_stale_replica(LIMITED);
        if !is_seen {
            cluster.crash(B);
        }
        for is_stalled in [false, true] {
            cluster.replica(B).is_stalled = is_stalled;
            cluster.run_for(SECOND * 15);
        }

        for node in [A, B, C] {
            cluster.crash(node);
        }
        for node in [B, C] {
            cluster.restart(node);
        }
        cluster.run_for(SECOND * 10);
        assert_eq!(cluster.acting(), None, "seen: {is_seen}");
    }
}

/// Promises: P8
/// R98
#[test]
fn the_position_of_a_busy_master_is_rarely_written_to_disk() {
    let mut cluster = busy(LIMITED);
    cluster.run_for(SECOND * 10);
    let write_counts = [A, B, C].map(|node| position_writes(&mut cluster, node));

    // Each node writes the master's position to disk every 900 s, so it does so exactly once in the
    // next 1,000 s.
    cluster.run_for(SECOND * 1_000);
    assert_eq!(
        [A, B, C].map(|node| position_writes(&mut cluster, node)),
        write_counts.map(|writes| writes + 1)
    );
}

/// Promises: P8
/// R98
#[test]
fn a_new_epoch_is_stored_although_no_replica_lags() {
    // Promoting a database starts a new epoch, which is kept in the high bits of the data position.
    // The position then jumps by far more than through normal writes.
    const EPOCH: u64 = 1 << 44;
    let mut cluster = busy(LIMITED);
    cluster.run_for(SECOND * 10);

    // Raise the epoch, and check that all nodes write it to disk. The first write could have
    // another cause: the jump makes replicas seem to lag, and lag triggers a write too. Such writes
    // are rate-limited, so repeat the test. The second write can only be due to the epoch.
    for epoch in 1..=2 {
        cluster.database().offset += EPOCH;
        cluster.run_for(SECOND * 6);
        for node in [A, B, C] {
            let (stored_position, _writes) = &cluster.replica(node).stored;
            assert_eq!(stored_position.as_ref().unwrap().value / EPOCH, epoch);
        }
    }
}

/// Set `DATA_SEEDS=N` to run N random seeds instead of 25.
///
/// Promises: P7, P8
/// R96
#[test]
fn no_confirmed_write_is_lost_in_random_failovers_and_handovers() {
    let seeds = env::var("DATA_SEEDS").map_or(25, |count| count.parse().unwrap());
    for seed in 1..=seeds {
        let mut draw = Draw::new(seed);
        let roles = vec![MemberRole::Voter; draw.pick(&[3, 3, 5])];
        let customs =
            Customs { policy: draw.pick(&[Policy::LowestId, Policy::Freshest]), ..NO_LAG };
        lose_no_confirmed_write(seed, &roles, customs, draw.clone());
        lose_no_confirmed_write(seed, &roles, Customs::PLAIN, draw);
    }
}

fn lose_no_confirmed_write(seed: u64, roles: &[MemberRole], customs: Customs, mut draw: Draw) {
    let failback = draw.pick(&[Failback::Never, Failback::After(SECOND * 2)]);
    let mut cluster = TestCluster::with_roles(
        roles,
        Settings { customs, ..Settings::plain(Timing::LAN, failback) },
        seed,
    );

    cluster.world.add_database();
    cluster.database().chance = Some(draw.fork());
    println!("seed {seed}, {customs:?}");

    for _ in 0..8 {
        cluster.await_that("there is a master", |cluster| cluster.acting().is_some());
        cluster.run_for(draw.between(SECOND, SECOND * 6));
        end_master(&mut cluster, &mut draw);
        cluster.run_for(draw.between(SECOND, SECOND * 5));
        cluster.heal();
        for node in 0..roles.len() {
            cluster.start(node);
        }
    }

    assert!(cluster.database().confirmed > 0);
}

/// Ends the current mastership in a randomly chosen way.
fn end_master(cluster: &mut TestCluster, draw: &mut Draw) {
    let Some(master) = cluster.acting() else { return };
    let size = cluster.world.plan.size;
    // Pick a random node other than the master.
    let other = (master + 1 + draw.index(size - 1)) % size;

    match draw.index(7) {
        0 => cluster.world.lose_power(master),
        1 => cluster.isolate(master),
        // The master loses one link first, and the others later.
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
        // All nodes lose power, and the master stays down.
        _ => {
            for node in 0..size {
                cluster.world.lose_power(node);
            }
            for node in (0..size).filter(|node| *node != master) {
                cluster.start(node);
            }
        }
    }
}
