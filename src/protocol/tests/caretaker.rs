//! Tests for the caretaker, which keeps monitoring alive when the master is lost and automatic
//! failover is off. The caretaker holds the lease, but runs no services (N9).

use std::assert_matches;

use core::time::Duration;
use std::sync::Arc;

use super::test_cluster::{A, B, C, TestCluster};
use crate::effects::{ClientReply, ClientRequest, EditOutcome};
use crate::membership::{Failback, MemberRole};
use crate::tests::sim::configs::{self, Customs, Settings};
use crate::timing::Timing;

/// A duration longer than any election backoff under `Timing::LAN`.
const LONG: Duration = Duration::from_secs(20);

/// Returns a cluster of five voters with monitoring on and automatic failover off. Its master `a`
/// has crashed.
fn with_crashed_master() -> TestCluster {
    let customs = Customs { is_automatic: false, ..Customs::PLAIN };
    let settings = Settings { customs, ..Settings::plain(Timing::LAN, Failback::Never) };
    let mut document = configs::document(5, settings, 0);
    Arc::make_mut(&mut document.config).is_monitoring = true;

    let mut cluster = TestCluster::with_roles(&[MemberRole::Voter; 5], settings, 1);
    for node in 0..5 {
        cluster.found_from(node, &document);
        cluster.start(node);
    }

    cluster.run_for(LONG);
    // Transfer mastership to `a` explicitly, so that all nodes store `a` as the last master.
    transfer(&mut cluster, A, A);
    cluster.run_for(LONG);

    cluster.crash(A);
    cluster.await_no_master();
    cluster
}

/// Asks node `at` to transfer mastership to node `to`, and waits until `to` is master.
fn transfer(cluster: &mut TestCluster, at: usize, to: usize) {
    let answer = cluster.ask(at, ClientRequest::Transfer { to: Some(configs::name(to)) });
    assert_matches!(answer, ClientReply::HandedOver { .. });
    cluster.await_master(to);
}

/// Asserts that no node becomes an active master for a long time, and then returns the caretaker,
/// which is the node that holds the lease.
fn await_caretaker(cluster: &mut TestCluster) -> usize {
    for _ in 0..LONG.as_millis() / 50 {
        cluster.run_for(Duration::from_millis(50));
        assert_eq!(cluster.acting(), None);
    }

    (0..5).find(|node| cluster.is_up(*node) && cluster.status(*node).lease_left.is_some()).unwrap()
}

/// N9
#[test]
fn a_caretaker_commits_attachments_until_the_last_master_is_back() {
    let mut cluster = with_crashed_master();
    let node = await_caretaker(&mut cluster);

    let document = configs::attach(&cluster.disk(node).accepted, Some(&"record".into()));
    let answer = cluster.ask(node, ClientRequest::Attach { document });
    assert_matches!(answer, ClientReply::Edited(EditOutcome::Committed { .. }));

    cluster.restart(A);
    cluster.await_master(A);
    cluster.assert_only_acting(A, LONG);
}

/// N9
#[test]
fn no_other_node_becomes_master_when_the_caretaker_stops_or_all_nodes_restart() {
    let mut cluster = with_crashed_master();
    let first = await_caretaker(&mut cluster);

    cluster.leave(first);
    assert_ne!(await_caretaker(&mut cluster), first);

    for node in 1..5 {
        if cluster.is_up(node) {
            cluster.crash(node);
        }
        cluster.restart(node);
    }
    await_caretaker(&mut cluster);

    cluster.restart(A);
    cluster.await_master(A);
}

/// N9
#[test]
fn a_manual_transfer_overrides_the_caretaker_and_replaces_the_last_master() {
    for targets_caretaker in [true, false] {
        let mut cluster = with_crashed_master();
        let caretaker = await_caretaker(&mut cluster);
        let target = if targets_caretaker {
            caretaker
        } else {
            [B, C].into_iter().find(|it| *it != caretaker).unwrap()
        };

        // Send the request through the fifth node, `e`.
        transfer(&mut cluster, 4, target);
        cluster.run_for(LONG);

        cluster.crash(target);
        cluster.await_no_master();
        await_caretaker(&mut cluster);

        // `A` was the first master, but `target` was the last. Only the last master may resume, so
        // restarting `A` does not bring back an active master.
        cluster.restart(A);
        await_caretaker(&mut cluster);

        cluster.restart(target);
        cluster.await_master(target);
    }
}
