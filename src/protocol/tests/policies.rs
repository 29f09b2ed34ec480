//! Tests which node is preferred under each election policy.
//!
//! Also tests the settings with which operators overrule the policy: automatic failover, standby,
//! and which nodes count as having complete data.

use std::assert_matches;

use core::time::Duration;

use super::test_cluster::{A, B, C, TestCluster};
use crate::effects::{ClientReply, ClientRequest, EditOutcome, Rejection};
use crate::membership::{ChangeRefusal, Failback, Policy};
use crate::message::HandoverRefusal;
use crate::status::Ineligibility;
use crate::tests::sim::configs::{self, Customs};
use crate::timing::Timing;
use crate::types::NodeId;

/// A duration that is longer than any delay before an election with `Timing::LAN`, including the
/// back-off after a failed election.
const LONG: Duration = Duration::from_secs(10);

/// The nodes in descending order of the priority that `configs::priority` gives them.
const BY_PRIORITY: [usize; 3] = [B, C, A];

fn cluster_with(policy: Policy) -> TestCluster {
    TestCluster::under(Customs { policy, ..Customs::PLAIN }, Failback::Never)
}

fn transfer_to(node: usize) -> ClientRequest {
    ClientRequest::Transfer { to: Some(configs::name(node)) }
}

/// Waits for a master, crashes it, and returns that master and its successor.
fn succession(cluster: &mut TestCluster) -> Vec<usize> {
    cluster.await_that("a node acts as master", |cluster| cluster.acting().is_some());
    let first = cluster.acting().expect("a node acts");
    cluster.run_for(LONG);

    cluster.crash(first);
    cluster.await_that("another node acts", |cluster| {
        cluster.acting().is_some_and(|node| node != first)
    });
    let second = cluster.acting().expect("a node acts");
    vec![first, second]
}

/// Promises: P8
#[test]
fn the_highest_priority_leads_first() {
    assert_eq!(succession(&mut cluster_with(Policy::Priority)), BY_PRIORITY[..2]);
}

/// Promises: P8
#[test]
fn a_node_of_higher_priority_takes_mastership_back_only_if_failback_is_enabled() {
    // `B` has the highest priority. Without failback, it does not get mastership back after a
    // crash, and its successor `C` stays master.
    let mut cluster = cluster_with(Policy::Priority);
    cluster.await_master(B);
    cluster.run_for(LONG);

    cluster.crash(B);
    cluster.await_master(C);
    cluster.restart(B);
    cluster.assert_only_acting(C, LONG * 3);

    // With failback, `B` takes over again after the delay.
    let customs = Customs { policy: Policy::Priority, ..Customs::PLAIN };
    let mut cluster = TestCluster::under(customs, Failback::After(LONG));
    cluster.await_master(B);
    cluster.run_for(LONG * 2);

    cluster.crash(B);
    cluster.await_master(C);
    cluster.restart(B);
    cluster.assert_only_acting(C, LONG - Duration::from_secs(1));
    cluster.await_master(B);
}

/// Promises: P8
/// F95
#[test]
fn the_node_with_the_freshest_data_leads_first() {
    let mut cluster = cluster_with(Policy::Freshest);
    // No data position is known yet, so the node with the highest priority is elected.
    cluster.await_master(B);
    cluster.set_freshness(A, 7);
    cluster.set_freshness(C, 8);

    cluster.run_for(LONG);
    cluster.crash(B);
    cluster.await_master(C);
}

/// Promises: P8, P9
#[test]
fn a_handover_without_a_target_goes_to_the_node_with_the_freshest_data() {
    let mut cluster = cluster_with(Policy::Freshest);
    cluster.await_master(B);
    cluster.set_freshness(A, 7);
    cluster.run_for(LONG);
    let answer = cluster.ask(B, ClientRequest::Transfer { to: None });
    assert_matches!(answer, ClientReply::HandedOver { ref to, .. } if *to == configs::name(A));
}

/// Promises: P8
#[test]
fn the_longest_running_node_leads_first_and_the_highest_name_breaks_a_tie() {
    // The `Seniority` policy prefers the daemon with the longest uptime. All daemons start at the
    // same time here, so the highest name (`C`) breaks the tie.
    let mut cluster = cluster_with(Policy::Seniority);
    cluster.await_master(C);
    cluster.run_for(LONG * 2);

    // Restart the daemon of `B`, so that `A` becomes the follower with the longest uptime.
    cluster.crash(B);
    cluster.restart(B);
    cluster.run_for(LONG);

    cluster.crash(C);
    cluster.await_master(A);
    cluster.restart(C);

    // When `A` crashes, `B` takes over, because its uptime is longer than that of the restarted
    // `C`.
    cluster.run_for(LONG);
    cluster.crash(A);
    cluster.await_master(B);
}

/// Promises: P7, P8
#[test]
fn mastership_does_not_rotate_among_daemons_of_about_the_same_age() {
    let customs = Customs { policy: Policy::Seniority, ..Customs::PLAIN };
    let mut cluster = TestCluster::under(customs, Failback::After(Duration::from_secs(1)));
    cluster.await_master(C);
    cluster.run_for(Duration::from_secs(3));

    // `B` takes over from the crashed `C`. `A` has the same uptime as `B`, so it does not take
    // mastership away from `B`.
    cluster.crash(C);
    cluster.await_master(B);
    cluster.restart(C);
    cluster.assert_only_acting(B, LONG * 4);

    // In contrast, a large difference in uptime does move mastership. `C` is restarted and made
    // master, and then hands back to `B`, which has been running for much longer.
    cluster.crash(C);
    cluster.restart(C);
    cluster.run_for(LONG);
    cluster.ask(B, transfer_to(C));
    cluster.await_master(C);
    cluster.await_master(B);
    cluster.assert_only_acting(B, LONG * 4);
}

/// Promises: P8
#[test]
fn under_the_sticky_policy_the_last_master_is_elected_again() {
    let mut cluster = cluster_with(Policy::Sticky);
    cluster.await_master(A);
    cluster.run_for(LONG);
    cluster.ask(A, transfer_to(C));
    cluster.await_master(C);
    cluster.run_for(LONG);

    // Isolate all three nodes from each other. The master `C` loses its majority and has to stop.
    cluster.isolate(C);
    cluster.isolate(B);
    cluster.await_no_master();

    cluster.heal();
    cluster.await_that("a node acts as master", |cluster| cluster.acting().is_some());
    assert_eq!(cluster.acting(), Some(C));
}

/// Promises: P8
#[test]
fn without_automatic_failover_no_node_takes_over_until_an_operator_asks() {
    let customs = Customs { is_automatic: false, ..Customs::PLAIN };
    let mut cluster = TestCluster::under(customs, Failback::After(Duration::ZERO));
    cluster.run_for(LONG);
    assert_eq!(cluster.acting(), None, "even the first master must be requested");

    cluster.ask(C, transfer_to(C));
    cluster.await_master(C);
    cluster.assert_only_acting(C, LONG * 3);

    cluster.crash(C);
    cluster.run_for(LONG * 3);
    assert_eq!(cluster.acting(), None);

    let answer = cluster.ask(B, transfer_to(A));
    assert_matches!(answer, ClientReply::HandedOver { ref to, .. } if *to == configs::name(A));

    cluster.restart(C);
    cluster.assert_only_acting(A, LONG);
}

/// Promises: P7
#[test]
fn without_automatic_failover_the_last_master_resumes_by_itself() {
    let customs = Customs { is_automatic: false, ..Customs::PLAIN };
    let mut cluster = TestCluster::under(customs, Failback::Never);
    cluster.run_for(LONG);
    cluster.ask(B, transfer_to(B));
    cluster.await_master(B);
    cluster.run_for(LONG);

    // `B` becomes master again by itself after a partition.
    cluster.isolate(B);
    cluster.await_no_master();
    cluster.run_for(LONG);
    cluster.heal();
    cluster.await_master(B);

    // After a crash and a restart, `B` also becomes master again by itself.
    cluster.crash(B);
    cluster.run_for(LONG);
    cluster.restart(B);
    cluster.await_master(B);
}

/// Promises: P8
/// F93
#[test]
fn in_maintenance_only_an_operator_moves_mastership_not_health_or_failback() {
    let mut cluster = TestCluster::of(3, Failback::After(LONG));
    cluster.await_master(A);
    cluster.run_for(LONG);
    cluster.ask(A, transfer_to(B));
    cluster.await_master(B);

    let maintenance = Customs { is_automatic: false, ..Customs::PLAIN };
    let answer = cluster.edit_customs(B, maintenance);
    assert_matches!(answer, ClientReply::Edited(EditOutcome::Committed { .. }));

    // During maintenance, neither a failed health check nor the preference for `A` moves
    // mastership. Only a transfer does.
    cluster.set_health(B, false);
    cluster.assert_only_acting(B, LONG * 4);

    cluster.ask(B, transfer_to(C));
    cluster.await_master(C);

    // The failback happens once maintenance has ended.
    cluster.edit_customs(C, Customs::PLAIN);
    cluster.await_master(A);
}

/// Promises: P9
#[test]
fn a_master_put_on_standby_hands_over_at_once_and_comes_back_by_failback() {
    let mut cluster = TestCluster::of(3, Failback::After(LONG));
    cluster.await_master(A);
    cluster.run_for(LONG);

    let before = cluster.now();
    cluster.edit_customs(A, Customs { standby: 1 << A, ..Customs::PLAIN });
    cluster.await_master(B);
    assert!(cluster.now() - before < Timing::LAN.heartbeat() * 3, "{:?}", cluster.now() - before);
    cluster.assert_only_acting(B, LONG * 3);

    let answer = cluster.ask(B, transfer_to(A));
    assert_eq!(answer, ClientReply::HandoverRefused(HandoverRefusal::Standby));
    let answer = cluster.ask(C, transfer_to(A));
    assert_eq!(answer, ClientReply::HandoverRefused(HandoverRefusal::Standby), "via a follower");

    cluster.edit_customs(B, Customs::PLAIN);
    cluster.assert_only_acting(B, LONG - Duration::from_secs(1));
    cluster.await_master(A);
}

/// Promises: P7
/// R69
#[test]
fn a_node_on_standby_leads_if_no_other_node_can() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(LONG);
    cluster.edit_customs(A, Customs { standby: (1 << B) | (1 << C), ..Customs::PLAIN });
    cluster.run_for(Duration::from_secs(1));
    cluster.crash(A);
    cluster.await_that("a node acts as master", |cluster| cluster.acting().is_some());
}

/// Promises: P8, P10
/// R68
#[test]
fn a_node_that_is_marked_as_out_of_sync_never_leads() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(LONG);
    // `lagging` is the bit mask of the nodes that are marked as out of sync.
    cluster.edit_customs(A, Customs { lagging: 1 << B, ..Customs::PLAIN });
    cluster.run_for(Duration::from_secs(1));

    let answer = cluster.ask(A, transfer_to(B));
    assert_eq!(answer, ClientReply::HandoverRefused(HandoverRefusal::NotElectable));

    cluster.crash(A);
    cluster.await_master(C);

    cluster.restart(A);
    cluster.run_for(LONG);
    cluster.edit_customs(C, Customs { lagging: (1 << A) | (1 << B), ..Customs::PLAIN });
    cluster.run_for(Duration::from_secs(1));
    cluster.crash(C);
    cluster.run_for(LONG * 3);
    assert_eq!(cluster.acting(), None, "only c has complete data");

    let answer = cluster.ask(A, transfer_to(A));
    assert_eq!(answer, ClientReply::HandoverRefused(HandoverRefusal::NotElectable));

    cluster.restart(C);
    cluster.await_master(C);
}

/// Promises: P4
#[test]
fn the_current_master_cannot_be_marked_as_out_of_sync() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(LONG);
    let answer = cluster.edit_customs(A, Customs { lagging: 1 << A, ..Customs::PLAIN });
    let refusal = Rejection::Members(ChangeRefusal::MasterMustLead);
    assert_eq!(answer, ClientReply::Edited(EditOutcome::Rejected(refusal)));
}

/// Promises: P8
#[test]
fn the_ranking_shows_the_order_of_succession_and_why_nodes_are_ineligible() {
    let mut cluster = cluster_with(Policy::Priority);
    cluster.await_master(B);
    cluster.run_for(LONG);
    let customs = Customs { policy: Policy::Priority, standby: 1 << C, ..Customs::PLAIN };
    cluster.edit_customs(B, customs);
    cluster.run_for(Duration::from_secs(1));

    let ranking_at_a = |cluster: &TestCluster| -> Vec<(NodeId, Option<Ineligibility>)> {
        let ranking = cluster.ranking(A);
        ranking
            .into_iter()
            .map(|ranked_member| (ranked_member.id, ranked_member.ineligibility))
            .collect()
    };

    let [a, b, c] = [A, B, C].map(configs::name);
    let standby = (c.clone(), Some(Ineligibility::Standby));
    assert_eq!(ranking_at_a(&cluster), [(b.clone(), None), (a.clone(), None), standby.clone()]);

    cluster.crash(B);
    cluster.await_master(A);
    cluster.run_for(LONG);
    assert_eq!(ranking_at_a(&cluster), [(a, None), (b, Some(Ineligibility::NotHeard)), standby]);
}
