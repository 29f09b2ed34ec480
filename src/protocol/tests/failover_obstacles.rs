//! Tests for the reasons that `status` gives why a failover would currently fail, such as voters
//! that cannot reach each other.

use std::time::Duration;

use crate::membership::Unheard;
use crate::status::FailoverBlocker;
use crate::tests::sim::configs;

use super::test_cluster::{A, B, C, TestCluster};

const A_WHILE: Duration = Duration::from_secs(3);

/// Returns the expected `FailoverBlocker` for a broken link: `listener` receives nothing from
/// `speaker`, so the cluster would have no majority if the node `lost` failed.
fn apart(lost: usize, listener: usize, speaker: usize) -> FailoverBlocker {
    let unheard = Unheard { speaker: configs::name(speaker), listener: configs::name(listener) };
    FailoverBlocker::Apart { without: configs::name(lost), unheard }
}

#[test]
fn a_fully_connected_cluster_reports_no_failover_blockers() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(A_WHILE);
    for node in [A, B, C] {
        assert_eq!(cluster.status(node).blockers, []);
    }
}

/// F05
#[test]
fn a_master_reports_a_blocker_if_its_followers_cannot_reach_each_other() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.cut(B, C);
    cluster.run_for(A_WHILE);
    assert_eq!(cluster.status(A).blockers, [apart(A, C, B)]);

    cluster.crash(A);
    cluster.run_for(A_WHILE * 3);
    assert_eq!(cluster.acting(), None, "the failover fails as predicted");
}

/// F05
#[test]
fn a_follower_reports_a_blocker_if_the_master_has_no_majority_without_it() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.cut_one_way(A, C);
    cluster.run_for(A_WHILE);

    let master = cluster.acting().unwrap();
    // `master` and `fully_connected` are used only in the assertion's message.
    let fully_connected = [A, B, C].into_iter().find(|node| cluster.status(*node).quorum_have == 3);
    let blockers = cluster.status(B).blockers;
    assert!(
        blockers.contains(&apart(B, C, A)),
        "{blockers:?}, {master} leads, {fully_connected:?}"
    );
}

/// P1
#[test]
fn a_voter_that_shuts_down_is_immediately_reported_as_unable_to_vote() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(A_WHILE);

    cluster.leave(C);
    assert!(!cluster.is_up(C), "a follower exits immediately");

    cluster.run_for(Duration::from_millis(10));
    for node in [A, B] {
        let blockers = cluster.status(node).blockers;
        assert_eq!(blockers, [FailoverBlocker::NotVoteReady(configs::name(C))], "at {node}");
    }
}
