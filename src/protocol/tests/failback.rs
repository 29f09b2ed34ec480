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
    assert_eq!(predecessor_at(&cluster, C), expected(A, TermEnd::ByHand));
    assert_eq!(
        predecessor_at(&cluster, A),
        expected(A, TermEnd::Stopped(StopReason::TransferAsked))
    );

    cluster.await_master(A);
    cluster.run_for(SECOND);
    assert_eq!(predecessor_at(&cluster, C), expected(B, TermEnd::Failback));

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
