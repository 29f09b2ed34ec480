//! Tests of the uptime history in a backup.

use std::fs;

use serde_json::Value;

use crate::support::cluster::Cluster;
use crate::support::node::Node;
use crate::support::polling::eventually;
use crate::support::recovering::{RECOVER, await_mastership};
use crate::support::shop::Shop;

/// Returns the downtime of the only check, in milliseconds.
fn down_ms(node: &Node) -> u64 {
    let report: Value = serde_json::from_str(&node.ask(&["report", "--json"]).printed()).unwrap();
    report["checks"][0]["down_ms"].as_u64().unwrap_or(0)
}

#[test]
fn a_recovery_restores_the_uptime_that_the_daemon_had_not_yet_written() {
    let mut cluster = Cluster::of(1);
    cluster.await_settled();
    let node = cluster.node("alpha");
    let shop = Shop::with_webhook(node, |_| "checks:\n  - {name: dump, beat: 1h}\n".to_owned());
    node.ask(&["beat", "dump", "--fail", "disk full"]).printed();
    let before = eventually("downtime is counted", || Some(down_ms(node)).filter(|it| *it > 2000));
    node.ask(&["beat", "dump"]).printed();
    shop.await_alerts(&["down", "up"]);

    let file = node.home.join("shop.backup");
    let file = file.to_str().unwrap();
    node.ask(&["backup", file]).printed();
    cluster.stop("alpha");

    let node = cluster.node("alpha");
    fs::remove_dir_all(node.home.join("state/uptime")).unwrap();
    node.ask(&[&RECOVER[..], &[file]].concat()).printed();
    node.start();
    await_mastership(node);
    eventually("the downtime is reported", || (down_ms(node) >= before).then_some(()));
}
