//! Tests of failback, which returns mastership to the preferred node alpha.
//!
//! Alpha must have been reachable for the failback delay (the *cooldown*) first. The cooldown does
//! not apply while the cluster has no master.

use crate::support::cluster::{Cluster, acting, report};
use crate::support::cluster_builder::ClusterBuilder;
use crate::support::cluster_timing::DEAD_AFTER_MS;

/// The failback delay. It is longer than the time for which a restarted node does not vote.
const DELAY_MS: u64 = DEAD_AFTER_MS * 3 / 2;
/// How much earlier than a takeover the last status report may have been sampled.
const SAMPLING_MS: u64 = 2_500;

/// Starts three nodes with a failback delay of `DELAY_MS`, and waits until alpha is master. Returns
/// the cluster and alpha's term.
fn led_by_alpha() -> (Cluster, u64) {
    let cluster = ClusterBuilder::of(3).failback(&format!("{DELAY_MS}ms")).start();
    // If another node wins the first election, the failback makes alpha master.
    let term = cluster.await_settled_on("alpha", &["bravo", "charlie"]);
    (cluster, term)
}

/// Kills alpha, waits until another node is master, and returns the name of that node.
fn replace_alpha(cluster: &mut Cluster) -> String {
    cluster.crash("alpha");
    cluster.until("another node is master", |view| {
        let acting = acting(view, "bravo").or_else(|| acting(view, "charlie"))?;
        Some(acting.node.clone())
    })
}

/// Waits until `master` can reach alpha. Returns for how many milliseconds alpha has been reachable
/// without interruption.
fn await_alpha_reachable(cluster: &Cluster, master: &str) -> u64 {
    cluster.until("the master can reach alpha", |view| {
        let peers = &report(view, master)?.peers;
        peers.iter().find(|peer| peer.id == "alpha" && peer.heard)?.streak_ms
    })
}

/// Waits until alpha is master again. Returns the previous master, and for how many milliseconds
/// alpha had been reachable according to that master's last report.
///
/// The previous master need not be the node that first replaced alpha, because mastership may have
/// moved on to a node with a higher priority.
fn await_failback(cluster: &Cluster) -> (String, u64) {
    // `until` takes a `Fn` closure, so the latest report of the old master is kept in a `RefCell`.
    let last_master = std::cell::RefCell::default();
    cluster.until("alpha takes over", |view| {
        if let Some(report) = acting(view, "bravo").or_else(|| acting(view, "charlie")) {
            let alpha = report.peers.iter().find(|peer| peer.id == "alpha" && peer.heard);
            let streak_ms = alpha.and_then(|peer| peer.streak_ms).unwrap_or(0);
            *last_master.borrow_mut() = (report.node.clone(), streak_ms);
        }
        acting(view, "alpha").map(|_| last_master.borrow().clone())
    })
}

#[test]
fn a_returning_preferred_node_takes_over_after_its_cooldown_and_not_before() {
    let (mut cluster, _) = led_by_alpha();
    replace_alpha(&mut cluster);

    cluster.node("alpha").start();
    let (successor, reachable_ms) = await_failback(&cluster);

    // alpha must have been reachable for the failback delay before it takes over.
    assert!(reachable_ms > DELAY_MS - SAMPLING_MS, "alpha took over after {reachable_ms} ms");
    let log = cluster.node(&successor).log();
    assert!(log.contains("handing over to alpha: failback to the preferred node"), "{log}");
}

/// F90
#[test]
fn a_flap_of_the_preferred_node_restarts_its_cooldown() {
    let (mut cluster, _) = led_by_alpha();
    let successor = replace_alpha(&mut cluster);

    cluster.node("alpha").start();
    await_alpha_reachable(&cluster, &successor);
    cluster.crash("alpha");
    cluster.until("the master notices that alpha is down", |view| {
        let peers = &report(view, &successor)?.peers;
        peers.iter().any(|peer| peer.id == "alpha" && !peer.heard).then_some(())
    });

    cluster.node("alpha").start();
    let (_, reachable_ms) = await_failback(&cluster);
    // The cooldown may have been doubled once, but not twice.
    let expected_ms = DELAY_MS - SAMPLING_MS..DELAY_MS * 8 / 3;
    assert!(expected_ms.contains(&reachable_ms), "alpha took over after {reachable_ms} ms");
}

/// F93
#[test]
fn the_cooldown_does_not_delay_an_election_after_the_quorum_is_restored() {
    let mut cluster = ClusterBuilder::of(3).failback("2m").start();
    cluster.await_settled();
    for name in ["alpha", "bravo", "charlie"] {
        cluster.crash(name);
    }

    cluster.node("alpha").start();
    cluster
        .until("alpha is up and alone", |view| (!report(view, "alpha")?.quorum.ok).then_some(()));

    cluster.node("bravo").start();
    // Alpha has been reachable for less than the failback delay of two minutes. That must not hold
    // up the election, because the delay does not apply while there is no master.
    cluster.until("a node is master", |view| {
        acting(view, "alpha").or_else(|| acting(view, "bravo")).map(|_| ())
    });
}
