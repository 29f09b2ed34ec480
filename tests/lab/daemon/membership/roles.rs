//! Tests of nodes that join, leave or change their role (voter, witness or observer) while the
//! cluster runs.

use std::fs;
use std::path::PathBuf;

use quorate_wire::control::StatusReport;
use serde_json::Value;

use crate::support::cluster::{Cluster, loopback_addresses, report};
use crate::support::cluster_builder::ClusterBuilder;
use crate::support::command::Outcome;
use crate::support::node::Node;
use crate::support::polling::eventually;

/// Passes the committed cluster.yaml through `change`, and applies the result on the node `at`.
fn apply(cluster: &mut Cluster, at: &str, change: impl Fn(&str) -> String) -> Outcome {
    let body = cluster.node(at).ask(&["show"]).printed();
    let file: PathBuf = cluster.place().join("next.yaml");
    fs::write(&file, change(&body)).unwrap();
    cluster.node(at).ask(&["apply", file.to_str().unwrap(), "--force", "--wait", "60s"])
}

/// Returns a function that edits the text of cluster.yaml to give the node `name` the role `role`.
fn becomes(name: &'static str, role: &'static str) -> impl Fn(&str) -> String {
    move |body| {
        let edit_line = |line: &str| {
            if !line.contains(&format!("{{id: \"{name}\"")) {
                return format!("{line}\n");
            }

            // Remove the node's current role, if it has one, and insert the new role before its
            // key.
            let mut entry = line.to_owned();
            for old_role in ["voter", "witness", "observer"] {
                entry = entry.replace(&format!("role: {old_role}, "), "");
            }
            format!("{}\n", entry.replace("key:", &format!("role: {role}, key:")))
        };
        body.lines().map(edit_line).collect()
    }
}

/// Returns a function that removes the node `name` from the text of cluster.yaml.
fn without(name: &'static str) -> impl Fn(&str) -> String {
    move |body| {
        let stays = |line: &&str| !line.contains(&format!("{{id: \"{name}\""));
        body.lines().filter(stays).map(|line| format!("{line}\n")).collect()
    }
}

/// R50, F78
#[test]
fn a_witness_votes_but_never_leads_and_the_cluster_survives_the_loss_of_any_one_node() {
    let mut cluster = Cluster::of(3);
    cluster.make_master("alpha");
    apply(&mut cluster, "bravo", becomes("charlie", "witness")).printed();
    cluster.node("charlie").ask(&["transfer", "charlie"]).refused(1, &["is a witness or observer"]);

    for (dead, master, follower) in [
        ("alpha", "bravo", "charlie"),
        ("charlie", "bravo", "alpha"),
        ("bravo", "alpha", "charlie"),
    ] {
        cluster.crash(dead);
        cluster.await_settled_on(master, &[follower]);
        cluster.node(dead).start();
        cluster.await_settled_on(master, &[follower, dead]);
    }

    // The witness does not become master even when both full voters are down.
    cluster.crash("alpha");
    cluster.crash("bravo");
    cluster.until("charlie has no quorum and no master", |view| {
        let charlie = report(view, "charlie")?;
        (!charlie.quorum.ok && charlie.master.is_none()).then_some(())
    });

    cluster.node("alpha").start();
    cluster.await_settled_on("alpha", &["charlie"]);
}

/// Returns the node's own status report, or `None` if its daemon does not respond.
fn status(node: &Node) -> Option<StatusReport> {
    let outcome = node.ask(&["status", "--json"]);
    serde_json::from_str(&outcome.stdout).ok()
}

/// Waits until `node` reports that it is a follower of `master`.
fn await_following(node: &Node, master: &str) {
    eventually(&format!("{} follows {master}", node.name), || {
        let report = status(node)?;
        let known_master = report.master.as_ref()?;
        (known_master.id == master && report.role.as_str() == "follower").then_some(())
    });
}

/// R49, H10
#[test]
fn a_node_joins_as_an_observer_becomes_a_voter_and_can_leave_again() {
    let mut addresses = loopback_addresses(4);
    let address = addresses.pop().unwrap();
    let mut cluster = ClusterBuilder::at(&addresses).start();
    cluster.make_master("alpha");

    // Create the node delta, and add its entry to cluster.yaml as an observer.
    let home = cluster.place().join("delta");
    fs::create_dir(&home).unwrap();
    let mut delta = Node::new("delta", &address, &home, &[]);
    let entry = delta.identify(&[]);
    let add_observer = |body: &str| becomes("delta", "observer")(&format!("{body}{entry}"));
    apply(&mut cluster, "bravo", add_observer).printed();

    let body = cluster.node("charlie").ask(&["show"]).printed();
    let file = cluster.place().join("cluster.yaml");
    fs::write(&file, body).unwrap();
    delta.found(&file);
    delta.start();
    await_following(&delta, "alpha");
    assert_eq!(status(&delta).unwrap().quorum.need, 2, "an observer does not count");

    // The observer may request its own promotion to voter. It needs the latest cluster.yaml first.
    eventually("delta has the newest document", || {
        let report: Value = serde_json::from_str(&delta.ask(&["show", "--json"]).stdout).ok()?;
        (report["revision"] == 2).then_some(())
    });
    cluster.nodes.push(delta);
    apply(&mut cluster, "delta", becomes("delta", "voter")).printed();
    eventually("the quorum is three of four voters", || {
        (status(cluster.node("alpha")).unwrap().quorum.need == 3).then_some(())
    });

    // With bravo down, three of the four voters remain. That is a majority, so alpha stays master.
    cluster.crash("bravo");
    await_following(cluster.node("delta"), "alpha");
    cluster.node("bravo").start();
    await_following(cluster.node("bravo"), "alpha");

    // Remove bravo, which leaves three voters. Then stop charlie: the two other voters are still a
    // quorum.
    cluster.stop("bravo");
    apply(&mut cluster, "delta", without("bravo")).printed();
    cluster.stop("charlie");
    await_following(cluster.node("delta"), "alpha");
    let report = status(cluster.node("alpha")).unwrap();
    assert_eq!((report.role.as_str(), report.quorum.need, report.quorum.ok), ("master", 2, true));

    // An edit that removes two voters is applied in two steps.
    let without_both = |body: &str| without("charlie")(&without("delta")(body));
    let done = apply(&mut cluster, "alpha", without_both);
    for expected in ["step 1 of 2: charlie is removed", "step 2 of 2: delta is removed"] {
        assert!(done.stderr.contains(expected), "{}", done.stderr);
    }
    done.printed();
    eventually("alpha alone is a quorum", || {
        (status(cluster.node("alpha")).unwrap().quorum.need == 1).then_some(())
    });
}
