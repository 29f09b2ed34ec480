//! Tests that a node reports a link that works in only one direction, and also reports its
//! recovery.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use crate::effects::Event;
use crate::membership::{Failback, MemberRole};
use crate::tests::sim::configs;
use crate::tests::sim::history::Fact;

use super::test_cluster::{A, B, C, TestCluster};

/// The `HearingChanged` events so far, as (reporting node, peer, whether the peer receives that
/// node's messages).
type EventLog = Arc<Mutex<Vec<(usize, usize, bool)>>>;

fn recording_cluster() -> (TestCluster, EventLog) {
    recording_cluster_with(&[MemberRole::Voter; 3])
}

/// Returns a running cluster with these roles, and a log that collects its `HearingChanged` events.
fn recording_cluster_with(roles: &[MemberRole]) -> (TestCluster, EventLog) {
    let events = EventLog::default();
    let recorded = Arc::clone(&events);
    let listener = Box::new(move |fact: &Fact<'_>| {
        if let Fact::Told { node, event: Event::HearingChanged { peer, hears_us } } = fact {
            let peer = [A, B, C].into_iter().find(|index| configs::name(*index) == *peer);
            recorded.lock().unwrap().push((*node, peer.unwrap(), *hears_us));
        }
    });

    let mut cluster = TestCluster::with_roles_and_listener(roles, Failback::Never, 1, listener);
    cluster.await_that("a node acts as master", |cluster| cluster.acting().is_some());
    cluster.run_for(Duration::from_secs(5));
    (cluster, events)
}

/// F05
#[test]
fn a_node_reports_a_one_way_link_once_and_reports_its_recovery_once() {
    let (mut cluster, events) = recording_cluster();
    assert!(events.lock().unwrap().is_empty(), "startup causes no report");

    cluster.cut_one_way(A, C);
    cluster.run_for(Duration::from_secs(10));
    // `A` reports that `C` does not receive its messages.
    assert_eq!(*events.lock().unwrap(), [(A, C, false)]);

    cluster.heal();
    cluster.run_for(Duration::from_secs(5));
    assert_eq!(*events.lock().unwrap(), [(A, C, false), (A, C, true)]);
}

#[test]
fn an_unreachable_peer_is_not_reported_as_a_one_way_link() {
    let (mut cluster, events) = recording_cluster();
    cluster.crash(C);
    cluster.run_for(Duration::from_secs(5));
    cluster.restart(C);
    cluster.cut(A, B);
    cluster.run_for(Duration::from_secs(5));

    assert!(events.lock().unwrap().is_empty(), "{events:?}");
}

/// Each peer sends a list of the voters whose messages it receives. A node that is missing from
/// that list concludes that the link is one-way. An observer is never on the list, so it must not
/// draw that conclusion.
#[test]
fn an_observer_does_not_report_one_way_links() {
    let roles = [MemberRole::Voter, MemberRole::Voter, MemberRole::Observer];
    let (mut cluster, events) = recording_cluster_with(&roles);
    cluster.run_for(Duration::from_secs(20));
    assert!(events.lock().unwrap().is_empty(), "{events:?}");

    // The observer receives messages from both voters, and does not know whether they receive its
    // own.
    let seen_by_observer: Vec<_> =
        cluster.status(C).peers.iter().map(|peer| (peer.is_heard, peer.hears_us)).collect();
    assert_eq!(seen_by_observer, [(true, None); 2]);

    let seen_by_voter: Vec<_> = cluster.status(A).peers.iter().map(|peer| peer.hears_us).collect();
    assert_eq!(seen_by_voter, [Some(true); 2]);
}
