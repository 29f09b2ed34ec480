//! Tests the master's lease: what renews it, when it ends, and that two nodes never act at once.
//!
//! The lease rests on promises. By acknowledging a heartbeat, a voter promises not to vote for
//! another node for a certain time.

use core::time::Duration;

use super::test_cluster::{A, B, C, TestCluster};
use crate::membership::{Failback, MemberRole};
use crate::status::CurrentRole;
use crate::tests::sim::configs::Settings;
use crate::timing::Timing;

/// Promises: P1, P6
/// F34
#[test]
fn a_paused_master_is_stopped_by_its_hook_supervisor_before_another_node_acts() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.pause(A);
    cluster.await_no_master();
    cluster.await_master(B);

    cluster.resume(A);
    cluster.assert_only_acting(B, Duration::from_secs(5));
    assert_eq!(cluster.status(A).current_role, CurrentRole::Follower);
}

/// Promises: P1
/// F25
#[test]
fn a_restarted_voter_does_not_vote_until_its_old_promises_have_expired() {
    // `A` is cut off from `B`, so only `C` renews its lease. `C` then restarts, and forgets that it
    // has promised to support `A`. At that point, `B` asks `C` for its vote.
    let mut cluster = TestCluster::led_by_a(3);
    cluster.cut(A, B);
    cluster.run_for(Duration::from_secs(2));

    cluster.crash(C);
    cluster.restart(C);
    cluster.isolate(A);
    cluster.await_that("c is up", |cluster| cluster.status(C).quiet_left.is_some());

    let begun = cluster.now();
    cluster.await_master(B);
    assert!(cluster.now() - begun > Timing::LAN.dead_after() * 9 / 10);
}

/// Promises: P1, P7
#[test]
fn a_cluster_that_never_promised_anything_elects_without_waiting() {
    let mut cluster = TestCluster::of(3, Failback::Never);
    cluster.await_master(A);
    assert!(cluster.now() < Timing::LAN.dead_after(), "{:?}", cluster.now());
    assert_eq!(cluster.status(A).quiet_left, None);
}

/// Promises: P1
/// F40
#[test]
fn the_longest_promise_is_on_disk_before_it_is_given() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(Duration::from_secs(1));
    for follower in [B, C] {
        assert_eq!(cluster.disk(follower).promise_high_water, Timing::LAN.dead_after());
    }
    assert_eq!(
        cluster.disk(A).promise_high_water,
        Timing::LAN.dead_after(),
        "the master stores the length of the promise that it requests"
    );
}

/// Promises: P1, P7
/// F13
#[test]
fn a_restarted_single_voter_leads_again_once_its_last_lease_has_expired() {
    let mut cluster = TestCluster::led_by_a(1);
    let term = cluster.term(A);
    cluster.crash(A);
    cluster.await_no_master();

    let begun = cluster.now();
    cluster.restart(A);
    cluster.await_master(A);

    assert!(cluster.now() - begun < Timing::LAN.dead_after() * 3 / 2);
    assert!(cluster.term(A) > term);
}

/// Promises: P7
/// F06
#[test]
fn a_master_that_receives_nothing_stops_its_heartbeats_so_that_another_node_can_lead() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.cut_one_way(B, A);
    cluster.cut_one_way(C, A);
    cluster.await_master(B);
    cluster.run_for(Duration::from_secs(5));
    assert_eq!(cluster.acting(), Some(B));
}

/// Promises: P1
#[test]
fn the_status_of_a_master_shows_how_long_it_may_still_act() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(Duration::from_secs(1));

    let status = cluster.status(A);
    let left = status.lease_left.expect("a master holds a lease");
    let until = status.acting_until.expect("a master acts");
    assert!(left <= Timing::LAN.lease_length(Timing::LAN.dead_after()));
    assert!(until.held_since(status.at) < left);

    let (to, promised) = cluster.status(B).promise.expect("a follower has given a promise");
    assert_eq!(to, status.node);
    assert!(promised > left, "a promise outlasts the lease that rests on it");
}

/// Promises: P6, P7
/// F104
#[test]
fn a_master_whose_programs_ended_by_themselves_hands_over() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(Duration::from_secs(1));
    cluster.end_work(A);
    cluster.await_master(B);
    assert_eq!(cluster.status(A).current_role, CurrentRole::Follower);
}

/// F26
/// Promises: P1, P7
#[test]
fn a_voter_that_keeps_restarting_renews_the_lease_of_its_master_but_never_votes() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(Duration::from_secs(1));
    cluster.cut(A, B);

    // The lease of `A` depends on `C` alone, and survives the restarts of `C`.
    let beat = Timing::LAN.heartbeat();
    for _ in 0..20 {
        cluster.crash(C);
        cluster.restart(C);
        cluster.assert_only_acting(A, beat * 2);
    }

    // A node does not vote for a while after it starts (its quiet period). Crash the master, and
    // keep restarting `C` before its quiet period ends. `C` must never vote.
    cluster.crash(A);
    let vote = cluster.disk(C).vote;
    for _ in 0..20 {
        cluster.crash(C);
        cluster.restart(C);
        cluster.run_for(beat * 2);
        assert_eq!(cluster.disk(C).vote, vote, "c never outlasts its quiet period");
    }

    assert_eq!(cluster.acting(), None);
    cluster.await_master(B);
}

/// R22, R27: all clocks stay within the drift bound. The master has the slow clock in one run, and
/// the fast clock in the other.
/// Promises: P7
#[test]
fn a_master_keeps_its_lease_when_clocks_drift_at_the_allowed_limit() {
    for drift_ppm in [10_000_u32, 50_000] {
        let plain = Timing::DEFAULT;
        let beat = plain.heartbeat();
        let dead_after = plain.dead_after();
        let timing = Timing::new(beat, dead_after, plain.stop(), drift_ppm.into(), plain.stagger());

        // The master's clock and the voters' clocks drift in opposite directions.
        for edge in [i64::from(drift_ppm), -i64::from(drift_ppm)] {
            let mut cluster = TestCluster::timed(3, timing.expect("the timing is valid"));
            for (node, ppm) in [(A, -edge), (B, edge), (C, edge)] {
                cluster.run_clocks_off(node, ppm);
            }

            cluster.assert_only_acting(A, Duration::from_secs(200));
            let status = cluster.status(A);
            assert!(status.peers.iter().all(|peer| !peer.is_clock_deviant), "{drift_ppm}");
        }
    }
}

/// R27
/// Promises: P1
#[test]
fn a_voter_whose_clock_drifts_beyond_the_bound_does_not_count_for_the_lease() {
    let mut cluster = TestCluster::timed(3, Timing::DEFAULT);
    // The clock of `A` runs 1% slow and that of `B` 1.1% fast (the values are in ppm), so they
    // differ by 2.1%. That exceeds the 2% by which two clocks can differ if each stays within the
    // allowed drift of 1%.
    cluster.run_clocks_off(A, -10_000);
    cluster.run_clocks_off(B, 11_000);
    cluster.run_for(Duration::from_secs(100));

    // In the status of `A`, peer 0 is `B` and peer 1 is `C`.
    let is_deviant = |peer: usize| cluster.status(A).peers[peer].is_clock_deviant;
    assert_eq!([is_deviant(0), is_deviant(1)], [true, false]);
}

/// R25: the master `A` is cut off from `B`, the only other voter. `A` then promotes the observer
/// `C` to voter, but cannot commit that edit.
/// Promises: P1, P6
#[test]
fn a_new_voter_alone_cannot_renew_the_lease_before_its_promotion_is_committed() {
    const V: MemberRole = MemberRole::Voter;
    let settings = Settings::plain(Timing::LAN, Failback::Never);
    let mut cluster = TestCluster::led_by_a_with(None, &[V, V, MemberRole::Observer], settings);
    cluster.run_for(Duration::from_secs(3));
    cluster.cut(A, B);
    cluster.slow_disk(A, Duration::from_secs(2));

    let until_before_edit = cluster.status(A).acting_until;
    cluster.propose_roles(A, &[V; 3]);
    cluster.run_for(Timing::LAN.heartbeat() * 2);

    let status = cluster.status(A);
    assert!(status.accepted > status.committed, "the edit is accepted but not committed");
    let old_end = until_before_edit.expect("a acts");
    let new_end = status.acting_until.expect("a acts");
    assert!(
        new_end.held_since(old_end) <= Timing::LAN.heartbeat(),
        "the lease rests on b's last reply"
    );

    cluster.run_for(Timing::LAN.heartbeat() * 3);
    assert_eq!(cluster.acting(), None);
}

/// F96
/// Promises: P1, P6
#[test]
fn a_master_that_restarts_at_once_stays_quiet_while_its_old_programs_may_still_run() {
    for size in [1, 3] {
        let mut cluster = TestCluster::led_by_a(size);
        cluster.run_for(Duration::from_secs(1));
        let term = cluster.term(A);

        cluster.crash(A);
        cluster.restart(A);
        assert!(cluster.status(A).quiet_left.is_some(), "{size}: the old lease may still be valid");

        cluster.await_that("a node is master in a later term", |cluster| {
            (0..size).any(|node| {
                let status = cluster.status(node);
                status.current_role == CurrentRole::Master && status.term > term
            })
        });
    }
}
