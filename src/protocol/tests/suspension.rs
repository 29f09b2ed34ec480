//! Tests suspension, the kind of maintenance that stops everything. No node acts as master during a
//! suspension, and an operator can end it at any time.

use core::time::Duration;

use super::test_cluster::{A, B, C, TestCluster};
use crate::effects::{ChangeReason, ClientReply, ClientRequest, EditOutcome, Rejection};
use crate::membership::Failback;
use crate::message::HandoverRefusal;
use crate::status::Suspension;
use crate::tests::sim::configs::{self, Customs};
use crate::timing::Timing;

const SECOND: Duration = Duration::from_secs(1);
/// A duration that is longer than any back-off delay under `Timing::LAN`.
const LONG: Duration = Duration::from_secs(10);

/// The election settings of a suspended cluster.
const SUSPENDED: Customs = Customs { is_suspended: true, ..Customs::PLAIN };

/// Returns a cluster of three nodes that is completely suspended. Its last master was `a`.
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

/// Waits until `node` reports that the suspension is complete, which means that everything has
/// stopped.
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
fn no_node_acts_while_suspended_and_the_same_master_resumes_promptly_afterwards() {
    let mut cluster = suspended();
    let term = cluster.term(A);

    assert_nobody_acts(&mut cluster, LONG * 3);
    assert_eq!(cluster.term(A), term, "the term must not change while suspended");
    assert_eq!(cluster.status(B).master, None);
    assert_eq!(
        cluster.status(B).reason,
        Some(ChangeReason::Released),
        "the master released its lease and did not fail"
    );

    // Any node can end the suspension.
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
fn a_suspension_survives_the_loss_of_the_master_and_a_restart_of_all_nodes() {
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
    cluster.await_that("a node acts as master", |cluster| cluster.acting().is_some());
}

/// Promises: P6
/// R77
#[test]
fn a_suspension_is_complete_only_after_the_last_program_has_exited() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(SECOND);
    cluster.work_stubbornly(A);

    assert!(is_committed(&cluster.edit_customs(B, SUSPENDED)));
    cluster.await_that("every node reports a complete suspension", |cluster| {
        let all = [A, B, C].map(|node| cluster.status(node).suspension);
        let is_any_complete = all.contains(&Some(Suspension::Complete));
        // No node may report that everything has stopped while the master's programs still run.
        assert!(!is_any_complete || cluster.acting().is_none(), "{all:?}");
        all.iter().all(|one| *one == Some(Suspension::Complete))
    });
}

/// Promises: P7
/// R43, R77
#[test]
fn an_edit_from_a_node_that_has_missed_the_start_of_the_suspension_can_be_repeated() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(SECOND);

    // `c` still takes `a` for the master of the term that the suspension has ended.
    cluster.cut(A, C);
    cluster.cut(B, C);
    assert!(is_committed(&cluster.edit_customs(B, SUSPENDED)));
    await_stop(&mut cluster, B);
    cluster.heal();
    let no_master = EditOutcome::Rejected(Rejection::NotMaster { master: None });
    assert_eq!(cluster.edit_customs(C, Customs::PLAIN), ClientReply::Edited(no_master));

    await_stop(&mut cluster, C);
    assert!(is_committed(&cluster.edit_customs(C, Customs::PLAIN)));
}

/// Promises: P9
#[test]
fn mastership_cannot_be_transferred_while_suspended() {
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
fn a_single_node_cluster_can_be_suspended() {
    let mut cluster = TestCluster::of(1, Failback::Never);
    cluster.await_master(A);
    cluster.run_for(SECOND);

    assert!(is_committed(&cluster.edit_customs(A, SUSPENDED)));
    await_stop(&mut cluster, A);
    assert_nobody_acts(&mut cluster, LONG);

    assert!(is_committed(&cluster.edit_customs(A, Customs::PLAIN)));
    cluster.await_master(A);
}
