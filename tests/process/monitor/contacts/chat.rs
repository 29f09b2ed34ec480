//! What reaches people through chat and push services: mentions, links, and what makes a sound.

use quorate_alerting::message::Notice;
use quorate_alerting::record::NoticeKind;
use serde_json::json;

use super::{Sender, about, about_contact, assert_has, down, many, up};
use crate::support::stub_server::{Request, StubServer, response};

const SLACK: &str = "slack: \"URL/hook\"";
const DISCORD: &str = "discord: \"URL/hook\"";
const MATRIX: &str = "matrix: {server: \"URL\", room: \"!r:a\", token: t}";

/// The request for `notices` to a contact with these keys.
fn sent(keys: &str, notices: &[Notice]) -> Request {
    let mock = StubServer::http(|_| {
        response(200, "", r#"{"ok":true,"id":"1","event_id":"$e","status":1}"#)
    });
    Sender::to(&mock.at(keys)).delivers(notices);
    mock.only()
}

#[test]
fn the_mentions_of_a_template_are_in_every_message_however_large() {
    let long = "x".repeat(3990);
    for (keys, pointer, mention) in [(SLACK, "/text", "<!here>"), (DISCORD, "/content", "<@&7>")] {
        for template in [
            format!("text: \"{mention} {{{{reason}}}}\""),
            format!("text: \"{long} {mention}\""),
            format!("subject: \"{mention} {{{{check}}}}\""),
        ] {
            for count in [1, 2, 300] {
                let text = sent(&format!("{keys}, {template}"), &many(count)).text(pointer);
                assert_has(&text, &[mention]);
                assert!(text.len() <= if keys == SLACK { 4000 } else { 2000 });
            }
        }
    }
}

#[test]
fn a_large_outage_has_its_first_reasons_and_then_names_in_order() {
    let notice =
        |number: u64| about(100 - number, &format!("web{number:02}"), &"refused ".repeat(9));
    let text = sent(SLACK, &(0..90).rev().map(notice).collect::<Vec<_>>()).text("/text");
    assert_has(&text, &["90 checks down\nweb00 is down: refused", "\ndown: web", ", web88, web89"]);
    let (notices, _) = text.split_once("To acknowledge").unwrap();
    assert_eq!(notices.matches("web").count(), 90);
}

#[test]
fn matrix_notifies_those_whom_the_template_names_and_nobody_whom_a_value_names() {
    let keys = "subject: \"@room: {{check}}\", text: \"ask @ann:example.net. a@b:c {{reason}}\"";
    let request = sent(&format!("{MATRIX}, {keys}"), &[about(1, "shop", "@bob:example.net")]);
    let expected = json!({"room": true, "user_ids": ["@ann:example.net"]});
    assert_eq!(request.json()["m.mentions"], expected);
}

/// N14
#[test]
fn the_key_of_a_combined_message_covers_all_its_notices() {
    let key = |notices: &[Notice]| sent(MATRIX, notices).line().to_owned();
    let mut keys = [
        key(&[down(1)]),
        key(&[down(1), up(1)]),
        key(&[down(1), down(2)]),
        key(&[down(1), down(3)]),
        key(&[down(1), down(2), up(2)]),
        key(&[down(1), down(2), down(3)]),
    ];
    assert_eq!(key(&[down(2), down(1)]), keys[2]);
    keys.sort();
    assert!(keys.windows(2).all(|pair| pair[0] != pair[1]), "{keys:?}");
}

#[test]
fn each_reminder_is_a_new_notification_of_ntfy_and_the_recovery_replaces_the_last() {
    let id = |kind, reminders| {
        let notice = Notice { kind, reminders, ..down(1) };
        sent("ntfy: \"URL/alarm\"", &[notice]).header("x-sequence-id").to_owned()
    };
    let [first, second] = [0, 1].map(|before| id(NoticeKind::StillDown, before));
    let outage = id(NoticeKind::Down, 0);
    assert!(outage != first && first != second && second != outage);
    assert_eq!([id(NoticeKind::Up, 0), id(NoticeKind::Up, 2)], [outage, second]);
}

#[test]
fn a_failing_contact_has_the_priority_of_a_recovery_unless_an_outage_comes_with_it() {
    for (notices, expected) in
        [(&[about_contact(1)][..], ["3", "0"]), (&[about_contact(1), down(2)], ["4", "1"])]
    {
        let ntfy = sent("ntfy: \"URL/alarm\"", notices);
        let pushover = sent("pushover: {server: \"URL\", token: t, user: u}", notices);
        assert_eq!([ntfy.header("priority"), &pushover.field("priority")], expected);
    }
}

#[test]
fn a_url_reaches_discord_without_backslashes_and_hides_no_markup() {
    let reason = "a_b http://h/health_check~1 c_d http://h/[x](http://e)<@1> *e*";
    let request = sent(DISCORD, &[about(1, "shop", reason)]);
    let inert = "http://h/[x]\u{200b}(http://e)%3C%401%3E \\*e\\*";
    assert_has(&request.text("/content"), &["a\\_b http://h/health_check~1 c\\_d", inert]);
    let keys = format!("{DISCORD}, text: \"https://wiki/{{{{check}}}} {{{{check}}}}\"");
    assert_has(&sent(&keys, &[about(1, "a_b", "")]).text("/content"), &["https://wiki/a_b a\\_b"]);
    let agent = request.header("user-agent");
    assert!(agent.starts_with("DiscordBot (https://") && agent.ends_with(')'), "{agent}");
}

#[test]
fn a_long_subject_loses_part_of_the_name_and_not_what_happened() {
    let name = "<&>".repeat(30);
    let mut recovery = up(1);
    recovery.incident.subject = about(1, &name, "").incident.subject;
    for (template, notice, end) in [
        ("", about(1, &name, ""), "... is down"),
        ("", recovery, "... has recovered after being down for 5m 12s"),
        ("subject: \"{{check}} {{verb}}\"", about(1, &name, ""), "... down"),
        ("subject: \"!! {{subject}}\"", about(1, &name, ""), "... is down"),
    ] {
        let text = sent(&format!("{SLACK}, {template}"), &[notice]).text("/text");
        let subject = text.lines().next().unwrap();
        assert!(subject.ends_with(end) && subject.contains("&lt;&amp;&gt;"), "{subject}");
    }
}

/// N14
#[test]
#[cfg(debug_assertions)]
fn a_key_of_only_the_first_notice_would_be_caught() {
    let rule = quorate_alerting::mutant::MonitorRule::IdCoversContent;
    assert!(super::misses(rule, the_key_of_a_combined_message_covers_all_its_notices));
}
