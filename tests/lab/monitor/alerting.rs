//! Slow tests that extend `tests/process/monitor/alerting.rs`.

use std::fs;

use crate::support::cluster::Cluster;
use crate::support::polling::eventually;
use crate::support::rejoining::stored;
use crate::support::shop::{Shop, edit};
use crate::support::stub_server::StubServer;

/// N8
#[test]
fn a_master_without_the_secret_file_has_another_voter_send_alerts_and_heartbeats() {
    only_one_follower_can_send(Cluster::of(3), |_, _, _| {});
}

/// N8
#[test]
fn a_voter_that_is_cut_from_the_master_sends_by_way_of_a_peer() {
    let (cluster, relay) = crate::lab::support::relay::behind_a_relay();
    only_one_follower_can_send(cluster, |cluster, master, sender| {
        let index = |name: &str| cluster.nodes.iter().position(|it| it.name == name).unwrap();
        let hour = std::time::Duration::from_secs(3600);
        for (from, to) in [(master, sender), (sender, master)] {
            relay.delay(index(from), index(to), hour..hour * 2);
        }
        let log = || cluster.nodes[index(master)].log();
        eventually("the link is cut", || log().find(&format!("{sender} stopped responding")));
    });
}

/// `fault` gets the names of the master and of that follower.
fn only_one_follower_can_send(mut cluster: Cluster, fault: impl FnOnce(&Cluster, &str, &str)) {
    let (master, term) = cluster.settles();
    let shop = Shop::watched_by(&cluster.nodes[0]);
    let switch = StubServer::accepting();
    // Each node may read only the files beside its own node.yaml.
    let other = ["alpha", "bravo"].into_iter().find(|name| *name != master).unwrap();
    let secrets = cluster.node(other).home.join("secrets");
    fs::create_dir_all(&secrets).unwrap();
    let hook = format!("{}/hook", shop.url);
    fs::write(secrets.join("hook"), &hook).unwrap();
    fs::write(secrets.join("switch"), switch.at("URL/")).unwrap();
    let file = |name: &str| format!("{{url: {{file: {}}}}}", secrets.join(name).display());
    edit(&cluster.nodes[0], |text| {
        text.replace(&format!("\"{hook}\""), &file("hook"))
            + &format!("heartbeat: {}\n", file("switch").replace("}}", "}, every: 10s}"))
    });
    fault(&cluster, &master, other);
    shop.set_down(true);
    assert_eq!(shop.is_told(&["down"])[0].1["repetition"], false);
    eventually("the other voter has sent it", || cluster.node(other).log().find("sent to hook"));
    shop.set_down(false);
    shop.is_told(&["down", "up"]);
    eventually("the heartbeat is requested", || switch.all().pop());
    assert_eq!(cluster.agrees(), (master, term));
}

/// N9
#[test]
fn an_outage_is_reported_while_maintenance_stops_everything() {
    let cluster = Cluster::of(3);
    cluster.settles();
    let shop = Shop::watched_by(&cluster.nodes[0]);
    cluster.nodes[0].ask(&["maintenance", "on", "--stop"]).printed();
    shop.set_down(true);
    shop.is_told(&["down"]);
    cluster.nodes[2].ask(&["ack", "läden"]).printed();
}

/// N9
#[test]
fn an_outage_is_reported_after_the_loss_of_the_master_during_maintenance() {
    let mut cluster = Cluster::of(3);
    let (master, _) = cluster.settles();
    let shop = Shop::watched_by(&cluster.nodes[0]);
    cluster.nodes[0].ask(&["maintenance", "on"]).printed();
    for name in ["alpha", "bravo", "charlie"].into_iter().filter(|name| *name != master) {
        eventually("it knows the last master", || stored(cluster.node(name))?.incumbent);
    }
    cluster.crash(&master);
    shop.set_down(true);
    shop.is_told(&["down"]);
    let other = cluster.nodes.iter().find(|node| node.name != master).unwrap();
    eventually("the status names the outage and the caretaker", || {
        let status = other.ask(&["status"]).stdout;
        (status.contains("down: läden") && status.contains(" sends the alerts")).then_some(())
    });
    cluster.node(&master).start();
    assert_eq!(cluster.settles().0, master);
}
