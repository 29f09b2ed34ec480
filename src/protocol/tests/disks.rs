//! What must be on disk before a message is sent, and the effects of a bad disk.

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
fn nobody_is_elected_faster_than_the_disks_can_write() {
    let latency = Duration::from_millis(150);
    let mut cluster = TestCluster::of(3, Failback::Never);
    for node in [A, B, C] {
        cluster.slow_disk(node, latency);
    }
    cluster.await_that("somebody acts", |cluster| cluster.acting().is_some());
    assert!(
        cluster.now() > latency * 3,
        "own vote, another's vote, the document: {:?}",
        cluster.now()
    );
}

/// Promises: P5, P3
/// F47
#[test]
fn a_vote_that_never_reached_the_disk_was_never_said() {
    let mut cluster = TestCluster::of(2, Failback::Never);
    cluster.slow_disk(B, Duration::from_secs(20));
    cluster.run_for(Duration::from_secs(5));
    assert_eq!(cluster.acting(), None, "two voters, and one cannot write");
    assert_eq!(cluster.disk(B).vote, None);
}

/// Promises: P11
#[test]
fn a_follower_whose_disk_fails_is_silent_and_disturbs_nobody() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(Duration::from_secs(1));
    cluster.break_disk(B);
    cluster.crash(C);
    cluster.restart(C);
    cluster.edit(A, Failback::After(Duration::from_secs(9)));
    cluster.await_that("b notices", |cluster| cluster.status(B).is_storage_failed);
    cluster.assert_only_acting(A, Duration::from_secs(10));
}

/// Promises: P11, P7
/// F48
#[test]
fn a_master_whose_disk_fails_hands_over() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(Duration::from_secs(1));
    cluster.break_disk(A);
    cluster.edit(A, Failback::After(Duration::from_secs(9)));
    cluster.await_master(B);
    assert!(cluster.status(A).is_storage_failed);
    cluster.assert_only_acting(B, Duration::from_secs(10));
}

/// Promises: P11
#[test]
fn a_node_whose_disk_failed_is_itself_again_after_a_restart_on_a_sound_one() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(Duration::from_secs(1));
    cluster.break_disk(B);
    cluster.edit(A, Failback::After(Duration::from_secs(9)));
    cluster.await_that("b notices", |cluster| cluster.status(B).is_storage_failed);
    cluster.crash(B);
    cluster.mend_disk(B);
    cluster.restart(B);
    cluster.await_that("b is back", |cluster| {
        let status = cluster.status(B);
        !status.is_storage_failed && status.accepted == cluster.status(A).accepted
    });
}

/// Promises: P11
#[test]
fn a_follower_whose_disk_is_full_goes_on_promising_and_waits_with_all_that_needs_the_disk() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(Duration::from_secs(1));
    let before = cluster.disk(B);
    cluster.fill_disk(B);
    cluster.edit(A, Failback::After(Duration::from_secs(9)));
    cluster.await_that("b says that its vote is not to be had", |cluster| {
        cluster.status(A).peers[0].is_vote_ready == Some(false)
    });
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
fn followers_with_full_disks_go_on_promising_after_the_promises_became_shorter() {
    let mut cluster = TestCluster::timed(3, Timing::DEFAULT);
    cluster.await_master(A);
    cluster.run_for(Duration::from_secs(1));
    let shorter = Timing::LAN;
    assert!(matches!(
        cluster.edit_timing(A, shorter),
        ClientReply::Edited(EditOutcome::Committed { .. })
    ));
    cluster.run_for(shorter.dead_after());
    [B, C].into_iter().for_each(|node| cluster.fill_disk(node));
    cluster.assert_only_acting(A, Timing::DEFAULT.dead_after() * 3);
}

/// Promises: P11, P7
/// F48
#[test]
fn a_cluster_whose_disks_are_all_full_keeps_its_master_and_elects_the_next_once_there_is_room() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(Duration::from_secs(1));
    [A, B, C].into_iter().for_each(|node| cluster.fill_disk(node));
    cluster.propose_roles(A, &[MemberRole::Voter; 3]);
    cluster.assert_only_acting(A, Duration::from_secs(10));
    cluster.crash(A);
    cluster.run_for(Duration::from_secs(10));
    assert_eq!(cluster.acting(), None, "no vote can be written down");
    [A, B, C].into_iter().for_each(|node| cluster.mend_disk(node));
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
fn disks_slower_than_half_a_promise_still_elect() {
    for latency in [310, 400, 500].map(Duration::from_millis) {
        let mut cluster = TestCluster::of(3, Failback::Never);
        for node in [A, B, C] {
            cluster.slow_disk(node, latency);
        }
        cluster.await_that("somebody acts", |cluster| cluster.acting().is_some());
    }
}

/// Promises: P5, P9
/// F56
#[test]
fn a_document_that_is_not_on_disk_yet_is_not_spoken_of() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(Duration::from_secs(1));
    cluster.slow_disk(B, Duration::from_secs(20));
    cluster.edit(A, Failback::After(Duration::from_secs(9)));
    cluster.run_for(Duration::from_secs(2));
    let seen = cluster.status(A).peers[0].clone();
    assert_eq!(seen.position, Some(cluster.disk(B).accepted.position));
    assert_eq!(seen.is_vote_ready, Some(false), "a vote of this disk could not be relied on");
}

/// Promises: P12
#[test]
fn mail_that_waits_for_a_slow_disk_gathers_no_heap() {
    let settings = Settings::plain(Timing::LAN, Failback::Never);
    let record = configs::founding(A, &configs::document(3, settings, 0));
    let mut disk_state = DiskState::new(record, Moment::default());
    disk_state.adopt_term(Term(9));
    let fetch = Message::Fetch(Fetch { have: Position::default() });
    for to in [B, C].repeat(1000) {
        disk_state.hold(2, Envelope { to: configs::name(to), message: fetch.clone() });
    }
    assert_eq!(disk_state.persisted(1).count(), 0);
    assert_eq!(disk_state.persisted(2).count(), 2, "the newest of each kind to each node");
}

/// Promises: P5
#[test]
fn mail_that_waits_for_a_refused_record_goes_out_when_the_disk_takes_it() {
    let settings = Settings::plain(Timing::LAN, Failback::Never);
    let record = configs::founding(A, &configs::document(3, settings, 0));
    let mut disk_state = DiskState::new(record, Moment::default());
    disk_state.enter_term(Term(9), Some(&configs::name(C)));
    let message = Message::Fetch(Fetch { have: Position::default() });
    disk_state.hold(2, Envelope { to: configs::name(C), message });
    assert!(
        disk_state.refused().is_empty() && !disk_state.is_writable() && !disk_state.is_recorded(2)
    );
    assert_eq!(
        disk_state.take_record().map(|record| record.sequence),
        Some(2),
        "to be tried again"
    );
    assert_eq!(disk_state.persisted(2).count(), 1);
    assert!(disk_state.is_writable() && disk_state.is_recorded(2));
}
