//! Planned ends in which undoing is slow or fails (R83 to R86).

use core::time::Duration;

use super::holders::not_undone;
use super::test_cluster::{A, B, C, TestCluster};
use crate::effects::{ClientReply, ClientRequest, Input, StepDownReason};
use crate::holders::HolderRecord;
use crate::message::HandoverRefusal;
use crate::tests::sim::configs::{Customs, attach, name};
use crate::tests::sim::guard::Hooks;
use crate::undo::{ReleasedTerm, UndoState};

const SECOND: Duration = Duration::from_secs(1);

/// Undoing fails after a second.
pub(crate) const FAILING: Hooks = Hooks { fails: 100, ..slow(SECOND) };

/// Undoing succeeds after `takes`.
pub(crate) const fn slow(takes: Duration) -> Hooks {
    let most = takes.saturating_add(Duration::from_millis(1));
    Hooks { takes: (takes, most), fails: 0, has_fence: false }
}

fn with(hooks: Hooks) -> TestCluster {
    let mut stage = TestCluster::led_by_a(3);
    stage.run_for(SECOND);
    stage.set_hooks(hooks);
    stage
}

fn transfer_to_b() -> ClientRequest {
    ClientRequest::Transfer { to: Some(name(B)) }
}

/// R83
#[test]
fn a_transfer_waits_for_a_stop_of_two_minutes_and_every_node_knows_why() {
    let mut stage = with(slow(SECOND * 120));
    let term = stage.term(A);
    let request = stage.world.ask(C, transfer_to_b());
    stage.run_for(SECOND * 119);
    for node in [A, B, C] {
        assert_eq!(stage.status(node).stopping_master, Some(name(A)));
        assert_eq!(stage.term(node), term);
    }
    assert_eq!(stage.holders(), [A]);
    stage.run_for(SECOND * 2);
    let done = ClientReply::HandedOver { to: name(B), term: stage.term(B) };
    assert!(stage.world.answers.contains(&(request, done)));
    assert_eq!(stage.holders(), [B]);
}

/// N9
#[test]
fn attachments_are_committed_until_the_end_of_a_long_stop_and_reach_the_successor() {
    attach_during_a_long_stop(TestCluster::led_by_a(3));
}

/// N9: the master commits one attachment after another while it stops for a transfer.
pub(crate) fn attach_during_a_long_stop(mut stage: TestCluster) {
    stage.run_for(SECOND);
    stage.set_hooks(slow(SECOND * 3));
    let term = stage.term(A);
    let version = stage.disk(A).accepted.position.version;
    stage.world.ask(C, transfer_to_b());
    while stage.status(A).stopping_master.is_none() {
        stage.run_for(Duration::from_millis(1));
    }
    let mut count = 0;
    while stage.status(A).stopping_master.is_some() {
        count += 1;
        let document = attach(&stage.disk(A).accepted, Some(&count.to_string().into()));
        stage.world.ask(A, ClientRequest::Attach { document });
        stage.run_for(Duration::from_millis(1));
    }
    let last = stage.disk(A).accepted.clone();
    assert!(last.position.version > version + 10, "{:?}", last.position);
    stage.await_master(B);
    assert_eq!(Some(stage.term(B)), term.next(), "P9 the successor wins the next term");
    assert_eq!(stage.disk(B).committed.attached(), last.attached());
}

/// R85
#[test]
fn a_transfer_that_is_not_undone_is_called_off_and_the_master_leads_a_new_term() {
    for asked in [A, C] {
        let mut stage = with(FAILING);
        let term = stage.term(A);
        let refused = ClientReply::HandoverRefused(HandoverRefusal::NotUndone);
        assert_eq!(stage.ask(asked, transfer_to_b()), refused);
        stage.await_master(A);
        assert!(stage.term(A) > term);
        assert_eq!(stage.holders(), [A]);
    }
}

/// R84
#[test]
fn with_a_fence_hook_it_goes_ahead_and_the_successor_knows_what_is_left() {
    let mut stage = with(Hooks { has_fence: true, ..FAILING });
    let term = stage.term(A);
    stage.ask(A, transfer_to_b());
    assert_eq!(stage.acting(), Some(B));
    stage.run_for(SECOND);
    let peer = stage.status(B).peers.swap_remove(0);
    assert_eq!(peer.release, Some(ReleasedTerm { term, is_undone: false }));
    assert_eq!(peer.undo, Some(UndoState::Failed(term)));
    assert_eq!(peer.is_vote_ready, Some(true));
}

#[test]
fn a_forced_transfer_goes_ahead_and_every_node_names_the_one_that_is_not_undone() {
    let mut stage = with(FAILING);
    stage.ask(C, ClientRequest::ForceTransfer { to: name(B) });
    stage.run_for(SECOND);
    assert_eq!(stage.acting(), Some(B));
    for node in [A, B, C] {
        assert_eq!(not_undone(&stage, node, &HolderRecord::default()), [name(A)]);
    }
}

/// R86
#[test]
fn a_transfer_to_any_node_goes_to_another_if_the_first_choice_dies_during_the_stop() {
    let mut stage = with(slow(SECOND * 3));
    let term = stage.term(A);
    stage.client_request(A, ClientRequest::Transfer { to: None });
    stage.run_for(SECOND);
    stage.crash(B);
    stage.await_master(C);
    assert_eq!(Some(stage.term(C)), term.next());
}

/// R85
#[test]
fn a_standby_that_is_called_off_is_tried_again_after_one_minute_and_then_after_two() {
    let mut stage = TestCluster::led_by_a(3);
    stage.run_for(SECOND);
    stage.ask(A, transfer_to_b());
    stage.set_hooks(FAILING);
    let first = stage.term(B).0;
    stage.edit_customs(B, Customs { standby: 1 << B, ..Customs::PLAIN });
    for (seconds, attempts) in [(55, 1), (20, 2), (100, 2), (20, 3)] {
        stage.run_for(SECOND * seconds);
        assert_eq!((stage.holders(), stage.term(B).0), (vec![B], first + attempts));
    }
}

/// R85
#[test]
fn a_follower_sees_a_new_mastership_after_a_call_off() {
    let mut stage = with(FAILING);
    stage.ask(A, transfer_to_b());
    stage.await_master(A);
    stage.run_for(SECOND / 2);
    for status in [B, C].map(|node| stage.status(node)) {
        assert_eq!(status.master.unwrap().term, stage.term(A));
        assert_eq!(status.predecessor.unwrap().id, name(A));
        assert!(status.since < SECOND, "{:?}", status.since);
    }
}

/// R85
#[test]
fn a_call_off_is_no_success_for_a_client_whose_node_missed_the_reply() {
    let mut stage = with(FAILING);
    let request = stage.world.ask(C, transfer_to_b());
    stage.run_for(SECOND * 9 / 10);
    stage.cut_one_way(A, C);
    stage.await_that("it is called off", |stage| stage.status(A).stopping_master.is_none());
    stage.run_for(SECOND / 50);
    stage.heal();
    stage.run_for(SECOND * 2);
    let called_off = (request, ClientReply::HandoverRefused(HandoverRefusal::SuccessorLost));
    assert!(stage.world.answers.contains(&called_off), "{:?}", stage.world.answers);
}

/// R95
#[test]
fn a_master_that_waits_for_fence_steps_down_only_to_a_node_with_that_hook() {
    for has_fence in [false, true] {
        let mut stage = with(Hooks { has_fence, ..slow(SECOND) });
        stage.run_for(SECOND);
        stage.world.feed(A, Input::AwaitsFence(true));
        let reason = StepDownReason::Operator;
        let answer = stage.ask(A, ClientRequest::StepDown { hold_off: SECOND, reason });
        assert_eq!(answer == ClientReply::HandoverRefused(HandoverRefusal::NoFence), !has_fence);
        assert_eq!(stage.acting(), Some(if has_fence { B } else { A }));
    }
}

#[test]
fn a_transfer_whose_target_falls_behind_during_the_stop_is_reported_as_called_off() {
    for asked in [A, B, C] {
        let mut stage = with(slow(SECOND * 3));
        [A, B, C].into_iter().for_each(|node| stage.set_freshness(node, 7));
        stage.run_for(SECOND);
        let request = stage.world.ask(asked, transfer_to_b());
        stage.run_for(SECOND);
        stage.set_freshness(A, 9);
        stage.run_for(SECOND * 10);
        let why = HandoverRefusal::FellBehind { master: 9, target: Some(7) };
        let answers = &stage.world.answers;
        assert!(answers.contains(&(request, ClientReply::HandoverRefused(why))), "{answers:?}");
    }
}
