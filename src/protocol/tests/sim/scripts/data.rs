//! Scenes about data positions, with a master that writes until its programs are dead.

use core::time::Duration;

use super::{D, E, SECOND};
use crate::effects::ClientRequest;
use crate::tests::sim::configs::{self, Customs};
use crate::tests::test_cluster::{A, B, C, TestCluster};

const NO_LAG: Customs = Customs { max_lag: Some(0), ..Customs::PLAIN };
const LIMITED: Customs = Customs { max_lag_on_failover: Some(100), ..Customs::PLAIN };

fn await_other_master(stage: &mut TestCluster) {
    stage.await_that("another acts", |stage| stage.acting().is_some_and(|node| node != A));
    stage.run_for(SECOND);
}

/// R96: the last writes reach only c, long before the next periodic sample.
pub(super) fn the_last_writes_reach_one_replica(mut stage: TestCluster) {
    stage.run_database(NO_LAG);
    stage.replica(B).is_stalled = true;
    stage.isolate(A);
    await_other_master(&mut stage);
}

/// R96: c loses the master first, and b keeps the lease alive while only c gets the writes.
pub(super) fn the_lease_outlasts_a_promise(mut stage: TestCluster) {
    stage.run_database(NO_LAG);
    stage.cut(A, C);
    stage.run_for(Duration::from_millis(400));
    stage.isolate(A);
    stage.run_for(Duration::from_millis(250));
    stage.replica(B).is_stalled = true;
    await_other_master(&mut stage);
}

/// R96: only e has the newest data, and b could win without its vote.
pub(super) fn a_majority_lacks_the_newest_data(mut stage: TestCluster) {
    stage.run_database(NO_LAG);
    [B, C, D].into_iter().for_each(|node| stage.replica(node).is_stalled = true);
    stage.run_for(SECOND);
    stage.crash(A);
    await_other_master(&mut stage);
    assert!(stage.acting() == Some(E), "P8 the newest data of all that are heard wins");
}

/// R97: the successor stops receiving writes while the master's programs are stopping.
pub(super) fn the_successor_misses_the_last_writes(mut stage: TestCluster) {
    stage.run_database(Customs::PLAIN);
    // It applies to programs that start from now on.
    stage.work_stubbornly(A);
    for (from, to) in [(A, B), (B, A)] {
        stage.ask(from, ClientRequest::Transfer { to: Some(configs::name(to)) });
        stage.run_for(SECOND);
    }
    stage.client_request(A, ClientRequest::Transfer { to: Some(configs::name(B)) });
    stage.await_that("it stops", |stage| stage.status(A).acting_until.is_none());
    stage.replica(B).is_stalled = true;
    stage.run_for(SECOND * 5);
    assert!(stage.acting() == Some(A), "P9 a handover to older data is called off");
}

/// R98: the only replica is far behind when all daemons are killed. The master stays away.
pub(super) fn all_restart_without_the_master(mut stage: TestCluster) {
    stage.run_database(LIMITED);
    stage.run_for(SECOND * 10);
    stage.accept_loss();
    stage.replica(B).is_stalled = true;
    stage.run_for(SECOND * 15);
    [A, B, C].into_iter().for_each(|node| stage.crash(node));
    [B, C].into_iter().for_each(|node| stage.restart(node));
    stage.run_for(SECOND * 10);
    assert!(stage.acting().is_none(), "P8 nobody leads who is far behind the lost master");
}

/// R99: all replicas keep up with a busy master, and sample at other times than it.
pub(super) fn replicas_keep_up_under_load(mut stage: TestCluster) {
    stage.replica_times(&[10, 700, 1_400].map(Duration::from_millis));
    stage.run_database(NO_LAG);
    stage.run_for(SECOND * 10);
    for _ in 0..100 {
        stage.run_for(SECOND / 4);
        let is_quiet = [A, B, C].into_iter().all(|node| stage.status(node).blockers.is_empty());
        assert!(is_quiet, "P8 a replica that keeps up is not reported as lagging");
    }
}
