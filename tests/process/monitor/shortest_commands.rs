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
fn a_typed_beat_gets_a_zone_only_if_the_machine_and_the_cluster_agree() {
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

    let schedule = ["check", "set", "third", "beat=@midnight", "name=fourth"];
    node.ask(&schedule).refused(2, &["no time zone", "Asia/Tokyo", "Europe/Berlin"]);
    succeed(node, &["set", "time_zone=Japan"]);
    succeed(node, &schedule);
    assert_has(&document(node), &["@daily Asia/Tokyo"]);
}

#[test]
fn all_times_of_a_silence_are_in_one_zone_which_the_command_prints() {
    if !has_time_zones() {
        return;
    }
    let cluster = one_node_in("Asia/Tokyo");
    let node = &cluster.nodes[0];
    succeed(node, &["check", "add", "job", "beat=26h"]);
    succeed(node, &["set", "time_zone=America/Lima"]);
    let silence = |times: &[&str]| {
        let outcome = node.ask(&[&["silence", "job"], times].concat());
        assert_eq!(outcome.code, 0, "{outcome:?}");
        assert_has(&outcome.stderr, &["the times are in the zone America/Lima"]);
        outcome.stderr
    };

    silence(&["--daily", "02:00-04:00"]);
    silence(&["--from", "2099-01-01 02:00", "--until", "04:00"]);
    assert_has(&document(node), &["04:00 America/Lima", "2099-01-01T07:00:00Z", "01T09:00:00Z"]);
    let until = silence(&["--until", "23:30"]);
    assert!(until.contains("T04:30:00Z") || until.contains("T04:29:59Z"), "{until}");

    // In UTC, this time is in the year 10000. The message has the real end of the silence.
    assert_has(&silence(&["--until", "9999-12-31 23:59"]), &["no alerts about job until 2"]);
}

#[test]
fn a_forbidden_text_with_pasted_characters_is_refused_unless_it_is_stored_or_in_single_quotes() {
    let cluster = one_node_in("UTC");
    let node = &cluster.nodes[0];
    let add = ["check", "add", "a", "tcp=127.0.0.1:1", "paused=true"];
    for (text, cause) in [
        ("expect.absent=“Fatal error”", "typographic quotes"),
        ("expect.absent=„Fehler“", "typographic quotes"),
        ("expect.absent='“Fatal error”'", "typographic quotes"),
        ("expect.not_matches=‘Can’t connect’", "typographic quotes"),
        ("expect.absent=\u{a0}Fatal", "invisible character"),
    ] {
        node.ask(&[&add[..], &[text]].concat()).refused(65, &[cause]);
    }
    succeed(node, &[&add[..], &["expect.absent=“Shop” is closed", "expect.body=“Hi”"]].concat());

    let file = cluster.place().join("new.yaml");
    let apply = |absent: &str| {
        std::fs::write(&file, document(node).replace("\"“Shop” is closed\"", absent)).unwrap();
        node.ask(&["apply", file.to_str().unwrap()])
    };
    apply("“Fatal error”").refused(65, &["typographic quotes", "single quotes"]);
    apply("[a,\u{a0}b]").refused(65, &["no-break space"]);
    apply("'“Fatal error”'").printed();
    succeed(node, &["check", "set", "a", "every=1m", "expect.body=Hi"]);

    let path = file.to_str().unwrap();
    let service = "run: [{unit: a}]\ncheck: {http: \"http://a\", expect: {absent: “Error”}}\n";
    std::fs::write(&file, service).unwrap();
    assert_has(&node.ask(&["config", "check", path]).printed(), &["valid", "typographic quotes"]);

    let endpoint = "{name: g, url: 'tcp://127.0.0.1:1', enabled: false, conditions: [CONDITION]}";
    let endpoint = endpoint.replace("CONDITION", "'[BODY] != pat(*“Sold out”*)'");
    std::fs::write(&file, format!("endpoints: [{endpoint}]\n")).unwrap();
    succeed(node, &["import", path, "--apply", "--force"]);
    assert_has(&document(node), &["not_matches", "“Sold out”"]);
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

    succeed(node, &["check", "set", "backup", "beat=0 4 * * *"]);
    assert_has(&document(node), &["\"0 4 * * *\""]);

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
