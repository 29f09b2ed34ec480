//! Scenarios with slow or failing hooks. The hooks set up a resource on the master, and each
//! scenario checks which node holds that resource.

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

/// R83: the old master's cleanup takes many times as long as a lease. The handover must wait for
/// it.
pub(super) fn a_slow_hook_is_waited_for(mut stage: TestCluster) {
    stage.set_hooks(slow(SECOND * 10));
    stage.ask(C, transfer_to_b());
    assert!(stage.holders() == [B], "P9 a handover waits until the term is undone");
}

/// R83: the master is cut off during a slow cleanup for a handover, and so loses its lease. B must
/// still become master.
pub(super) fn the_lease_ends_during_a_slow_hook(mut stage: TestCluster) {
    stage.set_hooks(slow(SECOND * 10));
    stage.client_request(A, transfer_to_b());
    stage.run_for(SECOND);
    stage.isolate(A);
    stage.await_master(B);
}

/// R83: the master is unhealthy, and would take a minute to stop. The successor can fence it (cut
/// it off by force), so mastership must move within seconds.
pub(super) fn a_sick_master_has_a_slow_hook(mut stage: TestCluster) {
    stage.set_hooks(Hooks { has_fence: true, ..slow(SECOND * 60) });
    stage.set_health(A, false);
    stage.run_for(Duration::from_secs(7));
    assert!(stage.acting() == Some(B), "P9 a fault moves mastership within seconds");
}

/// R84: the master's daemon shuts down, and its cleanup fails. B must still become master.
pub(super) fn a_leaving_master_fails_to_undo(mut stage: TestCluster) {
    stage.set_hooks(FAILING);
    stage.leave(A);
    stage.await_master(B);
}

/// R85: the master's cleanup fails during a transfer, and no node has a `fence` hook. The resource
/// must stay on A alone.
pub(super) fn a_transfer_fails_to_undo(mut stage: TestCluster) {
    stage.set_hooks(FAILING);
    stage.ask(A, transfer_to_b());
    stage.run_for(SECOND);
    assert!(stage.holders() == [A], "P9 a transfer leaves the resource on one node");
}

/// R86: the successor crashes while the master is cleaning up. The handover must be cancelled.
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

/// R95: an operator asks the new master to step down while it is still waiting for its `fence`
/// hook. It must stay master, because no other node has a `fence` hook with which to finish the
/// fencing.
pub(super) fn a_master_steps_down_before_its_fence(mut stage: TestCluster) {
    stage.set_hooks(slow(SECOND));
    stage.run_for(SECOND);
    stage.world.feed(A, Input::AwaitsFence(true));
    stage.ask(A, ClientRequest::StepDown { hold_off: SECOND, reason: StepDownReason::Operator });
    assert!(stage.acting() == Some(A), "P9 a pending fence passes only to a node that can run it");
}
