//! Tests when a service's failure stops counting against the node on which it happened (R177). The
//! node is then called *excused*.
//!
//! For example, a service fails on the master `A`, also fails on the next master `B`, and then
//! recovers on `B`. That shows that the cause was not specific to `A`, so `A` is excused.

use core::time::Duration;

use super::failed_runs::before_a_failback;
use super::fitness::{all_healthy, report, transfer, with_failing_probes};
use super::placement::{starting, with_failed_runs, with_services_down};
use super::test_cluster::{A, B, C, TestCluster};
use crate::fitness::{Fitness, ServiceFitness, Unfitness};
use crate::membership::Policy;
use crate::tests::sim::configs::Customs;

const SECOND: Duration = Duration::from_secs(1);
/// A little more than the minute for which a service has to work before its outage ends.
const RECOVERY: Duration = Duration::from_secs(62);
const CACHE: &[&str] = &["cache"];

/// Returns whether the failure of the service `cache` on `node` has stopped counting against that
/// node. This happens once the node knows that the same cause has affected another node too.
fn is_excused(cluster: &TestCluster, node: usize) -> bool {
    let running = cluster.world.machines[node].node.as_ref().expect("the node runs");
    running.shared_failures().contains("cache")
}

/// Makes `cache` fail on the master `from`, and waits until mastership has moved to `to`.
fn fail_over(cluster: &mut TestCluster, from: usize, to: usize) {
    cluster.report_fitness(from, with_services_down(CACHE));
    cluster.await_master(to);
    cluster.report_fitness(from, with_failed_runs(CACHE));
}

/// Like `fail_over`, but moves mastership with a manual transfer. Use this if `cache` has already
/// failed on `to`, because an automatic move there would be delayed.
fn fail_over_by_hand(cluster: &mut TestCluster, from: usize, to: usize) {
    cluster.report_fitness(from, with_services_down(CACHE));
    cluster.ask(from, transfer(to));
    cluster.await_master(to);
    cluster.report_fitness(from, with_failed_runs(CACHE));
}

/// Makes the master `node` report the failure in `fitness` for one second. The node then reports
/// good health for `RECOVERY`, which is long enough to end the outage.
fn fail_and_recover(cluster: &mut TestCluster, node: usize, fitness: Fitness) {
    cluster.report_fitness(node, fitness);
    cluster.run_for(SECOND);
    cluster.report_fitness(node, all_healthy());
    cluster.assert_only_acting(node, RECOVERY);
}

/// Returns a cluster in which `cache` has just failed on `A`, and `B` has taken over. `C` cannot
/// run `cache`.
fn after_a_failure_of_a() -> TestCluster {
    let mut cluster = TestCluster::led_by_a(3);
    report(&mut cluster, [all_healthy(), all_healthy(), with_failing_probes(CACHE)]);
    fail_over(&mut cluster, A, B);
    cluster
}

/// Returns `fitness` with `change` applied to its service `cache`.
fn with_cache(mut fitness: Fitness, change: fn(&mut ServiceFitness)) -> Fitness {
    change(fitness.services.get_mut("cache").unwrap());
    fitness
}

/// R177
#[test]
fn only_the_nodes_that_failed_before_the_master_are_excused() {
    let mut cluster = TestCluster::led_by_a(3);
    report(&mut cluster, [all_healthy(), all_healthy(), all_healthy()]);
    // `cache` fails on `A`, `B` and `C` in turn, and then works on `B`.
    fail_over(&mut cluster, A, B);
    fail_over(&mut cluster, B, C);
    fail_over_by_hand(&mut cluster, C, B);
    cluster.report_fitness(B, all_healthy());

    cluster.run_for(SECOND * 50);
    assert!(!is_excused(&cluster, A), "the service has not worked for a minute yet");
    cluster.run_for(SECOND * 12);
    assert!(is_excused(&cluster, A));
    // The recovery of `cache` on `B` clears only those nodes of blame on which it had failed before
    // it failed on `B`. That is true of `A`. On `C` it failed later, perhaps for another cause, so
    // that failure still counts.
    assert!(!is_excused(&cluster, C));
}

/// Returns a cluster in which `cache` has failed on `A`, `B`, `C` and again on `A`.
fn after_a_round_of_failures() -> TestCluster {
    let mut cluster = TestCluster::led_by_a(3);
    report(&mut cluster, [all_healthy(), all_healthy(), all_healthy()]);
    fail_over(&mut cluster, A, B);
    fail_over(&mut cluster, B, C);
    fail_over_by_hand(&mut cluster, C, A);
    cluster.report_fitness(A, with_services_down(CACHE));
    cluster.run_for(SECOND);
    cluster
}

/// R177
#[test]
fn all_nodes_are_excused_if_the_cause_ends_just_before_a_move() {
    let mut cluster = after_a_round_of_failures();
    fail_over_by_hand(&mut cluster, A, B);
    cluster.report_fitness(B, all_healthy());

    cluster.run_for(SECOND * 50);
    assert!(!is_excused(&cluster, C), "the service has not worked for a minute yet");
    cluster.run_for(SECOND * 12);
    assert!(is_excused(&cluster, A) && is_excused(&cluster, C));
}

/// R177
#[test]
fn a_repair_on_one_node_excuses_no_node_that_failed_after_it() {
    let mut cluster = after_a_round_of_failures();
    // A trial run clears the failure on `B`, which then takes over.
    cluster.report_fitness(B, all_healthy());
    cluster.await_master(B);
    cluster.report_fitness(A, with_failed_runs(CACHE));

    cluster.run_for(RECOVERY * 2);
    assert!(!is_excused(&cluster, C));
}

/// R177
#[test]
fn a_recovery_on_a_node_that_has_not_failed_excuses_no_node() {
    let mut cluster = TestCluster::led_by_a(3);
    report(&mut cluster, [all_healthy(), all_healthy(), all_healthy()]);
    fail_over(&mut cluster, A, B);
    fail_over(&mut cluster, B, C);

    cluster.run_for(RECOVERY * 2);
    assert!(!is_excused(&cluster, A) && !is_excused(&cluster, B));
}

/// R177
#[test]
fn a_node_is_excused_although_the_cause_ends_only_after_its_second_turn() {
    let mut cluster = after_a_failure_of_a();
    fail_over_by_hand(&mut cluster, B, A);
    fail_over_by_hand(&mut cluster, A, B);

    cluster.report_fitness(B, all_healthy());
    cluster.run_for(RECOVERY);
    assert!(is_excused(&cluster, A));
}

/// R177
#[test]
fn a_failure_of_the_master_in_a_later_outage_excuses_no_node() {
    let mut cluster = after_a_failure_of_a();
    cluster.run_for(RECOVERY);
    fail_and_recover(&mut cluster, B, with_services_down(CACHE));
    assert!(!is_excused(&cluster, A));
}

/// R177
#[test]
fn a_failure_of_the_master_with_a_local_cause_excuses_no_node() {
    // `B` fails in three ways whose cause may be local to `B`: its service file is outdated,
    // another service is still starting, or the whole node is broken. None of these shows a cause
    // common to both nodes, so the earlier failure on `A` must still count against `A`.
    let outdated = with_cache(with_services_down(CACHE), |cache| cache.is_outdated = true);
    let awaits_web = starting(with_services_down(CACHE), "web");
    let broken = Fitness { unfitness: Some(Unfitness::Broken), ..all_healthy() };

    for (failure, is_shared) in
        [(with_services_down(CACHE), true), (outdated, false), (awaits_web, false), (broken, false)]
    {
        let mut cluster = after_a_failure_of_a();
        fail_and_recover(&mut cluster, B, failure.clone());
        assert_eq!(is_excused(&cluster, A), is_shared, "{failure:?}");
    }
}

/// R177
#[test]
fn a_service_stopped_for_repair_must_work_again_before_a_node_is_excused() {
    let mut cluster = after_a_failure_of_a();
    cluster.report_fitness(B, with_services_down(CACHE));
    cluster.run_for(SECOND);
    let stopped = with_cache(all_healthy(), |cache| cache.is_stopped = true);
    report(&mut cluster, [stopped.clone(), stopped.clone(), stopped]);

    cluster.run_for(RECOVERY * 2);
    assert!(!is_excused(&cluster, A));

    report(&mut cluster, [with_failed_runs(CACHE), all_healthy(), all_healthy()]);
    cluster.run_for(RECOVERY);
    assert!(is_excused(&cluster, A));
}

/// R177
#[test]
fn a_node_that_takes_the_working_service_back_and_fails_is_not_excused_again() {
    let mut cluster = after_a_failure_of_a();
    fail_and_recover(&mut cluster, B, with_services_down(CACHE));
    assert!(is_excused(&cluster, A));

    // `A` reports that its earlier failure was not its own fault, because `cache` has failed on
    // another node too (`is_failure_shared`). Then, with `cache` working, an operator moves
    // mastership back to `A`.
    cluster.report_fitness(A, excused());
    cluster.ask(B, transfer(A));
    cluster.await_master(A);
    cluster.run_for(SECOND);

    // As before, `cache` fails on `A`, then fails on `B`, and recovers on `B`. This time, `A` is
    // not excused.
    fail_over(&mut cluster, A, B);
    fail_and_recover(&mut cluster, B, with_services_down(CACHE));
    assert!(!is_excused(&cluster, A));
}

/// Returns the fitness of a follower whose failure of `cache` was judged shared.
fn excused() -> Fitness {
    with_cache(all_healthy(), |cache| cache.is_failure_shared = true)
}

/// Returns a cluster in which `cache` has worked on the master `C` after it had failed on `A` and
/// `B`. Both are excused and preferred to `C`, and the failback to `A` has just happened.
fn after_a_failback_to_an_excused_node() -> TestCluster {
    let mut cluster = before_a_failback(TestCluster::led_by_a(3));
    report(&mut cluster, [with_failed_runs(CACHE), all_healthy(), all_healthy()]);
    fail_over(&mut cluster, B, C);
    cluster.assert_only_acting(C, RECOVERY);

    report(&mut cluster, [excused(), excused(), all_healthy()]);
    cluster.await_master(A);
    cluster
}

/// R41, R177
#[test]
fn after_a_repair_on_the_master_alone_only_one_unrepaired_node_is_tried() {
    let mut cluster = after_a_failback_to_an_excused_node();
    cluster.report_fitness(A, with_services_down(CACHE));
    cluster.await_that("mastership moves", |it| it.acting().is_some_and(|node| node != A));
    cluster.report_fitness(A, with_failed_runs(CACHE));
    cluster.assert_only_acting(C, RECOVERY * 10);

    // While its service runner restarts, `A` does not list its failure.
    for phase in [Unfitness::Leaving, Unfitness::Broken, Unfitness::Starting] {
        cluster.report_fitness(A, Fitness { unfitness: Some(phase), ..all_healthy() });
        cluster.assert_only_acting(C, RECOVERY);
    }

    // The operator repairs `A` too.
    cluster.report_fitness(A, all_healthy());
    cluster.await_that("a failback happens", |it| it.acting().is_some_and(|node| node != C));
}

/// R177
#[test]
fn a_repair_prefers_a_node_without_a_failure_to_an_excused_one_unless_its_data_is_older() {
    let cases = [(1000, all_healthy(), C), (5000, all_healthy(), B), (1000, excused(), B)];
    for (position_of_b, third, expected) in cases {
        let mut cluster = TestCluster::led_by_a(3);
        cluster.run_for(SECOND);
        cluster.edit_customs(A, Customs { policy: Policy::Freshest, ..Customs::PLAIN });
        let at = |value: u64, fitness| Fitness { position: Some(value.into()), ..fitness };
        report(
            &mut cluster,
            [at(5000, all_healthy()), at(position_of_b, excused()), at(1000, third)],
        );

        cluster.report_fitness(A, at(5000, with_services_down(CACHE)));
        cluster.await_that("another node acts", |it| it.acting().is_some_and(|node| node != A));
        assert_eq!(cluster.acting(), Some(expected), "{position_of_b}");
    }
}

/// R41, R177
#[test]
fn a_failover_to_an_excused_node_moves_the_services_only_once() {
    let mut cluster = after_a_failback_to_an_excused_node();
    cluster.report_fitness(A, all_healthy());
    cluster.assert_only_acting(A, RECOVERY);

    cluster.crash(A);
    cluster.await_that("another node acts", |it| it.acting().is_some_and(|node| node != A));
    cluster.assert_only_acting(B, RECOVERY);
}
