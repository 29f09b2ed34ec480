//! Tests links with high and varying latency: mastership does not move without a reason, and there
//! is never a second master.

use std::time::Duration;

use crate::lab::support::relay::behind_a_relay;
use crate::support::cluster::{acting, report};
use crate::support::cluster_timing::DEAD_AFTER_MS;

/// F14
#[test]
fn high_and_varying_latency_does_not_move_mastership() {
    let (cluster, relay) = behind_a_relay();
    let (master, term) = cluster.await_settled();

    // Add the delay only after the election. A node can win an election only if its round trips are
    // shorter than the heartbeat interval. From here on, a round trip takes up to a quarter of a
    // lease.
    let shortest = Duration::from_millis(DEAD_AFTER_MS / 50);
    relay.delay_all(&(shortest..shortest * 6));

    let began_ms =
        cluster.until("the master responds", |view| Some(acting(view, &master)?.uptime_ms));
    cluster.until("the master has lasted two leases with slow round trips", |view| {
        let report = report(view, &master)?;
        assert_eq!((report.role.as_str(), report.term), ("master", term), "mastership has moved");
        let is_slow =
            |trip: Option<u64>| trip.is_some_and(|us| u128::from(us) >= 2 * shortest.as_micros());
        let are_slow = report.peers.iter().all(|peer| is_slow(peer.round_trip_us));
        (report.uptime_ms > began_ms + 2 * DEAD_AFTER_MS && are_slow).then_some(())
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

    // Delay the master's messages to one follower by more than a lease.
    let delay = Duration::from_millis(DEAD_AFTER_MS + 1_000);
    relay.delay(master_index, slow_index, delay..delay);
    cluster.until("the master keeps its lease although one link is slow", |view| {
        let slow = acting(view, &master)?.peers.iter().find(|peer| peer.id == names[slow_index])?;
        slow.round_trip_us.is_some_and(|us| u128::from(us) >= delay.as_micros()).then_some(())
    });

    // Crash the master. Because of the delay, its heartbeats keep arriving at the slow follower for
    // longer than a lease.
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
