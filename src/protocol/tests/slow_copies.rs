//! Tests of moves to a copy that is made now and then, while the master keeps writing (R332).

use std::assert_matches;

use core::time::Duration;

use super::test_cluster::{A, B, C, TestCluster};
use crate::effects::{ClientReply, ClientRequest, StepDownReason};
use crate::membership::Failback;
use crate::message::HandoverRefusal;
use crate::tests::sim::configs::{self, Customs};

const SECOND: Duration = Duration::from_secs(1);

/// Returns a cluster whose master `a` writes constantly, and whose copies get nothing by themselves.
fn busy(failback: Failback) -> TestCluster {
    let mut cluster = TestCluster::of(3, failback);
    cluster.await_master(A);
    cluster.run_for(SECOND);
    cluster.run_database(Customs::PLAIN);
    for node in [A, B, C] {
        cluster.replica(node).is_stalled = true;
    }
    cluster
}

/// Copies the data of `from` to `to` after `pause`, unless `to` has become master.
fn copy_after(cluster: &mut TestCluster, pause: Duration, from: usize, to: usize) {
    cluster.run_for(pause);
    if cluster.acting() != Some(to) {
        cluster.replica(to).position = cluster.replica(from).position;
    }
}

fn transfer_to(node: usize) -> ClientRequest {
    ClientRequest::Transfer { to: Some(configs::name(node)) }
}

#[test]
fn a_requested_move_waits_for_the_next_copy_and_loses_nothing() {
    let step_down = ClientRequest::StepDown { hold_off: SECOND, reason: StepDownReason::Operator };
    for (asker, request) in [(A, transfer_to(C)), (B, transfer_to(C)), (A, step_down)] {
        // The second pause is that of a copy which cron makes, and which has lately become slower.
        for pauses in [&[10][..], &[15, 30, 45, 60]] {
            let mut cluster = busy(Failback::Never);
            for pause in pauses {
                copy_after(&mut cluster, SECOND * *pause, A, C);
            }
            cluster.run_for(SECOND * 6);

            let asked = cluster.world.ask(asker, request.clone());
            for _ in 0..2 {
                copy_after(&mut cluster, SECOND * pauses[pauses.len() - 1], A, C);
            }
            cluster.run_for(SECOND * 2);

            let (_, answer) = cluster.world.answers.iter().find(|(id, _)| *id == asked).unwrap();
            assert_matches!(answer, ClientReply::HandedOver { .. }, "{answer:?} {pauses:?}");
            assert_eq!((cluster.acting(), cluster.status(C).loss), (Some(C), None));
        }
    }
}

#[test]
fn a_copy_that_is_not_being_fed_is_refused_before_anything_stops() {
    for (stalled_for, answered_within) in [(1, 25), (30, 2)] {
        let mut cluster = busy(Failback::Never);
        cluster.run_for(SECOND * stalled_for);
        let term = cluster.term(A);
        let asked_at = cluster.now();

        let answer = cluster.ask(A, transfer_to(B));
        assert_matches!(answer, ClientReply::HandoverRefused(HandoverRefusal::DataBehind { .. }));
        assert!(cluster.now() < asked_at + SECOND * answered_within);
        assert_eq!((cluster.acting(), cluster.term(A)), (Some(A), term));
    }
}

#[test]
fn the_master_resumes_if_the_last_copy_does_not_arrive() {
    let mut cluster = busy(Failback::Never);
    cluster.run_for(SECOND);
    let asked = cluster.world.ask(A, transfer_to(B));
    copy_after(&mut cluster, SECOND * 5, A, B);
    cluster.await_no_master();
    cluster.run_for(SECOND * 40);

    let (_, answer) = cluster.world.answers.iter().find(|(id, _)| *id == asked).unwrap();
    assert_matches!(answer, ClientReply::HandoverRefused(HandoverRefusal::FellBehind { .. }));
    assert_eq!(cluster.acting(), Some(A));
}

#[test]
fn a_standby_that_ends_during_the_wait_moves_nothing() {
    let mut cluster = busy(Failback::Never);
    cluster.edit_customs(A, Customs { standby: 1 << A, ..Customs::PLAIN });
    cluster.await_that("a waits for a copy", |it| it.status(A).awaits_copy);
    cluster.run_for(SECOND * 3);
    cluster.edit_customs(A, Customs::PLAIN);

    copy_after(&mut cluster, SECOND, A, B);
    cluster.assert_only_acting(A, SECOND * 30);
}

#[test]
fn a_failback_stops_nothing_to_find_out() {
    let mut cluster = busy(Failback::After(SECOND * 5));
    cluster.accept_loss();
    cluster.ask(A, ClientRequest::ForceTransfer { to: configs::name(B) });
    let term = cluster.term(B);

    for _ in 0..10 {
        let taken = cluster.replica(B).position;
        cluster.assert_only_acting(B, SECOND * 10);
        cluster.replica(A).position = taken;
    }
    assert_eq!(cluster.term(B), term);
}
