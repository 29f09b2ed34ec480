//! Which node is preferred under each policy, and the settings with which operators overrule it:
//! automatic failover, standby, and which data counts as complete.

use core::time::Duration;

use super::test_cluster::{A, B, C, TestCluster};
use crate::effects::{ClientReply, ClientRequest, EditOutcome, Rejection};
use crate::membership::{ChangeRefusal, Failback, Policy};
use crate::message::HandoverRefusal;
use crate::status::Ineligibility;
use crate::tests::sim::configs::{self, Customs};
use crate::timing::Timing;
use crate::types::NodeId;

/// Longer than any hold-off or back-off at the lan timing.
const LONG: Duration = Duration::from_secs(10);

/// The nodes by the priority that `configs` gives them.
const BY_PRIORITY: [usize; 3] = [B, C, A];

fn under(policy: Policy) -> TestCluster {
    TestCluster::under(Customs { policy, ..Customs::PLAIN }, Failback::Never)
}

fn transfer_to(node: usize) -> ClientRequest {
    ClientRequest::Transfer { to: Some(configs::name(node)) }
}

/// Loses master after master and says who they were.
fn succession(cluster: &mut TestCluster) -> Vec<usize> {
    cluster.await_that("somebody acts", |cluster| cluster.acting().is_some());
    let mut leaders = vec![cluster.acting().expect("just seen")];
    cluster.run_for(LONG);
    let first = leaders[0];
    cluster.crash(first);
    cluster
        .await_that("another acts", |cluster| cluster.acting().is_some_and(|node| node != first));
    leaders.push(cluster.acting().expect("just seen"));
    leaders
}

/// Promises: P8
#[test]
fn the_highest_priority_leads_first() {
    assert_eq!(succession(&mut under(Policy::Priority)), BY_PRIORITY[..2]);
}

/// Promises: P8
#[test]
fn a_node_of_higher_priority_comes_back_only_where_failback_says_so() {
    let mut cluster = under(Policy::Priority);
    cluster.await_master(B);
    cluster.run_for(LONG);
    cluster.crash(B);
    cluster.await_master(C);
    cluster.restart(B);
    cluster.assert_only_acting(C, LONG * 3);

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
fn the_freshest_data_lead_first() {
    let mut cluster = under(Policy::Freshest);
    cluster.await_master(B);
    cluster.set_freshness(A, 7);
    cluster.set_freshness(C, 8);
    cluster.run_for(LONG);
    cluster.crash(B);
    cluster.await_master(C);
}

/// Promises: P8, P9
#[test]
fn a_handover_to_nobody_in_particular_goes_to_the_freshest_data() {
    let mut cluster = under(Policy::Freshest);
    cluster.await_master(B);
    cluster.set_freshness(A, 7);
    cluster.run_for(LONG);
    let answer = cluster.ask(B, ClientRequest::Transfer { to: None });
    assert!(matches!(answer, ClientReply::HandedOver { ref to, .. } if *to == configs::name(A)));
}

/// Promises: P8
#[test]
fn whoever_has_run_longest_leads_first_and_those_as_old_by_the_highest_name() {
    let mut cluster = under(Policy::Seniority);
    cluster.await_master(C);
    cluster.run_for(LONG * 2);
    cluster.crash(B);
    cluster.restart(B);
    cluster.run_for(LONG);
    cluster.crash(C);
    cluster.await_master(A);
    cluster.restart(C);
    cluster.run_for(LONG);
    cluster.crash(A);
    cluster.await_master(B);
}

/// Promises: P7, P8
#[test]
fn mastership_does_not_go_round_among_daemons_of_about_the_same_age() {
    let customs = Customs { policy: Policy::Seniority, ..Customs::PLAIN };
    let mut cluster = TestCluster::under(customs, Failback::After(Duration::from_secs(1)));
    cluster.await_master(C);
    cluster.run_for(Duration::from_secs(3));
    cluster.crash(C);
    cluster.await_master(B);
    cluster.restart(C);
    cluster.assert_only_acting(B, LONG * 4);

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
fn whoever_was_master_last_leads_again_under_sticky() {
    let mut cluster = under(Policy::Sticky);
    cluster.await_master(A);
    cluster.run_for(LONG);
    cluster.ask(A, transfer_to(C));
    cluster.await_master(C);
    cluster.run_for(LONG);
    cluster.isolate(C);
    cluster.isolate(B);
    cluster.await_no_master();
    cluster.heal();
    cluster.await_that("somebody acts", |cluster| cluster.acting().is_some());
    assert_eq!(cluster.acting(), Some(C));
}

/// Promises: P8
#[test]
fn where_failover_is_not_automatic_nobody_takes_over_until_asked() {
    let customs = Customs { is_automatic: false, ..Customs::PLAIN };
    let mut cluster = TestCluster::under(customs, Failback::After(Duration::ZERO));
    cluster.run_for(LONG);
    assert_eq!(cluster.acting(), None, "not even the first one leads unasked");
    cluster.ask(C, transfer_to(C));
    cluster.await_master(C);
    cluster.assert_only_acting(C, LONG * 3);
    cluster.crash(C);
    cluster.run_for(LONG * 3);
    assert_eq!(cluster.acting(), None);
    let answer = cluster.ask(B, transfer_to(A));
    assert!(matches!(answer, ClientReply::HandedOver { ref to, .. } if *to == configs::name(A)));
    cluster.restart(C);
    cluster.assert_only_acting(A, LONG);
}

/// Promises: P7
#[test]
fn where_failover_is_not_automatic_whoever_was_master_last_leads_again_by_itself() {
    let customs = Customs { is_automatic: false, ..Customs::PLAIN };
    let mut cluster = TestCluster::under(customs, Failback::Never);
    cluster.run_for(LONG);
    cluster.ask(B, transfer_to(B));
    cluster.await_master(B);
    cluster.run_for(LONG);
    cluster.isolate(B);
    cluster.await_no_master();
    cluster.run_for(LONG);
    cluster.heal();
    cluster.await_master(B);
    cluster.crash(B);
    cluster.run_for(LONG);
    cluster.restart(B);
    cluster.await_master(B);
}

/// Promises: P8
/// F93
#[test]
fn in_maintenance_sick_work_and_a_better_node_move_nothing_and_an_operator_does() {
    let mut cluster = TestCluster::of(3, Failback::After(LONG));
    cluster.await_master(A);
    cluster.run_for(LONG);
    cluster.ask(A, transfer_to(B));
    cluster.await_master(B);
    let still = Customs { is_automatic: false, ..Customs::PLAIN };
    let answer = cluster.edit_customs(B, still);
    assert!(matches!(answer, ClientReply::Edited(EditOutcome::Committed { .. })), "{answer:?}");
    cluster.set_health(B, false);
    cluster.assert_only_acting(B, LONG * 4);
    cluster.ask(B, transfer_to(C));
    cluster.await_master(C);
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
    assert_eq!(answer, ClientReply::HandoverRefused(HandoverRefusal::Standby), "asked elsewhere");
    cluster.edit_customs(B, Customs::PLAIN);
    cluster.assert_only_acting(B, LONG - Duration::from_secs(1));
    cluster.await_master(A);
}

/// Promises: P7
/// R69
#[test]
fn a_node_on_standby_leads_where_nobody_else_can() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(LONG);
    cluster.edit_customs(A, Customs { standby: 0b110, ..Customs::PLAIN });
    cluster.run_for(Duration::from_secs(1));
    cluster.crash(A);
    cluster.await_that("somebody acts", |cluster| cluster.acting().is_some());
}

/// Promises: P8, P10
/// R68
#[test]
fn where_the_freshest_data_are_required_a_node_out_of_sync_never_leads() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(LONG);
    cluster.edit_customs(A, Customs { lagging: 1 << B, ..Customs::PLAIN });
    cluster.run_for(Duration::from_secs(1));
    let answer = cluster.ask(A, transfer_to(B));
    assert_eq!(answer, ClientReply::HandoverRefused(HandoverRefusal::NotElectable));
    cluster.crash(A);
    cluster.await_master(C);
    cluster.restart(A);
    cluster.run_for(LONG);
    cluster.edit_customs(C, Customs { lagging: 0b011, ..Customs::PLAIN });
    cluster.run_for(Duration::from_secs(1));
    cluster.crash(C);
    cluster.run_for(LONG * 3);
    assert_eq!(cluster.acting(), None, "c alone has all the data");
    let answer = cluster.ask(A, transfer_to(A));
    assert_eq!(answer, ClientReply::HandoverRefused(HandoverRefusal::NotElectable));
    cluster.restart(C);
    cluster.await_master(C);
}

/// Promises: P4
#[test]
fn the_data_of_a_sitting_master_count_as_complete() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(LONG);
    let answer = cluster.edit_customs(A, Customs { lagging: 1 << A, ..Customs::PLAIN });
    let refusal = Rejection::Members(ChangeRefusal::MasterMustLead);
    assert_eq!(answer, ClientReply::Edited(EditOutcome::Rejected(refusal)));
}

/// Promises: P8
#[test]
fn people_see_who_would_lead_in_whose_place_and_what_keeps_the_others_from_it() {
    let mut cluster = under(Policy::Priority);
    cluster.await_master(B);
    cluster.run_for(LONG);
    let customs = Customs { policy: Policy::Priority, standby: 1 << C, ..Customs::PLAIN };
    cluster.edit_customs(B, customs);
    cluster.run_for(Duration::from_secs(1));
    let seen = |cluster: &TestCluster| -> Vec<(NodeId, Option<Ineligibility>)> {
        let ranking = cluster.ranking(A);
        ranking
            .into_iter()
            .map(|ranked_member| (ranked_member.id, ranked_member.ineligibility))
            .collect()
    };
    let [a, b, c] = [A, B, C].map(configs::name);
    let standby = (c.clone(), Some(Ineligibility::Standby));
    assert_eq!(seen(&cluster), [(b.clone(), None), (a.clone(), None), standby.clone()]);
    cluster.crash(B);
    cluster.await_master(A);
    cluster.run_for(LONG);
    assert_eq!(seen(&cluster), [(a, None), (b, Some(Ineligibility::NotHeard)), standby]);
}
