//! Tests of the defaults that an import chooses or overrides: default contacts, redirects, grace
//! times, schemes and names.

use std::fs;

use quorate_monitor::settings;

use super::assert_has;
use crate::support::cluster::Cluster;
use crate::support::command::Outcome;
use crate::support::importing::import;

/// Returns a backup of uptime-kuma, in which only the second of two contacts has no check.
/// `marked` is added to the settings of that contact.
fn kuma(marked: &str) -> String {
    format!(
        r#"{{"version": "1.23.0", "notificationList": [
          {{"id": 1, "name": "customer",
            "config": {{"type": "slack", "slackwebhookURL": "http://127.0.0.1:1/a"}}}},
          {{"id": 2, "name": "ops",
            "config": {{"type": "slack", "slackwebhookURL": "http://127.0.0.1:1/b" {marked}}}}}],
          "monitorList": [{{"id": 1, "name": "shop", "type": "ping", "hostname": "127.0.0.1",
            "active": false, "notificationIDList": {{"1": true}}}}]}}"#
    )
}

fn settled() -> Cluster {
    let cluster = Cluster::of(1);
    cluster.await_settled();
    cluster
}

fn apply(cluster: &Cluster, text: &str, flags: &[&str]) -> Outcome {
    let file = cluster.place().join("imported");
    fs::write(&file, text).unwrap();
    let command = ["import", file.to_str().unwrap(), "--apply", "--force", "--no-probe"];
    cluster.nodes[0].ask(&[&command, flags].concat())
}

/// Returns the default contacts, and then each check with the contacts that it alerts.
fn recipients(cluster: &Cluster) -> String {
    let text = cluster.nodes[0].ask(&["show"]).printed();
    let config = settings::parse(&text).unwrap().unwrap().config;
    let checks =
        config.checks.iter().map(|(name, it)| format!("; {name}: {}", it.notify.join(" ")));
    config.watch.notify.join(" ") + &String::from_iter(checks)
}

#[test]
fn an_import_makes_the_marked_or_the_most_alerted_contact_the_default_unless_declined() {
    for (marked, flags, expected) in [
        (r#", "isDefault": true"#, &[][..], "ops; shop: customer"),
        ("", &[], "customer; shop: customer"),
        (r#", "isDefault": true"#, &["--no-default"], "; shop: customer"),
    ] {
        let cluster = settled();
        let notes = apply(&cluster, &kuma(marked), flags).stderr;

        assert_eq!(recipients(&cluster), expected, "{notes}");
        assert_eq!(notes.contains("there was no default contact"), flags.is_empty(), "{notes}");
        assert_eq!(apply(&cluster, &kuma(marked), flags).code, 0, "a repetition changes nothing");
    }
}

#[test]
fn no_other_contact_replaces_a_marked_one_that_cannot_be_converted() {
    let cluster = settled();
    let backup = kuma(r#", "isDefault": true"#)
        .replace(r#""slack", "slackwebhookURL": "http://127.0.0.1:1/b""#, r#""unknown""#);

    assert_has(&apply(&cluster, &backup, &[]).stderr, &["a lost node alerts nobody"]);
    assert_eq!(recipients(&cluster), "; shop: customer");
}

#[test]
fn a_new_default_contact_gets_no_check_that_chose_contacts_and_an_old_default_stays_alone() {
    let cluster = settled();
    let existing = "contacts: [{name: own, slack: 'http://127.0.0.1:1/c'}]\nchecks:\n\
                    - {name: a, beat: 1h}\n- {name: b, beat: 2h, notify: [+own]}\n";
    apply(&cluster, existing, &["--no-default"]).printed();

    let quptime = "alerts: [{id: x, name: chat, type: discord, discord_webhook: 'http://127.0.0.1:1/d'}]\n\
                   checks: [{id: y, name: c, type: tcp, target: '127.0.0.1:1', disabled: true, alert_ids: [x]}]";
    apply(&cluster, quptime, &[]).printed();
    assert_eq!(recipients(&cluster), "chat; a: chat; b: own; c: chat");

    apply(&cluster, &kuma(r#", "isDefault": true"#), &[]).printed();
    assert_eq!(recipients(&cluster), "chat; a: chat; b: own; c: chat; shop: customer");
}

#[test]
fn an_import_keeps_an_entry_of_another_kind_and_says_so() {
    let cluster = settled();
    apply(&cluster, "checks: [{name: shop, beat: 1h}]", &[]).printed();

    apply(&cluster, "shop tls://127.0.0.1:1", &[]).refused(1, &["check `shop`", "differ"]);
    assert_has(&cluster.nodes[0].ask(&["show"]).printed(), &["beat: 1h"]);
}

#[test]
fn only_a_check_from_a_tool_follows_redirects_to_any_host() {
    let kuma = r#"{"monitorList": [{"name": "a", "type": "http", "url": "https://a.test",
        "accepted_statuscodes": ["200-299"]}]}"#;
    let gatus = "endpoints: [{name: a, url: 'https://a.test', conditions: ['[STATUS] == 200']}]";

    for (text, is_explicit) in [(kuma, true), (gatus, true), ("https://a.test", false)] {
        let lines = import(text).printed();
        assert_eq!(
            lines.contains("redirects:") || lines.contains("expect:"),
            is_explicit,
            "{lines}"
        );
    }
}

#[test]
fn a_daily_heartbeat_of_gatus_gets_a_short_grace() {
    for (interval, has_grace) in [("24h", true), ("30m", false)] {
        let endpoint = format!("{{name: a, token: t, heartbeat: {{interval: {interval}}}}}");
        let lines = import(format!("external-endpoints: [{endpoint}]")).printed();
        assert_eq!(lines.contains("grace: 5m"), has_grace, "{lines}");
    }
}

#[test]
fn only_a_loopback_target_gets_the_note_about_its_node() {
    for url in ["http://localhost:3000/a", "tcp://127.0.0.2:22", "http://[::1]/", "icmp://::1"] {
        assert_has(&import(url).stderr, &["on=NODE"]);
    }
    assert!(!import("http://localhost.example.net/127.0.0.1").stderr.contains("on=NODE"));
}

#[test]
fn a_key_in_a_path_becomes_no_part_of_a_name_and_gets_no_guessed_plain_http() {
    let target = "a.test/v3/9aa3d95b3bc440fa88ea12eaa4456161";
    assert_has(&import(format!("https://{target}")).printed(), &["a.test/v3/…"]);
    let name_line = |target: &str| {
        let printed = import(format!("https://{target}")).printed();
        printed
            .lines()
            .find(|it| it.contains("name:"))
            .unwrap()
            .split(',')
            .next()
            .unwrap()
            .to_owned()
    };
    assert_ne!(name_line(target), name_line(&target.replace("9aa", "8bb")));

    let table = import(format!("URL,Type\n{target},HTTP\nb.test/health,HTTP\n"));
    assert_has(&table.stderr, &["has a secret, but no scheme"]);
    assert_has(&table.printed(), &["1 check", "http://b.test/health"]);
}
