//! Scenes about quick failovers: releases after a crash, lost elections, adapting promises.

use core::time::Duration;

use super::{SECOND, TICK};
use crate::effects::{ClientRequest, Input};
use crate::message::{Message, Release};
use crate::tests::sim::configs;
use crate::tests::test_cluster::{A, B, C, TestCluster};
use crate::types::Term;

/// a gives mastership away and gets it back. Returns its earlier term.
fn lead_twice(stage: &mut TestCluster) -> Term {
    let first = stage.term(A);
    for (from, to) in [(A, B), (B, A)] {
        stage.ask(from, ClientRequest::Transfer { to: Some(configs::name(to)) });
        stage.await_master(to);
        stage.run_for(SECOND);
    }
    first
}

/// R79: the next process finds the record of an earlier mastership, whose programs are long dead.
pub(super) fn a_stale_record_is_found(mut stage: TestCluster) {
    let term = lead_twice(&mut stage);
    stage.work_stubbornly(A);
    stage.crash(A);
    stage.restart(A);
    stage.world.feed(A, Input::CrashCleared { term });
    stage.run_for(SECOND);
}

/// R79: a release arrives once more when its sender leads again and is cut off.
pub(super) fn a_release_comes_twice(mut stage: TestCluster) {
    let term = lead_twice(&mut stage);
    stage.isolate(A);
    stage.run_for(TICK);
    for voter in [B, C] {
        stage.tell(
            voter,
            A,
            Message::Release(Release { term, successor: None, is_undone: true, is_forced: false }),
        );
    }
    stage.run_for(SECOND);
}

/// b and c both stand in the same term, since messages are slow.
fn split_the_vote(stage: &mut TestCluster) {
    let term = stage.term(B);
    stage.await_that("both stand", |stage| {
        let stands = |node| stage.disk(node).vote == Some(configs::name(node));
        [B, C].into_iter().all(|node| stage.term(node) > term && stands(node))
    });
    stage.set_delay(Duration::from_millis(1));
    stage.run_for(SECOND);
    assert!(stage.acting().is_some(), "P7 a lost election ends at once");
}

/// R81: the promise to the lost master was short, so that it still counts as heard.
pub(super) fn two_stand_after_a_short_promise(mut stage: TestCluster) {
    stage.run_for(SECOND * 5);
    stage.world.lose_power(A);
    stage.set_delay(TICK * 2);
    split_the_vote(&mut stage);
}

/// R81: the old master is back, and refuses every vote during its quiet period.
pub(super) fn two_stand_beside_a_quiet_voter(mut stage: TestCluster) {
    stage.world.lose_power(A);
    stage.run_for(SECOND * 3);
    stage.restart(A);
    stage.set_delay(TICK * 4);
    split_the_vote(&mut stage);
}

/// R82: promises have to grow while no disk completes a write.
pub(super) fn promises_grow_while_disks_hang(mut stage: TestCluster) {
    stage.run_for(SECOND * 20);
    stage.slow_disk(B, SECOND * 10);
    stage.isolate(C);
    stage.run_for(SECOND * 3);
    assert!(stage.acting() == Some(A), "P7 a promise grows without a write");
}
