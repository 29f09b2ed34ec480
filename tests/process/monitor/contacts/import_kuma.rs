//! `quorate import` on the options of uptime-kuma that mean something else than they seem to.

use serde_json::{Value, json};

use super::assert_has;
use crate::support::importing::import;

/// The converted settings, and the notes.
fn converted(backup: &str) -> (Value, String) {
    let outcome = import(backup);
    let notes = outcome.stderr.clone();
    (yaml(&outcome.printed()), notes)
}

fn yaml(text: &str) -> Value {
    serde_yaml::from_str(text).unwrap()
}

fn check(keys: &str) -> (Value, String) {
    let usual = "name: a, type: http, url: 'https://a', hostname: a, port: 25, interval: 60";
    let (settings, notes) = converted(&format!("monitorList: [{{<<: {{{usual}}}, {keys}}}]"));
    (settings["checks"][0].clone(), notes)
}

fn contact(keys: &str) -> Value {
    let backup = format!("notificationList: [{{id: 1, name: a, config: {{{keys}}}}}]");
    converted(&backup).0["contacts"][0].clone()
}

/// `expected` has paths such as `headers/Accept` with their values, or null for a missing key.
fn assert_values(entry: &Value, expected: &str) {
    for (path, value) in yaml(&format!("{{{expected}}}")).as_object().unwrap() {
        let found = entry.pointer(&format!("/{path}")).unwrap_or(&Value::Null);
        assert_eq!(found, value, "{path} of {entry}");
    }
}

#[test]
fn a_check_sends_the_request_of_its_monitor() {
    let form = "headers: '{\"content-type\": \"application/x-www-form-urlencoded\"}'";
    let login = "authMethod: basic, basic_auth_user: u, basic_auth_pass: p";
    for (keys, expected) in [
        ("headers: '{\"accept\": \"a/b\", \"Content-Length\": 0}'", "headers: {accept: a/b}"),
        ("method: ' head\u{a0}'", "method: HEAD"),
        ("method: get, body: ' '", "method: null, body: null"),
        (&format!("body: '{{\"a\": \"b c\"}}', {form}"), "body: a=b+c, method: GET"),
        ("authMethod: basic, basic_auth_user: u", "headers/Authorization: Basic dTo="),
        ("url: 'https://:p@a'", "headers/Authorization: Basic OnA="),
        (&format!("{login}, headers: '{{\"authorization\": \"x\"}}'"), "user: null"),
        (&format!("{login}, url: 'https://v:q@a'"), "user: v, password: q"),
        ("headers: '{\"Host\": \"shop.example.net:8443\"}'", "sni: shop.example.net"),
        ("url: 'http://a', ignoreTls: true, maxredirects: 12", "insecure: true, redirects: 12"),
        ("url: 'http://a', expiryNotification: true", "expires_in: 21d"),
        ("type: smtp", "starttls: null, expect/matches: ^220"),
    ] {
        assert_values(&check(keys).0, &format!("{expected}, paused: null"));
    }
    assert!(check("").0["headers"]["Accept"].as_str().unwrap().starts_with("text/html,"));
}

#[test]
fn a_check_has_the_timing_of_its_monitor_or_the_nearest_that_is_allowed() {
    for (keys, expected) in [
        ("", "timeout: 48s"),
        ("timeout: 0.5", "timeout: 500ms"),
        ("type: port, timeout: 48", "timeout: 5s"),
        ("type: ping, timeout: 3, ping_count: 1", "timeout: 3s"),
        ("type: push, interval: 3600", "grace: 1s"),
        ("interval: 604800, maxretries: 500", "every: 24h, fails: 100, confirm: 1h, timeout: 2m"),
    ] {
        assert_values(&check(keys).0, expected);
    }
    assert_has(&check("interval: 604800").1, &["`every`", "`timeout`"]);
}

#[test]
fn a_monitor_that_can_only_fail_does_not_become_a_check_that_is_up() {
    let query = |path| format!("type: json-query, expectedValue: x, jsonPath: '{path}'");
    for keys in ["body: a=b", "accepted_statuscodes: []", &query("a-b"), &query("[0].a")] {
        assert_values(&check(keys).0, "paused: true");
    }
}

#[test]
fn a_contact_reaches_the_same_people_with_the_same_urgency() {
    let mail = "type: smtp, smtpHost: a, smtpTo: a@a.net";
    let discord = "type: discord, discordWebhookUrl: 'https://a/b', threadId: 7";
    let pager = "type: PagerDuty, pagerdutyIntegrationKey: k, pagerdutyAutoResolve";
    let hook = "type: webhook, webhookURL: 'https://a/b?c'";
    for (keys, expected) in [
        (&*format!("{mail}, smtpPort: 25"), "email/tls: 'off'"),
        (&format!("{mail}, smtpPort: 25, smtpUsername: u, smtpPassword: p"), "email/tls: null"),
        (&format!("{mail}, smtpIgnoreSTARTTLS: true"), "email/tls: 'off'"),
        (&format!("{mail}, smtpBCC: b@a.net"), "email/to: [a@a.net, b@a.net]"),
        ("type: ntfy, ntfytopic: a, ntfyPriority: 3", "ntfy/priority: 4"),
        ("type: ntfy, ntfytopic: a, ntfyPriority: 3, ntfyPriorityDown: 2", "ntfy/priority: 2"),
        ("type: pushover, pushoverapptoken: a, pushoveruserkey: b", "pushover/priority: 0"),
        (&format!("{pager}: '0'"), "recovery: false"),
        (&format!("{pager}: resolve"), "recovery: null"),
        (
            &format!("{discord}, discordChannelType: postToThread"),
            "discord: 'https://a/b?thread_id=7'",
        ),
        (
            &format!("{discord}, discordPrefixMessage: '@here'"),
            "subject: '@here {{emoji}} {{subject}}'",
        ),
        (
            &format!("{hook}, httpMethod: get"),
            "webhook: {url: 'https://a/b?c&msg={{subject}}', method: GET}",
        ),
    ] {
        assert_values(&contact(keys), expected);
    }
}

#[test]
fn a_liquid_template_is_converted_whole_or_not_at_all() {
    for (theirs, ours) in [
        ("{{ name }} {{monitorJSON['url'] | json}}", json!("{{check}} \"{{target}}\"")),
        (
            "{% if heartbeatJSON.status == 0 -%} bad {%- else %}good{% endif %}",
            json!("{{if state != up}}bad{{else}}good{{end}}"),
        ),
        ("{% for tag in monitorJSON.tags %}a{% endfor %}", Value::Null),
        ("{{ name | reverse }}", Value::Null),
        ("a {{", Value::Null),
    ] {
        let keys = format!("type: smtp, smtpHost: a, smtpTo: a@a.net, customBody: \"{theirs}\"");
        assert_eq!(contact(&keys)["text"], ours);
    }
}

const CONTACTS: &str = "notificationList:
  - {id: 1, name: one, config: &chat {type: slack, slackwebhookURL: 'https://a/b'}}
  - {id: 2, name: two, config: *chat, active: false}";

#[test]
fn a_paused_or_inverted_group_keeps_its_contacts_out_and_its_monitors_running() {
    for (group, notify) in [("", "one, two"), ("active: 0", "two"), ("upsideDown: 1", "two")] {
        let (settings, _) = converted(&format!(
            "{CONTACTS}\nmonitorList:
  - {{id: 1, name: g, type: group, notificationIDList: [1], {group}}}
  - {{id: 2, name: a, type: ping, hostname: a, parent: 1, notificationIDList: [2]}}"
        ));
        assert_values(&settings["checks"][0], &format!("notify: [{notify}], paused: null"));
    }
}

#[test]
fn a_contact_repeats_if_all_its_monitors_resend_alike() {
    let (settings, notes) = converted(&format!(
        "{CONTACTS}\nmonitorList:
  - {{name: a, type: ping, hostname: a, interval: 60, resendInterval: 5, notificationIDList: [1, 2]}}
  - {{name: b, type: ping, hostname: a, interval: 60, notificationIDList: [2]}}"
    ));
    assert_values(&settings["contacts"], "0/repeat: 5m, 1/repeat: null");
    assert_has(&notes, &["check `a`: not converted: resending", "`repeat: 5m`"]);
}

#[test]
fn a_domain_with_a_date_alerts_the_contacts_of_all_its_monitors() {
    let (settings, _) = converted(&format!(
        "{CONTACTS}\nmonitorList:
  - &a {{name: a, type: ping, hostname: A.Example.net, domainExpiryNotification: 1, notificationIDList: [1]}}
  - {{<<: *a, type: http, url: 'https://example.net:8443/a', notificationIDList: [2]}}
  - {{<<: *a, hostname: example.fi}}
domain_expiry: [{{domain: example.net, expiry: 2099-01-01}}, {{domain: example.fi, expiry: Invalid Date}}]"
    ));
    assert_values(&settings["checks"], "3/domain: example.net, 3/notify: [one, two], '4': null");
}

#[test]
fn a_monitor_in_manual_maintenance_is_paused() {
    let (settings, _) = converted(
        "monitorList: [&a {id: 1, name: a, type: ping, hostname: a}, {<<: *a, id: 2}]
maintenance: [{id: 1, strategy: manual, active: 1}, {id: 2, strategy: manual, active: 0}]
monitor_maintenance: [{monitor_id: 1, maintenance_id: 1}, {monitor_id: 2, maintenance_id: 2}]",
    );
    assert_values(&settings["checks"], "0/paused: true, 1/paused: null");
}

#[test]
fn a_certificate_is_watched_with_the_default_that_follows_its_lifetime() {
    let checks = |more: &str| {
        let monitor = "name: a, type: http, url: 'https://u:p@a:8443/b', interval: 60";
        converted(&format!("monitorList: [{{{monitor}, {more}}}]")).0["checks"].clone()
    };
    assert_values(
        &checks("expiryNotification: true, active: false"),
        "0/expires_in: null, 1/expires_in: null, 1/tls: 'a:8443', 1/needs: [a], 1/paused: true",
    );
    assert_values(&checks("expiryNotification: false"), "1/name: null");
    assert_values(&checks("expiryNotification: true, ignoreTls: true"), "1/name: null");
    let mail = check("type: port, smtpSecurity: starttls, expiryNotification: true").0;
    assert_values(&mail, "tls: 'a:25', starttls: smtp, expires_in: null");
}
