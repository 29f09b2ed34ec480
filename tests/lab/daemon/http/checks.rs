//! Tests of the reports, public pages and history of a cluster with checks. They are fetched
//! directly and through nginx.

use std::io::Write;

use rustix::process::Signal;
use serde_json::{Value, json};

use super::await_listening;
use super::balancers::{found, recipe};
use super::browser;
use super::nginx::start_nginx;
use super::{
    Reply, await_json_value, connect, founded, get, http_address, read_to_end, start_monitoring,
};
use crate::lab::support::host::python;
use crate::lab::support::namespace_cluster::NamespaceCluster;
use crate::lab::support::stub_site::StubSite;
use crate::lab::support::weights;
use crate::support::cluster::{Cluster, unused_address};
use crate::support::command::run;
use crate::support::load::await_room;
use crate::support::polling::eventually;

/// The monitoring configuration. `DOOR` is a placeholder for a node's HTTP address. The names and
/// texts contain HTML markup, to test that the pages escape it.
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
/// The path of the badge for the check `</script><u>web`, relative to `/public/`.
const WEB_BADGE: &str = "badge/state/%3C%2Fscript%3E%3Cu%3Eweb.svg";
/// The files that are served below `/public/`.
const FILES: [&str; 7] =
    ["", "status.json", "feed.atom", "feed.json", "badge.svg", "badge/uptime/job.svg", WEB_BADGE];

#[test]
fn the_public_sees_an_outage_without_its_details_and_operators_see_everything() {
    await_room(weights::BROWSER);
    let mut cluster = founded(3);
    let bravo = http_address(&cluster, "bravo");
    start_monitoring(&mut cluster, &CHECKS.replace("DOOR", &bravo));

    // Cause one outage of a public check and one of a private check. Private details contain the
    // word `confidential`, and `visit` asserts that no public reply contains it.
    assert_eq!(get(&bravo, "/beat/job/fail?msg=confidential").status, 200);
    await_json_value(&bravo, "/checks/internal", "/states/0/state", "down");
    cluster.nodes[0].ask(&["note", "--check", "internal", "confidential"]).printed();
    cluster.nodes[0].ask(&["note", "--check", "job", "<u>soon"]).printed();
    await_json_value(&bravo, STATUS, "/notes/0/text", "<u>soon");

    let status = await_json_value(&bravo, STATUS, "/checks/0/state", "up");
    assert_eq!(status["headline"], "job is down");
    assert_eq!(status["incidents"][0]["check"], "job");
    assert!(get(&bravo, "/incidents").body.contains("confidential"));

    // Other sites may embed every public file. Markup is escaped everywhere except in JSON.
    for file in FILES {
        let reply = visit(&bravo, &format!("/public/{file}"), 200);
        assert_eq!(reply.line("Cross-Origin-Resource-Policy"), Some("cross-origin"));
        assert!(file.ends_with(".json") || !reply.body.contains("<u>"), "{reply:?}");
    }

    // No path leads to the private check, or out of `/public/`.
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

    // Without a quorum, the remaining node must report the state as unknown.
    cluster.crash("alpha");
    cluster.crash("charlie");
    await_json_value(&bravo, STATUS, "/state", "unknown");
    assert!(get(&bravo, "/public/feed.atom").body.contains("is unknown</subtitle>"));
    eventually("the metrics contain no check results or incidents", || {
        let metrics = get(&bravo, "/metrics").body;
        let has_verdicts = ["\nquorate_check_up{", "\nquorate_incidents_open"]
            .iter()
            .any(|it| metrics.contains(it));
        (metrics.contains("\nquorate_record_current 0") && !has_verdicts).then_some(())
    });
}

#[test]
fn the_cluster_can_count_warnings_as_outages_and_a_check_can_opt_out() {
    let mut cluster = founded(1);
    let site = StubSite::start();
    let slow = format!("http: 'http://{}/', expect: {{latency: 1us}}, every: 1s", site.address);
    let checks = format!("[{{name: shop, {slow}}}, {{name: blog, {slow}, warning: warning}}]");
    start_monitoring(&mut cluster, &format!("checks: {checks}\nwarning: down"));
    let http = &cluster.nodes[0].http;

    await_json_value(http, "/checks/blog", "/states/0/state", "warning");
    eventually("the metrics count only shop as down", || {
        let metrics = get(http, "/metrics").body;
        let series = ["quorate_check_up{check=\"shop\"} 0", "quorate_check_up{check=\"blog\"} 1"];
        series.iter().all(|it| metrics.contains(it)).then_some(())
    });
}

/// M19, M20
#[test]
fn a_warning_counts_as_up_and_does_not_hide_an_outage_across_a_failover() {
    let mut cluster = founded(3);
    let site = StubSite::start();
    let address = &site.address;
    let text = format!(
        "checks: [{{name: shop, http: 'http://{address}/', expect: {{latency: 1us}}, every: 1s, \
         confirm: 100ms, public: true, severity: error, description: confidential}}]\n\
         contacts: [{{name: hook, webhook: 'http://{address}/hook'}}]\nnotify: [hook]\nwatch: false"
    );
    start_monitoring(&mut cluster, &text);
    let (master, _) = cluster.await_settled();
    let follower = cluster.nodes.iter().position(|node| node.name != master).unwrap();
    let http = cluster.nodes[follower].http.clone();
    let await_alerts = |state: &str, count: usize| {
        let pattern = format!("\"state\":\"{state}\"");
        eventually(&format!("the webhook has received {count} alerts with {pattern}"), || {
            (site.received(&[&pattern]) >= count).then_some(())
        });
    };

    // The site always exceeds the latency limit of 1 µs, so its check has the state `warning`. The
    // alert to a webhook reports this state as `down`.
    await_json_value(&http, "/checks/shop", "/states/0/state", "warning");
    await_alerts("down", 1);
    await_json_value(&http, STATUS, "/incidents/0/state", "degraded");
    assert!(visit(&http, "/public/badge/state/shop.svg", 200).body.contains("shop: degraded"));
    assert!(visit(&http, "/public/feed.atom", 200).body.contains("<title>shop is degraded"));

    eventually("the metrics count shop as up", || {
        let metrics = get(&http, "/metrics").body;
        let series = ["quorate_check_up{check=\"shop\"} 1", "state=\"warning\"} 1"];
        series.iter().all(|it| metrics.contains(it)).then_some(())
    });
    let uptime = eventually("the uptime has a first sample", || {
        get(&http, "/checks/shop").json()["states"][0]["uptime_24h_ppm"].as_u64()
    });
    assert_eq!(uptime, 1_000_000);
    let listed = cluster.nodes[follower].ask(&["checks"]).printed();
    assert!(listed.contains("1 warning;") && listed.contains("expected at most"), "{listed}");

    // A real outage during the warning causes a second alert.
    site.fail();
    await_json_value(&http, STATUS, "/headline", "shop is down");
    await_alerts("down", 2);

    cluster.crash(&master);
    site.recover();
    await_alerts("up", 1);
    await_json_value(&http, "/checks/shop", "/states/0/state", "warning");

    // Each entry of `kinds` describes one incident: whether it is a warning, its severity, and
    // whether it is open. The newest incident is an open warning, and the one before it is an
    // outage that has ended.
    let incidents = get(&http, "/incidents").json()["incidents"].take();
    let kind = |incident: &Value| {
        json!([incident["warning"], incident["severity"], incident["ended"].is_null()])
    };
    let kinds: Value = incidents.as_array().unwrap().iter().map(kind).collect();
    assert_eq!(kinds, json!([[true, "warning", true], [false, "error", false]]));

    // Alerts link to a check by name, so those links must keep working after a rename. The name in
    // a link is either the check's original name, or the name that it had when the incident began.
    let rename = |old: &str, new: &str| {
        let arguments = ["check", "set", old, &format!("name={new}"), "--no-probe"];
        cluster.nodes[follower].ask(&arguments).printed();
        await_json_value(&http, &format!("/checks/{old}"), "/states/0/name", new);
    };
    rename("shop", "store");
    site.fail();
    await_json_value(&http, "/checks/store", "/states/0/state", "down");
    rename("store", "outlet");
    await_json_value(&http, "/checks/shop", "/states/0/name", "outlet");
}

/// M22
#[test]
fn an_outage_during_a_silence_is_neither_downtime_nor_public_until_the_silence_ends() {
    let mut cluster = founded(1);
    let site = StubSite::start();
    let check = |name, group| {
        let keys = format!("group: {group}, every: 1s, confirm: 100ms, public: true");
        format!("{{name: {name}, http: 'http://{}/', {keys}}}", site.address)
    };
    let checks = [check("shop", "web"), check("wiki", "office"), check("other", "rest")].join(", ");
    // This maintenance window lasts from the first to the last day of every month, so it always
    // silences the group `office`, which contains the check `wiki`. The check `shop` is silenced by
    // a command below, and `other` never is.
    let window = "{monthly: '1 00:00-last 24:00', group: office}";
    start_monitoring(&mut cluster, &format!("checks: [{checks}]\nsilences: [{window}]"));
    let node = &cluster.nodes[0];
    let http = &node.http;

    // `shop` is the name of a check, not of a group, so the first command is rejected.
    assert!(node.ask(&["silence", "--group", "shop", "--for", "1h"]).stderr.contains("`group`"));
    node.ask(&["silence", "--group", "web", "--for", "1h"]).printed();
    site.fail();

    let report = eventually("the check without a silence has downtime", || {
        let report: Value =
            serde_json::from_str(&node.ask(&["report", "--json"]).printed()).ok()?;
        (report["checks"][2]["down_ms"].as_u64() >= Some(3000)).then_some(report)
    });
    for silenced in &report["checks"].as_array().unwrap()[..2] {
        assert_eq!([&silenced["down_ms"], &silenced["incidents"]], [0, 0], "{report}");
    }

    await_json_value(http, "/checks/shop", "/states/0/state", "down");
    let status = await_json_value(http, STATUS, "/checks/2/state", "down");
    assert_eq!([&status["checks"][0]["state"], &status["checks"][1]["state"]], ["maintenance"; 2]);
    assert_eq!(status["incidents"].as_array().unwrap().len(), 1, "{status}");
    assert_eq!(get(http, "/public/feed.json").json()["items"].as_array().unwrap().len(), 1);

    node.ask(&["silence", "--group", "web", "--end"]).printed();
    eventually("the outage is public after the silence has ended", || {
        get(http, "/public/feed.atom").body.contains("<title>shop is down").then_some(())
    });
}

/// Fetches `path` as an anonymous visitor. Asserts that the reply has `status` and reveals no
/// private names or addresses.
fn visit(address: &str, path: &str, status: u16) -> Reply {
    let mut stream = connect(address);
    write!(stream, "GET {path} HTTP/1.0\r\nHost: status.example\r\n\r\n").unwrap();
    let response = read_to_end(stream);

    for private in ["alpha", "bravo", "charlie", "127.", "liveness", "internal", "confidential"] {
        assert!(!response.contains(private), "{path} reveals {private}: {response}");
    }
    match Reply::of(&response) {
        Some(reply) if reply.status == status => reply,
        _ => panic!("{path}: {response}"),
    }
}

/// Parses the public `file` with Python's XML parser, and returns its text content.
fn texts_of_xml(python: &[String], address: &str, file: &str) -> String {
    let script = "import sys, xml.etree.ElementTree as x; print(*x.XML(sys.argv[1]).itertext())";
    run(python, ["-c", script, &get(address, &format!("/public/{file}")).body]).printed()
}

/// Asserts that nginx, configured as in the manual, serves only the public files. Then opens the
/// public page in a browser.
fn behind_nginx_and_in_a_browser(cluster: &Cluster) {
    let Some(nginx) = found("nginx") else { return };
    let front = unused_address();

    let mut rules = recipe("public-nginx").replace("listen 80;", &format!("listen {front};"));
    for (number, node) in (1..).zip(&cluster.nodes) {
        rules = rules.replace(&format!("10.0.0.{number}:9902"), &node.http);
    }

    let _nginx = start_nginx(&nginx, cluster, &rules);
    await_listening(&front);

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
    let alpha = http_address(&cluster, "alpha");
    let bravo = http_address(&cluster, "bravo");
    let charlie = http_address(&cluster, "charlie");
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
    await_json_value(&alpha, "/checks", "/checks/0/state", "up");

    cluster.node("charlie").start();
    await_listening(&charlie);
    eventually("charlie has copied the downtime", || (down_ms(&charlie) >= 3000).then_some(()));

    // Stop the other nodes, so that charlie can only get the history from its own disk.
    cluster.crash("alpha");
    cluster.crash("bravo");
    await_json_value(&charlie, "/checks", "/checks/0/state", "unknown");
    let before = down_ms(&charlie);

    assert_eq!(cluster.node("charlie").end(Signal::TERM), 0);
    cluster.node("charlie").start();
    await_listening(&charlie);
    assert_eq!(down_ms(&charlie), before);
}

#[test]
fn a_renamed_check_keeps_its_history_and_its_incidents_with_their_keys() {
    let mut cluster = founded(1);
    start_monitoring(&mut cluster, "checks: [{name: job, beat: 1h, public: true}]");
    let node = &cluster.nodes[0];
    let alpha = http_address(&cluster, "alpha");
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
        all.map(|incident| {
            ["key", "since", "ended", "acknowledged_by"].map(|key| incident[key].clone())
        })
        .collect::<Vec<_>>()
    };
    let before = incidents("job");
    assert_eq!(before.len(), 2);

    // The first rename is detected automatically. The second also changes the check's interval, and
    // states the former name with `was`.
    for (old, new, name) in [
        ("name: job", "name: backup", "backup"),
        ("name: backup, beat: 1h", "name: nightly, was: backup, beat: 2h", "nightly"),
    ] {
        let file = cluster.place().join("renamed.yaml");
        let counted = down_ms();
        std::fs::write(&file, node.ask(&["show"]).printed().replace(old, new)).unwrap();
        node.ask(&["apply", file.to_str().unwrap()]).printed();
        assert!(down_ms() >= counted);
        assert_eq!(incidents(name), before);
        // So far the rename is only in cluster.yaml. The replicated monitoring state takes it over
        // when that state is next written, so force a write by adding a note.
        node.ask(&["note", "--check", name, "renamed"]).printed();
        assert_eq!(incidents(name), before, "the incidents changed when the rename was recorded");
        await_json_value(&alpha, STATUS, "/incidents/1/check", name);
    }
}

#[test]
fn a_node_cut_off_from_the_master_gets_check_states_from_a_peer_or_shows_unknown() {
    let Some(scene) = NamespaceCluster::of(3) else { return };
    let [alpha, _, charlie] = &scene.cluster.nodes[..] else { unreachable!() };

    let apply = |old: &str, new: &str| {
        let file = scene.cluster.place().join("monitoring.yaml");
        std::fs::write(&file, alpha.ask(&["show"]).printed().replacen(old, new, 1)).unwrap();
        alpha.ask(&["apply", file.to_str().unwrap()]).printed();
    };
    let await_on_charlie = |name: &str, state: &str| {
        eventually(&format!("charlie shows {name} as {state}"), || {
            let report: Value = charlie.ask(&["checks", "--json"]).stdout.parse().ok()?;
            let check = &report["checks"][0];
            (check["name"] == name && check["state"] == state).then_some(())
        });
    };

    apply("nodes:", "checks: [{name: job, beat: 1h}]\nnodes:");
    alpha.ask(&["beat", "job"]).printed();
    await_on_charlie("job", "up");

    // Cut charlie off from the master. It still reaches bravo.
    scene.network.cut(0, 2);
    scene.await_unreachable("charlie", "alpha");
    apply("name: job", "name: backup");
    await_on_charlie("backup", "up");
    charlie.ask(&["beat", "backup", "--fail", "no space"]).printed();
    await_on_charlie("backup", "down");

    // Cut charlie off from bravo too.
    scene.network.cut(1, 2);
    await_on_charlie("backup", "unknown");
}
