//! Slow tests that extend `tests/process/daemon/setup/recovery.rs`.

use rustix::process::Signal;

use crate::support::cluster::Cluster;
use crate::support::polling::eventually;
use crate::support::recovering::{
    RECOVER, come_back, joins, leads, recovered_on_alpha, stores, withdraws,
};
use crate::support::rejoining::told;

/// R160, F76
#[test]
fn old_voters_remember_a_recovery_across_a_power_cut_until_they_are_restarted() {
    // Not watched: the old side continues with lower terms until alpha joins it.
    let (mut cluster, old) = (Cluster::founded(3), ["bravo", "charlie"]);
    old.iter().for_each(|name| cluster.node(name).start());
    eventually("an old voter leads", || {
        old.iter().any(|name| cluster.node(name).ask(&["is-master"]).code == 0).then_some(())
    });
    old.iter().for_each(|name| cluster.stop(name));
    cluster.node("alpha").ask(&RECOVER).printed();
    cluster.node("alpha").start();
    leads(cluster.node("alpha"));
    old.iter().for_each(|name| cluster.node(name).start());
    old.iter().for_each(|name| stores(cluster.node(name), "stays_out_for"));
    ["alpha", "bravo", "charlie"].iter().for_each(|name| cluster.crash(name));
    old.iter().for_each(|name| cluster.node(name).start());
    old.iter().for_each(|name| withdraws(cluster.node(name), "recovered by force"));
    cluster.node("alpha").start();
    leads(cluster.node("alpha"));
    // The operator keeps the old side after all.
    ["alpha", "bravo", "charlie"].iter().for_each(|name| cluster.stop(name));
    old.iter().for_each(|name| cluster.node(name).start());
    eventually("the old voters have a master", || told(cluster.node("bravo"))?.master);
}

/// F143: bravo returns when the old cluster is stopped again, so only alpha can tell it.
/// R101
#[test]
fn a_node_whose_cluster_has_ended_tells_a_voter_that_was_away() {
    let mut cluster = recovered_on_alpha(5);
    cluster.node("bravo").ask(&["init", "--renew"]).printed();
    joins(&mut cluster, "bravo");
    eventually("both vote", || (told(cluster.node("alpha"))?.quorum.have == 2).then_some(()));
    cluster.stop("bravo");
    let old: Vec<String> = cluster.nodes[2..].iter().map(|node| node.name.to_string()).collect();
    let old: Vec<&str> = old.iter().map(String::as_str).collect();
    come_back(&mut cluster, &old, &["alpha"]);
    cluster.node("alpha").signal(Signal::CONT);
    withdraws(cluster.node("alpha"), "its old majority lives");
    old.iter().for_each(|name| cluster.stop(name));
    cluster.node("bravo").start();
    withdraws(cluster.node("bravo"), "has ended for another cluster");
    cluster.stop("bravo");
    cluster.node("bravo").fail_to_start().refused(78, &["has ended", "init --renew"]);
}

/// F144: bravo stays out for the recovery, which then ends for the majority of the others.
/// R103
#[test]
fn an_old_voter_that_stayed_out_takes_part_again_when_the_recovery_has_ended() {
    let mut cluster = recovered_on_alpha(5);
    cluster.node("alpha").signal(Signal::STOP);
    cluster.node("bravo").start();
    eventually("bravo runs", || told(cluster.node("bravo")));
    cluster.node("alpha").signal(Signal::CONT);
    withdraws(cluster.node("bravo"), "recovered by force");
    let old: Vec<String> = cluster.nodes[2..].iter().map(|node| node.name.to_string()).collect();
    come_back(&mut cluster, &old.iter().map(String::as_str).collect::<Vec<_>>(), &["alpha"]);
    cluster.node("alpha").signal(Signal::CONT);
    withdraws(cluster.node("alpha"), "its old majority lives");
    eventually("bravo promises again", || {
        told(cluster.node("bravo")).filter(|it| it.withdrawn.is_none())?.promised_to
    });
}

/// F145: alpha is a voter of the first cluster, and of the recovery that bravo recovered again.
#[test]
fn a_node_of_a_recovery_that_was_recovered_again_does_not_end_the_later_one() {
    let mut cluster = recovered_on_alpha(3);
    cluster.node("bravo").ask(&["init", "--renew"]).printed();
    joins(&mut cluster, "bravo");
    stores(cluster.node("bravo"), "former");
    ["alpha", "bravo"].iter().for_each(|name| cluster.stop(name));
    cluster.node("bravo").ask(&RECOVER).printed();
    cluster.node("bravo").start();
    leads(cluster.node("bravo"));
    cluster.node("alpha").start();
    withdraws(cluster.node("alpha"), "recovered by force");
    assert_eq!(told(cluster.node("bravo")).unwrap().withdrawn, None);
    leads(cluster.node("bravo"));
}

/// F146
#[test]
fn maintenance_that_stops_everything_survives_a_recovery() {
    let mut cluster = Cluster::of(3);
    cluster.settles();
    cluster.node("alpha").ask(&["maintenance", "on", "--stop"]).printed();
    ["alpha", "bravo", "charlie"].iter().for_each(|name| cluster.stop(name));
    cluster.node("alpha").ask(&RECOVER).printed();
    cluster.node("alpha").start();
    eventually("alpha is elected, and does not act", || {
        told(cluster.node("alpha"))?.suspended.filter(|how_far| how_far.as_str() == "stopped")
    });
    cluster.node("alpha").ask(&["maintenance", "off"]).printed();
    leads(cluster.node("alpha"));
}
