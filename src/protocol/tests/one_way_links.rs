//! A connection that works in one direction only is reported, and so is its recovery.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use crate::effects::Event;
use crate::membership::{Failback, MemberRole};
use crate::tests::sim::configs;
use crate::tests::sim::history::Fact;

use super::test_cluster::{A, B, C, TestCluster};

/// Who told that whom does not hear it, or hears it again.
type Tales = Arc<Mutex<Vec<(usize, usize, bool)>>>;

fn overheard() -> (TestCluster, Tales) {
    overheard_by(&[MemberRole::Voter; 3])
}

fn overheard_by(roles: &[MemberRole]) -> (TestCluster, Tales) {
    let tales = Tales::default();
    let heard = Arc::clone(&tales);
    let listener = Box::new(move |fact: &Fact<'_>| {
        if let Fact::Told { node, event: Event::HearingChanged { peer, hears_us } } = fact {
            let peer = [A, B, C].into_iter().find(|index| configs::name(*index) == *peer);
            heard.lock().unwrap().push((*node, peer.unwrap(), *hears_us));
        }
    });
    let mut cluster = TestCluster::overheard_by(roles, Failback::Never, 1, listener);
    cluster.await_that("somebody acts", |cluster| cluster.acting().is_some());
    cluster.run_for(Duration::from_secs(5));
    (cluster, tales)
}

/// F05
#[test]
fn a_node_that_a_peer_does_not_hear_says_so_once_and_again_when_it_does() {
    let (mut cluster, tales) = overheard();
    assert!(tales.lock().unwrap().is_empty(), "while links come up and nothing is cut");
    cluster.cut_one_way(A, C);
    cluster.run_for(Duration::from_secs(10));
    assert_eq!(*tales.lock().unwrap(), [(A, C, false)]);
    cluster.heal();
    cluster.run_for(Duration::from_secs(5));
    assert_eq!(*tales.lock().unwrap(), [(A, C, false), (A, C, true)]);
}

#[test]
fn a_peer_that_is_silent_is_not_called_deaf() {
    let (mut cluster, tales) = overheard();
    cluster.crash(C);
    cluster.run_for(Duration::from_secs(5));
    cluster.restart(C);
    cluster.cut(A, B);
    cluster.run_for(Duration::from_secs(5));
    assert!(tales.lock().unwrap().is_empty(), "{tales:?}");
}

/// Peers say which voters they hear, and an observer is none.
#[test]
fn an_observer_does_not_say_that_it_is_not_heard() {
    let [voter, observer] = [MemberRole::Voter, MemberRole::Observer];
    let (mut cluster, tales) = overheard_by(&[voter, voter, observer]);
    cluster.run_for(Duration::from_secs(20));
    assert!(tales.lock().unwrap().is_empty(), "{tales:?}");
    let seen: Vec<_> =
        cluster.status(C).peers.iter().map(|it| (it.is_heard, it.hears_us)).collect();
    assert_eq!(seen, [(true, None); 2]);
    let back: Vec<_> = cluster.status(A).peers.iter().map(|it| it.hears_us).collect();
    assert_eq!(back, [Some(true); 2]);
}
