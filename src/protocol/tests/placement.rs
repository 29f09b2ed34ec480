//! A service that is down is tried wherever it might run, and working services are spared (R177,
//! R200).

use core::time::Duration;

use super::failed_runs::{before_a_failback, outdated, with_web};
use super::fitness::{crashed, failing, has_crashed, report, transfer};
use super::test_cluster::{A, B, C, TestCluster};
use super::undoing::slow;
use crate::effects::Input;
use crate::fitness::{Fitness, ServiceFitness, Unfitness};
use crate::membership::Policy;
use crate::outlook::NextStep;
use crate::tests::sim::configs::{Customs, name};

const SECOND: Duration = Duration::from_secs(1);
const MINUTE: Duration = Duration::from_secs(60);
const ALL: &[&str] = &["cache", "mail", "web"];

/// A follower on which these services have crashed.
pub(super) fn marked(names: &[&str]) -> Fitness {
    let mut fitness = failing(names);
    for name in names {
        fitness.services.entry((*name).into()).or_default().has_failed_run = true;
    }
    fitness
}

/// A master on which they keep crashing.
pub(super) fn down(names: &[&str]) -> Fitness {
    let mut fitness = marked(names);
    for service in fitness.services.values_mut() {
        service.is_down = service.has_failed_run;
    }
    fitness
}

/// Runs for `span` while the services in `broken` crash on each node, as it finds out as master.
/// Returns each new master, with the second in which it began.
fn moves(cluster: &mut TestCluster, broken: [&[&str]; 3], span: Duration) -> Vec<(usize, u64)> {
    let began = cluster.now();
    let mut master = cluster.acting().unwrap();
    let mut moves = Vec::new();
    cluster.report_fitness(master, down(broken[master]));
    while cluster.now() < began + span {
        cluster.run_for(SECOND / 10);
        if let Some(next) = cluster.acting().filter(|it| *it != master) {
            cluster.report_fitness(master, marked(broken[master]));
            cluster.report_fitness(next, down(broken[next]));
            moves.push((next, (cluster.now() - began).as_secs()));
            master = next;
        }
    }
    moves
}

fn masters(moves: &[(usize, u64)]) -> Vec<usize> {
    moves.iter().map(|(master, _)| *master).collect()
}

pub(super) fn starting(mut fitness: Fitness, service: &str) -> Fitness {
    fitness.services.get_mut(service).unwrap().is_starting = true;
    fitness
}

/// R177
#[test]
fn each_node_with_an_earlier_failure_is_tried_after_twenty_seconds() {
    let mut cluster = TestCluster::led_by_a(3);
    report(&mut cluster, [failing(&[]), has_crashed(), has_crashed()]);
    assert_eq!(moves(&mut cluster, [&["cache"]; 3], MINUTE * 4), [(B, 20), (C, 40)]);
}

/// R177
#[test]
fn an_earlier_failure_of_another_service_only_delays_a_move() {
    let mut cluster = TestCluster::led_by_a(3);
    report(&mut cluster, [failing(&[]), has_crashed(), has_crashed()]);
    assert_eq!(moves(&mut cluster, [&["web"], &[], &[]], MINUTE), [(B, 20)]);
}

/// R177
#[test]
fn failed_runs_whose_names_do_not_fit_into_a_heartbeat_bar_no_node() {
    let names: Vec<String> = (0..60).map(|index| format!("{index:040}")).collect();
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    let mut cluster = TestCluster::led_by_a(3);
    report(&mut cluster, [failing(&[]), marked(&names), marked(&names)]);
    assert_eq!(masters(&moves(&mut cluster, [&names, &names, &[]], MINUTE)), [B, C]);
}

/// R176
#[test]
fn an_outdated_file_only_orders_the_nodes() {
    for (third, expected) in [(outdated(), B), (failing(&[]), C)] {
        let mut cluster = TestCluster::led_by_a(3);
        report(&mut cluster, [crashed(), outdated(), third]);
        cluster.run_for(SECOND);
        assert_eq!(cluster.acting(), Some(expected));
    }
}

/// R200
#[test]
fn while_nothing_works_the_nodes_take_turns_at_least_every_two_minutes() {
    let moves = moves(&mut TestCluster::led_by_a(3), [ALL; 3], MINUTE * 10);
    assert_eq!(masters(&moves), [B, C, A, B, C, A, B, C, A]);
    assert!(moves.windows(2).all(|it| it[1].1 - it[0].1 <= 121), "{moves:?}");
}

/// R200
#[test]
fn beside_a_working_service_the_tries_come_after_five_minutes_and_then_at_four_times_the_age() {
    let moves = moves(&mut TestCluster::led_by_a(3), [&["cache"]; 3], MINUTE * 30);
    let minutes: Vec<_> = moves.iter().map(|(master, second)| (*master, second / 60)).collect();
    assert_eq!(minutes, [(B, 0), (C, 0), (A, 5), (B, 20)]);
}

/// R200
#[test]
fn a_node_that_has_broken_a_working_service_is_tried_again_after_five_minutes() {
    let broken: [&[&str]; 3] = [&["cache"], &["cache", "web"], &["cache", "web"]];
    let mut cluster = TestCluster::led_by_a(3);
    assert_eq!(masters(&moves(&mut cluster, broken, MINUTE * 5)), [B, C, A]);

    let repaired: [&[&str]; 3] = [&["cache"], &[], &[]];
    assert_eq!(masters(&moves(&mut cluster, repaired, MINUTE * 10)), [B]);
}

/// R200
#[test]
fn moves_become_ever_rarer_if_no_node_runs_both_services() {
    let broken: [&[&str]; 3] = [&["cache"], &["web"], &["web"]];
    let moves = moves(&mut TestCluster::led_by_a(3), broken, MINUTE * 120);
    let to_b = moves.iter().filter(|(master, _)| *master == B);
    let minutes: Vec<_> = to_b.map(|(_, second)| second / 60).collect();
    assert_eq!(minutes, [0, 5, 24, 99]);
}

/// R200
#[test]
fn a_job_delays_a_second_try_until_it_ends_but_delays_no_first_try() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.world.feed(A, Input::RunsJob(true));
    cluster.world.feed(C, Input::RunsJob(true));
    assert_eq!(masters(&moves(&mut cluster, [ALL; 3], MINUTE * 4)), [B, C]);

    cluster.world.feed(C, Input::RunsJob(false));
    cluster.run_for(SECOND);
    assert_eq!(cluster.acting(), Some(A));
}

/// R200
#[test]
fn a_job_that_begins_while_a_second_try_awaits_its_replies_delays_that_try() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.world.feed(C, Input::RunsJob(true));
    assert_eq!(masters(&moves(&mut cluster, [ALL; 3], MINUTE * 4)), [B, C]);

    cluster.set_delay(Duration::from_millis(10));
    cluster.world.feed(C, Input::RunsJob(false));
    cluster.await_that("the second try is planned", |cluster| {
        let role = &cluster.world.machines[C].node.as_ref().unwrap().role;
        matches!(role, crate::node::Role::Master(master) if master.plan.is_some())
    });
    cluster.world.feed(C, Input::RunsJob(true));
    cluster.assert_only_acting(C, SECOND * 10);

    cluster.world.feed(C, Input::RunsJob(false));
    cluster.await_master(A);
}

/// A cluster whose `cache` has failed its `health` on all nodes for an hour. `A` was master until a
/// moment ago, and `B` is master now.
fn after_an_hour_down() -> TestCluster {
    let mut cluster = TestCluster::led_by_a(3);
    report(&mut cluster, [failing(&["cache"]), failing(&["cache"]), failing(&["cache"])]);
    cluster.run_for(MINUTE * 60);
    cluster.ask(A, transfer(B));
    cluster.await_master(B);
    cluster
}

fn reboot(cluster: &mut TestCluster, node: usize, afterwards: Fitness) {
    cluster.crash(node);
    cluster.run_for(SECOND * 5);
    cluster.restart(node);
    cluster.report_fitness(node, afterwards);
    cluster.run_for(SECOND * 10);
}

/// R200
#[test]
fn a_node_that_a_reboot_has_repaired_takes_over_however_old_the_outage_is() {
    let mut cluster = after_an_hour_down();
    reboot(&mut cluster, A, failing(&["cache"]));
    assert_eq!(cluster.acting(), Some(B), "a reboot that does not help changes nothing");

    reboot(&mut cluster, A, failing(&[]));
    assert_eq!(cluster.acting(), Some(A));
}

/// R200
#[test]
fn only_another_file_of_the_service_that_is_down_makes_a_node_untried() {
    let with_new_file = |service: &str| {
        let mut fitness = failing(&[]);
        fitness.services.get_mut(service).unwrap().digest = Some("new".into());
        fitness
    };
    let mut cluster = after_an_hour_down();
    cluster.report_fitness(A, with_new_file("web"));
    cluster.assert_only_acting(B, MINUTE);

    cluster.report_fitness(A, with_new_file("cache"));
    cluster.run_for(SECOND);
    assert_eq!(cluster.acting(), Some(A));
}

/// R200: each move restarts the former master, which forgets all that it has seen.
#[test]
fn two_nodes_that_fence_each_other_move_ever_more_rarely() {
    let mut cluster = TestCluster::led_by_a(3);
    report(&mut cluster, [failing(&["cache"]), failing(&[]), failing(&["cache"])]);
    let began = cluster.now();
    let mut master = A;
    let mut minutes = Vec::new();
    while cluster.now() < began + MINUTE * 60 {
        cluster.run_for(SECOND / 10);
        if let Some(next) = cluster.acting().filter(|it| *it != master) {
            minutes.push((cluster.now() - began).as_secs() / 60);
            cluster.report_fitness(next, failing(&["cache"]));
            cluster.crash(master);
            cluster.restart(master);
            cluster.report_fitness(master, failing(&[]));
            master = next;
        }
    }
    minutes.retain(|minute| *minute >= 3);
    assert_eq!(minutes.len(), 4, "{minutes:?}");
    assert!(minutes.windows(2).all(|pair| pair[1] >= pair[0] * 2), "{minutes:?}");
}

/// R200
#[test]
fn a_failure_that_the_master_has_shared_and_outlived_bars_no_node() {
    let mut cluster = TestCluster::led_by_a(3);
    assert_eq!(masters(&moves(&mut cluster, [ALL; 3], SECOND * 10)), [B, C]);
    assert_eq!(masters(&moves(&mut cluster, [&[], &[], &["cache"]], MINUTE * 6)), [A]);
}

/// R200
#[test]
fn after_a_common_failure_mastership_returns_to_the_only_node_that_runs_everything() {
    let mut cluster = TestCluster::led_by_a(3);
    let broken = [&["cache", "mail"], ALL, ALL];
    report(&mut cluster, [failing(&[]), marked(ALL), failing(&[])]);
    assert_eq!(masters(&moves(&mut cluster, broken, SECOND * 30)), [C, A, B]);
    assert_eq!(masters(&moves(&mut cluster, [&[], &["web"], &["web"]], SECOND * 21)), [A]);
}

/// R200
#[test]
fn a_node_that_is_repaired_late_in_an_outage_takes_over_at_once() {
    let mut cluster = TestCluster::led_by_a(3);
    assert_eq!(masters(&moves(&mut cluster, [&["cache"]; 3], MINUTE * 6)), [B, C, A]);
    cluster.report_fitness(C, failing(&[]));
    cluster.run_for(SECOND);
    assert_eq!(cluster.acting(), Some(C));
}

/// R176
#[test]
fn a_start_within_its_time_limit_is_not_interrupted() {
    for (service, other) in [("web", failing(&[])), ("cache", has_crashed())] {
        let mut cluster = TestCluster::led_by_a(3);
        report(&mut cluster, [starting(failing(&[]), service), other.clone(), other]);
        cluster.run_for(SECOND);
        cluster.report_fitness(A, starting(crashed(), service));
        cluster.assert_only_acting(A, MINUTE * 3);
        assert_eq!(cluster.status(C).next_step, Some(NextStep::TryAfterStart { node: name(B) }));
        cluster.report_fitness(A, starting(crashed(), "mail"));
        cluster.run_for(SECOND);
        assert_eq!(cluster.acting(), Some(B), "a later start delays nothing");
    }
}

/// R176
#[test]
fn a_service_that_only_alerts_or_works_again_moves_nothing() {
    let only_alerts = with_web(ServiceFitness { is_down: true, ..ServiceFitness::default() });
    for master in [only_alerts, has_crashed()] {
        let mut cluster = TestCluster::led_by_a(3);
        report(&mut cluster, [master, failing(&[]), failing(&[])]);
        cluster.assert_only_acting(A, MINUTE);
    }
}

/// R177
#[test]
fn a_master_on_standby_tries_the_others_and_none_on_standby_is_tried() {
    let mut cluster = TestCluster::led_by_a(3);
    report(&mut cluster, [failing(&[]), has_crashed(), has_crashed()]);
    cluster.edit_customs(A, Customs { standby: 1 << A | 1 << B, ..Customs::PLAIN });
    assert_eq!(moves(&mut cluster, [&["web"], &[], &[]], MINUTE), [(C, 20)]);
}

/// R41, R252
#[test]
fn a_failback_waits_for_a_start_and_for_the_end_of_a_trial() {
    let on_trial = with_web(ServiceFitness { is_on_trial: true, ..ServiceFitness::default() });
    for busy in [starting(failing(&[]), "web"), on_trial] {
        let mut cluster = before_a_failback(TestCluster::led_by_a(3));
        cluster.report_fitness(B, busy);
        cluster.assert_only_acting(B, MINUTE);
        cluster.report_fitness(B, failing(&[]));
        cluster.await_master(A);
    }
}

/// R175
#[test]
fn a_newer_file_decides_an_election_only_between_equal_data() {
    for (of_outdated, expected) in [(5000, B), (1000, C)] {
        let mut cluster = TestCluster::led_by_a(3);
        cluster.run_for(SECOND);
        cluster.edit_customs(A, Customs { policy: Policy::Freshest, ..Customs::PLAIN });
        let at = |position, fitness| Fitness { freshness: Some(position), ..fitness };
        let current = failing(&[]);
        report(
            &mut cluster,
            [at(5000, current.clone()), at(of_outdated, outdated()), at(1000, current)],
        );
        cluster.crash(A);
        cluster.await_that("another acts", |it| it.acting().is_some_and(|node| node != A));
        assert_eq!(cluster.acting(), Some(expected));
    }
}

/// R175
#[test]
fn an_election_prefers_earlier_failures_to_a_probe_that_fails_now() {
    let mut cluster = TestCluster::led_by_a(3);
    report(&mut cluster, [failing(&[]), failing(&["web"]), marked(ALL)]);
    cluster.crash(A);
    cluster.await_that("another acts", |it| it.acting().is_some_and(|node| node != A));
    assert_eq!(cluster.acting(), Some(C));
}

/// R177
#[test]
fn a_broken_master_tries_a_node_on_which_every_service_has_failed_earlier() {
    let mut cluster = TestCluster::led_by_a(3);
    let broken = Fitness { unfitness: Some(Unfitness::Broken), ..failing(&[]) };
    report(&mut cluster, [broken, failing(ALL), marked(ALL)]);
    cluster.run_for(SECOND * 21);
    assert_eq!(cluster.acting(), Some(C));
}

/// The masters that follow until `sound` leads, while `cache` fails its `health` on any other master.
fn masters_until(cluster: &mut TestCluster, sound: usize) -> Vec<usize> {
    let mut master = cluster.acting().unwrap();
    let mut masters = Vec::new();
    while master != sound && masters.len() < 4 {
        cluster.report_fitness(master, failing(&["cache"]));
        cluster.await_that("it moves", |it| it.acting().is_some_and(|node| node != master));
        cluster.report_fitness(master, failing(&[]));
        master = cluster.acting().unwrap();
        masters.push(master);
    }
    masters
}

/// A cluster whose `cache` has been down on `A` for 20 s, while no other node could run it.
fn after_twenty_seconds_down() -> TestCluster {
    let mut cluster = TestCluster::led_by_a(3);
    report(&mut cluster, [crashed(), failing(&["cache"]), failing(&["cache"])]);
    cluster.assert_only_acting(A, SECOND * 20);
    cluster
}

/// R200
#[test]
fn two_nodes_that_only_look_better_do_not_pass_over_the_least_recently_tried() {
    let mut cluster = after_twenty_seconds_down();
    report(&mut cluster, [crashed(), failing(&[]), failing(&[])]);
    cluster.await_master(B);
    cluster.report_fitness(A, has_crashed());
    assert_eq!(masters_until(&mut cluster, A), [C, A]);
}

/// R200
#[test]
fn a_doubtful_successor_that_is_cut_off_during_the_handover_is_tried_again_soon() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.set_hooks(slow(SECOND * 3));
    report(&mut cluster, [crashed(), has_crashed(), failing(&["cache"])]);
    cluster.run_for(SECOND * 21);
    cluster.isolate(B);
    cluster.run_for(SECOND * 10);
    assert_eq!(cluster.acting(), Some(A));
    cluster.heal();
    cluster.run_for(MINUTE);
    assert_eq!(cluster.acting(), Some(B));
}

/// R200
#[test]
fn the_next_master_knows_of_a_crash_that_was_over_between_two_heartbeats() {
    let mut cluster = after_twenty_seconds_down();
    let mut with_web_down = crashed();
    with_web_down.services.get_mut("web").unwrap().is_down = true;
    cluster.report_fitness(A, with_web_down);
    cluster.report_fitness(A, crashed());
    cluster.report_fitness(B, failing(&[]));
    let broken: [&[&str]; 3] = [&["cache"], &["web"], &[]];
    let masters = masters(&moves(&mut cluster, broken, MINUTE));
    assert_eq!(masters, [B], "A has broken cache during the outage of web");
}

/// R200
#[test]
fn the_wait_for_a_second_try_counts_from_a_move_that_was_no_repair() {
    let mut cluster = TestCluster::led_by_a(3);
    report(&mut cluster, [failing(&["cache"]), failing(&[]), failing(&[])]);
    cluster.await_master(B);
    cluster.report_fitness(A, failing(&[]));
    cluster.run_for(SECOND * 40);
    cluster.ask(B, transfer(C));
    cluster.await_master(C);
    cluster.report_fitness(B, failing(&["cache"]));
    cluster.run_for(SECOND);
    cluster.report_fitness(C, crashed());
    cluster.assert_only_acting(C, SECOND * 30);
    cluster.run_for(SECOND * 20);
    assert_eq!(cluster.acting(), Some(A));
}

/// R200
#[test]
fn a_move_is_dropped_if_the_node_for_which_it_was_due_turns_out_to_fail_too() {
    let mut cluster = after_twenty_seconds_down();
    cluster.report_fitness(B, failing(&[]));
    cluster.await_master(B);
    report(&mut cluster, [has_crashed(), failing(&[]), failing(&[])]);
    cluster.run_for(SECOND * 25);
    cluster.report_fitness(B, crashed());
    cluster.report_fitness(C, failing(&["cache"]));
    cluster.assert_only_acting(B, MINUTE);
}

/// R200
#[test]
fn a_successor_that_was_passed_over_does_not_wait_for_the_tries_of_other_nodes() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.set_hooks(slow(SECOND * 3));
    report(&mut cluster, [failing(&["cache"]), failing(&[]), failing(&[])]);
    cluster.await_that("A stops", |it| it.status(A).stopping_master.is_some());
    cluster.isolate(B);
    cluster.report_fitness(B, failing(&["cache"]));
    cluster.run_for(SECOND * 20);
    assert_eq!(cluster.acting(), Some(C));
    cluster.heal();
    cluster.report_fitness(A, failing(&[]));
    cluster.run_for(SECOND * 25);
    cluster.report_fitness(C, failing(&["cache"]));
    cluster.await_master(A);
    report(&mut cluster, [failing(&["cache"]), failing(&[]), failing(&["cache"])]);
    cluster.run_for(SECOND * 20);
    assert_eq!(cluster.acting(), Some(B));
}
