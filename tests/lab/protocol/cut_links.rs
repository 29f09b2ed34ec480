//! Tests that there is never a second master when links between nodes are cut, in one or both
//! directions.
//!
//! Each node runs in its own network namespace. The network identifies the nodes by index: alpha is
//! 0, bravo 1 and charlie 2. alpha starts as master. On a machine without namespaces, the tests are
//! skipped with a one-line notice.

use crate::lab::support::namespace_cluster::NamespaceCluster;
use crate::support::cluster::report;

/// F04
#[test]
fn cutting_the_link_between_the_master_and_one_follower_does_not_move_mastership() {
    let Some(scene) = NamespaceCluster::of(3) else { return };
    scene.network.cut(0, 1);
    scene.await_unreachable("bravo", "alpha");
    scene.assert_alpha_stays_master();

    scene.network.heal();
    scene.assert_alpha_stays_master();
}

/// F05
#[test]
fn a_master_whose_packets_to_one_node_are_lost_stays_master() {
    let Some(scene) = NamespaceCluster::of(3) else { return };
    scene.network.cut_one_way(0, 1);
    scene.await_unreachable("bravo", "alpha");
    scene.assert_alpha_stays_master();

    scene.network.heal();
    scene.assert_alpha_stays_master();
}

#[test]
fn a_master_that_receives_nothing_from_one_node_stays_master() {
    let Some(scene) = NamespaceCluster::of(3) else { return };
    scene.network.cut_one_way(1, 0);
    scene.await_unreachable("alpha", "bravo");
    scene.assert_alpha_stays_master();

    scene.network.heal();
    scene.assert_alpha_stays_master();
}

/// F02, F03
#[test]
fn an_isolated_master_stops_before_its_successor_starts_and_later_follows_it() {
    let Some(scene) = NamespaceCluster::of(3) else { return };
    scene.network.isolate(0);
    let (successor, new_term) = scene.await_successor(&["bravo", "charlie"]);
    scene.cluster.until("alpha reports that it has no quorum", |view| {
        (!report(view, "alpha")?.quorum.ok).then_some(())
    });

    scene.network.heal();
    assert_eq!(scene.cluster.await_settled(), (successor, new_term));
}

/// H24
#[test]
fn a_follower_that_was_isolated_causes_no_election_when_it_returns() {
    let Some(scene) = NamespaceCluster::of(3) else { return };
    scene.network.isolate(2);
    scene.cluster.until("charlie reports no quorum and no master", |view| {
        let report = report(view, "charlie")?;
        (!report.quorum.ok && report.master.is_none()).then_some(())
    });

    scene.network.heal();
    scene.assert_alpha_stays_master();
}

#[test]
fn with_every_link_cut_there_is_no_master_until_the_network_is_restored() {
    let Some(scene) = NamespaceCluster::of(3) else { return };
    scene.network.isolate(0);
    scene.network.cut(1, 2);
    scene.await_no_quorum(&["alpha", "bravo", "charlie"]);

    scene.network.heal();
    let (_, new_term) = scene.cluster.await_settled();
    assert!(new_term > scene.term);
}

/// F06
#[test]
fn a_master_that_can_send_but_not_receive_stops_and_is_replaced() {
    let Some(scene) = NamespaceCluster::of(3) else { return };
    scene.network.cut_one_way(1, 0);
    scene.network.cut_one_way(2, 0);

    let (successor, new_term) = scene.await_successor(&["bravo", "charlie"]);
    scene.await_no_quorum(&["alpha"]);
    scene.cluster.assert_stays_master(&successor, new_term);

    scene.network.heal();
    assert_eq!(scene.cluster.await_settled(), (successor, new_term));
}
