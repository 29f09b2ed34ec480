//! Tests for the failback delay. After an operator moves mastership, it stays on the new node for
//! the whole delay, and every node reports the remaining time.

use core::time::Duration;

use super::test_cluster::{A, B, C, TestCluster};
use crate::effects::{ClientReply, ClientRequest, StepDownReason, StopReason};
use crate::membership::Failback;
use crate::message::HandoverRefusal;
use crate::outlook::PendingFailback;
use crate::status::{CurrentRole, Predecessor, TermEnd};
use crate::tests::sim::configs;
use crate::timing::Timing;

const DELAY: Duration = Duration::from_secs(10);
const SECOND: Duration = Duration::from_secs(1);

fn transfer_to(node: usize) -> ClientRequest {
    ClientRequest::Transfer { to: Some(configs::name(node)) }
}

/// Returns an operator's request to step down, and to let other nodes lead for `hold_off`.
fn step_down(hold_off: Duration) -> ClientRequest {
    ClientRequest::StepDown { hold_off, reason: StepDownReason::Operator }
}

/// Returns a three-node cluster whose preferred node `a` has been master for longer than the
/// failback delay.
fn led_for_long() -> TestCluster {
    let mut cluster = TestCluster::of(3, Failback::After(DELAY));
    cluster.await_master(A);
    cluster.run_for(DELAY * 2);
    cluster
}

fn handed_over(answer: &ClientReply) -> bool {
    matches!(answer, ClientReply::HandedOver { .. })
}

/// Returns the pending failback that the status of `node` shows.
fn pending(cluster: &TestCluster, node: usize) -> Option<PendingFailback> {
    cluster.status(node).failback
}

/// Promises: P8
/// R41
#[test]
fn a_manual_transfer_lasts_for_the_whole_failback_delay() {
    let mut cluster = led_for_long();
    assert!(handed_over(&cluster.ask(A, transfer_to(B))));
    cluster.await_master(B);

    cluster.assert_only_acting(B, DELAY - SECOND);
    cluster.await_master(A);
}

/// Promises: P8
#[test]
fn a_step_down_without_a_hold_off_lasts_for_the_whole_failback_delay() {
    let mut cluster = led_for_long();
    assert!(handed_over(&cluster.ask(A, step_down(Duration::ZERO))));
    cluster.await_master(B);

    cluster.assert_only_acting(B, DELAY - SECOND);
    cluster.await_master(A);
}

/// Promises: P8
#[test]
fn a_later_master_respects_the_delay_of_a_transfer_between_two_other_nodes() {
    let mut cluster = led_for_long();
    cluster.ask(A, transfer_to(B));
    cluster.await_master(B);
    cluster.run_for(SECOND * 2);

    // Cut the link between `a` and `b`, so that `b` can hand over only to `c`.
    cluster.cut(A, B);
    cluster.run_for(SECOND);
    cluster.leave(B);
    cluster.await_master(C);

    // The failback to `a` is due `DELAY` after the transfer to `b`, and about three seconds of that
    // have passed. So `c` stays master for at least `DELAY` minus four seconds, which leaves one
    // second of margin.
    cluster.assert_only_acting(C, DELAY - SECOND * 4);
    cluster.await_master(A);
}

/// Returns a cluster whose master is `c`, and whose node `b` has just been restarted.
fn led_by_c_after_a_restart_of_b() -> TestCluster {
    let mut cluster = led_for_long();
    assert!(handed_over(&cluster.ask(A, transfer_to(C))));
    cluster.await_master(C);
    restart(&mut cluster, B);
    cluster
}

fn restart(cluster: &mut TestCluster, node: usize) {
    cluster.leave(node);
    cluster.await_that("the daemon has exited", |cluster| !cluster.is_up(node));
    cluster.restart(node);
}

/// Runs `cluster` until a node other than `c` acts as master, and returns that node.
fn successor_of_c(cluster: &mut TestCluster) -> usize {
    cluster.await_that("c has a successor", |cluster| cluster.acting().is_some_and(|it| it != C));
    cluster.acting().expect("it was just seen")
}

/// Promises: P8
/// R41
#[test]
fn after_a_rolling_restart_the_only_failback_goes_to_the_most_preferred_node() {
    let mut cluster = led_by_c_after_a_restart_of_b();
    cluster.run_for(DELAY / 2);
    restart(&mut cluster, A);

    // The delay of `b` has ended, and all nodes announce the failback that will really happen.
    cluster.assert_only_acting(C, DELAY - SECOND * 2);
    for node in [A, B, C] {
        let next = pending(&cluster, node).expect("a failback to a is pending");
        assert_eq!(next.to, configs::name(A));
        assert!(next.left > SECOND, "{node}: {:?}", next.left);
    }
    assert_eq!(successor_of_c(&mut cluster), A);
}

/// Promises: P8
/// R41
#[test]
fn a_preferred_node_that_keeps_restarting_postpones_a_failback_by_at_most_one_delay() {
    for uptime in [DELAY * 3 / 10, DELAY * 6 / 10, DELAY * 9 / 10] {
        let mut cluster = led_by_c_after_a_restart_of_b();
        let limit = cluster.now() + DELAY * 2 + SECOND * 2;

        while cluster.acting() != Some(B) {
            assert!(cluster.now() < limit, "a restarts every {uptime:?}, and b still waits");
            restart(&mut cluster, A);
            cluster.run_for(uptime);
        }
    }
}

/// Promises: P8
/// R41
#[test]
fn a_failback_does_not_wait_for_a_preferred_node_that_is_far_from_due() {
    let mut cluster = led_for_long();
    cluster.ask(A, step_down(DELAY * 6));
    cluster.await_master(B);
    cluster.run_for(SECOND);
    assert!(handed_over(&cluster.ask(B, transfer_to(C))));

    let moved = cluster.now();
    assert_eq!(successor_of_c(&mut cluster), B);
    assert!(cluster.now() - moved < DELAY + SECOND, "{:?}", cluster.now() - moved);
}

#[test]
fn every_node_reports_the_same_pending_failback_and_counts_it_down() {
    let mut cluster = led_for_long();
    assert_eq!(pending(&cluster, A), None);

    cluster.ask(A, transfer_to(B));
    cluster.await_master(B);
    cluster.run_for(SECOND * 3);

    for node in [A, B, C] {
        let next = pending(&cluster, node).expect("a failback to a is pending");
        assert_eq!((next.to, next.delay, next.doublings), (configs::name(A), DELAY, 0));
        let expected = DELAY - SECOND * 3;
        assert!(next.left.abs_diff(expected) < SECOND / 5, "{node}: {:?}", next.left);
    }

    cluster.await_master(A);
    cluster.run_for(SECOND);
    assert_eq!([A, B, C].map(|node| pending(&cluster, node)), [None, None, None]);
}

#[test]
fn a_pending_failback_reports_how_often_its_delay_was_doubled() {
    let mut cluster = TestCluster::of(3, Failback::After(DELAY));
    cluster.await_master(A);
    cluster.run_for(SECOND * 2);

    // The crash ends the term of `a` early, which doubles its failback delay.
    cluster.crash(A);
    cluster.await_master(B);
    cluster.restart(A);
    cluster.run_for(SECOND * 2);

    let next = pending(&cluster, C).expect("a failback to a is pending");
    assert_eq!((next.delay, next.doublings), (DELAY * 2, 1));
}

#[test]
fn a_hold_off_is_part_of_the_time_until_a_node_gets_mastership_back() {
    let mut cluster = led_for_long();
    cluster.ask(A, step_down(DELAY * 6));
    cluster.await_master(B);
    cluster.run_for(SECOND);

    // After its step-down, `A` stays out of elections for `DELAY * 6`. The failback delay adds
    // another `DELAY`. One second of that total has already passed.
    let next = pending(&cluster, C).expect("a failback to a is pending");
    assert!(next.left.abs_diff(DELAY * 7 - SECOND) < SECOND / 5, "{:?}", next.left);
}

/// Promises: P8
#[test]
fn a_hold_off_can_be_cancelled_from_any_node() {
    let mut cluster = led_for_long();
    cluster.ask(A, step_down(DELAY * 60));
    cluster.await_master(B);
    cluster.run_for(SECOND);

    let refused = ClientReply::HandoverRefused(HandoverRefusal::HeldOff);
    assert_eq!(cluster.ask(B, transfer_to(A)), refused);

    cluster.client_request(C, ClientRequest::Online { node: configs::name(A) });
    cluster.await_that("a may lead again", |cluster| cluster.status(A).hold_off_left.is_none());
    cluster.run_for(SECOND);
    assert!(handed_over(&cluster.ask(B, transfer_to(A))));
    cluster.await_master(A);

    // Step down again. This must start a new pause from elections (`hold_off`), although an
    // operator ended the previous pause early.
    cluster.run_for(SECOND);
    cluster.ask(A, step_down(DELAY * 60));
    cluster.run_for(SECOND * 2);
    assert!(cluster.status(A).hold_off_left.is_some());
}

#[test]
fn the_status_shows_how_the_previous_mastership_ended() {
    let mut cluster = led_for_long();
    let predecessor_at = |cluster: &TestCluster, node: usize| cluster.status(node).predecessor;
    let expected = |id: usize, end: TermEnd| Some(Predecessor { id: configs::name(id), end });

    cluster.ask(A, transfer_to(B));
    cluster.await_master(B);
    cluster.run_for(SECOND);
    let transfer = expected(A, TermEnd::Stopped(StopReason::TransferAsked.into()));
    assert_eq!(predecessor_at(&cluster, A), transfer);
    assert_eq!(predecessor_at(&cluster, C), transfer);

    cluster.await_master(A);
    cluster.run_for(SECOND);
    assert_eq!(
        predecessor_at(&cluster, C),
        expected(B, TermEnd::Stopped(StopReason::Failback.into()))
    );

    cluster.crash(A);
    cluster.await_master(B);
    cluster.run_for(SECOND);
    assert_eq!(predecessor_at(&cluster, C), expected(A, TermEnd::Silent));
}

/// Stops the only node of a cluster with `stop`, restarts it, and returns how long it takes to
/// become master again.
fn time_to_lead_again(stop: impl Fn(&mut TestCluster)) -> Duration {
    let mut cluster = TestCluster::timed(1, Timing::LAN);
    cluster.run_for(SECOND * 3);

    stop(&mut cluster);
    cluster.await_that("a is down", |cluster| !cluster.is_up(A));

    cluster.restart(A);
    let started = cluster.now();
    // Wait until `a` has the master role. `cluster.acting()` would be true too early, because it
    // also counts the crashed daemon's programs while they are still running.
    cluster
        .await_that("a is master", |cluster| cluster.status(A).current_role == CurrentRole::Master);
    cluster.now() - started
}

/// Promises: P6, P7
#[test]
fn a_single_node_leads_immediately_after_a_clean_stop_but_waits_after_a_crash() {
    let after_a_stop = time_to_lead_again(|cluster| cluster.leave(A));
    assert!(after_a_stop < Timing::LAN.dead_after() / 4, "{after_a_stop:?}");

    let after_a_crash = time_to_lead_again(|cluster| cluster.crash(A));
    assert!(after_a_crash >= Timing::LAN.dead_after(), "{after_a_crash:?}");
}
