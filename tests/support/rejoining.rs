//! The way back into a cluster, by the commands that the messages and the manual name.

use std::fs;

use quorate_config::settings::cluster::parse_agreed;
use quorate_config::wire::control::StatusReport;
use quorate_config::wire::record;
use quorate_protocol::durable::Durable;

use super::cluster::Cluster;
use super::node::Node;
use super::polling::eventually;

/// What that node says of itself, if it is up.
pub(crate) fn told(node: &Node) -> Option<StatusReport> {
    serde_json::from_str(&node.ask(&["status", "--json"]).stdout).ok()
}

/// What is in that node's state file, unless it is being replaced.
pub(crate) fn stored(node: &Node) -> Option<Durable> {
    let parse = |body: &str| parse_agreed(body, "state").map_err(|error| error.to_string());
    record::decode(&fs::read(node.state().join("state")).ok()?, &parse).ok()
}

/// Makes `line` the node's line, at a node that runs.
pub(crate) fn enter(cluster: &mut Cluster, at: &str, name: &str, line: &str) {
    let body = cluster.node(at).ask(&["show"]).printed();
    let others = body.lines().filter(|known| !known.contains(&format!("{{id: \"{name}\"")));
    let text: String = others.map(|known| format!("{known}\n")).collect();
    let file = cluster.place().join("next.yaml");
    // Other lists may follow that of the nodes.
    let first = format!("\nnodes:\n{}\n", line.trim_end());
    fs::write(&file, text.replacen("\nnodes:\n", &first, 1)).unwrap();
    cluster.node(at).ask(&["apply", file.to_str().unwrap(), "--wait", "60s"]).printed();
}

/// The line with the role of an observer in it.
pub(crate) fn observing(line: &str) -> String {
    line.replace(", key:", ", role: observer, key:")
}

/// What `quorate init` and its `--renew` say has to be done, from the printed line on: observer,
/// the committed document, the daemon, voter.
pub(crate) fn comes_back(cluster: &mut Cluster, at: &str, name: &str, line: &str) {
    eventually("it may be asked", || told(cluster.node(at)));
    enter(cluster, at, name, &observing(line));
    let body = cluster.node(at).ask(&["show"]).printed();
    let file = cluster.place().join("cluster.yaml");
    fs::write(&file, body).unwrap();
    let node = cluster.node(name);
    node.found(&file);
    node.start();
    follows(node);
    enter(cluster, at, name, line);
    eventually("it is counted again", || {
        let report = told(cluster.node(at))?;
        let peer = report.peers.into_iter().find(|peer| peer.id == name)?;
        (peer.role.as_str() == "voter" && peer.vote_ready == Some(true)).then_some(())
    });
}

/// Waits until that node follows some master.
pub(crate) fn follows(node: &Node) {
    eventually(&format!("{} follows a master", node.name), || {
        let report = told(node)?;
        (report.role.as_str() == "follower" && report.master.is_some()).then_some(())
    });
}

/// Stops all, and starts them at other addresses, which nobody knows.
pub(crate) fn move_all(cluster: &mut Cluster, addresses: &[String]) {
    let names: Vec<String> = cluster.nodes.iter().map(|node| node.name.clone()).collect();
    names.iter().for_each(|name| cluster.stop(name));
    for (node, address) in cluster.nodes.iter_mut().zip(addresses) {
        (node.address, node.listen) = (address.clone(), address.clone());
        node.settle();
        node.start();
    }
}
