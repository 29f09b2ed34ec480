//! Tests for which node becomes master after a start, a crash or a network partition.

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
        cluster.await_that("a master is active", |cluster| cluster.acting().is_some());
        assert_eq!(cluster.acting(), Some(A), "of {size}");
        assert_eq!(cluster.term(A).0, 1, "of {size}");
    }
}

/// Promises: P1, P7
/// F04
#[test]
fn cutting_the_link_between_the_master_and_one_follower_changes_nothing() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.cut(A, B);
    cluster.assert_only_acting(A, Duration::from_secs(20));

    assert_eq!(
        cluster.term(A),
        cluster.term(B),
        "the node that is cut off does not raise its term"
    );

    let reported = cluster.status(B).master.expect("b learns of the master through c");
    assert_eq!(reported.master_source, MasterSource::ToldBy(cluster.status(C).node));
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
fn an_isolated_follower_elects_no_master_and_keeps_its_term() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.isolate(C);
    let before = cluster.disk(C).term;

    cluster.run_for(Duration::from_mins(5));
    assert_eq!(cluster.disk(C).term, before);
    assert_eq!(cluster.status(C).master, None);

    cluster.heal();
    cluster.assert_only_acting(A, Duration::from_secs(5));
}

/// Promises: P1, P10
/// F11
#[test]
fn a_cluster_of_four_that_is_split_in_half_elects_no_master() {
    let mut cluster = TestCluster::led_by_a(4);
    for left in [A, B] {
        // Node 3 is `d`.
        for right in [C, 3] {
            cluster.cut(left, right);
        }
    }

    cluster.await_no_master();
    cluster.run_for(Duration::from_secs(10));
    assert_eq!(cluster.acting(), None);

    cluster.heal();
    cluster.await_that("a master is active", |cluster| cluster.acting().is_some());
}

/// Promises: P7
/// F01
#[test]
fn a_crashed_master_is_replaced_shortly_after_dead_after() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.crash(A);
    let died = cluster.now();
    cluster.await_master(B);

    // The voters cannot elect another node until their promises to the crashed master expire, which
    // takes `dead_after` plus 1% for clock drift. The three nodes then run for election one
    // `stagger` apart.
    let bound = Timing::LAN.dead_after() * 101 / 100 + Timing::LAN.stagger() * 3;
    assert!(cluster.now() - died < bound + Duration::from_millis(100));
}

/// R67: When only a bare majority is left, a candidate needs every remaining vote, so two
/// simultaneous candidates both lose. They must retry without waiting for replies from dead nodes.
/// Promises: P7
#[test]
fn a_split_vote_costs_only_milliseconds_even_if_other_voters_are_down() {
    let timing = Timing::LAN;
    // In the mask `standby`, bit `i` puts node `i` on standby. In the last case, all five nodes are
    // on standby.
    for (size, standby) in [(5, 0), (7, 0), (5, 0b1_1111)] {
        for seed in 1..25 {
            let mut settings = Settings::plain(timing, Failback::Never);
            settings.customs = Customs { policy: Policy::Seniority, standby, ..Customs::PLAIN };
            let mut cluster =
                TestCluster::with_roles(&vec![MemberRole::Voter; size], settings, seed);
            // A message takes 8 ms, which is about the time between the starts of two nodes'
            // candidacies. The candidacies therefore often overlap.
            cluster.set_delay(Duration::from_millis(8));

            for lost in 1..=size / 2 {
                cluster.await_that("a master is active", |cluster| cluster.acting().is_some());
                cluster.run_for(timing.dead_after() * 3);
                let master = cluster.acting().expect("the master is still active");

                cluster.crash(master);
                let died = cluster.now();
                cluster.await_that("another node is master", |cluster| {
                    cluster.acting().is_some_and(|node| node != master)
                });

                let took = cluster.now() - died;
                // A node on standby runs for election one `dead_after` later than it otherwise
                // would (R69).
                let standby_delay = if standby == 0 { Duration::ZERO } else { timing.dead_after() };
                let bound = timing.dead_after() * 3 / 2 + standby_delay;
                assert!(took < bound, "{size} voters, seed {seed}, {lost} lost: {took:?}");
            }
        }
    }
}

/// Returns two different initial cluster configurations for the same nodes. `voters` gives the
/// number of voters that each of them lists.
fn files(voters: [usize; 2]) -> [Document; 2] {
    let settings = Settings::plain(Timing::LAN, Failback::Never);
    [0, 1].map(|file| configs::document(voters[file], settings, file as u64))
}

/// Starts a cluster and runs it for three seconds. The nodes in `with_second_file` are initialized
/// from `files[1]`, and all others from `files[0]`.
fn founded(
    size: usize,
    files: &[Document; 2],
    with_second_file: &[usize],
    seed: u64,
) -> TestCluster {
    let mut cluster = TestCluster::with_seed(size, Failback::Never, seed);
    for node in 0..size {
        cluster.found_from(node, &files[usize::from(with_second_file.contains(&node))]);
    }
    cluster.run_for(Duration::from_secs(3));

    cluster
}

/// Promises: P1, P4, P7
#[test]
fn nodes_initialized_from_two_different_files_adopt_the_file_of_the_majority() {
    let files = files([5, 5]);
    for seed in 1..10 {
        for (with_second_file, winning_file) in
            [(&[B, C][..], 0), (&[A][..], 0), (&[A, B, C][..], 1)]
        {
            let cluster = founded(5, &files, with_second_file, seed);
            assert!(cluster.acting().is_some(), "seed {seed}: {with_second_file:?}");
            for node in 0..5 {
                let committed = cluster.disk(node).committed;
                assert_eq!(
                    committed.hash, files[winning_file].hash,
                    "seed {seed}: {with_second_file:?}, node {node}"
                );
                assert_eq!(committed.position.term, cluster.term(A));
            }
        }
    }
}

/// The nodes are initialized from two different files, and each group is a majority by its own
/// file: `a` and `b` are two of three voters, and `c`, `d` and `e` are three of five.
/// Promises: P1, P7
/// R15
#[test]
fn two_initial_files_with_different_voters_do_not_lead_to_two_masters() {
    let files = files([5, 3]);
    for seed in 1..40 {
        let cluster = founded(5, &files, &[A, B], seed);
        let master = cluster.acting().expect("a master is active");

        // Either of the two initial files can win, because `a` and `b` may hold an election before
        // `c` is up. Every node that is listed in the winning file must adopt that file.
        let winning_hash = cluster.disk(master).committed.hash;
        let listed_count = if winning_hash == files[0].hash { 5 } else { 3 };
        for node in 0..listed_count {
            assert_eq!(cluster.disk(node).committed.hash, winning_hash, "seed {seed}: node {node}");
        }
    }
}

/// Promises: P1
#[test]
fn if_no_initial_file_has_a_majority_no_node_leads_and_all_raise_an_alarm() {
    let settings = Settings::plain(Timing::LAN, Failback::Never);
    let conflicts = Arc::new(Mutex::new(BTreeSet::new()));
    let sink = Arc::clone(&conflicts);
    let listener = move |fact: &Fact<'_>| {
        if let Fact::Told { node, event: Event::Alarm(Alarm::PositionConflict { peer, .. }) } = fact
        {
            sink.lock().unwrap().insert((*node, configs::index(peer)));
        }
    };

    let mut cluster = TestCluster::with_listener(3, Failback::Never, 1, Box::new(listener));
    for node in [A, B, C] {
        cluster.found_from(node, &configs::document(3, settings, node as u64));
    }

    cluster.run_for(Duration::from_secs(10));
    assert_eq!(cluster.acting(), None);

    // No node has voted, so each can still be initialized again from a different file.
    assert!([A, B, C].iter().all(|node| cluster.disk(*node).vote.is_none()));

    let pairs = [(A, B), (A, C), (B, A), (B, C), (C, A), (C, B)];
    assert_eq!(*conflicts.lock().unwrap(), BTreeSet::from(pairs));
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
fn five_nodes_that_reach_only_their_neighbours_settle_on_one_master() {
    let mut cluster = TestCluster::of(5, Failback::Never);
    // Cut all links except those of the chain a-b-c-d-e.
    for one in 0..5 {
        for other in one + 2..5 {
            cluster.cut(one, other);
        }
    }

    cluster.await_that("a master is active", |cluster| cluster.acting().is_some());
    let master = cluster.acting().expect("a master is active");
    assert!((1..4).contains(&master), "a node at the end of the chain reaches no majority");
    cluster.assert_only_acting(master, Duration::from_secs(20));
}

/// Promises: P2
/// F18
#[test]
fn the_term_increases_with_every_restart_of_the_whole_cluster() {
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
        cluster.await_that("a master is active", |cluster| cluster.acting().is_some());
        let master = cluster.acting().expect("a master is active");
        assert!(cluster.term(master) > last);
        last = cluster.term(master);
    }
}

/// Promises: P7
#[test]
fn a_long_quiet_period_of_one_voter_does_not_delay_an_election_with_another() {
    let seconds = Duration::from_secs;
    let slow = Timing::new(seconds(2), seconds(60), seconds(1), 10_000, seconds(1));
    let mut cluster = TestCluster::timed(3, slow.expect("the timing is valid"));
    cluster.run_for(seconds(5));

    cluster.edit_timing(A, Timing::LAN);
    // After a restart, a node does not vote for as long as its longest promise may last. Under the
    // old timing, that was 60 s. Restart `b` after 57 s, just before its disk would forget that
    // length. `b` then cannot vote for another 60 s.
    cluster.run_for(seconds(57));
    cluster.isolate(C);
    cluster.crash(B);
    cluster.await_no_master();
    cluster.restart(B);
    cluster.run_for(seconds(2));

    let healed = cluster.now();
    cluster.heal();
    cluster.await_that("a master is active", |cluster| cluster.acting().is_some());
    assert!(cluster.now() - healed < Timing::LAN.dead_after() * 4, "{:?}", cluster.now() - healed);
}

#[test]
fn a_lost_master_is_reported_as_timed_out_even_after_a_vote_for_its_successor() {
    for follower in [B, C] {
        // The follower loses its link to the master `ms` milliseconds before the master crashes.
        for ms in [0, 100, 300, 900] {
            let mut cluster = TestCluster::led_by_a(3);
            cluster.run_for(Duration::from_secs(1));
            cluster.cut(A, follower);
            cluster.run_for(Duration::from_millis(ms));

            cluster.crash(A);
            cluster.await_that("the follower knows no master", |cluster| {
                cluster.status(follower).master.is_none()
            });

            assert_eq!(
                cluster.status(follower).reason,
                Some(ChangeReason::PromiseExpired),
                "after {ms} ms"
            );
        }
    }
}
