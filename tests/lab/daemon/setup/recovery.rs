//! Slow tests that extend `tests/process/daemon/setup/recovery.rs`.
//!
//! A forced recovery (`quorate recover`) creates a new cluster from one surviving node. The *old
//! voters* are the other voters of the original cluster. When they return, either they or the
//! recovered cluster must withdraw, that is, stop taking part in elections.

use rustix::process::Signal;

use crate::support::cluster::Cluster;
use crate::support::polling::eventually;
use crate::support::recovering::{
    RECOVER, await_mastership, await_withdrawn, come_back, joins, recovered_on_alpha, stores,
};
use crate::support::rejoining::try_status;

/// R160, F76
#[test]
fn old_voters_remember_a_recovery_across_a_power_cut_until_they_are_restarted() {
    // Start the nodes one by one, because `Cluster::start` would also check that terms only
    // increase. In this test they do not: alpha's recovery jumps to a high term, and bravo and
    // charlie later elect a master in a lower one.
    let mut cluster = Cluster::founded(3);
    let old_voters = ["bravo", "charlie"];
    old_voters.iter().for_each(|name| cluster.node(name).start());
    eventually("an old voter leads", || {
        old_voters.iter().any(|name| cluster.node(name).ask(&["is-master"]).code == 0).then_some(())
    });
    old_voters.iter().for_each(|name| cluster.stop(name));

    // Force a recovery on alpha. When the other two nodes start, they learn of the recovery and
    // save it in their state.
    cluster.node("alpha").ask(&RECOVER).printed();
    cluster.node("alpha").start();
    await_mastership(cluster.node("alpha"));
    old_voters.iter().for_each(|name| cluster.node(name).start());
    old_voters.iter().for_each(|name| stores(cluster.node(name), "stays_out_for"));

    // After a power cut, bravo and charlie still remember the recovery and stay out of elections,
    // although alpha is not running yet.
    ["alpha", "bravo", "charlie"].iter().for_each(|name| cluster.crash(name));
    old_voters.iter().for_each(|name| cluster.node(name).start());
    old_voters.iter().for_each(|name| await_withdrawn(cluster.node(name), "recovered by force"));
    cluster.node("alpha").start();
    await_mastership(cluster.node("alpha"));

    // bravo and charlie forget alpha's recovery if they are stopped cleanly, so that an operator
    // can deliberately return to the original cluster. When they start again without alpha, they
    // must elect a master.
    ["alpha", "bravo", "charlie"].iter().for_each(|name| cluster.stop(name));
    old_voters.iter().for_each(|name| cluster.node(name).start());
    eventually("the old voters have a master", || try_status(cluster.node("bravo"))?.master);
}

/// F143: bravo is down when its cluster ends, and must learn of that from alpha.
///
/// alpha and bravo form a new cluster by a forced recovery. While bravo is down, the original
/// voters return and elect a master, which makes alpha give up the new cluster. The original voters
/// are stopped again before bravo restarts, so that only alpha can inform it.
/// R101
#[test]
fn a_node_whose_recovered_cluster_has_ended_informs_a_voter_that_was_down() {
    let mut cluster = recovered_on_alpha(5);
    cluster.node("bravo").ask(&["init", "--renew"]).printed();
    joins(&mut cluster, "bravo");
    eventually("alpha and bravo are voters", || {
        (try_status(cluster.node("alpha"))?.quorum.have == 2).then_some(())
    });
    cluster.stop("bravo");

    // Freeze alpha and start a majority of the original voters, which elect a master. When alpha
    // resumes, it must give up the cluster that it created by a forced recovery.
    let old: Vec<String> = cluster.nodes[2..].iter().map(|node| node.name.to_string()).collect();
    let old: Vec<&str> = old.iter().map(String::as_str).collect();
    come_back(&mut cluster, &old, &["alpha"]);
    cluster.node("alpha").signal(Signal::CONT);
    await_withdrawn(cluster.node("alpha"), "its old majority lives");
    old.iter().for_each(|name| cluster.stop(name));

    cluster.node("bravo").start();
    await_withdrawn(cluster.node("bravo"), "has ended for another cluster");
    cluster.stop("bravo");
    cluster.node("bravo").fail_to_start().refused(78, &["has ended", "init --renew"]);
}

/// F144: alpha creates a new cluster by a forced recovery. bravo, a voter of the original cluster,
/// stops voting when it learns of that. But then the three other original voters elect a master,
/// which makes alpha give up its new cluster. bravo must then vote again.
/// R103
#[test]
fn an_old_voter_that_withdrew_votes_again_when_the_recovered_cluster_has_ended() {
    let mut cluster = recovered_on_alpha(5);

    // Start bravo while alpha is frozen. When alpha resumes, bravo learns of the recovery.
    cluster.node("alpha").signal(Signal::STOP);
    cluster.node("bravo").start();
    eventually("bravo runs", || try_status(cluster.node("bravo")));
    cluster.node("alpha").signal(Signal::CONT);
    await_withdrawn(cluster.node("bravo"), "recovered by force");

    // While alpha is frozen, start the other three of the five original voters. They are a majority
    // of the original cluster, and elect a master. When alpha resumes and sees that master, it must
    // give up the cluster that it has recovered.
    let old: Vec<String> = cluster.nodes[2..].iter().map(|node| node.name.to_string()).collect();
    come_back(&mut cluster, &old.iter().map(String::as_str).collect::<Vec<_>>(), &["alpha"]);
    cluster.node("alpha").signal(Signal::CONT);
    await_withdrawn(cluster.node("alpha"), "its old majority lives");

    eventually("bravo supports a master again", || {
        try_status(cluster.node("bravo")).filter(|status| status.withdrawn.is_none())?.promised_to
    });
}

/// F145: alpha creates a second cluster by a forced recovery, and bravo joins it. bravo later
/// creates a third cluster in the same way. When alpha returns, it must not make bravo give up that
/// cluster, although alpha was a voter in both earlier ones.
#[test]
fn a_node_of_the_first_recovery_does_not_end_a_second_recovery() {
    let mut cluster = recovered_on_alpha(3);
    cluster.node("bravo").ask(&["init", "--renew"]).printed();
    joins(&mut cluster, "bravo");
    // Wait until bravo has stored which cluster alpha's forced recovery has replaced. That is the
    // field `former` of bravo's state file.
    stores(cluster.node("bravo"), "former");

    ["alpha", "bravo"].iter().for_each(|name| cluster.stop(name));
    cluster.node("bravo").ask(&RECOVER).printed();
    cluster.node("bravo").start();
    await_mastership(cluster.node("bravo"));

    cluster.node("alpha").start();
    await_withdrawn(cluster.node("alpha"), "recovered by force");
    assert_eq!(try_status(cluster.node("bravo")).unwrap().withdrawn, None);
    await_mastership(cluster.node("bravo"));
}

/// F146
#[test]
fn maintenance_that_stops_everything_survives_a_recovery() {
    let mut cluster = Cluster::of(3);
    cluster.await_settled();
    cluster.node("alpha").ask(&["maintenance", "on", "--stop"]).printed();
    ["alpha", "bravo", "charlie"].iter().for_each(|name| cluster.stop(name));

    cluster.node("alpha").ask(&RECOVER).printed();
    cluster.node("alpha").start();
    eventually("alpha is elected, but stays in maintenance", || {
        try_status(cluster.node("alpha"))?.suspended.filter(|mode| mode.as_str() == "stopped")
    });

    cluster.node("alpha").ask(&["maintenance", "off"]).printed();
    await_mastership(cluster.node("alpha"));
}
