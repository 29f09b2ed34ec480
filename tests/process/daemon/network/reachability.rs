//! Nodes that others cannot reach: behind a closed port, at a new address, or not started yet.

use std::fs;

use crate::support::cluster::{Cluster, loopback_addresses, unused_address};
use crate::support::cluster_builder::ClusterBuilder;
use crate::support::node::Node;
use crate::support::polling::eventually;
use crate::support::rejoining::move_all;
use crate::support::rejoining::told;

/// F111: of four nodes three must agree; alpha is told of bravo, then of charlie.
#[test]
fn after_all_addresses_changed_one_node_is_told_and_the_same_cluster_goes_on() {
    let mut addresses = loopback_addresses(8);
    let elsewhere = addresses.split_off(4);
    let mut cluster = ClusterBuilder::at(&addresses).start();
    let (_, term) = cluster.settles();
    let before = told(cluster.node("alpha")).unwrap();
    move_all(&mut cluster, &elsewhere);
    eventually("alpha serves", || told(cluster.node("alpha")));
    let tell = |cluster: &mut Cluster, name: &str, at: usize, wait: &str| {
        let address = format!("address={}", elsewhere[at]);
        cluster.node("alpha").ask(&["node", "set", name, &address, "--wait", wait])
    };
    let outcome = tell(&mut cluster, "bravo", 1, "1s");
    let words = format!("alpha now looks for bravo at {}", elsewhere[1]);
    outcome.refused(75, &[&words, "still no master"]);
    let outcome = tell(&mut cluster, "charlie", 2, "60s");
    assert_eq!(outcome.code, 0, "{outcome:?}");
    // There is a master: of delta it is told as ever.
    assert_eq!(tell(&mut cluster, "delta", 3, "60s").code, 0);
    let (_, later) = cluster.settles();
    assert!(later > term);
    let after = told(cluster.node("delta")).unwrap();
    assert_eq!((after.cluster_id, after.generation), (before.cluster_id, before.generation));
    eventually("the document has every new address", || {
        let body = cluster.node("delta").ask(&["show"]).stdout;
        elsewhere.iter().all(|address| body.contains(address)).then_some(())
    });
}

/// F111: bravo is told of alpha at an address that cluster.yaml has for bravo itself.
#[test]
fn a_node_is_told_that_another_one_has_its_own_former_address() {
    let mut addresses = loopback_addresses(3);
    let mut cluster = ClusterBuilder::at(&addresses[..2]).start();
    let (_, term) = cluster.settles();
    addresses.remove(0);
    move_all(&mut cluster, &addresses);
    eventually("bravo serves", || told(cluster.node("bravo")));
    let address = format!("address={}", addresses[0]);
    let words = ["node", "set", "alpha", &address, "--wait"];
    let outcome = cluster.node("bravo").ask(&[&words[..], &["1ms"]].concat());
    let hint = format!("bravo now looks for alpha at {}", addresses[0]);
    outcome.refused(75, &[&hint, "cluster.yaml is unchanged"]);
    // Until then the edit would give two nodes one address, and is refused.
    eventually("bravo has announced its own new address", || {
        cluster.node("bravo").ask(&["show"]).stdout.contains(&addresses[1]).then_some(())
    });
    let outcome = cluster.node("bravo").ask(&[&words[..], &["60s"]].concat());
    assert_eq!(outcome.code, 0, "{outcome:?}");
    let (_, later) = cluster.settles();
    assert!(later > term);
    eventually("the document has both new addresses", || {
        let body = cluster.node("alpha").ask(&["show"]).stdout;
        addresses.iter().all(|address| body.contains(address)).then_some(())
    });
}

#[test]
fn a_removed_node_is_told_so_and_a_machine_in_its_place_how_it_gets_in() {
    let mut cluster = Cluster::of(3);
    let (master, _) = cluster.settles();
    let other = if master == "alpha" { "bravo" } else { "alpha" };
    let home = cluster.place().join("reinstalled");
    fs::create_dir(&home).unwrap();
    let reinstalled = Node::new(other, &unused_address(), &home, &[]);
    reinstalled.settle();
    let token = cluster.node(&master).ask(&["invite"]).printed();
    let advice = format!("quorate node remove {other}, there, then join again");
    reinstalled.ask(&["join", token.trim()]).refused(1, &[&advice]);
    cluster.node(&master).ask(&["node", "remove", other]).printed();
    let words = format!("{other} was removed from cluster");
    eventually("it knows that it was removed", || {
        told(cluster.node(other))
            .filter(|report| report.identity_problems.iter().any(|d| d.contains(&words)))
    });
    let doctor = cluster.node(other).ask(&["doctor", "--all"]).stdout;
    assert!(!doctor.contains("cloned"), "{doctor}");
    cluster.stop(other);
    cluster.node(other).ask(&["join", token.trim()]).refused(73, &[&words, "init --renew"]);
    reinstalled.ask(&["join", token.trim()]).printed();
}
