//! One message when an outage begins and one when it ends, whatever happens to the cluster between
//! them: real daemons, a real target, a real receiver.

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
use crate::support::shop::{Shop, edit, has_recorded_delivery};
use crate::support::skipping::has_time_zones;
use crate::support::stub_server::{StubServer, response};

/// Promises: P4
#[test]
fn an_outage_is_reported_once_through_an_edit_a_failover_and_a_restart_of_all() {
    let mut cluster = Cluster::of(3);
    let (master, _) = cluster.settles();
    let shop = Shop::watched_by(&cluster.nodes[1]);
    shop.set_down(true);
    let (_, down) = shop.is_told(&["down"]).remove(0);
    assert!(down["check"] == "läden" && down["seen_by"].as_array().unwrap().len() >= 2, "{down}");
    has_recorded_delivery(&cluster.nodes[2]);
    edit(&cluster.nodes[2], |text| format!("{text}# during the outage\n"));
    cluster.crash(&master);
    cluster.node(&master).start();
    cluster.settles();
    ["alpha", "bravo", "charlie"].iter().for_each(|name| cluster.crash(name));
    cluster.nodes.iter_mut().for_each(Node::start);
    cluster.settles();
    shop.set_down(false);
    shop.is_told(&["down", "up"]);
    let node = &cluster.nodes[2];
    let shown = node.ask(&["show", "--json"]).printed();
    assert!(shown.contains("\"revision\":3") && !shown.contains(ATTACHMENT_MARK), "{shown}");
    let exported = fs::read_to_string(node.state().join("cluster.yaml")).unwrap();
    assert!(!exported.contains(ATTACHMENT_MARK), "{exported}");
    eventually("every node has the event", || node.log().find("läden is up again after"));
}

#[test]
fn the_first_line_of_the_status_names_a_check_with_a_warning_as_a_notice() {
    let mut cluster = Cluster::of(1);
    cluster.settles();
    let node = cluster.node("alpha");
    let blog = StubServer::http(|_| response(200, "", ""));
    let check = blog.at("checks: [{name: blog, http: URL, every: 1s, expect: {latency: 1us}}]\n");
    let shop = Shop::told_by(node, |_| check);
    shop.is_told(&["down"]);

    let status = node.ask(&["status"]).printed();
    assert!(status.starts_with("blog has a warning; see quorate check list"), "{status}");
    let report: Value = serde_json::from_str(&node.ask(&["status", "--json"]).printed()).unwrap();
    assert_eq!(report["summary"]["level"], "notice");
}

#[test]
fn a_message_whose_master_died_before_the_answer_comes_again_with_its_id_and_a_mark() {
    let mut cluster = Cluster::of(3);
    let (master, _) = cluster.settles();
    let shop = Shop::watched_by(&cluster.nodes[0]);
    shop.state.lock().unwrap().holds = true;
    shop.set_down(true);
    shop.is_told(&["down"]);
    cluster.crash(&master);
    let messages = shop.is_told(&["down", "down"]);
    assert_eq!(messages[0].0, messages[1].0);
    assert_eq!([&messages[0].1["repetition"], &messages[1].1["repetition"]], [false, true]);
}

/// N5
#[test]
fn people_learn_who_has_acknowledged_and_a_program_gets_only_down_and_up() {
    if !has_time_zones() {
        return;
    }
    let cluster = Cluster::of(3);
    cluster.settles();
    let (node, chat) = (&cluster.nodes[0], StubServer::accepting());
    let shop = Shop::watched_by(node);
    let contact = "contacts:\n  - {name: team, slack: \"URL/hook\", combine: 0s, text: \"{{previous}} \
                   {{if failing >= 2}}most fail{{else if passing >= 2}}most pass{{end}} of {{reports}}\"}\n";
    edit(node, |text| {
        text.replace("contacts:\n", &chat.at(contact)).replace("[hook]", "[hook, team]")
            + "time_zone: Asia/Kolkata\n"
    });
    let next = || eventually("the chat is told", || chat.all().pop()).text("/text");
    shop.set_down(true);
    let outage = next();
    assert!(outage.starts_with('🔴') && outage.contains(" most fail of "), "{outage}");
    cluster.nodes[2].ask(&["ack", "läden"]).printed();
    let seen = next();
    assert!(seen.contains("läden was acknowledged by ") && seen.contains(" IST\n"), "{seen}");
    shop.set_down(false);
    let end = next();
    assert!(end.starts_with('🟢') && end.contains("\ndown most pass of "), "{end}");
    assert_eq!(shop.is_told(&["down", "up"])[1].1["severity"], "critical");
}

#[test]
fn an_open_incident_survives_a_recovery_and_a_join() {
    let mut cluster = Cluster::of(2);
    cluster.settles();
    let shop = Shop::watched_by(&cluster.nodes[0]);
    shop.set_down(true);
    has_recorded_delivery(&cluster.nodes[1]);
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
    has_recorded_delivery(charlie);
    charlie.start();
    charlie.ask(&["wait", "--for", "master", "--timeout", "60s"]).printed();
    shop.set_down(false);
    shop.is_told(&["down", "up"]);
}

#[test]
fn a_cluster_restored_from_its_backup_reports_only_the_end_of_an_open_incident() {
    let mut cluster = Cluster::of(1);
    cluster.settles();
    let node = cluster.node("alpha");
    let shop = Shop::watched_by(node);
    shop.set_down(true);
    has_recorded_delivery(node);
    let backup = node.home.join("shop.backup").display().to_string();
    node.ask(&["backup", &backup]).printed();
    node.end(Signal::KILL);
    fs::remove_dir_all(node.state()).unwrap();
    node.ask(&["init"]).printed();
    node.ask(&["recover", "--generation", "--cluster", "shop", &backup]).printed();
    shop.set_down(false);
    node.start();
    shop.is_told(&["down", "up"]);
}

#[test]
fn without_checks_there_is_no_thread_for_them_and_no_record() {
    let mut cluster = Cluster::of(1);
    cluster.settles();
    let node = cluster.node("alpha");
    let has_thread = || {
        let tasks = fs::read_dir(format!("/proc/{}/task", node.pid().as_raw_nonzero())).unwrap();
        let mut names = tasks.flatten().flat_map(|it| fs::read_to_string(it.path().join("comm")));
        names.any(|name| ["monitor", "uptime"].iter().any(|ours| name.starts_with(ours)))
    };
    assert!(!has_thread());
    let shop = Shop::watched_by(node);
    shop.set_down(true);
    has_recorded_delivery(node);
    assert!(has_thread());
    edit(node, |text| text[..text.find("\nchecks:").unwrap() + 1].to_owned());
    eventually("the threads end, and the record goes", || {
        let state = fs::read_to_string(node.state().join("state")).ok()?;
        (!has_thread() && !state.contains(ATTACHMENT_MARK)).then_some(())
    });
}

/// M28, N17
#[test]
fn a_lost_uplink_is_one_message_when_it_is_back() {
    let cluster = Cluster::of(3);
    cluster.settles();
    let (node, outside) = (&cluster.nodes[0], Unreachable::new());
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
    let chat = StubServer::http_on(outside.listen(), |_| response(200, "", "ok"));
    has_recorded_delivery(node);
    let message = chat.only().text("/text");
    assert!(message.starts_with('🟢') && message.contains("internet"), "{message}");
    assert!(!message.contains("wiki") && !message.contains("mail"), "{message}");
}

/// A port that refuses connections, and that no other test can take.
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

    fn listen(self) -> TcpListener {
        net::listen(&self.socket, 128).unwrap();
        self.socket
    }
}

/// M30
#[test]
fn checks_with_long_intervals_fail_and_recover_together_with_three_others() {
    let cluster = Cluster::of(1);
    cluster.settles();
    let node = &cluster.nodes[0];
    let shop = Shop::told_by(node, |url| {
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
            (record.states.values().filter(|it| it.state.word() == state).count() == 9)
                .then_some(())
        });
    }
}
