//! Tests how long a master that cannot write keeps its lease, during which it sends no alerts,
//! and whether the nodes notice that a disk blocks every commit.

use std::assert_matches;

use core::time::Duration;

use super::test_cluster::{A, B, C, TestCluster};
use super::undoing::slow;
use crate::effects::ClientRequest;
use crate::membership::Failback;
use crate::tests::sim::configs::{Customs, attach, name};
use crate::timing::UNWRITABLE_STOP_MAX;

const SECOND: Duration = Duration::from_secs(1);
const CLEANUP: Duration = Duration::from_mins(10);

/// Returns a cluster whose master `a` has begun to shut down, and needs ten minutes for that.
fn stopping(size: usize) -> TestCluster {
    let mut cluster = TestCluster::led_by_a(size);
    cluster.set_hooks(slow(CLEANUP));
    cluster.leave(A);
    cluster.run_for(SECOND * 60);
    cluster
}

/// Makes every node write to its disk.
fn write(cluster: &mut TestCluster) {
    let document = attach(&cluster.disk(A).accepted, Some(&"alert".into()));
    cluster.client_request(A, ClientRequest::Attach { document });
    cluster.run_for(SECOND);
}

fn is_alive(cluster: &TestCluster) -> bool {
    cluster.world.machines[A].guard.children().is_some()
}

/// R179
#[test]
fn a_stop_ends_30_seconds_after_the_disk_has_failed_filled_up_or_stalled() {
    let faults: [fn(&mut TestCluster); 3] =
        [|it| it.break_disk(A), |it| it.fill_disk(A), |it| it.slow_disk(A, CLEANUP)];

    for (index, fault) in faults.into_iter().enumerate() {
        let mut cluster = stopping(3);
        fault(&mut cluster);
        write(&mut cluster);

        cluster.run_for(UNWRITABLE_STOP_MAX - SECOND * 2);
        assert!(is_alive(&cluster), "fault {index}");
        cluster.run_for(SECOND * 10);
        assert!(!is_alive(&cluster), "fault {index}");
        assert_matches!(cluster.acting(), Some(B | C), "fault {index}");
    }
}

/// R179
#[test]
fn a_stop_keeps_its_whole_time_if_the_disk_recovers() {
    let mut cluster = stopping(3);
    cluster.fill_disk(A);
    write(&mut cluster);
    cluster.run_for(SECOND * 20);

    cluster.mend_disk(A);
    cluster.run_for(CLEANUP / 2);
    assert!(cluster.status(A).stopping_master.is_some() && is_alive(&cluster));
}

/// R179
#[test]
fn the_only_voter_keeps_its_whole_time_because_no_other_could_send_alerts() {
    let mut cluster = stopping(1);
    cluster.fill_disk(A);
    write(&mut cluster);
    cluster.run_for(CLEANUP / 2);
    assert!(cluster.status(A).stopping_master.is_some() && is_alive(&cluster));
    assert_eq!(cluster.status(A).unwritable_voter, Some(name(A)));
}

/// M10
#[test]
fn every_node_knows_whose_disk_keeps_the_master_from_committing() {
    for (stalled, blamed) in [(&[A][..], Some(A)), (&[B], None), (&[B, C], Some(B))] {
        let customs = Customs { is_automatic: false, ..Customs::PLAIN };
        let mut cluster = TestCluster::under(customs, Failback::Never);
        cluster.run_for(SECOND);
        cluster.client_request(A, ClientRequest::Transfer { to: Some(name(A)) });
        cluster.await_master(A);
        let known = |it: &TestCluster| [A, B, C].map(|node| it.status(node).unwritable_voter);

        for node in stalled {
            cluster.slow_disk(*node, SECOND * 20);
        }
        write(&mut cluster);
        cluster.run_for(SECOND * 5);
        assert_eq!(known(&cluster), [blamed; 3].map(|it| it.map(name)), "{stalled:?}");

        for node in stalled {
            cluster.slow_disk(*node, Duration::from_millis(1));
        }
        cluster.run_for(SECOND * 30);
        assert_eq!(known(&cluster), [None, None, None], "{stalled:?}");
    }
}

/// M10
#[test]
fn the_second_of_two_voters_is_blamed_for_a_full_disk_but_not_for_a_restart() {
    let mut cluster = TestCluster::led_by_a(2);
    cluster.restart(B);
    for _ in 0..100 {
        cluster.run_for(SECOND / 20);
        assert_eq!(cluster.status(A).unwritable_voter, None);
    }

    cluster.await_master(A);
    cluster.fill_disk(B);
    write(&mut cluster);
    cluster.run_for(SECOND * 5);
    assert_eq!(cluster.status(A).unwritable_voter, Some(name(B)));
}
