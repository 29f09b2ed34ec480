//! Tests of the wording of alert messages, and of the error messages for invalid contact settings.

use quorate_alerting::message::{ContactMessage, Notice};
use quorate_alerting::record::{Incident, NoticeKind, Subject};
use quorate_assessment::Impact;
use quorate_monitor::contact::SendPurpose;
use quorate_settings::cluster;

use super::{Sender, about, assert_has, document, down, many, message, up};
use crate::support::generated::{assert_snapshot, assert_snapshot_of_cases};
use crate::support::stub_server::StubServer;

/// Sends `message` to a Gotify contact with the additional YAML settings `more`. Returns the title
/// and the text, separated by a newline.
fn rendered(more: &str, purpose: SendPurpose, message: &ContactMessage) -> String {
    let mock = StubServer::accepting();
    let keys = mock.at(&format!("gotify: {{server: \"URL\", token: t}}, {more}"));
    assert_eq!(Sender { purpose, ..Sender::to(&keys) }.send(message).failure(), None);
    let request = mock.only();
    format!("{}\n{}", request.text("/title"), request.text("/message"))
}

/// Returns the title and the text of an ordinary alert with `notices`.
fn alert(notices: &[Notice]) -> String {
    rendered("", SendPurpose::Alert, &message(notices))
}

#[test]
fn a_recovery_states_the_duration_of_the_outage_and_the_nodes_that_saw_it() {
    let recovery = alert(&[up(1)]);
    assert_eq!(alert(&[down(1), up(1)]), recovery);
    assert_snapshot("alerts/recovery", &(recovery + "\n"));
}

#[test]
fn a_combined_text_has_a_line_for_each_incident_and_the_urgent_ones_first() {
    let mut withdrawn = up(1);
    withdrawn.incident.is_withdrawn = true;
    let mut flapping = about(2, "dns", "timeout");
    flapping.incident.is_flapping = true;

    let combined = alert(&[withdrawn, flapping, about(3, "db", "refused")]);
    assert_snapshot("alerts/combined", &(combined + "\n"));
}

/// R271
#[test]
fn a_message_about_the_cluster_begins_with_the_services_and_has_no_code_in_its_title() {
    // Changes the subject and the title of a notice, and gives it a fixed reason and advice.
    let with_subject = |notice: Notice, subject: Subject, title: Option<&str>| {
        let title = title.map(Into::into);
        let advice = Some("repair it".into());
        let reason = "the cause".into();
        Notice {
            incident: Incident { subject, title, advice, reason, ..notice.incident },
            ..notice
        }
    };

    // Build notices about problems that the cluster has detected in itself, which are called
    // *findings*. `untitled` is a finding without a title, as a stored incident may be.
    let unready = |notice| {
        let id = Subject::Finding("service-not-ready of web".into());
        with_subject(notice, id, Some("bravo is not eligible to run web"))
    };
    let untitled = with_subject(down(2), Subject::Finding("held-back on bravo".into()), None);
    let quorum = |number, node: &str| {
        with_subject(up(number), Subject::Quorum(node.into()), Some("the cluster was down for 5m"))
    };
    let service = with_subject(up(3), Subject::Service("web".into()), None);
    let mut explained = unready(down(1));
    explained.incident.reason = "bravo is not eligible to run web: its disk is full".into();
    let reconnected =
        with_subject(up(2), Subject::Node("vps".into()), Some("node vps was unreachable for 5m"));

    let cases = [
        ("a finding", vec![unready(down(1))]),
        ("its end", vec![unready(up(1))]),
        ("without a title", vec![untitled.clone()]),
        ("two findings", vec![unready(down(1)), untitled]),
        ("a service is back", vec![service.clone()]),
        ("a quorum is back", vec![quorum(1, "alpha"), quorum(2, "bravo"), service]),
        (
            "with a node",
            vec![quorum(1, "alpha"), with_subject(up(2), Subject::Node("bravo".into()), None)],
        ),
        ("only a check", vec![down(1)]),
        ("a finding whose reason begins with its title", vec![explained, down(2)]),
        ("a node that has alerted of a cut itself", vec![reconnected]),
    ];

    // Send each case together with the current state of the services, and record its text.
    let texts = cases.map(|(label, notices)| {
        let mock = StubServer::accepting();
        let impact = Some(Impact { text: "web is running on alpha".into(), down: Vec::new() });
        let sender = Sender::to(&mock.at("gotify: {server: \"URL\", token: t}"));
        Sender { impact, ..sender }.assert_delivers(&notices);
        let request = mock.only();
        (label, format!("{}\n{}", request.text("/title"), request.text("/message")))
    });
    assert_snapshot_of_cases("alerts/cluster", texts);
}

#[test]
fn a_reminder_states_how_long_the_outage_has_lasted() {
    let reminder = alert(&[Notice { kind: NoticeKind::StillDown, ..down(1) }]);
    // The duration depends on the current date, so the snapshot has a placeholder for it.
    let (before, rest) = reminder.split_once(" after ").unwrap();
    let (duration, after) = rest.split_once('\n').unwrap();
    assert!(duration.starts_with(|first: char| first.is_ascii_digit()), "{reminder}");
    assert_snapshot("alerts/reminder", &format!("{before} after DURATION\n{after}\n"));
}

#[test]
fn the_test_repetition_and_summary_markers_survive_templates_and_length_limits() {
    for (purpose, mark) in
        [(SendPurpose::Test, "[test] "), (SendPurpose::Rehearsal, "[rehearsal] ")]
    {
        for count in [1, 2000] {
            let marked =
                ContactMessage { is_repetition: true, is_summary: true, ..message(&many(count)) };
            // The contact's template nearly fills the length limit. The markers, such as `[test]`,
            // are not in the template, and must still appear in the message.
            let text =
                rendered(&format!("subject: a, text: {}", "b".repeat(4090)), purpose, &marked);
            assert_has(&text, &[mark, "no such incident", "Possible repetition", "Summary"]);
        }
    }
}

#[test]
fn a_template_is_filled_once_with_the_values_of_its_variables() {
    let keys = "subject: \"{{ verb | upper }} {{subject}}\", text: \"{{check}} \
                {{state}} {{reason}} \
                {{target|url}} {{kind}} {{group}} {{since}} {{duration}} {{seen_by}} {{cluster}} \
                {{node}} {{incident}} {{repetition}} {{purpose}}\"";

    let mut notice = up(1);
    notice.incident.reason = "{{node}}".into();
    let text = rendered(keys, SendPurpose::Alert, &message(&[notice]));
    assert_snapshot("alerts/template", &(text + "\n"));
}

#[test]
fn a_mistake_in_a_contact_is_reported_with_its_line_and_without_its_secret() {
    // In each case, `HOOK` is replaced by a URL that contains the secret `canary`. The error
    // message must name the place of the mistake, `f:4:` (line 4 of the file `f`).
    for (keys, expected) in [
        ("after: 1m", "has no provider"),
        ("slak: HOOK", "`slack`"),
        ("slack: HOOK, discord: HOOK", "has both"),
        ("slack: HOOK}, {name: ops, slack: HOOK", "two contacts"),
        ("slack: HOOK, otherwise: ops", "itself"),
        ("slack: HOOK, otherwise: phone", "unknown contact `phone`"),
        ("slack: HOOK, text: \"{{chek}}\"", "`check`"),
        ("slack: \"htps://a/canary\"", "https://"),
        ("slack: \"https://u:canary@a/\"", "user name"),
        ("pagerduty: {key: canary}, combine: 5s", "remove `combine`"),
        ("alertmanager: HOOK, acknowledgements: true", "no acknowledgements"),
        ("webhook: {url: HOOK, recovery: {method: GET, body: canary}}", "no `body`"),
        ("webhook: \"https://{{check}}.a/canary\"", "has braces"),
        ("slack: HOOK, time_zone: ../etc/passwd", "time zone"),
        ("webhook: {url: HOOK, body: \"{{check} canary {{node}}\"}", "unknown variable"),
        ("webhook: {url: HOOK, password: canary}", "`user`"),
        ("webhook: {url: HOOK, token:canary}", "space"),
        ("ntfy: \"https://a/\"", "no topic"),
        ("email: {to: \"a@b\\r\\nBcc: c\", server: \"a:25\"}", "mail address"),
        ("matrix: {server: HOOK, room: \"#ops:a\", token: canary}", "internal id"),
        ("alertmanager: {url: HOOK, labels: {check: a}}", "be a label"),
    ] {
        let keys = keys.replace("HOOK", "\"https://a/canary\"");
        let text = document(&format!("contacts: [{{name: ops, {keys}}}]"));
        let problem = cluster::parse(&text, "f").unwrap_err().to_string();
        assert_has(&problem, &["f:4:", expected]);
        assert!(!problem.contains("canary"), "{problem}");
    }
}

#[test]
fn every_example_in_contacts_md_is_valid_and_every_variable_is_documented() {
    let page = include_str!("../../../../contrib/doc/contacts.md");
    let recipes: Vec<_> = page.split("```yaml\n").skip(1).collect();
    assert!(recipes.len() >= 12);
    for recipe in recipes {
        cluster::parse(&document(recipe.split("```").next().unwrap()), "recipe").unwrap();
    }

    for (name, _) in quorate_monitor::settings::template_variable::VARIABLES {
        assert_has(page, &[&format!("`{name}`")]);
    }
}
