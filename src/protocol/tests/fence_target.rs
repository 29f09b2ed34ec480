//! Tests for which node a new master has to fence. The answer depends on the changes of master that
//! the node has seen, and on the term of the configuration with which it won the election.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use crate::fence_target::{FenceTarget, SeenChange};
use crate::holders::Target;
use crate::types::{NodeId, Term};

use super::test_cluster::{A, B, C, TestCluster};
use crate::effects::{ChangeReason, ClientRequest, Event};
use crate::membership::{Failback, MemberRole};
use crate::tests::sim::configs;
use crate::tests::sim::history::Fact;

/// A duration longer than any promise in the test clusters.
const LONG: Duration = Duration::from_secs(3);

/// Returns the change of master from `from` to `to` in `term`, as node `a` sees it. `None` stands
/// for no master. Only the reason `"released"` has an effect; other reasons merely describe the
/// scenario.
fn change<'a>(
    term: u64,
    from: Option<&'a str>,
    to: Option<&'a str>,
    reason: &str,
) -> SeenChange<'a> {
    SeenChange { node: "a", from, to, term: Term(term), is_released: reason == "released" }
}

/// Returns the name of the node from whose point of view these tests are written.
fn me() -> NodeId {
    NodeId::new("a").unwrap()
}

fn node(name: &str) -> Target {
    Target::Node(name.to_owned())
}

/// Returns the node that `a` has to fence if it sees `events` and then wins term 9. `inherited` is
/// the term of the copy of cluster.yaml that `a` has when it wins.
fn target(events: &[SeenChange<'_>], inherited: u64) -> Target {
    let mut fence_target = FenceTarget::default();
    for event in events {
        fence_target.on_change(*event);
    }
    fence_target.succeed(Term(9), Term(inherited));
    fence_target.target()
}

#[test]
fn a_master_that_timed_out_is_fenced_but_one_that_released_its_term_is_not() {
    let seen = change(4, None, Some("b"), "announced");
    let lost = change(4, Some("b"), None, "promise-expired");
    let left = change(4, Some("b"), None, "released");

    assert_eq!(target(&[seen, lost], 4), node("b"));
    assert_eq!(target(&[seen, left], 4), Target::Nobody);
    assert_eq!(target(&[seen], 4), node("b"));
    assert_eq!(target(&[], 1), Target::Unknown);
}

#[test]
fn the_target_is_unknown_if_the_document_is_from_a_term_that_the_node_did_not_see() {
    let seen = change(4, None, Some("b"), "announced");
    let left = change(4, Some("b"), None, "released");

    assert_eq!(target(&[seen, left], 5), Target::Unknown);
    assert_eq!(target(&[seen], 5), Target::Unknown);
}

#[test]
fn a_lost_master_remains_the_target_until_it_is_known_to_have_stopped() {
    let mut fence_target = FenceTarget::default();
    fence_target.on_change(change(4, None, Some("b"), "announced"));
    fence_target.succeed(Term(5), Term(4));

    // Node `a` wins term 5, steps down before it has fenced `b`, and then wins term 6.
    fence_target.on_change(change(5, Some("b"), Some("a"), "elected-here"));
    fence_target.on_change(change(5, Some("a"), None, "ended-operator"));
    fence_target.succeed(Term(6), Term(5));
    assert_eq!(fence_target.target(), node("b"));

    // Once `b` is known to have stopped, `a` records that with `settle`. No node is then left to
    // fence.
    fence_target.settle(&me());
    assert_eq!(fence_target.target(), Target::Nobody);

    fence_target.on_change(change(7, None, Some("c"), "announced"));
    assert_eq!(fence_target.target(), node("c"));
}

/// A peer that was cut off may still report its old master for a while after it reconnects. Here it
/// reports `b` of term 4, but the node to fence remains `c`, the master of term 5.
#[test]
fn a_stale_report_of_an_earlier_master_does_not_change_the_target() {
    let events = [
        change(5, None, Some("c"), "announced"),
        change(5, Some("c"), None, "promise-expired"),
        change(4, None, Some("b"), "told-by-peer"),
    ];
    assert_eq!(target(&events, 5), node("c"));
}

/// Node `a` has won an election, and must find out which former master to fence. The events show
/// that it had already taken over from `b` in term 5. But it may have restarted before it could
/// fence `b`, so it cannot tell whether that is still necessary.
#[test]
fn the_target_is_unknown_after_a_term_that_this_node_won_before_a_restart() {
    let lost = change(4, None, Some("b"), "announced");
    let own = change(5, Some("b"), Some("a"), "elected-here");
    assert_eq!(target(&[lost, own], 5), Target::Unknown);
}

/// Converts an event of the simulated node `a` into a `SeenChange`, if the event is a change of
/// master.
fn seen_change(event: &Event) -> Option<SeenChange<'_>> {
    let Event::MasterChanged { from, to, term, reason, .. } = event else { return None };
    let from = from.as_ref().map(|name| name.as_str());
    let to = to.as_ref().map(|name| name.as_str());
    let is_released = *reason == ChangeReason::Released;
    Some(SeenChange { node: "a", from, to, term: *term, is_released })
}

/// Returns a cluster led by `a`, and a `FenceTarget` that receives the events of `a` as it would in
/// the real daemon.
fn watched(roles: &[MemberRole]) -> (TestCluster, Arc<Mutex<FenceTarget>>) {
    let fence_target = Arc::new(Mutex::new(FenceTarget::default()));
    let shared_target = Arc::clone(&fence_target);
    let listener = move |fact: &Fact<'_>| {
        if let Fact::Told { node: A, event } = fact
            && let Some(report) = seen_change(event)
        {
            shared_target.lock().unwrap().on_change(report);
        }
    };

    let mut cluster =
        TestCluster::with_roles_and_listener(roles, Failback::Never, 1, Box::new(listener));
    cluster.await_master(A);
    cluster.run_for(LONG);

    // Record that `a` has won the first election, and that it had no earlier master to fence.
    let mut locked_target = fence_target.lock().unwrap();
    locked_target.succeed(cluster.term(A), Term(0));
    locked_target.settle(&me());
    drop(locked_target);
    (cluster, fence_target)
}

/// Waits until `a` has fetched the configuration of `voter` and has won an election with it.
/// Returns the node that `a` then has to fence.
fn target_of_a(
    cluster: &mut TestCluster,
    voter: usize,
    fence_target: &Mutex<FenceTarget>,
) -> Target {
    let newest = cluster.disk(voter).accepted.position;
    cluster.await_that("a has the newest document", |cluster| {
        cluster.disk(A).accepted.position == newest
    });
    cluster.await_master(A);

    let mut fence_target = fence_target.lock().unwrap();
    fence_target.succeed(cluster.term(A), newest.term);
    fence_target.target()
}

/// Node `b` hands over to `c`, but `a` is cut off before it sees `c` as master. Then `c` is lost
/// before `a` reconnects.
#[test]
fn the_target_is_unknown_if_the_node_missed_the_successor_of_a_released_master() {
    let (mut cluster, fence_target) = watched(&[MemberRole::Voter; 3]);
    cluster.ask(A, ClientRequest::Transfer { to: Some(configs::name(B)) });
    cluster.await_master(B);
    cluster.run_for(LONG);

    cluster.client_request(B, ClientRequest::Transfer { to: Some(configs::name(C)) });
    cluster.await_that("a learns that b released its term", |cluster| {
        cluster.status(A).master.is_none()
    });
    cluster.isolate(A);
    cluster.await_master(C);
    cluster.run_for(LONG);

    // Cut off the master `c`. Then restore the link between `a` and `b`, while `c` stays isolated.
    cluster.isolate(C);
    cluster.run_for(LONG);
    cluster.heal();
    cluster.isolate(C);

    assert_eq!(target_of_a(&mut cluster, B, &fence_target), Target::Unknown);
}

/// The master `a` is cut off while `b` takes over, and reconnects only after `b` is lost. So `a`
/// never learns that `b` was master.
#[test]
fn the_target_is_unknown_if_the_node_missed_its_own_successor() {
    let (mut cluster, fence_target) =
        watched(&[MemberRole::Voter, MemberRole::Voter, MemberRole::Witness]);
    cluster.isolate(A);
    cluster.await_master(B);
    cluster.run_for(LONG);

    // Cut off the master `b`. Then reconnect `a` and the witness, while `b` stays isolated.
    cluster.isolate(B);
    cluster.run_for(LONG);
    cluster.heal();
    cluster.isolate(B);

    assert_eq!(target_of_a(&mut cluster, C, &fence_target), Target::Unknown);
}
