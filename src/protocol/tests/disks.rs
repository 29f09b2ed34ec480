//! Tests for what must be on disk before a message is sent, and for the effects of a slow, full or
//! failed disk.

use std::assert_matches;

use core::time::Duration;

use super::test_cluster::{A, B, C, TestCluster};
use crate::effects::{ClientReply, EditOutcome};
use crate::membership::{Failback, MemberRole};
use crate::message::{Envelope, Fetch, Message};
use crate::state::disk_state::DiskState;
use crate::tests::sim::configs::{self, Settings};
use crate::timing::Timing;
use crate::types::{Moment, Position, Term};

/// Promises: P5
#[test]
fn an_election_takes_at_least_three_consecutive_disk_writes() {
    let latency = Duration::from_millis(150);
    let mut cluster = TestCluster::of(3, Failback::Never);
    for node in [A, B, C] {
        cluster.slow_disk(node, latency);
    }

    cluster.await_that("a master is active", |cluster| cluster.acting().is_some());
    assert!(
        cluster.now() > latency * 3,
        "two votes and the document must be written in sequence: {:?}",
        cluster.now()
    );
}

/// Promises: P5, P3
/// F47
#[test]
fn a_vote_is_not_sent_before_it_is_on_disk() {
    let mut cluster = TestCluster::of(2, Failback::Never);
    cluster.slow_disk(B, Duration::from_secs(20));

    cluster.run_for(Duration::from_secs(5));
    assert_eq!(cluster.acting(), None, "one of the two voters cannot write its vote");
    assert_eq!(cluster.disk(B).vote, None);
}

/// Promises: P11
#[test]
fn a_follower_whose_disk_fails_does_not_disturb_the_master() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(Duration::from_secs(1));

    cluster.break_disk(B);
    cluster.crash(C);
    cluster.restart(C);
    // The edit makes `b` write to its disk, and so notice the failure.
    cluster.edit(A, Failback::After(Duration::from_secs(9)));

    cluster.await_that("b detects the disk failure", |cluster| cluster.status(B).is_storage_failed);
    cluster.assert_only_acting(A, Duration::from_secs(10));
}

/// Promises: P11, P7
/// F48
#[test]
fn a_master_whose_disk_fails_hands_over() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(Duration::from_secs(1));

    cluster.break_disk(A);
    // The edit makes `a` write to its disk, and so notice the failure.
    cluster.edit(A, Failback::After(Duration::from_secs(9)));

    cluster.await_master(B);
    assert!(cluster.status(A).is_storage_failed);
    cluster.assert_only_acting(B, Duration::from_secs(10));
}

/// Promises: P11
#[test]
fn a_node_whose_disk_failed_recovers_after_a_restart_with_a_working_disk() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(Duration::from_secs(1));
    cluster.break_disk(B);
    cluster.edit(A, Failback::After(Duration::from_secs(9)));
    cluster.await_that("b detects the disk failure", |cluster| cluster.status(B).is_storage_failed);

    cluster.crash(B);
    cluster.mend_disk(B);
    cluster.restart(B);

    cluster.await_that("b has recovered and caught up", |cluster| {
        let status = cluster.status(B);
        !status.is_storage_failed && status.accepted == cluster.status(A).accepted
    });
}

/// Promises: P11
#[test]
fn a_follower_with_a_full_disk_renews_the_lease_but_postpones_votes_and_edits() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(Duration::from_secs(1));
    let before = cluster.disk(B);

    cluster.fill_disk(B);
    cluster.edit(A, Failback::After(Duration::from_secs(9)));
    // `peers[0]` in the status of `a` is node `b`.
    cluster.await_that("b reports that it cannot vote", |cluster| {
        cluster.status(A).peers[0].is_vote_ready == Some(false)
    });

    // With `c` down, the master's lease depends on `b`. The master stays active, so `b` must be
    // renewing the lease despite its full disk.
    cluster.crash(C);
    cluster.assert_only_acting(A, Duration::from_secs(10));
    assert_eq!(cluster.status(A).peers[0].position, Some(before.accepted.position));
    assert!(cluster.disk(B) == before && !cluster.status(B).is_storage_failed);

    cluster.mend_disk(B);
    cluster.await_that("b has the document and votes again", |cluster| {
        let b = &cluster.status(A).peers[0];
        b.position == Some(cluster.status(A).accepted) && b.is_vote_ready == Some(true)
    });
}

/// Promises: P11, P7
#[test]
fn followers_with_full_disks_keep_renewing_the_lease_after_the_timing_is_shortened() {
    let mut cluster = TestCluster::timed(3, Timing::DEFAULT);
    cluster.await_master(A);
    cluster.run_for(Duration::from_secs(1));

    let shorter = Timing::LAN;
    assert_matches!(
        cluster.edit_timing(A, shorter),
        ClientReply::Edited(EditOutcome::Committed { .. })
    );

    cluster.run_for(shorter.dead_after());
    for node in [B, C] {
        cluster.fill_disk(node);
    }
    cluster.assert_only_acting(A, Timing::DEFAULT.dead_after() * 3);
}

/// Promises: P11, P7
/// F48
#[test]
fn with_all_disks_full_the_master_stays_but_an_election_waits_for_free_space() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(Duration::from_secs(1));

    for node in [A, B, C] {
        cluster.fill_disk(node);
    }
    // Any edit makes the nodes attempt a write, and so notice that their disks are full.
    cluster.propose_roles(A, &[MemberRole::Voter; 3]);
    cluster.assert_only_acting(A, Duration::from_secs(10));

    cluster.crash(A);
    cluster.run_for(Duration::from_secs(10));
    assert_eq!(cluster.acting(), None, "no node can write its vote to disk");

    for node in [A, B, C] {
        cluster.mend_disk(node);
    }
    cluster.await_master(B);
}

/// Promises: P11, P8
#[test]
fn a_master_whose_disk_is_full_hands_over_to_one_that_can_write() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(Duration::from_secs(3));

    cluster.fill_disk(A);
    cluster.edit(A, Failback::Never);

    cluster.await_master(B);
    cluster.assert_only_acting(B, Duration::from_secs(10));
}

/// Promises: P5, P7
#[test]
fn an_election_succeeds_even_if_a_disk_write_takes_over_half_of_dead_after() {
    // `dead_after` is 600 ms in this cluster, so each of these disk latencies exceeds half of it.
    for latency in [310, 400, 500].map(Duration::from_millis) {
        let mut cluster = TestCluster::of(3, Failback::Never);
        for node in [A, B, C] {
            cluster.slow_disk(node, latency);
        }
        cluster.await_that("a master is active", |cluster| cluster.acting().is_some());
    }
}

/// Promises: P5, P9
/// F56
#[test]
fn a_node_does_not_report_a_new_document_before_it_is_on_disk() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(Duration::from_secs(1));

    cluster.slow_disk(B, Duration::from_secs(20));
    cluster.edit(A, Failback::After(Duration::from_secs(9)));
    cluster.run_for(Duration::from_secs(2));

    let peer_b = cluster.status(A).peers[0].clone();
    assert_eq!(peer_b.position, Some(cluster.disk(B).accepted.position));
    assert_eq!(peer_b.is_vote_ready, Some(false), "a node with such a slow disk cannot vote");
}

/// Promises: P12
#[test]
fn messages_that_wait_for_a_slow_disk_do_not_accumulate() {
    let settings = Settings::plain(Timing::LAN, Failback::Never);
    let record = configs::founding(A, &configs::document(3, settings, 0));
    let mut disk_state = DiskState::new(record, Moment::default());
    // Writes to disk are numbered, and the initial state is write 1. Adopting the term causes write
    // 2, for which the messages below have to wait.
    disk_state.adopt_term(Term(9));

    let fetch = Message::Fetch(Fetch { have: Position::default() });
    for to in [B, C].repeat(1000) {
        disk_state.hold(2, Envelope { to: configs::name(to), message: fetch.clone() });
    }

    assert_eq!(disk_state.persisted(1).count(), 0);
    assert_eq!(
        disk_state.persisted(2).count(),
        2,
        "only the newest per kind and recipient is kept"
    );
}

/// Promises: P5
#[test]
fn a_message_that_waits_for_a_failed_write_is_sent_when_the_retry_succeeds() {
    let settings = Settings::plain(Timing::LAN, Failback::Never);
    let record = configs::founding(A, &configs::document(3, settings, 0));
    let mut disk_state = DiskState::new(record, Moment::default());
    // Writes to disk are numbered, and the initial state is write 1. This vote causes write 2, for
    // which the message below has to wait.
    disk_state.enter_term(Term(9), Some(&configs::name(C)));

    let message = Message::Fetch(Fetch { have: Position::default() });
    disk_state.hold(2, Envelope { to: configs::name(C), message });

    // The disk rejects the write, so the message must keep waiting.
    disk_state.refused();
    assert!(!disk_state.is_writable() && !disk_state.is_recorded(2));

    assert_eq!(
        disk_state.take_record().map(|record| record.sequence),
        Some(2),
        "the write is retried"
    );

    assert_eq!(disk_state.persisted(2).count(), 1);
    assert!(disk_state.is_writable() && disk_state.is_recorded(2));
}
