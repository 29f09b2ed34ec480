//! Tests of the parts of an alert that a person sees at a glance: color, priority and link. Each
//! provider represents them in its own way.

use quorate_alerting::config::Severity;
use quorate_alerting::message::Notice;
use quorate_alerting::record::{CheckState, NoticeKind, ReportCounts};
use serde_json::json;

use super::{Sender, WEB, about, acknowledged, assert_has, down, up, warning};
use crate::support::generated::{assert_snapshot, assert_snapshot_of_cases};
use crate::support::skipping::has_time_zones;
use crate::support::stub_server::{Request, StubServer, response};

const LINK: &str = "https://status.example.net/checks/shop";
const RUNBOOK: &str = "https://wiki.example.net/@ops/db#a";
const NTFY: &str = "ntfy: \"URL/alarm\"";
const TEAMS: &str = "teams: \"URL/flow\"";
const TELEGRAM: &str = "telegram: {server: \"URL\", token: t, chat: 1}";
const GOTIFY: &str = "gotify: {server: \"URL\", token: t}";
const PUSHOVER: &str = "pushover: {server: \"URL\", token: t, user: u, priority: 2}";
const PAGERDUTY: &str = "pagerduty: {server: \"URL\", key: k}";
const ALERTMANAGER: &str = "alertmanager: {url: \"URL\", labels: {severity: page}}";

/// Sends `notices` to a contact with the YAML settings `keys`, and returns the HTTP request. The
/// cluster's web interface is enabled, so that messages contain links.
fn sent(keys: &str, notices: &[Notice]) -> Request {
    // Each provider expects a different confirmation in the response body.
    let answer = match keys.split(':').next().unwrap() {
        "teams" | "alertmanager" => "",
        "pagerduty" => r#"{"status":"success"}"#,
        _ => r#"{"ok":true,"id":"1","event_id":"$e","status":1}"#,
    };
    let mock = StubServer::http(move |_| response(200, "", answer));

    let lines = mock.at(&format!("contacts: [{{name: ops, {keys}}}]\n{WEB}"));
    Sender::of(&lines, "").assert_delivers(notices);
    mock.only()
}

/// Sends an outage, a warning, an acknowledgement and a recovery, and returns the value that `read`
/// extracts from each of the four requests.
fn per_kind(keys: &str, read: impl Fn(&Request) -> String) -> [String; 4] {
    [down(1), warning(2), acknowledged(1), up(1)].map(|notice| read(&sent(keys, &[notice])))
}

/// Returns a function that extracts the value at a JSON pointer from a request. The value has no
/// quotes, and is empty if it is missing.
fn at(pointer: &str) -> impl Fn(&Request) -> String {
    move |request| {
        let json = request.json();
        json.pointer(pointer).map(|value| value.to_string().replace('"', "")).unwrap_or_default()
    }
}

#[test]
fn every_chat_and_push_service_shows_the_color_of_the_notice() {
    let matrix = "matrix: {server: \"URL\", room: \"!r:a\", token: t}";
    let first_char = |text: String| text.chars().take(1).collect::<String>();

    for (keys, pointer) in [
        ("slack: \"URL/hook\"", "/text"),
        ("discord: \"URL/hook\"", "/content"),
        (TELEGRAM, "/text"),
        (matrix, "/body"),
        (GOTIFY, "/title"),
        (TEAMS, "/summary"),
    ] {
        assert_eq!(
            per_kind(keys, |it| first_char(it.text(pointer))),
            ["🔴", "🟠", "⚪", "🟢"],
            "{keys}"
        );
    }
    assert_eq!(per_kind(PUSHOVER, |it| first_char(it.field("title"))), ["🔴", "🟠", "⚪", "🟢"]);

    let tags = per_kind(NTFY, |it| it.header("tags").to_owned());
    assert_eq!(tags, ["rotating_light", "warning", "white_circle", "white_check_mark"]);

    let bars = per_kind("slack: \"URL/hook\"", at("/attachments/0/color"));
    assert_eq!(bars, ["#d00000", "#f0a000", "#909090", "#2eb886"]);
    let styles = per_kind(TEAMS, at("/attachments/0/content/body/0/style"));
    assert_eq!(styles, ["attention", "warning", "emphasis", "good"]);
}

#[test]
fn only_an_outage_has_a_high_priority_and_an_acknowledgement_is_silent() {
    assert_eq!(per_kind(NTFY, |it| it.header("priority").to_owned()), ["4", "3", "2", "3"]);
    assert_eq!(per_kind(GOTIFY, at("/priority")), ["8", "4", "1", "4"]);
    assert_eq!(per_kind(PUSHOVER, |it| it.field("priority")), ["2", "0", "-1", "0"]);
    assert_eq!(per_kind(TELEGRAM, at("/disable_notification")), ["", "", "true", ""]);
    // In Discord's flags, 4 suppresses link previews and 4096 suppresses the notification.
    assert_eq!(per_kind("discord: \"URL/hook\"", at("/flags")), ["4", "4", "4100", "4"]);
    assert_eq!(per_kind(PAGERDUTY, at("/payload/severity")), ["critical", "warning", "", ""]);

    // `ALERTMANAGER` configures the label `severity: page`, so all four kinds of notice have that
    // label. If it is not configured, only the warning gets a `severity` label.
    let labels = per_kind(ALERTMANAGER, at("/0/labels/severity"));
    assert_eq!(labels, ["page"; 4]);
    let labels = per_kind("alertmanager: \"URL\"", at("/0/labels/severity"));
    assert_eq!(labels, ["", "warning", "", ""]);
}

#[test]
fn the_severity_of_a_check_lowers_the_priority_of_its_outages() {
    let outages = [Severity::Error, Severity::Warning, Severity::Info].map(|severity| {
        let mut outage = down(1);
        outage.incident.severity = severity;
        [outage]
    });

    let priorities = outages.each_ref().map(|it| sent(NTFY, it).header("priority").to_owned());
    assert_eq!(priorities, ["4", "3", "2"]);

    // The contact's own `severity` is an upper limit.
    let limited = "pagerduty: {server: \"URL\", key: k, severity: warning}";
    let severities = outages.each_ref().map(|it| sent(limited, it).text("/payload/severity"));
    assert_eq!(severities, ["warning", "warning", "info"]);
}

#[test]
fn an_outage_raises_an_alarm_after_a_warning_and_together_with_one() {
    // A warning and the outage that follows it must have different ids. With the same id, the
    // provider would merely update the warning instead of raising a new alarm.
    let assert_ids_differ = |keys, read: &dyn Fn(&Request) -> String| {
        assert_ne!(read(&sent(keys, &[warning(1)])), read(&sent(keys, &[down(2)])));
    };
    assert_ids_differ(NTFY, &|it| it.header("x-sequence-id").to_owned());
    assert_ids_differ(PAGERDUTY, &at("/dedup_key"));
    assert_ids_differ(ALERTMANAGER, &at("/0/labels/incident"));

    let both = sent(NTFY, &[warning(1), down(2), acknowledged(3)]);
    assert_eq!([both.header("priority"), both.header("tags")], ["4", "rotating_light"]);
    assert_has(&both.body, &["🔴 shop is down", "\n🟠 shop has a warning", "\n⚪ shop was ack"]);
}

#[test]
fn the_end_of_an_incident_is_green_only_if_the_check_is_known_to_be_healthy() {
    let mut outage = up(1);
    outage.incident.state_after = Some(CheckState::Warning);
    let mut cleared = up(2);
    cleared.incident.is_warning = true;
    let mut paused = up(3);
    paused.incident.is_withdrawn = true;

    let ends = [("a warning remains", outage), ("a warning ends", cleared), ("paused", paused)];
    let titles = ends.map(|(label, notice)| (label, sent(GOTIFY, &[notice]).text("/title")));
    let colors = titles.each_ref().map(|(_, title)| title.chars().next().unwrap());
    assert_eq!(colors, ['🟠', '🟢', '⚪']);
    assert_snapshot_of_cases("alerts/ends", titles);
}

#[test]
fn the_subject_leaves_out_the_recovery_of_a_check_that_is_down_again() {
    let request = sent(GOTIFY, &[up(1), down(2)]);
    assert_eq!(request.text("/title"), "🔴 [prod] shop down");
    assert_has(&request.text("/message"), &["shop has recovered"]);
}

#[test]
fn every_provider_links_to_the_page_of_the_check() {
    let link = |keys, pointer| sent(keys, &[down(1)]).text(pointer);
    for (keys, pointer) in [
        ("slack: \"URL/hook\"", "/attachments/0/title_link"),
        (GOTIFY, "/extras/client::notification/click/url"),
        (TEAMS, "/attachments/0/content/actions/0/url"),
        (PAGERDUTY, "/client_url"),
        (ALERTMANAGER, "/0/generatorURL"),
        ("webhook: \"URL\"", "/link"),
    ] {
        assert_eq!(link(keys, pointer), LINK);
    }

    assert_has(&link(TELEGRAM, "/text"), &[&format!("\nLink: {LINK}\n")]);
    assert_eq!(sent(PUSHOVER, &[down(1)]).field("url"), LINK);

    // A message about several different checks links to the start page.
    let click = |notices: &[Notice]| sent(NTFY, notices).header("click").to_owned();
    let other = about(3, "ann's db/ü", "refused");
    assert_eq!(click(&[down(1), warning(2)]), LINK);
    assert_eq!(click(&[down(1), other.clone()]), "https://status.example.net/");
    assert_eq!(click(&[other]), "https://status.example.net/checks/ann%27s%20db%2F%C3%BC");
}

#[test]
fn an_alert_has_local_time_the_runbook_and_the_command_that_acknowledges_it() {
    if !has_time_zones() {
        return;
    }

    // The test configuration gives this check a description and a runbook.
    let mut outage = about(1, "ann's db/ü", "refused");
    outage.incident.opening = ReportCounts { passing: 1, failing: 2 };
    let keys = format!("{TELEGRAM}, time_zone: Asia/Kolkata");
    assert_snapshot("alerts/outage", &(sent(&keys, &[outage.clone()]).text("/text") + "\n"));

    let outage = [outage];
    assert_eq!(
        sent(PAGERDUTY, &outage).json()["links"],
        json!([{"href": RUNBOOK, "text": "Runbook"}])
    );
    assert_eq!(sent(ALERTMANAGER, &outage).text("/0/annotations/runbook_url"), RUNBOOK);
    assert_eq!(sent(TEAMS, &outage).text("/attachments/0/content/actions/1/url"), RUNBOOK);

    let combined = sent(GOTIFY, &[outage[0].clone(), down(2)]).text("/message");
    assert_has(
        &combined,
        &["- Orders stop. - https://wiki", "To acknowledge the first: quorate ack 'ann"],
    );
}

#[test]
fn an_acknowledgement_names_its_author_and_contains_no_mention() {
    let keys = "slack: \"URL/hook\", subject: \"ALERT {{check}}\", text: \"<!here> {{reason}}\"";
    let text = sent(keys, &[acknowledged(1)]).text("/text");
    assert!(!text.contains("<!here>") && !text.contains("quorate ack"), "{text}");
    assert_snapshot("alerts/acknowledgement", &(text + "\n"));

    // A contact's own template is used for an acknowledgement only if the template handles the
    // state `acknowledged`.
    let own = format!("{GOTIFY}, text: \"{{{{if state == acknowledged}}}}seen{{{{end}}}}\"");
    assert_eq!(sent(&own, &[acknowledged(1)]).text("/message"), "seen");

    let reminder = Notice { kind: NoticeKind::StillDown, ..down(1) };
    assert_has(&sent(GOTIFY, &[reminder]).text("/message"), &["quorate ack shop"]);
}

#[test]
fn people_get_acknowledgements_by_default_and_programs_only_on_request() {
    let wants = |keys: &str| {
        let sender = Sender::to(&keys.replace("URL", "http://127.0.0.1:1"));
        sender.settings.config.contacts["ops"].wants_acknowledgement
    };

    assert!(wants(NTFY) && wants(PAGERDUTY) && wants("webhook: \"URL\", acknowledgements: true"));
    assert!(!wants("webhook: \"URL\"") && !wants("command: [/bin/true]") && !wants(ALERTMANAGER));
    assert!(!wants(&format!("{NTFY}, acknowledgements: false")));
}

#[test]
fn a_card_for_teams_has_no_markup_and_stays_below_its_limit() {
    let card = sent(TEAMS, &[about(1, "shop", "[a](http://e) **b**")]);
    let run = card.json().pointer("/attachments/0/content/body/1/inlines/0").unwrap().clone();
    assert_eq!(run, json!({"type": "TextRun", "text": "Reason: [a](http://e) **b**"}));

    // Teams accepts at most 28 KB. Even for a text of 2,000 lines that all need escaping, the
    // request must stay below half of that limit.
    let lines = format!("{TEAMS}, text: \"{}\"", "\\\"\\n".repeat(2000));
    assert!(sent(&lines, &[down(1)]).body.len() * 2 < 28_000);
}
