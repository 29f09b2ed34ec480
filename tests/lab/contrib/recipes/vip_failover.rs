//! The address of a cluster moves with its master: real daemons run `vip`, and another machine uses
//! the address.

use std::fs::{self, OpenOptions, Permissions};
use std::io::Write;
use std::os::unix::fs::PermissionsExt;

use super::{eventually, shipped};
use crate::lab::support::network::Network;
use crate::support::cluster::Cluster;
use crate::support::cluster_builder::ClusterBuilder;
use crate::support::command::{copy_program, must};
use crate::support::hooked_cluster;
use crate::support::skipping::skip;

const ADDRESS: &str = "10.99.0.100";
const NODES: usize = 3;

/// Three nodes, and one machine more.
struct AddressCluster {
    cluster: Cluster,
    network: Network,
}

impl AddressCluster {
    /// Whoever is master has the address, and the machine that uses it knows.
    fn new() -> Option<Self> {
        let network = Network::of(NODES + 1)?;
        if must(&network.prefixes()[0], "stat -c %u /") != "0\n" {
            skip("a daemon in a user's namespace may not trust what belongs to root");
            return None;
        }
        let (addresses, prefixes) = (&network.addresses()[..NODES], &network.prefixes()[..NODES]);
        let mut cluster =
            ClusterBuilder::at(addresses).prefixes(prefixes).timing(hooked_cluster::TIMING).found();
        // A checkout may belong to anybody; what a daemon of root runs may not.
        let hook = cluster.place().join("vip");
        copy_program(shipped("vip"), &hook);
        fs::set_permissions(&hook, Permissions::from_mode(0o755)).unwrap();
        let words = format!("[{}, {ADDRESS}, dev, wire, announce, \"2\"]", hook.display());
        for node in &cluster.nodes {
            let path = node.home.join("node.yaml");
            let mut file = OpenOptions::new().append(true).open(path).unwrap();
            let each = ["master", "check", "backup", "no_quorum"]
                .map(|role| format!("  {role}: {words}\n"));
            write!(file, "hooks:\n{}", each.concat()).unwrap();
        }
        cluster.start();
        Some(Self { cluster, network })
    }

    fn machine(&self, index: usize) -> Vec<String> {
        self.network.prefixes().swap_remove(index)
    }

    fn has_it(&self, index: usize) -> bool {
        !must(&self.machine(index), &format!("ip -o address show to {ADDRESS}")).is_empty()
    }

    /// Who has the address: never two. One that had it before another was seen with it, and has it
    /// still, had it at the same time.
    fn holder(&self) -> Option<usize> {
        let mut found = (0..NODES).filter(|index| self.has_it(*index));
        let (first, second) = (found.next()?, found.next());
        if let Some(second) = second {
            assert!(!self.has_it(first), "machines {first} and {second} have {ADDRESS}");
        }
        second.or(Some(first))
    }

    /// Waits until a machine other than `not` has the address, looking all the time.
    fn is_taken_up(&self, not: Option<usize>) -> usize {
        eventually("another machine has the address", || {
            self.holder().is_some_and(|holder| Some(holder) != not)
        });
        self.holder().expect("nothing fails now")
    }

    /// Waits until the machine that only uses the address has learned where it is.
    fn is_known_to_be_on(&self, index: usize) {
        let link = must(&self.machine(index), "ip -o link show dev wire");
        let words: Vec<_> = link.split_whitespace().collect();
        let at = words.iter().position(|word| *word == "link/ether").unwrap();
        eventually("the neighbour learns of it", || {
            let known = must(&self.machine(NODES), &format!("ip neigh show to {ADDRESS}"));
            known.contains(words[at + 1])
        });
    }

    fn is_used(&self) {
        must(&self.machine(NODES), &format!("ping -q -c 1 -W 60 {ADDRESS}"));
    }
}

/// The address moves when `breaks` does something to the node that has it, and moves alone.
fn moves_when(breaks: impl FnOnce(&mut AddressCluster, usize)) {
    let Some(mut scene) = AddressCluster::new() else { return };
    let (master, _) = scene.cluster.settles();
    let old = scene.is_taken_up(None);
    assert_eq!(scene.cluster.nodes[old].name, master, "nothing failed");
    scene.is_used();
    scene.is_known_to_be_on(old);
    breaks(&mut scene, old);
    let new = scene.is_taken_up(Some(old));
    scene.is_known_to_be_on(new);
    scene.is_used();
    let heir = scene.cluster.nodes[new].name.clone();
    scene.network.heal();
    scene.cluster.until("the heir acts", |view| {
        let report = view.get(&heir)?.as_ref()?;
        (report.role.as_str() == "master").then_some(())
    });
    assert_eq!(scene.holder(), Some(new));
}

/// F01
#[test]
fn an_address_leaves_a_node_whose_daemon_is_killed_before_another_takes_it() {
    moves_when(|scene, old| {
        let name = scene.cluster.nodes[old].name.clone();
        scene.cluster.crash(&name);
        eventually("its guard takes the address away", || scene.holder() != Some(old));
    });
}

/// F03
#[test]
fn an_address_leaves_an_isolated_node_before_another_takes_it() {
    moves_when(|scene, old| scene.network.isolate(old));
}

#[test]
fn an_address_that_somebody_deletes_is_back_at_once() {
    let Some(scene) = AddressCluster::new() else { return };
    let (master, term) = scene.cluster.settles();
    let holder = scene.is_taken_up(None);
    let node = &scene.cluster.nodes[holder];
    eventually("master has succeeded", || node.log().contains("hook master: ok"));
    must(&scene.machine(holder), &format!("ip address del {ADDRESS}/32 dev wire"));
    eventually("the address is back", || scene.has_it(holder));
    assert_eq!(scene.cluster.settles(), (master, term));
}

#[test]
fn an_address_with_a_lifetime_leaves_with_the_mastership_after_its_hook_was_changed() {
    let Some(scene) = AddressCluster::new() else { return };
    scene.cluster.settles();
    let old = scene.is_taken_up(None);
    let shown = must(&scene.machine(old), &format!("ip -o address show to {ADDRESS}"));
    assert!(shown.contains("dynamic"), "{shown}");
    let node = &scene.cluster.nodes[old];
    let path = node.home.join("node.yaml");
    fs::write(&path, fs::read_to_string(&path).unwrap().replace(ADDRESS, "10.99.0.101")).unwrap();
    node.signal(rustix::process::Signal::HUP);
    eventually("the daemon has reloaded", || node.log().contains("node.yaml reloaded"));
    scene.cluster.hand_to(&scene.cluster.nodes[(old + 1) % NODES].name);
    assert!(!scene.has_it(old));
}
