//! Sets up the nodes of a cluster with the commands of the README.

use std::fs;
use std::path::PathBuf;

use super::cluster::{Cluster, loopback_addresses};
use super::cluster_timing::TIMING;
use super::load::{Weight, await_room};
use super::node::Node;

const NAMES: [&str; 5] = ["alpha", "bravo", "charlie", "delta", "echo"];

/// The options for a new test cluster. By default the cluster has a long lease and no failback.
pub(crate) struct ClusterBuilder<'a> {
    addresses: Vec<String>,
    /// The wrapper command of each node, in the order of `addresses`.
    prefixes: Vec<Vec<String>>,
    timing: &'a str,
    failback: &'a str,
}

impl<'a> ClusterBuilder<'a> {
    /// Prepares a cluster of `count` nodes on the loopback network.
    pub(crate) fn of(count: usize) -> Self {
        Self::at(&loopback_addresses(count))
    }

    /// Prepares a cluster with one node at each of `addresses`.
    pub(crate) fn at(addresses: &[String]) -> Self {
        let prefixes = vec![Vec::new(); addresses.len()];
        Self { addresses: addresses.to_vec(), prefixes, timing: &TIMING, failback: "never" }
    }

    /// Sets a wrapper command for each node, such as `nsenter`, through which all of the node's
    /// commands run.
    pub(crate) fn prefixes(self, prefixes: &[Vec<String>]) -> Self {
        Self { prefixes: prefixes.to_vec(), ..self }
    }

    /// Sets the value of `timing` in cluster.yaml, for a test whose subject is the timing.
    pub(crate) fn timing(self, timing: &'a str) -> Self {
        Self { timing, ..self }
    }

    /// Sets the value of `election.failback` in cluster.yaml.
    pub(crate) fn failback(self, failback: &'a str) -> Self {
        Self { failback, ..self }
    }

    /// Initializes the cluster and starts all daemons.
    pub(crate) fn start(self) -> Cluster {
        let mut cluster = self.found();
        cluster.start();
        cluster
    }

    /// Initializes the cluster with `quorate init`, without starting the daemons.
    pub(crate) fn found(self) -> Cluster {
        self.found_after(|_| {})
    }

    /// Initializes the cluster without starting the daemons. `prepare` can modify the nodes first,
    /// while their home directories are still empty.
    pub(crate) fn found_after(self, prepare: impl FnOnce(&mut [Node])) -> Cluster {
        let mut cluster = self.machines();
        prepare(&mut cluster.nodes);
        let file = self.write_cluster_yaml(&cluster);
        cluster.nodes.iter().for_each(|node| node.found(&file));
        cluster
    }

    /// Initializes each node from its own copy of cluster.yaml. `copies` has one function per node,
    /// which turns the original text into the bytes of that node's copy.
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

    /// Creates a node with an empty home directory for each address. First waits until the machine
    /// has room for another cluster.
    pub(super) fn machines(&self) -> Cluster {
        await_room(Weight::CLUSTER);
        let place = tempfile::tempdir().expect("a temporary directory can be made");

        let mut nodes = Vec::new();
        for ((address, prefix), name) in self.addresses.iter().zip(&self.prefixes).zip(NAMES) {
            let home = place.path().join(name);
            fs::create_dir(&home).expect("the directory is new");
            nodes.push(Node::new(name, address, &home, prefix));
        }
        Cluster::new(place, nodes)
    }

    /// Assembles cluster.yaml as an operator would, and returns its path. `quorate init` prints a
    /// complete file on the first node, and one more entry for `nodes` on each other node.
    fn write_cluster_yaml(&self, cluster: &Cluster) -> PathBuf {
        let Self { timing, failback, .. } = self;
        let (first, others) = cluster.nodes.split_first().expect("a cluster has a node");
        let settings = format!(
            "timing: {timing}\nelection: {{policy: lowest-id, failback: {failback}}}\nnodes:\n"
        );

        // Insert the settings before `nodes`. That list must stay at the end of the file, because
        // the entries of the other nodes are appended below.
        let mut text = first.identify(&["--cluster", "shop"]).replace("nodes:\n", &settings);
        others.iter().for_each(|node| text.push_str(&node.identify(&[])));

        let path = cluster.place().join("cluster.yaml");
        fs::write(&path, text).expect("the directory can be written");
        path
    }
}
