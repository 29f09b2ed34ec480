//! Handovers: what they cost, and why they are refused.

use core::time::Duration;

use crate::protocol::durable::{Document, Durable};
use crate::protocol::effects::{
    ChangeReason, ClientReply, ClientRequest, StepDownReason, StopReason,
};
use crate::protocol::message::{
    HandoverRefusal, HeartbeatAck, HeartbeatReply, Message, PeerState, Release,
};
use crate::protocol::status::CurrentRole;
use crate::protocol::timing::Timing;
use crate::sim::configs::{self, Customs};
use crate::spec::stage::{A, B, C, Stage};

fn transfer_to(node: usize) -> ClientRequest {
    ClientRequest::Transfer { to: Some(configs::name(node)) }
}

/// Promises: P9, P1
#[test]
fn a_transfer_takes_round_trips_and_no_lease() {
    let mut stage = Stage::led_by_a(3);
    stage.run_for(Duration::from_secs(1));
    let before = stage.now();
    let answer = stage.ask(A, transfer_to(C));
    assert!(matches!(answer, ClientReply::HandedOver { ref to, .. } if *to == configs::name(C)));
    assert!(stage.now() - before < Timing::LAN.dead_after() / 4, "{:?}", stage.now() - before);
    stage.assert_only_acting(C, Duration::from_secs(5));
}

/// Promises: P9
#[test]
fn any_node_passes_a_transfer_on_to_the_master() {
    let mut stage = Stage::led_by_a(3);
    stage.run_for(Duration::from_secs(1));
    let answer = stage.ask(B, transfer_to(C));
    assert!(matches!(answer, ClientReply::HandedOver { .. }), "{answer:?}");
    stage.await_master(C);
}

/// Promises: P9
#[test]
fn a_leaving_master_hands_over_and_goes() {
    let mut stage = Stage::led_by_a(3);
    stage.run_for(Duration::from_secs(1));
    let before = stage.now();
    stage.leave(A);
    stage.await_master(B);
    assert!(stage.now() - before < Timing::LAN.dead_after() / 4);
}

/// Promises: P9, P10
#[test]
fn a_handover_nobody_can_take_is_refused_and_stops_nothing() {
    let mut stage = Stage::led_by_a(3);
    stage.run_for(Duration::from_secs(1));
    stage.crash(B);
    stage.run_for(Duration::from_secs(2));
    let answer = stage.ask(A, transfer_to(B));
    assert_eq!(answer, ClientReply::HandoverRefused(HandoverRefusal::NotFresh));
    let answer = stage.ask(A, transfer_to(A));
    assert_eq!(answer, ClientReply::HandoverRefused(HandoverRefusal::AlreadyMaster));
    let answer = stage.ask(A, transfer_to(7));
    assert_eq!(answer, ClientReply::HandoverRefused(HandoverRefusal::NotElectable));
    stage.assert_only_acting(A, Duration::from_secs(5));
}

/// Promises: P9
#[test]
fn a_node_in_its_quiet_period_is_no_target() {
    let mut stage = Stage::led_by_a(3);
    stage.run_for(Duration::from_secs(1));
    stage.crash(B);
    stage.restart(B);
    stage.await_that("a hears b again", |stage| {
        let status = stage.status(A);
        status.peers[0].is_vote_ready == Some(false)
    });
    let answer = stage.ask(A, transfer_to(B));
    let refused =
        [HandoverRefusal::NotReady, HandoverRefusal::NotFresh].map(ClientReply::HandoverRefused);
    assert!(refused.contains(&answer), "{answer:?}");
}

/// Promises: P9
#[test]
fn a_transfer_waits_for_what_was_asked_for_just_before_it() {
    let mut stage = Stage::led_by_a(3);
    stage.run_for(Duration::from_secs(1));
    stage.propose_timing(A, Timing::WAN);
    let answer = stage.ask(A, transfer_to(B));
    assert!(matches!(answer, ClientReply::HandedOver { .. }), "an edit is under way: {answer:?}");
    stage.await_master(B);
    let hold_off = Duration::from_secs(600);
    let reason = StepDownReason::Operator;
    let answer = stage.ask(B, ClientRequest::StepDown { hold_off, reason });
    assert!(matches!(answer, ClientReply::HandedOver { .. }), "{answer:?}");
    stage.run_for(Duration::from_secs(2));
    let held_off = ClientReply::HandoverRefused(HandoverRefusal::HeldOff);
    assert_eq!(stage.ask(C, transfer_to(B)), held_off);
    stage.client_request(B, ClientRequest::Online { node: configs::name(B) });
    let answer = stage.ask(C, transfer_to(B));
    assert!(matches!(answer, ClientReply::HandedOver { .. }), "it stands again: {answer:?}");
}

/// Promises: P7, P9
#[test]
fn when_the_successor_dies_right_after_the_release_another_leads_without_a_lease_wait() {
    let mut stage = Stage::led_by_a(3);
    stage.run_for(Duration::from_secs(1));
    stage.client_request(A, transfer_to(B));
    stage.await_no_master();
    let before = stage.now();
    stage.isolate(B);
    stage.await_that("somebody acts", |stage| stage.acting().is_some());
    assert!(stage.now() - before < Timing::LAN.dead_after() / 2, "{:?}", stage.now() - before);
}

/// A cluster with the default timing that has stopped acting for C, whose writes take so long.
fn handed_to_a_slow_disk(latency: Duration) -> Stage {
    let mut stage = Stage::timed(3, Timing::DEFAULT);
    stage.run_for(Duration::from_secs(5));
    stage.slow_disk(C, latency);
    stage.client_request(A, transfer_to(C));
    stage.await_no_master();
    stage
}

/// Promises: P9
#[test]
fn a_successor_is_waited_for_while_it_writes_its_vote() {
    let mut stage = handed_to_a_slow_disk(Duration::from_millis(1_200));
    stage.await_that("somebody acts", |stage| stage.acting().is_some());
    assert_eq!(stage.acting(), Some(C));
}

/// Promises: P7, P9
#[test]
fn a_successor_whose_disk_hangs_is_passed_over_without_a_lease_wait() {
    let mut stage = handed_to_a_slow_disk(Duration::from_secs(60));
    let stopped = stage.now();
    stage.await_master(B);
    let gap = stage.now() - stopped;
    assert!(gap < Timing::DEFAULT.dead_after() / 2, "nobody acted for {gap:?}");
}

/// Promises: P9
#[test]
fn nothing_stops_for_a_target_that_stood_still_just_now() {
    for asked in [A, C] {
        let mut stage = Stage::led_by_a(3);
        stage.run_for(Duration::from_secs(1));
        let term = stage.term(A);
        let before = stage.now();
        stage.pause(B);
        let answer = stage.ask(asked, transfer_to(B));
        assert_eq!(answer, ClientReply::HandoverRefused(HandoverRefusal::NotFresh));
        assert!(stage.now() - before < Timing::LAN.heartbeat() * 4, "{:?}", stage.now() - before);
        stage.assert_only_acting(A, Duration::from_secs(2));
        assert_eq!(stage.term(A), term, "nothing was stopped");
    }
}

/// Promises: P9
#[test]
fn a_successor_that_nobody_named_is_one_that_answers_now() {
    let wishes: [fn(&mut Stage); 4] = [
        |stage| stage.leave(A),
        |stage| stage.client_request(A, ClientRequest::Transfer { to: None }),
        |stage| stage.set_health(A, false),
        |stage| {
            let hold_off = Duration::from_secs(60);
            stage.client_request(
                A,
                ClientRequest::StepDown { hold_off, reason: StepDownReason::Operator },
            );
        },
    ];
    for client_request in wishes {
        let mut stage = Stage::led_by_a(3);
        stage.run_for(Duration::from_secs(2));
        stage.pause(B);
        client_request(&mut stage);
        stage.await_no_master();
        let stopped = stage.now();
        stage.await_master(C);
        let gap = stage.now() - stopped;
        assert!(gap < Timing::LAN.heartbeat() / 2, "nobody acted for {gap:?}");
    }
}

/// Promises: P9
#[test]
fn a_handover_waits_for_a_majority_that_answers_now() {
    let mut stage = Stage::led_by_a(5);
    stage.run_for(Duration::from_secs(2));
    for still in [2, 3, 4] {
        stage.pause(still);
    }
    let answer = stage.ask(A, transfer_to(B));
    assert_eq!(answer, ClientReply::HandoverRefused(HandoverRefusal::TooFewVoters));
}

/// R69: who leads where all others leave the field to others.
/// Promises: P7, P9
#[test]
fn a_leaving_master_takes_whom_it_can_get() {
    let begun = || {
        let mut stage = Stage::led_by_a(3);
        stage.run_for(Duration::from_secs(2));
        stage
    };
    let on_standby = |stage: &mut Stage, standby| {
        stage.edit_customs(A, Customs { standby, ..Customs::PLAIN });
        stage.run_for(Duration::from_secs(1));
    };
    let succeeds = |stage: &mut Stage, node| {
        stage.leave(A);
        let before = stage.now();
        stage.await_master(node);
        let took = stage.now() - before;
        assert!(took < Timing::LAN.dead_after() / 4, "nobody acted for {took:?}");
    };

    let mut stage = begun();
    on_standby(&mut stage, 0b110);
    succeeds(&mut stage, B);

    let mut stage = begun();
    on_standby(&mut stage, 1 << C);
    stage.set_health(B, false);
    stage.run_for(Duration::from_secs(1));
    succeeds(&mut stage, C);

    let mut stage = begun();
    let hold_off = Duration::from_secs(600);
    stage.ask(A, ClientRequest::StepDown { hold_off, reason: StepDownReason::HookFailed });
    stage.await_master(B);
    stage.crash(C);
    stage.run_for(Duration::from_secs(2));
    stage.leave(B);
    let before = stage.now();
    stage.await_master(A);
    assert!(stage.now() - before < Timing::LAN.dead_after() / 4, "{:?}", stage.now() - before);
}

/// Promises: P1
#[test]
fn a_second_timeout_now_of_the_same_term_moves_nothing() {
    let mut stage = Stage::led_by_a(3);
    stage.run_for(Duration::from_secs(1));
    let term = stage.term(A);
    stage.ask(A, transfer_to(B));
    stage.await_master(B);
    let after = stage.term(B);
    let again = Release { term, successor: Some(configs::name(C)), is_undone: true };
    stage.tell(C, A, Message::TimeoutNow(again));
    stage.assert_only_acting(B, Duration::from_secs(5));
    assert_eq!(stage.term(B), after);
}

/// Promises: P1, P9
#[test]
fn a_step_down_holds_off_but_not_when_nobody_else_can() {
    let mut stage = Stage::led_by_a(3);
    stage.run_for(Duration::from_secs(1));
    let hold_off = Duration::from_secs(600);
    let answer =
        stage.ask(A, ClientRequest::StepDown { hold_off, reason: StepDownReason::Operator });
    assert!(matches!(answer, ClientReply::HandedOver { .. }), "{answer:?}");
    stage.crash(B);
    stage.await_master(C);
    stage.crash(C);
    stage.restart(B);
    stage.run_for(Duration::from_secs(20));
    assert_eq!(stage.acting(), Some(B), "a held off node leaves the field to others");
    stage.cut(A, B);
    stage.restart(C);
    stage.await_that("c is back", |stage| stage.status(C).quiet_left.is_none());
    stage.crash(B);
    stage.await_that("somebody acts", |stage| stage.acting().is_some());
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
        let mut stage = Stage::led_by_a(3);
        stage.run_for(Duration::from_secs(1));
        stage.client_request(
            A,
            ClientRequest::StepDown { hold_off: Duration::from_secs(60), reason },
        );
        stage.await_no_master();
        assert_eq!(stage.status(A).reason, Some(ChangeReason::Stopped(why)));
    }
}

/// Promises: P6
#[test]
fn a_master_without_a_guard_ends_though_nobody_healthy_can_take_over() {
    let mut stage = Stage::led_by_a(3);
    stage.run_for(Duration::from_secs(1));
    stage.crash(B);
    stage.run_for(Duration::from_secs(2));
    stage.set_health(C, false);
    stage.run_for(Duration::from_secs(1));
    let client_request = |reason| ClientRequest::StepDown { hold_off: Duration::ZERO, reason };
    let answer = stage.ask(A, client_request(StepDownReason::Operator));
    assert!(matches!(answer, ClientReply::HandoverRefused(_)), "{answer:?}");
    assert_eq!(stage.acting(), Some(A), "what an operator asks for stops nothing in vain");
    let answer = stage.ask(A, client_request(StepDownReason::GuardLost));
    assert_eq!(answer, ClientReply::SteppedDown);
    let before = stage.now();
    stage.await_master(C);
    assert!(stage.now() - before < Timing::LAN.dead_after() / 2, "{:?}", stage.now() - before);
}

/// F86
/// Promises: P1, P9
#[test]
fn a_release_that_one_voter_alone_hears_of_breaks_nothing() {
    for deaf in [B, C] {
        let mut stage = Stage::led_by_a(3);
        stage.run_for(Duration::from_secs(1));
        stage.cut_one_way(A, deaf);
        let hold_off = Duration::from_secs(60);
        stage.client_request(
            A,
            ClientRequest::StepDown { hold_off, reason: StepDownReason::Operator },
        );
        stage.await_no_master();
        stage.await_that("somebody else acts", |stage| stage.acting().is_some());
        assert_ne!(stage.acting(), Some(A));
        stage.heal();
        stage.run_for(Duration::from_secs(5));
        assert_eq!(stage.status(A).current_role, CurrentRole::Follower);
    }
}

/// F42
/// Promises: P1, P9
#[test]
fn a_promise_that_arrives_after_the_release_makes_nobody_master_again() {
    let mut stage = Stage::led_by_a(3);
    stage.run_for(Duration::from_secs(1));
    let term = stage.term(A);
    let late = |stage: &Stage, from: usize, sequence: u64| {
        let Durable { accepted, identity, .. } = stage.disk(from);
        let presence = PeerState {
            term,
            position: accepted.position,
            storage: identity.storage,
            is_vote_ready: true,
            is_electable: true,
            is_stopping: false,
            undo: None,
            is_healthy: true,
            freshness: None,
            age: Duration::ZERO,
            follows: Some(configs::name(A)),
            hears: [].into(),
            heard_by: None,
            reading: stage.status(from).at,
            echo: None,
            outlook: None,
        };
        let Document { position, hash, .. } = accepted;
        let verdict = HeartbeatReply::Granted;
        Message::HeartbeatAck(HeartbeatAck { term, sequence, position, hash, verdict, presence })
    };
    let promises: Vec<_> =
        (1..40).flat_map(|n| [B, C].map(|from| (from, late(&stage, from, n)))).collect();
    stage.ask(A, transfer_to(C));
    for (from, promise) in promises {
        stage.tell(A, from, promise);
    }
    assert_eq!(stage.status(A).lease_left, None);
    stage.assert_only_acting(C, Duration::from_secs(5));
}

/// Promises: P7, P9
#[test]
fn nobody_hands_over_to_a_node_that_too_few_voters_hear() {
    let mut stage = Stage::led_by_a(5);
    stage.run_for(Duration::from_secs(2));
    for deaf in [2, 3, 4] {
        stage.cut_one_way(B, deaf);
    }
    stage.run_for(Duration::from_secs(2));
    let answer = stage.ask(A, transfer_to(B));
    assert_eq!(answer, ClientReply::HandoverRefused(HandoverRefusal::TooFewVoters));
    stage.assert_only_acting(A, Duration::from_secs(2));
}
