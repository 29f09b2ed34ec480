//! When a failure no longer counts against a node, because its cause was shared (R177).

use core::time::Duration;

use super::fitness::{failing, report, transfer};
use super::placement::{down, marked, starting};
use super::test_cluster::{A, B, C, TestCluster};
use crate::fitness::{Fitness, ServiceFitness, Unfitness};

const SECOND: Duration = Duration::from_secs(1);
/// Longer than a service has to work for its outage to end.
const RECOVERY: Duration = Duration::from_secs(62);
const CACHE: &[&str] = &["cache"];

fn is_excused(cluster: &TestCluster, node: usize) -> bool {
    let running = cluster.world.machines[node].node.as_ref().expect("the node runs");
    running.shared_failures().contains("cache")
}

/// `cache` fails on the master `from`, and mastership moves to `to`.
fn fail_over(cluster: &mut TestCluster, from: usize, to: usize) {
    cluster.report_fitness(from, down(CACHE));
    cluster.await_master(to);
    cluster.report_fitness(from, marked(CACHE));
}

/// The same, if `to` has failed before and so would have to wait.
fn fail_over_by_hand(cluster: &mut TestCluster, from: usize, to: usize) {
    cluster.report_fitness(from, down(CACHE));
    cluster.ask(from, transfer(to));
    cluster.await_master(to);
    cluster.report_fitness(from, marked(CACHE));
}

/// The master `node` reports `fitness` for a moment, and then works until the outage is over.
fn fail_and_recover(cluster: &mut TestCluster, node: usize, fitness: Fitness) {
    cluster.report_fitness(node, fitness);
    cluster.run_for(SECOND);
    cluster.report_fitness(node, failing(&[]));
    cluster.assert_only_acting(node, RECOVERY);
}

/// `cache` has just failed on `A`, and `B` is master. `C` cannot run it.
fn after_a_failure_of_a() -> TestCluster {
    let mut cluster = TestCluster::led_by_a(3);
    report(&mut cluster, [failing(&[]), failing(&[]), failing(CACHE)]);
    fail_over(&mut cluster, A, B);
    cluster
}

fn with_cache(mut fitness: Fitness, change: fn(&mut ServiceFitness)) -> Fitness {
    change(fitness.services.get_mut("cache").unwrap());
    fitness
}

/// R177
#[test]
fn only_the_nodes_that_failed_before_the_master_are_excused() {
    let mut cluster = TestCluster::led_by_a(3);
    report(&mut cluster, [failing(&[]), failing(&[]), failing(&[])]);
    fail_over(&mut cluster, A, B);
    fail_over(&mut cluster, B, C);
    fail_over_by_hand(&mut cluster, C, B);
    cluster.report_fitness(B, failing(&[]));

    cluster.run_for(SECOND * 50);
    assert!(!is_excused(&cluster, A), "the service has not worked for a minute yet");
    cluster.run_for(SECOND * 12);
    assert!(is_excused(&cluster, A));
    assert!(!is_excused(&cluster, C));
}

/// R177
#[test]
fn a_node_is_excused_although_the_cause_ends_only_after_its_second_turn() {
    let mut cluster = after_a_failure_of_a();
    fail_over_by_hand(&mut cluster, B, A);
    fail_over_by_hand(&mut cluster, A, B);
    cluster.report_fitness(B, failing(&[]));
    cluster.run_for(RECOVERY);
    assert!(is_excused(&cluster, A));
}

/// R177
#[test]
fn a_failure_of_the_master_in_a_later_outage_excuses_no_node() {
    let mut cluster = after_a_failure_of_a();
    cluster.run_for(RECOVERY);
    fail_and_recover(&mut cluster, B, down(CACHE));
    assert!(!is_excused(&cluster, A));
}

/// R177
#[test]
fn a_failure_of_the_master_that_has_a_cause_of_its_own_excuses_no_node() {
    let outdated = with_cache(down(CACHE), |cache| cache.is_outdated = true);
    let awaits_web = starting(down(CACHE), "web");
    let broken = Fitness { unfitness: Some(Unfitness::Broken), ..failing(&[]) };
    for (failure, is_shared) in
        [(down(CACHE), true), (outdated, false), (awaits_web, false), (broken, false)]
    {
        let mut cluster = after_a_failure_of_a();
        fail_and_recover(&mut cluster, B, failure.clone());
        assert_eq!(is_excused(&cluster, A), is_shared, "{failure:?}");
    }
}

/// R177
#[test]
fn a_service_that_is_stopped_for_the_repair_has_to_work_again_first() {
    let mut cluster = after_a_failure_of_a();
    cluster.report_fitness(B, down(CACHE));
    cluster.run_for(SECOND);
    let stopped = with_cache(failing(&[]), |cache| cache.is_stopped = true);
    report(&mut cluster, [stopped.clone(), stopped.clone(), stopped]);
    cluster.run_for(RECOVERY * 2);
    assert!(!is_excused(&cluster, A));

    report(&mut cluster, [marked(CACHE), failing(&[]), failing(&[])]);
    cluster.run_for(RECOVERY);
    assert!(is_excused(&cluster, A));
}

/// R177
#[test]
fn a_node_that_takes_the_working_service_back_and_fails_is_not_excused_again() {
    let mut cluster = after_a_failure_of_a();
    fail_and_recover(&mut cluster, B, down(CACHE));
    assert!(is_excused(&cluster, A));

    cluster.report_fitness(A, with_cache(failing(&[]), |cache| cache.is_failure_shared = true));
    cluster.ask(B, transfer(A));
    cluster.await_master(A);
    cluster.run_for(SECOND);
    fail_over(&mut cluster, A, B);
    fail_and_recover(&mut cluster, B, down(CACHE));
    assert!(!is_excused(&cluster, A));
}
