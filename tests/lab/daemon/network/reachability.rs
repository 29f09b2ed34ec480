//! Nodes that others cannot reach: behind a closed port, or at an address that is not there yet.

use std::fs;

use crate::lab::support::network::Network;
use crate::support::cluster::Cluster;
use crate::support::cluster_builder::ClusterBuilder;
use crate::support::command::must;
use crate::support::node::Node;
use crate::support::polling::eventually;
use crate::support::rejoining::told;

/// What keeps the one newcomer from its vote, as that node sees it.
fn obstacle(node: &Node) -> Option<String> {
    told(node)?.newcomers.first()?.obstacle.clone()
}

/// A machine that joined, and whose daemon is not started yet.
fn joined(cluster: &mut Cluster, at: &str, name: &str, address: &str, prefix: &[String]) -> Node {
    let home = cluster.place().join(format!("{name}-home"));
    fs::create_dir(&home).unwrap();
    let node = Node::new(name, address, &home, prefix);
    node.settle();
    let token = cluster.node(at).ask(&["invite"]).printed();
    node.ask(&["join", token.trim()]).printed();
    node
}

/// F70: a firewall that lets in answers only.
#[test]
fn a_newcomer_gets_its_vote_once_it_or_each_voter_can_dial_the_other() {
    let Some(network) = Network::of(4) else { return };
    let (addresses, prefixes) = (network.addresses(), network.prefixes());
    let mut cluster = ClusterBuilder::at(&addresses[..3]).prefixes(&prefixes[..3]).start();
    cluster.hand_to("alpha");
    cluster.settles();
    [1, 3].into_iter().for_each(|machine| network.close(machine, 9901));
    let mut delta = joined(&mut cluster, "alpha", "delta", &addresses[3], &prefixes[3]);
    delta.start();
    let words = "bravo and delta cannot connect to each other";
    for node in [&*cluster.node("alpha"), &delta] {
        let seen =
            eventually("the pair is named", || obstacle(node).filter(|it| it.contains(words)));
        assert!(seen.contains(&addresses[1]) && seen.contains(&addresses[3]), "{seen}");
        let doctor =
            node.ask(&["doctor", "--all"]).stdout.split_whitespace().collect::<Vec<_>>().join(" ");
        assert!(doctor.contains("receives nothing from"), "{doctor}");
        let list = node.ask(&["node", "list"]).printed();
        assert!(list.contains("delta stays an observer: ") && list.contains("3 voters"), "{list}");
    }
    eventually("its log has the reason", || {
        delta.log().contains(&format!("this node stays an observer: {words}")).then_some(())
    });
    let lines = cluster.node("alpha").log().matches("delta is still an observer").count();
    assert!(lines < 12, "{lines} lines, one for each reason");
    must(&prefixes[1], "nft flush chain inet cut input");
    eventually("it votes, although its own port is still closed", || {
        told(cluster.node("alpha")).filter(|report| report.quorum.need == 3)
    });
}

#[test]
fn a_node_whose_address_comes_late_waits_for_it_and_takes_part_then() {
    let Some(network) = Network::of(2) else { return };
    let (mut addresses, prefixes) = (network.addresses(), network.prefixes());
    addresses[1] = "10.99.0.77:9901".to_owned();
    let mut cluster = ClusterBuilder::at(&addresses).prefixes(&prefixes).start();
    eventually("bravo says what it waits for", || {
        let log = cluster.node("bravo").log();
        log.contains("does not have the address 10.99.0.77:9901 yet").then_some(())
    });
    assert!(told(cluster.node("bravo")).is_some_and(|report| report.master.is_none()));
    must(&prefixes[1], "ip address add 10.99.0.77/24 dev wire");
    cluster.settles();
}

/// A machine that has no address of version 4 that leads to the others.
#[test]
fn a_host_that_reaches_the_others_by_ipv6_joins_and_is_called_back() {
    let Some(network) = Network::of(2) else { return };
    let prefixes = network.prefixes();
    for (index, prefix) in prefixes.iter().enumerate() {
        must(prefix, &format!("ip address add fd99::{}/64 dev wire nodad", index + 1));
    }
    let mut cluster =
        ClusterBuilder::at(&["[fd99::1]:9901".to_owned()]).prefixes(&prefixes[..1]).start();
    cluster.settles();
    let token = cluster.node("alpha").ask(&["invite"]).printed();
    let home = cluster.place().join("bravo-home");
    fs::create_dir(&home).unwrap();
    let mut bravo = Node::new("bravo", "[fd99::2]:9901", &home, &prefixes[1]);
    bravo.ask(&["join", token.trim(), "--name", "bravo"]).printed();
    let text = fs::read_to_string(home.join("node.yaml")).unwrap();
    assert!(text.contains("listen: \"[::]:9901\""), "{text}");
    bravo.start();
    eventually("it votes", || told(cluster.node("alpha")).filter(|report| report.quorum.need == 2));
}
