//! Nodes whose data is older than that of others: who still gets votes, and who takes over.

use core::time::Duration;

use super::test_cluster::{A, B, C, TestCluster};
use crate::effects::{ClientReply, ClientRequest};
use crate::message::HandoverRefusal;
use crate::status::Ineligibility;
use crate::tests::sim::configs::{self, Customs};
use crate::types::Term;

const SECOND: Duration = Duration::from_secs(1);
/// Longer than any back-off at the lan timing.
const LONG: Duration = Duration::from_secs(10);

/// Three nodes led by a, whose voters refuse data that is older by more than `max_lag`.
fn with_max_lag(max_lag: u64) -> TestCluster {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(SECOND);
    cluster.edit_customs(A, Customs { max_lag: Some(max_lag), ..Customs::PLAIN });
    cluster.run_for(SECOND);
    cluster
}

fn set_freshness(cluster: &mut TestCluster, all: [u64; 3]) {
    for (node, freshness) in all.into_iter().enumerate() {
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

fn is_led_by(answer: &ClientReply, node: usize) -> bool {
    matches!(answer, ClientReply::HandedOver { to, .. } if *to == configs::name(node))
}

/// Promises: P8
/// R72
#[test]
fn the_preferred_node_does_not_lead_if_another_voter_has_newer_data() {
    let mut cluster = with_max_lag(0);
    // The newest data of all is that of the master. It died with it.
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
fn data_within_the_allowance_prevents_nobody() {
    let mut cluster = with_max_lag(2);
    set_freshness(&mut cluster, [9, 6, 8]);
    cluster.crash(A);
    cluster.await_master(B);
}

/// Promises: P7
/// R72
#[test]
fn where_the_age_of_all_data_is_unknown_somebody_leads() {
    let mut cluster = with_max_lag(0);
    cluster.crash(A);
    cluster.await_master(B);
}

/// Promises: P7, P8
#[test]
fn a_node_whose_data_is_of_unknown_age_waits_for_one_that_knows() {
    let mut cluster = with_max_lag(0);
    cluster.set_freshness(C, 0);
    cluster.run_for(SECOND);
    cluster.crash(A);
    cluster.await_master(C);
}

/// Promises: P7, P10
/// R72
#[test]
fn a_refused_node_raises_no_terms_while_it_keeps_asking() {
    let mut cluster = with_max_lag(0);
    set_freshness(&mut cluster, [9, 7, 8]);
    let before = cluster.term(B);
    cluster.crash(A);
    // The only voter with newer data can vote, but is heard by nobody who could vote for it.
    cluster.cut_one_way(C, B);
    cluster.run_for(LONG);
    cluster.heal();
    cluster.await_master(C);
    assert!(cluster.term(C) <= Term(before.0 + 2), "{:?} after {before:?}", cluster.term(C));
}

/// Promises: P7
#[test]
fn an_operator_can_choose_older_data_where_nobody_else_can_lead() {
    let mut cluster = with_max_lag(0);
    set_freshness(&mut cluster, [9, 7, 8]);
    let unasked = Customs { max_lag: Some(0), is_automatic: false, ..Customs::PLAIN };
    cluster.edit_customs(A, unasked);
    cluster.run_for(SECOND);
    cluster.crash(A);
    cluster.run_for(LONG);
    assert_eq!(cluster.ask(C, transfer_to(B)), ClientReply::HandoverUnknown, "c has newer data");
    let answer = cluster.ask(C, force(B));
    assert!(is_led_by(&answer, B), "{answer:?}");
}

/// Promises: P9
#[test]
fn a_transfer_to_older_data_has_to_be_forced() {
    for asked in [A, C] {
        let mut cluster = TestCluster::led_by_a(3);
        cluster.run_for(SECOND);
        set_freshness(&mut cluster, [9, 7, 9]);
        let refusal = HandoverRefusal::DataBehind { master: 9, target: Some(7) };
        let answer = cluster.ask(asked, transfer_to(B));
        assert_eq!(answer, ClientReply::HandoverRefused(refusal));
        cluster.assert_only_acting(A, SECOND);
        let answer = cluster.ask(asked, force(B));
        assert!(is_led_by(&answer, B), "{answer:?}");
        let answer = cluster.ask(asked, transfer_to(C));
        assert!(is_led_by(&answer, C), "newer data is no obstacle: {answer:?}");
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
    assert!(is_led_by(&answer, B), "{answer:?}");
}

/// Promises: P8, P9
#[test]
fn a_master_that_goes_hands_over_to_data_within_the_allowance() {
    let mut cluster = with_max_lag(1);
    set_freshness(&mut cluster, [9, 7, 8]);
    cluster.leave(A);
    cluster.await_master(C);
}
