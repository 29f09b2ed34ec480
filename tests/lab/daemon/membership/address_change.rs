//! A node that listens at a new address is found by its key, and the document is updated.

use std::fs;

use crate::support::cluster::{Cluster, loopback_addresses};
use crate::support::cluster_builder::ClusterBuilder;
use crate::support::polling::eventually;
use crate::support::rejoining::move_all;

/// F111: founded as three; charlie moves to the fourth address while it is down.
#[test]
fn a_node_that_moved_is_written_down_by_the_master_once_it_was_reached_there() {
    let mut addresses = loopback_addresses(4);
    let elsewhere = addresses.pop().unwrap();
    let mut cluster = ClusterBuilder::at(&addresses).start();
    let term = cluster.make_master("alpha");
    cluster.stop("charlie");
    let charlie = cluster.node("charlie");
    let text = format!("id: charlie\nlisten: \"{elsewhere}\"\nadvertise: \"{elsewhere}\"\n");
    fs::write(charlie.home.join("node.yaml"), text).unwrap();
    charlie.start();
    let moved = format!("address: \"{elsewhere}\"");
    eventually("all have the new address", || {
        let has = |name: &&str| {
            cluster
                .nodes
                .iter()
                .any(|node| node.name == **name && node.ask(&["show"]).stdout.contains(&moved))
        };
        ["alpha", "bravo", "charlie"].iter().all(has).then_some(())
    });
    assert_eq!(cluster.settles_on("alpha", &["bravo", "charlie"]), term, "nothing else moved");
    let documents = cluster.node("bravo").ask(&["history", "--documents", "--json"]).printed();
    assert!(documents.contains("quorate: alpha moved charlie"), "{documents}");
    let events = cluster.node("alpha").ask(&["events"]).printed();
    assert!(events.contains("node-moved"), "{events}");
}

/// F111: both were given their addresses anew, and each has the one that the other had.
#[test]
fn two_nodes_that_took_each_others_address_are_written_down_in_one_edit() {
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
    everybody_has(&cluster, &moved);
    cluster.settles();
}

/// Waits until each node has a cluster.yaml with these addresses.
fn everybody_has(cluster: &Cluster, moved: &[(&str, &String)]) {
    let is_told = |text: &str| {
        moved.iter().all(|(name, address)| {
            let mut lines = text.lines().filter(|line| line.contains(name));
            lines.any(|line| line.contains(address.as_str()))
        })
    };
    eventually("everybody has the new addresses", || {
        cluster.nodes.iter().all(|node| is_told(&node.ask(&["show"]).stdout)).then_some(())
    });
}

/// F111: at the address of each node another one answers, and nobody says where anybody is.
#[test]
fn three_nodes_that_took_each_others_addresses_find_each_other_by_their_keys() {
    let mut addresses = loopback_addresses(3);
    let mut cluster = ClusterBuilder::at(&addresses).start();
    let (_, term) = cluster.settles();
    addresses.rotate_left(1);
    move_all(&mut cluster, &addresses);
    let (_, later) = cluster.settles();
    assert!(later > term);
    let names = ["alpha", "bravo", "charlie"];
    everybody_has(&cluster, &names.into_iter().zip(&addresses).collect::<Vec<_>>());
}
