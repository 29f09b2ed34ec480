//! Tests when mastership moves because a service is down (R177, R200).
//!
//! Mastership moves in turn to every node that might be able to run the service. Each such move is
//! called a *try*. A move interrupts all services, so tries become rarer over time, especially
//! while other services work.
//!
//! The tests describe a node by one of these reports:
//!
//! | helper | state of the node |
//! |---|---|
//! | `all_healthy()` | no service has a problem |
//! | `with_failing_probes(names)` | the health probes of `names` fail |
//! | `with_failed_runs(names)` | `names` crashed when the node was last master |
//! | `with_services_down(names)` | `names` keep crashing on the node, which is master |
//! | `cache_failed_last_run()` | the same as `with_failed_runs(&["cache"])` |
//! | `cache_down()` | the same as `with_services_down(&["cache"])` |

use core::time::Duration;

use super::failed_runs::{before_a_failback, outdated, with_web};
use super::fitness::{
    all_healthy, cache_down, cache_failed_last_run, report, transfer, with_failing_probes,
};
use super::test_cluster::{A, B, C, TestCluster};
use super::undoing::slow;
use crate::effects::Input;
use crate::fitness::{Fitness, ServiceFitness, Unfitness};
use crate::membership::Policy;
use crate::outlook::NextStep;
use crate::tests::sim::configs::{Customs, name};

const SECOND: Duration = Duration::from_secs(1);
const MINUTE: Duration = Duration::from_mins(1);
/// All services of the test cluster.
const ALL: &[&str] = &["cache", "mail", "web"];

/// Returns the fitness of a follower on which the services `names` crashed while it was master.
pub(super) fn with_failed_runs(names: &[&str]) -> Fitness {
    let mut fitness = with_failing_probes(names);
    for name in names {
        fitness.services.entry((*name).into()).or_default().has_failed_run = true;
    }
    fitness
}

/// Returns the fitness of a master on which the services `names` keep crashing.
pub(super) fn with_services_down(names: &[&str]) -> Fitness {
    let mut fitness = with_failed_runs(names);
    for service in fitness.services.values_mut() {
        service.is_down = service.has_failed_run;
    }
    fitness
}

/// Runs the cluster for `span`. Meanwhile, the services in `broken[node]` crash whenever `node` is
/// master.
///
/// Returns each new master, with the time at which it took over, in seconds since this call.
fn moves(cluster: &mut TestCluster, broken: [&[&str]; 3], span: Duration) -> Vec<(usize, u64)> {
    let began = cluster.now();
    let mut master = cluster.acting().unwrap();
    let mut moves = Vec::new();

    cluster.report_fitness(master, with_services_down(broken[master]));
    while cluster.now() < began + span {
        cluster.run_for(SECOND / 10);
        if let Some(next) = cluster.acting().filter(|node| *node != master) {
            cluster.report_fitness(master, with_failed_runs(broken[master]));
            cluster.report_fitness(next, with_services_down(broken[next]));
            moves.push((next, (cluster.now() - began).as_secs()));
            master = next;
        }
    }

    moves
}

/// Returns the masters in the result of `moves`, without the times.
fn masters(moves: &[(usize, u64)]) -> Vec<usize> {
    moves.iter().map(|(master, _)| *master).collect()
}

/// Returns `fitness` with `service` marked as still starting. The time limit for its start has not
/// passed yet.
pub(super) fn starting(mut fitness: Fitness, service: &str) -> Fitness {
    fitness.services.get_mut(service).unwrap().is_starting = true;
    fitness
}

/// R177
#[test]
fn each_node_with_an_earlier_failure_is_tried_after_twenty_seconds() {
    let mut cluster = TestCluster::led_by_a(3);
    report(&mut cluster, [all_healthy(), cache_failed_last_run(), cache_failed_last_run()]);
    assert_eq!(moves(&mut cluster, [&["cache"]; 3], MINUTE * 4), [(B, 20), (C, 40)]);
}

/// R177
#[test]
fn an_earlier_failure_of_another_service_only_delays_a_move() {
    let mut cluster = TestCluster::led_by_a(3);
    report(&mut cluster, [all_healthy(), cache_failed_last_run(), cache_failed_last_run()]);
    assert_eq!(moves(&mut cluster, [&["web"], &[], &[]], MINUTE), [(B, 20)]);
}

/// R177
#[test]
fn failures_whose_names_do_not_fit_into_a_heartbeat_exclude_no_node() {
    let names: Vec<String> = (0..60).map(|index| format!("{index:040}")).collect();
    let names: Vec<&str> = names.iter().map(String::as_str).collect();

    let mut cluster = TestCluster::led_by_a(3);
    report(&mut cluster, [all_healthy(), with_failed_runs(&names), with_failed_runs(&names)]);
    assert_eq!(masters(&moves(&mut cluster, [&names, &names, &[]], MINUTE)), [B, C]);
}

/// R176
#[test]
fn a_node_with_an_outdated_service_file_is_tried_last_but_is_not_excluded() {
    for (third, expected) in [(outdated(), B), (all_healthy(), C)] {
        let mut cluster = TestCluster::led_by_a(3);
        report(&mut cluster, [cache_down(), outdated(), third]);
        cluster.run_for(SECOND);
        assert_eq!(cluster.acting(), Some(expected));
    }
}

/// R200
#[test]
fn while_nothing_works_the_nodes_take_turns_at_least_every_two_minutes() {
    let moves = moves(&mut TestCluster::led_by_a(3), [ALL; 3], MINUTE * 10);
    assert_eq!(masters(&moves), [B, C, A, B, C, A, B, C, A]);

    let seconds: Vec<u64> = moves.iter().map(|(_, second)| *second).collect();
    assert!(seconds.windows(2).all(|pair| pair[1] - pair[0] <= 121), "{moves:?}");
}

/// R200
#[test]
fn while_a_service_works_retries_wait_five_minutes_then_four_times_the_outage_age() {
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
    // `B` takes over 0, 5, 24 and 99 minutes after the outage began. So the moves become ever
    // rarer: each of these times is at least four times the previous one.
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
fn a_job_that_starts_while_a_second_try_is_being_prepared_delays_that_try() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.world.feed(C, Input::RunsJob(true));
    assert_eq!(masters(&moves(&mut cluster, [ALL; 3], MINUTE * 4)), [B, C]);

    // Delay the messages, so that a job can start after the master has planned the handover, but
    // before the successor has replied.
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

/// Returns a cluster in which the health check of `cache` has failed on all nodes for an hour. `A`
/// has just handed over to `B`.
fn after_an_hour_down() -> TestCluster {
    let mut cluster = TestCluster::led_by_a(3);
    report(
        &mut cluster,
        [
            with_failing_probes(&["cache"]),
            with_failing_probes(&["cache"]),
            with_failing_probes(&["cache"]),
        ],
    );
    cluster.run_for(MINUTE * 60);
    cluster.ask(A, transfer(B));
    cluster.await_master(B);
    cluster
}

/// Crashes and restarts `node`, which then reports the fitness `afterwards`.
fn reboot(cluster: &mut TestCluster, node: usize, afterwards: Fitness) {
    cluster.crash(node);
    cluster.run_for(SECOND * 5);

    // A simulated node is fit when it starts. A real node with services never claims that.
    cluster.isolate(node);
    cluster.restart(node);
    cluster.report_fitness(node, afterwards);
    cluster.run_for(SECOND / 10);
    cluster.heal();
    cluster.run_for(SECOND * 10);
}

/// R200
#[test]
fn a_node_repaired_by_a_reboot_takes_over_however_old_the_outage_is() {
    let mut cluster = after_an_hour_down();
    reboot(&mut cluster, A, with_failing_probes(&["cache"]));
    assert_eq!(cluster.acting(), Some(B), "a reboot that does not help changes nothing");

    reboot(&mut cluster, A, all_healthy());
    assert_eq!(cluster.acting(), Some(A));
}

/// Returns a cluster in which `cache` is down on the master `A`, and the services `broken_on_b`
/// failed when `B` was tried a minute ago. `C` cannot run `cache`.
fn after_a_try_of_b(broken_on_b: &[&str]) -> TestCluster {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.report_fitness(C, with_failing_probes(&["cache"]));
    cluster.report_fitness(A, cache_down());
    cluster.await_master(B);

    cluster.report_fitness(A, cache_failed_last_run());
    cluster.report_fitness(B, with_services_down(broken_on_b));
    cluster.run_for(SECOND);
    cluster.ask(B, transfer(A));
    cluster.await_master(A);

    cluster.report_fitness(B, with_failed_runs(broken_on_b));
    cluster.report_fitness(A, cache_down());
    cluster.assert_only_acting(A, MINUTE);
    cluster
}

/// R200
#[test]
fn a_restart_brings_no_try_forward_that_would_break_a_working_service() {
    let mut cluster = after_a_try_of_b(&["cache", "web"]);
    reboot(&mut cluster, B, with_failed_runs(&["cache", "web"]));
    cluster.assert_only_acting(A, MINUTE * 3);

    // The usual wait of five minutes still leads to a try.
    cluster.run_for(MINUTE);
    assert_eq!(cluster.acting(), Some(B));
}

/// R200
#[test]
fn a_node_on_which_only_the_broken_service_has_failed_is_tried_after_its_restart() {
    let mut cluster = after_a_try_of_b(&["cache"]);
    reboot(&mut cluster, B, cache_failed_last_run());
    assert_eq!(cluster.acting(), Some(B));
}

/// R200
#[test]
fn a_service_that_fails_anew_beside_a_slow_start_begins_a_new_outage() {
    // `mail` has failed on `B` long ago.
    let mut cluster = TestCluster::led_by_a(3);
    report(&mut cluster, [all_healthy(), all_healthy(), with_failing_probes(ALL)]);
    cluster.ask(A, transfer(B));
    cluster.await_master(B);
    cluster.report_fitness(B, with_services_down(&["mail"]));
    cluster.await_master(A);

    // The probe of `cache` fails on all nodes for an hour, and then passes on `B`.
    cluster.report_fitness(B, with_failing_probes(&["cache"]));
    cluster.run_for(MINUTE * 2);
    cluster.report_fitness(A, with_failing_probes(&["cache"]));
    cluster.run_for(MINUTE * 60);
    cluster.report_fitness(B, starting(all_healthy(), "mail"));
    cluster.await_master(B);
    cluster.report_fitness(A, all_healthy());

    // `cache` works on `B` while `mail` recovers, and fails at the end of that recovery.
    cluster.assert_only_acting(B, MINUTE * 10);
    cluster.report_fitness(B, starting(cache_down(), "mail"));
    cluster.run_for(SECOND);
    cluster.report_fitness(B, cache_down());
    cluster.run_for(SECOND);
    assert_eq!(cluster.acting(), Some(A));
}

/// R200
#[test]
fn only_a_new_file_for_the_service_that_is_down_makes_a_node_count_as_untried() {
    let with_new_file = |service: &str| {
        let mut fitness = all_healthy();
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

/// R200: each new master fences the former master by restarting it. The restarted node forgets how
/// often mastership has already moved during this outage. The moves must become rarer nevertheless.
#[test]
fn two_nodes_that_fence_each_other_move_ever_more_rarely() {
    let mut cluster = TestCluster::led_by_a(3);
    report(
        &mut cluster,
        [with_failing_probes(&["cache"]), all_healthy(), with_failing_probes(&["cache"])],
    );
    let began = cluster.now();
    let mut master = A;
    let mut minutes = Vec::new();

    // `cache` fails on whichever node is master. Each former master restarts, and then looks
    // healthy.
    while cluster.now() < began + MINUTE * 60 {
        cluster.run_for(SECOND / 10);
        if let Some(next) = cluster.acting().filter(|node| *node != master) {
            minutes.push((cluster.now() - began).as_secs() / 60);
            cluster.report_fitness(next, with_failing_probes(&["cache"]));
            cluster.crash(master);
            cluster.restart(master);
            cluster.report_fitness(master, all_healthy());
            master = next;
        }
    }

    // `minutes` lists when each move happened, in minutes since the outage began. Ignore the quick
    // moves of the first three minutes. From then on, each entry must be at least twice the
    // previous one.
    minutes.retain(|minute| *minute >= 3);
    assert_eq!(minutes.len(), 4, "{minutes:?}");
    assert!(minutes.windows(2).all(|pair| pair[1] >= pair[0] * 2), "{minutes:?}");
}

/// R200
#[test]
fn a_failure_that_the_master_also_had_and_recovered_from_excludes_no_node() {
    let mut cluster = TestCluster::led_by_a(3);
    assert_eq!(masters(&moves(&mut cluster, [ALL; 3], SECOND * 10)), [B, C]);
    // The common fault is gone, and only `cache` on the current master `C` still fails. Mastership
    // returns to `A`, although all services have failed there before.
    assert_eq!(masters(&moves(&mut cluster, [&[], &[], &["cache"]], MINUTE * 6)), [A]);
}

/// R200
#[test]
fn after_a_common_failure_mastership_returns_to_the_only_node_that_runs_everything() {
    let mut cluster = TestCluster::led_by_a(3);
    // At first, a common fault affects all nodes: `cache` and `mail` crash on `A`, and all services
    // crash on `B` and `C`.
    let broken = [&["cache", "mail"], ALL, ALL];
    report(&mut cluster, [all_healthy(), with_failed_runs(ALL), all_healthy()]);
    assert_eq!(masters(&moves(&mut cluster, broken, SECOND * 30)), [C, A, B]);

    // Afterwards, `A` can run everything, but `web` stays broken on the other nodes.
    assert_eq!(masters(&moves(&mut cluster, [&[], &["web"], &["web"]], SECOND * 21)), [A]);
}

/// R200
#[test]
fn a_node_that_is_repaired_late_in_an_outage_takes_over_at_once() {
    let mut cluster = TestCluster::led_by_a(3);
    assert_eq!(masters(&moves(&mut cluster, [&["cache"]; 3], MINUTE * 6)), [B, C, A]);
    cluster.report_fitness(C, all_healthy());
    cluster.run_for(SECOND);
    assert_eq!(cluster.acting(), Some(C));
}

/// R176
#[test]
fn a_start_within_its_time_limit_is_not_interrupted() {
    // `cache` crashes on the master while `service` is still starting there. The handover must wait
    // for that start. There are two cases:
    // - `web` is starting, and the followers are healthy.
    // - `cache` itself is restarting, and has crashed on the followers before.
    for (service, follower) in [("web", all_healthy()), ("cache", cache_failed_last_run())] {
        let mut cluster = TestCluster::led_by_a(3);
        report(&mut cluster, [starting(all_healthy(), service), follower.clone(), follower]);
        cluster.run_for(SECOND);

        cluster.report_fitness(A, starting(cache_down(), service));
        cluster.assert_only_acting(A, MINUTE * 3);
        assert_eq!(cluster.status(C).next_step, Some(NextStep::TryAfterStart { node: name(B) }));

        cluster.report_fitness(A, starting(cache_down(), "mail"));
        cluster.run_for(SECOND);
        assert_eq!(cluster.acting(), Some(B), "a later start delays nothing");
    }
}

/// R176
#[test]
fn a_service_that_only_alerts_or_has_recovered_does_not_move_mastership() {
    // `only_alerts` models a service with `on_fail: alert`. The service is down, but its node does
    // not report itself as unfit to be master.
    let only_alerts = with_web(ServiceFitness { is_down: true, ..ServiceFitness::default() });
    for master in [only_alerts, cache_failed_last_run()] {
        let mut cluster = TestCluster::led_by_a(3);
        report(&mut cluster, [master, all_healthy(), all_healthy()]);
        cluster.assert_only_acting(A, MINUTE);
    }
}

/// R177
#[test]
fn a_master_on_standby_tries_only_nodes_that_are_not_on_standby() {
    let mut cluster = TestCluster::led_by_a(3);
    report(&mut cluster, [all_healthy(), cache_failed_last_run(), cache_failed_last_run()]);
    cluster.edit_customs(A, Customs { standby: 1 << A | 1 << B, ..Customs::PLAIN });
    assert_eq!(moves(&mut cluster, [&["web"], &[], &[]], MINUTE), [(C, 20)]);
}

/// R41, R252
#[test]
fn a_failback_waits_while_a_service_is_starting_or_on_trial() {
    let on_trial = with_web(ServiceFitness { is_on_trial: true, ..ServiceFitness::default() });
    for busy in [starting(all_healthy(), "web"), on_trial] {
        let mut cluster = before_a_failback(TestCluster::led_by_a(3));
        cluster.report_fitness(B, busy);
        cluster.assert_only_acting(B, MINUTE);

        cluster.report_fitness(B, all_healthy());
        cluster.await_master(A);
    }
}

/// R175
#[test]
fn a_newer_service_file_decides_an_election_only_if_the_data_positions_are_equal() {
    // `B` has an outdated service file, and `C` has the current one. Newer data matters more than
    // the file. `C` is at data position 1000, so `B` wins at position 5000, but loses at 1000.
    for (outdated_position, expected) in [(5000, B), (1000, C)] {
        let mut cluster = TestCluster::led_by_a(3);
        cluster.run_for(SECOND);
        cluster.edit_customs(A, Customs { policy: Policy::Freshest, ..Customs::PLAIN });

        let with_position =
            |value: u64, fitness| Fitness { position: Some(value.into()), ..fitness };
        let current = all_healthy();
        report(
            &mut cluster,
            [
                with_position(5000, current.clone()),
                with_position(outdated_position, outdated()),
                with_position(1000, current),
            ],
        );

        cluster.crash(A);
        cluster.await_that("another node acts as master", |cluster| {
            cluster.acting().is_some_and(|node| node != A)
        });
        assert_eq!(cluster.acting(), Some(expected));
    }
}

/// R175
#[test]
fn an_election_prefers_a_node_with_past_failures_to_one_whose_health_check_fails() {
    let mut cluster = TestCluster::led_by_a(3);
    report(&mut cluster, [all_healthy(), with_failing_probes(&["web"]), with_failed_runs(ALL)]);
    cluster.crash(A);
    cluster.await_that("another node acts as master", |cluster| {
        cluster.acting().is_some_and(|node| node != A)
    });
    assert_eq!(cluster.acting(), Some(C));
}

/// R177
#[test]
fn a_broken_master_tries_a_node_on_which_every_service_has_failed_earlier() {
    let mut cluster = TestCluster::led_by_a(3);
    let broken = Fitness { unfitness: Some(Unfitness::Broken), ..all_healthy() };
    report(&mut cluster, [broken, with_failing_probes(ALL), with_failed_runs(ALL)]);
    cluster.run_for(SECOND * 21);
    assert_eq!(cluster.acting(), Some(C));
}

/// Makes the health check of `cache` fail on each new master, until the node `healthy` is master.
/// Returns the new masters in order, but at most four.
fn masters_until(cluster: &mut TestCluster, healthy: usize) -> Vec<usize> {
    let mut master = cluster.acting().unwrap();
    let mut masters = Vec::new();

    while master != healthy && masters.len() < 4 {
        cluster.report_fitness(master, with_failing_probes(&["cache"]));
        cluster.await_that("mastership moves", |cluster| {
            cluster.acting().is_some_and(|node| node != master)
        });
        cluster.report_fitness(master, all_healthy());
        master = cluster.acting().unwrap();
        masters.push(master);
    }

    masters
}

/// Returns a cluster in which `cache` has been down on the master `A` for 20 s, and no other node
/// can run it.
fn after_twenty_seconds_down() -> TestCluster {
    let mut cluster = TestCluster::led_by_a(3);
    report(
        &mut cluster,
        [cache_down(), with_failing_probes(&["cache"]), with_failing_probes(&["cache"])],
    );
    cluster.assert_only_acting(A, SECOND * 20);
    cluster
}

/// R200
#[test]
fn the_least_recently_tried_node_gets_its_turn_although_two_others_look_better() {
    let mut cluster = after_twenty_seconds_down();
    report(&mut cluster, [cache_down(), all_healthy(), all_healthy()]);
    cluster.await_master(B);
    cluster.report_fitness(A, cache_failed_last_run());

    // `cache` fails on whichever node becomes master. As followers, `B` and `C` look healthy, while
    // `A` reports its earlier crash. Mastership must not just alternate between `B` and `C`: after
    // `C`, it is the turn of `A`.
    assert_eq!(masters_until(&mut cluster, A), [C, A]);
}

/// R200
#[test]
fn a_previously_failed_successor_cut_off_during_the_handover_is_tried_again_soon() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.set_hooks(slow(SECOND * 3));
    // `cache` is down on the master `A`, which begins a handover to `B` after 20 s. `A` needs 3 s
    // to stop its services, so the handover is still in progress after 21 s.
    report(&mut cluster, [cache_down(), cache_failed_last_run(), with_failing_probes(&["cache"])]);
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
fn the_next_master_learns_of_a_crash_that_began_and_ended_between_two_heartbeats() {
    let mut cluster = after_twenty_seconds_down();
    // On the master `A`, `web` crashes and recovers again between two heartbeats.
    let mut with_web_down = cache_down();
    with_web_down.services.get_mut("web").unwrap().is_down = true;
    cluster.report_fitness(A, with_web_down);
    cluster.report_fitness(A, cache_down());

    // `B` takes over, and `web` crashes there. `B` knows that `web` has just crashed on `A` too,
    // however briefly. Handing back to `A` would not help, so `B` stays master.
    cluster.report_fitness(B, all_healthy());
    let broken: [&[&str]; 3] = [&["cache"], &["web"], &[]];
    let masters = masters(&moves(&mut cluster, broken, MINUTE));
    assert_eq!(masters, [B], "cache failed on A during the outage of web");
}

/// R200
#[test]
fn the_wait_for_a_second_try_also_restarts_at_a_manual_transfer() {
    // `cache` fails on `A`. For the rest of this outage, a move back to `A` therefore counts as a
    // second try.
    let mut cluster = TestCluster::led_by_a(3);
    report(&mut cluster, [with_failing_probes(&["cache"]), all_healthy(), all_healthy()]);
    cluster.await_master(B);
    cluster.report_fitness(A, all_healthy());

    // An operator moves mastership before the outage has ended.
    cluster.run_for(SECOND * 40);
    cluster.ask(B, transfer(C));
    cluster.await_master(C);

    // `cache` fails on `B` and `C` as well. The only remaining option is to try `A` a second time.
    cluster.report_fitness(B, with_failing_probes(&["cache"]));
    cluster.run_for(SECOND);
    cluster.report_fitness(C, cache_down());

    // `A` is tried again only after a delay, which counts from the manual transfer to `C`. The
    // delay has not passed after 30 s, but it has after 50 s.
    cluster.assert_only_acting(C, SECOND * 30);
    cluster.run_for(SECOND * 20);
    assert_eq!(cluster.acting(), Some(A));
}

/// R200
#[test]
fn a_due_move_is_cancelled_if_its_target_turns_out_to_fail_too() {
    let mut cluster = after_twenty_seconds_down();
    cluster.report_fitness(B, all_healthy());
    cluster.await_master(B);

    // `C` looks healthy, while `cache` has already crashed on `A`.
    report(&mut cluster, [cache_failed_last_run(), all_healthy(), all_healthy()]);
    cluster.run_for(SECOND * 25);

    // `cache` crashes on the master `B`, which would normally hand over to `C`. But the health
    // probe of `cache` fails on `C` at the same moment, so `B` stays master.
    cluster.report_fitness(B, cache_down());
    cluster.report_fitness(C, with_failing_probes(&["cache"]));
    cluster.assert_only_acting(B, MINUTE);
}

/// R200
#[test]
fn a_successor_that_missed_its_handover_does_not_wait_for_the_tries_of_other_nodes() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.set_hooks(slow(SECOND * 3));
    report(&mut cluster, [with_failing_probes(&["cache"]), all_healthy(), all_healthy()]);
    cluster.await_that("A stops", |cluster| cluster.status(A).stopping_master.is_some());

    // `B` is cut off while `A` is stopping in order to hand over to `B`, so `C` takes over instead.
    cluster.isolate(B);
    cluster.report_fitness(B, with_failing_probes(&["cache"]));
    cluster.run_for(SECOND * 20);
    assert_eq!(cluster.acting(), Some(C));

    // `cache` later fails on `C`, and mastership returns to `A`.
    cluster.heal();
    cluster.report_fitness(A, all_healthy());
    cluster.run_for(SECOND * 25);
    cluster.report_fitness(C, with_failing_probes(&["cache"]));
    cluster.await_master(A);

    // Only `B` can still run `cache`. The earlier handover to `B` failed, so the next try has to
    // wait. The wait is counted from that handover, not from the later move to `A`, and so it ends
    // within the next 20 s.
    report(
        &mut cluster,
        [with_failing_probes(&["cache"]), all_healthy(), with_failing_probes(&["cache"])],
    );
    cluster.run_for(SECOND * 20);
    assert_eq!(cluster.acting(), Some(B));
}
