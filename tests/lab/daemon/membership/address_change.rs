//! Tests of nodes that change their address. The other nodes recognize such a node by its key, and
//! the master updates its address in cluster.yaml.

use std::fs;

use crate::support::cluster::{Cluster, loopback_addresses};
use crate::support::cluster_builder::ClusterBuilder;
use crate::support::node::Node;
use crate::support::polling::eventually;
use crate::support::rejoining::move_all;

/// F111: three nodes form a cluster, and charlie moves to a new address while it is stopped.
#[test]
fn the_master_records_the_new_address_of_a_node_after_reaching_it_there() {
    let mut addresses = loopback_addresses(4);
    let elsewhere = addresses.pop().unwrap();
    let mut cluster = ClusterBuilder::at(&addresses).start();
    let term = cluster.make_master("alpha");

    cluster.stop("charlie");
    let charlie = cluster.node("charlie");
    let text = format!("id: charlie\nlisten: \"{elsewhere}\"\nadvertise: \"{elsewhere}\"\n");
    fs::write(charlie.home.join("node.yaml"), text).unwrap();
    charlie.start();

    let new_entry = format!("address: \"{elsewhere}\"");
    eventually("all have the new address", || {
        let has_new_entry = |node: &Node| node.ask(&["show"]).stdout.contains(&new_entry);
        cluster.nodes.iter().all(has_new_entry).then_some(())
    });
    assert_eq!(
        cluster.await_settled_on("alpha", &["bravo", "charlie"]),
        term,
        "the term should not change"
    );

    let documents = cluster.node("bravo").ask(&["history", "--documents", "--json"]).printed();
    assert!(documents.contains("quorate: alpha moved charlie"), "{documents}");
    let events = cluster.node("alpha").ask(&["events"]).printed();
    assert!(events.contains("node-moved"), "{events}");
}

/// F111: bravo and charlie restart with their addresses swapped.
#[test]
fn two_nodes_that_swap_addresses_are_updated_in_one_edit() {
    let mut addresses = loopback_addresses(3);
    let mut cluster = ClusterBuilder::at(&addresses).start();
    cluster.make_master("alpha");

    addresses.swap(1, 2);
    let moved = [("bravo", &addresses[1]), ("charlie", &addresses[2])];
    moved.iter().for_each(|(name, _)| cluster.stop(name));
    for (name, address) in moved {
        let text = format!("id: {name}\nlisten: \"{address}\"\nadvertise: \"{address}\"\n");
        fs::write(cluster.node(name).home.join("node.yaml"), text).unwrap();
        cluster.node(name).start();
    }

    await_addresses(&cluster, &moved);
    cluster.await_settled();
}

/// Waits until every node's cluster.yaml lists each node in `moved` with its new address.
fn await_addresses(cluster: &Cluster, moved: &[(&str, &String)]) {
    let has_addresses = |text: &str| {
        moved.iter().all(|(name, address)| {
            let mut lines = text.lines().filter(|line| line.contains(name));
            lines.any(|line| line.contains(address.as_str()))
        })
    };

    eventually("every node has the new addresses", || {
        cluster.nodes.iter().all(|node| has_addresses(&node.ask(&["show"]).stdout)).then_some(())
    });
}

/// F111: all three nodes restart with rotated addresses, so every address in cluster.yaml leads to
/// the wrong node. No operator supplies the new addresses.
#[test]
fn three_nodes_that_took_each_others_addresses_find_each_other_by_their_keys() {
    let mut addresses = loopback_addresses(3);
    let mut cluster = ClusterBuilder::at(&addresses).start();
    let (_, term) = cluster.await_settled();

    addresses.rotate_left(1);
    move_all(&mut cluster, &addresses);

    let (_, later) = cluster.await_settled();
    assert!(later > term);
    let names = ["alpha", "bravo", "charlie"];
    await_addresses(&cluster, &names.into_iter().zip(&addresses).collect::<Vec<_>>());
}
