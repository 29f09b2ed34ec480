//! Tests that the reason for a node's unfitness determines where mastership goes, and how the
//! master stops (R175, R176, R178, R180).
//!
//! The mutation tests in `sim/scripts.rs` also run the `pub(crate)` scenarios, with one protocol
//! rule disabled. They learn which guarantee was violated from the start of the assertion message,
//! such as P8.

use std::assert_matches;

use core::time::Duration;

use super::test_cluster::{A, B, C, TestCluster};
use super::undoing::{FAILING, slow};
use crate::effects::{ClientReply, ClientRequest, Input};
use crate::fitness::{Fitness, ServiceFitness, Unfitness};
use crate::membership::Failback;
use crate::message::HandoverRefusal;
use crate::outlook::PrintedPosition;
use crate::tests::sim::configs::{Customs, name};
use crate::timing::Timing;

const SECOND: Duration = Duration::from_secs(1);

/// Returns the fitness of a node on which all services are healthy.
pub(super) fn all_healthy() -> Fitness {
    with_failing_probes(&[])
}

/// Returns the fitness of a node with the services `cache`, `mail` and `web`, of which those in
/// `names` fail their `health` probe.
pub(super) fn with_failing_probes(names: &[&str]) -> Fitness {
    let services = names.iter().map(|name| (*name).into()).collect();
    let all = ["cache", "mail", "web"].map(|name| (name.into(), ServiceFitness::default()));
    let unfitness = (!names.is_empty()).then_some(Unfitness::Failing { services });
    Fitness { unfitness, services: all.into(), position: None }
}

/// Returns the fitness of a follower on which the service `cache` crashed while it was master.
pub(super) fn cache_failed_last_run() -> Fitness {
    let mut fitness = with_failing_probes(&["cache"]);
    fitness.services.get_mut("cache").unwrap().has_failed_run = true;
    fitness
}

/// Returns the fitness of a master on which the service `cache` has crashed and is still down.
pub(super) fn cache_down() -> Fitness {
    let mut fitness = cache_failed_last_run();
    fitness.services.get_mut("cache").unwrap().is_down = true;
    fitness
}

/// Returns the fitness of a node that is unfit as a whole, for the reason `unfitness`.
fn unfit(unfitness: Unfitness) -> Fitness {
    Fitness { unfitness: Some(unfitness), ..all_healthy() }
}

/// Returns a three-node cluster in which `a` has been master for a second.
fn settled() -> TestCluster {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(SECOND);
    cluster
}

/// Sets the fitness of all three nodes. The followers report first, so that the master `a` knows
/// their state when its own fitness changes.
pub(super) fn report(cluster: &mut TestCluster, [a, b, c]: [Fitness; 3]) {
    cluster.report_fitness(B, b);
    cluster.report_fitness(C, c);
    cluster.run_for(SECOND * 2);
    cluster.report_fitness(A, a);
}

pub(super) fn transfer(to: usize) -> ClientRequest {
    ClientRequest::Transfer { to: Some(name(to)) }
}

/// Makes `cache` fail on all nodes and `web` on all but `c`, and asserts that `c` takes over.
pub(crate) fn fail_a_second_service(mut cluster: TestCluster) {
    let both = with_failing_probes(&["cache", "web"]);
    report(&mut cluster, [both.clone(), both, with_failing_probes(&["cache"])]);
    cluster.run_for(SECOND);
    assert!(cluster.acting() == Some(C), "P8 mastership moves to a node with fewer failures");
}

/// R176
#[test]
fn a_service_that_fails_everywhere_does_not_keep_another_from_moving() {
    fail_a_second_service(settled());
}

/// Makes `cache` fail on all nodes, and asserts that mastership does not move.
pub(crate) fn fail_a_service_everywhere(mut cluster: TestCluster) {
    let term = cluster.term(A);
    report(
        &mut cluster,
        [
            with_failing_probes(&["cache"]),
            with_failing_probes(&["cache"]),
            with_failing_probes(&["cache"]),
        ],
    );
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
    let master = with_failing_probes(&["cache", "web"]);
    report(&mut cluster, [master, with_failing_probes(&["mail"]), unfit(Unfitness::Starting)]);
    cluster.assert_only_acting(A, SECOND * 10);
}

/// R176
#[test]
fn a_broken_master_hands_over_only_to_a_node_on_which_some_service_works() {
    let mut cluster = settled();
    let none_works = with_failing_probes(&["cache", "mail", "web"]);
    report(&mut cluster, [unfit(Unfitness::Broken), none_works.clone(), none_works]);
    cluster.assert_only_acting(A, SECOND * 5);

    cluster.report_fitness(C, with_failing_probes(&["cache", "mail"]));
    cluster.await_master(C);
}

/// R176
#[test]
fn a_transfer_and_a_standby_need_only_a_node_that_is_no_worse() {
    let mut cluster = settled();
    report(
        &mut cluster,
        [
            with_failing_probes(&["cache"]),
            with_failing_probes(&["cache", "web"]),
            with_failing_probes(&["cache"]),
        ],
    );

    let refused = ClientReply::HandoverRefused(HandoverRefusal::Unhealthy);
    assert_eq!(cluster.ask(A, transfer(B)), refused);
    assert_matches!(cluster.ask(A, transfer(C)), ClientReply::HandedOver { .. });

    // When `c` is put on standby, it hands over to `a`, on which the same service fails.
    cluster.run_for(SECOND);
    cluster.edit_customs(C, Customs { standby: 1 << C, ..Customs::PLAIN });
    cluster.await_master(A);
}

/// Crashes the master while both followers have failing services, and asserts that the one with
/// fewer failures is elected.
pub(crate) fn lose_the_master_of_failing_nodes(mut cluster: TestCluster) {
    report(
        &mut cluster,
        [all_healthy(), with_failing_probes(&["cache", "web"]), with_failing_probes(&["cache"])],
    );
    cluster.crash(A);
    cluster.await_that("another node is master", |it| it.acting().is_some_and(|node| node != A));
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
    report(&mut cluster, [all_healthy(), unfit(Unfitness::Leaving), unfit(Unfitness::Starting)]);
    cluster.leave(A);
    cluster.await_master(C);
}

/// Shuts down a master whose cleanup takes 12 s. The master first reports `fitness`, and its daemon
/// is asked to exit 3 s later. Asserts that afterwards only the successor has the service's
/// resource.
fn stop_slowly(mut cluster: TestCluster, fitness: Fitness) {
    cluster.set_hooks(slow(SECOND * 12));
    report(&mut cluster, [fitness, all_healthy(), all_healthy()]);

    cluster.run_for(SECOND * 3);
    cluster.leave(A);

    cluster.await_master(B);
    assert!(cluster.holders() == [B], "P9 a planned end leaves the resource on one node");
}

/// Runs `stop_slowly` for a master whose service runner exits first, as it does in a reboot.
pub(crate) fn reboot_a_slow_master(cluster: TestCluster) {
    stop_slowly(cluster, unfit(Unfitness::Leaving));
}

/// R178
#[test]
fn a_leaving_starting_or_partly_failing_master_gets_its_full_time_to_stop() {
    reboot_a_slow_master(settled());
    stop_slowly(settled(), unfit(Unfitness::Starting));
    stop_slowly(settled(), with_failing_probes(&["cache"]));
}

/// R178
#[test]
fn a_master_whose_runner_exits_hands_over_immediately_even_right_after_winning() {
    let mut cluster = TestCluster::timed(3, Timing::DEFAULT);
    cluster.run_for(SECOND * 10);
    assert_matches!(cluster.ask(A, transfer(B)), ClientReply::HandedOver { .. });

    cluster.run_for(SECOND / 10);
    cluster.report_fitness(B, unfit(Unfitness::Leaving));
    cluster.run_for(SECOND / 10);

    assert_eq!(cluster.acting(), Some(A));
}

/// R178, R85
#[test]
fn a_move_for_a_failing_service_is_cancelled_and_postponed_if_the_cleanup_fails() {
    let mut cluster = settled();
    cluster.set_hooks(FAILING);
    report(&mut cluster, [with_failing_probes(&["cache"]), all_healthy(), all_healthy()]);

    // The cleanup fails, so `a` stays master, and waits a minute before it tries again.
    cluster.run_for(SECOND * 5);
    cluster.assert_only_acting(A, SECOND * 50);
    assert_eq!(cluster.holders(), [A]);

    cluster.set_hooks(slow(SECOND));
    cluster.await_master(B);
}

/// R178, R41
#[test]
fn an_exiting_service_runner_does_not_lengthen_the_failback_delay() {
    let mut cluster = TestCluster::of(3, Failback::After(SECOND * 5));
    cluster.await_master(A);
    // In each round, `A` hands over for an orderly shutdown, which must not double the 5 s failback
    // delay. So `A` has to be master again within 6 s.
    for _ in 0..3 {
        cluster.run_for(SECOND * 2);
        cluster.report_fitness(A, unfit(Unfitness::Leaving));
        cluster.await_master(B);
        cluster.report_fitness(A, all_healthy());
        cluster.run_for(SECOND * 6);
        assert_eq!(cluster.acting(), Some(A));
    }
}

/// Transfers mastership to `b`, so that the failback to `a` is due in five seconds.
fn schedule_failback(cluster: &mut TestCluster) {
    cluster.edit(A, Failback::After(SECOND * 5));
    cluster.ask(A, transfer(B));
    cluster.await_master(B);
}

/// Runs a job on the master `b` while a failback is due, and asserts that the failback waits for
/// the job.
pub(crate) fn run_a_job_through_a_failback(mut cluster: TestCluster) {
    schedule_failback(&mut cluster);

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
fn a_planned_failback_stops_nothing_if_a_job_starts_before_the_voters_reply() {
    let mut cluster = settled();
    schedule_failback(&mut cluster);
    // Delay the messages, so that a job can start after the master has planned the failback, but
    // before the voters have replied.
    cluster.set_delay(Duration::from_millis(10));

    let is_planned = |cluster: &TestCluster| {
        let role = &cluster.world.machines[B].node.as_ref().unwrap().role;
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
    // The 64 names of 40 characters each are far more than a heartbeat can carry.
    let names: Vec<String> = (0..64).map(|index| format!("{index:040}")).collect();
    let names: Vec<&str> = names.iter().map(String::as_str).collect();

    // Each follower has one failing service fewer than the master, and so would be a better master.
    // But its list of failing services is too long for a heartbeat, so it reports itself as broken
    // instead. `A` therefore stays master.
    report(
        &mut cluster,
        [
            with_failing_probes(&names),
            with_failing_probes(&names[1..]),
            with_failing_probes(&names[1..]),
        ],
    );
    cluster.assert_only_acting(A, SECOND * 3);

    // Ten names fit into a heartbeat.
    cluster.report_fitness(C, with_failing_probes(&names[..10]));
    cluster.await_master(C);
}

/// Breaks a master whose service cannot be stopped, and asserts that it stays master until the stop
/// succeeds.
pub(crate) fn break_a_busy_master(mut cluster: TestCluster) {
    cluster.run_for(SECOND);
    cluster.set_hooks(FAILING);

    let mut broken = unfit(Unfitness::Broken);
    broken.services.get_mut("web").unwrap().awaits_stop = true;
    report(&mut cluster, [broken, all_healthy(), all_healthy()]);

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

pub(super) fn with_position(position: PrintedPosition) -> Fitness {
    Fitness { position: Some(position), ..Fitness::default() }
}

pub(super) fn with_last_write(value: u64, last_write: u64) -> Fitness {
    with_position(PrintedPosition { last_write: Some(last_write), ..value.into() })
}
