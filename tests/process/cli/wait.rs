//! Tests of `quorate wait`, which returns when a condition holds or its timeout expires.

use std::fs;
use std::fs::File;

use crate::support::cluster::Cluster;
use crate::support::polling::eventually;

/// Starts `quorate wait --for <goal>` on bravo in the background.
fn start_waiting(cluster: &mut Cluster, goal: &str) -> crate::support::command::Running {
    let log = File::create(cluster.place().join("waits")).unwrap();
    let args = ["wait", "--for", goal, "--timeout", "60s"];
    cluster.node("bravo").start_words(&args, log)
}

#[test]
fn wait_returns_when_the_revision_is_committed_or_the_node_becomes_reachable() {
    let mut cluster = Cluster::founded(3);
    cluster.start_without(&["charlie"]);
    cluster.await_settled();

    let mut revision = start_waiting(&mut cluster, "revision=2");
    let mut reachable = start_waiting(&mut cluster, "node=charlie");

    // None of the conditions holds yet, so each wait times out.
    let node = cluster.node("bravo");
    let short_timeout = ["--timeout", "100ms"];
    for goal in ["revision=2", "node=charlie", "master=charlie"] {
        // On a busy machine, the timeout may expire before the daemon has answered.
        let outcome = eventually("the timeout message includes bravo's last state", || {
            let outcome = node.ask(&[&["wait", "--for", goal], &short_timeout[..]].concat());
            outcome.refused(124, &["timed out"]);
            outcome.stderr.contains("bravo is ").then_some(outcome)
        });
        outcome.refused(124, &["timed out", "role of bravo", "revision 1; peers: alpha"]);
    }

    let body = node.ask(&["show"]).printed();
    let file = cluster.place().join("next.yaml");
    fs::write(&file, body.replace("failback: never", "failback: 9m")).unwrap();
    cluster.node("alpha").ask(&["apply", file.to_str().unwrap(), "--wait", "60s"]).printed();
    assert_eq!(revision.wait(), 0);

    cluster.node("charlie").start();
    assert_eq!(reachable.wait(), 0);
}

#[test]
fn wait_returns_when_the_given_node_becomes_master() {
    let mut cluster = Cluster::of(3);
    cluster.make_master("alpha");
    let mut master = start_waiting(&mut cluster, "master=charlie");
    // `role=master` waits until bravo itself is master.
    let mut role = start_waiting(&mut cluster, "role=master");

    cluster.node("alpha").ask(&["transfer", "charlie"]).printed();
    assert_eq!(master.wait(), 0);

    cluster.await_settled_on("charlie", &["alpha", "bravo"]);
    cluster.node("alpha").ask(&["transfer", "bravo"]).printed();
    assert_eq!(role.wait(), 0);
}
