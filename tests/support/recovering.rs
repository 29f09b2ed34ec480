//! Helpers for tests of `quorate recover`, which forces a new cluster generation after a majority
//! of the voters has been lost.

use std::fs;

use rustix::process::Signal;

use super::cluster::Cluster;
use super::node::Node;
use super::polling::eventually;
use super::rejoining::try_status;

/// The arguments of `quorate recover` for the test cluster, whose name is `shop`.
pub(crate) const RECOVER: [&str; 4] = ["recover", "--generation", "--cluster", "shop"];

/// Waits until `node` is master.
pub(crate) fn await_mastership(node: &Node) {
    eventually(&format!("{} is master", node.name), || {
        (node.ask(&["is-master"]).code == 0).then_some(())
    });
}

/// Joins the node `name` to the cluster with an invitation from alpha, and starts its daemon.
pub(crate) fn joins(cluster: &mut Cluster, name: &str) {
    let token = cluster.node("alpha").ask(&["invite"]).printed();
    cluster.node(name).ask(&["join", token.trim()]).printed();
    cluster.node(name).start();
}

/// Waits until `node` has withdrawn, that is, has stopped taking part in elections. The reported
/// reason must contain `words`. Also asserts that `quorate status` calls the node inactive, and
/// reports no disk failure.
pub(crate) fn await_withdrawn(node: &Node, words: &str) {
    eventually(&format!("{} withdraws", node.name), || {
        try_status(node)?.withdrawn.filter(|why| why.contains(words))
    });
    let status = node.ask(&["status"]).stdout;
    assert!(status.contains("inactive") && !status.contains("disk failed"), "{status}");
}

/// Returns a cluster of `size` nodes in which alpha has run `quorate recover` and is master. The
/// other daemons have never been started.
pub(crate) fn recovered_on_alpha(size: usize) -> Cluster {
    // After a recovery, the old and the new cluster may each have a master for a short time. That
    // is a known limit, but `Cluster::start` would enable a check that reports it. So start alpha's
    // daemon directly.
    let mut cluster = Cluster::founded(size);
    cluster.node("alpha").ask(&RECOVER).printed();
    cluster.node("alpha").start();
    await_mastership(cluster.node("alpha"));
    cluster
}

/// Brings back the voters from before a `quorate recover`. First pauses the nodes in `frozen` with
/// SIGSTOP. Then starts the old voters in `back`, and waits until they have elected a master.
pub(crate) fn come_back(cluster: &mut Cluster, back: &[&str], frozen: &[&str]) {
    frozen.iter().for_each(|name| cluster.node(name).signal(Signal::STOP));
    back.iter().for_each(|name| cluster.node(name).start());
    eventually("the old voters have a master", || try_status(cluster.node(back[0]))?.master);
}

/// Waits until the state file of `node` contains the metadata key `key`.
pub(crate) fn stores(node: &Node, key: &str) {
    let state = node.state().join("state");
    let key = format!("\"{key}\":");
    eventually(&format!("{} stores {key}", node.name), || {
        fs::read_to_string(&state).unwrap().contains(&key).then_some(())
    });
}
