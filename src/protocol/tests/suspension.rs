//! Maintenance that stops everything: no node acts, and it can be ended at any time.

use core::time::Duration;

use super::test_cluster::{A, B, C, TestCluster};
use crate::effects::{ChangeReason, ClientReply, ClientRequest, EditOutcome};
use crate::membership::Failback;
use crate::message::HandoverRefusal;
use crate::status::Suspension;
use crate::tests::sim::configs::{self, Customs};
use crate::timing::Timing;

const SECOND: Duration = Duration::from_secs(1);
/// Longer than any back-off at the lan timing.
const LONG: Duration = Duration::from_secs(10);

const SUSPENDED: Customs = Customs { is_suspended: true, ..Customs::PLAIN };

fn suspended() -> TestCluster {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(SECOND);
    assert!(is_committed(&cluster.edit_customs(A, SUSPENDED)));
    await_stop(&mut cluster, A);
    cluster
}

fn is_committed(answer: &ClientReply) -> bool {
    matches!(answer, ClientReply::Edited(EditOutcome::Committed { .. }))
}

fn await_stop(cluster: &mut TestCluster, node: usize) {
    cluster.await_that("everything has stopped", |cluster| {
        cluster.status(node).suspension == Some(Suspension::Complete)
    });
}

fn assert_nobody_acts(cluster: &mut TestCluster, span: Duration) {
    for _ in 0..span.as_millis() / 100 {
        cluster.run_for(Duration::from_millis(100));
        assert_eq!(cluster.acting(), None);
    }
}

/// Promises: P1, P7
/// R77
#[test]
fn nobody_acts_until_any_node_ends_it_and_then_the_same_master_at_once() {
    let mut cluster = suspended();
    let term = cluster.term(A);
    assert_nobody_acts(&mut cluster, LONG * 3);
    assert_eq!(cluster.term(A), term, "nothing moves meanwhile");
    assert_eq!(cluster.status(B).master, None);
    assert_eq!(cluster.status(B).reason, Some(ChangeReason::Released), "it has not failed");
    let answer = cluster.edit_customs(C, Customs::PLAIN);
    assert!(is_committed(&answer), "{answer:?}");
    let before = cluster.now();
    cluster.await_master(A);
    assert!(cluster.now() - before < Timing::LAN.heartbeat() * 3, "{:?}", cluster.now() - before);
    assert_eq!(cluster.status(B).suspension, None);
    cluster.assert_only_acting(A, LONG);
}

/// Promises: P1, P7
/// R77
#[test]
fn it_survives_the_loss_of_the_master_and_the_restart_of_all() {
    let mut cluster = suspended();
    cluster.crash(A);
    assert_nobody_acts(&mut cluster, LONG);
    await_stop(&mut cluster, B);
    for node in [B, C] {
        cluster.crash(node);
    }
    for node in [A, B, C] {
        cluster.restart(node);
    }
    assert_nobody_acts(&mut cluster, LONG);
    await_stop(&mut cluster, C);
    let answer = cluster.edit_customs(B, Customs::PLAIN);
    assert!(is_committed(&answer), "{answer:?}");
    cluster.await_that("somebody acts", |cluster| cluster.acting().is_some());
}

/// Promises: P6
/// R77
#[test]
fn it_is_complete_only_once_the_last_program_is_dead() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(SECOND);
    cluster.work_stubbornly(A);
    assert!(is_committed(&cluster.edit_customs(B, SUSPENDED)));
    cluster.await_that("every node says whether everything has stopped", |cluster| {
        let all = [A, B, C].map(|node| cluster.status(node).suspension);
        let is_complete = all.contains(&Some(Suspension::Complete));
        assert!(!is_complete || cluster.acting().is_none(), "{all:?}");
        all.iter().all(|one| *one == Some(Suspension::Complete))
    });
}

/// Promises: P9
#[test]
fn mastership_cannot_be_moved_meanwhile() {
    let mut cluster = suspended();
    cluster.run_for(SECOND);
    let refused = ClientReply::HandoverRefused(HandoverRefusal::Suspended);
    for node in [A, B] {
        let client_request = ClientRequest::Transfer { to: Some(configs::name(C)) };
        assert_eq!(cluster.ask(node, client_request), refused);
    }
    cluster.leave(A);
    assert_nobody_acts(&mut cluster, LONG);
    await_stop(&mut cluster, B);
}

/// Promises: P7
#[test]
fn an_only_node_can_be_suspended_too() {
    let mut cluster = TestCluster::of(1, Failback::Never);
    cluster.await_master(A);
    cluster.run_for(SECOND);
    assert!(is_committed(&cluster.edit_customs(A, SUSPENDED)));
    await_stop(&mut cluster, A);
    assert_nobody_acts(&mut cluster, LONG);
    assert!(is_committed(&cluster.edit_customs(A, Customs::PLAIN)));
    cluster.await_master(A);
}
