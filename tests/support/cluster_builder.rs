//! Sets up the nodes of a cluster with the commands of the README.

use std::fs;
use std::path::PathBuf;

use super::cluster::{Cluster, loopback_addresses};
use super::load::await_room;
use super::node::Node;

const NAMES: [&str; 5] = ["alpha", "bravo", "charlie", "delta", "echo"];

/// Shorter than the default, longer than a busy test machine ever stands still.
const TIMING: &str = "{heartbeat: 200ms, dead_after: 2s, stop: 200ms}";

/// The choices for a new cluster. By default it has a short timing and no failback.
pub(crate) struct ClusterBuilder<'a> {
    addresses: Vec<String>,
    prefixes: Vec<Vec<String>>,
    timing: &'a str,
    failback: &'a str,
}

impl<'a> ClusterBuilder<'a> {
    /// That many nodes on the loopback network.
    pub(crate) fn of(count: usize) -> Self {
        Self::at(&loopback_addresses(count))
    }

    /// A node at each address.
    pub(crate) fn at(addresses: &[String]) -> Self {
        let prefixes = vec![Vec::new(); addresses.len()];
        Self { addresses: addresses.to_vec(), prefixes, timing: TIMING, failback: "never" }
    }

    /// For each node, the program that starts its commands, such as nsenter.
    pub(crate) fn prefixes(self, prefixes: &[Vec<String>]) -> Self {
        Self { prefixes: prefixes.to_vec(), ..self }
    }

    pub(crate) fn timing(self, timing: &'a str) -> Self {
        Self { timing, ..self }
    }

    pub(crate) fn failback(self, failback: &'a str) -> Self {
        Self { failback, ..self }
    }

    /// Founds the cluster and starts all daemons.
    pub(crate) fn start(self) -> Cluster {
        let mut cluster = self.found();
        cluster.start();
        cluster
    }

    /// Founds the cluster; nothing is started yet.
    pub(crate) fn found(self) -> Cluster {
        self.found_after(|_| {})
    }

    /// The same; `prepare` gets the nodes first, while their homes are empty.
    pub(crate) fn found_after(self, prepare: impl FnOnce(&mut [Node])) -> Cluster {
        let mut cluster = self.machines();
        prepare(&mut cluster.nodes);
        let file = self.write_cluster_yaml(&cluster);
        cluster.nodes.iter().for_each(|node| node.found(&file));
        cluster
    }

    /// Founds each node from its own copy of cluster.yaml, whose bytes its function returns.
    pub(crate) fn found_from_copies(self, copies: &[fn(&str) -> Vec<u8>]) -> Cluster {
        let cluster = self.machines();
        let text = fs::read_to_string(self.write_cluster_yaml(&cluster)).unwrap();
        for (node, copy) in cluster.nodes.iter().zip(copies) {
            let own = cluster.place().join(format!("{}.cluster.yaml", node.name));
            fs::write(&own, copy(&text)).expect("the folder has room");
            node.found(&own);
        }
        cluster
    }

    /// A machine at each address, with an empty home.
    pub(super) fn machines(&self) -> Cluster {
        await_room();
        let place = tempfile::tempdir().expect("a temporary directory can be made");
        let machines = self.addresses.iter().zip(&self.prefixes).zip(NAMES);
        let nodes = machines.map(|((address, prefix), name)| {
            let home = place.path().join(name);
            fs::create_dir(&home).expect("the place is new");
            Node::new(name, address, &home, prefix)
        });
        let nodes = nodes.collect();
        Cluster::new(place, nodes)
    }

    /// Puts cluster.yaml together as an operator would: the first node prints it whole, and each
    /// other node prints its line.
    fn write_cluster_yaml(&self, cluster: &Cluster) -> PathBuf {
        let Self { timing, failback, .. } = self;
        let (first, others) = cluster.nodes.split_first().expect("a cluster has a node");
        let choices = format!(
            "timing: {timing}\nelection: {{policy: lowest-id, failback: {failback}}}\nnodes:\n"
        );
        let mut text = first.identify(&["--cluster", "shop"]).replace("nodes:\n", &choices);
        others.iter().for_each(|node| text.push_str(&node.identify(&[])));
        let path = cluster.place().join("cluster.yaml");
        fs::write(&path, text).expect("the place can be written");
        path
    }
}
