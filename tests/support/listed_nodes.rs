//! Nodes that found their cluster from a list of peers and a secret.

use super::cluster::Cluster;
use super::node::Node;
use super::polling::eventually;

pub(crate) const SECRET: &str = "00112233445566778899aabbccddeeff";

/// Creates `count` nodes that have no files, and only the variables for their name, the list and
/// the secret. A variable that is pushed onto a node's `prefix` overrides these.
pub(crate) fn listed(count: usize) -> Cluster {
    let mut cluster = Cluster::unfounded(count);
    let peers = list_of(&cluster.nodes);
    for node in &mut cluster.nodes {
        wipe(node);
        node.prefix = vec![
            "env".to_owned(),
            format!("QUORATE_NAME={}", node.name),
            format!("QUORATE_PEERS={peers}"),
            format!("QUORATE_SECRET={SECRET}"),
        ];
    }
    cluster
}

pub(crate) fn list_of(nodes: &[Node]) -> String {
    let entries: Vec<_> = nodes.iter().map(|it| format!("{}={}", it.name, it.address)).collect();
    entries.join(",")
}

/// Deletes all files of a stopped node.
pub(crate) fn wipe(node: &Node) {
    std::fs::remove_dir_all(&node.home).unwrap();
    std::fs::create_dir(&node.home).unwrap();
}

/// Waits until every node expects a failover to work. Asserts that all nodes are in one cluster,
/// and that no invitation is left.
pub(crate) fn await_one_cluster(cluster: &Cluster) {
    let mut ids = Vec::new();
    for node in &cluster.nodes {
        node.ask(&["wait", "--for", "failover", "--timeout", "90s"]).printed();
        eventually("no invitation is left", || {
            node.ask(&["invite", "--list"]).printed().is_empty().then_some(())
        });
        let status: serde_json::Value =
            serde_json::from_str(&node.ask(&["status", "--json"]).printed()).unwrap();
        ids.push(status["cluster_id"].as_str().unwrap().to_owned());
    }
    assert!(ids.iter().all(|id| *id == ids[0]), "{ids:?}");
}
