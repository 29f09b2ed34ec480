//! Snapshot tests of the messages that an operator receives for five kinds of outage. The messages
//! come from real daemons with the default `watch` settings.
//!
//! Each message has to state whether the service works, and what the operator should do.

use std::cell::RefCell;
use std::fs::File;
use std::time::Duration;

use quorate_monitor::daemon::stored_record::decode_record;

use crate::lab::support::findings::await_all_is_well;
use crate::lab::support::network::Network;
use crate::lab::support::stub_site::StubSite;
use crate::support::cluster_builder::ClusterBuilder;
use crate::support::generated::assert_snapshot;
use crate::support::polling::eventually;
use crate::support::rejoining::stored;
use crate::support::services::{ONE, ServiceCluster};
use crate::support::shop::edit;
use crate::support::stub_server::{Request, StubServer, response};
use crate::support::time_scale::now;

const NODES: [&str; 3] = ["alpha", "bravo", "charlie"];

/// A cluster of three nodes in which alpha runs the service `web`. A fourth machine runs the server
/// that receives the alerts.
struct Scene {
    web: ServiceCluster,
    network: Network,
    /// A mock Gotify server, which is the cluster's only contact.
    phone: StubServer<Request>,
    /// All requests that the stub server `phone` has received so far. They are collected here
    /// because `phone` hands out each request only once.
    received: RefCell<Vec<Request>>,
}

impl Scene {
    fn new() -> Option<Self> {
        let network = Network::of(4)?;
        let builder = ClusterBuilder::at(&network.addresses()[..3]);
        let mut web = ServiceCluster::of(builder.prefixes(&network.prefixes()[..3]).found());
        web.start(ONE);
        web.cluster.make_master("alpha");

        let phone = StubServer::http_on(network.listener(3), |_| response(200, "", r#"{"id":1}"#));
        let contact = phone.at("contacts: [{name: phone, gotify: {server: \"URL\", token: t}}]");
        edit(web.node(0), |text| format!("{text}{contact}\nnotify: [phone]\ntime_zone: UTC\n"));

        for node in &web.cluster.nodes {
            await_all_is_well(node);
            eventually("the cluster watches itself", || {
                let record = decode_record(stored(node)?.committed.attached()).unwrap();
                record.watch.is_active.then_some(())
            });
        }

        Some(Self { web, network, phone, received: RefCell::default() })
    }

    /// Waits for the first message whose title contains `title_part`. Returns its title and text,
    /// with times and paths replaced by placeholders.
    fn message(&self, title_part: &str) -> String {
        let found = eventually(&format!("a title has `{title_part}`"), || {
            self.all().into_iter().find(|request| request.text("/title").contains(title_part))
        });
        let text = format!("{}\n{}\n", found.text("/title"), found.text("/message"));
        let text = text.replace(self.web.cluster.place().to_str().unwrap(), "…");
        text.lines().map(|line| without_times(line) + "\n").collect()
    }

    /// Returns all messages that the contact has received so far.
    fn all(&self) -> Vec<Request> {
        self.received.borrow_mut().extend(self.phone.all());
        self.received.borrow().clone()
    }
}

/// Removes from `line` everything that depends on timing: timestamps, durations, and the nodes that
/// saw the outage.
fn without_times(line: &str) -> String {
    if let Some((label @ ("Began" | "Ended" | "Target" | "Seen by"), _)) = line.split_once(": ") {
        return format!("{label}: …");
    }

    // A line of the form "…. Meanwhile, ADVICE" begins by announcing the next start attempt, which
    // depends on timing. Keep only the advice.
    if let Some((_, advice)) = line.split_once(". Meanwhile, ") {
        return format!("Next step: {advice}");
    }

    // A duration of two words, such as `5m 12s`, becomes a single `TIME`.
    let words: Vec<_> = line.split(' ').map(mask_duration).collect();
    let masked = words.join(" ").replace("TIME TIME", "TIME");
    masked.split(" (seen by ").next().unwrap().to_owned()
}

/// Replaces a number of minutes or seconds at the start of `word` by `TIME`. For example, `12s,`
/// becomes `TIME,`. Other words are returned unchanged.
fn mask_duration(word: &str) -> String {
    let after_number = word.trim_start_matches(|c: char| c.is_ascii_digit());
    let has_number = after_number.len() < word.len();
    match after_number.strip_prefix(['m', 's']) {
        Some(after_unit) if has_number => format!("TIME{after_unit}"),
        _ => word.to_owned(),
    }
}

/// Replaces all node names by `NODE`, for messages in which the name depends on the outcome of an
/// election.
fn without_nodes(text: &str) -> String {
    NODES.iter().fold(text.to_owned(), |text, node| text.replace(node, "NODE"))
}

/// Returns a short form of the message's title, with node names masked. A title consists of parts
/// separated by semicolons, and only the first and the last part are kept.
///
/// The middle parts depend on timing. For example, they may mention a former master that
/// reconnected later than the other nodes.
fn outline(message: &str) -> String {
    let parts: Vec<_> = message.lines().next().unwrap().split("; ").collect();
    without_nodes(&format!("{}; {}", parts[0], parts[parts.len() - 1]))
}

/// R271
#[test]
fn after_a_power_cut_of_the_master_the_alert_says_where_the_service_runs() {
    let Some(mut scene) = Scene::new() else { return };
    scene.web.kill_everything(0);
    let alert = scene.message("node alpha is down");

    scene.web.cluster.node("alpha").start();
    let recovery = scene.message("node alpha has recovered");

    // Either bravo or charlie may have become master. Replace charlie by bravo, so that the text
    // matches the snapshot in both cases.
    let text = format!("{alert}\n{recovery}").replace("charlie", "bravo");
    assert_snapshot("outages/master_power_cut", &text);
    assert_eq!(scene.all().len(), 2);
}

/// M10
#[test]
fn after_a_switch_failure_each_node_reports_the_stopped_service_within_a_minute() {
    let Some(scene) = Scene::new() else { return };

    // Cut all links between the nodes. Each node can still reach the contact.
    for (one, other) in [(0, 1), (0, 2), (1, 2)] {
        scene.network.cut(one, other);
    }
    let began = now();
    let alerts = NODES.map(|node| scene.message(&format!("{node} has lost")));
    assert!(now() - began < Duration::from_mins(1));

    scene.network.heal();
    let recovery = outline(&scene.message("the cluster was down"));
    assert_snapshot("outages/switch_down", &format!("{}\n{recovery}\n", alerts.join("\n")));
}

/// R272
#[test]
fn after_a_power_cut_of_all_nodes_one_message_reports_the_length_of_the_outage() {
    let Some(mut scene) = Scene::new() else { return };
    (0..3).rev().for_each(|index| scene.web.kill_everything(index));

    // Backdate the state files, so that the nodes seem to have been off for an hour.
    for node in &scene.web.cluster.nodes {
        for file in ["state", "unfinished"].map(|name| File::open(node.state().join(name)).unwrap())
        {
            let written = file.metadata().unwrap().modified().unwrap();
            file.set_modified(written - Duration::from_hours(1)).unwrap();
        }
    }

    scene.web.cluster.start();
    let message = scene.message("the cluster was down for about 1h");
    let title = outline(&message).replace(" TIME", "");
    assert!(message.contains("as after a power cut"), "{message}");
    assert_snapshot("outages/all_off", &format!("{title}\n"));

    await_all_is_well(scene.web.node(0));
    assert_eq!(scene.all().iter().filter(|it| it.body.contains("was down for")).count(), 1);
}

#[test]
fn when_no_node_can_start_the_service_the_alert_says_that_it_is_down() {
    let Some(scene) = Scene::new() else { return };
    // The service is going to fail on one node after another. Silence all alerts until it has
    // failed on the last node, because an earlier alert would describe an intermediate state and
    // not match the snapshot.
    scene.web.node(0).ask(&["silence", "--all", "--for", "1h"]).printed();

    NODES.iter().for_each(|node| scene.web.order(&format!("fail-{node}-a-start")));
    assert_ne!(scene.web.node(0).ask(&["service", "restart", "web"]).code, 0);
    for count in 1..=NODES.len() {
        scene.web.until(0, "web fails on the next node", |web| {
            web.nodes.iter().filter(|node| node.last_failure.is_some()).count() >= count
        });
    }
    assert!(scene.all().is_empty());

    scene.web.node(0).ask(&["silence", "--all", "--end"]).printed();
    assert_snapshot("outages/failed_start", &without_nodes(&scene.message("web is DOWN")));
}

#[test]
fn the_alert_about_a_site_begins_with_its_check() {
    let Some(scene) = Scene::new() else { return };
    let site = StubSite::on(scene.network.listener(3));
    let check = format!("{{name: site, http: \"http://{}/\", every: 1s}}", site.address);
    edit(scene.web.node(0), |text| format!("{text}checks: [{check}]\n"));
    let is_up = || scene.web.node(0).ask(&["check", "list"]).stdout.contains("3/3 up");
    eventually("all nodes see the site", || is_up().then_some(()));

    site.fail();
    let alert = scene.message("site is down");
    site.recover();
    assert_snapshot("outages/site_down", &format!("{alert}\n{}", scene.message("has recovered")));
}
