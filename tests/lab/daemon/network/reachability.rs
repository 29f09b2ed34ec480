//! Tests of nodes that their peers cannot reach, because a port is closed or because the machine
//! does not have its address yet.

use std::fs;

use crate::lab::support::network::Network;
use crate::support::cluster::Cluster;
use crate::support::cluster_builder::ClusterBuilder;
use crate::support::command::must;
use crate::support::node::Node;
use crate::support::polling::eventually;
use crate::support::rejoining::try_status;

/// Returns the reason why the joining node is not a voter yet, as `node` reports it.
fn obstacle(node: &Node) -> Option<String> {
    try_status(node)?.newcomers.first()?.obstacle.clone()
}

/// Creates the node `name`, and lets it join with an invitation from the node `at`. Returns the new
/// node without starting its daemon.
fn joined(cluster: &mut Cluster, at: &str, name: &str, address: &str, prefix: &[String]) -> Node {
    let home = cluster.place().join(format!("{name}-home"));
    fs::create_dir(&home).unwrap();
    let node = Node::new(name, address, &home, prefix);
    node.write_node_yaml();

    let token = cluster.node(at).ask(&["invite"]).printed();
    node.ask(&["join", token.trim()]).printed();
    node
}

/// F70: the firewalls of bravo and delta block incoming connections, but allow outgoing ones.
#[test]
fn a_joining_node_becomes_a_voter_once_it_has_a_connection_to_every_voter() {
    let Some(network) = Network::of(4) else { return };
    let addresses = network.addresses();
    let prefixes = network.prefixes();
    let mut cluster = ClusterBuilder::at(&addresses[..3]).prefixes(&prefixes[..3]).start();
    cluster.hand_to("alpha");
    cluster.await_settled();

    // Machine 1 is bravo, and machine 3 is delta. Neither can dial the other.
    for machine in [1, 3] {
        network.close(machine, 9901);
    }
    let mut delta = joined(&mut cluster, "alpha", "delta", &addresses[3], &prefixes[3]);
    delta.start();

    let reason = "bravo and delta cannot connect to each other";
    for node in [&*cluster.node("alpha"), &delta] {
        let seen = eventually("the status names both nodes", || {
            obstacle(node).filter(|it| it.contains(reason))
        });
        assert!(seen.contains(&addresses[1]) && seen.contains(&addresses[3]), "{seen}");
        // The output of `doctor` is wrapped, so join its lines.
        let doctor =
            node.ask(&["doctor", "--all"]).stdout.split_whitespace().collect::<Vec<_>>().join(" ");
        assert!(doctor.contains("receives nothing from"), "{doctor}");
        let list = node.ask(&["node", "list"]).printed();
        assert!(list.contains("delta stays an observer: ") && list.contains("3 voters"), "{list}");
    }

    eventually("delta logs why it stays an observer", || {
        delta.log().contains(&format!("this node stays an observer: {reason}")).then_some(())
    });
    let lines = cluster.node("alpha").log().matches("delta is still an observer").count();
    assert!(lines < 12, "{lines} log lines, but each reason should be logged once");

    // Open bravo's port, so that delta can dial bravo.
    must(&prefixes[1], "nft flush chain inet cut input");
    eventually("delta votes, although its own port is still closed", || {
        try_status(cluster.node("alpha")).filter(|report| report.quorum.need == 3)
    });
}

#[test]
fn a_node_waits_for_a_missing_address_and_joins_the_election_once_it_appears() {
    let Some(network) = Network::of(2) else { return };
    let mut addresses = network.addresses();
    let prefixes = network.prefixes();
    addresses[1] = "10.99.0.77:9901".to_owned();
    let mut cluster = ClusterBuilder::at(&addresses).prefixes(&prefixes).start();

    eventually("bravo logs that its address is missing", || {
        let log = cluster.node("bravo").log();
        log.contains("does not have the address 10.99.0.77:9901 yet").then_some(())
    });
    assert!(try_status(cluster.node("bravo")).is_some_and(|report| report.master.is_none()));

    must(&prefixes[1], "ip address add 10.99.0.77/24 dev wire");
    cluster.await_settled();
}

/// The new machine reaches the cluster only over IPv6. It must therefore listen on IPv6 too, so
/// that the members can connect to it.
#[test]
fn a_host_that_joins_over_ipv6_listens_on_ipv6_and_becomes_a_voter() {
    let Some(network) = Network::of(2) else { return };
    let prefixes = network.prefixes();
    for (index, prefix) in prefixes.iter().enumerate() {
        must(prefix, &format!("ip address add fd99::{}/64 dev wire nodad", index + 1));
    }
    let mut cluster =
        ClusterBuilder::at(&["[fd99::1]:9901".to_owned()]).prefixes(&prefixes[..1]).start();
    cluster.await_settled();

    let token = cluster.node("alpha").ask(&["invite"]).printed();
    let home = cluster.place().join("bravo-home");
    fs::create_dir(&home).unwrap();
    let mut bravo = Node::new("bravo", "[fd99::2]:9901", &home, &prefixes[1]);
    bravo.ask(&["join", token.trim(), "--name", "bravo"]).printed();
    let text = fs::read_to_string(home.join("node.yaml")).unwrap();
    assert!(text.contains("listen: \"[::]:9901\""), "{text}");

    bravo.start();
    eventually("bravo is a voter", || {
        try_status(cluster.node("alpha")).filter(|report| report.quorum.need == 2)
    });
}
