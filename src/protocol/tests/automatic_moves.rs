//! Automatic moves that do not help become rarer and rarer (R41, R200).

use core::time::Duration;

use super::fitness::{crashed, failing, has_crashed};
use super::test_cluster::{A, B, C, TestCluster};
use crate::effects::{ClientRequest, StepDownReason};
use crate::membership::Failback;
use crate::outlook::NextStep;
use crate::tests::sim::configs::name;
use crate::timing::Timing;

const SECOND: Duration = Duration::from_secs(1);
const MINUTE: Duration = Duration::from_secs(60);

/// Runs for `span`, and calls `each_tick` with the master and the time for which it has led. Returns
/// the length of each mastership that has ended.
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
            (master, since) = (next, cluster.now());
        }
    }
    lengths
}

/// `health` fails on the node that has the traffic.
fn overload(cluster: &mut TestCluster, master: usize, _: Duration) {
    for node in [A, B, C] {
        cluster.report_fitness(node, failing(if node == master { &["web"] } else { &[] }));
    }
}

fn keep_growing(lengths: &[Duration]) -> bool {
    lengths.len() > 4 && lengths[2..].windows(2).all(|it| it[1] > it[0] * 3 / 2)
}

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
fn a_failback_does_not_shorten_that_wait() {
    let mut cluster = TestCluster::of(3, Failback::After(Duration::ZERO));
    cluster.await_master(A);
    sicken_every_master(cluster);
}

/// R200
#[test]
fn a_program_that_fails_on_every_master_is_tried_elsewhere_every_two_minutes_in_the_end() {
    let lengths = masterships(&mut TestCluster::led_by_a(3), MINUTE * 10, |cluster, master, _| {
        let reason = StepDownReason::ProgramFailed;
        cluster.client_request(master, ClientRequest::StepDown { hold_off: MINUTE * 10, reason });
    });
    let seconds: Vec<_> = lengths.iter().map(Duration::as_secs).collect();
    assert!(seconds[2..].iter().all(|it| (19..=121).contains(it)), "{seconds:?}");
    assert!(seconds.iter().filter(|it| **it >= 119).count() >= 3, "{seconds:?}");
}

/// R200
#[test]
fn the_wait_grows_although_each_move_restarts_the_former_master() {
    let mut cluster = TestCluster::led_by_a(3);
    let lengths = masterships(&mut cluster, MINUTE * 10, |cluster, master, led| {
        let other = if master == A { B } else { A };
        if led.is_zero() {
            cluster.crash(other);
            cluster.restart(other);
        }
        for node in [A, B, C] {
            cluster.report_fitness(node, failing(if node == other { &[] } else { &["web"] }));
        }
    });
    assert!(lengths.last() > Some(&(MINUTE * 2)), "{lengths:?}");
}

/// R200
#[test]
fn two_nodes_that_only_look_better_do_not_keep_a_third_from_its_turn() {
    let mut cluster = TestCluster::led_by_a(3);
    masterships(&mut cluster, MINUTE * 15, |cluster, master, _| {
        for node in [A, B] {
            cluster.report_fitness(node, failing(if node == master { &["cache"] } else { &[] }));
        }
        let as_master = if cluster.now() < MINUTE * 4 { crashed() } else { failing(&[]) };
        cluster.report_fitness(C, if master == C { as_master } else { has_crashed() });
    });
    assert_eq!(cluster.acting(), Some(C));
}

/// The wait has grown beyond a minute. Returns the master, which has just begun.
fn after_many_moves() -> (TestCluster, usize) {
    let mut cluster = TestCluster::led_by_a(3);
    masterships(&mut cluster, MINUTE * 3, overload);
    let mut master = cluster.acting().unwrap();
    while cluster.acting().is_none_or(|it| it == master) {
        cluster.run_for(SECOND);
    }
    master = cluster.acting().unwrap();
    [A, B, C].into_iter().for_each(|node| cluster.report_fitness(node, failing(&[])));
    (cluster, master)
}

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
fn a_service_that_is_down_does_not_wait_for_a_node_on_which_it_has_never_failed() {
    let (mut cluster, master) = after_many_moves();
    cluster.report_fitness(master, crashed());
    cluster.run_for(Timing::LAN.dead_after() * 3);
    assert!(cluster.acting().is_some_and(|it| it != master));
}

pub(crate) fn fail_late_after_each_failback(mut cluster: TestCluster) {
    cluster.run_for(SECOND);
    cluster.edit(A, Failback::After(SECOND * 2));
    let lengths = masterships(&mut cluster, MINUTE * 6, |cluster, master, led| {
        cluster.set_health(A, master != A || led < SECOND * 10);
    });
    let waits: Vec<_> = lengths.into_iter().skip(1).step_by(2).collect();
    assert!(keep_growing(&waits), "P8 each failback that does not help lengthens the delay");
    assert!(waits.last() > Some(&(SECOND * 2 * 16 * 3 / 2)), "{waits:?}");
}

/// R41
#[test]
fn the_failback_delay_grows_without_a_limit_while_the_preferred_node_fails_after_each() {
    fail_late_after_each_failback(TestCluster::led_by_a(3));
}

/// The preferred node fails a while after each of three failbacks, and then `b` leads.
fn after_failed_failbacks() -> TestCluster {
    let mut cluster = TestCluster::of(3, Failback::After(SECOND * 2));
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

/// How often the delay of the coming failback was doubled.
fn doublings(cluster: &mut TestCluster) -> u32 {
    cluster.await_that("a failback is pending", |it| it.status(C).failback.is_some());
    cluster.status(C).failback.unwrap().doublings
}

/// R41
#[test]
fn the_count_of_failbacks_outlasts_a_restart_of_each_node() {
    let mut cluster = after_failed_failbacks();
    cluster.set_health(A, false);
    for node in [A, C, B] {
        cluster.crash(node);
        cluster.restart(node);
        cluster.set_health(A, false);
        cluster.run_for(Timing::LAN.dead_after() * 3);
    }
    cluster.set_health(A, true);
    cluster.await_that("the failback to a is pending", |it| {
        it.status(C).failback.is_some_and(|next| next.to.as_str() == "a")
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
    assert_eq!(cluster.status(master).next_step, None, "a fit master waits for nothing");
    cluster.report_fitness(master, failing(&["web"]));
    cluster.run_for(SECOND);
    let status = cluster.status((master + 1) % 3);
    let Some(NextStep::Try { node, at }) = status.next_step else { panic!("no try is planned") };
    cluster.assert_only_acting(master, at.held_since(status.at) - SECOND);
    cluster.run_for(SECOND * 2);
    assert_eq!(cluster.acting().map(name), Some(node));
}
