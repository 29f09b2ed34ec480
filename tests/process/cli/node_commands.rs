//! Tests of the commands that add and remove nodes, and of temporary settings that expire, such as
//! standby and maintenance.
//!
//! The commands show their steps, and must leave the rest of cluster.yaml unchanged.

use std::fs;

use serde_json::Value;

use crate::support::cluster::{Cluster, acting, loopback_addresses, report};
use crate::support::cluster_builder::ClusterBuilder;
use crate::support::cluster_timing::DEAD_AFTER_MS;
use crate::support::command::Outcome;
use crate::support::load::side_by_side;
use crate::support::node::Node;
use crate::support::polling::eventually;

/// Starts three nodes with alpha as master, and adds comments to cluster.yaml. Also creates the
/// identity of a fourth node, delta, which is not a member yet.
///
/// Returns the cluster, delta, and the entry for cluster.yaml that delta's `init` printed.
fn with_comments_and_new_node() -> (Cluster, Node, String) {
    let mut addresses = loopback_addresses(4);
    let address = addresses.pop().unwrap();
    let mut cluster = ClusterBuilder::at(&addresses).start();
    cluster.make_master("alpha");

    let body = shown(&mut cluster, "alpha");
    let body = body.replace("nodes:\n", "nodes:   # the cellar, from left to right\n");
    let body = body.replace("  - {id: \"charlie\"", "  # borrowed\n  - {id: \"charlie\"");
    let file = cluster.place().join("remarked.yaml");
    fs::write(&file, body).unwrap();
    cluster.node("alpha").ask(&["apply", file.to_str().unwrap()]).printed();

    let home = cluster.place().join("delta");
    fs::create_dir(&home).unwrap();
    let delta = Node::new("delta", &address, &home, &[]);
    let line = delta.identify(&[]);
    (cluster, delta, line)
}

/// Returns cluster.yaml as `node` shows it.
fn shown(cluster: &mut Cluster, node: &str) -> String {
    cluster.node(node).ask(&["show"]).printed()
}

/// Converts the node entry that `init` printed into the `key=value` arguments of `node add`.
pub(crate) fn words_of(line: &str) -> Vec<String> {
    let value = |key: &str| {
        let (_, rest) = line.split_once(&format!("{key}: \"")).unwrap();
        format!("{key}={}", rest.split('"').next().unwrap())
    };
    vec![value("address"), value("key"), value("storage")]
}

/// Runs `node add delta` on bravo, with the node entry `line` and the additional arguments `more`.
fn add(cluster: &mut Cluster, line: &str, more: &[&str]) -> Outcome {
    let words = words_of(line);
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    cluster.node("bravo").ask(&[&["node", "add", "delta"], words.as_slice(), more].concat())
}

/// Initializes `node` with the current cluster.yaml, starts it, and waits until it follows a
/// master.
fn start_new_node(cluster: &mut Cluster, mut node: Node) {
    let file = cluster.place().join("joins.yaml");
    fs::write(&file, shown(cluster, "bravo")).unwrap();
    node.found(&file);
    node.start();

    eventually("the new node follows", || {
        let status: Value = serde_json::from_str(&node.ask(&["status", "--json"]).stdout).ok()?;
        (status["master"]["id"].is_string()).then_some(())
    });
    cluster.nodes.push(node);
}

/// Returns the ID and role of each member, as `node list` prints them on `node`.
fn listed(cluster: &mut Cluster, node: &str) -> Vec<(String, String)> {
    let list = cluster.node(node).ask(&["node", "list", "--json"]).printed();
    let list: Value = serde_json::from_str(&list).unwrap();
    let text = |value: &Value| value.as_str().unwrap().to_owned();
    let nodes = list["nodes"].as_array().unwrap();
    nodes.iter().map(|node| (text(&node["id"]), text(&node["role"]))).collect()
}

/// Converts pairs of ID and role into the form that `listed` returns.
fn roles(roles: &[(&str, &str)]) -> Vec<(String, String)> {
    roles.iter().map(|(id, role)| ((*id).to_owned(), (*role).to_owned())).collect()
}

#[test]
fn adding_promoting_and_removing_nodes_keeps_all_comments_in_cluster_yaml() {
    let (mut cluster, delta, line) = with_comments_and_new_node();
    let before = shown(&mut cluster, "bravo");

    let dry = add(&mut cluster, &line, &["--dry-run"]);
    assert!(dry.printed().contains("+  - {id: \"delta\""));
    add(&mut cluster, &line, &[]).printed();
    let twice = add(&mut cluster, &line, &[]);
    assert!(twice.stderr.contains("nothing to change"), "{}", twice.stderr);
    twice.printed();

    start_new_node(&mut cluster, delta);
    let promoted = cluster.node("charlie").ask(&["node", "promote", "delta", "--wait", "60s"]);
    let quorum_summary = "3 voters, quorum 2, tolerates 1 failure -> 4 voters, quorum 3";
    assert!(promoted.stderr.contains(quorum_summary), "{}", promoted.stderr);
    promoted.printed();

    let removed = cluster.node("delta").ask(&["node", "remove", "bravo", "--wait", "60s"]);
    assert!(removed.stderr.contains("-> 3 voters, quorum 2"), "{}", removed.stderr);
    removed.printed();
    eventually("charlie lists the new members", || {
        let all = [("alpha", "voter"), ("charlie", "voter"), ("delta", "voter")];
        (listed(&mut cluster, "charlie") == roles(&all)).then_some(())
    });

    // Apart from the lines of bravo and delta, cluster.yaml is unchanged.
    let after = shown(&mut cluster, "charlie");
    let kept: Vec<&str> = before.lines().filter(|line| !line.contains("\"bravo\"")).collect();
    let others = after.lines().filter(|line| !line.contains("\"delta\""));
    assert_eq!(others.collect::<Vec<_>>(), kept, "unrelated lines have changed");

    let unknown_node = cluster.node("delta").ask(&["node", "demote", "bravo"]);
    unknown_node.refused(1, &["nothing was changed", "no node `bravo`"]);
}

#[test]
fn apply_replaces_one_voter_with_another_in_steps_and_prints_the_steps() {
    let (mut cluster, delta, line) = with_comments_and_new_node();
    // Add delta as an observer first, so that it can be initialized and follow the master.
    add(&mut cluster, &line, &[]).printed();
    start_new_node(&mut cluster, delta);

    // The wanted cluster.yaml has delta as a voter, and lacks charlie.
    let wanted = shown(&mut cluster, "bravo").replace("role: observer, ", "");
    let is_not_charlie = |line: &&str| !line.contains("{id: \"charlie\"");
    let wanted: String =
        wanted.lines().filter(is_not_charlie).map(|line| format!("{line}\n")).collect();
    let file = cluster.place().join("swapped.yaml");
    fs::write(&file, &wanted).unwrap();
    let file = file.to_str().unwrap();

    let steps = ["step 1 of 2: delta becomes a voter", "step 2 of 2: charlie is removed"];
    let dry = cluster.node("bravo").ask(&["apply", file, "--dry-run"]);
    let done = cluster.node("bravo").ask(&["apply", file, "--force", "--wait", "60s"]);
    for step in steps {
        assert!(dry.stderr.contains(step), "{}", dry.stderr);
        assert!(done.stderr.contains(step), "{}", done.stderr);
    }
    done.printed();
    eventually("bravo has the wanted text", || {
        (shown(&mut cluster, "bravo") == wanted).then_some(())
    });

    // If a step is not accepted, `apply` stops and the earlier steps stay committed. To test this,
    // add a node `echo` that is not running. It can join as an observer (step 1), but cannot become
    // a voter (step 2).
    let before = shown(&mut cluster, "bravo");
    let with_echo = cluster.place().join("none.yaml");
    let key_hash = "e".repeat(64);
    let storage = "e".repeat(32);
    let echo = format!(
        "  - {{id: \"echo\", address: \"10.0.0.9:9901\", key: \"SHA256:{key_hash}\", \
         storage: \"{storage}\"}}\n"
    );
    fs::write(&with_echo, format!("{before}{echo}")).unwrap();

    let refused =
        cluster.node("bravo").ask(&["apply", with_echo.to_str().unwrap(), "--wait", "1s"]);
    let first_step = "step 1 of 2: echo joins as an observer";
    let second_step = "step 2 of 2 (echo becomes a voter)";
    refused.refused(75, &[first_step, second_step, "was not accepted", "committed: 1 of 2"]);
    assert!(shown(&mut cluster, "alpha").contains("id: \"echo\""));
    let echo = ("echo".to_owned(), "observer".to_owned());
    assert!(listed(&mut cluster, "alpha").contains(&echo));
}

/// F71, F74
#[test]
fn an_unsafe_removal_is_rejected_and_with_transfer_the_master_hands_over_first() {
    let mut cluster = Cluster::of(3);
    cluster.make_master("alpha");

    // The master cannot be removed or demoted without `--transfer`.
    let refused = cluster.node("bravo").ask(&["node", "remove", "alpha"]);
    refused.refused(1, &["alpha", "--transfer"]);

    let done = cluster.node("charlie").ask(&["node", "demote", "alpha", "--transfer"]);
    for step in ["step 1 of 2: mastership moves to bravo", "step 2 of 2: alpha becomes an observer"]
    {
        assert!(done.stderr.contains(step), "{}", done.stderr);
    }
    done.printed();
    cluster.await_settled_on("bravo", &["alpha", "charlie"]);

    let quorum_summary = "2 voters, quorum 2, tolerates no failure";
    let again = cluster.node("bravo").ask(&["node", "promote", "alpha", "--wait", "60s"]);
    assert!(again.stderr.contains(quorum_summary), "{}", again.stderr);
    again.printed();

    // While charlie is down, removing alpha would lose the quorum. Even `--force` is rejected.
    cluster.crash("charlie");
    cluster.until("bravo reports charlie as unreachable", |view| {
        let bravo = report(view, "bravo")?;
        bravo.peers.iter().find(|peer| peer.id == "charlie" && !peer.heard).map(drop)
    });

    // Exit code 107 means that the operation needs `--force`.
    let refused = cluster.node("bravo").ask(&["node", "remove", "alpha"]);
    refused.refused(107, &["nothing was changed", "only 1", "quorum would be 2", "--force"]);
    let forced = cluster.node("bravo").ask(&["node", "remove", "alpha", "--force", "--json"]);
    forced.refused(1, &["nothing was changed", "only 1"]);
    let answer: Value = serde_json::from_str(&forced.stdout).unwrap();
    assert_eq!([&answer["outcome"], &answer["reason"]], ["rejected", "rejected-no-majority"]);

    // Removing the node that is down is safe.
    cluster.node("alpha").ask(&["node", "remove", "charlie"]).printed();
    let refused = cluster.node("alpha").ask(&["node", "set", "bravo", "role=king"]);
    refused.refused(65, &["unknown value `king`"]);
}

#[test]
fn standby_moves_mastership_shows_its_author_and_expires() {
    let mut cluster = Cluster::of(3);
    cluster.make_master("alpha");
    let before = shown(&mut cluster, "bravo");

    // The standby must outlast the two leases for which a new master keeps its role.
    let span = format!("{}ms", 3 * DEAD_AFTER_MS);
    cluster.node("charlie").ask(&["standby", "alpha", "--for", &span]).printed();
    let status = cluster.node("charlie").ask(&["status", "--json"]).printed();
    let entry = serde_json::from_str::<Value>(&status).unwrap()["overrides"][0].take();
    assert_eq!([&entry["what"], &entry["node"]], ["standby", "alpha"]);
    assert!(entry["by"].as_str().unwrap().ends_with("@charlie"), "{entry}");

    let next = cluster.until("another node is master", |view| {
        ["bravo", "charlie"].into_iter().find(|name| acting(view, name).is_some())
    });

    eventually("the standby is removed from cluster.yaml", || {
        (shown(&mut cluster, "charlie") == before).then_some(())
    });
    let events = cluster.node(next).ask(&["events"]).printed();
    assert!(events.contains("override-over") && events.contains("removed as"), "{events}");
    let documents = cluster.node(next).ask(&["history", "--documents", "--json"]).printed();
    assert!(documents.contains("ended standby of alpha"), "{documents}");

    // The standby has already expired, so `quorate online` changes nothing.
    let online = cluster.node("bravo").ask(&["online", "alpha", "--json"]).printed();
    assert!(online.contains("\"unchanged\""), "{online}");
}

#[test]
fn maintenance_blocks_failover_and_is_shown_until_it_is_turned_off() {
    let mut cluster = Cluster::of(3);
    cluster.make_master("alpha");
    let before = shown(&mut cluster, "bravo");

    cluster.node("bravo").ask(&["maintenance", "on", "--for", "1h"]).printed();
    cluster.until("bravo and charlie report the maintenance", |view| {
        let both = ["bravo", "charlie"].map(|name| report(view, name));
        both.iter()
            .all(|status| status.is_some_and(|status| status.overrides.len() == 1))
            .then_some(())
    });

    // During maintenance, no node replaces the crashed master.
    cluster.crash("alpha");
    let entry = cluster.until("both nodes report maintenance and no master", |view| {
        let both = ["bravo", "charlie"].map(|name| report(view, name));
        let [Some(bravo), Some(charlie)] = both else { return None };
        let has_no_master = bravo.master.is_none() && charlie.master.is_none();
        let entry = bravo.overrides.first()?.clone();
        (has_no_master && charlie.overrides.len() == 1).then_some(entry)
    });
    assert_eq!((entry.what.as_str(), entry.node), ("maintenance", None));
    assert!(entry.by.unwrap().ends_with("@bravo") && entry.since.is_some());
    assert!(entry.until.is_some());

    let status = cluster.node("charlie").ask(&["status"]).printed();
    let has_line = |label: &str, word: &str| {
        status.lines().any(|line| line.trim_start().starts_with(label) && line.contains(word))
    };
    assert!(has_line("override", "maintenance") && status.contains("@bravo"), "{status}");
    assert!(has_line("failover   blocked", "(maintenance)"), "{status}");

    cluster.node("alpha").start();
    cluster.await_settled_on("alpha", &["bravo", "charlie"]);
    cluster.node("charlie").ask(&["maintenance", "off", "--wait", "60s"]).printed();
    eventually("the maintenance is removed from cluster.yaml", || {
        (shown(&mut cluster, "bravo") == before).then_some(())
    });
}

/// The master is lost during maintenance. If cluster.yaml has checks, the cluster then elects a
/// *caretaker*, a node that runs the checks but no services. Without checks, no node is elected.
/// The maintenance must expire on time in both cases.
#[test]
fn maintenance_expires_after_the_loss_of_the_master_with_and_without_a_caretaker() {
    side_by_side(["", "checks: [{name: job, beat: 1h}]\n"], |checks| {
        let mut cluster = Cluster::of(3);
        cluster.make_master("alpha");
        let before = shown(&mut cluster, "alpha") + checks;
        let file = cluster.nodes[0].home.join("next");
        fs::write(&file, &before).unwrap();
        cluster.node("alpha").ask(&["apply", file.to_str().unwrap()]).printed();

        let span = format!("{}ms", 2 * DEAD_AFTER_MS);
        cluster.node("bravo").ask(&["maintenance", "on", "--for", &span]).printed();
        cluster.crash("alpha");

        cluster.until("bravo or charlie acts", |view| {
            acting(view, "bravo").or_else(|| acting(view, "charlie")).map(drop)
        });
        eventually("the maintenance is removed from cluster.yaml", || {
            (shown(&mut cluster, "bravo") == before).then_some(())
        });
    });
}

#[test]
fn maintenance_is_proposed_again_if_the_master_is_lost_before_it_answers() {
    let mut cluster = Cluster::of(3);
    cluster.make_master("alpha");

    // Stop the master with SIGSTOP. bravo sends it the edit and gets no answer, so it must propose
    // the edit again to the next master.
    cluster.node("alpha").signal(rustix::process::Signal::STOP);
    let answer = cluster.node("bravo").ask(&["maintenance", "on", "--stop", "--wait", "60s"]);
    assert!(answer.code == 0 && answer.stderr.contains("everything has stopped"), "{answer:?}");
    cluster.crash("alpha");
}
