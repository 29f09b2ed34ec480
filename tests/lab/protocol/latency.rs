//! Tests links with high and varying latency: mastership does not move without a reason, and there
//! is never a second master.

use std::time::Duration;

use crate::lab::support::relay::behind_a_relay;
use crate::support::cluster::{acting, report};

/// F14
#[test]
fn high_and_varying_latency_does_not_move_mastership() {
    let (cluster, relay) = behind_a_relay();
    let (master, term) = cluster.await_settled();

    // Add the delay only after the election. A node can win an election only if its round trips are
    // shorter than the heartbeat interval.
    relay.delay_all(&(Duration::from_millis(50)..Duration::from_millis(300)));

    let began_ms =
        cluster.until("the master responds", |view| Some(acting(view, &master)?.uptime_ms));
    cluster.until("the master has lasted five seconds with slow round trips", |view| {
        let report = report(view, &master)?;
        assert_eq!((report.role.as_str(), report.term), ("master", term), "mastership has moved");
        let is_slow = |trip: Option<u64>| trip.is_some_and(|us| us >= 100_000);
        let are_slow = report.peers.iter().all(|peer| is_slow(peer.round_trip_us));
        (report.uptime_ms > began_ms + 5_000 && are_slow).then_some(())
    });

    assert_eq!(cluster.await_settled(), (master, term));
}

/// F16
#[test]
fn late_heartbeats_of_a_dead_master_only_delay_its_successor() {
    let (mut cluster, relay) = behind_a_relay();
    let (master, term) = cluster.await_settled();
    let names: Vec<String> = cluster.nodes.iter().map(|node| node.name.clone()).collect();
    let master_index = names.iter().position(|name| *name == master).unwrap();
    let slow_index = (master_index + 1) % 3;

    // Delay the master's messages to one follower by exactly 3 s.
    relay.delay(master_index, slow_index, Duration::from_secs(3)..Duration::from_secs(3));
    cluster.until("the master keeps its lease although one link is slow", |view| {
        let slow = acting(view, &master)?.peers.iter().find(|peer| peer.id == names[slow_index])?;
        slow.round_trip_us.is_some_and(|us| us >= 3_000_000).then_some(())
    });

    // Crash the master. Because of the delay, its heartbeats keep arriving at the slow follower for
    // another 3 s.
    cluster.crash(&master);
    let survivors: Vec<&String> = names.iter().filter(|name| **name != master).collect();
    let new_term = cluster.until("a surviving node is master", |view| {
        let acting = survivors.iter().find_map(|survivor| acting(view, survivor))?;
        Some(acting.term)
    });
    assert!(new_term > term, "term {new_term} is not above {term}");

    cluster.node(&master).start();
    let (_, agreed_term) = cluster.await_agreed_master();
    assert_eq!(agreed_term, new_term);
}
