//! Tests of what `contact add`, `check add` and `silence` do without further options.

use std::sync::Arc;
use std::sync::atomic::{AtomicU16, Ordering};

use crate::support::cluster::Cluster;
use crate::support::cluster_builder::ClusterBuilder;
use crate::support::contacts::assert_has;
use crate::support::node::Node;
use crate::support::polling::eventually;
use crate::support::shop::edit;
use crate::support::skipping::has_time_zones;
use crate::support::stub_server::{StubServer, response};

fn one_node() -> Cluster {
    let cluster = Cluster::of(1);
    cluster.await_settled();
    cluster
}

/// Starts a cluster of one node, whose commands have `zone` in the variable `TZ`.
fn one_node_in(zone: &str) -> Cluster {
    let prefix = vec!["env".to_owned(), format!("TZ={zone}")];
    let cluster = ClusterBuilder::of(1).prefixes(&[prefix]).start();
    cluster.await_settled();
    cluster
}

fn document(node: &Node) -> String {
    node.ask(&["show"]).printed()
}

/// Runs a command that must succeed, and returns its notes.
fn succeed(node: &Node, words: &[&str]) -> String {
    let outcome = node.ask(words);
    assert_eq!(outcome.code, 0, "{}", outcome.stderr);
    outcome.stderr
}

#[test]
fn a_new_contact_becomes_the_default_if_there_is_none_unless_that_is_declined() {
    let cluster = one_node();
    let node = &cluster.nodes[0];
    let receiver = StubServer::accepting();
    let webhook = receiver.at("webhook=URL");

    succeed(node, &["contact", "add", "customer", &webhook, "--no-default"]);
    succeed(node, &["contact", "add", "customer", &webhook]);
    assert!(!document(node).contains("notify"));

    assert_has(&succeed(node, &["contact", "add", "phone", &webhook]), &["default contact"]);
    assert!(!succeed(node, &["contact", "add", "other", &webhook]).contains("default contact"));
    assert_has(&document(node), &["notify:\n  - phone\n"]);
    assert!(!document(node).contains("- other"));
}

#[test]
fn add_replaces_an_entry_of_another_kind_only_with_a_flag() {
    let cluster = one_node();
    let node = &cluster.nodes[0];

    for (noun, first, same_kind, other_kind) in [
        ("check", "http://127.0.0.1:9/", "url=http://127.0.0.1:9/health", "tls=127.0.0.1:9"),
        (
            "contact",
            "ntfy=http://127.0.0.1:9/a",
            "ntfy=http://127.0.0.1:9/b",
            "slack=http://127.0.0.1:9/",
        ),
    ] {
        succeed(node, &[noun, "add", "shop", first, "paused=true"]);
        succeed(node, &[noun, "add", "shop", same_kind, "paused=true"]);
        let before = document(node);

        node.ask(&[noun, "add", "shop", other_kind]).refused(65, &["`shop` exists", "--replace"]);
        assert_eq!(document(node), before);
        succeed(node, &[noun, "add", "shop", other_kind, "paused=true", "--replace"]);
        assert_ne!(document(node), before);
    }
}

#[test]
fn a_url_that_redirects_to_another_host_is_saved_only_with_a_further_key() {
    let cluster = one_node();
    let node = &cluster.nodes[0];
    let login = StubServer::http(|_| response(200, "", "Sign in"));
    let (_, port) = login.address.rsplit_once(':').unwrap();
    let address = format!("http://localhost:{port}/login");
    let location = format!("Location: {address}\r\n");
    let wiki = StubServer::http(move |_| response(302, &location, ""));
    let url = wiki.at("http=URL");

    let before = document(node);
    node.ask(&["check", "add", "wiki", &url]).refused(65, &[&address, "expect=", "redirects=20"]);
    assert_eq!(document(node), before);

    succeed(node, &["check", "add", "wiki", &login.at("http=URL")]);
    node.ask(&["check", "set", "wiki", &url]).refused(65, &[&address]);
    succeed(node, &["check", "add", "wiki", &url, "expect=Sign in"]);
    succeed(node, &["check", "add", "wiki", &url, "redirects=20"]);

    // A check that is stored already can be added again, and has a warning.
    succeed(node, &["check", "add", "wiki", &url, "--no-probe"]);
    succeed(node, &["check", "add", "wiki", &url]);
    eventually("the check warns", || node.ask(&["check", "list"]).stdout.find("1 warning"));
}

/// M16
#[test]
fn the_only_check_has_its_incidents_after_its_removal_is_undone_but_another_target_has_not() {
    let cluster = one_node();
    let node = &cluster.nodes[0];
    let status = Arc::new(AtomicU16::new(503));
    let shared = Arc::clone(&status);
    let site = StubServer::http(move |_| response(shared.load(Ordering::SeqCst), "", ""));
    let add = |customer: &str| {
        let target = site.at(&format!("http=URL/?customer={customer}"));
        succeed(node, &["check", "add", "shop", &target, "every=1s", "fails=1", "--no-probe"]);
    };
    let has_incident = || node.ask(&["incidents"]).printed().contains("shop");
    let await_state = |state: &str| {
        eventually("the check has the state", || node.ask(&["check", "list"]).stdout.find(state));
    };
    let remove = || {
        succeed(node, &["check", "remove", "shop"]);
        // The master has recorded the removal once it has committed anything after it.
        succeed(node, &["check", "add", "other", "beat=1h"]);
        succeed(node, &["beat", "other"]);
        succeed(node, &["check", "remove", "other"]);
    };

    add("acme");
    await_state("1 down");
    status.store(200, Ordering::SeqCst);
    await_state("1 up");
    let archive = node.state().join("uptime/incidents.v1");
    eventually("the incident is archived", || {
        succeed(node, &["backup", node.home.join("backup").to_str().unwrap()]);
        archive.exists().then_some(())
    });

    remove();
    add("bolt");
    await_state("1 up");
    assert!(!has_incident());

    remove();
    add("acme");
    await_state("1 up");
    assert!(has_incident());
}

#[test]
fn a_typed_schedule_gets_the_zone_of_the_cluster_or_else_of_the_machine() {
    if !has_time_zones() {
        return;
    }
    let cluster = one_node_in("Asia/Tokyo");
    let node = &cluster.nodes[0];

    succeed(node, &["check", "add", "first", "beat=0 3 * * *"]);
    succeed(node, &["check", "add", "second", "beat=CRON_TZ=UTC 0 4 * * *"]);
    succeed(node, &["check", "add", "third", "beat=26h"]);
    succeed(node, &["silence", "first", "--daily", "2am to 4am"]);
    assert_has(&document(node), &["0 3 * * * Asia/Tokyo", "0 4 * * * UTC\"", "04:00 Asia/Tokyo"]);

    // The entries keep their zone when the local one changes.
    succeed(node, &["set", "time_zone=Europe/Berlin"]);
    succeed(node, &["check", "set", "first", "beat=0 5 * * *"]);
    assert_has(&document(node), &["0 5 * * * Asia/Tokyo"]);
    succeed(node, &["silence", "first", "--daily", "2am to 4am", "--end"]);
    assert!(!document(node).contains("silences"));

    succeed(node, &["check", "set", "third", "beat=@midnight", "name=fourth"]);
    succeed(node, &["silence", "--all", "--weekly", "Sun 02:00-04:00"]);
    assert_has(&document(node), &["@daily Europe/Berlin", "Sun 02:00-04:00 Europe/Berlin"]);
}

#[test]
fn a_stored_schedule_without_a_zone_stays_in_utc_when_its_command_is_repeated() {
    if !has_time_zones() {
        return;
    }
    let cluster = one_node_in("Asia/Tokyo");
    let node = &cluster.nodes[0];
    let checks = "checks: [{name: backup, beat: \"0 3 * * *\"}]";
    let silences = "silences: [{daily: \"02:00-04:00\", checks: [backup]}]";
    edit(node, |text| format!("{text}{checks}\n{silences}\n"));
    let add = ["check", "add", "backup", "beat=0 3 * * *"];
    let silence = ["silence", "backup", "--daily", "02:00-04:00"];

    let before = document(node);
    succeed(node, &add);
    succeed(node, &silence);
    assert_eq!(document(node), before);

    succeed(node, &[&silence[..], &["--end"]].concat());
    assert!(!document(node).contains("silences"));
}

#[test]
fn a_schedule_without_a_zone_is_refused_if_the_local_zone_has_no_name() {
    let cluster = one_node_in("XYZ-9:13");
    let node = &cluster.nodes[0];
    node.ask(&["check", "add", "backup", "beat=0 3 * * *"]).refused(2, &["no time zone"]);
    succeed(node, &["check", "add", "backup", "beat=0 3 * * * UTC"]);
}
