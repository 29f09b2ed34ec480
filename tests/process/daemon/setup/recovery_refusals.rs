//! Tests of the cases in which `recover`, `backup` and `restore` refuse to run. A refused command
//! must not change any file.
//!
//! The expected exit codes are 1 (refused), 65 (damaged file), 73 (the file already exists) and 78
//! (the node must not start with this state).

use std::fs;
use std::os::unix::fs::PermissionsExt;

use crate::support::cluster::Cluster;
use crate::support::cluster_timing::DEAD_AFTER_MS;
use crate::support::command::{QUORATE, run};
use crate::support::node::Node;
use crate::support::polling::eventually;
use crate::support::rejoining::try_status;

/// F75, H72
#[test]
fn a_recovery_is_refused_without_the_cluster_name_or_while_a_voter_answers() {
    let mut cluster = Cluster::of(3);
    cluster.await_settled();
    cluster.crash("alpha");
    let alpha = cluster.nodes.iter().find(|node| node.name == "alpha").unwrap();
    let file = alpha.state().join("state");
    let before = fs::read(&file).unwrap();

    // Without `--cluster`, the command only shows which state it would recover from.
    let unnamed = alpha.ask(&["recover", "--generation"]);
    unnamed.refused(1, &["nothing was changed", "--cluster shop"]);
    assert!(unnamed.stdout.contains("best"), "{}", unnamed.stdout);

    let misnamed = alpha.ask(&["recover", "--generation", "--cluster", "shed"]);
    misnamed.refused(1, &["nothing was changed", "the cluster is named `shop`, not `shed`"]);

    let alive = alpha.ask(&["recover", "--generation", "--cluster", "shop"]);
    let expected = ["nothing was changed", "bravo (it answers)", "charlie (it answers)"];
    alive.refused(1, &expected);

    // The state file of an unrelated cluster is rejected as input.
    let strangers = Cluster::founded(1);
    let stranger = strangers.nodes[0].state().join("state");
    let mixed = ["recover", "--generation", "--cluster", "shop", stranger.to_str().unwrap()];
    alpha.ask(&mixed).refused(1, &["leave out the files of other clusters"]);

    assert_eq!(fs::read(&file).unwrap(), before);
}

#[test]
fn a_backup_is_private_and_checksummed_and_never_replaces_a_state_file() {
    let mut cluster = Cluster::of(1);
    cluster.await_settled();
    let file = cluster.place().join("shop.backup");
    let path = file.to_str().unwrap();
    let node = cluster.node("alpha");

    // A backup works while the daemon is running, and may overwrite an earlier backup.
    node.ask(&["backup", path]).printed();
    node.ask(&["backup", path]).printed();
    assert_eq!(fs::metadata(&file).unwrap().permissions().mode() & 0o777, 0o600);
    let text = fs::read_to_string(&file).unwrap();
    assert!(text.starts_with("quorate-backup 1 "), "{text}");

    // `init` prints the id of the node's disk as `storage: "<id>"`. Extract that id, to check below
    // where the backup contains it.
    let entry = node.ask(&["init"]).printed();
    let storage = entry.split("storage: \"").nth(1).unwrap().split('"').next().unwrap();
    // The part of the backup before the key `body` describes the node's identity, and must not
    // contain the storage id. `body` itself is a copy of cluster.yaml, which does list that id.
    let identity = text.split("\"body\"").next().unwrap();
    assert!(!identity.contains(storage) && !text.contains("PRIVATE KEY"), "{identity}");

    // `backup` does not overwrite a file that is not a backup.
    node.end(rustix::process::Signal::TERM);
    for other in [node.home.join("node.yaml"), node.state().join("state")] {
        let before = fs::read(&other).unwrap();
        node.ask(&["backup", other.to_str().unwrap()]).refused(73, &["is not a backup"]);
        assert_eq!(fs::read(&other).unwrap(), before);
    }

    // `restore` neither replaces an existing state nor accepts a modified backup.
    node.ask(&["restore", path]).refused(73, &["this node has a state", "init --renew"]);

    let damaged = text.replacen("shop", "shed", 1);
    fs::write(&file, damaged).unwrap();
    node.ask(&["restore", path]).refused(65, &["shop.backup", "checksum"]);

    node.start();
    cluster.await_settled();
}

/// R63: charlie replaces its cluster by a forced recovery. charlie itself has never granted a lease
/// to a master, but the other voters may have, and that master may still be acting. So charlie must
/// wait for a full lease period before it becomes master.
#[test]
fn a_recovered_node_waits_for_a_full_lease_even_if_it_never_granted_one() {
    let mut cluster = Cluster::founded(3);
    let charlie = cluster.node("charlie");
    charlie.ask(&["recover", "--generation", "--cluster", "shop"]).printed();

    // `promise_high_water_ns` in the state file is how long the node waits after a start before it
    // votes. The wait lets any lease from before the start expire.
    let state = fs::read_to_string(charlie.state().join("state")).unwrap();
    let (_, after_key) = state.rsplit_once("\"promise_high_water_ns\":").unwrap();
    let wait_ns = after_key.split(|c: char| !c.is_ascii_digit()).next().unwrap();

    // The wait must be at least the cluster's failure timeout `dead_after`.
    assert!(wait_ns.parse::<u64>().unwrap() >= DEAD_AFTER_MS * 1_000_000, "quiet for {wait_ns} ns");
}

/// Two operators run `recover` on two machines at the same time, before either daemon is restarted.
/// R62
#[test]
fn after_two_simultaneous_recoveries_the_second_node_refuses_to_start() {
    let mut cluster = Cluster::founded(3);
    let recover = ["recover", "--generation", "--cluster", "shop"];
    ["alpha", "bravo"].iter().for_each(|name| drop(cluster.node(name).ask(&recover).printed()));

    cluster.start_without(&["bravo", "charlie"]);
    assert_eq!(cluster.await_settled().0, "alpha");
    let bravo = cluster.node("bravo");
    bravo.fail_to_start().refused(78, &["recovered twice", "alpha continues", "init --renew"]);
    bravo.fail_to_start().refused(78, &["recovered twice"]);

    // A later `recover` on a third node is refused before it changes anything.
    let late = cluster.node("charlie").ask(&recover);
    late.refused(1, &["nothing was changed", "has already been recovered: alpha"]);
}

/// Alpha is recovered by mistake while the other voters are only switched off. Alpha becomes master
/// in a very high term, and `fence-check` remembers that term. From then on, `fence-check` rejects
/// the original cluster's lower terms as stale.
#[test]
fn the_rightful_master_may_write_again_after_a_mistaken_recovery_is_undone() {
    let mut cluster = Cluster::founded(3);
    let file = cluster.place().join("token");
    // `fence-check` remembers the highest term in `file`, and exits with 1 for any lower term.
    let fence_check =
        |term: u64| run(&[], [QUORATE, "fence-check", file.to_str().unwrap(), &term.to_string()]);
    let master_term = |node: &Node| {
        let report = eventually("the node knows a master", || try_status(node)?.master);
        report.term
    };

    let alpha = cluster.node("alpha");
    alpha.ask(&["recover", "--generation", "--cluster", "shop"]).printed();
    alpha.start();
    let mistaken_term = master_term(alpha);
    assert_eq!(fence_check(mistaken_term).code, 0);
    cluster.stop("alpha");

    // When a test ends, the harness checks in the nodes' logs that terms never decreased. Here they
    // will: the original cluster is about to elect a master in a lower term than alpha's. So delete
    // alpha's log.
    fs::remove_file(cluster.node("alpha").acting_log()).unwrap();
    ["bravo", "charlie"].iter().for_each(|name| cluster.node(name).start());
    let term = master_term(cluster.node("bravo"));
    fence_check(term).refused(1, &["stale", &format!("`quorate set term={mistaken_term}`")]);

    // Let alpha join the original cluster again. alpha has seen the high term of its mistaken
    // recovery, and the original cluster must continue above that term.
    cluster.node("alpha").ask(&["init", "--renew"]).printed();
    cluster.node("bravo").ask(&["node", "remove", "alpha"]).printed();
    let token = cluster.node("bravo").ask(&["invite", "--name", "alpha"]).printed();
    cluster.node("alpha").ask(&["join", token.trim()]).printed();
    cluster.node("alpha").start();

    let next_term = eventually("the next master has a higher term", || {
        try_status(cluster.node("bravo"))?
            .master
            .map(|master| master.term)
            .filter(|term| *term > mistaken_term)
    });
    // `fence-check` accepts the new term, and from then on rejects the term of the mistaken
    // recovery.
    assert_eq!([next_term, mistaken_term].map(|term| fence_check(term).code), [0, 1]);
}

/// `--off` lets a script confirm that the listed voters are switched off. The confirmation does not
/// cover any other unreachable voter.
#[test]
fn the_off_flag_must_list_every_voter_that_does_not_answer() {
    let mut cluster = Cluster::founded(3);
    let alpha = cluster.node("alpha");
    let recover = ["recover", "--generation", "--cluster", "shop", "--off"];

    let refused = alpha.ask(&[&recover[..], &["bravo"]].concat());
    refused.refused(1, &["charlie did not answer either", "--off"]);

    alpha.ask(&[&recover[..], &["bravo,charlie"]].concat()).printed();
}
