//! What a person sees at a glance, in each provider's own means: color, priority and link.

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

/// The request for `notices` in a cluster whose web interface is enabled.
fn sent(keys: &str, notices: &[Notice]) -> Request {
    let answer = match keys.split(':').next().unwrap() {
        "teams" | "alertmanager" => "",
        "pagerduty" => r#"{"status":"success"}"#,
        _ => r#"{"ok":true,"id":"1","event_id":"$e","status":1}"#,
    };
    let mock = StubServer::http(move |_| response(200, "", answer));
    let lines = mock.at(&format!("contacts: [{{name: ops, {keys}}}]\n{WEB}"));
    Sender::of(&lines, "").delivers(notices);
    mock.only()
}

/// What `read` finds for an outage, a warning, an acknowledgement and a recovery.
fn of_each(keys: &str, read: impl Fn(&Request) -> String) -> [String; 4] {
    [down(1), warning(2), acknowledged(1), up(1)].map(|notice| read(&sent(keys, &[notice])))
}

fn at(pointer: &str) -> impl Fn(&Request) -> String {
    move |it| {
        it.json().pointer(pointer).map(|it| it.to_string().replace('"', "")).unwrap_or_default()
    }
}

#[test]
fn every_service_for_people_shows_the_color() {
    let matrix = "matrix: {server: \"URL\", room: \"!r:a\", token: t}";
    let first = |text: String| text.chars().take(1).collect::<String>();
    for (keys, pointer) in [
        ("slack: \"URL/hook\"", "/text"),
        ("discord: \"URL/hook\"", "/content"),
        (TELEGRAM, "/text"),
        (matrix, "/body"),
        (GOTIFY, "/title"),
        (TEAMS, "/summary"),
    ] {
        assert_eq!(of_each(keys, |it| first(it.text(pointer))), ["🔴", "🟠", "⚪", "🟢"], "{keys}");
    }
    assert_eq!(of_each(PUSHOVER, |it| first(it.field("title"))), ["🔴", "🟠", "⚪", "🟢"]);
    let tags = of_each(NTFY, |it| it.header("tags").to_owned());
    assert_eq!(tags, ["rotating_light", "warning", "white_circle", "white_check_mark"]);
    let bars = of_each("slack: \"URL/hook\"", at("/attachments/0/color"));
    assert_eq!(bars, ["#d00000", "#f0a000", "#909090", "#2eb886"]);
    let styles = of_each(TEAMS, at("/attachments/0/content/body/0/style"));
    assert_eq!(styles, ["attention", "warning", "emphasis", "good"]);
}

#[test]
fn only_an_outage_is_an_alarm_and_an_acknowledgement_makes_no_sound() {
    assert_eq!(of_each(NTFY, |it| it.header("priority").to_owned()), ["4", "3", "2", "3"]);
    assert_eq!(of_each(GOTIFY, at("/priority")), ["8", "4", "1", "4"]);
    assert_eq!(of_each(PUSHOVER, |it| it.field("priority")), ["2", "0", "-1", "0"]);
    assert_eq!(of_each(TELEGRAM, at("/disable_notification")), ["", "", "true", ""]);
    assert_eq!(of_each("discord: \"URL/hook\"", at("/flags")), ["4", "4", "4100", "4"]);
    assert_eq!(of_each(PAGERDUTY, at("/payload/severity")), ["critical", "warning", "", ""]);
    let labels = of_each(ALERTMANAGER, at("/0/labels/severity"));
    assert_eq!(labels, ["page"; 4]);
    let labels = of_each("alertmanager: \"URL\"", at("/0/labels/severity"));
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
    let limited = "pagerduty: {server: \"URL\", key: k, severity: warning}";
    let severities = outages.each_ref().map(|it| sent(limited, it).text("/payload/severity"));
    assert_eq!(severities, ["warning", "warning", "info"]);
}

#[test]
fn an_outage_rings_after_a_warning_and_beside_one() {
    let key = |keys, read: &dyn Fn(&Request) -> String| {
        assert_ne!(read(&sent(keys, &[warning(1)])), read(&sent(keys, &[down(2)])));
    };
    key(NTFY, &|it| it.header("x-sequence-id").to_owned());
    key(PAGERDUTY, &at("/dedup_key"));
    key(ALERTMANAGER, &at("/0/labels/incident"));
    let both = sent(NTFY, &[warning(1), down(2), acknowledged(3)]);
    assert_eq!([both.header("priority"), both.header("tags")], ["4", "rotating_light"]);
    assert_has(&both.body, &["🔴 shop is down", "\n🟠 shop has a warning", "\n⚪ shop was ack"]);
}

#[test]
fn an_end_is_green_only_if_the_check_is_known_to_be_well() {
    let (mut outage, mut cleared, mut paused) = (up(1), up(2), up(3));
    outage.incident.state_after = Some(CheckState::Warning);
    cleared.incident.is_warning = true;
    paused.incident.is_withdrawn = true;
    let ends = [("a warning remains", outage), ("a warning ends", cleared), ("paused", paused)];
    let titles = ends.map(|(label, it)| (label, sent(GOTIFY, &[it]).text("/title")));
    assert_eq!(titles.each_ref().map(|(_, it)| it.chars().next().unwrap()), ['🟠', '🟢', '⚪']);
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
fn an_acknowledgement_names_who_gave_it_and_calls_nobody() {
    let keys = "slack: \"URL/hook\", subject: \"ALERT {{check}}\", text: \"<!here> {{reason}}\"";
    let text = sent(keys, &[acknowledged(1)]).text("/text");
    assert!(!text.contains("<!here>") && !text.contains("quorate ack"), "{text}");
    assert_snapshot("alerts/acknowledgement", &(text + "\n"));
    let own = format!("{GOTIFY}, text: \"{{{{if state == acknowledged}}}}seen{{{{end}}}}\"");
    assert_eq!(sent(&own, &[acknowledged(1)]).text("/message"), "seen");
    let reminder = Notice { kind: NoticeKind::StillDown, ..down(1) };
    assert_has(&sent(GOTIFY, &[reminder]).text("/message"), &["quorate ack shop"]);
}

#[test]
fn people_are_told_of_acknowledgements_and_programs_only_if_they_ask() {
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
    let lines = format!("{TEAMS}, text: \"{}\"", "\\\"\\n".repeat(2000));
    assert!(sent(&lines, &[down(1)]).body.len() * 2 < 28_000);
}
