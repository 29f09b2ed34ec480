//! Mastership stays where an operator moved it for the whole failback delay, and every node knows
//! how long.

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

fn step_down(hold_off: Duration) -> ClientRequest {
    ClientRequest::StepDown { hold_off, reason: StepDownReason::Operator }
}

/// Three nodes whose preferred one has led for longer than the delay.
fn led_for_long() -> TestCluster {
    let mut cluster = TestCluster::of(3, Failback::After(DELAY));
    cluster.await_master(A);
    cluster.run_for(DELAY * 2);
    cluster
}

fn handed_over(answer: &ClientReply) -> bool {
    matches!(answer, ClientReply::HandedOver { .. })
}

/// The failback to come, as `node` says.
fn pending(cluster: &TestCluster, node: usize) -> Option<PendingFailback> {
    cluster.status(node).failback
}

/// Promises: P8
/// R41
#[test]
fn a_transfer_by_hand_lasts_a_whole_failback_delay() {
    let mut cluster = led_for_long();
    assert!(handed_over(&cluster.ask(A, transfer_to(B))));
    cluster.await_master(B);
    cluster.assert_only_acting(B, DELAY - SECOND);
    cluster.await_master(A);
}

/// Promises: P8
#[test]
fn a_step_down_without_a_hold_off_lasts_as_long() {
    let mut cluster = led_for_long();
    assert!(handed_over(&cluster.ask(A, step_down(Duration::ZERO))));
    cluster.await_master(B);
    cluster.assert_only_acting(B, DELAY - SECOND);
    cluster.await_master(A);
}

/// Promises: P8
#[test]
fn the_next_master_knows_of_a_transfer_that_it_had_no_part_in() {
    let mut cluster = led_for_long();
    cluster.ask(A, transfer_to(B));
    cluster.await_master(B);
    cluster.run_for(SECOND * 2);
    // Only c can follow: a hears nothing of b and is not heard by it.
    cluster.cut(A, B);
    cluster.run_for(SECOND);
    cluster.leave(B);
    cluster.await_master(C);
    cluster.assert_only_acting(C, DELAY - SECOND * 4);
    cluster.await_master(A);
}

#[test]
fn every_node_tells_the_same_failback_to_come_and_counts_it_down() {
    let mut cluster = led_for_long();
    assert_eq!(pending(&cluster, A), None);
    cluster.ask(A, transfer_to(B));
    cluster.await_master(B);
    cluster.run_for(SECOND * 3);
    for node in [A, B, C] {
        let next = pending(&cluster, node).expect("a comes back");
        assert_eq!((next.to, next.delay, next.doublings), (configs::name(A), DELAY, 0));
        let expected = DELAY - SECOND * 3;
        assert!(next.left.abs_diff(expected) < SECOND / 5, "{node}: {:?}", next.left);
    }
    cluster.await_master(A);
    cluster.run_for(SECOND);
    assert_eq!([A, B, C].map(|node| pending(&cluster, node)), [None, None, None]);
}

#[test]
fn a_delay_that_grew_says_how_often() {
    let mut cluster = TestCluster::of(3, Failback::After(DELAY));
    cluster.await_master(A);
    cluster.run_for(SECOND * 2);
    cluster.crash(A);
    cluster.await_master(B);
    cluster.restart(A);
    cluster.run_for(SECOND * 2);
    let next = pending(&cluster, C).expect("a comes back");
    assert_eq!((next.delay, next.doublings), (DELAY * 2, 1));
}

#[test]
fn a_hold_off_is_part_of_the_time_until_a_node_gets_mastership_back() {
    let mut cluster = led_for_long();
    cluster.ask(A, step_down(DELAY * 6));
    cluster.await_master(B);
    cluster.run_for(SECOND);
    let next = pending(&cluster, C).expect("a comes back");
    assert!(next.left.abs_diff(DELAY * 7 - SECOND) < SECOND / 5, "{:?}", next.left);
}

/// Promises: P8
#[test]
fn a_step_down_is_taken_back_from_any_node() {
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
    // What was taken back is over: the next step-down counts again.
    cluster.run_for(SECOND);
    cluster.ask(A, step_down(DELAY * 60));
    cluster.run_for(SECOND * 2);
    assert!(cluster.status(A).hold_off_left.is_some());
}

#[test]
fn people_are_told_how_the_last_masters_time_ended() {
    let mut cluster = led_for_long();
    let ended = |cluster: &TestCluster, node: usize| cluster.status(node).predecessor;
    let told = |id: usize, end: TermEnd| Some(Predecessor { id: configs::name(id), end });
    cluster.ask(A, transfer_to(B));
    cluster.await_master(B);
    cluster.run_for(SECOND);
    assert_eq!(ended(&cluster, C), told(A, TermEnd::ByHand));
    assert_eq!(ended(&cluster, A), told(A, TermEnd::Stopped(StopReason::TransferAsked)));
    cluster.await_master(A);
    cluster.run_for(SECOND);
    assert_eq!(ended(&cluster, C), told(B, TermEnd::Failback));
    cluster.crash(A);
    cluster.await_master(B);
    cluster.run_for(SECOND);
    assert_eq!(ended(&cluster, C), told(A, TermEnd::Silent));
}

/// How long the only node takes to lead again after `stop`.
fn alone_again(stop: impl Fn(&mut TestCluster)) -> Duration {
    let mut cluster = TestCluster::timed(1, Timing::LAN);
    cluster.run_for(SECOND * 3);
    stop(&mut cluster);
    cluster.await_that("it is down", |cluster| !cluster.is_up(A));
    cluster.restart(A);
    let started = cluster.now();
    // After a crash its children act for a moment more; the node itself does not.
    cluster.await_that("it leads", |cluster| cluster.status(A).current_role == CurrentRole::Master);
    cluster.now() - started
}

/// Promises: P6, P7
#[test]
fn an_only_node_leads_at_once_after_a_clean_stop_and_waits_after_a_crash() {
    let after_a_stop = alone_again(|cluster| cluster.leave(A));
    assert!(after_a_stop < Timing::LAN.dead_after() / 4, "{after_a_stop:?}");
    let after_a_crash = alone_again(|cluster| cluster.crash(A));
    assert!(after_a_crash >= Timing::LAN.dead_after(), "{after_a_crash:?}");
}
