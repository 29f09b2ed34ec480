//! Tests that mastership avoids a node with a known problem, such as a service that failed there.
//! The node is tried again only on an operator's request or during an outage (R41, R177).

use std::assert_matches;

use core::time::Duration;

use super::fitness::{
    all_healthy, cache_down, cache_failed_last_run, report, transfer, with_failing_probes,
};
use super::test_cluster::{A, B, C, TestCluster};
use super::undoing::FAILING;
use crate::effects::{ClientReply, ClientRequest, Input, StepDownReason};
use crate::fitness::{Fitness, ServiceFitness};
use crate::membership::Failback;
use crate::message::HandoverRefusal;
use crate::tests::sim::configs::name;
use crate::timing::Timing;

const SECOND: Duration = Duration::from_secs(1);
const MINUTE: Duration = Duration::from_mins(1);

/// Returns the report of a fit node whose service `web` is in the given state.
pub(super) fn with_web(web: ServiceFitness) -> Fitness {
    let mut fitness = all_healthy();
    fitness.services.insert("web".into(), web);
    fitness
}

/// Returns the report of a fit node whose definition of the service `web` is outdated.
pub(super) fn outdated() -> Fitness {
    with_web(ServiceFitness { is_outdated: true, ..ServiceFitness::default() })
}

/// Transfers mastership to `b`, so that the failback to `a` is due in five seconds.
pub(super) fn before_a_failback(mut cluster: TestCluster) -> TestCluster {
    cluster.run_for(SECOND);
    cluster.edit(A, Failback::After(SECOND * 5));
    cluster.run_for(SECOND);

    assert_matches!(cluster.ask(A, transfer(B)), ClientReply::HandedOver { .. });
    cluster
}

/// Crashes the service `cache` on `a`, `b` and `c` in turn, each while it is master.
fn crash_on_every_node(cluster: &mut TestCluster) {
    report(cluster, [all_healthy(), all_healthy(), all_healthy()]);
    for (node, next) in [(A, B), (B, C)] {
        cluster.report_fitness(node, cache_down());
        cluster.await_master(next);
        cluster.report_fitness(node, cache_failed_last_run());
    }
    cluster.report_fitness(C, cache_down());
}

/// Crashes a service on every node in turn, and asserts that mastership then stays on the last
/// node.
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
fn a_node_whose_failed_run_is_cleared_takes_over_from_a_failing_master() {
    let mut cluster = TestCluster::led_by_a(3);
    crash_on_every_node(&mut cluster);
    cluster.report_fitness(B, all_healthy());
    cluster.await_master(B);
}

/// R177
#[test]
fn a_transfer_goes_to_a_node_with_a_failed_run_only_if_it_names_that_node() {
    let mut cluster = TestCluster::led_by_a(3);
    report(&mut cluster, [all_healthy(), cache_failed_last_run(), with_failing_probes(&["cache"])]);

    let refused = ClientReply::HandoverRefused(HandoverRefusal::Unhealthy);
    assert_eq!(cluster.ask(A, ClientRequest::Transfer { to: None }), refused);
    assert_eq!(cluster.ask(A, transfer(C)), refused);
    assert_matches!(cluster.ask(A, transfer(B)), ClientReply::HandedOver { .. });
}

/// R177
#[test]
fn a_node_with_a_failed_run_is_the_last_resort_of_a_failover() {
    let mut cluster = TestCluster::led_by_a(3);
    report(&mut cluster, [all_healthy(), cache_failed_last_run(), all_healthy()]);

    cluster.crash(A);
    cluster.await_master(C);

    // Once `a` is back with two failing probes, `b` with its one failed run is the best node left.
    cluster.restart(A);
    cluster.report_fitness(A, with_failing_probes(&["cache", "web"]));
    cluster.run_for(SECOND * 5);
    cluster.crash(C);
    cluster.await_master(B);
}

/// R177
#[test]
fn a_service_that_works_again_does_not_move_to_a_node_on_which_it_has_failed() {
    let mut cluster = TestCluster::led_by_a(3);
    report(
        &mut cluster,
        [cache_failed_last_run(), cache_failed_last_run(), cache_failed_last_run()],
    );
    cluster.assert_only_acting(A, MINUTE);
}

/// Gives the preferred node `a` an outdated service file, and asserts that no failback happens.
pub(crate) fn prefer_an_outdated_node(cluster: TestCluster) {
    let mut cluster = before_a_failback(cluster);
    cluster.report_fitness(A, outdated());
    cluster.run_for(SECOND * 20);
    assert!(cluster.acting() == Some(B), "P8 a failback undoes no change");
}

/// R41
#[test]
fn there_is_no_failback_to_a_node_with_any_known_problem() {
    // Each of these values describes a node with a different problem. In the first, the node lists
    // a failed service but claims to be fit.
    let claims_to_be_fit = Fitness { unfitness: None, ..cache_failed_last_run() };
    let lacks_backup = with_web(ServiceFitness { awaits_backup: true, ..Default::default() });
    let stopped = with_web(ServiceFitness { is_stopped_after_failure: true, ..Default::default() });
    let unanswered = with_web(ServiceFitness { is_unanswered: true, ..Default::default() });

    for fitness in
        [cache_failed_last_run(), claims_to_be_fit, outdated(), lacks_backup, stopped, unanswered]
    {
        let mut cluster = before_a_failback(TestCluster::led_by_a(3));

        cluster.report_fitness(A, fitness);
        cluster.assert_only_acting(B, MINUTE);
        assert_eq!(cluster.status(C).failback, None);

        cluster.report_fitness(A, all_healthy());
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

    cluster.report_fitness(B, all_healthy());
    cluster.await_master(A);
}

/// Makes the master's cleanup hook fail during a failback, and asserts that the cancelled failback
/// is not repeated.
pub(crate) fn fail_to_undo_for_a_failback(cluster: TestCluster) {
    let mut cluster = before_a_failback(cluster);
    cluster.set_hooks(FAILING);

    let first_term = cluster.term(B).0;
    cluster.run_for(MINUTE * 2);
    // The first failback is cancelled, so `B` resumes as master in the next term. A higher term
    // would show that the failback was attempted again.
    assert!(
        cluster.term(B).0 == first_term + 1,
        "P8 a failback that was called off is not repeated"
    );
}

/// R41, R85
#[test]
fn a_failback_that_was_cancelled_by_a_failing_hook_is_not_retried() {
    fail_to_undo_for_a_failback(TestCluster::led_by_a(3));
}

/// R41
#[test]
fn a_node_that_stepped_down_for_a_failing_hook_gets_no_failback_until_hooks_change() {
    let mut cluster = TestCluster::of(3, Failback::After(SECOND * 5));
    cluster.await_master(A);
    cluster.run_for(SECOND);

    cluster
        .ask(A, ClientRequest::StepDown { hold_off: SECOND, reason: StepDownReason::HookFailed });
    cluster.await_master(B);
    cluster.assert_only_acting(B, MINUTE);

    // The ranking shows that `a` is not expected to be able to run the service.
    assert!(!cluster.ranking(C).iter().any(|it| it.id == name(A) && it.prospect.would_run("web")));
    cluster.world.feed(A, Input::HooksChanged);
    cluster.await_master(A);
}

/// R176
#[test]
fn a_failover_prefers_a_node_with_current_files() {
    let mut cluster = TestCluster::led_by_a(3);
    report(&mut cluster, [all_healthy(), outdated(), outdated()]);
    cluster.report_fitness(C, all_healthy());
    cluster.run_for(SECOND);

    cluster.crash(A);
    cluster.await_that("another node is master", |it| it.acting().is_some_and(|node| node != A));
    assert_eq!(cluster.acting(), Some(C));
}

/// R230
#[test]
fn after_a_full_restart_outdated_nodes_wait_for_an_up_to_date_node_that_starts_later() {
    let mut cluster = TestCluster::led_by_a(3);

    // Run until every node has promised its support to the master. A node that has given such a
    // promise has to wait for a while after a restart before it may vote.
    cluster.run_for(SECOND * 3);
    for node in [A, B, C] {
        cluster.crash(node);
    }
    for (node, fitness) in [(A, outdated()), (B, outdated()), (C, all_healthy())] {
        cluster.restart(node);
        cluster.report_fitness(node, fitness);
        cluster.run_for(Timing::LAN.dead_after() / 4);
    }

    cluster.await_that("a master is active", |it| it.acting().is_some());
    assert_eq!(cluster.acting(), Some(C));
}

/// R41
#[test]
fn a_planned_failback_is_dropped_if_the_preferred_node_then_reports_a_problem() {
    let mut cluster = before_a_failback(TestCluster::led_by_a(3));
    cluster.await_that("the failback is planned", |cluster| {
        cluster.world.machines[B].node.as_ref().is_some_and(|node| node.plans_handover())
    });

    let awaits_backup = ServiceFitness { awaits_backup: true, ..ServiceFitness::default() };
    cluster.report_fitness(A, with_web(awaits_backup));
    cluster.assert_only_acting(B, MINUTE);
}
