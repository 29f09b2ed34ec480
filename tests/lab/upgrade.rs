//! Tests of rolling upgrades, node by node, as contrib/doc/upgrade.md describes them.
//!
//! The tests upgrade from the previous release, or from the revision given to
//! `tests/tools/lab/upgrade`.

mod in_use;
mod too_old;

use std::fs;
use std::path::{Path, PathBuf};

use crate::lab::support::previous_release::{self, PREVIOUS};
use crate::support::cluster::Cluster;
use crate::support::cluster_builder::ClusterBuilder;
use crate::support::command::{QUORATE, run};
use crate::support::growing_file::whole_lines;
use crate::support::node::Node;
use crate::support::polling::eventually;
use crate::support::services::{ServiceCluster, is_ready};
use crate::support::shop::{Shop, await_recorded_delivery};

/// Returns the binary of the revision that was given to `tests/tools/lab/upgrade`, or else that of
/// the previous release. Returns `None` if the test must be skipped.
fn older_build() -> Option<PathBuf> {
    let chosen = std::env::var_os("QUORATE_OTHER_BINARY").map(PathBuf::from);
    chosen.or_else(|| previous_release::program(PREVIOUS))
}

/// Initializes three nodes without starting them. The nodes in `names` are set up and run by the
/// build `older`. `failback` is the value of `election.failback` in cluster.yaml.
fn founded_with_older(older: &Path, names: &[&str], failback: &str) -> Cluster {
    ClusterBuilder::of(3).failback(failback).found_after(|nodes| {
        for node in nodes.iter_mut().filter(|node| names.contains(&node.name.as_str())) {
            node.program = older.into();
        }
    })
}

/// Starts three nodes of the build `older`. Returns the cluster, the master's name and its term.
fn started_with_older(older: &Path) -> (Cluster, String, u64) {
    let mut cluster = founded_with_older(older, &["alpha", "bravo", "charlie"], "never");
    cluster.start();
    let (master, term) = cluster.await_settled();
    (cluster, master, term)
}

/// Restarts the node `name` with the binary `program`, as a service manager would. Waits until the
/// cluster can tolerate the next node failure, and returns the master's name and term.
fn becomes(cluster: &mut Cluster, name: &str, program: &str) -> (String, u64) {
    cluster.stop(name);
    cluster.node(name).program = program.into();
    cluster.node(name).start();

    let settled = cluster.await_settled();
    cluster.until("nothing blocks a failover", |view| {
        let is_unblocked = view
            .values()
            .all(|report| report.as_ref().is_some_and(|report| report.blockers.is_empty()));
        is_unblocked.then_some(())
    });
    settled
}

/// Returns how many masterships have begun. Each node has an acting log, in which it writes a line
/// when it begins or ends to act as master.
fn masterships(cluster: &Cluster) -> usize {
    let begun = |log: PathBuf| {
        let text = whole_lines(log).unwrap_or_default();
        text.lines().filter(|line| line.split_whitespace().nth(1) == Some("begin")).count()
    };
    cluster.nodes.iter().map(|node| begun(node.acting_log())).sum()
}

/// Returns the node names in the order of an upgrade: the followers first, the master last.
fn upgrade_order(cluster: &Cluster, master: &str) -> Vec<String> {
    let mut names: Vec<String> = cluster.nodes.iter().map(|node| node.name.clone()).collect();
    // This stable sort moves the master to the end, because `false` sorts before `true`.
    names.sort_by_key(|name| name == master);
    names
}

#[test]
fn a_rolling_upgrade_of_three_nodes_costs_exactly_one_handover() {
    let Some(older) = older_build() else { return };
    let (mut cluster, master, term) = started_with_older(&older);

    for name in upgrade_order(&cluster, &master) {
        assert_eq!(masterships(&cluster), 1);
        let (current_master, _) = becomes(&mut cluster, &name, QUORATE);
        // Mastership must stay where it is when a follower is upgraded, and must move when the
        // master is upgraded.
        assert_eq!(current_master == master, name != master, "{current_master} after {name}");
    }

    let (successor, later) = cluster.await_settled();
    assert!(successor != master && later > term, "{successor} in {later}");
    assert_eq!(masterships(&cluster), 2);
}

#[test]
fn edits_are_accepted_while_nodes_run_different_builds() {
    let Some(older) = older_build() else { return };
    let (mut cluster, master, _) = started_with_older(&older);
    let follower = upgrade_order(&cluster, &master).remove(0);
    becomes(&mut cluster, &follower, QUORATE);

    // Edit once on the old master, and once on the upgraded follower.
    for (at, failback) in [(&master, "failback: 7m"), (&follower, "failback: 8m")] {
        let body = cluster.node(at).ask(&["show"]).printed();
        // Replace the `failback` setting, which ends at the next closing brace.
        let start = body.find("failback: ").unwrap();
        let end = start + body[start..].find('}').unwrap();
        let next = format!("{}{failback}{}", &body[..start], &body[end..]);

        let file = cluster.place().join("next.yaml");
        fs::write(&file, &next).unwrap();
        cluster.node(at).ask(&["apply", file.to_str().unwrap(), "--wait", "60s"]).printed();

        for name in upgrade_order(&cluster, &master) {
            eventually("every build shows the same bytes", || {
                (cluster.node(&name).ask(&["show"]).stdout == next).then_some(())
            });
        }
    }
}

#[test]
fn a_node_that_is_downgraded_to_the_previous_build_rejoins_the_cluster() {
    let Some(older) = older_build() else { return };
    let (mut cluster, master, term) = started_with_older(&older);
    let follower = upgrade_order(&cluster, &master).remove(0);
    let program = cluster.node(&follower).program.clone();

    becomes(&mut cluster, &follower, QUORATE);
    let (current_master, later) = becomes(&mut cluster, &follower, program.to_str().unwrap());
    assert_eq!((current_master, later), (master, term));
}

/// R78: the master alpha records an incident and then crashes. Of the other nodes, only charlie has
/// received that record. charlie must pass it on, although it runs the previous release.
#[test]
fn a_voter_of_the_previous_build_passes_an_incident_on_to_the_next_master() {
    let Some(older) = older_build() else { return };
    let mut cluster = founded_with_older(&older, &["charlie"], "never");
    cluster.start_without(&["bravo"]);
    cluster.await_settled();
    cluster.hand_to("alpha");

    // `Shop` sets up a stub web site, a check named `läden` that monitors it, and a webhook
    // that collects the alerts. The edit below lets only alpha and bravo probe the site.
    let shop = Shop::watched_by(cluster.node("alpha"));
    let text = cluster.node("alpha").ask(&["show"]).printed();
    let file = cluster.place().join("next.yaml");
    fs::write(&file, text.replace("every: 1s", "every: 1s, on: [alpha, bravo]")).unwrap();
    cluster.node("alpha").ask(&["apply", file.to_str().unwrap(), "--wait", "60s"]).printed();

    shop.set_down(true);
    await_recorded_delivery(cluster.node("charlie"));

    // Crash alpha and start bravo, which has been down so far. bravo can then learn of the
    // incident only from charlie, which runs the older build.
    cluster.crash("alpha");
    cluster.node("bravo").start();
    await_recorded_delivery(cluster.node("bravo"));

    cluster.stop("charlie");
    cluster.node("charlie").program = QUORATE.into();
    cluster.node("charlie").start();

    shop.set_down(false);
    // The master sends no recovery message while alpha is down (M3). alpha is the only node
    // that saw the shop fail, and the master assumes that it still sees the failure. So restart
    // alpha.
    cluster.node("alpha").start();
    shop.await_alerts(&["down", "up"]);
    eventually("bravo has logged the recovery", || cluster.node("bravo").log().find("läden up"));
}

#[test]
fn a_signal_reaches_a_program_on_a_master_of_the_previous_release() {
    let Some(older) = older_build() else { return };
    let mut scene = ServiceCluster::of(founded_with_older(&older, &["alpha", "bravo"], "never"));
    (0..3).for_each(|index| scene.define(index, "web", "run: {command: [STEP, a, stay]}"));
    scene.cluster.start();
    scene.cluster.await_settled();
    scene.cluster.hand_to("alpha");
    scene
        .until(2, "web runs on alpha", |web| is_ready(web) && web.node.as_deref() == Some("alpha"));

    scene.node(2).ask(&["service", "signal", "web", "USR1"]).printed();
    eventually("alpha has sent the signal", || scene.node(0).log().find("sent SIGUSR1"));
}

#[test]
fn an_older_daemon_is_refused_unless_it_has_the_named_state() {
    let Some(older) = older_build() else { return };
    let (cluster, ..) = started_with_older(&older);
    let socket = format!("QUORATE_SOCKET={}", cluster.nodes[0].socket().display());
    for (flag, file) in [("--config", "node.yaml"), ("--state-dir", "state")] {
        let status_of = |node: &Node| {
            let path = node.home.join(file);
            run(&[], ["env", &socket, QUORATE, "status", flag, path.to_str().unwrap()])
        };
        status_of(&cluster.nodes[0]).printed();
        status_of(&cluster.nodes[1]).refused(69, &["belongs to another node"]);
    }
}
