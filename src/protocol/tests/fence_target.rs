//! Which node a new master has to fence, by what its node saw and stored, and by the document that
//! it won with.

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

/// Longer than any promise of a cluster.
const LONG: Duration = Duration::from_secs(3);

/// A change of master in `term`, as `a` reports it.
fn change<'a>(
    term: u64,
    from: Option<&'a str>,
    to: Option<&'a str>,
    reason: &str,
) -> SeenChange<'a> {
    SeenChange { node: "a", from, to, term: Term(term), is_released: reason == "released" }
}

fn me() -> NodeId {
    NodeId::new("a").unwrap()
}

fn node(name: &str) -> Target {
    Target::Node(name.to_owned())
}

/// Whom `a` has to fence after these events, when it won term 9 with a document of term
/// `inherited`.
fn target(events: &[SeenChange<'_>], inherited: u64) -> Target {
    let mut fence_target = FenceTarget::default();
    events.iter().for_each(|event| fence_target.on_change(*event));
    fence_target.succeed(Term(9), Term(inherited));
    fence_target.target()
}

#[test]
fn a_master_that_fell_silent_is_fenced_and_one_that_gave_up_is_not() {
    let seen = change(4, None, Some("b"), "announced");
    let lost = change(4, Some("b"), None, "promise-expired");
    let left = change(4, Some("b"), None, "released");
    assert_eq!(target(&[seen, lost], 4), node("b"));
    assert_eq!(target(&[seen, left], 4), Target::Nobody);
    assert_eq!(target(&[seen], 4), node("b"));
    assert_eq!(target(&[], 1), Target::Unknown);
}

#[test]
fn a_document_of_a_later_term_than_any_that_was_seen_means_that_somebody_led_unseen() {
    let seen = change(4, None, Some("b"), "announced");
    let left = change(4, Some("b"), None, "released");
    assert_eq!(target(&[seen, left], 5), Target::Unknown);
    assert_eq!(target(&[seen], 5), Target::Unknown);
}

#[test]
fn who_was_lost_is_not_forgotten_because_this_node_won_and_lost_meanwhile() {
    let mut fence_target = FenceTarget::default();
    fence_target.on_change(change(4, None, Some("b"), "announced"));
    fence_target.succeed(Term(5), Term(4));
    fence_target.on_change(change(5, Some("b"), Some("a"), "elected-here"));
    fence_target.on_change(change(5, Some("a"), None, "ended-operator"));
    fence_target.succeed(Term(6), Term(5));
    assert_eq!(fence_target.target(), node("b"));
    fence_target.settle(&me());
    assert_eq!(fence_target.target(), Target::Nobody);
    fence_target.on_change(change(7, None, Some("c"), "announced"));
    assert_eq!(fence_target.target(), node("c"));
}

/// A node that was cut off follows its old master for a while after it is back.
#[test]
fn a_tale_of_a_master_before_the_last_one_changes_nothing() {
    let events = [
        change(5, None, Some("c"), "announced"),
        change(5, Some("c"), None, "promise-expired"),
        change(4, None, Some("b"), "told-by-peer"),
    ];
    assert_eq!(target(&events, 5), node("c"));
}

/// What this node won before it was restarted may never have been settled.
#[test]
fn a_term_that_this_node_won_before_a_restart_says_nothing_of_the_master_before() {
    let lost = change(4, None, Some("b"), "announced");
    let own = change(5, Some("b"), Some("a"), "elected-here");
    assert_eq!(target(&[lost, own], 5), Target::Unknown);
}

/// What `a` tells of a change of master in a simulated cluster.
fn told(event: &Event) -> Option<SeenChange<'_>> {
    let Event::MasterChanged { from, to, term, reason, .. } = event else { return None };
    let [from, to] = [from, to].map(|name| name.as_ref().map(|name| name.as_str()));
    let reason = if *reason == ChangeReason::Released { "released" } else { "another" };
    Some(change(term.0, from, to, reason))
}

/// A cluster whose node `a` keeps a warrant, as its fence does.
fn watched(roles: &[MemberRole]) -> (TestCluster, Arc<Mutex<FenceTarget>>) {
    let fence_target = Arc::new(Mutex::new(FenceTarget::default()));
    let seen = Arc::clone(&fence_target);
    let listener = move |fact: &Fact<'_>| {
        if let Fact::Told { node: A, event } = fact {
            told(event).into_iter().for_each(|report| seen.lock().unwrap().on_change(report));
        }
    };
    let mut cluster = TestCluster::overheard_by(roles, Failback::Never, 1, Box::new(listener));
    cluster.await_master(A);
    cluster.run_for(LONG);
    let mut first = fence_target.lock().unwrap();
    first.succeed(Term(cluster.term(A).0), Term(0));
    first.settle(&me());
    drop(first);
    (cluster, fence_target)
}

/// Lets `a` win with the document that `voter` has, and gives whom it has to fence.
fn target_of_a(
    cluster: &mut TestCluster,
    voter: usize,
    fence_target: &Mutex<FenceTarget>,
) -> Target {
    let newest = cluster.disk(voter).accepted.position;
    cluster.await_that("a has it", |cluster| cluster.disk(A).accepted.position == newest);
    cluster.await_master(A);
    let mut fence_target = fence_target.lock().unwrap();
    fence_target.succeed(Term(cluster.term(A).0), Term(newest.term.0));
    fence_target.target()
}

/// b hands over to c while a is being cut off, and c is lost before a is back.
#[test]
fn a_master_that_followed_on_a_release_unseen_is_fenced() {
    let (mut cluster, fence_target) = watched(&[MemberRole::Voter; 3]);
    cluster.ask(A, ClientRequest::Transfer { to: Some(configs::name(B)) });
    cluster.await_master(B);
    cluster.run_for(LONG);
    cluster.client_request(B, ClientRequest::Transfer { to: Some(configs::name(C)) });
    cluster.await_that("a hears that b gave up", |cluster| cluster.status(A).master.is_none());
    cluster.isolate(A);
    cluster.await_master(C);
    cluster.run_for(LONG);
    cluster.isolate(C);
    cluster.run_for(LONG);
    cluster.heal();
    cluster.isolate(C);
    assert_eq!(target_of_a(&mut cluster, B, &fence_target), Target::Unknown);
}

/// a leads, is cut off while b takes over, and is back when b is lost: it never heard of b.
#[test]
fn a_master_that_took_over_from_this_node_unseen_is_fenced() {
    let (mut cluster, fence_target) =
        watched(&[MemberRole::Voter, MemberRole::Voter, MemberRole::Witness]);
    cluster.isolate(A);
    cluster.await_master(B);
    cluster.run_for(LONG);
    cluster.isolate(B);
    cluster.run_for(LONG);
    cluster.heal();
    cluster.isolate(B);
    assert_eq!(target_of_a(&mut cluster, C, &fence_target), Target::Unknown);
}
