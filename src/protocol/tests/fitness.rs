//! Why a node is unfit decides where mastership goes, and how the master stops (R175, R176, R178, R180).

use core::time::Duration;

use super::test_cluster::{A, B, C, TestCluster};
use super::undoing::{FAILING, slow};
use crate::effects::{ClientReply, ClientRequest, Input};
use crate::fitness::{Fitness, ServiceFitness, Unfitness};
use crate::membership::Failback;
use crate::message::HandoverRefusal;
use crate::tests::sim::configs::{Customs, name};
use crate::timing::Timing;

const SECOND: Duration = Duration::from_secs(1);

/// A node with the services `cache`, `mail` and `web`, of which these fail their `health`.
pub(super) fn failing(names: &[&str]) -> Fitness {
    let services = names.iter().map(|name| (*name).into()).collect();
    let all = ["cache", "mail", "web"].map(|name| (name.into(), ServiceFitness::default()));
    let unfitness = (!names.is_empty()).then_some(Unfitness::Failing { services });
    Fitness { unfitness, services: all.into(), freshness: None }
}

/// The same node as a follower, after `cache` has crashed on it.
pub(super) fn has_crashed() -> Fitness {
    let mut fitness = failing(&["cache"]);
    fitness.services.get_mut("cache").unwrap().has_failed_run = true;
    fitness
}

/// The same node as a master on which `cache` is down.
pub(super) fn crashed() -> Fitness {
    let mut fitness = has_crashed();
    fitness.services.get_mut("cache").unwrap().is_down = true;
    fitness
}

fn unfit(unfitness: Unfitness) -> Fitness {
    Fitness { unfitness: Some(unfitness), ..failing(&[]) }
}

fn settled() -> TestCluster {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(SECOND);
    cluster
}

/// The followers report first, so that the master judges by all three.
pub(super) fn report(cluster: &mut TestCluster, [a, b, c]: [Fitness; 3]) {
    cluster.report_fitness(B, b);
    cluster.report_fitness(C, c);
    cluster.run_for(SECOND * 2);
    cluster.report_fitness(A, a);
}

pub(super) fn transfer(to: usize) -> ClientRequest {
    ClientRequest::Transfer { to: Some(name(to)) }
}

pub(crate) fn fail_a_second_service(mut cluster: TestCluster) {
    let both = failing(&["cache", "web"]);
    report(&mut cluster, [both.clone(), both, failing(&["cache"])]);
    cluster.run_for(SECOND);
    assert!(cluster.acting() == Some(C), "P8 mastership moves to a node with fewer failures");
}

/// R176
#[test]
fn a_service_that_fails_everywhere_does_not_keep_another_from_moving() {
    fail_a_second_service(settled());
}

pub(crate) fn fail_a_service_everywhere(mut cluster: TestCluster) {
    let term = cluster.term(A);
    report(&mut cluster, [failing(&["cache"]), failing(&["cache"]), failing(&["cache"])]);
    cluster.run_for(SECOND * 10);
    assert!(cluster.term(A) == term, "P8 mastership stays unless a move repairs a service");
}

/// R176
#[test]
fn mastership_stays_while_the_same_service_fails_everywhere() {
    fail_a_service_everywhere(settled());
}

/// R176
#[test]
fn mastership_does_not_trade_one_failing_service_for_another() {
    let mut cluster = settled();
    let others = [failing(&["mail"]), unfit(Unfitness::Starting)];
    report(&mut cluster, [failing(&["cache", "web"]), others[0].clone(), others[1].clone()]);
    cluster.assert_only_acting(A, SECOND * 10);
}

/// R176
#[test]
fn a_broken_master_hands_over_only_to_a_node_on_which_some_service_works() {
    let mut cluster = settled();
    let none_works = failing(&["cache", "mail", "web"]);
    report(&mut cluster, [unfit(Unfitness::Broken), none_works.clone(), none_works]);
    cluster.assert_only_acting(A, SECOND * 5);
    cluster.report_fitness(C, failing(&["cache", "mail"]));
    cluster.await_master(C);
}

/// R176
#[test]
fn a_transfer_and_a_standby_need_only_a_node_that_is_no_worse() {
    let mut cluster = settled();
    report(&mut cluster, [failing(&["cache"]), failing(&["cache", "web"]), failing(&["cache"])]);
    let refused = ClientReply::HandoverRefused(HandoverRefusal::Unhealthy);
    assert_eq!(cluster.ask(A, transfer(B)), refused);
    assert!(matches!(cluster.ask(A, transfer(C)), ClientReply::HandedOver { .. }));
    cluster.run_for(SECOND);
    cluster.edit_customs(C, Customs { standby: 1 << C, ..Customs::PLAIN });
    cluster.await_master(A);
}

pub(crate) fn lose_the_master_of_failing_nodes(mut cluster: TestCluster) {
    report(&mut cluster, [failing(&[]), failing(&["cache", "web"]), failing(&["cache"])]);
    cluster.crash(A);
    cluster.await_that("another acts", |it| it.acting().is_some_and(|node| node != A));
    assert!(cluster.acting() == Some(C), "P8 the node with fewer failures is elected");
}

/// R175
#[test]
fn an_election_prefers_the_node_with_fewer_failing_services() {
    lose_the_master_of_failing_nodes(settled());
}

/// R175
#[test]
fn a_master_that_shuts_down_prefers_a_starting_node_to_a_leaving_one() {
    let mut cluster = settled();
    report(&mut cluster, [failing(&[]), unfit(Unfitness::Leaving), unfit(Unfitness::Starting)]);
    cluster.leave(A);
    cluster.await_master(C);
}

/// Stopping takes 12 s. The master becomes unfit, and its daemon is told to stop 3 s later.
fn stop_slowly(mut cluster: TestCluster, fitness: Fitness) {
    cluster.set_hooks(slow(SECOND * 12));
    report(&mut cluster, [fitness, failing(&[]), failing(&[])]);
    cluster.run_for(SECOND * 3);
    cluster.leave(A);
    cluster.await_master(B);
    assert!(cluster.holders() == [B], "P9 a planned end leaves the resource on one node");
}

pub(crate) fn reboot_a_slow_master(cluster: TestCluster) {
    stop_slowly(cluster, unfit(Unfitness::Leaving));
}

/// R178
#[test]
fn a_master_that_is_leaving_starting_or_failing_in_a_service_stops_in_its_own_time() {
    reboot_a_slow_master(settled());
    stop_slowly(settled(), unfit(Unfitness::Starting));
    stop_slowly(settled(), failing(&["cache"]));
}

/// R178
#[test]
fn a_master_whose_runner_leaves_hands_over_at_once_also_right_after_winning() {
    let mut cluster = TestCluster::timed(3, Timing::DEFAULT);
    cluster.run_for(SECOND * 10);
    assert!(matches!(cluster.ask(A, transfer(B)), ClientReply::HandedOver { .. }));
    cluster.run_for(SECOND / 10);
    cluster.report_fitness(B, unfit(Unfitness::Leaving));
    cluster.run_for(SECOND / 10);
    assert_eq!(cluster.acting(), Some(A));
}

/// R178, R85
#[test]
fn a_move_for_a_failing_service_is_called_off_and_paused_while_a_stop_fails() {
    let mut cluster = settled();
    cluster.set_hooks(FAILING);
    report(&mut cluster, [failing(&["cache"]), failing(&[]), failing(&[])]);
    cluster.run_for(SECOND * 5);
    cluster.assert_only_acting(A, SECOND * 50);
    assert_eq!(cluster.holders(), [A]);
    cluster.set_hooks(slow(SECOND));
    cluster.await_master(B);
}

/// R178, R41
#[test]
fn a_runner_that_leaves_does_not_lengthen_the_failback_delay() {
    let mut cluster = TestCluster::of(3, Failback::After(SECOND * 5));
    cluster.await_master(A);
    for _ in 0..3 {
        cluster.run_for(SECOND * 2);
        cluster.report_fitness(A, unfit(Unfitness::Leaving));
        cluster.await_master(B);
        cluster.report_fitness(A, failing(&[]));
        cluster.run_for(SECOND * 6);
        assert_eq!(cluster.acting(), Some(A));
    }
}

/// `b` is master, and the failback to `a` is due in five seconds.
fn await_a_failback(cluster: &mut TestCluster) {
    cluster.edit(A, Failback::After(SECOND * 5));
    cluster.ask(A, transfer(B));
    cluster.await_master(B);
}

pub(crate) fn run_a_job_through_a_failback(mut cluster: TestCluster) {
    await_a_failback(&mut cluster);
    cluster.world.feed(B, Input::RunsJob(true));
    cluster.run_for(SECOND * 20);
    assert!(cluster.acting() == Some(B), "P8 a failback waits until no job runs");
    cluster.world.feed(B, Input::RunsJob(false));
    cluster.run_for(SECOND);
    assert_eq!(cluster.acting(), Some(A));
}

/// R180
#[test]
fn a_failback_waits_until_no_job_runs() {
    run_a_job_through_a_failback(settled());
}

/// R180
#[test]
fn a_failback_that_is_planned_stops_nothing_if_a_job_begins_before_the_replies() {
    let mut cluster = settled();
    await_a_failback(&mut cluster);
    cluster.set_delay(Duration::from_millis(10));
    let is_planned = |it: &TestCluster| {
        let role = &it.world.machines[B].node.as_ref().unwrap().role;
        matches!(role, crate::node::Role::Master(master) if master.plan.is_some())
    };
    cluster.await_that("the failback is planned", is_planned);
    cluster.world.feed(B, Input::RunsJob(true));
    cluster.assert_only_acting(B, SECOND * 10);
}

/// R175
#[test]
fn a_node_whose_failing_services_do_not_fit_into_a_heartbeat_counts_as_broken() {
    let mut cluster = settled();
    let names: Vec<String> = (0..64).map(|index| format!("{index:040}")).collect();
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    report(&mut cluster, [failing(&names), failing(&names[1..]), failing(&names[1..])]);
    cluster.assert_only_acting(A, SECOND * 3);
    cluster.report_fitness(C, failing(&names[..10]));
    cluster.await_master(C);
}

pub(crate) fn break_a_busy_master(mut cluster: TestCluster) {
    cluster.run_for(SECOND);
    cluster.set_hooks(FAILING);
    let mut broken = unfit(Unfitness::Broken);
    broken.services.get_mut("web").unwrap().awaits_stop = true;
    report(&mut cluster, [broken, failing(&[]), failing(&[])]);
    cluster.run_for(SECOND * 10);
    assert!(cluster.holders() == [A], "P9 a fault leaves a service on one node");
    cluster.assert_only_acting(A, SECOND * 40);
    cluster.set_hooks(slow(SECOND));
    cluster.await_master(B);
}

/// R182
#[test]
fn a_broken_master_stays_while_one_of_its_services_cannot_be_stopped() {
    break_a_busy_master(TestCluster::led_by_a(3));
}
