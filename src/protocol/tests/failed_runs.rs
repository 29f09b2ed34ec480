//! What is known against a node keeps mastership away from it, until an operator or an outage asks
//! for another attempt (R41, R177).

use core::time::Duration;

use super::fitness::{crashed, failing, has_crashed, report, transfer};
use super::test_cluster::{A, B, C, TestCluster};
use super::undoing::FAILING;
use crate::effects::{ClientReply, ClientRequest, Input, StepDownReason};
use crate::fitness::{Fitness, ServiceFitness};
use crate::membership::Failback;
use crate::message::HandoverRefusal;
use crate::tests::sim::configs::name;
use crate::timing::Timing;

const SECOND: Duration = Duration::from_secs(1);
const MINUTE: Duration = Duration::from_secs(60);

/// A fit node whose service `web` is like this.
pub(super) fn with_web(web: ServiceFitness) -> Fitness {
    let mut fitness = failing(&[]);
    fitness.services.insert("web".into(), web);
    fitness
}

pub(super) fn outdated() -> Fitness {
    with_web(ServiceFitness { is_outdated: true, ..ServiceFitness::default() })
}

/// `b` is master, and the failback to `a` is due in five seconds.
pub(super) fn before_a_failback(mut cluster: TestCluster) -> TestCluster {
    cluster.run_for(SECOND);
    cluster.edit(A, Failback::After(SECOND * 5));
    cluster.run_for(SECOND);
    assert!(matches!(cluster.ask(A, transfer(B)), ClientReply::HandedOver { .. }));
    cluster
}

/// `cache` crashes on each master in turn.
fn crash_on_every_node(cluster: &mut TestCluster) {
    report(cluster, [failing(&[]), failing(&[]), failing(&[])]);
    for (node, next) in [(A, B), (B, C)] {
        cluster.report_fitness(node, crashed());
        cluster.await_master(next);
        cluster.report_fitness(node, has_crashed());
    }
    cluster.report_fitness(C, crashed());
}

pub(crate) fn crash_a_service_wherever_it_starts(mut cluster: TestCluster) {
    crash_on_every_node(&mut cluster);
    let term = cluster.term(C);
    cluster.run_for(MINUTE);
    assert!(cluster.term(C) == term, "P8 a service that crashes everywhere moves once per node");
}

/// R177
#[test]
fn a_service_that_crashes_wherever_it_starts_is_tried_once_on_each_node() {
    let mut cluster = TestCluster::led_by_a(3);
    crash_on_every_node(&mut cluster);
    cluster.assert_only_acting(C, MINUTE * 4);
}

/// R177
#[test]
fn a_node_whose_failed_run_is_disproved_takes_over_from_a_failing_master() {
    let mut cluster = TestCluster::led_by_a(3);
    crash_on_every_node(&mut cluster);
    cluster.report_fitness(B, failing(&[]));
    cluster.await_master(B);
}

/// R177
#[test]
fn only_a_transfer_that_names_the_node_tries_a_failed_run_again() {
    let mut cluster = TestCluster::led_by_a(3);
    report(&mut cluster, [failing(&[]), has_crashed(), failing(&["cache"])]);
    let refused = ClientReply::HandoverRefused(HandoverRefusal::Unhealthy);
    assert_eq!(cluster.ask(A, ClientRequest::Transfer { to: None }), refused);
    assert_eq!(cluster.ask(A, transfer(C)), refused);
    assert!(matches!(cluster.ask(A, transfer(B)), ClientReply::HandedOver { .. }));
}

/// R177
#[test]
fn a_node_with_a_failed_run_is_the_last_resort_of_a_failover() {
    let mut cluster = TestCluster::led_by_a(3);
    report(&mut cluster, [failing(&[]), has_crashed(), failing(&[])]);
    cluster.crash(A);
    cluster.await_master(C);
    cluster.restart(A);
    cluster.report_fitness(A, failing(&["cache", "web"]));
    cluster.run_for(SECOND * 5);
    cluster.crash(C);
    cluster.await_master(B);
}

/// R177
#[test]
fn a_service_that_works_again_does_not_move_to_a_node_on_which_it_has_failed() {
    let mut cluster = TestCluster::led_by_a(3);
    report(&mut cluster, [has_crashed(), has_crashed(), has_crashed()]);
    cluster.assert_only_acting(A, MINUTE);
}

pub(crate) fn prefer_an_outdated_node(cluster: TestCluster) {
    let mut cluster = before_a_failback(cluster);
    cluster.report_fitness(A, outdated());
    cluster.run_for(SECOND * 20);
    assert!(cluster.acting() == Some(B), "P8 a failback undoes no change");
}

/// R41
#[test]
fn no_failback_goes_to_a_node_against_which_anything_is_known() {
    let of_older_release = Fitness { unfitness: None, ..has_crashed() };
    let lacks_backup = with_web(ServiceFitness { awaits_backup: true, ..Default::default() });
    let stopped = with_web(ServiceFitness { is_stopped_after_failure: true, ..Default::default() });
    let unanswered = with_web(ServiceFitness { is_unanswered: true, ..Default::default() });
    for known in [has_crashed(), of_older_release, outdated(), lacks_backup, stopped, unanswered] {
        let mut cluster = before_a_failback(TestCluster::led_by_a(3));
        cluster.report_fitness(A, known);
        cluster.assert_only_acting(B, MINUTE);
        assert_eq!(cluster.status(C).failback, None);
        cluster.report_fitness(A, failing(&[]));
        cluster.await_master(A);
    }
}

/// R41
#[test]
fn no_failback_begins_while_the_last_stop_of_the_master_has_failed() {
    let mut cluster = before_a_failback(TestCluster::led_by_a(3));
    let web = ServiceFitness { runs_after_failed_stop: true, ..ServiceFitness::default() };
    cluster.report_fitness(B, with_web(web));
    cluster.assert_only_acting(B, MINUTE);
    cluster.report_fitness(B, failing(&[]));
    cluster.await_master(A);
}

pub(crate) fn fail_to_undo_for_a_failback(cluster: TestCluster) {
    let mut cluster = before_a_failback(cluster);
    cluster.set_hooks(FAILING);
    let first = cluster.term(B).0;
    cluster.run_for(MINUTE * 2);
    assert!(cluster.term(B).0 == first + 1, "P8 a failback that was called off is not repeated");
}

/// R41, R85
#[test]
fn a_failback_that_a_hook_has_called_off_is_not_tried_again() {
    fail_to_undo_for_a_failback(TestCluster::led_by_a(3));
}

/// R41
#[test]
fn a_node_that_has_given_up_for_a_hook_gets_no_failback_until_its_hooks_change() {
    let mut cluster = TestCluster::of(3, Failback::After(SECOND * 5));
    cluster.await_master(A);
    cluster.run_for(SECOND);
    cluster
        .ask(A, ClientRequest::StepDown { hold_off: SECOND, reason: StepDownReason::HookFailed });
    cluster.await_master(B);
    cluster.assert_only_acting(B, MINUTE);
    assert!(!cluster.ranking(C).iter().any(|it| it.id == name(A) && it.prospect.would_run("web")));
    cluster.world.feed(A, Input::HooksChanged);
    cluster.await_master(A);
}

/// R176
#[test]
fn a_failover_prefers_a_node_with_current_files() {
    let mut cluster = TestCluster::led_by_a(3);
    report(&mut cluster, [failing(&[]), outdated(), outdated()]);
    cluster.report_fitness(C, failing(&[]));
    cluster.run_for(SECOND);
    cluster.crash(A);
    cluster.await_that("another acts", |it| it.acting().is_some_and(|node| node != A));
    assert_eq!(cluster.acting(), Some(C));
}

/// R230
#[test]
fn after_a_restart_of_all_nodes_the_outdated_ones_wait_for_a_current_one_that_starts_later() {
    let mut cluster = TestCluster::led_by_a(3);
    // Every node has given a promise by then, and so has a quiet period.
    cluster.run_for(SECOND * 3);
    [A, B, C].into_iter().for_each(|node| cluster.crash(node));
    for (node, fitness) in [(A, outdated()), (B, outdated()), (C, failing(&[]))] {
        cluster.restart(node);
        cluster.report_fitness(node, fitness);
        cluster.run_for(Timing::LAN.dead_after() / 4);
    }
    cluster.await_that("a node acts", |it| it.acting().is_some());
    assert_eq!(cluster.acting(), Some(C));
}

/// R41
#[test]
fn a_planned_failback_is_dropped_if_the_reply_of_the_preferred_node_has_a_doubt() {
    let mut cluster = before_a_failback(TestCluster::led_by_a(3));
    cluster.await_that("the failback is planned", |cluster| {
        cluster.world.machines[B].node.as_ref().is_some_and(|node| node.plans_handover())
    });
    let awaits_backup = ServiceFitness { awaits_backup: true, ..ServiceFitness::default() };
    cluster.report_fitness(A, with_web(awaits_backup));
    cluster.assert_only_acting(B, MINUTE);
}
