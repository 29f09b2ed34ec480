//! Tests that a real fault of one node produces a finding (a diagnosed problem in the status
//! report) that reaches the node itself, the other nodes and the alert contacts.

use std::fs;
use std::net::TcpListener;

use rustix::process::Signal;

use crate::lab::support::findings::{await_all_is_well, await_cause};
use crate::lab::support::network::Network;
use crate::support::cluster::{Cluster, unused_address};
use crate::support::cluster_builder::ClusterBuilder;
use crate::support::command::{make_executable, must};
use crate::support::fault_injection::FaultyCluster;
use crate::support::polling::eventually;
use crate::support::shop::Shop;

/// M25
#[test]
fn a_failed_disk_on_an_idle_follower_is_reported_by_the_master_and_raises_an_alert() {
    let Some((mut faulty, master, _)) = FaultyCluster::settled(3) else { return };
    let follower = faulty.others(&master).remove(0);
    let shop =
        Shop::with_webhook(faulty.cluster.node(&master), |_| "watch: {nodes: 5s}\n".to_owned());
    await_all_is_well(faulty.cluster.node(&master));

    // Make every fsync on the follower fail with EIO (error 5). Also advance its clock by two
    // minutes (120000 ms), so that its next periodic disk probe is due immediately.
    faulty.order_disk(&follower, "disk fsync 1+ fail 5\nclock boot 0 120000");
    await_cause(faulty.cluster.node(&master), &format!("disk-bad on {follower}"));
    shop.await_message(&format!("node {follower}"), "down");

    faulty.restart_without_faults(&follower);
    shop.await_message(&format!("node {follower}"), "up");
    await_all_is_well(faulty.cluster.node(&master));
}

#[test]
fn a_master_whose_disk_fails_still_reports_the_cause_to_the_other_nodes() {
    let Some((mut faulty, master, _)) = FaultyCluster::settled(3) else { return };
    faulty.order_disk(&master, "disk fsync 1+ fail 5");
    let other = faulty.others(&master).remove(0);
    await_cause(faulty.cluster.node(&other), &format!("disk-bad on {master}"));
}

#[test]
fn an_unplugged_node_has_one_finding() {
    let Some(network) = Network::of(3) else { return };
    let mut cluster =
        ClusterBuilder::at(&network.addresses()).prefixes(&network.prefixes()).start();
    await_all_is_well(cluster.node("charlie"));

    network.unplug(2);
    cluster.until("charlie has lost its quorum", |view| {
        view["charlie"].as_ref().filter(|it| !it.quorum.ok && it.master.is_none()).map(drop)
    });
    await_cause(cluster.node("charlie"), "no-carrier on charlie");

    network.plug_in(2);
    await_all_is_well(cluster.node("charlie"));
}

#[test]
fn two_voters_on_one_machine_are_detected_despite_different_addresses() {
    let Some(network) = Network::of(2) else { return };

    // Put charlie on alpha's machine, at a second address.
    let mut addresses = network.addresses();
    let mut prefixes = network.prefixes();
    must(&prefixes[0], "ip address add 10.99.0.77/24 dev wire");
    addresses.push("10.99.0.77:9911".to_owned());
    prefixes.push(prefixes[0].clone());
    let mut cluster = ClusterBuilder::at(&addresses).prefixes(&prefixes).start();

    let finding = await_cause(cluster.node("bravo"), "shared-machine");
    assert!(finding.message.starts_with("alpha and charlie "), "{finding:?}");
}

#[test]
fn the_second_node_that_wants_the_default_http_port_reports_a_notice() {
    let Some(network) = Network::of(1) else { return };
    let prefixes = [network.prefixes(), network.prefixes()].concat();
    let addresses = ["127.0.0.1:9001", "127.0.0.1:9002"].map(str::to_owned);
    let mut cluster = ClusterBuilder::at(&addresses).prefixes(&prefixes).found();
    for node in &cluster.nodes {
        let path = node.home.join("node.yaml");
        fs::write(&path, fs::read_to_string(&path).unwrap().replace("\nhttp:", "\n# http:"))
            .unwrap();
    }
    cluster.start();
    cluster.await_settled();

    let finding = cluster.until("a node has no HTTP port", |view| {
        view["bravo"].as_ref()?.findings.iter().find(|it| it.id.starts_with("http-port")).cloned()
    });
    assert_eq!((finding.id.as_str(), finding.needs_action()), ("http-port-taken on bravo", false));
}

#[test]
fn a_failed_master_hook_is_still_reported_after_another_node_takes_over() {
    let mut cluster = Cluster::founded(3);

    // Give charlie a `master` hook that fails while the marker file exists.
    let hook = cluster.place().join("hook");
    let marker = cluster.place().join("broken");
    fs::write(&hook, format!("#!/bin/sh\n[ ! -e {} ]\n", marker.display())).unwrap();
    make_executable(&hook);
    fs::write(&marker, "").unwrap();
    let file = cluster.node("charlie").home.join("node.yaml");
    let hooks =
        format!("hooks: {{master: [{}], backup: [/bin/true], retries: 0}}\n", hook.display());
    fs::write(&file, fs::read_to_string(&file).unwrap() + &hooks).unwrap();
    cluster.start();
    cluster.await_settled();

    eventually("the hook has run on charlie", || {
        cluster.node("alpha").ask(&["transfer", "charlie"]);
        cluster.node("charlie").log().contains("hook master failed").then_some(())
    });
    cluster.until("another node has taken over again", |view| {
        let status = view["alpha"].as_ref()?;
        let has_failed = status.findings.iter().any(|it| it.id == "hook-broken/master on charlie");
        (has_failed && status.master.as_ref()?.id != "charlie").then_some(())
    });

    await_cause(cluster.node("alpha"), "hook-broken/master on charlie");
    fs::remove_file(&marker).unwrap();

    // The hook is repaired, but the daemon cannot know that until the hook has run successfully. So
    // the status must still report a problem on charlie, even after a reload and after a restart.
    cluster.node("charlie").signal(Signal::HUP);
    await_cause(cluster.node("alpha"), "held-back/gave-up on charlie");
    cluster.crash("charlie");
    cluster.node("charlie").start();
    await_cause(cluster.node("charlie"), "held-back/gave-up on charlie");

    // After giving up, charlie is held off for a minute, which is as long as `hand_to` waits.
    cluster.node("charlie").ask(&["online", "charlie"]).printed();
    await_cause(cluster.node("charlie"), "held-back/gave-up on charlie");

    // A successful run of the hook clears the finding.
    cluster.hand_to("charlie");
    await_all_is_well(cluster.node("alpha"));
}

#[test]
fn an_unreachable_contact_is_detected_before_any_alert_is_sent() {
    let mut cluster = Cluster::of(1);
    cluster.await_settled();
    let address = unused_address();
    let node = cluster.node("alpha");
    node.ask(&["contact", "add", "ops", &format!("webhook=http://{address}/"), "--default"])
        .printed();
    await_cause(node, "contact-unreachable on alpha");

    let _server = TcpListener::bind(&address).unwrap();
    cluster.until("the contact is reached again", |view| {
        view["alpha"].as_ref()?.findings.iter().all(|it| !it.needs_action()).then_some(())
    });
}

#[test]
fn a_failed_test_notification_produces_a_finding() {
    let mut cluster = Cluster::of(1);
    cluster.await_settled();
    let node = cluster.node("alpha");
    node.ask(&["contact", "add", "ops", &format!("webhook=http://{}/", unused_address())])
        .printed();

    assert_eq!(node.ask(&["contact", "test", "ops"]).code, 1);
    await_cause(node, "contact-broken on alpha");
}

#[test]
fn a_voter_that_is_routed_through_another_voter_is_detected() {
    let Some(network) = Network::of(3) else { return };
    let prefixes = network.prefixes();
    // Route bravo's packets for charlie through alpha. Disable ICMP redirects on alpha, because
    // they would tell bravo to use the direct route again.
    let no_redirects = "net.ipv4.conf.all.send_redirects=0 net.ipv4.conf.wire.send_redirects=0";
    must(&prefixes[0], &format!("sysctl -qw net.ipv4.ip_forward=1 {no_redirects}"));
    must(&prefixes[1], "ip route add 10.99.0.3 via 10.99.0.1");

    let mut cluster = ClusterBuilder::at(&network.addresses()).prefixes(&prefixes).start();
    let finding = await_cause(cluster.node("charlie"), "vote-relayed");
    assert!(finding.message.ends_with("bravo reaches the voter charlie only through alpha"));

    must(&prefixes[1], "ip route del 10.99.0.3");
    await_all_is_well(cluster.node("charlie"));
}

#[test]
fn status_mentions_a_silence_of_all_alerts_or_of_one_node() {
    let mut cluster = Cluster::founded(3);
    cluster.start();
    cluster.await_settled();
    let node = cluster.node("alpha");
    let _shop = Shop::with_webhook(node, |_| String::new());

    for (subject, text) in [("--all", "no alerts are sent"), ("bravo", "no alerts about bravo")] {
        await_all_is_well(node);
        node.ask(&["silence", subject, "--for", "30d"]).printed();
        eventually(text, || {
            node.ask(&["status"]).stdout.lines().next()?.contains(text).then_some(())
        });
        node.ask(&["doctor"]).printed();
        node.ask(&["silence", "--all", "--end"]).printed();
    }
}
