//! Tests that a cluster's virtual address follows its master. Real daemons run the `vip` hook, and
//! a separate client machine uses the address.

use std::fs::{self, OpenOptions, Permissions};
use std::io::Write;
use std::os::unix::fs::PermissionsExt;

use super::{eventually, shipped};
use crate::lab::support::network::Network;
use crate::support::cluster::Cluster;
use crate::support::cluster_builder::ClusterBuilder;
use crate::support::command::{copy_program, must};
use crate::support::skipping::skip;

const ADDRESS: &str = "10.99.0.100";
const NODES: usize = 3;

/// Three nodes that run the `vip` hook, and a fourth machine that is their client.
struct AddressCluster {
    cluster: Cluster,
    network: Network,
}

impl AddressCluster {
    /// Starts the nodes with `vip` as their role hook. Returns `None` if the test has to be
    /// skipped.
    fn new() -> Option<Self> {
        let network = Network::of(NODES + 1)?;
        // Skip the test inside a user namespace. There, the root directory does not appear to
        // belong to root (uid 0), so the daemon would not trust the hook's path.
        if must(&network.prefixes()[0], "stat -c %u /") != "0\n" {
            skip("a daemon in a user's namespace may not trust what belongs to root");
            return None;
        }

        let addresses = &network.addresses()[..NODES];
        let prefixes = &network.prefixes()[..NODES];
        let mut cluster = ClusterBuilder::at(addresses).prefixes(prefixes).found();

        // Copy the hook out of the checkout. Any user may own the checkout, but a daemon that runs
        // as root rejects hooks that belong to other users.
        let hook = cluster.place().join("vip");
        copy_program(shipped("vip"), &hook);
        fs::set_permissions(&hook, Permissions::from_mode(0o755)).unwrap();

        let command = format!("[{}, {ADDRESS}, dev, wire, announce, \"2\"]", hook.display());
        for node in &cluster.nodes {
            let path = node.home.join("node.yaml");
            let mut file = OpenOptions::new().append(true).open(path).unwrap();
            let hook_lines = ["master", "check", "backup", "no_quorum"]
                .map(|role| format!("  {role}: {command}\n"));
            write!(file, "hooks:\n{}", hook_lines.concat()).unwrap();
        }

        cluster.start();
        Some(Self { cluster, network })
    }

    /// Returns the command prefix that runs a program on machine `index`.
    fn machine(&self, index: usize) -> Vec<String> {
        self.network.prefixes().swap_remove(index)
    }

    fn has_address(&self, index: usize) -> bool {
        !must(&self.machine(index), &format!("ip -o address show to {ADDRESS}")).is_empty()
    }

    /// Returns the machine that has the address, and asserts that no two machines have it at once.
    ///
    /// The machines are queried one after another, so an address that has just moved can be seen on
    /// two of them. In that case the first machine is queried again, and the assertion fails only
    /// if it still has the address.
    fn holder(&self) -> Option<usize> {
        let mut holders = (0..NODES).filter(|index| self.has_address(*index));
        let first = holders.next()?;
        let Some(second) = holders.next() else { return Some(first) };
        assert!(!self.has_address(first), "machines {first} and {second} have {ADDRESS}");
        Some(second)
    }

    /// Waits until a machine other than `except` has the address, and returns its index. Every poll
    /// also checks that no two machines have the address.
    fn await_holder(&self, except: Option<usize>) -> usize {
        eventually("another machine has the address", || {
            self.holder().is_some_and(|holder| Some(holder) != except)
        });
        self.holder().expect("the new holder keeps the address")
    }

    /// Waits until the client's neighbour table maps the address to machine `index`.
    fn await_announcement(&self, index: usize) {
        let link = must(&self.machine(index), "ip -o link show dev wire");
        let fields: Vec<_> = link.split_whitespace().collect();
        let label_index = fields.iter().position(|word| *word == "link/ether").unwrap();
        let mac_address = fields[label_index + 1];

        eventually("the client maps the address to its holder", || {
            let neighbours = must(&self.machine(NODES), &format!("ip neigh show to {ADDRESS}"));
            neighbours.contains(mac_address)
        });
    }

    fn ping_from_client(&self) {
        must(&self.machine(NODES), &format!("ping -q -c 1 -W 60 {ADDRESS}"));
    }
}

/// Applies `fault` to the node that has the address. Asserts that the address moves to the new
/// master, and that two machines never have it at once.
fn assert_address_moves_after(fault: impl FnOnce(&mut AddressCluster, usize)) {
    let Some(mut scene) = AddressCluster::new() else { return };
    let (master, _) = scene.cluster.await_settled();
    let old = scene.await_holder(None);
    assert_eq!(scene.cluster.nodes[old].name, master, "the master should have the address");
    scene.ping_from_client();
    scene.await_announcement(old);

    fault(&mut scene, old);
    let new = scene.await_holder(Some(old));
    scene.await_announcement(new);
    scene.ping_from_client();

    let successor = scene.cluster.nodes[new].name.clone();
    scene.network.heal();
    scene.cluster.until("the successor is master", |view| {
        let report = view.get(&successor)?.as_ref()?;
        (report.role.as_str() == "master").then_some(())
    });
    assert_eq!(scene.holder(), Some(new));
}

/// F01
#[test]
fn an_address_leaves_a_node_whose_daemon_is_killed_before_another_takes_it() {
    assert_address_moves_after(|scene, old| {
        let name = scene.cluster.nodes[old].name.clone();
        scene.cluster.crash(&name);
        eventually("the hook supervisor removes the address", || scene.holder() != Some(old));
    });
}

/// F03
#[test]
fn an_address_leaves_an_isolated_node_before_another_takes_it() {
    assert_address_moves_after(|scene, old| scene.network.isolate(old));
}

#[test]
fn a_deleted_address_is_restored_without_a_change_of_master() {
    let Some(scene) = AddressCluster::new() else { return };
    let (master, term) = scene.cluster.await_settled();
    let holder = scene.await_holder(None);
    let node = &scene.cluster.nodes[holder];
    eventually("the master hook has succeeded", || node.log().contains("hook master: ok"));

    must(&scene.machine(holder), &format!("ip address del {ADDRESS}/32 dev wire"));
    eventually("the address is back", || scene.has_address(holder));
    assert_eq!(scene.cluster.await_settled(), (master, term));
}

#[test]
fn a_handover_removes_the_old_leased_address_after_the_hook_was_reconfigured() {
    let Some(scene) = AddressCluster::new() else { return };
    scene.cluster.await_settled();
    let old = scene.await_holder(None);
    let shown = must(&scene.machine(old), &format!("ip -o address show to {ADDRESS}"));
    // `ip` shows an address with a limited lifetime as `dynamic`.
    assert!(shown.contains("dynamic"), "{shown}");

    // Configure the hook with another address, and reload the daemon.
    let node = &scene.cluster.nodes[old];
    let path = node.home.join("node.yaml");
    fs::write(&path, fs::read_to_string(&path).unwrap().replace(ADDRESS, "10.99.0.101")).unwrap();
    node.signal(rustix::process::Signal::HUP);
    eventually("the daemon has reloaded", || node.log().contains("node.yaml reloaded"));

    scene.cluster.hand_to(&scene.cluster.nodes[(old + 1) % NODES].name);
    assert!(!scene.has_address(old));
}
