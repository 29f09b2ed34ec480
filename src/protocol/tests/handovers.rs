//! Handovers: what they cost, and why they are refused.

use core::time::Duration;

use super::test_cluster::{A, B, C, TestCluster};
use crate::durable::{Document, Durable};
use crate::effects::{ChangeReason, ClientReply, ClientRequest, StepDownReason, StopReason};
use crate::message::{HandoverRefusal, HeartbeatAck, HeartbeatReply, Message, PeerState, Release};
use crate::status::CurrentRole;
use crate::tests::sim::configs::{self, Customs};
use crate::timing::Timing;

fn transfer_to(node: usize) -> ClientRequest {
    ClientRequest::Transfer { to: Some(configs::name(node)) }
}

/// Promises: P9, P1
/// R40, F83
#[test]
fn a_transfer_takes_round_trips_and_no_lease() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(Duration::from_secs(1));
    let before = cluster.now();
    let answer = cluster.ask(A, transfer_to(C));
    assert!(matches!(answer, ClientReply::HandedOver { ref to, .. } if *to == configs::name(C)));
    assert!(cluster.now() - before < Timing::LAN.dead_after() / 4, "{:?}", cluster.now() - before);
    cluster.assert_only_acting(C, Duration::from_secs(5));
}

/// Promises: P9
#[test]
fn any_node_passes_a_transfer_on_to_the_master() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(Duration::from_secs(1));
    let answer = cluster.ask(B, transfer_to(C));
    assert!(matches!(answer, ClientReply::HandedOver { .. }), "{answer:?}");
    cluster.await_master(C);
}

/// Promises: P9
/// F105
#[test]
fn a_leaving_master_hands_over_and_goes() {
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
fn a_handover_nobody_can_take_is_refused_and_stops_nothing() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(Duration::from_secs(1));
    cluster.crash(B);
    cluster.run_for(Duration::from_secs(2));
    let answer = cluster.ask(A, transfer_to(B));
    assert_eq!(answer, ClientReply::HandoverRefused(HandoverRefusal::NotFresh));
    let answer = cluster.ask(A, transfer_to(A));
    assert_eq!(answer, ClientReply::HandoverRefused(HandoverRefusal::AlreadyMaster));
    let answer = cluster.ask(A, transfer_to(7));
    assert_eq!(answer, ClientReply::HandoverRefused(HandoverRefusal::NotElectable));
    cluster.assert_only_acting(A, Duration::from_secs(5));
}

/// Promises: P9
/// F88
#[test]
fn a_node_in_its_quiet_period_is_no_target() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(Duration::from_secs(1));
    cluster.crash(B);
    cluster.restart(B);
    cluster.await_that("a hears b again", |cluster| {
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
fn a_transfer_waits_for_what_was_asked_for_just_before_it() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(Duration::from_secs(1));
    cluster.propose_timing(A, Timing::WAN);
    let answer = cluster.ask(A, transfer_to(B));
    assert!(matches!(answer, ClientReply::HandedOver { .. }), "an edit is under way: {answer:?}");
    cluster.await_master(B);
    let hold_off = Duration::from_secs(600);
    let reason = StepDownReason::Operator;
    let answer = cluster.ask(B, ClientRequest::StepDown { hold_off, reason });
    assert!(matches!(answer, ClientReply::HandedOver { .. }), "{answer:?}");
    cluster.run_for(Duration::from_secs(2));
    let held_off = ClientReply::HandoverRefused(HandoverRefusal::HeldOff);
    assert_eq!(cluster.ask(C, transfer_to(B)), held_off);
    cluster.client_request(B, ClientRequest::Online { node: configs::name(B) });
    let answer = cluster.ask(C, transfer_to(B));
    assert!(matches!(answer, ClientReply::HandedOver { .. }), "it stands again: {answer:?}");
}

/// Promises: P7, P9
/// F84
#[test]
fn when_the_successor_dies_right_after_the_release_another_leads_without_a_lease_wait() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(Duration::from_secs(1));
    cluster.client_request(A, transfer_to(B));
    cluster.await_no_master();
    let before = cluster.now();
    cluster.isolate(B);
    cluster.await_that("somebody acts", |cluster| cluster.acting().is_some());
    assert!(cluster.now() - before < Timing::LAN.dead_after() / 2, "{:?}", cluster.now() - before);
}

/// A cluster with the default timing that has stopped acting for C, whose writes take so long.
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
fn a_successor_is_waited_for_while_it_writes_its_vote() {
    let mut cluster = handed_to_a_slow_disk(Duration::from_millis(1_200));
    cluster.await_that("somebody acts", |cluster| cluster.acting().is_some());
    assert_eq!(cluster.acting(), Some(C));
}

/// Promises: P7, P9
/// F84
#[test]
fn a_successor_whose_disk_hangs_is_passed_over_without_a_lease_wait() {
    let mut cluster = handed_to_a_slow_disk(Duration::from_secs(60));
    let stopped = cluster.now();
    cluster.await_master(B);
    let gap = cluster.now() - stopped;
    assert!(gap < Timing::DEFAULT.dead_after() / 2, "nobody acted for {gap:?}");
}

/// Promises: P9
/// R36
#[test]
fn nothing_stops_for_a_target_that_stood_still_just_now() {
    for asked in [A, C] {
        let mut cluster = TestCluster::led_by_a(3);
        cluster.run_for(Duration::from_secs(1));
        let term = cluster.term(A);
        let before = cluster.now();
        cluster.pause(B);
        let answer = cluster.ask(asked, transfer_to(B));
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
fn a_successor_that_nobody_named_is_one_that_answers_now() {
    let wishes: [fn(&mut TestCluster); 4] = [
        |cluster| cluster.leave(A),
        |cluster| cluster.client_request(A, ClientRequest::Transfer { to: None }),
        |cluster| cluster.set_health(A, false),
        |cluster| {
            let hold_off = Duration::from_secs(60);
            cluster.client_request(
                A,
                ClientRequest::StepDown { hold_off, reason: StepDownReason::Operator },
            );
        },
    ];
    for client_request in wishes {
        let mut cluster = TestCluster::led_by_a(3);
        cluster.run_for(Duration::from_secs(2));
        cluster.pause(B);
        client_request(&mut cluster);
        cluster.await_no_master();
        let stopped = cluster.now();
        cluster.await_master(C);
        let gap = cluster.now() - stopped;
        assert!(gap < Timing::LAN.heartbeat() / 2, "nobody acted for {gap:?}");
    }
}

/// Promises: P9
#[test]
fn a_handover_waits_for_a_majority_that_answers_now() {
    let mut cluster = TestCluster::led_by_a(5);
    cluster.run_for(Duration::from_secs(2));
    for still in [2, 3, 4] {
        cluster.pause(still);
    }
    let answer = cluster.ask(A, transfer_to(B));
    assert_eq!(answer, ClientReply::HandoverRefused(HandoverRefusal::TooFewVoters));
}

/// R69: who leads where all others leave the field to others.
/// Promises: P7, P9
#[test]
fn a_leaving_master_takes_whom_it_can_get() {
    let begun = || {
        let mut cluster = TestCluster::led_by_a(3);
        cluster.run_for(Duration::from_secs(2));
        cluster
    };
    let on_standby = |cluster: &mut TestCluster, standby| {
        cluster.edit_customs(A, Customs { standby, ..Customs::PLAIN });
        cluster.run_for(Duration::from_secs(1));
    };
    let succeeds = |cluster: &mut TestCluster, node| {
        cluster.leave(A);
        let before = cluster.now();
        cluster.await_master(node);
        let took = cluster.now() - before;
        assert!(took < Timing::LAN.dead_after() / 4, "nobody acted for {took:?}");
    };

    let mut cluster = begun();
    on_standby(&mut cluster, 0b110);
    succeeds(&mut cluster, B);

    let mut cluster = begun();
    on_standby(&mut cluster, 1 << C);
    cluster.set_health(B, false);
    cluster.run_for(Duration::from_secs(1));
    succeeds(&mut cluster, C);

    let mut cluster = begun();
    let hold_off = Duration::from_secs(600);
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
fn a_second_timeout_now_of_the_same_term_moves_nothing() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(Duration::from_secs(1));
    let term = cluster.term(A);
    cluster.ask(A, transfer_to(B));
    cluster.await_master(B);
    let after = cluster.term(B);
    let again =
        Release { term, successor: Some(configs::name(C)), is_undone: true, is_forced: false };
    cluster.tell(C, A, Message::TimeoutNow(again));
    cluster.assert_only_acting(B, Duration::from_secs(5));
    assert_eq!(cluster.term(B), after);
}

/// Promises: P1, P9
/// F93
#[test]
fn a_step_down_holds_off_but_not_when_nobody_else_can() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(Duration::from_secs(1));
    let hold_off = Duration::from_secs(600);
    let answer =
        cluster.ask(A, ClientRequest::StepDown { hold_off, reason: StepDownReason::Operator });
    assert!(matches!(answer, ClientReply::HandedOver { .. }), "{answer:?}");
    cluster.crash(B);
    cluster.await_master(C);
    cluster.crash(C);
    cluster.restart(B);
    cluster.run_for(Duration::from_secs(20));
    assert_eq!(cluster.acting(), Some(B), "a held off node leaves the field to others");
    cluster.cut(A, B);
    cluster.restart(C);
    cluster.await_that("c is back", |cluster| cluster.status(C).quiet_left.is_none());
    cluster.crash(B);
    cluster.await_that("somebody acts", |cluster| cluster.acting().is_some());
}

#[test]
fn a_step_down_says_whose_it_was() {
    for (reason, why) in [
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
            ClientRequest::StepDown { hold_off: Duration::from_secs(60), reason },
        );
        cluster.await_no_master();
        assert_eq!(cluster.status(A).reason, Some(ChangeReason::Stopped(why)));
    }
}

/// Promises: P6
#[test]
fn a_master_without_a_guard_ends_though_nobody_healthy_can_take_over() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(Duration::from_secs(1));
    cluster.crash(B);
    cluster.run_for(Duration::from_secs(2));
    cluster.set_health(C, false);
    cluster.run_for(Duration::from_secs(1));
    let client_request = |reason| ClientRequest::StepDown { hold_off: Duration::ZERO, reason };
    let answer = cluster.ask(A, client_request(StepDownReason::Operator));
    assert!(matches!(answer, ClientReply::HandoverRefused(_)), "{answer:?}");
    assert_eq!(cluster.acting(), Some(A), "what an operator asks for stops nothing in vain");
    let answer = cluster.ask(A, client_request(StepDownReason::GuardLost));
    assert_eq!(answer, ClientReply::SteppedDown);
    let before = cluster.now();
    cluster.await_master(C);
    assert!(cluster.now() - before < Timing::LAN.dead_after() / 2, "{:?}", cluster.now() - before);
}

/// F86
/// Promises: P1, P9
#[test]
fn a_release_that_one_voter_alone_hears_of_breaks_nothing() {
    for deaf in [B, C] {
        let mut cluster = TestCluster::led_by_a(3);
        cluster.run_for(Duration::from_secs(1));
        cluster.cut_one_way(A, deaf);
        let hold_off = Duration::from_secs(60);
        cluster.client_request(
            A,
            ClientRequest::StepDown { hold_off, reason: StepDownReason::Operator },
        );
        cluster.await_no_master();
        cluster.await_that("somebody else acts", |cluster| cluster.acting().is_some());
        assert_ne!(cluster.acting(), Some(A));
        cluster.heal();
        cluster.run_for(Duration::from_secs(5));
        assert_eq!(cluster.status(A).current_role, CurrentRole::Follower);
    }
}

/// F42
/// Promises: P1, P9
#[test]
fn a_promise_that_arrives_after_the_release_makes_nobody_master_again() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(Duration::from_secs(1));
    let term = cluster.term(A);
    let late = |cluster: &TestCluster, from: usize, sequence: u64| {
        let Durable { accepted, identity, .. } = cluster.disk(from);
        let presence = PeerState {
            term,
            position: accepted.position,
            storage: identity.storage,
            is_vote_ready: true,
            is_electable: true,
            is_stopping: false,
            is_defunct: false,
            undo: None,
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
        let verdict = HeartbeatReply::Granted;
        Message::HeartbeatAck(HeartbeatAck { term, sequence, position, hash, verdict, presence })
    };
    let promises: Vec<_> =
        (1..40).flat_map(|n| [B, C].map(|from| (from, late(&cluster, from, n)))).collect();
    cluster.ask(A, transfer_to(C));
    for (from, promise) in promises {
        cluster.tell(A, from, promise);
    }
    assert_eq!(cluster.status(A).lease_left, None);
    cluster.assert_only_acting(C, Duration::from_secs(5));
}

/// Promises: P7, P9
#[test]
fn nobody_hands_over_to_a_node_that_too_few_voters_hear() {
    let mut cluster = TestCluster::led_by_a(5);
    cluster.run_for(Duration::from_secs(2));
    for deaf in [2, 3, 4] {
        cluster.cut_one_way(B, deaf);
    }
    cluster.run_for(Duration::from_secs(2));
    let answer = cluster.ask(A, transfer_to(B));
    assert_eq!(answer, ClientReply::HandoverRefused(HandoverRefusal::TooFewVoters));
    cluster.assert_only_acting(A, Duration::from_secs(2));
}
