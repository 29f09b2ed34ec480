//! Tests with nodes that their peers cannot reach, because a port is closed, the address has
//! changed, or the node has not started yet.

use std::fs;

use crate::support::cluster::{Cluster, loopback_addresses, unused_address};
use crate::support::cluster_builder::ClusterBuilder;
use crate::support::node::Node;
use crate::support::polling::eventually;
use crate::support::rejoining::move_all;
use crate::support::rejoining::try_status;

/// F111: all four nodes move to new addresses, and a majority needs three of them. The operator
/// gives alpha the new address of bravo, and then that of charlie.
#[test]
fn a_cluster_recovers_from_a_change_of_all_addresses_by_commands_on_one_node() {
    let mut addresses = loopback_addresses(8);
    let new_addresses = addresses.split_off(4);
    let mut cluster = ClusterBuilder::at(&addresses).start();
    let (_, term) = cluster.await_settled();
    let before = try_status(cluster.node("alpha")).unwrap();

    move_all(&mut cluster, &new_addresses);
    eventually("alpha's daemon answers", || try_status(cluster.node("alpha")));

    let set_address = |cluster: &mut Cluster, name: &str, index: usize, wait: &str| {
        let address = format!("address={}", new_addresses[index]);
        cluster.node("alpha").ask(&["node", "set", name, &address, "--wait", wait])
    };

    // alpha can reach bravo after this command, but two of four nodes are not a majority. The
    // command therefore exits with 75 (try again).
    let outcome = set_address(&mut cluster, "bravo", 1, "1s");
    let hint = format!("alpha now looks for bravo at {}", new_addresses[1]);
    outcome.refused(75, &[&hint, "still no master"]);

    // Once alpha also knows charlie's new address, three of the four nodes are connected, which is
    // a majority.
    let outcome = set_address(&mut cluster, "charlie", 2, "60s");
    assert_eq!(outcome.code, 0, "{outcome:?}");
    // Now that there is a master, delta's address is changed by an ordinary edit.
    assert_eq!(set_address(&mut cluster, "delta", 3, "60s").code, 0);

    let (_, new_term) = cluster.await_settled();
    assert!(new_term > term);

    // The cluster keeps its id and generation, so no forced recovery has taken place.
    let after = try_status(cluster.node("delta")).unwrap();
    assert_eq!((after.cluster_id, after.generation), (before.cluster_id, before.generation));
    eventually("cluster.yaml has every new address", || {
        let body = cluster.node("delta").ask(&["show"]).stdout;
        new_addresses.iter().all(|address| body.contains(address)).then_some(())
    });
}

/// F111: alpha moves to the address that cluster.yaml still lists for bravo. On bravo, the operator
/// then runs the command that sets alpha's new address.
#[test]
fn a_node_accepts_its_own_former_address_as_the_new_address_of_a_peer() {
    let mut addresses = loopback_addresses(3);
    let mut cluster = ClusterBuilder::at(&addresses[..2]).start();
    let (_, term) = cluster.await_settled();

    // Each node moves up by one address: alpha takes bravo's, and bravo takes the unused third.
    addresses.remove(0);
    move_all(&mut cluster, &addresses);
    eventually("bravo's daemon answers", || try_status(cluster.node("bravo")));

    // There is no master yet, so the command exits with 75 (try again).
    let address = format!("address={}", addresses[0]);
    let args = ["node", "set", "alpha", &address, "--wait"];
    let outcome = cluster.node("bravo").ask(&[&args[..], &["1ms"]].concat());
    let hint = format!("bravo now looks for alpha at {}", addresses[0]);
    outcome.refused(75, &[&hint, "cluster.yaml is unchanged"]);

    // alpha has moved to bravo's former address. As long as cluster.yaml lists bravo there, it
    // cannot list alpha there too. So wait until bravo's entry has been updated.
    eventually("bravo has announced its own new address", || {
        cluster.node("bravo").ask(&["show"]).stdout.contains(&addresses[1]).then_some(())
    });
    let outcome = cluster.node("bravo").ask(&[&args[..], &["60s"]].concat());
    assert_eq!(outcome.code, 0, "{outcome:?}");

    let (_, new_term) = cluster.await_settled();
    assert!(new_term > term);
    eventually("cluster.yaml has both new addresses", || {
        let body = cluster.node("alpha").ask(&["show"]).stdout;
        addresses.iter().all(|address| body.contains(address)).then_some(())
    });
}

#[test]
fn a_removed_node_and_its_replacement_both_get_advice_on_how_to_proceed() {
    let mut cluster = Cluster::of(3);
    let (master, _) = cluster.await_settled();
    let removed = if master == "alpha" { "bravo" } else { "alpha" };

    // A reinstalled machine cannot join while the cluster still lists its name.
    let home = cluster.place().join("reinstalled");
    fs::create_dir(&home).unwrap();
    let reinstalled = Node::new(removed, &unused_address(), &home, &[]);
    reinstalled.write_node_yaml();
    let token = cluster.node(&master).ask(&["invite"]).printed();
    let advice = format!("quorate node remove {removed}, there, then join again");
    reinstalled.ask(&["join", token.trim()]).refused(1, &[&advice]);

    // The removed node must report its removal, and must not claim that it has been cloned.
    cluster.node(&master).ask(&["node", "remove", removed]).printed();
    let removal = format!("{removed} was removed from cluster");
    eventually("the node reports its own removal", || {
        try_status(cluster.node(removed)).filter(|report| {
            report.identity_problems.iter().any(|problem| problem.contains(&removal))
        })
    });
    let doctor = cluster.node(removed).ask(&["doctor", "--all"]).stdout;
    assert!(!doctor.contains("cloned"), "{doctor}");

    // The removed node cannot join, because it still has its old state (exit code 73). The
    // reinstalled machine has no state and can join.
    cluster.stop(removed);
    cluster.node(removed).ask(&["join", token.trim()]).refused(73, &[&removal, "init --renew"]);
    reinstalled.ask(&["join", token.trim()]).printed();
}
