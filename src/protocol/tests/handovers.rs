//! Tests for planned handovers of mastership: how long they take, and when they are refused.

use std::assert_matches;

use core::time::Duration;

use super::test_cluster::{A, B, C, TestCluster};
use crate::durable::{Document, Durable};
use crate::effects::{ChangeReason, ClientReply, ClientRequest, StepDownReason, StopReason};
use crate::message::{HandoverRefusal, HeartbeatAck, Message, PeerState, Release, VoterDecision};
use crate::status::CurrentRole;
use crate::tests::sim::configs::{self, Customs};
use crate::timing::Timing;
use crate::types::Term;
use crate::undo::UndoReport;

fn transfer_to(node: usize) -> ClientRequest {
    ClientRequest::Transfer { to: Some(configs::name(node)) }
}

/// Promises: P9, P1
/// R40, F83
#[test]
fn a_transfer_completes_without_waiting_for_the_lease_to_expire() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(Duration::from_secs(1));

    let before = cluster.now();
    let answer = cluster.ask(A, transfer_to(C));

    assert_matches!(answer, ClientReply::HandedOver { ref to, .. } if *to == configs::name(C));
    assert!(cluster.now() - before < Timing::LAN.dead_after() / 4, "{:?}", cluster.now() - before);
    cluster.assert_only_acting(C, Duration::from_secs(5));
}

/// Promises: P9
#[test]
fn a_follower_forwards_a_transfer_request_to_the_master() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(Duration::from_secs(1));

    let answer = cluster.ask(B, transfer_to(C));
    assert_matches!(answer, ClientReply::HandedOver { .. });
    cluster.await_master(C);
}

/// Promises: P9
/// F105
#[test]
fn a_master_that_shuts_down_hands_over_promptly() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(Duration::from_secs(1));

    let before = cluster.now();
    cluster.leave(A);
    cluster.await_master(B);
    assert!(cluster.now() - before < Timing::LAN.dead_after() / 4);
}

/// Promises: P9, P10
/// R36, F88
#[test]
fn a_transfer_to_an_unsuitable_target_is_refused_and_stops_nothing() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(Duration::from_secs(1));
    cluster.crash(B);
    cluster.run_for(Duration::from_secs(2));

    // `B` is down.
    let answer = cluster.ask(A, transfer_to(B));
    assert_eq!(answer, ClientReply::HandoverRefused(HandoverRefusal::NotFresh));

    let answer = cluster.ask(A, transfer_to(A));
    assert_eq!(answer, ClientReply::HandoverRefused(HandoverRefusal::AlreadyMaster));

    // Node 7 is not a member of this cluster.
    let answer = cluster.ask(A, transfer_to(7));
    assert_eq!(answer, ClientReply::HandoverRefused(HandoverRefusal::NotElectable));

    cluster.assert_only_acting(A, Duration::from_secs(5));
}

/// Promises: P9
/// F88
#[test]
fn a_transfer_to_a_restarted_node_that_cannot_vote_yet_is_refused() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(Duration::from_secs(1));

    cluster.crash(B);
    cluster.restart(B);
    // `peers[0]` in the status of `A` is node `B`.
    cluster.await_that("a sees that b is back but cannot vote yet", |cluster| {
        let status = cluster.status(A);
        status.peers[0].is_vote_ready == Some(false)
    });

    let answer = cluster.ask(A, transfer_to(B));
    let refused =
        [HandoverRefusal::NotReady, HandoverRefusal::NotFresh].map(ClientReply::HandoverRefused);
    assert!(refused.contains(&answer), "{answer:?}");
}

/// Promises: P9
#[test]
fn a_transfer_waits_for_an_immediately_preceding_request_to_take_effect() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(Duration::from_secs(1));

    // A transfer that is requested right after an edit waits until the edit has completed.
    cluster.propose_timing(A, Timing::WAN);
    let answer = cluster.ask(A, transfer_to(B));
    assert_matches!(answer, ClientReply::HandedOver { .. }, "an edit is under way: {answer:?}");
    cluster.await_master(B);

    // `B` steps down, and stays out of elections for `hold_off`. A transfer to `B` is refused
    // during that time.
    let hold_off = Duration::from_mins(10);
    let reason = StepDownReason::Operator;
    let answer = cluster.ask(B, ClientRequest::StepDown { hold_off, reason });
    assert_matches!(answer, ClientReply::HandedOver { .. });
    cluster.run_for(Duration::from_secs(2));
    let held_off = ClientReply::HandoverRefused(HandoverRefusal::HeldOff);
    assert_eq!(cluster.ask(C, transfer_to(B)), held_off);

    // Make `B` electable again with `Online`, and request the transfer right away, before the
    // master has heard of the change. The master must wait for the next report from `B` instead of
    // refusing.
    cluster.client_request(B, ClientRequest::Online { node: configs::name(B) });
    let answer = cluster.ask(C, transfer_to(B));
    assert_matches!(answer, ClientReply::HandedOver { .. }, "b is electable again: {answer:?}");
}

/// Promises: P7, P9
/// F84
#[test]
fn a_successor_lost_right_after_the_release_is_replaced_before_the_lease_expires() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(Duration::from_secs(1));

    cluster.client_request(A, transfer_to(B));
    cluster.await_no_master();

    let before = cluster.now();
    cluster.isolate(B);
    cluster.await_that("a master is active", |cluster| cluster.acting().is_some());
    assert!(cluster.now() - before < Timing::LAN.dead_after() / 2, "{:?}", cluster.now() - before);
}

/// Returns a cluster with the default timing whose master has just stopped in order to hand over to
/// `c`. Each disk write on `c` takes `latency`.
fn handed_to_a_slow_disk(latency: Duration) -> TestCluster {
    let mut cluster = TestCluster::timed(3, Timing::DEFAULT);
    cluster.run_for(Duration::from_secs(5));
    cluster.slow_disk(C, latency);
    cluster.client_request(A, transfer_to(C));
    cluster.await_no_master();
    cluster
}

/// Promises: P9
/// R40
#[test]
fn the_other_nodes_wait_for_a_successor_that_is_slow_to_write_its_vote() {
    let mut cluster = handed_to_a_slow_disk(Duration::from_millis(1_200));
    cluster.await_that("a master is active", |cluster| cluster.acting().is_some());
    assert_eq!(cluster.acting(), Some(C));
}

/// Promises: P7, P9
/// F84
#[test]
fn a_successor_whose_disk_hangs_is_replaced_before_the_lease_expires() {
    let mut cluster = handed_to_a_slow_disk(Duration::from_mins(1));
    let stopped = cluster.now();
    cluster.await_master(B);
    let gap = cluster.now() - stopped;
    assert!(gap < Timing::DEFAULT.dead_after() / 2, "there was no master for {gap:?}");
}

/// Promises: P9
/// R36
#[test]
fn a_transfer_to_a_node_that_has_just_frozen_is_refused_and_stops_nothing() {
    for contacted in [A, C] {
        let mut cluster = TestCluster::led_by_a(3);
        cluster.run_for(Duration::from_secs(1));
        let term = cluster.term(A);
        let before = cluster.now();

        cluster.pause(B);
        let answer = cluster.ask(contacted, transfer_to(B));
        assert_eq!(answer, ClientReply::HandoverRefused(HandoverRefusal::NotFresh));

        assert!(
            cluster.now() - before < Timing::LAN.heartbeat() * 4,
            "{:?}",
            cluster.now() - before
        );
        cluster.assert_only_acting(A, Duration::from_secs(2));
        assert_eq!(cluster.term(A), term, "nothing was stopped");
    }
}

/// Promises: P9
#[test]
fn a_handover_without_a_named_target_skips_a_node_that_does_not_respond() {
    // These are four ways to start a handover without naming the successor.
    let triggers: [fn(&mut TestCluster); 4] = [
        |cluster| cluster.leave(A),
        |cluster| cluster.client_request(A, ClientRequest::Transfer { to: None }),
        |cluster| cluster.set_health(A, false),
        |cluster| {
            let hold_off = Duration::from_mins(1);
            cluster.client_request(
                A,
                ClientRequest::StepDown { hold_off, reason: StepDownReason::Operator },
            );
        },
    ];

    for trigger_handover in triggers {
        let mut cluster = TestCluster::led_by_a(3);
        cluster.run_for(Duration::from_secs(2));

        cluster.pause(B);
        trigger_handover(&mut cluster);
        cluster.await_no_master();

        let stopped = cluster.now();
        cluster.await_master(C);
        let gap = cluster.now() - stopped;
        assert!(gap < Timing::LAN.heartbeat() / 2, "there was no master for {gap:?}");
    }
}

/// Promises: P9
#[test]
fn a_handover_is_refused_unless_a_majority_responds() {
    let mut cluster = TestCluster::led_by_a(5);
    cluster.run_for(Duration::from_secs(2));
    for node in [2, 3, 4] {
        cluster.pause(node);
    }

    let answer = cluster.ask(A, transfer_to(B));
    assert_eq!(answer, ClientReply::HandoverRefused(HandoverRefusal::TooFewVoters));
}

/// Returns a three-node cluster in which `A` has been master for two seconds.
fn settled_cluster() -> TestCluster {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(Duration::from_secs(2));
    cluster
}

/// Puts nodes on standby. Bit `i` of the mask `standby` stands for node `i`.
fn put_on_standby(cluster: &mut TestCluster, standby: u16) {
    cluster.edit_customs(A, Customs { standby, ..Customs::PLAIN });
    cluster.run_for(Duration::from_secs(1));
}

/// Shuts down the master `A`, and asserts that `node` takes over promptly.
fn assert_successor(cluster: &mut TestCluster, node: usize) {
    cluster.leave(A);
    let before = cluster.now();
    cluster.await_master(node);
    let took = cluster.now() - before;
    assert!(took < Timing::LAN.dead_after() / 4, "there was no master for {took:?}");
}

/// R69: which node takes over if every remaining node is on standby, is unhealthy, or has just
/// stepped down.
/// Promises: P7, P9
#[test]
fn a_master_that_shuts_down_hands_over_even_to_a_node_of_last_resort() {
    // Both followers are on standby.
    let mut cluster = settled_cluster();
    put_on_standby(&mut cluster, (1 << B) | (1 << C));
    assert_successor(&mut cluster, B);

    // A node on standby is preferred to an unhealthy node.
    let mut cluster = settled_cluster();
    put_on_standby(&mut cluster, 1 << C);
    cluster.set_health(B, false);
    cluster.run_for(Duration::from_secs(1));
    assert_successor(&mut cluster, C);

    // The only possible successor is a node that has just stepped down.
    let mut cluster = settled_cluster();
    let hold_off = Duration::from_mins(10);
    cluster.ask(A, ClientRequest::StepDown { hold_off, reason: StepDownReason::HookFailed });
    cluster.await_master(B);
    cluster.crash(C);
    cluster.run_for(Duration::from_secs(2));
    cluster.leave(B);
    let before = cluster.now();
    cluster.await_master(A);
    assert!(cluster.now() - before < Timing::LAN.dead_after() / 4, "{:?}", cluster.now() - before);
}

/// Promises: P1
/// R39, F85
#[test]
fn a_repeated_timeout_now_message_for_an_ended_term_is_ignored() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(Duration::from_secs(1));
    let term = cluster.term(A);

    cluster.ask(A, transfer_to(B));
    cluster.await_master(B);
    let after = cluster.term(B);

    // `TimeoutNow` asks a successor to run for election at once. Send a stale one, from the term
    // that has already ended.
    let again = Release {
        term,
        successor: Some(configs::name(C)),
        is_undone: true,
        is_forced: false,
        cause: None,
    };
    cluster.deliver(C, A, Message::TimeoutNow(again));
    cluster.assert_only_acting(B, Duration::from_secs(5));
    assert_eq!(cluster.term(B), after);
}

/// Promises: P1, P9
/// F93
#[test]
fn a_node_that_stepped_down_leads_again_only_if_no_other_node_can() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(Duration::from_secs(1));

    let hold_off = Duration::from_mins(10);
    let answer =
        cluster.ask(A, ClientRequest::StepDown { hold_off, reason: StepDownReason::Operator });
    assert_matches!(answer, ClientReply::HandedOver { .. });

    // `A` has stepped down in favour of `B`, and stays out of elections for `hold_off`. So when `B`
    // crashes, `C` takes over.
    cluster.crash(B);
    cluster.await_master(C);

    cluster.crash(C);
    cluster.restart(B);
    cluster.run_for(Duration::from_secs(20));
    assert_eq!(cluster.acting(), Some(B), "a node in its hold-off lets another node lead");

    // After `B` has crashed, only `A` and `C` remain. They still elect a master, although `A` has
    // stepped down.
    cluster.cut(A, B);
    cluster.restart(C);
    cluster.await_that("c can vote again", |cluster| cluster.status(C).quiet_left.is_none());
    cluster.crash(B);
    cluster.await_that("a master is active", |cluster| cluster.acting().is_some());
}

#[test]
fn the_status_reports_the_reason_for_a_step_down() {
    for (reason, expected) in [
        (StepDownReason::Operator, StopReason::StepDownAsked),
        (StepDownReason::StalledStorage, StopReason::StalledStorage),
        (StepDownReason::HookFailed, StopReason::HookFailed),
        (StepDownReason::ProgramFailed, StopReason::ProgramFailed),
        (StepDownReason::GuardLost, StopReason::GuardLost),
    ] {
        let mut cluster = TestCluster::led_by_a(3);
        cluster.run_for(Duration::from_secs(1));

        cluster.client_request(
            A,
            ClientRequest::StepDown { hold_off: Duration::from_mins(1), reason },
        );

        cluster.await_no_master();
        assert_eq!(cluster.status(A).reason, Some(ChangeReason::Stopped(expected)));
    }
}

/// R41
#[test]
fn only_a_failing_hook_or_program_counts_as_giving_up() {
    for (reason, has_given_up) in [
        (StepDownReason::Operator, false),
        (StepDownReason::StalledStorage, false),
        (StepDownReason::HookFailed, true),
        (StepDownReason::ProgramFailed, true),
    ] {
        let mut cluster = TestCluster::led_by_a(3);
        cluster.run_for(Duration::from_secs(1));

        cluster.client_request(
            A,
            ClientRequest::StepDown { hold_off: Duration::from_mins(1), reason },
        );

        cluster.await_no_master();
        assert_eq!(cluster.status(A).has_given_up, has_given_up, "{reason:?}");
    }
}

/// Promises: P6
#[test]
fn a_master_that_loses_its_hook_supervisor_stops_even_without_a_healthy_successor() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(Duration::from_secs(1));
    cluster.crash(B);
    cluster.run_for(Duration::from_secs(2));
    cluster.set_health(C, false);
    cluster.run_for(Duration::from_secs(1));

    // An operator's step-down is refused, because `B` is down and `C` is unhealthy.
    let step_down = |reason| ClientRequest::StepDown { hold_off: Duration::ZERO, reason };
    let answer = cluster.ask(A, step_down(StepDownReason::Operator));
    assert_matches!(answer, ClientReply::HandoverRefused(_));
    assert_eq!(cluster.acting(), Some(A), "a refused step-down stops nothing");

    // `GuardLost` means that the process that supervises the hooks has died. The master must then
    // stop in any case.
    let answer = cluster.ask(A, step_down(StepDownReason::GuardLost));
    assert_eq!(answer, ClientReply::SteppedDown);
    let before = cluster.now();
    cluster.await_master(C);
    assert!(cluster.now() - before < Timing::LAN.dead_after() / 2, "{:?}", cluster.now() - before);
}

/// F86
/// Promises: P1, P9
#[test]
fn a_release_that_reaches_only_one_voter_still_leads_to_a_new_master() {
    for unreachable_voter in [B, C] {
        let mut cluster = TestCluster::led_by_a(3);
        cluster.run_for(Duration::from_secs(1));
        cluster.cut_one_way(A, unreachable_voter);

        let hold_off = Duration::from_mins(1);
        cluster.client_request(
            A,
            ClientRequest::StepDown { hold_off, reason: StepDownReason::Operator },
        );

        cluster.await_no_master();
        cluster.await_that("another node is master", |cluster| cluster.acting().is_some());
        assert_ne!(cluster.acting(), Some(A));

        cluster.heal();
        cluster.run_for(Duration::from_secs(5));
        assert_eq!(cluster.status(A).current_role, CurrentRole::Follower);
    }
}

/// Builds the message with which `from` acknowledges heartbeat `sequence` of the master `A` in
/// `term`.
fn heartbeat_ack(cluster: &TestCluster, from: usize, term: Term, sequence: u64) -> Message {
    let Durable { accepted, identity, .. } = cluster.disk(from);
    let presence = PeerState {
        term,
        position: accepted.position,
        storage: identity.storage,
        is_vote_ready: true,
        is_electable: true,
        is_stopping: false,
        is_defunct: false,
        undo: UndoReport::default(),
        is_healthy: true,
        freshness: None,
        age: Duration::ZERO,
        follows: Some(configs::name(A)),
        hears: [].into(),
        heard_by: None,
        reading: cluster.status(from).at,
        echo: None,
        outlook: None,
    };

    let Document { position, hash, .. } = accepted;
    let verdict = VoterDecision::Granted;
    Message::HeartbeatAck(HeartbeatAck { term, sequence, position, hash, verdict, presence })
}

/// F42
/// Promises: P1, P9
#[test]
fn a_heartbeat_ack_that_arrives_after_the_release_does_not_renew_the_lease() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(Duration::from_secs(1));
    let term = cluster.term(A);

    // Prepare both followers' acknowledgements for every heartbeat that `A` may have sent.
    let mut delayed_acks = Vec::new();
    for sequence in 1..40 {
        for from in [B, C] {
            delayed_acks.push((from, heartbeat_ack(&cluster, from, term, sequence)));
        }
    }

    cluster.ask(A, transfer_to(C));
    for (from, ack) in delayed_acks {
        cluster.deliver(A, from, ack);
    }

    assert_eq!(cluster.status(A).lease_left, None);
    cluster.assert_only_acting(C, Duration::from_secs(5));
}

/// Promises: P7, P9
#[test]
fn a_transfer_to_a_node_that_reaches_too_few_voters_is_refused() {
    let mut cluster = TestCluster::led_by_a(5);
    cluster.run_for(Duration::from_secs(2));
    for voter in [2, 3, 4] {
        cluster.cut_one_way(B, voter);
    }
    cluster.run_for(Duration::from_secs(2));

    let answer = cluster.ask(A, transfer_to(B));
    assert_eq!(answer, ClientReply::HandoverRefused(HandoverRefusal::TooFewVoters));
    cluster.assert_only_acting(A, Duration::from_secs(2));
}
