//! Scenarios for fast failover. They cover the release of a term after a crash, split votes, and
//! adaptive promise durations. A promise is a voter's commitment not to elect another master for a
//! time.

use core::time::Duration;

use super::{SECOND, TICK};
use crate::effects::{ClientRequest, Input};
use crate::message::{Message, Release};
use crate::tests::sim::configs;
use crate::tests::test_cluster::{A, B, C, TestCluster};
use crate::types::Term;

/// Transfers mastership from A to B and back. Returns the term of A's first mastership.
fn lead_twice(stage: &mut TestCluster) -> Term {
    let first = stage.term(A);
    for (from, to) in [(A, B), (B, A)] {
        stage.ask(from, ClientRequest::Transfer { to: Some(configs::name(to)) });
        stage.await_master(to);
        stage.run_for(SECOND);
    }
    first
}

/// R79: A crashes during its second term as master, whose programs keep running. The restarted
/// daemon finds a stale record on disk, and concludes that the programs of A's first term have
/// ended. It must not release the lease of the second term because of that.
pub(super) fn a_stale_record_is_found(mut stage: TestCluster) {
    let term = lead_twice(&mut stage);
    stage.work_stubbornly(A);
    stage.crash(A);
    stage.restart(A);
    stage.world.feed(A, Input::CrashCleared { term });
    stage.run_for(SECOND);
}

/// R79: A releases its lease, later becomes master again, and is then cut off. A duplicate of the
/// old release reaches the voters. It must not free them from the promises to support A that they
/// have given in its new term.
pub(super) fn a_release_comes_twice(mut stage: TestCluster) {
    let term = lead_twice(&mut stage);
    stage.isolate(A);
    stage.run_for(TICK);

    for voter in [B, C] {
        stage.deliver(
            voter,
            A,
            Message::Release(Release {
                term,
                successor: None,
                is_undone: true,
                is_forced: false,
                cause: None,
            }),
        );
    }
    stage.run_for(SECOND);
}

/// Waits until B and C both run for election, which happens because the caller has slowed down the
/// network. Then speeds up the network, and checks that a master is elected within a second.
fn split_the_vote(stage: &mut TestCluster) {
    let term = stage.term(B);
    stage.await_that("b and c both run for election", |stage| {
        let voted_for_itself = |node| stage.disk(node).vote == Some(configs::name(node));
        [B, C].into_iter().all(|node| stage.term(node) > term && voted_for_itself(node))
    });

    stage.set_delay(Duration::from_millis(1));
    stage.run_for(SECOND);
    assert!(stage.acting().is_some(), "P7 a lost election ends at once");
}

/// R81: the master A loses power, and B and C run for election at the same time. Their promises to
/// support A are shorter than `dead_after`, the time after which a silent node counts as
/// unreachable. So the election begins while both still consider A reachable.
pub(super) fn two_stand_after_a_short_promise(mut stage: TestCluster) {
    stage.run_for(SECOND * 5);
    stage.world.lose_power(A);
    stage.set_delay(TICK * 2);
    split_the_vote(&mut stage);
}

/// R81: B and C run for election at the same time, just after the old master A has restarted. A
/// cannot break the tie, because a node rejects all vote requests for a while after its start.
pub(super) fn two_stand_beside_a_quiet_voter(mut stage: TestCluster) {
    stage.world.lose_power(A);
    stage.run_for(SECOND * 3);
    stage.restart(A);
    stage.set_delay(TICK * 4);
    split_the_vote(&mut stage);
}

/// R82: with adaptive timing, C is cut off while B's disk hangs. The master notices that C's
/// replies are overdue, and asks B for a longer promise of support. B must give it without waiting
/// for a disk write, or the master would lose its lease.
pub(super) fn promises_grow_while_disks_hang(mut stage: TestCluster) {
    stage.run_for(SECOND * 20);
    stage.slow_disk(B, SECOND * 10);
    stage.isolate(C);
    stage.run_for(SECOND * 3);
    assert!(stage.acting() == Some(A), "P7 a promise grows without a write");
}
