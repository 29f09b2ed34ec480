//! Real faults of one node, as that node, the others and the contacts learn of them.

use std::fs;
use std::net::TcpListener;

use rustix::process::Signal;

use crate::lab::support::findings::{await_all_is_well, await_cause};
use crate::lab::support::network::Network;
use crate::support::cluster::{Cluster, unused_address};
use crate::support::cluster_builder::ClusterBuilder;
use crate::support::command::{make_executable, must};
use crate::support::fault_injection::Frail;
use crate::support::polling::eventually;
use crate::support::shop::Shop;

/// M25
#[test]
fn the_dead_disk_of_an_idle_follower_is_named_by_the_others_and_is_a_lost_voter() {
    let Some((mut frail, master, _)) = Frail::settled(3) else { return };
    let follower = frail.others(&master).remove(0);
    let shop = Shop::told_by(frail.cluster.node(&master), |_| "watch: {nodes: 5s}\n".to_owned());
    await_all_is_well(frail.cluster.node(&master));
    // The two minutes until its next probe pass at once.
    frail.order_disk(&follower, "disk fsync 1+ fail 5\nclock boot 0 120000");
    await_cause(frail.cluster.node(&master), &format!("disk-bad on {follower}"));
    shop.await_message(&format!("node {follower}"), "down");
    frail.restart_sound(&follower);
    shop.await_message(&format!("node {follower}"), "up");
    await_all_is_well(frail.cluster.node(&master));
}

#[test]
fn a_former_master_that_its_disk_has_silenced_still_says_why() {
    let Some((mut frail, master, _)) = Frail::settled(3) else { return };
    frail.order_disk(&master, "disk fsync 1+ fail 5");
    let other = frail.others(&master).remove(0);
    await_cause(frail.cluster.node(&other), &format!("disk-bad on {master}"));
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
fn a_voter_at_a_second_address_of_another_voters_machine_is_found() {
    let Some(network) = Network::of(2) else { return };
    let (mut addresses, mut prefixes) = (network.addresses(), network.prefixes());
    must(&prefixes[0], "ip address add 10.99.0.77/24 dev wire");
    addresses.push("10.99.0.77:9911".to_owned());
    prefixes.push(prefixes[0].clone());
    let mut cluster = ClusterBuilder::at(&addresses).prefixes(&prefixes).start();
    let finding = await_cause(cluster.node("bravo"), "shared-machine");
    assert!(finding.message.starts_with("alpha and charlie "), "{finding:?}");
}

#[test]
fn a_hook_that_has_failed_counts_after_mastership_has_moved_on() {
    let mut cluster = Cluster::founded(3);
    let (hook, mark) = (cluster.place().join("hook"), cluster.place().join("broken"));
    fs::write(&hook, format!("#!/bin/sh\n[ ! -e {} ]\n", mark.display())).unwrap();
    make_executable(&hook);
    fs::write(&mark, "").unwrap();
    let file = cluster.node("charlie").home.join("node.yaml");
    let hooks =
        format!("hooks: {{master: [{}], backup: [/bin/true], retries: 0}}\n", hook.display());
    fs::write(&file, fs::read_to_string(&file).unwrap() + &hooks).unwrap();
    cluster.start();
    cluster.settles();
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
    fs::remove_file(&mark).unwrap();
    // A reload is no evidence of a repair, and neither is a restart.
    cluster.node("charlie").signal(Signal::HUP);
    await_cause(cluster.node("alpha"), "held-back/gave-up on charlie");
    cluster.crash("charlie");
    cluster.node("charlie").start();
    await_cause(cluster.node("charlie"), "held-back/gave-up on charlie");
    cluster.hand_to("charlie");
    await_all_is_well(cluster.node("alpha"));
}

#[test]
fn a_contact_whose_server_is_gone_is_found_before_there_is_an_alert() {
    let mut cluster = Cluster::of(1);
    cluster.settles();
    let (address, node) = (unused_address(), cluster.node("alpha"));
    node.ask(&["contact", "add", "ops", &format!("webhook=http://{address}/"), "--default"])
        .printed();
    await_cause(node, "contact-unreachable on alpha");
    let _server = TcpListener::bind(&address).unwrap();
    cluster.until("the contact is reached again", |view| {
        view["alpha"].as_ref()?.findings.iter().all(|it| !it.needs_action()).then_some(())
    });
}

#[test]
fn a_test_message_that_has_failed_is_a_finding() {
    let mut cluster = Cluster::of(1);
    cluster.settles();
    let node = cluster.node("alpha");
    node.ask(&["contact", "add", "ops", &format!("webhook=http://{}/", unused_address())])
        .printed();
    assert_eq!(node.ask(&["notify", "test", "ops"]).code, 1);
    await_cause(node, "contact-broken on alpha");
}

#[test]
fn a_voter_whose_gateway_is_another_voter_is_found() {
    let Some(network) = Network::of(3) else { return };
    let prefixes = network.prefixes();
    let quiet = "net.ipv4.conf.all.send_redirects=0 net.ipv4.conf.wire.send_redirects=0";
    must(&prefixes[0], &format!("sysctl -qw net.ipv4.ip_forward=1 {quiet}"));
    must(&prefixes[1], "ip route add 10.99.0.3 via 10.99.0.1");
    let mut cluster = ClusterBuilder::at(&network.addresses()).prefixes(&prefixes).start();
    let finding = await_cause(cluster.node("charlie"), "vote-relayed");
    assert!(finding.message.ends_with("bravo reaches the voter charlie only through alpha"));
    must(&prefixes[1], "ip route del 10.99.0.3");
    await_all_is_well(cluster.node("charlie"));
}

#[test]
fn a_silence_of_everything_or_of_a_node_is_a_notice() {
    let mut cluster = Cluster::founded(3);
    cluster.start();
    cluster.settles();
    let node = cluster.node("alpha");
    let _shop = Shop::told_by(node, |_| String::new());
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
