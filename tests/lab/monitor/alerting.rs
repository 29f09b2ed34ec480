//! Slow tests of alerts when the master cannot send them, or is in maintenance. They extend
//! `tests/process/monitor/alerting.rs`.
//!
//! `Shop` is a stub server that is both the target of the check `läden` and the webhook that
//! receives the alerts.

use std::fs;

use crate::support::cluster::Cluster;
use crate::support::polling::eventually;
use crate::support::rejoining::stored;
use crate::support::shop::{Shop, edit};
use crate::support::stub_server::StubServer;

/// N8
#[test]
fn if_the_master_lacks_the_secret_file_another_voter_sends_alerts_and_heartbeats() {
    only_one_follower_can_send(Cluster::of(3), |_, _, _| {});
}

/// N8
#[test]
fn a_voter_that_is_cut_off_from_the_master_sends_alerts_with_the_help_of_a_peer() {
    let (cluster, relay) = crate::lab::support::relay::behind_a_relay();
    only_one_follower_can_send(cluster, |cluster, master, sender| {
        let index = |name: &str| cluster.nodes.iter().position(|it| it.name == name).unwrap();

        // Cut the link between the master and `sender`, by making the relay delay their traffic by
        // at least an hour in both directions.
        let hour = std::time::Duration::from_hours(1);
        for (from, to) in [(master, sender), (sender, master)] {
            relay.delay(index(from), index(to), hour..hour * 2);
        }

        let log = || cluster.nodes[index(master)].log();
        eventually("the link is cut", || log().find(&format!("{sender} stopped responding")));
    });
}

/// Checks that alerts and heartbeats are sent even if only one follower can read the secret files
/// that hold their URLs.
///
/// `fault` is called before the outage begins, with the names of the master and of that follower.
fn only_one_follower_can_send(mut cluster: Cluster, fault: impl FnOnce(&Cluster, &str, &str)) {
    let (master, term) = cluster.await_settled();
    let shop = Shop::watched_by(&cluster.nodes[0]);
    let heartbeat_receiver = StubServer::accepting();

    // Each node may read only the secrets next to its own node.yaml, so only the follower `sender`
    // can read the two URLs.
    let sender = ["alpha", "bravo"].into_iter().find(|name| *name != master).unwrap();
    let secrets = cluster.node(sender).home.join("secrets");
    fs::create_dir_all(&secrets).unwrap();
    let hook = format!("{}/hook", shop.url);
    fs::write(secrets.join("hook"), &hook).unwrap();
    fs::write(secrets.join("switch"), heartbeat_receiver.at("URL/")).unwrap();

    // Edit cluster.yaml so that the contact reads its URL from the secret file `hook`. Also add a
    // heartbeat every 10 s, whose URL comes from the secret file `switch`.
    let file = |name: &str| format!("{{url: {{file: {}}}}}", secrets.join(name).display());
    edit(&cluster.nodes[0], |text| {
        text.replace(&format!("\"{hook}\""), &file("hook"))
            + &format!("heartbeat: {}\n", file("switch").replace("}}", "}, every: 10s}"))
    });

    fault(&cluster, &master, sender);
    shop.set_down(true);
    let alerts = shop.await_alerts(&["down"]);
    let (_, alert) = &alerts[0];
    assert_eq!(alert["repetition"], false);
    eventually("the other voter has sent the alert", || {
        cluster.node(sender).log().find("sent to hook")
    });

    shop.set_down(false);
    shop.await_alerts(&["down", "up"]);
    eventually("the heartbeat is requested", || heartbeat_receiver.all().pop());
    assert_eq!(cluster.await_agreed_master(), (master, term));
}

/// N9
#[test]
fn an_outage_is_reported_while_maintenance_stops_everything() {
    let cluster = Cluster::of(3);
    cluster.await_settled();
    let shop = Shop::watched_by(&cluster.nodes[0]);
    cluster.nodes[0].ask(&["maintenance", "on", "--stop"]).printed();
    shop.set_down(true);
    shop.await_alerts(&["down"]);
    // Acknowledging the incident works too.
    cluster.nodes[2].ask(&["ack", "läden"]).printed();
}

/// N9
#[test]
fn an_outage_is_reported_after_the_loss_of_the_master_during_maintenance() {
    let mut cluster = Cluster::of(3);
    let (master, _) = cluster.await_settled();
    let shop = Shop::watched_by(&cluster.nodes[0]);

    cluster.nodes[0].ask(&["maintenance", "on"]).printed();
    for name in ["alpha", "bravo", "charlie"].into_iter().filter(|name| *name != master) {
        eventually("the follower has stored the master's name", || {
            stored(cluster.node(name))?.incumbent
        });
    }

    cluster.crash(&master);
    shop.set_down(true);
    shop.await_alerts(&["down"]);

    let other = cluster.nodes.iter().find(|node| node.name != master).unwrap();
    eventually("the status names the outage and the node that sends the alerts", || {
        let status = other.ask(&["status"]).stdout;
        (status.contains("down: läden") && status.contains(" sends the alerts")).then_some(())
    });

    cluster.node(&master).start();
    let (master_afterwards, _) = cluster.await_settled();
    assert_eq!(master_afterwards, master);
}
