//! Scenes in which a recovered cluster meets the old one.
//! Never decides what a scene is played without; `scripts` does.

use super::{D, SECOND, TICK};
use crate::effects::Input;
use crate::meeting::{ASK_EVERY, DECISION_WITHIN};
use crate::membership::MemberRole;
use crate::tests::test_cluster::{A, B, C, TestCluster};

fn acts(stage: &TestCluster, node: usize) -> bool {
    stage.world.machines[node].acting().is_some()
}

fn is_out(stage: &TestCluster, node: usize) -> bool {
    stage.status(node).withdrawn.is_some()
}

/// a recovers the cluster, and is given `voters` as further voters.
fn recover_on_a(stage: &mut TestCluster, voters: &[usize]) {
    [A, B, C].into_iter().for_each(|node| stage.crash(node));
    recover(stage, A, voters);
}

fn recover(stage: &mut TestCluster, node: usize, voters: &[usize]) {
    stage.world.recover_completely(node);
    stage.await_that("the recovery has a master", |stage| acts(stage, node));
    for voter in voters {
        stage.world.take_in(*voter, MemberRole::Observer);
        stage.run_for(SECOND);
        stage.world.take_in(*voter, MemberRole::Voter);
        stage.run_for(SECOND);
    }
}

/// b and c come back behind a cut, and elect a master.
fn the_old_voters_come_back(stage: &mut TestCluster) {
    for (old, new) in [(B, A), (C, A), (B, D), (C, D)] {
        stage.cut(old, new);
    }
    [B, C].into_iter().for_each(|node| stage.restart(node));
    stage.await_that("the old voters have a master", |stage| acts(stage, C));
}

/// R101: the other voters need a whole promise to elect a successor.
pub(super) fn the_master_withdraws(mut stage: TestCluster) {
    let term = stage.term(A);
    stage.world.feed(A, Input::Withdraw { reason: String::new() });
    stage.run_for(SECOND);
    assert!(!acts(&stage, A) && stage.term(B) == term, "P1 a master that withdraws keeps its term");
}

/// R101, R102: the witness b is told, and neither old voter takes part after a restart.
pub(super) fn the_old_master_yields(mut stage: TestCluster) {
    recover_on_a(&mut stage, &[D]);
    the_old_voters_come_back(&mut stage);
    stage.heal();
    stage.run_for(SECOND + TICK);
    stage.cut(B, A);
    stage.cut(B, D);
    for node in [B, C] {
        stage.crash(node);
        stage.restart(node);
    }
    stage.run_for(SECOND * 3);
    assert!(acts(&stage, A), "P1 old voters that came back end no completed recovery");
    assert!(is_out(&stage, B) && is_out(&stage, C), "P1 a cluster that gives way does so as one");
}

/// R103: the recovery reaches only b, and ends; a question that it sent before makes c yield.
pub(super) fn both_clusters_give_way(mut stage: TestCluster) {
    recover_on_a(&mut stage, &[]);
    the_old_voters_come_back(&mut stage);
    stage.heal();
    stage.cut(A, C);
    stage.run_for(ASK_EVERY + DECISION_WITHIN + SECOND);
    assert!(is_out(&stage, A), "it waited in vain for the decision of c");
    assert!(acts(&stage, C));
    stage.world.hear_late_claim(C, A);
    stage.run_for(SECOND * 3);
    assert_eq!(stage.acting(), None, "each has given way to the other");
    stage.heal();
    stage.run_for(SECOND * 6);
    assert!(acts(&stage, C), "P7 no cluster stays out for one that has ended");
}

/// R160: b and c have met the recovery on a. Only restarts make them take part again.
pub(super) fn the_old_voters_boot_first_after_a_power_cut(mut stage: TestCluster) {
    recover_on_a(&mut stage, &[]);
    stage.await_that("a leads the recovery", |stage| stage.status(A).master.is_some());
    // One after the other, so that they have no majority before they meet the recovery.
    for node in [B, C] {
        stage.restart(node);
        stage.await_that("the old voter stays out", |stage| is_out(stage, node));
    }
    [A, B, C].into_iter().for_each(|node| stage.world.lose_power(node));
    [B, C].into_iter().for_each(|node| stage.restart(node));
    stage.run_for(SECOND * 10);
    assert!(
        stage.acting().is_none(),
        "P1 old voters that have met a recovery elect nobody after a power cut"
    );
    stage.restart(A);
    stage.await_master(A);
    stage.world.lose_power(A);
    [B, C].into_iter().for_each(|node| stage.leave(node));
    stage.await_that("the old voters have a master", |stage| acts(stage, C));
}

/// R105: c joins the recovery of a and recovers that in its turn; a returns alone.
pub(super) fn a_node_of_the_cluster_between_returns(mut stage: TestCluster) {
    [A, B, C].into_iter().for_each(|node| stage.crash(node));
    recover(&mut stage, C, &[A]);
    [A, C].into_iter().for_each(|node| stage.crash(node));
    recover(&mut stage, C, &[]);
    stage.restart(A);
    stage.run_for(ASK_EVERY * 2);
    assert!(acts(&stage, C), "P7 the remains of a lost recovery end no later one");
}
