//! The reports, pages and history of a cluster with checks, directly and behind nginx.

use std::io::Write;

use rustix::process::Signal;
use serde_json::{Value, json};

use super::answers;
use super::balancers::{found, recipe};
use super::browser;
use super::nginx::start_nginx;
use super::{Reply, connect, door, founded, get, read_to_end, shows, start_monitoring};
use crate::lab::support::host::python;
use crate::lab::support::namespace_cluster::NamespaceCluster;
use crate::lab::support::stub_site::StubSite;
use crate::support::cluster::{Cluster, unused_address};
use crate::support::command::run;
use crate::support::polling::eventually;

const CHECKS: &str = r#"public:
  title: "R&D </title><u> @@headline@@"
  text: "First <u>line\nSecond line"
  link: "https://example.net/\"><u>#about"
  logo: data:image/gif;base64,R0lGODlhAQABAAAAACH5BAEKAAEALAAAAAABAAEAAAICTAEAOw==
checks:
  - {name: "</script><u>web", http: "http://DOOR/liveness", every: 1s, public: true, on: each}
  - {name: job, beat: 1h, public: true, group: Batch}
  - {name: internal, http: "http://DOOR/nothing", every: 1s, confirm: 100ms}"#;
const STATUS: &str = "/public/status.json";
const WEB_BADGE: &str = "badge/state/%3C%2Fscript%3E%3Cu%3Eweb.svg";
const FILES: [&str; 7] =
    ["", "status.json", "feed.atom", "feed.json", "badge.svg", "badge/uptime/job.svg", WEB_BADGE];

#[test]
fn the_public_sees_an_outage_without_its_details_and_operators_see_everything() {
    let mut cluster = founded(3);
    let bravo = door(&cluster, "bravo");
    start_monitoring(&mut cluster, &CHECKS.replace("DOOR", &bravo));
    assert_eq!(get(&bravo, "/beat/job/fail?msg=confidential").status, 200);
    shows(&bravo, "/checks/internal", "/states/0/state", "down");
    cluster.nodes[0].ask(&["note", "--check", "internal", "confidential"]).printed();
    cluster.nodes[0].ask(&["note", "--check", "job", "<u>soon"]).printed();
    shows(&bravo, STATUS, "/notes/0/text", "<u>soon");
    let status = shows(&bravo, STATUS, "/checks/0/state", "up");
    assert_eq!(status["headline"], "job is down");
    assert_eq!(status["incidents"][0]["check"], "job");
    assert!(get(&bravo, "/incidents").body.contains("confidential"));
    for file in FILES {
        let reply = visit(&bravo, &format!("/public/{file}"), 200);
        assert_eq!(reply.line("Cross-Origin-Resource-Policy"), Some("cross-origin"));
        assert!(file.ends_with(".json") || !reply.body.contains("<u>"), "{reply:?}");
    }
    for path in
        ["/public/badge/state/internal.svg", "/public/../checks", "/publicity", "/a/../public"]
    {
        visit(&bravo, path, 404);
    }
    if let Some(python) = python() {
        assert!(texts_of_xml(python, &bravo, WEB_BADGE).contains("</script><u>web: up"));
        assert!(texts_of_xml(python, &bravo, "feed.atom").contains("<u>soon"));
    }
    assert_eq!(get(&bravo, "/public/feed.json").json()["items"][1]["title"], "job is down");
    behind_nginx_and_in_a_browser(&cluster);
    cluster.crash("alpha");
    cluster.crash("charlie");
    shows(&bravo, STATUS, "/state", "unknown");
    assert!(get(&bravo, "/public/feed.atom").body.contains("is unknown</subtitle>"));
    eventually("no verdict is exported", || {
        let metrics = get(&bravo, "/metrics").body;
        let has_verdicts = ["\nquorate_check_up{", "\nquorate_incidents_open"]
            .iter()
            .any(|it| metrics.contains(it));
        (metrics.contains("\nquorate_record_current 0") && !has_verdicts).then_some(())
    });
}

#[test]
fn the_cluster_can_count_warnings_as_outages_and_a_check_can_opt_out() {
    let (mut cluster, site) = (founded(1), StubSite::start());
    let slow = format!("http: 'http://{}/', expect: {{latency: 1us}}, every: 1s", site.address);
    let checks = format!("[{{name: shop, {slow}}}, {{name: blog, {slow}, warning: warning}}]");
    start_monitoring(&mut cluster, &format!("checks: {checks}\nwarning: down"));
    let door = &cluster.nodes[0].http;
    shows(door, "/checks/blog", "/states/0/state", "warning");
    eventually("the metrics count only shop as down", || {
        let metrics = get(door, "/metrics").body;
        let series = ["quorate_check_up{check=\"shop\"} 0", "quorate_check_up{check=\"blog\"} 1"];
        series.iter().all(|it| metrics.contains(it)).then_some(())
    });
}

/// M19, M20
#[test]
fn a_warning_is_amber_counts_as_up_and_hides_no_outage_through_a_failover() {
    let (mut cluster, site) = (founded(3), StubSite::start());
    let address = &site.address;
    let text = format!(
        "checks: [{{name: shop, http: 'http://{address}/', expect: {{latency: 1us}}, every: 1s, \
         confirm: 100ms, public: true, severity: error, description: confidential}}]\n\
         contacts: [{{name: hook, webhook: 'http://{address}/hook'}}]\nnotify: [hook]\nwatch: false"
    );
    start_monitoring(&mut cluster, &text);
    let (master, _) = cluster.settles();
    let node = cluster.nodes.iter().position(|node| node.name != master).unwrap();
    let door = cluster.nodes[node].http.clone();
    let is_told = |state: &str, count: usize| {
        let words = format!("\"state\":\"{state}\"");
        eventually(&format!("{count} {words}"), || {
            (site.received(&[&words]) >= count).then_some(())
        });
    };
    shows(&door, "/checks/shop", "/states/0/state", "warning");
    is_told("down", 1);
    shows(&door, STATUS, "/incidents/0/state", "degraded");
    assert!(visit(&door, "/public/badge/state/shop.svg", 200).body.contains("shop: degraded"));
    assert!(visit(&door, "/public/feed.atom", 200).body.contains("<title>shop is degraded"));
    eventually("the metrics count it as up", || {
        let metrics = get(&door, "/metrics").body;
        let series = ["quorate_check_up{check=\"shop\"} 1", "state=\"warning\"} 1"];
        series.iter().all(|it| metrics.contains(it)).then_some(())
    });
    let uptime = eventually("a second is counted", || {
        get(&door, "/checks/shop").json()["states"][0]["uptime_24h_ppm"].as_u64()
    });
    assert_eq!(uptime, 1_000_000);
    let listed = cluster.nodes[node].ask(&["checks"]).printed();
    assert!(listed.contains("1 warning;") && listed.contains("expected at most"), "{listed}");
    site.fail();
    shows(&door, STATUS, "/headline", "shop is down");
    is_told("down", 2);
    cluster.crash(&master);
    site.recover();
    is_told("up", 1);
    shows(&door, "/checks/shop", "/states/0/state", "warning");
    let incidents = get(&door, "/incidents").json()["incidents"].take();
    let kind = |it: &Value| json!([it["warning"], it["severity"], it["ended"].is_null()]);
    let kinds: Value = incidents.as_array().unwrap().iter().map(kind).collect();
    assert_eq!(kinds, json!([[true, "warning", true], [false, "error", false]]));
    // Links in alerts have the first name, or the one under which an incident began.
    let rename = |old: &str, new: &str| {
        let words = ["check", "set", old, &format!("name={new}"), "--no-probe"];
        cluster.nodes[node].ask(&words).printed();
        shows(&door, &format!("/checks/{old}"), "/states/0/name", new);
    };
    rename("shop", "store");
    site.fail();
    shows(&door, "/checks/store", "/states/0/state", "down");
    rename("store", "outlet");
    shows(&door, "/checks/shop", "/states/0/name", "outlet");
}

/// M22
#[test]
fn planned_work_is_neither_downtime_nor_a_public_incident_until_it_is_over() {
    let (mut cluster, site) = (founded(1), StubSite::start());
    let check = |name, group| {
        let keys = format!("group: {group}, every: 1s, confirm: 100ms, public: true");
        format!("{{name: {name}, http: 'http://{}/', {keys}}}", site.address)
    };
    let checks = [check("shop", "web"), check("wiki", "office"), check("other", "rest")].join(", ");
    let window = "{monthly: '1 00:00-last 24:00', group: office}";
    start_monitoring(&mut cluster, &format!("checks: [{checks}]\nsilences: [{window}]"));
    let (node, door) = (&cluster.nodes[0], &cluster.nodes[0].http);
    assert!(node.ask(&["silence", "--group", "shop", "--for", "1h"]).stderr.contains("`group`"));
    node.ask(&["silence", "--group", "web", "--for", "1h"]).printed();
    site.fail();
    let report = eventually("the outage beside the planned work is counted", || {
        let report: Value =
            serde_json::from_str(&node.ask(&["report", "--json"]).printed()).ok()?;
        (report["checks"][2]["down_ms"].as_u64() >= Some(3000)).then_some(report)
    });
    for planned in &report["checks"].as_array().unwrap()[..2] {
        assert_eq!([&planned["down_ms"], &planned["incidents"]], [0, 0], "{report}");
    }
    shows(door, "/checks/shop", "/states/0/state", "down");
    let status = shows(door, STATUS, "/checks/2/state", "down");
    assert_eq!([&status["checks"][0]["state"], &status["checks"][1]["state"]], ["maintenance"; 2]);
    assert_eq!(status["incidents"].as_array().unwrap().len(), 1, "{status}");
    assert_eq!(get(door, "/public/feed.json").json()["items"].as_array().unwrap().len(), 1);
    node.ask(&["silence", "--group", "web", "--end"]).printed();
    eventually("what outlasts the work is public", || {
        get(door, "/public/feed.atom").body.contains("<title>shop is down").then_some(())
    });
}

/// What a visitor gets, which must have that status and nothing private.
fn visit(address: &str, path: &str, status: u16) -> Reply {
    let mut stream = connect(address);
    write!(stream, "GET {path} HTTP/1.0\r\nHost: status.example\r\n\r\n").unwrap();
    let all = read_to_end(stream);
    for private in ["alpha", "bravo", "charlie", "127.", "liveness", "internal", "confidential"] {
        assert!(!all.contains(private), "{path} reveals {private}: {all}");
    }
    Reply::of(&all).filter(|it| it.status == status).unwrap_or_else(|| panic!("{path}: {all}"))
}

fn texts_of_xml(python: &[String], address: &str, file: &str) -> String {
    let script = "import sys, xml.etree.ElementTree as x; print(*x.XML(sys.argv[1]).itertext())";
    run(python, ["-c", script, &get(address, &format!("/public/{file}")).body]).printed()
}

fn behind_nginx_and_in_a_browser(cluster: &Cluster) {
    let Some(nginx) = found("nginx") else { return };
    let front = unused_address();
    let mut rules = recipe("public-nginx").replace("listen 80;", &format!("listen {front};"));
    for (number, node) in (1..).zip(&cluster.nodes) {
        rules = rules.replace(&format!("10.0.0.{number}:9902"), &node.http);
    }
    let _nginx = start_nginx(&nginx, cluster, &rules);
    answers(&front);
    for file in FILES {
        visit(&front, &format!("/status/{file}"), 200);
    }
    for path in ["/checks", "/status/checks", "/status/../checks", "/status/%252e%252e/checks"] {
        visit(&front, path, 404);
    }
    browser::play("public_page.mjs", cluster, &[&front]);
}

#[test]
fn a_node_that_missed_an_outage_copies_its_history_and_keeps_it_through_a_restart() {
    let mut cluster = founded(3);
    start_monitoring(&mut cluster, "checks: [{name: job, beat: 1h}]");
    let [alpha, bravo, charlie] = ["alpha", "bravo", "charlie"].map(|name| door(&cluster, name));
    assert_eq!(get(&alpha, "/public/").status, 404, "nothing is public by default");
    let down_ms = |address: &str| -> u64 {
        let series = get(address, "/uptime?step=hour&check=job").json();
        series["checks"][0]["down_ms"].as_array().unwrap().iter().flat_map(|it| it.as_u64()).sum()
    };
    cluster.crash("charlie");
    assert_eq!(get(&alpha, "/beat/job/fail").status, 200);
    eventually("downtime is counted", || {
        (down_ms(&alpha).min(down_ms(&bravo)) >= 3000).then_some(())
    });
    assert_eq!(get(&alpha, "/beat/job").status, 200);
    shows(&alpha, "/checks", "/checks/0/state", "up");
    cluster.node("charlie").start();
    answers(&charlie);
    eventually("charlie has it", || (down_ms(&charlie) >= 3000).then_some(()));
    cluster.crash("alpha");
    cluster.crash("bravo");
    shows(&charlie, "/checks", "/checks/0/state", "unknown");
    let before = down_ms(&charlie);
    assert_eq!(cluster.node("charlie").end(Signal::TERM), 0);
    cluster.node("charlie").start();
    answers(&charlie);
    assert_eq!(down_ms(&charlie), before);
}

#[test]
fn a_renamed_check_keeps_its_history_and_its_incidents_with_their_keys() {
    let mut cluster = founded(1);
    start_monitoring(&mut cluster, "checks: [{name: job, beat: 1h, public: true}]");
    let (node, alpha) = (&cluster.nodes[0], door(&cluster, "alpha"));
    let down_ms = || {
        node.ask(&["report", "--json"]).printed().parse::<Value>().unwrap()["checks"][0]["down_ms"]
            .as_u64()
            .unwrap()
    };
    for path in ["/beat/job/fail", "/beat/job", "/beat/job/fail"] {
        assert_eq!(get(&alpha, path).status, 200);
    }
    node.ask(&["ack", "job"]).printed();
    eventually("downtime is counted", || (down_ms() >= 3000).then_some(()));
    let incidents = |name: &str| {
        let report = get(&alpha, &format!("/checks/{name}")).json();
        let all = report["incidents"].as_array().unwrap().iter();
        all.map(|it| ["key", "since", "ended", "acknowledged_by"].map(|key| it[key].clone()))
            .collect::<Vec<_>>()
    };
    let before = incidents("job");
    assert_eq!(before.len(), 2);
    for (old, new, name) in [
        ("name: job", "name: backup", "backup"),
        ("name: backup, beat: 1h", "name: nightly, was: backup, beat: 2h", "nightly"),
    ] {
        let (file, counted) = (cluster.place().join("renamed.yaml"), down_ms());
        std::fs::write(&file, node.ask(&["show"]).printed().replace(old, new)).unwrap();
        node.ask(&["apply", file.to_str().unwrap()]).printed();
        assert!(down_ms() >= counted);
        assert_eq!(incidents(name), before);
        node.ask(&["note", "--check", name, "renamed"]).printed();
        assert_eq!(incidents(name), before, "also once the master has recorded the rename");
        shows(&alpha, STATUS, "/incidents/1/check", name);
    }
}

#[test]
fn a_node_that_is_cut_from_the_master_gets_the_record_through_a_peer_or_shows_unknown() {
    let Some(led) = NamespaceCluster::of(3) else { return };
    let [alpha, _, charlie] = &led.cluster.nodes[..] else { unreachable!() };
    let apply = |old: &str, new: &str| {
        let file = led.cluster.place().join("monitoring.yaml");
        std::fs::write(&file, alpha.ask(&["show"]).printed().replacen(old, new, 1)).unwrap();
        alpha.ask(&["apply", file.to_str().unwrap()]).printed();
    };
    let is_shown = |name: &str, state: &str| {
        eventually(&format!("charlie shows {name} as {state}"), || {
            let report: Value = charlie.ask(&["checks", "--json"]).stdout.parse().ok()?;
            let check = &report["checks"][0];
            (check["name"] == name && check["state"] == state).then_some(())
        });
    };
    apply("nodes:", "checks: [{name: job, beat: 1h}]\nnodes:");
    alpha.ask(&["beat", "job"]).printed();
    is_shown("job", "up");
    led.network.cut(0, 2);
    led.notices_silence("charlie", "alpha");
    apply("name: job", "name: backup");
    is_shown("backup", "up");
    charlie.ask(&["beat", "backup", "--fail", "no space"]).printed();
    is_shown("backup", "down");
    led.network.cut(1, 2);
    is_shown("backup", "unknown");
}
