//! Tests of messages to chat and push services: mentions, links, priorities and notification ids.

use quorate_alerting::message::Notice;
use quorate_alerting::record::NoticeKind;
use serde_json::json;

use super::{Sender, about, about_contact, assert_has, down, many, up};
use crate::support::stub_server::{Request, StubServer, response};

const SLACK: &str = "slack: \"URL/hook\"";
const DISCORD: &str = "discord: \"URL/hook\"";
const MATRIX: &str = "matrix: {server: \"URL\", room: \"!r:a\", token: t}";

/// Sends `notices` to a contact with the YAML settings `keys`, and returns the HTTP request that
/// the mock server received.
fn sent(keys: &str, notices: &[Notice]) -> Request {
    let mock = StubServer::http(|_| {
        response(200, "", r#"{"ok":true,"id":"1","event_id":"$e","status":1}"#)
    });
    Sender::to(&mock.at(keys)).assert_delivers(notices);
    mock.only()
}

#[test]
fn a_mention_in_a_template_is_kept_however_large_the_message_is() {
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
                let length_limit = if keys == SLACK { 4000 } else { 2000 };
                assert!(text.len() <= length_limit);
            }
        }
    }
}

#[test]
fn a_large_outage_lists_the_first_checks_with_reasons_and_the_rest_by_name() {
    // The message must list the checks sorted by name. To test that, pass the notices in reverse
    // order of their names, and number their incidents in reverse order too.
    let notice =
        |number: u64| about(100 - number, &format!("web{number:02}"), &"refused ".repeat(9));
    let text = sent(SLACK, &(0..90).rev().map(notice).collect::<Vec<_>>()).text("/text");

    assert_has(&text, &["90 checks down\nweb00 is down: refused", "\ndown: web", ", web88, web89"]);
    // Each of the 90 checks is named exactly once before the hint at the end of the message.
    let (notices, _) = text.split_once("To acknowledge").unwrap();
    assert_eq!(notices.matches("web").count(), 90);
}

#[test]
fn matrix_mentions_users_named_in_the_template_but_not_in_a_variable() {
    let keys = "subject: \"@room: {{check}}\", text: \"ask @ann:example.net. a@b:c {{reason}}\"";
    let request = sent(&format!("{MATRIX}, {keys}"), &[about(1, "shop", "@bob:example.net")]);
    let expected = json!({"room": true, "user_ids": ["@ann:example.net"]});
    assert_eq!(request.json()["m.mentions"], expected);
}

/// N14
#[test]
fn the_key_of_a_combined_message_covers_all_its_notices() {
    // For Matrix, the idempotency key of a message is part of the request path. So compare the
    // request lines in order to compare the keys.
    let key = |notices: &[Notice]| sent(MATRIX, notices).line().to_owned();
    let mut keys = [
        key(&[down(1)]),
        key(&[down(1), up(1)]),
        key(&[down(1), down(2)]),
        key(&[down(1), down(3)]),
        key(&[down(1), down(2), up(2)]),
        key(&[down(1), down(2), down(3)]),
    ];

    // The order of the notices does not affect the idempotency key.
    assert_eq!(key(&[down(2), down(1)]), keys[2]);

    // Different sets of notices have different keys.
    keys.sort();
    assert!(keys.windows(2).all(|pair| pair[0] != pair[1]), "{keys:?}");
}

#[test]
fn each_ntfy_reminder_is_a_new_notification_and_the_recovery_replaces_the_last() {
    // Sends a notice to ntfy and returns its sequence id. In ntfy, a notification replaces an
    // earlier one with the same id. `reminders` is the number of reminders that were sent before
    // the notice.
    let id = |kind, reminders| {
        let notice = Notice { kind, reminders, ..down(1) };
        sent("ntfy: \"URL/alarm\"", &[notice]).header("x-sequence-id").to_owned()
    };

    let first = id(NoticeKind::StillDown, 0);
    let second = id(NoticeKind::StillDown, 1);
    let outage = id(NoticeKind::Down, 0);

    assert!(outage != first && first != second && second != outage);
    assert_eq!([id(NoticeKind::Up, 0), id(NoticeKind::Up, 2)], [outage, second]);
}

#[test]
fn a_notice_about_a_failing_contact_has_normal_priority_unless_sent_with_an_outage() {
    // Each case has the notices to send, and the expected priorities for ntfy and for Pushover.
    for (notices, expected) in
        [(&[about_contact(1)][..], ["3", "0"]), (&[about_contact(1), down(2)], ["4", "1"])]
    {
        let ntfy = sent("ntfy: \"URL/alarm\"", notices);
        let pushover = sent("pushover: {server: \"URL\", token: t, user: u}", notices);
        assert_eq!([ntfy.header("priority"), &pushover.field("priority")], expected);
    }
}

#[test]
fn discord_gets_urls_without_backslashes_and_markup_in_a_url_is_defused() {
    let reason = "a_b http://h/health_check~1 c_d http://h/[x](http://e)<@1> *e*";
    let request = sent(DISCORD, &[about(1, "shop", reason)]);
    // The URL must be made harmless. A zero-width space breaks the Markdown link in it, and the
    // mention `<@1>` is percent-encoded.
    let inert = "http://h/[x]\u{200b}(http://e)%3C%401%3E \\*e\\*";
    assert_has(&request.text("/content"), &["a\\_b http://h/health_check~1 c\\_d", inert]);

    let keys = format!("{DISCORD}, text: \"https://wiki/{{{{check}}}} {{{{check}}}}\"");
    assert_has(&sent(&keys, &[about(1, "a_b", "")]).text("/content"), &["https://wiki/a_b a\\_b"]);

    let agent = request.header("user-agent");
    assert!(agent.starts_with("DiscordBot (https://") && agent.ends_with(')'), "{agent}");
}

#[test]
fn a_long_subject_is_shortened_in_the_check_name_and_keeps_the_event() {
    let name = "<&>".repeat(30);
    let mut recovery = up(1);
    recovery.incident.subject = about(1, &name, "").incident.subject;

    // Each case is a subject template, a notice, and the expected end of the subject.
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
fn the_tests_detect_a_key_that_covers_only_the_first_notice() {
    let rule = quorate_alerting::mutant::MonitorRule::IdCoversContent;
    assert!(super::fails_without_rule(rule, the_key_of_a_combined_message_covers_all_its_notices));
}
