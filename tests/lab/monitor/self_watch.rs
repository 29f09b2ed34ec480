//! Tests that real daemons send alerts about the cluster itself: a lost voter, a lost quorum, and a
//! check that no node can probe.

use std::fs;

use quorate_monitor::daemon::stored_record::decode_record;
use serde_json::Value;

use crate::support::cluster::Cluster;
use crate::support::cluster_timing::DEAD_AFTER_MS;
use crate::support::polling::eventually;
use crate::support::rejoining::stored;
use crate::support::shop::Shop;

/// Starts a cluster of `count` nodes, and adds a default contact and `lines` to cluster.yaml. This
/// enables self-monitoring, which sends alerts about the cluster itself. Waits until every node has
/// recorded that on disk.
fn watched(count: usize, lines: &str) -> (Cluster, Shop) {
    let cluster = Cluster::of(count);
    cluster.await_settled();
    let shop = Shop::with_webhook(&cluster.nodes[0], |_| lines.to_owned());
    for node in &cluster.nodes {
        eventually("the node has stored that self-monitoring is active", || {
            let record = decode_record(stored(node)?.committed.attached()).unwrap();
            record.watch.is_active.then_some(())
        });
    }
    (cluster, shop)
}

/// Returns the string `field` of a webhook message, which is a pair of its id and its JSON body.
fn text<'a>(message: &'a (String, Value), field: &str) -> &'a str {
    let (_id, body) = message;
    body[field].as_str().unwrap()
}

#[test]
fn a_crashed_master_is_reported_without_any_check_and_a_stopped_voter_is_not() {
    let (mut cluster, shop) = watched(5, "watch: {nodes: 1s, reboot: 1h}\n");
    let (master, _) = cluster.await_settled();
    let mut others = cluster.nodes.iter().map(|it| it.name.clone()).filter(|it| *it != master);
    // The operator's commands are sent to `asked`, which keeps running.
    let stopped = others.next().unwrap();
    let asked = others.next().unwrap();

    cluster.stop(&stopped);
    cluster.crash(&master);
    let down = shop.await_alerts(&["down"]).remove(0);
    assert_eq!(text(&down, "check"), format!("node {master}"));
    assert!(text(&down, "reason").contains("one more failure"), "{down:?}");

    // Both commands accept the name of a node in place of the name of a check.
    cluster.node(&asked).ask(&["ack", &master]).printed();
    cluster.node(&asked).ask(&["silence", &stopped, "--for", "1h"]).printed();

    cluster.node(&master).start();
    shop.await_alerts(&["down", "up"]);
    // Only the crashed master has an incident.
    let listed = cluster.node(&asked).ask(&["incidents"]).printed();
    assert_eq!(listed.matches("node ").count(), 1, "{listed}");
}

#[test]
fn a_master_lost_during_maintenance_is_reported_when_the_maintenance_expires() {
    let (mut cluster, shop) = watched(3, "watch: {nodes: 1s}\n");
    let (master, _) = cluster.await_settled();
    let span = format!("{}ms", 2 * DEAD_AFTER_MS);
    cluster.nodes[0].ask(&["maintenance", "on", "--for", &span]).printed();
    for node in cluster.nodes.iter().filter(|node| node.name != master) {
        eventually("the follower has stored the master's name", || stored(node)?.incumbent);
    }

    cluster.crash(&master);
    let down = shop.await_alerts(&["down"]).remove(0);
    assert_eq!(text(&down, "check"), format!("node {master}"));
    assert!(text(&down, "reason").contains("2 of 3 voters are left"), "{down:?}");

    cluster.until("a master is elected after the maintenance", |view| {
        view.values().flatten().find(|report| report.role.as_str() == "master").map(drop)
    });
}

#[test]
fn the_survivor_of_two_nodes_reports_the_lost_quorum_once_despite_a_restart() {
    // The alert names bravo only if alpha has counted it as unreachable by then.
    let watch = format!("watch: {{quorum: {DEAD_AFTER_MS}ms, nodes: off, reboot: 1s}}\n");
    let (mut cluster, shop) = watched(2, &watch);

    cluster.crash("bravo");
    let down = shop.await_alerts(&["down"]).remove(0);
    assert_eq!(text(&down, "check"), "quorum at alpha");
    let reason = text(&down, "reason");
    assert!(reason.contains("from bravo") && reason.contains("have stopped"), "{down:?}");

    // Wait until alpha has stored that the alert was delivered. From then on, a restart must not
    // make alpha send the alert again.
    let file = cluster.node("alpha").state().join("quorum-alert.json");
    let is_stored = || fs::read_to_string(&file).ok()?.contains("\"told\":\"down\"").then_some(());
    eventually("the delivery is on disk", is_stored);

    cluster.crash("alpha");
    ["alpha", "bravo"].iter().for_each(|name| cluster.node(name).start());
    let up = shop.await_alerts(&["down", "up"]).remove(1);
    assert!(text(&up, "reason").contains("interrupted for "), "{up:?}");
    eventually("the file is removed", || (!file.exists()).then_some(()));
}

#[test]
fn a_voter_that_was_removed_while_it_was_down_resolves_its_quorum_alert() {
    let (mut cluster, shop) = watched(3, "watch: {quorum: 8s, nodes: off, reboot: 1s}\n");

    ["alpha", "bravo"].iter().for_each(|name| cluster.crash(name));
    let down = shop.await_alerts(&["down"]).remove(0);
    assert_eq!(text(&down, "check"), "quorum at charlie");

    // Wait until charlie has stored that the alert was delivered.
    let file = cluster.node("charlie").state().join("quorum-alert.json");
    let is_stored = || fs::read_to_string(&file).ok()?.contains("\"told\":\"down\"").then_some(());
    eventually("the delivery is on disk", is_stored);

    // Remove charlie from the cluster while it is down.
    cluster.crash("charlie");
    ["alpha", "bravo"].iter().for_each(|name| cluster.node(name).start());
    cluster.node("alpha").await_start();
    eventually("there is a master", || {
        (cluster.node("alpha").ask(&["master"]).code == 0).then_some(())
    });
    cluster.node("alpha").ask(&["node", "remove", "charlie"]).printed();

    cluster.node("charlie").start();
    eventually("the file is removed", || (!file.exists()).then_some(()));

    // Compare only the messages about charlie's incident. There may be others, about the time
    // during which alpha and bravo were both down.
    let all = shop.state.lock().unwrap().messages.clone();
    let (_, down_body) = &down;
    let own = all.iter().filter(|(_, body)| body["incident"] == down_body["incident"]);
    assert_eq!(own.map(|it| text(it, "state")).collect::<Vec<_>>(), ["down", "up"]);
}

#[test]
fn a_check_that_cannot_be_probed_is_reported_and_status_and_doctor_name_it() {
    let check = "checks: [{name: disk, command: [/nowhere/check_disk], every: 1s}]\n";
    let (cluster, shop) = watched(1, check);

    let down = shop.await_alerts(&["down"]).remove(0);
    assert_eq!(text(&down, "check"), "monitoring of disk");
    assert!(text(&down, "reason").starts_with("alpha cannot probe"), "{down:?}");

    for command in ["status", "doctor"] {
        let printed = cluster.nodes[0].ask(&[command, "--json"]).stdout;
        let report: Value = serde_json::from_str(&printed).unwrap();
        let findings = report["findings"].as_array().unwrap();
        let finding = findings.iter().find(|it| it["code"] == "no-verdict").expect(&printed);
        let message = finding["message"].as_str().unwrap();

        let shown = cluster.nodes[0].ask(&[command]).stdout;
        assert!(message.contains("disk") && shown.contains(message), "{message}: {shown}");
    }
}
