//! End-to-end tests of alerting, with real daemons, a monitored HTTP server and a webhook receiver.
//!
//! A contact must get one message when an outage begins and one when it ends, whatever happens to
//! the cluster in between.
//!
//! `Shop` is both the monitored server and the webhook receiver. The check on it is named `läden`.
//! `shop.await_alerts(states)` waits until the webhook has received alerts with exactly these
//! states, and returns the id and the JSON body of each.

use std::fs;
use std::net::{SocketAddr, TcpListener};

use quorate_alerting::record::BacklogPlan;
use quorate_monitor::daemon::stored_record::decode_record;
use quorate_protocol::durable::ATTACHMENT_MARK;
use rustix::net::{self, AddressFamily, SocketFlags, SocketType};
use rustix::process::Signal;
use serde_json::Value;

use crate::support::cluster::Cluster;
use crate::support::node::Node;
use crate::support::polling::eventually;
use crate::support::rejoining::stored;
use crate::support::shop::{Shop, await_recorded_delivery, edit};
use crate::support::skipping::has_time_zones;
use crate::support::stub_server::{StubServer, response};

/// Promises: P4
#[test]
fn an_outage_is_reported_once_despite_an_edit_a_failover_and_a_full_restart() {
    let mut cluster = Cluster::of(3);
    let (master, _) = cluster.await_settled();
    let shop = Shop::watched_by(&cluster.nodes[1]);

    shop.set_down(true);
    let (_, down) = shop.await_alerts(&["down"]).remove(0);
    assert!(down["check"] == "läden" && down["seen_by"].as_array().unwrap().len() >= 2, "{down}");
    await_recorded_delivery(&cluster.nodes[2]);

    // Edit cluster.yaml, crash the master, and then crash all nodes. None of this may cause a
    // second message about the outage.
    edit(&cluster.nodes[2], |text| format!("{text}# during the outage\n"));
    cluster.crash(&master);
    cluster.node(&master).start();
    cluster.await_settled();
    ["alpha", "bravo", "charlie"].iter().for_each(|name| cluster.crash(name));
    cluster.nodes.iter_mut().for_each(Node::start);
    cluster.await_settled();

    shop.set_down(false);
    shop.await_alerts(&["down", "up"]);

    // The incident record, which begins with `ATTACHMENT_MARK`, is replicated together with
    // cluster.yaml. Users must not see it in that file, and it must not raise the file's revision
    // number.
    let node = &cluster.nodes[2];
    let shown = node.ask(&["show", "--json"]).printed();
    assert!(shown.contains("\"revision\":3") && !shown.contains(ATTACHMENT_MARK), "{shown}");
    let exported = fs::read_to_string(node.state().join("cluster.yaml")).unwrap();
    assert!(!exported.contains(ATTACHMENT_MARK), "{exported}");
    eventually("the node logs the end of the outage", || {
        node.log().find("läden is up again after")
    });
}

#[test]
fn the_first_line_of_the_status_names_a_check_with_a_warning_as_a_notice() {
    let mut cluster = Cluster::of(1);
    cluster.await_settled();
    let node = cluster.node("alpha");
    let blog = StubServer::http(|_| response(200, "", ""));
    // No response arrives within the expected latency of one microsecond, so the check always has a
    // warning.
    let check = blog.at("checks: [{name: blog, http: URL, every: 1s, expect: {latency: 1us}}]\n");
    let shop = Shop::with_webhook(node, |_| check);
    shop.await_alerts(&["down"]);

    let status = node.ask(&["status"]).printed();
    assert!(status.starts_with("blog has a warning; see quorate check list"), "{status}");
    let report: Value = serde_json::from_str(&node.ask(&["status", "--json"]).printed()).unwrap();
    assert_eq!(report["summary"]["level"], "notice");
}

#[test]
fn a_message_is_resent_as_a_repetition_if_the_master_dies_before_the_response() {
    let mut cluster = Cluster::of(3);
    let (master, _) = cluster.await_settled();
    let shop = Shop::watched_by(&cluster.nodes[0]);

    // The webhook receives the next message, but does not respond to it.
    shop.state.lock().unwrap().holds = true;
    shop.set_down(true);
    shop.await_alerts(&["down"]);

    cluster.crash(&master);
    let messages = shop.await_alerts(&["down", "down"]);
    let (first_id, first_body) = &messages[0];
    let (second_id, second_body) = &messages[1];
    assert_eq!(first_id, second_id);
    assert_eq!([&first_body["repetition"], &second_body["repetition"]], [false, true]);
}

/// N5
#[test]
fn a_chat_is_notified_of_an_acknowledgement_but_a_webhook_only_of_down_and_up() {
    if !has_time_zones() {
        return;
    }

    let cluster = Cluster::of(3);
    cluster.await_settled();
    let node = &cluster.nodes[0];
    let chat = StubServer::accepting();
    let shop = Shop::watched_by(node);

    // Add a chat contact whose template uses the previous state and the nodes' votes, and set a
    // time zone.
    let contact = "contacts:\n  - {name: team, slack: \"URL/hook\", combine: 0s, text: \"{{previous}} \
                   {{if failing >= 2}}most fail{{else if passing >= 2}}most pass{{end}} of {{reports}}\"}\n";
    edit(node, |text| {
        text.replace("contacts:\n", &chat.at(contact)).replace("[hook]", "[hook, team]")
            + "time_zone: Asia/Kolkata\n"
    });
    let next_message =
        || eventually("the chat receives a message", || chat.all().pop()).text("/text");

    shop.set_down(true);
    let outage = next_message();
    assert!(outage.starts_with('🔴') && outage.contains(" most fail of "), "{outage}");

    cluster.nodes[2].ask(&["ack", "läden"]).printed();
    let acknowledgement = next_message();
    assert!(
        acknowledgement.contains("läden was acknowledged by ")
            && acknowledgement.contains(" IST\n"),
        "{acknowledgement}"
    );

    shop.set_down(false);
    let end = next_message();
    assert!(end.starts_with('🟢') && end.contains("\ndown most pass of "), "{end}");

    // The webhook has received only "down" and "up", and nothing about the acknowledgement.
    let (_, recovery) = shop.await_alerts(&["down", "up"]).remove(1);
    assert_eq!(recovery["severity"], "critical");
}

#[test]
fn an_open_incident_survives_a_recovery_and_a_join() {
    let mut cluster = Cluster::of(2);
    cluster.await_settled();
    let shop = Shop::watched_by(&cluster.nodes[0]);
    shop.set_down(true);
    await_recorded_delivery(&cluster.nodes[1]);

    // Both nodes crash. Bravo is recovered alone, and then the new node charlie joins it.
    cluster.crash("alpha");
    cluster.crash("bravo");
    cluster.add_unfounded("charlie");
    let [_, bravo, charlie] = &mut cluster.nodes[..] else { unreachable!("there are three") };
    bravo.ask(&["recover", "--generation", "--cluster", "shop"]).printed();
    bravo.start();
    bravo.ask(&["wait", "--for", "master", "--timeout", "60s"]).printed();

    let token = charlie.home.join("token");
    fs::write(&token, bravo.ask(&["invite"]).printed()).unwrap();
    charlie.ask(&["join", "--token-file", token.to_str().unwrap()]).printed();
    await_recorded_delivery(charlie);
    charlie.start();
    charlie.ask(&["wait", "--for", "master", "--timeout", "60s"]).printed();

    shop.set_down(false);
    shop.await_alerts(&["down", "up"]);
}

#[test]
fn a_cluster_restored_from_its_backup_reports_only_the_end_of_an_open_incident() {
    let mut cluster = Cluster::of(1);
    cluster.await_settled();
    let node = cluster.node("alpha");
    let shop = Shop::watched_by(node);
    shop.set_down(true);
    await_recorded_delivery(node);

    // The node loses its whole state directory, and is recovered from a backup.
    let backup = node.home.join("shop.backup").display().to_string();
    node.ask(&["backup", &backup]).printed();
    node.end(Signal::KILL);
    fs::remove_dir_all(node.state()).unwrap();
    node.ask(&["init"]).printed();
    node.ask(&["recover", "--generation", "--cluster", "shop", &backup]).printed();

    shop.set_down(false);
    node.start();
    shop.await_alerts(&["down", "up"]);
}

#[test]
fn a_node_without_checks_and_contacts_has_no_monitoring_threads_and_no_incident_record() {
    let mut cluster = Cluster::of(1);
    cluster.await_settled();
    let node = cluster.node("alpha");

    let has_monitoring_thread = || {
        let tasks = fs::read_dir(format!("/proc/{}/task", node.pid().as_raw_nonzero())).unwrap();
        let mut names =
            tasks.flatten().flat_map(|task| fs::read_to_string(task.path().join("comm")));
        names.any(|name| ["monitor", "uptime"].iter().any(|prefix| name.starts_with(prefix)))
    };
    assert!(!has_monitoring_thread());

    let has_record =
        || fs::read_to_string(node.state().join("state")).unwrap().contains(ATTACHMENT_MARK);
    let contacts = "contacts: [{name: ops, webhook: \"http://127.0.0.1:9/\"}]\nnotify: [ops]\n";
    edit(node, |text| format!("{text}{contacts}"));
    eventually("there is an incident record", || has_record().then_some(()));
    assert!(has_monitoring_thread());

    edit(node, |text| text.replace(contacts, ""));
    eventually("the threads exit and the incident record is deleted", || {
        (!has_monitoring_thread() && !has_record()).then_some(())
    });
}

/// M28, N17
#[test]
fn a_lost_uplink_causes_a_single_message_once_it_is_back() {
    let cluster = Cluster::of(3);
    cluster.await_settled();
    let node = &cluster.nodes[0];

    // All checks and the contact use one closed port, which simulates the loss of the uplink.
    let outside = Unreachable::new();
    let check = |name| {
        format!("  - {{name: {name}, tcp: \"{}\", every: 1s, confirm: 200ms}}\n", outside.address)
    };
    edit(node, |text| {
        format!(
            "{text}checks:\n{}uplink: internet\nnotify: [team]\nwatch: false\n\
             contacts: [{{name: team, slack: \"http://{}/hook\"}}]\n",
            ["internet", "wiki", "mail"].map(check).concat(),
            outside.address
        )
    });

    eventually("no voter reaches the contact", || {
        let record = decode_record(stored(node)?.committed.attached()).unwrap();
        (record.contacts.first()?.plan() == BacklogPlan::Connect).then_some(())
    });
    let report =
        |command| serde_json::from_str::<Value>(&node.ask(&[command, "--json"]).stdout).unwrap();
    assert_eq!(report("checks")["checks"][1]["state"], "down");

    // Opening the port restores the uplink.
    let chat = StubServer::http_on(outside.listen(), |_| response(200, "", "ok"));
    await_recorded_delivery(node);

    // The only message reports the recovery of the uplink check, "internet". The checks that failed
    // because of the uplink are not mentioned.
    let message = chat.only().text("/text");
    assert!(message.starts_with('🟢') && message.contains("internet"), "{message}");
    assert!(!message.contains("wiki") && !message.contains("mail"), "{message}");
}

/// A port that is bound but not listening. It refuses connections, and no other test can take it.
struct Unreachable {
    socket: TcpListener,
    address: SocketAddr,
}

impl Unreachable {
    fn new() -> Self {
        let socket =
            net::socket_with(AddressFamily::INET, SocketType::STREAM, SocketFlags::CLOEXEC, None)
                .unwrap();
        net::bind(&socket, &SocketAddr::from(([127, 0, 0, 1], 0))).unwrap();
        let socket = TcpListener::from(socket);
        Self { address: socket.local_addr().unwrap(), socket }
    }

    /// Starts to accept connections on the port.
    fn listen(self) -> TcpListener {
        net::listen(&self.socket, 128).unwrap();
        self.socket
    }
}

/// M30
#[test]
fn checks_with_long_intervals_are_probed_early_when_three_others_change_state() {
    let cluster = Cluster::of(1);
    cluster.await_settled();
    let node = &cluster.nodes[0];
    // Nine checks probe the same server: three every second, and six only every 15 minutes.
    let shop = Shop::with_webhook(node, |url| {
        let checks = (0..9).map(|index| {
            let every = if index < 3 { "1s" } else { "15m" };
            format!("  - {{name: c{index}, http: \"{url}/\", every: {every}, confirm: 200ms}}\n")
        });
        format!("checks:\n{}", checks.collect::<Vec<_>>().concat())
    });

    for state in ["up", "down", "up"] {
        shop.set_down(state == "down");
        eventually(&format!("all checks are {state}"), || {
            let record = decode_record(stored(node)?.committed.attached()).unwrap();
            let in_state = record.states.values().filter(|target| target.state.word() == state);
            (in_state.count() == 9).then_some(())
        });
    }
}
