//! Scenes about hooks that are slow or fail, judged by who holds the resource.

use core::time::Duration;

use super::{SECOND, TICK};
use crate::effects::{ClientReply, ClientRequest, Input, StepDownReason};
use crate::message::HandoverRefusal;
use crate::tests::sim::configs;
use crate::tests::sim::guard::Hooks;
use crate::tests::test_cluster::{A, B, C, TestCluster};
use crate::tests::undoing::{FAILING, slow};

fn transfer_to_b() -> ClientRequest {
    ClientRequest::Transfer { to: Some(configs::name(B)) }
}

/// R83: undoing takes many leases.
pub(super) fn a_slow_hook_is_waited_for(mut stage: TestCluster) {
    stage.set_hooks(slow(SECOND * 10));
    stage.ask(C, transfer_to_b());
    assert!(stage.holders() == [B], "P9 a handover waits until the term is undone");
}

/// R83: the master is cut off while it undoes.
pub(super) fn the_lease_ends_during_a_slow_hook(mut stage: TestCluster) {
    stage.set_hooks(slow(SECOND * 10));
    stage.client_request(A, transfer_to_b());
    stage.run_for(SECOND);
    stage.isolate(A);
    stage.await_master(B);
}

/// R83: the master is unhealthy, stopping would take a minute, and the successor can fence it.
pub(super) fn a_sick_master_has_a_slow_hook(mut stage: TestCluster) {
    stage.set_hooks(Hooks { has_fence: true, ..slow(SECOND * 60) });
    stage.set_health(A, false);
    stage.run_for(Duration::from_secs(7));
    assert!(stage.acting() == Some(B), "P9 a fault moves mastership within seconds");
}

/// R84: the daemon shuts down, and undoing fails.
pub(super) fn a_leaving_master_fails_to_undo(mut stage: TestCluster) {
    stage.set_hooks(FAILING);
    stage.leave(A);
    stage.await_master(B);
}

/// R85: undoing fails in a transfer, and nobody has a `fence` hook.
pub(super) fn a_transfer_fails_to_undo(mut stage: TestCluster) {
    stage.set_hooks(FAILING);
    stage.ask(A, transfer_to_b());
    stage.run_for(SECOND);
    assert!(stage.holders() == [A], "P9 a transfer leaves the resource on one node");
}

/// R86: the successor dies while the master undoes.
pub(super) fn the_successor_dies_during_a_slow_hook(mut stage: TestCluster) {
    stage.set_hooks(slow(SECOND * 3));
    let request = stage.world.ask(A, transfer_to_b());
    stage.run_for(TICK * 4);
    stage.crash(B);
    stage.run_for(SECOND * 5);
    let called_off = (request, ClientReply::HandoverRefused(HandoverRefusal::SuccessorLost));
    let is_kept = stage.world.answers.contains(&called_off) && stage.acting() == Some(A);
    assert!(is_kept, "P9 mastership is not handed to a node that is gone");
}

/// R95: the master waits for `fence`, no other node has that hook, and an operator steps it down.
pub(super) fn a_master_steps_down_before_its_fence(mut stage: TestCluster) {
    stage.set_hooks(slow(SECOND));
    stage.run_for(SECOND);
    stage.world.feed(A, Input::AwaitsFence(true));
    stage.ask(A, ClientRequest::StepDown { hold_off: SECOND, reason: StepDownReason::Operator });
    assert!(stage.acting() == Some(A), "P9 a pending fence passes only to a node that can run it");
}
