//! What operators do before and after a forced recovery, step by step, and who is master then.

use std::fs;

use rustix::process::Signal;

use crate::support::cluster::{Cluster, report};
use crate::support::cluster_builder::ClusterBuilder;
use crate::support::node::Node;
use crate::support::polling::eventually;
use crate::support::recovering::{
    RECOVER, come_back, joins, leads, recovered_on_alpha, stores, withdraws,
};
use crate::support::rejoining::told;

/// Three nodes that had a master, and are stopped now.
fn stopped() -> Cluster {
    let mut cluster = Cluster::of(3);
    cluster.settles();
    ["alpha", "bravo", "charlie"].iter().for_each(|name| cluster.stop(name));
    cluster
}

/// Waits until that node is silent for good, since its cluster was recovered.
fn stays_out(node: &Node) {
    eventually(&format!("{} stays out", node.name), || {
        let report = told(node).filter(|report| report.storage_failed)?;
        report
            .identity_problems
            .iter()
            .any(|doubt| doubt.contains("created by a forced recovery"))
            .then_some(())
    });
}

/// F76: what alpha has by then is of a cluster that the others never belonged to.
/// R62
#[test]
fn after_a_second_recovery_the_old_nodes_still_elect_nobody() {
    let mut cluster = stopped();
    for _ in 0..2 {
        cluster.node("alpha").ask(&RECOVER).printed();
    }
    cluster.node("alpha").start();
    leads(cluster.node("alpha"));
    ["bravo", "charlie"].iter().for_each(|name| cluster.node(name).start());
    ["bravo", "charlie"].iter().for_each(|name| stays_out(cluster.node(name)));
    leads(cluster.node("alpha"));
}

/// F76: its key was lost with its disk, so whoever calls it finds a stranger there.
#[test]
fn beside_a_recovery_with_a_new_key_the_old_nodes_elect_nobody() {
    let mut cluster = stopped();
    fs::remove_dir_all(cluster.node("alpha").state().join("keys")).unwrap();
    cluster.node("alpha").ask(&RECOVER).printed();
    cluster.node("alpha").start();
    leads(cluster.node("alpha"));
    ["bravo", "charlie"].iter().for_each(|name| cluster.node(name).start());
    ["bravo", "charlie"].iter().for_each(|name| stays_out(cluster.node(name)));
    leads(cluster.node("alpha"));
}

/// F76: alpha is recovered from what it had before the others joined, and does not know their keys.
#[test]
fn old_nodes_that_a_backup_does_not_list_elect_nobody_beside_it() {
    let mut cluster = Cluster::unfounded(3);
    let text = cluster.node("alpha").identify(&["--cluster", "shop"]);
    let timing = "timing: {heartbeat: 200ms, dead_after: 2s, stop: 200ms}\nnodes:\n";
    let [file, backup] = ["cluster.yaml", "old.backup"].map(|name| cluster.place().join(name));
    fs::write(&file, text.replace("nodes:\n", timing)).unwrap();
    cluster.node("alpha").found(&file);
    cluster.node("alpha").start();
    leads(cluster.node("alpha"));
    cluster.node("alpha").ask(&["backup", backup.to_str().unwrap()]).printed();
    for name in ["bravo", "charlie"] {
        joins(&mut cluster, name);
    }
    eventually("all three vote", || (told(cluster.node("alpha"))?.quorum.have == 3).then_some(()));
    ["alpha", "bravo", "charlie"].iter().for_each(|name| cluster.stop(name));
    fs::remove_file(cluster.node("alpha").state().join("state")).unwrap();
    let recover = [&RECOVER[..], &[backup.to_str().unwrap()]].concat();
    cluster.node("alpha").ask(&recover).printed();
    cluster.node("alpha").start();
    leads(cluster.node("alpha"));
    ["bravo", "charlie"].iter().for_each(|name| cluster.node(name).start());
    ["bravo", "charlie"].iter().for_each(|name| stays_out(cluster.node(name)));
}

/// F76: alpha, which recovered the cluster, is lost in its turn; charlie is of the first one still.
#[test]
fn whoever_joined_a_recovered_cluster_knows_what_it_was_made_from() {
    let mut cluster = stopped();
    cluster.node("alpha").ask(&RECOVER).printed();
    cluster.node("alpha").start();
    leads(cluster.node("alpha"));
    cluster.node("bravo").ask(&["init", "--renew"]).printed();
    joins(&mut cluster, "bravo");
    stores(cluster.node("bravo"), "former");
    ["alpha", "bravo"].iter().for_each(|name| cluster.stop(name));
    cluster.node("bravo").ask(&RECOVER).printed();
    cluster.node("bravo").start();
    leads(cluster.node("bravo"));
    cluster.node("charlie").start();
    stays_out(cluster.node("charlie"));
}

/// Each was recovered while the other one was away, and led.
/// R105
#[test]
fn of_two_recovered_clusters_that_meet_the_later_one_ends() {
    let mut cluster = Cluster::founded(3);
    cluster.node("alpha").ask(&RECOVER).printed();
    cluster.node("alpha").start();
    leads(cluster.node("alpha"));
    cluster.stop("alpha");
    cluster.node("bravo").ask(&RECOVER).printed();
    cluster.node("bravo").start();
    leads(cluster.node("bravo"));
    cluster.node("alpha").start();
    let words = "this cluster was recovered twice: alpha continues as generation 2";
    eventually("bravo ends", || {
        assert_ne!(cluster.node("alpha").ask(&["is-master"]).code, 0, "bravo may act still");
        let report =
            told(cluster.node("bravo")).filter(|report| report.role.as_str() != "master")?;
        report.identity_problems.iter().any(|doubt| doubt.contains(words)).then_some(())
    });
    leads(cluster.node("alpha"));
    cluster.stop("bravo");
    cluster.node("bravo").fail_to_start().refused(78, &[words, "init --renew"]);
}

/// F76: while nobody could reach alpha, the others came back and elected.
/// R62
#[test]
fn a_recovered_master_ends_when_it_reaches_an_old_majority_with_a_master() {
    // The logs of both would show what is the limit here: a moment with two masters.
    let mut cluster = Cluster::founded(3);
    cluster.node("alpha").ask(&RECOVER).printed();
    cluster.node("alpha").start();
    leads(cluster.node("alpha"));
    cluster.node("alpha").signal(Signal::STOP);
    ["bravo", "charlie"].iter().for_each(|name| cluster.node(name).start());
    eventually("the others have a master", || told(cluster.node("bravo"))?.master);
    cluster.node("alpha").signal(Signal::CONT);
    eventually("alpha ends", || {
        let report =
            told(cluster.node("alpha")).filter(|report| report.role.as_str() != "master")?;
        report
            .identity_problems
            .iter()
            .any(|doubt| doubt.contains("its old majority lives"))
            .then_some(())
    });
    assert!(told(cluster.node("bravo")).unwrap().master.is_some());
}

/// R102, F142
#[test]
fn old_voters_that_came_back_yield_to_a_completed_recovery_also_after_a_restart() {
    let mut cluster = recovered_on_alpha(3);
    let text = cluster.node("alpha").ask(&["show"]).printed();
    let kept = text.lines().filter(|line| !line.starts_with("forced:"));
    let file = cluster.place().join("completed.yaml");
    fs::write(&file, kept.flat_map(|line| [line, "\n"]).collect::<String>()).unwrap();
    cluster.node("alpha").ask(&["apply", file.to_str().unwrap()]).printed();
    come_back(&mut cluster, &["bravo", "charlie"], &["alpha"]);
    cluster.node("alpha").signal(Signal::CONT);
    ["bravo", "charlie"].iter().for_each(|name| withdraws(cluster.node(name), "has yielded"));
    leads(cluster.node("alpha"));
    stores(cluster.node("bravo"), "yielded_to");
    ["alpha", "bravo"].iter().for_each(|name| cluster.stop(name));
    cluster.node("bravo").start();
    withdraws(cluster.node("bravo"), "has yielded");
}

/// R160
#[test]
fn a_voter_that_never_had_a_master_stores_the_recovery_for_which_it_refuses_to_start() {
    let mut cluster = recovered_on_alpha(3);
    cluster.node("bravo").fail_to_start().refused(78, &["recovered by force"]);
    stores(cluster.node("bravo"), "stays_out_for");
    cluster.stop("alpha");
    ["bravo", "charlie"].iter().for_each(|name| cluster.node(name).start());
    eventually("the old voters have a master", || told(cluster.node("bravo"))?.master);
}

/// F76: the majority only seemed lost, and is silent again when somebody tries once more.
#[test]
fn a_recovery_that_ended_for_the_old_majority_is_not_begun_again() {
    let mut cluster = stopped();
    cluster.node("alpha").ask(&RECOVER).printed();
    ["bravo", "charlie"].iter().for_each(|name| cluster.node(name).start());
    cluster.until("the old majority has a master", |view| {
        report(view, "bravo")?.master.is_some().then_some(())
    });
    let words = ["its old majority lives", "init --renew"];
    cluster.node("alpha").fail_to_start().refused(78, &words);
    ["bravo", "charlie"].iter().for_each(|name| cluster.stop(name));
    let again = cluster.node("alpha").ask(&RECOVER);
    again.refused(1, &["nothing was changed", words[0], words[1]]);
}

/// It may have a new key since the document was written that the recovery begins from.
#[test]
fn a_voter_at_whose_address_another_key_answers_is_not_taken_for_lost() {
    let mut cluster = Cluster::founded(3);
    let addresses: Vec<String> = cluster.nodes.iter().map(|node| node.address.clone()).collect();
    let mut others = ClusterBuilder::at(&addresses).found();
    others.node("bravo").start();
    eventually("it listens", || told(others.node("bravo")));
    let said_off = [&RECOVER[..], &["--off", "bravo,charlie"]].concat();
    for words in [&RECOVER[..], &said_off] {
        let refused = cluster.node("alpha").ask(words);
        refused.refused(1, &["nothing was changed", "bravo (another key answers at 127."]);
    }
    others.stop("bravo");
    cluster.node("alpha").ask(&said_off).printed();
}

/// Who was master of another cluster says nothing about whom to fence in this one.
#[test]
fn a_renewed_disk_keeps_the_history_of_its_old_cluster_apart() {
    let mut cluster = Cluster::of(1);
    cluster.settles();
    let state = cluster.node("alpha").state();
    eventually("the history is written", || state.join("history.log").exists().then_some(()));
    cluster.stop("alpha");
    cluster.node("alpha").ask(&["init", "--renew"]).printed();
    assert!(!state.join("history.log").exists());
    assert!(state.join("history.log.old-1").exists() && state.join("state.old-1").exists());
}
