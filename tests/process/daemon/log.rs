//! Tests that the log has no warning about what is expected, and one about every lasting fault.

use rustix::process::Signal;

use crate::support::cluster::{Cluster, report};
use crate::support::listed_nodes::{await_one_cluster, listed};
use crate::support::master_poller::ask;
use crate::support::node::Node;
use crate::support::polling::eventually;
use crate::support::services::ServiceCluster;

/// How long the daemon tolerates a transient condition once it is running, with a margin.
const SETTLED_MS: u64 = 8_000;
const SERVICE: &str = "run: {command: [/bin/sleep, '1000']}\n";

#[test]
fn a_founding_from_a_list_logs_a_few_lines_and_no_warning() {
    let mut cluster = listed(3);
    cluster.nodes.iter_mut().rev().for_each(Node::start);
    await_one_cluster(&cluster);
    let uptime_ms = || ask(&cluster.nodes[0].socket()).map(|status| status.uptime_ms);
    let founded_ms = eventually("the founder responds", uptime_ms);
    eventually("a delayed warning would be due", || {
        uptime_ms().filter(|now_ms| *now_ms > founded_ms + SETTLED_MS)
    });

    assert_no_warning(&cluster);
    for log in cluster.nodes.iter().map(Node::log) {
        assert!(log.lines().count() <= 12, "{log}");
    }
}

#[test]
fn orderly_stops_and_returns_log_no_warning() {
    let mut scene = ServiceCluster::new();
    let master = scene.start(SERVICE);
    let cluster = &mut scene.cluster;
    let name = |offset: usize| cluster.nodes[(master + offset) % 3].name.clone();
    let [master, follower, third] = [0, 1, 2].map(name);

    for (stopped, signal) in [(&master, Signal::TERM), (&follower, Signal::INT)] {
        cluster.await_settled();
        assert_eq!(cluster.node(stopped).end(signal), 0);
        cluster.until("the stopped node is unreachable", |view| {
            let peers = &report(view, &third)?.peers;
            peers.iter().any(|peer| peer.id == *stopped && !peer.heard).then_some(())
        });
        cluster.node(stopped).start();
    }

    cluster.await_settled();
    assert_no_warning(cluster);
}

#[test]
fn every_node_logs_an_edit_once_and_without_its_secret() {
    let cluster = Cluster::of(2);
    cluster.await_settled();

    let add = ["contact", "add", "ops", "webhook=http://127.0.0.1:1/s3cret", "paused=true"];
    cluster.nodes[1].ask(&add).printed();
    cluster.nodes[0].ask(&["maintenance", "on"]).printed();

    for node in &cluster.nodes {
        let log = eventually("the second edit is logged", || {
            Some(node.log()).filter(|log| log.contains("@alpha: added maintenance"))
        });
        assert_eq!(log.matches("@bravo: added contacts.ops").count(), 1, "{log}");
        assert!(!log.contains("s3cret"), "{log}");
    }
}

#[test]
fn a_killed_peer_and_the_loss_of_quorum_are_warnings() {
    let mut cluster = Cluster::of(2);
    cluster.await_settled();

    cluster.crash("bravo");

    for text in ["cannot reach bravo", "bravo stopped responding", "no quorum"] {
        await_warning(cluster.node("alpha"), text);
    }
}

#[test]
fn a_lasting_loss_of_quorum_is_a_warning_even_after_an_orderly_stop() {
    let mut cluster = Cluster::of(2);
    cluster.await_settled();

    cluster.stop("bravo");

    await_warning(cluster.node("alpha"), "no quorum");
}

#[test]
fn a_peer_a_quorum_and_a_service_runner_that_never_come_up_are_warnings() {
    let mut cluster = Cluster::founded(2);
    let alpha = cluster.node("alpha");
    let services = alpha.home.join("services");
    std::fs::create_dir(&services).unwrap();
    std::fs::write(services.join("web.yaml"), SERVICE).unwrap();
    alpha.prefix = ["env", "QUORATE_SERVICE_RUNNER=init"].map(str::to_owned).into();

    alpha.start();

    for text in ["cannot reach bravo", "no quorum", "the service runner is not running"] {
        await_warning(alpha, text);
    }
}

#[test]
fn a_listed_node_that_is_missing_or_has_another_secret_is_a_warning() {
    let mut cluster = listed(2);

    cluster.node("alpha").start();
    await_warning(cluster.node("alpha"), "is unreachable");

    cluster.node("bravo").prefix.push("QUORATE_SECRET=a secret of another cluster".to_owned());
    cluster.node("bravo").start();
    await_warning(cluster.node("alpha"), "has another secret");
}

#[test]
fn a_key_that_stays_unknown_is_a_warning_on_both_sides() {
    let mut cluster = Cluster::founded(1);
    cluster.add_unfounded("bravo");
    let entry = cluster.node("bravo").identify(&[]);

    // bravo belongs to a cluster with another id, whose cluster.yaml also lists alpha.
    let file = cluster.place().join("cluster.yaml");
    let text = std::fs::read_to_string(&file).unwrap();
    let id = text.lines().find(|line| line.starts_with("id: ")).unwrap();
    let other_id = format!("id: \"{}\"", "ab".repeat(16));
    std::fs::write(&file, text.replace(id, &other_id) + &entry).unwrap();
    cluster.node("bravo").found(&file);
    cluster.nodes.iter_mut().for_each(Node::start);

    await_warning(cluster.node("alpha"), "unknown key");
    await_warning(cluster.node("bravo"), "it does not trust this node's key");
}

fn assert_no_warning(cluster: &Cluster) {
    for log in cluster.nodes.iter().map(Node::log) {
        assert!(!log.contains(" WARN "), "{log}");
    }
}

fn await_warning(node: &Node, text: &str) {
    eventually(&format!("{} warns: {text}", node.name), || {
        let is_warning = |line: &str| line.contains(" WARN ") && line.contains(text);
        node.log().lines().any(is_warning).then_some(())
    });
}
