//! What `recover`, `backup` and `restore` refuse, and that a refusal changes nothing.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use crate::support::cluster::Cluster;
use crate::support::command::{QUORATE, run};
use crate::support::node::Node;
use crate::support::polling::eventually;
use crate::support::rejoining::told;

/// F75, H72
#[test]
fn a_recovery_is_refused_while_a_voter_answers_and_without_the_clusters_name() {
    let mut cluster = Cluster::of(3);
    cluster.settles();
    cluster.crash("alpha");
    let alpha = cluster.nodes.iter().find(|node| node.name == "alpha").unwrap();
    let file = alpha.state().join("state");
    let before = fs::read(&file).unwrap();
    let unnamed = alpha.ask(&["recover", "--generation"]);
    unnamed.refused(1, &["nothing was changed", "--cluster shop"]);
    assert!(unnamed.stdout.contains("best"), "{}", unnamed.stdout);
    let misnamed = alpha.ask(&["recover", "--generation", "--cluster", "shed"]);
    misnamed.refused(1, &["nothing was changed", "the cluster is named `shop`, not `shed`"]);
    let alive = alpha.ask(&["recover", "--generation", "--cluster", "shop"]);
    let words = ["nothing was changed", "bravo (it answers)", "charlie (it answers)"];
    alive.refused(1, &words);
    let strangers = Cluster::founded(1);
    let stranger = strangers.nodes[0].state().join("state");
    let mixed = ["recover", "--generation", "--cluster", "shop", stranger.to_str().unwrap()];
    alpha.ask(&mixed).refused(1, &["leave out the files of other clusters"]);
    assert_eq!(fs::read(&file).unwrap(), before);
}

#[test]
fn a_backup_is_private_whole_and_of_no_disk_and_is_never_restored_over_a_state() {
    let mut cluster = Cluster::of(1);
    cluster.settles();
    let file = cluster.place().join("shop.backup");
    let path = file.to_str().unwrap();
    let node = cluster.node("alpha");
    // Beside a daemon, and again over the old one.
    node.ask(&["backup", path]).printed();
    node.ask(&["backup", path]).printed();
    assert_eq!(fs::metadata(&file).unwrap().permissions().mode() & 0o777, 0o600);
    let text = fs::read_to_string(&file).unwrap();
    assert!(text.starts_with("quorate-backup 1 "), "{text}");
    let line = node.ask(&["init"]).printed();
    let storage = line.split("storage: \"").nth(1).unwrap().split('"').next().unwrap();
    let identity = text.split("\"body\"").next().unwrap();
    assert!(!identity.contains(storage) && !text.contains("PRIVATE KEY"), "{identity}");
    node.end(rustix::process::Signal::TERM);
    for other in [node.home.join("node.yaml"), node.state().join("state")] {
        let before = fs::read(&other).unwrap();
        node.ask(&["backup", other.to_str().unwrap()]).refused(73, &["is not a backup"]);
        assert_eq!(fs::read(&other).unwrap(), before);
    }
    node.ask(&["restore", path]).refused(73, &["this node has a state", "init --renew"]);
    let damaged = text.replacen("shop", "shed", 1);
    fs::write(&file, damaged).unwrap();
    node.ask(&["restore", path]).refused(65, &["shop.backup", "checksum"]);
    node.start();
    cluster.settles();
}

/// R63: charlie never promised anything, and the others may hold a lease all the same.
#[test]
fn a_recovered_node_is_quiet_for_a_promise_though_it_never_gave_one() {
    let mut cluster = Cluster::founded(3);
    let charlie = cluster.node("charlie");
    charlie.ask(&["recover", "--generation", "--cluster", "shop"]).printed();
    let state = fs::read_to_string(charlie.state().join("state")).unwrap();
    let quiet = state.rsplit_once("\"promise_high_water_ns\":").unwrap().1;
    let quiet = quiet.split(|c: char| !c.is_ascii_digit()).next().unwrap();
    // The cluster's dead_after is 2 s.
    assert!(quiet.parse::<u64>().unwrap() >= 2_000_000_000, "quiet for {quiet} ns");
}

/// Two people recover on two machines at once, before either daemon runs again.
/// R62
#[test]
fn the_second_of_two_recoveries_leads_nobody() {
    let mut cluster = Cluster::founded(3);
    let recover = ["recover", "--generation", "--cluster", "shop"];
    ["alpha", "bravo"].iter().for_each(|name| drop(cluster.node(name).ask(&recover).printed()));
    cluster.start_without(&["bravo", "charlie"]);
    assert_eq!(cluster.settles().0, "alpha");
    let bravo = cluster.node("bravo");
    bravo.fail_to_start().refused(78, &["recovered twice", "alpha continues", "init --renew"]);
    bravo.fail_to_start().refused(78, &["recovered twice"]);
    // Whoever comes later is told before anything is changed.
    let late = cluster.node("charlie").ask(&recover);
    late.refused(1, &["nothing was changed", "has already been recovered: alpha"]);
}

/// The majority was only off when alpha was recovered, and a master there has written by its token.
#[test]
fn the_rightful_master_may_write_again_after_a_mistaken_recovery_is_undone() {
    let mut cluster = Cluster::founded(3);
    let file = cluster.place().join("token");
    let check =
        |term: u64| run(&[], [QUORATE, "fence-check", file.to_str().unwrap(), &term.to_string()]);
    let leads = |node: &Node| {
        let report = eventually("it knows a master", || told(node)?.master);
        report.term
    };
    let alpha = cluster.node("alpha");
    alpha.ask(&["recover", "--generation", "--cluster", "shop"]).printed();
    alpha.start();
    let wrong = leads(alpha);
    assert_eq!(check(wrong).code, 0);
    cluster.stop("alpha");
    // The logs of both generations together would say that terms fell, and so they did.
    fs::remove_file(cluster.node("alpha").acting_log()).unwrap();
    ["bravo", "charlie"].iter().for_each(|name| cluster.node(name).start());
    let term = leads(cluster.node("bravo"));
    check(term).refused(1, &["stale", &format!("`quorate set term={wrong}`")]);
    cluster.node("alpha").ask(&["init", "--renew"]).printed();
    cluster.node("bravo").ask(&["node", "remove", "alpha"]).printed();
    let token = cluster.node("bravo").ask(&["invite", "--name", "alpha"]).printed();
    cluster.node("alpha").ask(&["join", token.trim()]).printed();
    cluster.node("alpha").start();
    let next = eventually("the next master has a higher term", || {
        told(cluster.node("bravo"))?.master.map(|master| master.term).filter(|term| *term > wrong)
    });
    assert_eq!([next, wrong].map(|term| check(term).code), [0, 1]);
}

/// In a script, whoever names those that are off answers for these and no others.
#[test]
fn a_voter_that_does_not_answer_has_to_be_named_where_others_are() {
    let mut cluster = Cluster::founded(3);
    let alpha = cluster.node("alpha");
    let recover = ["recover", "--generation", "--cluster", "shop", "--off"];
    let refused = alpha.ask(&[&recover[..], &["bravo"]].concat());
    refused.refused(1, &["charlie did not answer either", "--off"]);
    alpha.ask(&[&recover[..], &["bravo,charlie"]].concat()).printed();
}
