//! Tests of a node that returns with writes which the master lacks (R331). The positions count
//! writes, and have no epoch unless a test says so.

use core::time::Duration;

use super::data_defaults::losses_logged_by;
use super::test_cluster::{A, B, C, TestCluster};
use crate::effects::ClientRequest;
use crate::membership::Failback;
use crate::outlook::KnownLoss;
use crate::tests::fitness::with_last_write;
use crate::tests::sim::configs;

const SECOND: Duration = Duration::from_secs(1);
const LONG: Duration = Duration::from_secs(30);
const EPOCH: u64 = 1 << 48;

/// Returns a cluster with a failback to `a`, which has crashed after it had reported `reported`.
/// `b` has taken over at 90.
fn after_crash(reported: u64) -> TestCluster {
    let mut cluster = TestCluster::of(3, Failback::After(SECOND * 5));
    cluster.await_master(A);
    cluster.run_for(SECOND);
    for (node, position) in [(A, reported), (B, 90), (C, 90)] {
        cluster.set_freshness(node, position);
    }
    cluster.run_for(SECOND * 2);
    cluster.crash(A);
    cluster.await_master(B);
    cluster
}

fn write(cluster: &mut TestCluster, position: u64) {
    for node in [B, C] {
        cluster.set_freshness(node, position);
    }
    cluster.run_for(SECOND);
}

fn return_with(cluster: &mut TestCluster, position: u64) {
    cluster.restart(A);
    cluster.set_freshness(A, position);
}

#[test]
fn a_forked_copy_gets_no_failback_until_it_has_the_data_of_the_master() {
    for (reported, written) in [(100, 95), (90, 95), (100, 100)] {
        let mut cluster = after_crash(reported);
        write(&mut cluster, written);
        return_with(&mut cluster, 100);
        cluster.assert_only_acting(B, LONG);

        // The master reaches the same position by other writes.
        write(&mut cluster, 100);
        cluster.assert_only_acting(B, LONG);

        write(&mut cluster, 101);
        cluster.set_freshness(A, 101);
        cluster.await_master(A);
        assert_eq!(cluster.status(A).loss, None);
    }
}

#[test]
fn a_copy_that_is_ahead_gets_the_failback_if_the_master_has_written_nothing() {
    let mut cluster = after_crash(100);
    return_with(&mut cluster, 100);
    cluster.await_master(A);
    assert_eq!(cluster.status(A).loss, None);
}

#[test]
fn a_forked_copy_takes_over_if_no_other_can_and_that_loss_is_told() {
    let mut cluster = after_crash(100);
    cluster.set_fitness(C, false, 0);
    cluster.set_freshness(B, 95);
    return_with(&mut cluster, 100);
    cluster.run_for(SECOND * 5);

    cluster.crash(B);
    cluster.await_master(A);
    assert_eq!(cluster.status(A).loss, Some(KnownLoss(5)));
}

#[test]
fn a_loss_is_told_once_and_only_if_the_returning_node_proves_it() {
    // What the former master has reported, what its successor writes, and with what it returns.
    for (reported, written, returned, told) in [
        (90, 90, 100, &[10][..]),
        (90, 95, 100, &[10]),
        (90, EPOCH + 200, 100, &[10]),
        (97, 95, 100, &[]),
        (90, 95, 90, &[]),
        (90, 120, 110, &[]),
        (90, EPOCH + 200, EPOCH + 200, &[]),
    ] {
        let mut cluster = after_crash(reported);
        write(&mut cluster, written);
        let losses = losses_logged_by(&mut cluster, C);
        for _ in 0..2 {
            return_with(&mut cluster, returned);
            cluster.set_fitness(A, false, returned);
            cluster.run_for(LONG);
            cluster.crash(A);
        }
        assert_eq!(*losses.lock().unwrap(), told, "{reported} {written} {returned}");
    }
}

#[test]
fn a_fork_outlasts_the_master_that_has_recorded_it() {
    let mut cluster = after_crash(90);
    write(&mut cluster, 95);
    cluster.ask(B, ClientRequest::Transfer { to: Some(configs::name(C)) });
    cluster.await_master(C);

    return_with(&mut cluster, 100);
    cluster.assert_only_acting(C, SECOND * 4);
    cluster.run_for(LONG);
    assert_ne!(cluster.acting(), Some(A));
    let ranked = cluster.ranking(C).into_iter().find(|it| it.id == configs::name(A));
    assert_eq!(ranked.map(|it| (it.freshness, it.forked_at)), Some((Some(100), Some(90))));
}

#[test]
fn a_position_that_moves_without_writes_proves_no_loss() {
    let mut cluster = after_crash(90);
    let own = with_last_write(95, 95);
    cluster.report_fitness(B, own);
    return_with(&mut cluster, 100);
    cluster.assert_only_acting(B, LONG);
    assert_eq!(cluster.status(B).loss, None);
}

#[test]
fn an_idle_standby_that_stays_ahead_in_the_epoch_of_the_master_is_not_forked() {
    let mut cluster = after_crash(100);
    cluster.run_for(SECOND);
    let own = with_last_write(EPOCH + 200, EPOCH + 200);
    cluster.report_fitness(B, own);
    cluster.run_for(SECOND);

    return_with(&mut cluster, EPOCH + 204);
    cluster.await_master(A);
    assert_eq!(cluster.status(A).loss, None);
}
