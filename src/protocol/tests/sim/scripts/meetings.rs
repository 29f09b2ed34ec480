//! Scenarios in which a recovered cluster and the old cluster find each other.
//!
//! A *recovered* cluster is one that an operator has rebuilt by force on a single node. If the old
//! nodes return, only one of the two clusters may continue. A, B and C form the old cluster, in
//! which B is a witness. D is a spare machine.
//!
//! `SCRIPTS` in the parent module lists the safeguard that each scenario tests.

use super::{D, SECOND, TICK};
use crate::effects::Input;
use crate::meeting::{ASK_EVERY, DECISION_WITHIN};
use crate::membership::MemberRole;
use crate::tests::test_cluster::{A, B, C, TestCluster};

fn acts(stage: &TestCluster, node: usize) -> bool {
    stage.world.machines[node].acting().is_some()
}

/// Returns whether `node` has withdrawn from elections.
fn is_out(stage: &TestCluster, node: usize) -> bool {
    stage.status(node).withdrawn.is_some()
}

fn crash_all(stage: &mut TestCluster, nodes: &[usize]) {
    for &node in nodes {
        stage.crash(node);
    }
}

/// Crashes all nodes, recovers the cluster on A, and adds `voters` to the recovered cluster.
fn recover_on_a(stage: &mut TestCluster, voters: &[usize]) {
    crash_all(stage, &[A, B, C]);
    recover(stage, A, voters);
}

/// Recovers the cluster on `node`, and adds each of `voters` first as an observer and then as a
/// voter.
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

/// Restarts the old voters B and C, cut off from the recovered cluster, and waits until they have
/// elected C.
fn the_old_voters_come_back(stage: &mut TestCluster) {
    for (old, new) in [(B, A), (C, A), (B, D), (C, D)] {
        stage.cut(old, new);
    }
    stage.restart(B);
    stage.restart(C);
    stage.await_that("the old voters have a master", |stage| acts(stage, C));
}

/// R101: the master withdraws from the cluster without releasing its lease. The other voters must
/// not elect a successor until their promises to that master have expired.
pub(super) fn the_master_withdraws(mut stage: TestCluster) {
    let term = stage.term(A);
    stage.world.feed(A, Input::Withdraw { reason: String::new() });
    stage.run_for(SECOND);
    assert!(!acts(&stage, A) && stage.term(B) == term, "P1 a master that withdraws keeps its term");
}

/// R101, R102: the old master C withdraws in favour of the recovered cluster, and notifies the
/// witness B. Both C and B must stay out of elections even after a restart.
pub(super) fn the_old_master_yields(mut stage: TestCluster) {
    recover_on_a(&mut stage, &[D]);
    the_old_voters_come_back(&mut stage);

    // Restore the links. The recovered cluster then reaches C, the master of the old cluster, which
    // steps down in its favour.
    stage.heal();
    stage.run_for(SECOND + TICK);

    // B restarts while it cannot reach the recovered cluster. It must still stay out of elections,
    // because C has told it that the whole old cluster has withdrawn.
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

/// R103: two clusters each withdraw in favour of the other, and one of them must resume.
///
/// 1. The old cluster consists of B and the master C. The recovered cluster consists of A alone.
/// 2. A cannot reach C to ask whether the old cluster withdraws, so A shuts down for good.
/// 3. A delayed message from A arrives, and makes C withdraw too.
/// 4. C must resume once it learns that the recovered cluster has shut down.
pub(super) fn both_clusters_give_way(mut stage: TestCluster) {
    recover_on_a(&mut stage, &[]);
    the_old_voters_come_back(&mut stage);

    stage.heal();
    stage.cut(A, C);
    stage.run_for(ASK_EVERY + DECISION_WITHIN + SECOND);
    assert!(is_out(&stage, A), "the recovery ends without a decision from c");
    assert!(acts(&stage, C));

    stage.world.hear_late_claim(C, A);
    stage.run_for(SECOND * 3);
    assert_eq!(stage.acting(), None, "each cluster has given way to the other");

    stage.heal();
    stage.run_for(SECOND * 6);
    assert!(acts(&stage, C), "P7 no cluster stays out for one that has ended");
}

/// R160: an operator has recovered the cluster on A, and the old voters B and C have learned of
/// that. They must stay out of elections even after a power cut. Only an orderly restart lets them
/// take part again.
pub(super) fn the_old_voters_boot_first_after_a_power_cut(mut stage: TestCluster) {
    recover_on_a(&mut stage, &[]);
    stage.await_that("a leads the recovery", |stage| stage.status(A).master.is_some());

    // Restart the old voters B and C one at a time. Each finds the cluster that was recovered on A,
    // and withdraws from elections, before the two can form a majority.
    for node in [B, C] {
        stage.restart(node);
        stage.await_that("the old voter stays out", |stage| is_out(stage, node));
    }

    // After a power cut, B and C boot first.
    for node in [A, B, C] {
        stage.world.lose_power(node);
    }
    stage.restart(B);
    stage.restart(C);
    stage.run_for(SECOND * 10);
    assert!(
        stage.acting().is_none(),
        "P1 old voters that have met a recovery elect nobody after a power cut"
    );

    stage.restart(A);
    stage.await_master(A);

    // The operator abandons the recovered cluster, and restarts the old voters in an orderly way.
    stage.world.lose_power(A);
    stage.leave(B);
    stage.leave(C);
    stage.await_that("the old voters have a master", |stage| acts(stage, C));
}

/// R105: the cluster is recovered twice, and a node of the first recovered cluster returns. That
/// must not shut down the second recovered cluster.
///
/// After all nodes have crashed, the cluster is recovered on C, and A joins it. Both crash, and the
/// cluster is recovered on C again. Then A returns.
pub(super) fn a_node_of_the_cluster_between_returns(mut stage: TestCluster) {
    crash_all(&mut stage, &[A, B, C]);
    recover(&mut stage, C, &[A]);
    crash_all(&mut stage, &[A, C]);
    recover(&mut stage, C, &[]);

    stage.restart(A);
    stage.run_for(ASK_EVERY * 2);
    assert!(acts(&stage, C), "P7 the remains of a lost recovery end no later one");
}
