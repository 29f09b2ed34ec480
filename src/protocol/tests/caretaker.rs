//! Where mastership moves by hand only, monitoring outlives the master: a caretaker holds the
//! lease, and nothing acts (N9).

use core::time::Duration;
use std::sync::Arc;

use super::test_cluster::{A, B, C, TestCluster};
use crate::effects::{ClientReply, ClientRequest, EditOutcome};
use crate::membership::{Failback, MemberRole};
use crate::tests::sim::configs::{self, Customs, Settings};
use crate::timing::Timing;

/// Longer than any back-off at the lan timing.
const LONG: Duration = Duration::from_secs(20);

/// Five voters with monitoring and without automatic failover, whose master A has crashed.
fn bereft() -> TestCluster {
    let customs = Customs { is_automatic: false, ..Customs::PLAIN };
    let settings = Settings { customs, ..Settings::plain(Timing::LAN, Failback::Never) };
    let mut document = configs::document(5, settings, 0);
    Arc::make_mut(&mut document.config).is_monitoring = true;
    let mut cluster = TestCluster::cast(&[MemberRole::Voter; 5], settings, 1);
    for node in 0..5 {
        cluster.found_from(node, &document);
        cluster.start(node);
    }
    cluster.run_for(LONG);
    transfer(&mut cluster, A, A);
    cluster.run_for(LONG);
    cluster.crash(A);
    cluster.await_no_master();
    cluster
}

fn transfer(cluster: &mut TestCluster, at: usize, to: usize) {
    let answer = cluster.ask(at, ClientRequest::Transfer { to: Some(configs::name(to)) });
    assert!(matches!(answer, ClientReply::HandedOver { .. }), "{answer:?}");
    cluster.await_master(to);
}

/// Nothing acts for a long time, after which one node holds a lease.
fn caretaker(cluster: &mut TestCluster) -> usize {
    for _ in 0..LONG.as_millis() / 50 {
        cluster.run_for(Duration::from_millis(50));
        assert_eq!(cluster.acting(), None);
    }
    (0..5).find(|node| cluster.is_up(*node) && cluster.status(*node).lease_left.is_some()).unwrap()
}

/// N9
#[test]
fn a_caretaker_commits_attachments_until_the_last_master_is_back() {
    let mut cluster = bereft();
    let node = caretaker(&mut cluster);
    let document = configs::attach(&cluster.disk(node).accepted, Some(&"record".into()));
    let answer = cluster.ask(node, ClientRequest::Attach { document });
    assert!(matches!(answer, ClientReply::Edited(EditOutcome::Committed { .. })), "{answer:?}");
    cluster.restart(A);
    cluster.await_master(A);
    cluster.assert_only_acting(A, LONG);
}

/// N9
#[test]
fn neither_its_stop_nor_the_restart_of_all_lets_another_node_act() {
    let mut cluster = bereft();
    let first = caretaker(&mut cluster);
    cluster.leave(first);
    assert_ne!(caretaker(&mut cluster), first);
    for node in 1..5 {
        if cluster.is_up(node) {
            cluster.crash(node);
        }
        cluster.restart(node);
    }
    caretaker(&mut cluster);
    cluster.restart(A);
    cluster.await_master(A);
}

/// N9
#[test]
fn an_operator_moves_mastership_past_a_caretaker_and_the_old_master_has_no_claim_left() {
    for is_itself in [true, false] {
        let mut cluster = bereft();
        let node = caretaker(&mut cluster);
        let to = if is_itself { node } else { [B, C].into_iter().find(|it| *it != node).unwrap() };
        transfer(&mut cluster, 4, to);
        cluster.run_for(LONG);
        cluster.crash(to);
        cluster.await_no_master();
        caretaker(&mut cluster);
        cluster.restart(A);
        caretaker(&mut cluster);
        cluster.restart(to);
        cluster.await_master(to);
    }
}
