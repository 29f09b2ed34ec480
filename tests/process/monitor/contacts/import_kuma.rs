//! Tests of `quorate import` for uptime-kuma options whose meaning differs from what their names
//! suggest.
//!
//! uptime-kuma calls a check a *monitor*, and a contact a *notification*.

use serde_json::{Value, json};

use super::assert_has;
use crate::support::importing::import;

/// Imports an uptime-kuma backup. Returns the converted settings, and the notes that the import
/// printed on standard error.
fn converted(backup: &str) -> (Value, String) {
    let outcome = import(backup);
    let notes = outcome.stderr.clone();
    (yaml(&outcome.printed()), notes)
}

fn yaml(text: &str) -> Value {
    serde_yaml::from_str(text).unwrap()
}

/// Imports one HTTP monitor whose default settings are overridden by the YAML in `keys`. Returns
/// the resulting check and the notes of the import.
fn check_with_notes(keys: &str) -> (Value, String) {
    // With the YAML merge key `<<`, the entries in `keys` take precedence over `usual`.
    let usual = "name: a, type: http, url: 'https://a', hostname: a, port: 25, interval: 60";
    let (settings, notes) = converted(&format!("monitorList: [{{<<: {{{usual}}}, {keys}}}]"));
    (settings["checks"][0].clone(), notes)
}

/// Like `check_with_notes`, but returns only the check.
fn check(keys: &str) -> Value {
    let (check, _) = check_with_notes(keys);
    check
}

/// Imports one notification with the YAML settings `keys`, and returns the resulting contact.
fn contact(keys: &str) -> Value {
    let backup = format!("notificationList: [{{id: 1, name: a, config: {{{keys}}}}}]");
    let (settings, _) = converted(&backup);
    settings["contacts"][0].clone()
}

/// Asserts that `entry` has the values in `expected`, which is a YAML list of `path: value` pairs
/// such as `headers/Accept: a/b, body: null`. A value of `null` means that the key is missing.
fn assert_values(entry: &Value, expected: &str) {
    for (path, value) in yaml(&format!("{{{expected}}}")).as_object().unwrap() {
        let actual = entry.pointer(&format!("/{path}")).unwrap_or(&Value::Null);
        assert_eq!(actual, value, "{path} of {entry}");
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
        assert_values(&check(keys), &format!("{expected}, paused: null"));
    }

    assert!(check("")["headers"]["Accept"].as_str().unwrap().starts_with("text/html,"));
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
        assert_values(&check(keys), expected);
    }

    // The notes name the settings that had to be limited.
    let (_, notes) = check_with_notes("interval: 604800");
    assert_has(&notes, &["`every`", "`timeout`"]);
}

#[test]
fn a_monitor_that_can_only_fail_does_not_become_a_check_that_is_up() {
    let query = |path| format!("type: json-query, expectedValue: x, jsonPath: '{path}'");
    for keys in ["body: a=b", "accepted_statuscodes: []", &query("a-b"), &query("[0].a")] {
        assert_values(&check(keys), "paused: true");
    }
}

#[test]
fn a_contact_reaches_the_same_people_with_the_same_priority() {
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
fn a_liquid_template_is_converted_completely_or_not_at_all() {
    // Each case is a Liquid template from uptime-kuma and the expected quorate template. `Null`
    // means that the contact gets no template.
    for (liquid, expected) in [
        ("{{ name }} {{monitorJSON['url'] | json}}", json!("{{check}} \"{{target}}\"")),
        (
            "{% if heartbeatJSON.status == 0 -%} bad {%- else %}good{% endif %}",
            json!("{{if state != up}}bad{{else}}good{{end}}"),
        ),
        ("{% for tag in monitorJSON.tags %}a{% endfor %}", Value::Null),
        ("{{ name | reverse }}", Value::Null),
        ("a {{", Value::Null),
    ] {
        let keys = format!("type: smtp, smtpHost: a, smtpTo: a@a.net, customBody: \"{liquid}\"");
        assert_eq!(contact(&keys)["text"], expected);
    }
}

/// Two Slack notifications: `one` with the id 1, and the inactive `two` with the id 2.
const CONTACTS: &str = "notificationList:
  - {id: 1, name: one, config: &chat {type: slack, slackwebhookURL: 'https://a/b'}}
  - {id: 2, name: two, config: *chat, active: false}";

#[test]
fn a_paused_or_inverted_group_passes_on_no_contacts_and_does_not_pause_its_checks() {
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
fn a_contact_repeats_alerts_only_if_all_its_monitors_resend_at_the_same_interval() {
    let (settings, notes) = converted(&format!(
        "{CONTACTS}\nmonitorList:
  - {{name: a, type: ping, hostname: a, interval: 60, resendInterval: 5, notificationIDList: [1, 2]}}
  - {{name: b, type: ping, hostname: a, interval: 60, notificationIDList: [2]}}"
    ));

    assert_values(&settings["contacts"], "0/repeat: 5m, 1/repeat: null");
    assert_has(&notes, &["check `a`: not converted: resending", "`repeat: 5m`"]);
}

#[test]
fn a_domain_expiry_check_alerts_the_contacts_of_all_monitors_of_that_domain() {
    let (settings, _) = converted(&format!(
        "{CONTACTS}\nmonitorList:
  - &a {{name: a, type: ping, hostname: A.Example.net, domainExpiryNotification: 1, notificationIDList: [1]}}
  - {{<<: *a, type: http, url: 'https://example.net:8443/a', notificationIDList: [2]}}
  - {{<<: *a, hostname: example.fi}}
domain_expiry: [{{domain: example.net, expiry: 2099-01-01}}, {{domain: example.fi, expiry: Invalid Date}}]"
    ));

    // The three uptime-kuma monitors become the checks at indices 0 to 2. The import adds a check
    // for the expiry of `example.net` at index 3. It adds none for `example.fi`, whose expiry date
    // is invalid.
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
fn certificate_expiry_becomes_a_tls_check_with_the_default_warning_period() {
    let checks = |more: &str| {
        let monitor = "name: a, type: http, url: 'https://u:p@a:8443/b', interval: 60";
        let (settings, _) = converted(&format!("monitorList: [{{{monitor}, {more}}}]"));
        settings["checks"].clone()
    };

    // Each path starts with the index of a check: 0 is the HTTP check, and 1 is the TLS check that
    // the import adds. `null` means that the key is missing.
    assert_values(
        &checks("expiryNotification: true, active: false"),
        "0/expires_in: null, 1/expires_in: null, 1/tls: 'a:8443', 1/needs: [a], 1/paused: true",
    );
    assert_values(&checks("expiryNotification: false"), "1/name: null");
    assert_values(&checks("expiryNotification: true, ignoreTls: true"), "1/name: null");

    // A monitor of the type `port` itself becomes a TLS check, so the import adds no second check
    // for the certificate's expiry.
    let mail = check("type: port, smtpSecurity: starttls, expiryNotification: true");
    assert_values(&mail, "tls: 'a:25', starttls: smtp, expires_in: null");
}

#[test]
fn the_monitors_alone_do_not_show_that_nobody_was_alerted() {
    let monitor = "{id: 1, name: a, type: ping, hostname: a, interval: 60, maxretries: 0}";
    let (settings, notes) = converted(&format!("[{monitor}]"));
    assert_values(&settings["checks"][0], "notify: null");
    assert_has(&notes, &["the checks alert the default contacts"]);

    let notification = "{id: 1, name: ops, config: {type: webhook, webhookURL: 'https://a'}}";
    let (settings, _) = converted(&format!("[{monitor}, {notification}]"));
    assert_values(&settings["checks"][0], "notify: []");
}
