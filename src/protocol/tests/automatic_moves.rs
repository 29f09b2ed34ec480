//! Tests that the wait between automatic moves of mastership grows while the moves do not help
//! (R41, R200).
//!
//! The mutation tests also run the public scenario functions, with one protocol rule disabled. They
//! learn which guarantee was violated from the start of the assertion message, such as P8.

use core::time::Duration;

use super::fitness::{all_healthy, cache_down, cache_failed_last_run, with_failing_probes};
use super::test_cluster::{A, B, C, TestCluster};
use crate::effects::{ClientRequest, StepDownReason};
use crate::membership::Failback;
use crate::outlook::NextStep;
use crate::tests::sim::configs::name;
use crate::timing::Timing;

const SECOND: Duration = Duration::from_secs(1);
const MINUTE: Duration = Duration::from_mins(1);

/// Runs the cluster for `span`, and returns the length of each mastership that ended in that time.
/// Calls `each_tick` four times per second with the current master and the time for which it has
/// led.
fn masterships(
    cluster: &mut TestCluster,
    span: Duration,
    each_tick: impl Fn(&mut TestCluster, usize, Duration),
) -> Vec<Duration> {
    let end = cluster.now() + span;
    let mut lengths = Vec::new();
    let mut master = cluster.acting().unwrap();
    let mut since = cluster.now();

    while cluster.now() < end {
        each_tick(cluster, master, cluster.now() - since);
        cluster.run_for(SECOND / 4);
        if let Some(next) = cluster.acting().filter(|it| *it != master) {
            lengths.push(cluster.now() - since);
            master = next;
            since = cluster.now();
        }
    }
    lengths
}

/// Simulates overload: the `health` probe of `web` fails on the master, which has the traffic, and
/// passes on all other nodes.
fn overload(cluster: &mut TestCluster, master: usize, _: Duration) {
    for node in [A, B, C] {
        cluster
            .report_fitness(node, with_failing_probes(if node == master { &["web"] } else { &[] }));
    }
}

/// Returns whether each length is more than 1.5 times the previous one. The first two lengths are
/// ignored.
fn keep_growing(lengths: &[Duration]) -> bool {
    lengths.len() > 4 && lengths[2..].windows(2).all(|pair| pair[1] > pair[0] * 3 / 2)
}

/// Overloads each master in turn, and asserts that the masterships become longer and longer.
pub(crate) fn sicken_every_master(mut cluster: TestCluster) {
    let lengths = masterships(&mut cluster, MINUTE * 3, overload);
    assert!(keep_growing(&lengths), "P8 each move that does not help lengthens the wait");
}

/// R200
#[test]
fn each_move_for_a_probe_that_fails_on_every_master_doubles_the_wait() {
    sicken_every_master(TestCluster::led_by_a(3));
}

/// R200
#[test]
fn failback_does_not_shorten_the_wait_between_unhelpful_moves() {
    let mut cluster = TestCluster::of(3, Failback::After(Duration::ZERO));
    cluster.await_master(A);
    sicken_every_master(cluster);
}

/// R200
#[test]
fn moves_for_a_program_that_fails_everywhere_slow_down_to_one_every_two_minutes() {
    let lengths = masterships(&mut TestCluster::led_by_a(3), MINUTE * 10, |cluster, master, _| {
        let reason = StepDownReason::ProgramFailed;
        cluster.client_request(master, ClientRequest::StepDown { hold_off: MINUTE * 10, reason });
    });

    // After the first two moves, every wait lies between 20 s and the limit of two minutes, with a
    // tolerance of one second. At least three waits reach the limit.
    let seconds: Vec<_> = lengths.iter().map(Duration::as_secs).collect();
    assert!(seconds[2..].iter().all(|it| (19..=121).contains(it)), "{seconds:?}");
    assert!(seconds.iter().filter(|it| **it >= 119).count() >= 3, "{seconds:?}");
}

/// R200
#[test]
fn the_wait_grows_although_each_move_restarts_the_former_master() {
    let mut cluster = TestCluster::led_by_a(3);
    let lengths = masterships(&mut cluster, MINUTE * 10, |cluster, master, led_for| {
        // Mastership alternates between `a` and `b`. After each move, restart the former master
        // (`other`), as fencing would. Then make `web` fail everywhere except on that node, which
        // invites the next move.
        let other = if master == A { B } else { A };
        if led_for.is_zero() {
            cluster.crash(other);
            cluster.restart(other);
        }

        for node in [A, B, C] {
            cluster.report_fitness(
                node,
                with_failing_probes(if node == other { &[] } else { &["web"] }),
            );
        }
    });

    assert!(lengths.last() > Some(&(MINUTE * 2)), "{lengths:?}");
}

/// R200
#[test]
fn two_nodes_that_only_look_better_do_not_prevent_a_third_from_being_tried() {
    let mut cluster = TestCluster::led_by_a(3);
    masterships(&mut cluster, MINUTE * 15, |cluster, master, _| {
        // On `a` and `b`, the probe of `cache` fails only while the node is master. Whichever of
        // the two is the follower therefore looks like the better node.
        for node in [A, B] {
            cluster.report_fitness(
                node,
                with_failing_probes(if node == master { &["cache"] } else { &[] }),
            );
        }

        // On `c`, `cache` has crashed before. If `c` becomes master, `cache` crashes again during
        // the first four minutes, and works after that.
        let as_master = if cluster.now() < MINUTE * 4 { cache_down() } else { all_healthy() };
        cluster.report_fitness(C, if master == C { as_master } else { cache_failed_last_run() });
    });

    assert_eq!(cluster.acting(), Some(C));
}

/// Returns a cluster and its master, which has just taken over. Mastership has moved many times
/// because of an overload, so the wait between moves has grown to over a minute. The overload is
/// over, and all nodes are healthy.
fn after_many_moves() -> (TestCluster, usize) {
    let mut cluster = TestCluster::led_by_a(3);
    masterships(&mut cluster, MINUTE * 3, overload);

    // Wait for the next move.
    let mut master = cluster.acting().unwrap();
    while cluster.acting().is_none_or(|it| it == master) {
        cluster.run_for(SECOND);
    }
    master = cluster.acting().unwrap();

    for node in [A, B, C] {
        cluster.report_fitness(node, all_healthy());
    }
    (cluster, master)
}

/// Overloads each master in turn, and asserts that mastership moves without a long wait.
fn assert_prompt_moves(cluster: &mut TestCluster) {
    let lengths = masterships(cluster, Timing::LAN.dead_after() * 8, overload);
    assert!(lengths.len() >= 2, "{lengths:?}");
}

/// R200
#[test]
fn the_wait_is_short_again_once_the_service_has_worked_for_a_minute() {
    let (mut cluster, _) = after_many_moves();
    cluster.run_for(MINUTE + SECOND);
    assert_prompt_moves(&mut cluster);
}

/// R200
#[test]
fn a_crashed_service_moves_promptly_to_a_node_on_which_it_has_never_failed() {
    let (mut cluster, master) = after_many_moves();
    cluster.report_fitness(master, cache_down());
    cluster.run_for(Timing::LAN.dead_after() * 3);
    assert!(cluster.acting().is_some_and(|it| it != master));
}

/// Makes the preferred node `a` fail 10 s after each failback, and asserts that the failback delay
/// keeps growing.
pub(crate) fn fail_late_after_each_failback(mut cluster: TestCluster) {
    cluster.run_for(SECOND);
    cluster.edit(A, Failback::After(SECOND * 2));

    let lengths = masterships(&mut cluster, MINUTE * 6, |cluster, master, led_for| {
        cluster.set_health(A, master != A || led_for < SECOND * 10);
    });

    // Mastership alternates between `a` and another node. Every second entry in `lengths` is a
    // mastership of the other node, and so shows how long the failback delay was at that time.
    let waits: Vec<_> = lengths.into_iter().skip(1).step_by(2).collect();
    assert!(keep_growing(&waits), "P8 each failback that does not help lengthens the delay");
    // Two rules lengthen the 2 s failback delay. The penalty for short terms is capped at 16-fold,
    // which gives 32 s. The penalty for unsuccessful failbacks has no cap. Require 1.5 times 32 s,
    // which only the second rule can reach.
    assert!(waits.last() > Some(&(SECOND * 2 * 16 * 3 / 2)), "{waits:?}");
}

/// R41
#[test]
fn the_failback_delay_grows_without_limit_if_the_preferred_node_keeps_failing() {
    fail_late_after_each_failback(TestCluster::led_by_a(3));
}

/// Returns a cluster in which the preferred node `a` has failed a minute after each of three
/// failbacks. Node `b` is master, and `a` is healthy again.
fn after_failed_failbacks() -> TestCluster {
    let mut cluster = TestCluster::of(3, Failback::After(SECOND * 2));
    // The first round is the initial election, and the other three are failbacks.
    for _ in 0..4 {
        cluster.set_health(A, true);
        cluster.await_master(A);
        cluster.run_for(MINUTE);
        cluster.set_health(A, false);
        cluster.await_master(B);
    }
    cluster.set_health(A, true);

    cluster
}

/// Waits for a pending failback, and returns how many times its delay has been doubled.
fn doublings(cluster: &mut TestCluster) -> u32 {
    cluster.await_that("a failback is pending", |it| it.status(C).failback.is_some());
    cluster.status(C).failback.unwrap().doublings
}

/// R41
#[test]
fn the_failback_count_survives_a_restart_of_each_node_in_turn() {
    let mut cluster = after_failed_failbacks();
    cluster.set_health(A, false);

    for node in [A, C, B] {
        cluster.crash(node);
        cluster.restart(node);
        cluster.set_health(A, false);
        cluster.run_for(Timing::LAN.dead_after() * 3);
    }

    cluster.set_health(A, true);
    cluster.await_that("the failback to a is pending", |cluster| {
        cluster.status(C).failback.is_some_and(|next| next.to.as_str() == "a")
    });
    assert!(doublings(&mut cluster) >= 3);
}

/// R41
#[test]
fn the_failback_delay_is_short_again_once_the_preferred_node_has_led_for_an_hour() {
    let mut cluster = after_failed_failbacks();
    assert_eq!(doublings(&mut cluster), 3);

    cluster.await_master(A);
    cluster.run_for(MINUTE * 61);

    cluster.set_health(A, false);
    cluster.await_master(B);
    cluster.set_health(A, true);
    assert_eq!(doublings(&mut cluster), 0);
}

/// R200
#[test]
fn every_node_knows_which_node_is_tried_next_and_when() {
    let (mut cluster, master) = after_many_moves();
    assert_eq!(cluster.status(master).next_step, None, "a fit master plans no move");

    cluster.report_fitness(master, with_failing_probes(&["web"]));
    cluster.run_for(SECOND);

    let status = cluster.status((master + 1) % 3);
    let Some(NextStep::Try { node, at }) = status.next_step else { panic!("no move is planned") };

    cluster.assert_only_acting(master, at.held_since(status.at) - SECOND);
    cluster.run_for(SECOND * 2);
    assert_eq!(cluster.acting().map(name), Some(node));
}
