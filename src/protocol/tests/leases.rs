//! The lease: what renews it, what ends it, and what it never does.

use core::time::Duration;

use super::test_cluster::{A, B, C, TestCluster};
use crate::membership::{Failback, MemberRole};
use crate::status::CurrentRole;
use crate::tests::sim::configs::Settings;
use crate::timing::Timing;

/// Promises: P1, P6
/// F34
#[test]
fn a_paused_master_is_stopped_by_its_guard_before_another_acts() {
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
fn a_restarted_voter_votes_for_nobody_until_its_old_promises_are_over() {
    // a renews with c alone; c restarts and forgets; b asks c for its vote.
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
    assert_eq!(cluster.disk(A).promise_high_water, Timing::LAN.dead_after(), "a asks for as long");
}

/// Promises: P1, P7
/// F13
#[test]
fn a_single_voter_leads_again_after_a_restart_once_its_last_lease_is_surely_over() {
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
fn a_master_that_hears_nobody_falls_silent_so_that_others_can_lead() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.cut_one_way(B, A);
    cluster.cut_one_way(C, A);
    cluster.await_master(B);
    cluster.run_for(Duration::from_secs(5));
    assert_eq!(cluster.acting(), Some(B));
}

/// Promises: P1
#[test]
fn the_status_of_a_master_says_how_long_it_may_still_act() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(Duration::from_secs(1));
    let status = cluster.status(A);
    let left = status.lease_left.expect("a master holds a lease");
    let until = status.acting_until.expect("a master acts");
    assert!(left <= Timing::LAN.lease_length(Timing::LAN.dead_after()));
    assert!(until.held_since(status.at) < left);
    let (to, promised) = cluster.status(B).promise.expect("a follower is promised");
    assert_eq!(to, status.node);
    assert!(promised > left, "a promise outlasts the lease it carries");
}

/// Promises: P6, P7
/// F104
#[test]
fn a_master_whose_work_ended_by_itself_hands_over() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(Duration::from_secs(1));
    cluster.end_work(A);
    cluster.await_master(B);
    assert_eq!(cluster.status(A).current_role, CurrentRole::Follower);
}

/// F26
/// Promises: P1, P7
#[test]
fn a_voter_that_restarts_again_and_again_carries_its_master_and_votes_for_nobody() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(Duration::from_secs(1));
    cluster.cut(A, B);
    let beat = Timing::LAN.heartbeat();
    for _ in 0..20 {
        cluster.crash(C);
        cluster.restart(C);
        cluster.assert_only_acting(A, beat * 2);
    }
    cluster.crash(A);
    let vote = cluster.disk(C).vote;
    for _ in 0..20 {
        cluster.crash(C);
        cluster.restart(C);
        cluster.run_for(beat * 2);
        assert_eq!(cluster.disk(C).vote, vote, "it was never up for long enough to be free");
    }
    assert_eq!(cluster.acting(), None);
    cluster.await_master(B);
}

/// R22, R27: every clock keeps within the bound, and the master's is the slow one, or the fast one.
/// Promises: P7
#[test]
fn clocks_at_the_edges_of_their_bound_cost_nobody_the_mastership() {
    for drift_ppm in [10_000_u32, 50_000] {
        let plain = Timing::DEFAULT;
        let [beat, dead_after] = [plain.heartbeat(), plain.dead_after()];
        let timing = Timing::new(beat, dead_after, plain.stop(), drift_ppm.into(), plain.stagger());
        for edge in [i64::from(drift_ppm), -i64::from(drift_ppm)] {
            let mut cluster = TestCluster::timed(3, timing.expect("fits"));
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
fn a_clock_beyond_the_bound_carries_no_lease() {
    let mut cluster = TestCluster::timed(3, Timing::DEFAULT);
    cluster.run_clocks_off(A, -10_000);
    cluster.run_clocks_off(B, 11_000);
    cluster.run_for(Duration::from_secs(100));
    let is_off = |peer: usize| cluster.status(A).peers[peer].is_clock_deviant;
    assert_eq!([is_off(0), is_off(1)], [true, false]);
}

/// R25: b falls silent, and a makes c a voter that it cannot commit.
/// Promises: P1, P6
#[test]
fn a_new_voter_carries_no_lease_before_its_document_is_committed() {
    const V: MemberRole = MemberRole::Voter;
    let settings = Settings::plain(Timing::LAN, Failback::Never);
    let mut cluster = TestCluster::lacking(None, &[V, V, MemberRole::Observer], settings);
    cluster.run_for(Duration::from_secs(3));
    cluster.cut(A, B);
    cluster.slow_disk(A, Duration::from_secs(2));
    let until = cluster.status(A).acting_until;
    cluster.propose_roles(A, &[V; 3]);
    cluster.run_for(Timing::LAN.heartbeat() * 2);
    let status = cluster.status(A);
    assert!(status.accepted > status.committed, "the edit was taken");
    let [before, now] = [until, status.acting_until].map(|until| until.expect("a acts"));
    assert!(now.held_since(before) <= Timing::LAN.heartbeat(), "b's last answer carries it");
    cluster.run_for(Timing::LAN.heartbeat() * 3);
    assert_eq!(cluster.acting(), None);
}

/// F96
/// Promises: P1, P6
#[test]
fn a_master_that_is_back_at_once_is_quiet_while_what_it_ran_may_live() {
    for size in [1, 3] {
        let mut cluster = TestCluster::led_by_a(size);
        cluster.run_for(Duration::from_secs(1));
        let term = cluster.term(A);
        cluster.crash(A);
        cluster.restart(A);
        assert!(cluster.status(A).quiet_left.is_some(), "{size}: its lease may run");
        cluster.await_that("somebody leads again", |cluster| {
            (0..size).any(|node| {
                let status = cluster.status(node);
                status.current_role == CurrentRole::Master && status.term > term
            })
        });
    }
}
