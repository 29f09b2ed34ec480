//! Tests nodes whose data is older than that of other nodes: whether they still get votes, and
//! which node takes over.

use core::time::Duration;

use super::test_cluster::{A, B, C, TestCluster};
use crate::effects::{ClientReply, ClientRequest};
use crate::message::HandoverRefusal;
use crate::status::Ineligibility;
use crate::tests::sim::configs::{self, Customs};
use crate::types::Term;

const SECOND: Duration = Duration::from_secs(1);
/// A duration that is longer than any election back-off with `Timing::LAN`.
const LONG: Duration = Duration::from_secs(10);

/// Returns a cluster of three nodes with `A` as master. A voter refuses a candidate whose data is
/// more than `max_lag` behind its own.
fn with_max_lag(max_lag: u64) -> TestCluster {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(SECOND);
    cluster.edit_customs(A, Customs { max_lag: Some(max_lag), ..Customs::PLAIN });
    cluster.run_for(SECOND);
    cluster
}

/// Sets the data positions of `A`, `B` and `C`, and gives the nodes time to exchange them.
fn set_freshness(cluster: &mut TestCluster, positions: [u64; 3]) {
    for (node, freshness) in positions.into_iter().enumerate() {
        cluster.set_freshness(node, freshness);
    }
    cluster.run_for(SECOND);
}

fn transfer_to(node: usize) -> ClientRequest {
    ClientRequest::Transfer { to: Some(configs::name(node)) }
}

fn force(node: usize) -> ClientRequest {
    ClientRequest::ForceTransfer { to: configs::name(node) }
}

/// Returns whether `answer` reports a successful handover to `node`.
fn is_handover_to(answer: &ClientReply, node: usize) -> bool {
    matches!(answer, ClientReply::HandedOver { to, .. } if *to == configs::name(node))
}

/// Promises: P8
/// R72
#[test]
fn the_preferred_node_does_not_lead_if_another_voter_has_newer_data() {
    let mut cluster = with_max_lag(0);
    // The master has the newest data, which becomes unavailable when it crashes below.
    set_freshness(&mut cluster, [9, 7, 8]);

    let ranking = cluster.ranking(A);
    let b = ranking.iter().find(|ranked_member| ranked_member.id == configs::name(B));
    assert_eq!(
        b.and_then(|ranked_member| ranked_member.ineligibility),
        Some(Ineligibility::DataBehind)
    );

    cluster.crash(A);
    cluster.await_master(C);
}

/// Promises: P7
#[test]
fn a_lag_within_max_lag_does_not_keep_a_node_from_being_elected() {
    let mut cluster = with_max_lag(2);
    set_freshness(&mut cluster, [9, 6, 8]);
    cluster.crash(A);
    cluster.await_master(B);
}

/// Promises: P7
/// R72
#[test]
fn a_master_is_elected_even_if_no_node_knows_its_data_position() {
    let mut cluster = with_max_lag(0);
    cluster.crash(A);
    cluster.await_master(B);
}

/// Promises: P7, P8
#[test]
fn a_node_with_an_unknown_data_position_gives_way_to_a_node_with_a_known_one() {
    let mut cluster = with_max_lag(0);
    cluster.set_freshness(C, 0);
    cluster.run_for(SECOND);
    cluster.crash(A);
    cluster.await_master(C);
}

/// Promises: P7, P10
/// R72
#[test]
fn a_refused_candidate_does_not_raise_the_term_while_it_keeps_retrying() {
    let mut cluster = with_max_lag(0);
    set_freshness(&mut cluster, [9, 7, 8]);
    let before = cluster.term(B);

    cluster.crash(A);
    // `C` refuses to vote for `B`, whose data is older. Block the messages from `C` to `B`, so that
    // `C` cannot be elected either. With no master, `B` keeps retrying.
    cluster.cut_one_way(C, B);
    cluster.run_for(LONG);

    cluster.heal();
    cluster.await_master(C);
    assert!(cluster.term(C) <= Term(before.0 + 2), "{:?} after {before:?}", cluster.term(C));
}

/// Promises: P7
#[test]
fn an_operator_can_force_a_node_with_older_data_to_lead_if_there_is_no_master() {
    let mut cluster = with_max_lag(0);
    set_freshness(&mut cluster, [9, 7, 8]);
    let manual_failover = Customs { max_lag: Some(0), is_automatic: false, ..Customs::PLAIN };
    cluster.edit_customs(A, manual_failover);
    cluster.run_for(SECOND);

    cluster.crash(A);
    cluster.run_for(LONG);

    assert_eq!(cluster.ask(C, transfer_to(B)), ClientReply::HandoverUnknown, "c has newer data");

    let answer = cluster.ask(C, force(B));
    assert!(is_handover_to(&answer, B), "{answer:?}");
}

/// Promises: P9
#[test]
fn a_transfer_to_older_data_has_to_be_forced() {
    for via_node in [A, C] {
        let mut cluster = TestCluster::led_by_a(3);
        cluster.run_for(SECOND);
        set_freshness(&mut cluster, [9, 7, 9]);

        let refusal = HandoverRefusal::DataBehind { master: 9, target: Some(7) };
        let answer = cluster.ask(via_node, transfer_to(B));
        assert_eq!(answer, ClientReply::HandoverRefused(refusal));
        cluster.assert_only_acting(A, SECOND);

        let answer = cluster.ask(via_node, force(B));
        assert!(is_handover_to(&answer, B), "{answer:?}");

        let answer = cluster.ask(via_node, transfer_to(C));
        assert!(is_handover_to(&answer, C), "newer data is no obstacle: {answer:?}");
    }
}

/// Promises: P9
#[test]
fn a_forced_transfer_succeeds_although_all_voters_have_newer_data() {
    let mut cluster = with_max_lag(1);
    set_freshness(&mut cluster, [9, 7, 9]);

    let refusal = HandoverRefusal::DataBehind { master: 9, target: Some(7) };
    assert_eq!(cluster.ask(A, transfer_to(B)), ClientReply::HandoverRefused(refusal));

    let answer = cluster.ask(A, force(B));
    assert!(is_handover_to(&answer, B), "{answer:?}");
}

/// Promises: P8, P9
#[test]
fn a_leaving_master_hands_over_to_a_node_whose_lag_is_within_max_lag() {
    let mut cluster = with_max_lag(1);
    set_freshness(&mut cluster, [9, 7, 8]);
    cluster.leave(A);
    cluster.await_master(C);
}
