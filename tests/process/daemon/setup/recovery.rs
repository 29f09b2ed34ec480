//! Tests of forced recovery (`quorate recover`), which turns one node into a new cluster after the
//! majority of the voters was lost.
//!
//! Each test follows an operator's steps, lets the old voters return, and checks whether the old or
//! the new cluster continues. The nodes of the losing cluster *withdraw*: they stop voting and
//! cannot become master. In some cases, their daemons refuse to start instead, with exit code 78.

use std::fs;

use quorate_wire::control::StatusReport;
use rustix::process::Signal;

use crate::support::cluster::{Cluster, report};
use crate::support::cluster_builder::ClusterBuilder;
use crate::support::cluster_timing::SHORT_LEASE;
use crate::support::node::Node;
use crate::support::polling::eventually;
use crate::support::recovering::{
    RECOVER, await_mastership, await_withdrawn, come_back, joins, recovered_on_alpha, stores,
};
use crate::support::rejoining::try_status;

/// Returns a cluster of three nodes that elected a master and were then stopped.
fn stopped() -> Cluster {
    let mut cluster = Cluster::of(3);
    cluster.await_settled();
    ["alpha", "bravo", "charlie"].iter().for_each(|name| cluster.stop(name));
    cluster
}

/// Returns whether one of the identity problems in `report` contains `text`.
fn has_identity_problem(report: &StatusReport, text: &str) -> bool {
    report.identity_problems.iter().any(|problem| problem.contains(text))
}

/// Waits until `node` reports that it has stopped taking part because its cluster was replaced by a
/// forced recovery.
fn await_withdrawal(node: &Node) {
    eventually(&format!("{} withdraws because of the recovery", node.name), || {
        // `storage_failed` is set not only after a disk failure, but also when a node with a
        // working disk has withdrawn from its cluster.
        let report = try_status(node).filter(|report| report.storage_failed)?;
        has_identity_problem(&report, "created by a forced recovery").then_some(())
    });
}

/// F76: alpha is recovered by force twice, and each recovery creates a new cluster. Bravo and
/// charlie belong to the original cluster, two recoveries back. They must still stop voting.
/// R62
#[test]
fn after_a_second_recovery_the_old_nodes_still_elect_no_master() {
    let mut cluster = stopped();
    for _ in 0..2 {
        cluster.node("alpha").ask(&RECOVER).printed();
    }
    cluster.node("alpha").start();
    await_mastership(cluster.node("alpha"));

    ["bravo", "charlie"].iter().for_each(|name| cluster.node(name).start());
    ["bravo", "charlie"].iter().for_each(|name| await_withdrawal(cluster.node(name)));
    await_mastership(cluster.node("alpha"));
}

/// F76: alpha has lost its key together with its disk, and is recovered with a new one. The old
/// nodes therefore find an unknown key at alpha's address.
#[test]
fn the_old_nodes_elect_no_master_after_a_recovery_with_a_new_key() {
    let mut cluster = stopped();
    fs::remove_dir_all(cluster.node("alpha").state().join("keys")).unwrap();

    cluster.node("alpha").ask(&RECOVER).printed();
    cluster.node("alpha").start();
    await_mastership(cluster.node("alpha"));

    ["bravo", "charlie"].iter().for_each(|name| cluster.node(name).start());
    ["bravo", "charlie"].iter().for_each(|name| await_withdrawal(cluster.node(name)));
    await_mastership(cluster.node("alpha"));
}

/// F76: alpha is recovered from a backup that was made before bravo and charlie joined, so it does
/// not know their keys.
#[test]
fn the_old_nodes_elect_no_master_after_a_recovery_from_a_backup_that_lacks_them() {
    // Create a cluster that consists of alpha alone. After the recovery, alpha waits for two leases
    // or for the calls of unknown nodes, whichever takes longer. This test is about the latter.
    let mut cluster = Cluster::unfounded(3);
    let text = cluster.node("alpha").identify(&["--cluster", "shop"]);
    let timing = format!("timing: {SHORT_LEASE}\nnodes:\n");
    let file = cluster.place().join("cluster.yaml");
    let backup = cluster.place().join("old.backup");
    fs::write(&file, text.replace("nodes:\n", &timing)).unwrap();
    cluster.node("alpha").found(&file);
    cluster.node("alpha").start();
    await_mastership(cluster.node("alpha"));

    // Make the backup while alpha is the only node.
    cluster.node("alpha").ask(&["backup", backup.to_str().unwrap()]).printed();
    for name in ["bravo", "charlie"] {
        joins(&mut cluster, name);
    }
    eventually("all three vote", || {
        (try_status(cluster.node("alpha"))?.quorum.have == 3).then_some(())
    });

    // Alpha loses its state and is recovered from the backup.
    ["alpha", "bravo", "charlie"].iter().for_each(|name| cluster.stop(name));
    fs::remove_file(cluster.node("alpha").state().join("state")).unwrap();
    let recover = [&RECOVER[..], &[backup.to_str().unwrap()]].concat();
    cluster.node("alpha").ask(&recover).printed();
    cluster.node("alpha").start();
    await_mastership(cluster.node("alpha"));

    ["bravo", "charlie"].iter().for_each(|name| cluster.node(name).start());
    ["bravo", "charlie"].iter().for_each(|name| await_withdrawal(cluster.node(name)));
}

/// F76: alpha replaces the original cluster by a forced recovery, and bravo joins the new cluster.
/// Then alpha is lost, and bravo runs a second recovery. When charlie returns as a member of the
/// original cluster, it must learn from bravo that this cluster was replaced, and stop voting.
#[test]
fn a_node_that_joined_a_recovered_cluster_remembers_the_original_cluster() {
    let mut cluster = stopped();
    cluster.node("alpha").ask(&RECOVER).printed();
    cluster.node("alpha").start();
    await_mastership(cluster.node("alpha"));

    cluster.node("bravo").ask(&["init", "--renew"]).printed();
    joins(&mut cluster, "bravo");
    // Assert that bravo's state file has the key `former`, which names the cluster that the
    // recovery has replaced.
    stores(cluster.node("bravo"), "former");

    ["alpha", "bravo"].iter().for_each(|name| cluster.stop(name));
    cluster.node("bravo").ask(&RECOVER).printed();
    cluster.node("bravo").start();
    await_mastership(cluster.node("bravo"));

    cluster.node("charlie").start();
    await_withdrawal(cluster.node("charlie"));
}

/// Alpha and bravo are each turned into a cluster of their own by a forced recovery. Each becomes
/// master while the other is down.
/// R105
#[test]
fn when_two_recovered_clusters_meet_the_later_one_withdraws() {
    let mut cluster = Cluster::founded(3);
    cluster.node("alpha").ask(&RECOVER).printed();
    cluster.node("alpha").start();
    await_mastership(cluster.node("alpha"));
    cluster.stop("alpha");

    cluster.node("bravo").ask(&RECOVER).printed();
    cluster.node("bravo").start();
    await_mastership(cluster.node("bravo"));

    cluster.node("alpha").start();
    let reason = "this cluster was recovered twice: alpha continues as generation 2";
    eventually("bravo steps down and reports the second recovery", || {
        assert_ne!(
            cluster.node("alpha").ask(&["is-master"]).code,
            0,
            "alpha is master before bravo has stepped down"
        );
        let report =
            try_status(cluster.node("bravo")).filter(|report| report.role.as_str() != "master")?;
        has_identity_problem(&report, reason).then_some(())
    });
    await_mastership(cluster.node("alpha"));

    cluster.stop("bravo");
    cluster.node("bravo").fail_to_start().refused(78, &[reason, "init --renew"]);
}

/// F76: the old voters return and elect a master while the recovered node alpha is unreachable.
/// R62
#[test]
fn a_recovered_master_steps_down_when_it_reaches_an_old_majority_with_a_master() {
    // In this scenario, two masters can briefly coexist, which the test harness would report as a
    // violation. The harness skips that check for daemons that are started individually, so start
    // them that way.
    let mut cluster = Cluster::founded(3);
    cluster.node("alpha").ask(&RECOVER).printed();
    cluster.node("alpha").start();
    await_mastership(cluster.node("alpha"));

    cluster.node("alpha").signal(Signal::STOP);
    ["bravo", "charlie"].iter().for_each(|name| cluster.node(name).start());
    eventually("the old voters have a master", || try_status(cluster.node("bravo"))?.master);

    cluster.node("alpha").signal(Signal::CONT);
    eventually("alpha steps down and reports the old majority", || {
        let report =
            try_status(cluster.node("alpha")).filter(|report| report.role.as_str() != "master")?;
        has_identity_problem(&report, "its old majority lives").then_some(())
    });
    assert!(try_status(cluster.node("bravo")).unwrap().master.is_some());
}

/// R102, F142
#[test]
fn returning_voters_yield_to_a_completed_recovery_even_after_a_restart() {
    let mut cluster = recovered_on_alpha(3);

    // The operator completes the recovery by removing `forced` from cluster.yaml.
    let text = cluster.node("alpha").ask(&["show"]).printed();
    let kept = text.lines().filter(|line| !line.starts_with("forced:"));
    let file = cluster.place().join("completed.yaml");
    fs::write(&file, kept.flat_map(|line| [line, "\n"]).collect::<String>()).unwrap();
    cluster.node("alpha").ask(&["apply", file.to_str().unwrap()]).printed();

    // Freeze alpha, the master of the recovered cluster, while the old voters bravo and charlie
    // elect a master of their own. Once alpha resumes, bravo and charlie must stop voting, and
    // alpha must stay master.
    come_back(&mut cluster, &["bravo", "charlie"], &["alpha"]);
    cluster.node("alpha").signal(Signal::CONT);
    ["bravo", "charlie"].iter().for_each(|name| await_withdrawn(cluster.node(name), "has yielded"));
    await_mastership(cluster.node("alpha"));
    stores(cluster.node("bravo"), "yielded_to");

    // bravo has stored that its cluster was replaced by the one that alpha recovered. After a
    // restart, bravo must still refuse to vote, even though alpha is down and cannot remind it.
    ["alpha", "bravo"].iter().for_each(|name| cluster.stop(name));
    cluster.node("bravo").start();
    await_withdrawn(cluster.node("bravo"), "has yielded");
}

/// R160
#[test]
fn a_voter_that_never_had_a_master_stores_why_a_recovery_keeps_it_from_starting() {
    let mut cluster = recovered_on_alpha(3);
    cluster.node("bravo").fail_to_start().refused(78, &["recovered by force"]);
    stores(cluster.node("bravo"), "stays_out_for");

    // The operator decides to keep the old cluster. With alpha stopped, the old voters can start
    // again.
    cluster.stop("alpha");
    ["bravo", "charlie"].iter().for_each(|name| cluster.node(name).start());
    eventually("the old voters have a master", || try_status(cluster.node("bravo"))?.master);
}

/// F76: alpha gives up its forced recovery because the old majority turns out to be alive. A second
/// recovery must be refused, even though the old majority is unreachable again by then.
#[test]
fn a_recovery_that_yielded_to_the_old_majority_cannot_be_repeated() {
    let mut cluster = stopped();
    cluster.node("alpha").ask(&RECOVER).printed();
    ["bravo", "charlie"].iter().for_each(|name| cluster.node(name).start());
    cluster.until("the old majority has a master", |view| {
        report(view, "bravo")?.master.is_some().then_some(())
    });

    let reasons = ["its old majority lives", "init --renew"];
    cluster.node("alpha").fail_to_start().refused(78, &reasons);

    ["bravo", "charlie"].iter().for_each(|name| cluster.stop(name));
    let again = cluster.node("alpha").ask(&RECOVER);
    again.refused(1, &["nothing was changed", reasons[0], reasons[1]]);
}

/// A process that answers at a voter's address with an unknown key may still be that voter. The
/// voter may have rotated its key since the recovering node last received cluster.yaml.
#[test]
fn a_voter_is_not_considered_lost_while_another_key_answers_at_its_address() {
    let mut cluster = Cluster::founded(3);
    let addresses: Vec<String> = cluster.nodes.iter().map(|node| node.address.clone()).collect();
    let mut others = ClusterBuilder::at(&addresses).found();
    others.node("bravo").start();
    eventually("the other cluster's bravo is running", || try_status(others.node("bravo")));

    let declared_off = [&RECOVER[..], &["--off", "bravo,charlie"]].concat();
    for args in [&RECOVER[..], &declared_off] {
        let refused = cluster.node("alpha").ask(args);
        refused.refused(1, &["nothing was changed", "bravo (another key answers at 127."]);
    }

    others.stop("bravo");
    cluster.node("alpha").ask(&declared_off).printed();
}

/// A node uses its history of masters to decide which nodes have to be fenced. After `init
/// --renew`, the node may join a new cluster, where the old cluster's history must not affect
/// fencing.
#[test]
fn renewing_a_disk_moves_the_history_of_its_old_cluster_aside() {
    let mut cluster = Cluster::of(1);
    cluster.await_settled();
    let state = cluster.node("alpha").state();
    eventually("the history is written", || state.join("history.log").exists().then_some(()));

    cluster.stop("alpha");
    cluster.node("alpha").ask(&["init", "--renew"]).printed();

    assert!(!state.join("history.log").exists());
    assert!(state.join("history.log.old-1").exists() && state.join("state.old-1").exists());
}
