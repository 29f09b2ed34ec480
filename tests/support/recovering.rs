//! Steps of a recovery, and the states that nodes reach after it.

use std::fs;

use rustix::process::Signal;

use super::cluster::Cluster;
use super::node::Node;
use super::polling::eventually;
use super::rejoining::told;

pub(crate) const RECOVER: [&str; 4] = ["recover", "--generation", "--cluster", "shop"];

pub(crate) fn leads(node: &Node) {
    eventually(&format!("{} leads", node.name), || {
        (node.ask(&["is-master"]).code == 0).then_some(())
    });
}

/// By an invitation of alpha.
pub(crate) fn joins(cluster: &mut Cluster, name: &str) {
    let token = cluster.node("alpha").ask(&["invite"]).printed();
    cluster.node(name).ask(&["join", token.trim()]).printed();
    cluster.node(name).start();
}

/// Waits until that node has withdrawn for a reason with these words, and blames no disk.
pub(crate) fn withdraws(node: &Node, words: &str) {
    eventually(&format!("{} withdraws", node.name), || {
        told(node)?.withdrawn.filter(|why| why.contains(words))
    });
    let status = node.ask(&["status"]).stdout;
    assert!(status.contains("inactive") && !status.contains("disk failed"), "{status}");
}

/// Of `size` nodes, the first three were a cluster. alpha has recovered it and leads.
pub(crate) fn recovered_on_alpha(size: usize) -> Cluster {
    // The logs of both would show what is the limit here: a moment with two masters.
    let mut cluster = Cluster::founded(size);
    cluster.node("alpha").ask(&RECOVER).printed();
    cluster.node("alpha").start();
    leads(cluster.node("alpha"));
    cluster
}

/// The old voters `back` start and elect a master, while the nodes `frozen` cannot answer.
pub(crate) fn come_back(cluster: &mut Cluster, back: &[&str], frozen: &[&str]) {
    frozen.iter().for_each(|name| cluster.node(name).signal(Signal::STOP));
    back.iter().for_each(|name| cluster.node(name).start());
    eventually("the old voters have a master", || told(cluster.node(back[0]))?.master);
}

/// Waits until the state file of that node has this key of its metadata.
pub(crate) fn stores(node: &Node, key: &str) {
    let (state, key) = (node.state().join("state"), format!("\"{key}\":"));
    eventually(&format!("{} stores {key}", node.name), || {
        fs::read_to_string(&state).unwrap().contains(&key).then_some(())
    });
}
