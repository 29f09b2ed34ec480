//! Which node becomes master, and which do not.

use core::time::Duration;
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};

use super::test_cluster::{A, B, C, TestCluster};
use crate::durable::Document;
use crate::effects::{Alarm, ChangeReason, Event};
use crate::membership::{Failback, MemberRole, Policy};
use crate::status::{CurrentRole, MasterSource};
use crate::tests::sim::configs::{self, Customs, Settings};
use crate::tests::sim::history::Fact;
use crate::timing::Timing;

/// Promises: P7, P8
/// R67
#[test]
fn nodes_started_together_elect_the_preferred_one() {
    for size in [1, 2, 3, 5, 9] {
        let mut cluster = TestCluster::of(size, Failback::Never);
        cluster.await_that("somebody acts", |cluster| cluster.acting().is_some());
        assert_eq!(cluster.acting(), Some(A), "of {size}");
        assert_eq!(cluster.term(A).0, 1, "of {size}");
    }
}

/// Promises: P1, P7
/// F04
#[test]
fn a_cut_between_the_two_lowest_of_three_changes_nothing() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.cut(A, B);
    cluster.assert_only_acting(A, Duration::from_secs(20));
    assert_eq!(
        cluster.term(A),
        cluster.term(B),
        "the node that is cut off does not raise its term"
    );
    let told = cluster.status(B).master.expect("c tells b of the master");
    assert_eq!(told.master_source, MasterSource::ToldBy(cluster.status(C).node));
}

/// Promises: P1, P7
/// F05, F21
#[test]
fn a_one_way_cut_in_either_direction_changes_nothing() {
    for (from, to) in [(A, B), (B, A), (A, C), (C, A)] {
        let mut cluster = TestCluster::led_by_a(3);
        cluster.cut_one_way(from, to);
        cluster.assert_only_acting(A, Duration::from_secs(20));
    }
}

/// Promises: P1, P6, P7
/// F03
#[test]
fn an_isolated_master_stops_before_the_next_one_begins() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.isolate(A);
    cluster.await_no_master();
    let stopped = cluster.now();
    cluster.await_master(B);
    assert!(cluster.now() > stopped);
    cluster.heal();
    cluster.assert_only_acting(B, Duration::from_secs(10));
    assert_eq!(cluster.status(A).current_role, CurrentRole::Follower);
}

/// Promises: P10
/// R7, F19
#[test]
fn a_minority_elects_nobody_and_keeps_its_term() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.isolate(C);
    let before = cluster.disk(C).term;
    cluster.run_for(Duration::from_secs(300));
    assert_eq!(cluster.disk(C).term, before);
    assert_eq!(cluster.status(C).master, None);
    cluster.heal();
    cluster.assert_only_acting(A, Duration::from_secs(5));
}

/// Promises: P1, P10
/// F11
#[test]
fn two_halves_of_four_elect_nobody() {
    let mut cluster = TestCluster::led_by_a(4);
    for left in [A, B] {
        for right in [C, 3] {
            cluster.cut(left, right);
        }
    }
    cluster.await_no_master();
    cluster.run_for(Duration::from_secs(10));
    assert_eq!(cluster.acting(), None);
    cluster.heal();
    cluster.await_that("somebody acts", |cluster| cluster.acting().is_some());
}

/// Promises: P7
/// F01
#[test]
fn the_others_elect_when_the_master_dies_within_a_promise_and_little_more() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.crash(A);
    let died = cluster.now();
    cluster.await_master(B);
    let bound = Timing::LAN.dead_after() * 101 / 100 + Timing::LAN.stagger() * 3;
    assert!(cluster.now() - died < bound + Duration::from_millis(100));
}

/// R67: with so many gone each voter that is left has to say yes, so two that stand together both
/// lose; and nobody waits for the answers of the dead.
/// Promises: P7
#[test]
fn two_candidates_that_meet_cost_milliseconds_though_others_are_lost_for_good() {
    let timing = Timing::LAN;
    for (size, standby) in [(5, 0), (7, 0), (5, 0b1_1111)] {
        for seed in 1..25 {
            let mut settings = Settings::plain(timing, Failback::Never);
            settings.customs = Customs { policy: Policy::Seniority, standby, ..Customs::PLAIN };
            let mut cluster = TestCluster::cast(&vec![MemberRole::Voter; size], settings, seed);
            // About as long as one candidate waits for the next: they meet often.
            cluster.set_delay(Duration::from_millis(8));
            for lost in 1..=size / 2 {
                cluster.await_that("somebody acts", |cluster| cluster.acting().is_some());
                cluster.run_for(timing.dead_after() * 3);
                let master = cluster.acting().expect("it still does");
                cluster.crash(master);
                let died = cluster.now();
                cluster.await_that("another acts", |cluster| {
                    cluster.acting().is_some_and(|node| node != master)
                });
                let took = cluster.now() - died;
                let last_resort = if standby == 0 { Duration::ZERO } else { timing.dead_after() };
                let bound = timing.dead_after() * 3 / 2 + last_resort;
                assert!(took < bound, "{size} voters, seed {seed}, {lost} lost: {took:?}");
            }
        }
    }
}

/// The documents that people made for the same nodes: each names these voters.
fn files(voters: [usize; 2]) -> [Document; 2] {
    let settings = Settings::plain(Timing::LAN, Failback::Never);
    [0, 1].map(|file| configs::document(voters[file], settings, file as u64))
}

/// Who acts after some seconds where the nodes in `odd` were founded from the second file.
fn founded(size: usize, files: &[Document; 2], odd: &[usize], seed: u64) -> TestCluster {
    let mut cluster = TestCluster::by_chance(size, Failback::Never, seed);
    for node in 0..size {
        cluster.found_from(node, &files[usize::from(odd.contains(&node))]);
    }
    cluster.run_for(Duration::from_secs(3));
    cluster
}

/// Promises: P1, P4, P7
#[test]
fn nodes_founded_from_two_files_take_that_of_the_majority() {
    let files = files([5, 5]);
    for seed in 1..10 {
        for (odd, wins) in [(&[B, C][..], 0), (&[A][..], 0), (&[A, B, C][..], 1)] {
            let cluster = founded(5, &files, odd, seed);
            assert!(cluster.acting().is_some(), "seed {seed}: {odd:?}");
            for node in 0..5 {
                let committed = cluster.disk(node).committed;
                assert_eq!(committed.hash, files[wins].hash, "seed {seed}: {odd:?}, node {node}");
                assert_eq!(committed.position.term, cluster.term(A));
            }
        }
    }
}

/// a and b are a majority by their file, which does not name d and e, and the others by theirs.
/// Promises: P1, P7
/// R15
#[test]
fn two_files_that_name_other_voters_make_no_two_masters() {
    let files = files([5, 3]);
    for seed in 1..40 {
        let cluster = founded(5, &files, &[A, B], seed);
        let master = cluster.acting().expect("somebody acts");
        // a and b may have won before c was there; then the file that names them is everybody's
        // whom it names.
        let wins = cluster.disk(master).committed.hash;
        let named = if wins == files[0].hash { 5 } else { 3 };
        for node in 0..named {
            assert_eq!(cluster.disk(node).committed.hash, wins, "seed {seed}: node {node}");
        }
    }
}

/// Promises: P1
#[test]
fn where_no_file_has_a_majority_nobody_leads_and_all_say_so() {
    let settings = Settings::plain(Timing::LAN, Failback::Never);
    let told = Arc::new(Mutex::new(BTreeSet::new()));
    let seen = Arc::clone(&told);
    let listener = move |fact: &Fact<'_>| {
        if let Fact::Told { node, event: Event::Alarm(Alarm::PositionConflict { peer, .. }) } = fact
        {
            seen.lock().unwrap().insert((*node, configs::index(peer)));
        }
    };
    let mut cluster = TestCluster::overheard(3, Failback::Never, 1, Box::new(listener));
    for node in [A, B, C] {
        cluster.found_from(node, &configs::document(3, settings, node as u64));
    }
    cluster.run_for(Duration::from_secs(10));
    assert_eq!(cluster.acting(), None);
    // So any of them may be founded from another file.
    assert!([A, B, C].iter().all(|node| cluster.disk(*node).vote.is_none()));
    let pairs = [(A, B), (A, C), (B, A), (B, C), (C, A), (C, B)];
    assert_eq!(*told.lock().unwrap(), BTreeSet::from(pairs));
}

/// Promises: P7
#[test]
fn restarts_of_followers_change_nothing() {
    let mut cluster = TestCluster::led_by_a(3);
    let term = cluster.term(A);
    for follower in [B, C] {
        cluster.crash(follower);
        cluster.restart(follower);
        cluster.assert_only_acting(A, Duration::from_secs(5));
    }
    assert_eq!(cluster.term(A), term);
}

/// Promises: P7
/// F09
#[test]
fn a_chain_of_five_settles_on_one_master() {
    let mut cluster = TestCluster::of(5, Failback::Never);
    for one in 0..5 {
        for other in one + 2..5 {
            cluster.cut(one, other);
        }
    }
    cluster.await_that("somebody acts", |cluster| cluster.acting().is_some());
    let master = cluster.acting().expect("somebody acts");
    assert!((1..4).contains(&master), "an end of the chain hears no majority");
    cluster.assert_only_acting(master, Duration::from_secs(20));
}

/// Promises: P2
/// F18
#[test]
fn every_new_master_has_a_higher_term_over_restarts_of_everybody() {
    let mut cluster = TestCluster::led_by_a(3);
    let mut last = cluster.term(A);
    for _ in 0..4 {
        for node in [A, B, C] {
            cluster.crash(node);
        }
        for node in [A, B, C] {
            cluster.restart(node);
        }
        cluster.await_no_master();
        cluster.await_that("somebody acts", |cluster| cluster.acting().is_some());
        let master = cluster.acting().expect("somebody acts");
        assert!(cluster.term(master) > last);
        last = cluster.term(master);
    }
}

/// Promises: P7
#[test]
fn a_voter_that_comes_back_free_is_asked_although_another_is_quiet_for_long() {
    let seconds = Duration::from_secs;
    let slow = Timing::new(seconds(2), seconds(60), seconds(1), 10_000, seconds(1));
    let mut cluster = TestCluster::timed(3, slow.expect("fits"));
    cluster.run_for(seconds(5));
    cluster.edit_timing(A, Timing::LAN);
    // The leases of the long promises are nearly over, and b remembers them still.
    cluster.run_for(seconds(57));
    cluster.isolate(C);
    cluster.crash(B);
    cluster.await_no_master();
    cluster.restart(B);
    cluster.run_for(seconds(2));
    let healed = cluster.now();
    cluster.heal();
    cluster.await_that("somebody acts", |cluster| cluster.acting().is_some());
    assert!(cluster.now() - healed < Timing::LAN.dead_after() * 4, "{:?}", cluster.now() - healed);
}

#[test]
fn a_master_that_fell_silent_is_reported_so_even_after_a_vote_for_the_next() {
    for (follower, ms) in
        [B, C].into_iter().flat_map(|node| [0, 100, 300, 900].map(|ms| (node, ms)))
    {
        let mut cluster = TestCluster::led_by_a(3);
        cluster.run_for(Duration::from_secs(1));
        cluster.cut(A, follower);
        cluster.run_for(Duration::from_millis(ms));
        cluster.crash(A);
        cluster
            .await_that("it knows no master", |cluster| cluster.status(follower).master.is_none());
        assert_eq!(
            cluster.status(follower).reason,
            Some(ChangeReason::PromiseExpired),
            "after {ms} ms"
        );
    }
}
