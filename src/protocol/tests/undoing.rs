//! Tests of planned handovers in which the old master's cleanup is slow or fails (R83 to R86).
//!
//! The cleanup consists of the `backup` hook and the `stop` commands. The code calls it "undo".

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

/// Hooks whose cleanup always fails after one second. `fails` is a percentage.
pub(crate) const FAILING: Hooks = Hooks { fails: 100, ..slow(SECOND) };

/// Returns hooks whose cleanup succeeds after the duration `takes`.
pub(crate) const fn slow(takes: Duration) -> Hooks {
    let longest = takes.saturating_add(Duration::from_millis(1));
    Hooks { takes: (takes, longest), fails: 0, has_fence: false }
}

/// Returns a cluster of three nodes that use `hooks`, in which A is master.
fn cluster_with(hooks: Hooks) -> TestCluster {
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
fn a_transfer_waits_for_a_two_minute_cleanup_and_all_nodes_report_the_stopping_master() {
    let mut stage = cluster_with(slow(SECOND * 120));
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

/// N9: checks that the master keeps committing attachments (data that is replicated along with the
/// configuration) while it stops for a transfer, and that its successor gets the last one.
pub(crate) fn attach_during_a_long_stop(mut stage: TestCluster) {
    stage.run_for(SECOND);
    stage.set_hooks(slow(SECOND * 3));
    let term = stage.term(A);
    let version = stage.disk(A).accepted.position.version;

    stage.world.ask(C, transfer_to_b());
    while stage.status(A).stopping_master.is_none() {
        stage.run_for(Duration::from_millis(1));
    }

    // Submit a new attachment every millisecond for as long as the master is stopping.
    let mut count = 0;
    while stage.status(A).stopping_master.is_some() {
        count += 1;
        let document = attach(&stage.disk(A).accepted, Some(&count.to_string().into()));
        stage.world.ask(A, ClientRequest::Attach { document });
        stage.run_for(Duration::from_millis(1));
    }

    let last = stage.disk(A).accepted.clone();
    // Each accepted `Attach` request raises the configuration's version by one. Check that more
    // than ten were accepted while the master was stopping.
    assert!(last.position.version > version + 10, "{:?}", last.position);

    stage.await_master(B);
    assert_eq!(Some(stage.term(B)), term.next(), "P9 the successor wins the next term");
    assert_eq!(stage.disk(B).committed.attached(), last.attached());
}

/// R85
#[test]
fn a_transfer_is_cancelled_if_cleanup_fails_and_the_master_leads_a_new_term() {
    for asked in [A, C] {
        let mut stage = cluster_with(FAILING);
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
fn with_a_fence_hook_a_transfer_proceeds_and_the_successor_knows_that_cleanup_failed() {
    let mut stage = cluster_with(Hooks { has_fence: true, ..FAILING });
    let term = stage.term(A);

    stage.ask(A, transfer_to_b());
    assert_eq!(stage.acting(), Some(B));

    stage.run_for(SECOND);
    // Take the first entry in B's list of peers, which describes the old master A.
    let peer = stage.status(B).peers.swap_remove(0);
    assert_eq!(peer.release, Some(ReleasedTerm { term, is_undone: false }));
    assert_eq!(peer.undo, Some(UndoState::Failed(term)));
    assert_eq!(peer.is_vote_ready, Some(true));
}

#[test]
fn a_forced_transfer_proceeds_and_every_node_reports_whose_cleanup_failed() {
    let mut stage = cluster_with(FAILING);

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
    let mut stage = cluster_with(slow(SECOND * 3));
    let term = stage.term(A);

    stage.client_request(A, ClientRequest::Transfer { to: None });
    stage.run_for(SECOND);
    stage.crash(B);

    stage.await_master(C);
    assert_eq!(Some(stage.term(C)), term.next());
}

/// R85
#[test]
fn a_cancelled_handover_for_standby_is_retried_after_one_minute_and_then_after_two() {
    let mut stage = TestCluster::led_by_a(3);
    stage.run_for(SECOND);
    stage.ask(A, transfer_to_b());

    stage.set_hooks(FAILING);
    let first_term = stage.term(B).0;
    // Put the master B on standby (`standby` has one bit for each node). A node on standby must
    // give up the master role, so B keeps trying to hand it over.
    stage.edit_customs(B, Customs { standby: 1 << B, ..Customs::PLAIN });

    // B retries the handover after 60 s and again after 180 s. Check shortly before and after each
    // retry: at 55, 75, 175 and 195 s. Each pair holds the seconds since the previous check, and
    // the expected number of attempts. Each failed attempt raises the term by one.
    for (seconds, attempts) in [(55, 1), (20, 2), (100, 2), (20, 3)] {
        stage.run_for(SECOND * seconds);
        assert_eq!((stage.holders(), stage.term(B).0), (vec![B], first_term + attempts));
    }
}

/// R85
#[test]
fn followers_see_a_new_mastership_after_a_cancelled_transfer() {
    let mut stage = cluster_with(FAILING);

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
fn a_cancelled_transfer_is_reported_as_refused_even_if_the_masters_reply_is_lost() {
    let mut stage = cluster_with(FAILING);
    let request = stage.world.ask(C, transfer_to_b());

    // The master A will cancel the transfer after one second, when its cleanup fails. Cut the link
    // from A to C shortly before that, so that C, which requested the transfer, misses A's reply.
    stage.run_for(SECOND * 9 / 10);
    stage.cut_one_way(A, C);
    stage
        .await_that("the transfer is cancelled", |stage| stage.status(A).stopping_master.is_none());
    stage.run_for(SECOND / 50);
    stage.heal();
    stage.run_for(SECOND * 2);

    let called_off = (request, ClientReply::HandoverRefused(HandoverRefusal::SuccessorLost));
    assert!(stage.world.answers.contains(&called_off), "{:?}", stage.world.answers);
}

/// R95
#[test]
fn a_master_that_awaits_fencing_steps_down_only_if_a_successor_has_a_fence_hook() {
    for has_fence in [false, true] {
        let mut stage = cluster_with(Hooks { has_fence, ..slow(SECOND) });
        stage.run_for(SECOND);
        stage.world.feed(A, Input::AwaitsFence(true));

        let reason = StepDownReason::Operator;
        let answer = stage.ask(A, ClientRequest::StepDown { hold_off: SECOND, reason });

        assert_eq!(answer == ClientReply::HandoverRefused(HandoverRefusal::NoFence), !has_fence);
        assert_eq!(stage.acting(), Some(if has_fence { B } else { A }));
    }
}

#[test]
fn a_transfer_is_refused_if_the_targets_data_falls_behind_while_the_master_stops() {
    for asked in [A, B, C] {
        let mut stage = cluster_with(slow(SECOND * 3));
        for node in [A, B, C] {
            stage.set_freshness(node, 7);
        }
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
