//! Helpers that bring a node back into a cluster, with the commands that the error messages and the
//! manual recommend.

use std::fs;

use quorate_protocol::durable::Durable;
use quorate_settings::cluster::parse_agreed;
use quorate_wire::control::StatusReport;
use quorate_wire::record;

use super::cluster::Cluster;
use super::node::Node;
use super::polling::eventually;

/// Returns the status report of `node`, or `None` if its daemon is not running.
pub(crate) fn try_status(node: &Node) -> Option<StatusReport> {
    serde_json::from_str(&node.ask(&["status", "--json"]).stdout).ok()
}

/// Returns the decoded state file of `node`, or `None` if it cannot be read, for example while it
/// is being replaced.
pub(crate) fn stored(node: &Node) -> Option<Durable> {
    let parse = |body: &str| parse_agreed(body, "state").map_err(|error| error.to_string());
    record::decode(&fs::read(node.state().join("state")).ok()?, &parse).ok()
}

/// Replaces the entry of the node `name` in cluster.yaml by `line`, or adds the entry if there is
/// none. The change is made with `quorate apply` on the running node `at`.
pub(crate) fn enter(cluster: &mut Cluster, at: &str, name: &str, line: &str) {
    let body = cluster.node(at).ask(&["show"]).printed();
    let kept_lines =
        body.lines().filter(|existing| !existing.contains(&format!("{{id: \"{name}\"")));
    let text: String = kept_lines.map(|existing| format!("{existing}\n")).collect();

    let file = cluster.place().join("next.yaml");
    // Insert the entry at the start of `nodes`. Appending it to the file would not work, because
    // other lists may follow `nodes`.
    let heading_and_entry = format!("\nnodes:\n{}\n", line.trim_end());
    fs::write(&file, text.replacen("\nnodes:\n", &heading_and_entry, 1)).unwrap();
    cluster.node(at).ask(&["apply", file.to_str().unwrap(), "--wait", "60s"]).printed();
}

/// Adds `role: observer` to `line`, which is an entry of `nodes` in cluster.yaml.
pub(crate) fn observing(line: &str) -> String {
    line.replace(", key:", ", role: observer, key:")
}

/// Brings the node `name` back into the cluster, as the output of `quorate init` or `quorate init
/// --renew` advises. `line` is the node's entry for cluster.yaml from that output. The changes to
/// cluster.yaml are applied on the running node `at`.
pub(crate) fn comes_back(cluster: &mut Cluster, at: &str, name: &str, line: &str) {
    eventually("the running node responds", || try_status(cluster.node(at)));

    // Add the node as an observer.
    enter(cluster, at, name, &observing(line));

    // Initialize the node from the committed cluster.yaml, and start its daemon.
    let body = cluster.node(at).ask(&["show"]).printed();
    let file = cluster.place().join("cluster.yaml");
    fs::write(&file, body).unwrap();
    let node = cluster.node(name);
    node.found(&file);
    node.start();
    await_following(node);

    // Promote the node to a voter.
    enter(cluster, at, name, line);
    eventually("the node can vote again", || {
        let report = try_status(cluster.node(at))?;
        let peer = report.peers.into_iter().find(|peer| peer.id == name)?;
        (peer.role.as_str() == "voter" && peer.vote_ready == Some(true)).then_some(())
    });
}

/// Waits until `node` follows a master.
pub(crate) fn await_following(node: &Node) {
    eventually(&format!("{} follows a master", node.name), || {
        let report = try_status(node)?;
        (report.role.as_str() == "follower" && report.master.is_some()).then_some(())
    });
}

/// Stops all daemons, and restarts them at `addresses`. cluster.yaml keeps the old addresses, so no
/// node knows where its peers are.
pub(crate) fn move_all(cluster: &mut Cluster, addresses: &[String]) {
    let names: Vec<String> = cluster.nodes.iter().map(|node| node.name.clone()).collect();
    names.iter().for_each(|name| cluster.stop(name));

    for (node, address) in cluster.nodes.iter_mut().zip(addresses) {
        node.address.clone_from(address);
        node.listen.clone_from(address);
        node.write_node_yaml();
        node.start();
    }
}
