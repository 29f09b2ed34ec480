//! Scenarios in which elections depend on how recent each node's copy of a database is (its data
//! *position*). The master keeps writing until its programs have exited.
//!
//! The simulator fails a scenario if a new master lacks confirmed writes, so some scenarios need no
//! assertion.

use core::time::Duration;

use super::{D, E, SECOND};
use crate::effects::ClientRequest;
use crate::outlook::KnownLoss;
use crate::tests::sim::configs::{self, Customs};
use crate::tests::test_cluster::{A, B, C, TestCluster};

/// Settings under which a voter rejects any candidate whose data is older than its own.
const NO_LAG: Customs = Customs { max_lag: Some(0), ..Customs::PLAIN };
/// Settings under which a successor's data position may be at most 100 below that of the lost
/// master.
const LIMITED: Customs = Customs { max_lag_on_failover: Some(100), ..Customs::PLAIN };

/// Waits until a node other than A is master, and then for one more second.
fn await_other_master(stage: &mut TestCluster) {
    stage
        .await_that("another node is master", |stage| stage.acting().is_some_and(|node| node != A));
    stage.run_for(SECOND);
}

/// R96: the master's last writes reach only C. The election comes long before the next periodic
/// measurement of the data positions, but the new master must still have those writes.
pub(super) fn the_last_writes_reach_one_replica(mut stage: TestCluster) {
    stage.run_database(NO_LAG);
    stage.replica(B).is_stalled = true;
    stage.isolate(A);
    await_other_master(&mut stage);
}

/// R96: the master may keep writing after one voter's promise to it has expired. The next master
/// must have those writes.
///
/// C is cut off from the master A first, so its promise expires first. B's promise keeps A's lease
/// valid a little longer. What A writes in that time reaches only the database replica on C.
pub(super) fn the_lease_outlasts_a_promise(mut stage: TestCluster) {
    stage.run_database(NO_LAG);
    stage.cut(A, C);
    stage.run_for(Duration::from_millis(400));
    stage.isolate(A);
    stage.run_for(Duration::from_millis(250));
    stage.replica(B).is_stalled = true;
    await_other_master(&mut stage);
}

/// R96: only E has the newest data. E must win, although B could get a majority without E's vote.
pub(super) fn a_majority_lacks_the_newest_data(mut stage: TestCluster) {
    stage.run_database(NO_LAG);
    for node in [B, C, D] {
        stage.replica(node).is_stalled = true;
    }
    stage.run_for(SECOND);
    stage.crash(A);
    await_other_master(&mut stage);
    assert!(stage.acting() == Some(E), "P8 the newest data of all that are heard wins");
}

/// R307: without any election key, the last writes reach only C, which is on standby.
pub(super) fn only_a_last_resort_has_the_last_writes(mut stage: TestCluster) {
    stage.run_database(Customs { standby: 1 << C, ..Customs::PLAIN });
    stage.replica(B).is_stalled = true;
    stage.isolate(A);
    await_other_master(&mut stage);
}

/// R307: the positions keep rising without a master, so each voter finds the candidate behind.
pub(super) fn positions_rise_without_a_master(mut stage: TestCluster) {
    stage.run_database(Customs::PLAIN);
    stage.accept_loss();
    stage.database().is_always_rising = true;
    stage.crash(A);
    stage.run_for(SECOND * 20);
    assert!(stage.acting().is_some(), "P7 a preference for newer data leaves a master");
}

/// R308: the master is put on standby while both replicas lack its writes.
pub(super) fn a_standby_meets_older_copies(mut stage: TestCluster) {
    stage.run_database(Customs::PLAIN);
    for node in [B, C] {
        stage.replica(node).is_stalled = true;
    }
    stage.run_for(SECOND);
    stage.edit_customs(A, Customs { standby: 1 << A, ..Customs::PLAIN });
    stage.run_for(SECOND * 20);
    assert!(stage.acting() == Some(A), "P9 a voluntary handover loses no data");

    stage.replica(C).is_stalled = false;
    stage.await_master(C);
}

/// R332: the master writes constantly, and is put on standby. Its data is copied every 10 s.
pub(super) fn a_busy_master_has_slow_copies(mut stage: TestCluster) {
    stage.run_database(Customs::PLAIN);
    for node in [B, C] {
        stage.replica(node).is_stalled = true;
    }
    stage.edit_customs(A, Customs { standby: 1 << A, ..Customs::PLAIN });

    for _ in 0..3 {
        stage.run_for(SECOND * 10);
        if stage.acting() != Some(B) {
            stage.replica(B).position = stage.replica(A).position;
        }
    }
    stage.run_for(SECOND);
    assert!(stage.acting() == Some(B), "P9 a busy master moves to a copy that is being fed");
    assert_eq!(stage.status(B).loss, None);
}

/// R331: A crashes at 100, and B continues from 90. A returns, and B is lost too.
pub(super) fn a_former_master_returns_ahead(mut stage: TestCluster) {
    let set_positions = |stage: &mut TestCluster, positions: &[(usize, u64)]| {
        for (node, position) in positions {
            stage.set_freshness(*node, *position);
        }
        stage.run_for(SECOND * 5);
    };
    set_positions(&mut stage, &[(A, 100), (B, 90), (C, 90)]);
    stage.crash(A);
    stage.await_master(B);
    set_positions(&mut stage, &[(B, 95), (C, 95)]);
    stage.restart(A);
    set_positions(&mut stage, &[(A, 100)]);

    stage.crash(B);
    stage.run_for(SECOND * 5);
    assert!(
        stage.acting() == Some(C),
        "P8 the writes of the last master go before those of an earlier one"
    );
}

/// R331: all machines lose power, and the stored position lacks the master's last writes.
pub(super) fn the_master_boots_last(mut stage: TestCluster) {
    stage.run_database(Customs::PLAIN);
    stage.accept_loss();
    stage.run_for(SECOND * 10);
    for node in [A, B, C] {
        stage.replica(node).is_stalled = true;
    }
    stage.run_for(SECOND);

    for node in [A, B, C] {
        stage.crash(node);
    }
    let shared = stage.replica(B).position;
    for node in [B, C] {
        stage.restart(node);
    }
    stage.await_master(B);
    stage.run_for(SECOND * 20);
    assert_eq!(stage.status(B).loss, None);

    stage.restart(A);
    stage.run_for(SECOND * 5);
    let lost = stage.replica(A).position - shared;
    let is_told = stage.status(B).loss == Some(KnownLoss(lost));
    assert!(is_told, "P8 a loss that a returning node shows is reported");
}

/// R97: the successor stops receiving writes while the master's programs are stopping. The handover
/// must be cancelled.
pub(super) fn the_successor_misses_the_last_writes(mut stage: TestCluster) {
    stage.run_database(Customs::PLAIN);

    // `work_stubbornly` makes A's programs slow to stop, but it affects only programs that start
    // later. Move mastership to B and back, so that A starts its programs anew.
    stage.work_stubbornly(A);
    for (from, to) in [(A, B), (B, A)] {
        stage.ask(from, ClientRequest::Transfer { to: Some(configs::name(to)) });
        stage.run_for(SECOND);
    }

    stage.client_request(A, ClientRequest::Transfer { to: Some(configs::name(B)) });
    stage.await_that("a begins to stop", |stage| stage.status(A).acting_until.is_none());
    stage.replica(B).is_stalled = true;
    stage.run_for(SECOND * 5);
    assert!(stage.acting() == Some(A), "P9 a handover to older data is called off");
}

/// R98: the replica on B is far behind the master A when all daemons are killed. Only B and C
/// restart. B must not take over.
pub(super) fn all_restart_without_the_master(mut stage: TestCluster) {
    stage.run_database(LIMITED);
    restart_beside_a_stale_replica(stage);
}

/// R98: the same with a floor, and without any election key.
pub(super) fn all_restart_below_the_floor(mut stage: TestCluster) {
    stage.database().floor_distance = Some(100);
    stage.run_database(Customs::PLAIN);
    restart_beside_a_stale_replica(stage);
}

fn restart_beside_a_stale_replica(mut stage: TestCluster) {
    stage.run_for(SECOND * 10);
    stage.accept_loss();
    stage.replica(B).is_stalled = true;
    stage.run_for(SECOND * 15);

    for node in [A, B, C] {
        stage.crash(node);
    }
    for node in [B, C] {
        stage.restart(node);
    }
    stage.run_for(SECOND * 10);
    assert!(stage.acting().is_none(), "P8 nobody leads who is far behind the lost master");
}

/// R99: the master writes constantly, and all replicas keep up. Each node reads its data position
/// at a different moment, so the reported positions differ. Even so, no replica may be reported as
/// lagging.
pub(super) fn replicas_keep_up_under_load(mut stage: TestCluster) {
    // The `position` command takes a different time on each node.
    stage.replica_times(&[10, 700, 1_400].map(Duration::from_millis));
    stage.run_database(NO_LAG);
    stage.run_for(SECOND * 10);

    for _ in 0..100 {
        stage.run_for(SECOND / 4);
        let has_no_blockers =
            [A, B, C].into_iter().all(|node| stage.status(node).blockers.is_empty());
        assert!(has_no_blockers, "P8 a replica that keeps up is not reported as lagging");
    }
}
