//! The reasons in `status` why a failover would fail now, including voters that do not hear each
//! other.

use std::time::Duration;

use crate::membership::Unheard;
use crate::status::FailoverBlocker;
use crate::tests::sim::configs;

use super::test_cluster::{A, B, C, TestCluster};

const A_WHILE: Duration = Duration::from_secs(3);

/// `listener` does not hear `speaker`, which counts once `lost` is gone.
fn apart(lost: usize, listener: usize, speaker: usize) -> FailoverBlocker {
    let [lost, listener, speaker] = [lost, listener, speaker].map(configs::name);
    FailoverBlocker::Apart { without: lost, unheard: Unheard { speaker, listener } }
}

#[test]
fn a_cluster_in_which_all_hear_each_other_bears_the_loss_of_any_node() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(A_WHILE);
    for node in [A, B, C] {
        assert_eq!(cluster.status(node).blockers, []);
    }
}

/// F05
#[test]
fn a_master_whose_followers_do_not_hear_each_other_says_that_nobody_could_take_over() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.cut(B, C);
    cluster.run_for(A_WHILE);
    assert_eq!(cluster.status(A).blockers, [apart(A, C, B)]);
    cluster.crash(A);
    cluster.run_for(A_WHILE * 3);
    assert_eq!(cluster.acting(), None, "it was true");
}

/// F05
#[test]
fn a_follower_without_which_the_master_has_no_majority_says_so() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.cut_one_way(A, C);
    cluster.run_for(A_WHILE);
    let master = cluster.acting().unwrap();
    let between = [A, B, C].into_iter().find(|node| cluster.status(*node).quorum_have == 3);
    let blockers = cluster.status(B).blockers;
    assert!(blockers.contains(&apart(B, C, A)), "{blockers:?}, {master} leads, {between:?}");
}

/// P1
#[test]
fn a_voter_that_is_being_stopped_counts_no_more_from_the_first_moment_on() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(A_WHILE);
    cluster.leave(C);
    assert!(!cluster.is_up(C), "a follower ends at once");
    cluster.run_for(Duration::from_millis(10));
    for node in [A, B] {
        let blockers = cluster.status(node).blockers;
        assert_eq!(blockers, [FailoverBlocker::NotVoteReady(configs::name(C))], "at {node}");
    }
}
