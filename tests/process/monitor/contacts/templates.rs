//! Tests of conditions and filters in message templates, and of the webhook requests that are built
//! from templates.

use std::cell::Cell;

use quorate_alerting::message::{Notice, NoticeOutcome};
use quorate_alerting::record::CheckState;
use quorate_monitor::settings::escape::Syntax;
use quorate_monitor::settings::text_template::TextTemplate;
use quorate_settings::cluster;
use serde_json::json;

use super::{Sender, about, assert_has, document, down, many, message, up, warning};
use crate::support::stub_server::{Request, StubServer, response};

/// Sends `notices` to a contact with the YAML settings `keys`, and returns the HTTP requests.
fn sent(keys: &str, notices: &[Notice]) -> Vec<Request> {
    let mock = StubServer::accepting();
    Sender::to(&mock.at(keys)).assert_delivers(notices);
    mock.all()
}

/// Renders `template` as the plain-text body of a webhook, and returns one body for each notice.
fn filled(template: &str, notices: &[Notice]) -> Vec<String> {
    let keys = format!(
        "webhook: {{url: \"URL\", headers: {{Content-Type: text/plain}}, body: {}}}",
        json!(template)
    );
    sent(&keys, notices).into_iter().map(|it| it.body).collect()
}

#[test]
fn a_condition_chooses_one_branch() {
    // Each case has a template, and its results for an outage, a warning and a recovery.
    for (template, expected) in [
        ("{{if state == up}}a{{else if severity==warning}}b{{else}}c{{end}}", ["c", "b", "a"]),
        (
            "{{if state != up}}<{{if color == 'RED'}}r{{else}}o{{end}}>{{end}}.",
            ["<r>.", "<o>.", "."],
        ),
        ("{{if state == up}}{{if runbook}}a{{else}}b{{end}}{{else}}c{{end}}", ["c", "c", "b"]),
        ("{{if not repetition and failing >= 2 or verb == recovered}}y{{end}}", ["y", "y", "y"]),
        ("{{if failing > 10 or failing < 2 and group}}y{{else}}n{{end}}", ["n", "n", "y"]),
        ("{{if reason == \"status 503\"}}y{{else}}n{{end}}", ["y", "n", "y"]),
        ("a \n{{- if check -}}\n b {{- end -}} \nc", ["abc", "abc", "abc"]),
    ] {
        assert_eq!(filled(template, &[down(1), warning(2), up(1)]), expected, "{template}");
    }
}

#[test]
fn a_template_can_use_the_previous_state_and_the_current_report_counts() {
    let mut outage = down(1);
    outage.incident.state_before = Some(CheckState::Warning);
    let mut recovery = up(1);
    recovery.incident.closing.passing = 3;

    assert_eq!(
        filled("{{previous}} {{passing}}/{{reports}} {{failing}}", &[outage, recovery]),
        ["warning 0/2 2", "down 3/3 0"]
    );
}

#[test]
fn a_warning_is_rendered_as_down_for_a_webhook_and_as_warning_for_a_chat() {
    assert_eq!(filled("{{state}} {{verb}} {{severity}}", &[warning(1)]), ["down down warning"]);
    let request = &sent("slack: \"URL/hook\", subject: \"{{verb}}\"", &[warning(1)])[0];
    assert!(request.text("/text").starts_with("warning\n"));
}

#[test]
fn the_max_filter_shortens_the_name_first_and_never_splits_an_escape() {
    let notice = about(1, &"n".repeat(100), &"\"ü".repeat(50));
    let keys =
        r#"webhook: {url: "URL", body: '["{{subject|max 40}}", "{{reason|max 14|upper}}"]'}"#;
    let expected = json!([format!("[prod] {}... is down", "n".repeat(17)), "\"ü\"ü\"ü\"..."]);
    assert_eq!(sent(keys, &[notice])[0].json(), expected);
}

#[test]
fn a_mention_in_a_branch_that_is_not_taken_is_left_out() {
    let keys = "slack: \"URL/hook\", text: \"{{if color == red}}<!here> {{end}}{{reason}}\"";
    let has_mention = |notices: &[Notice]| sent(keys, notices)[0].text("/text").contains("<!here>");
    assert!(has_mention(&[down(1)]) && has_mention(&[warning(1), down(2)]));
    assert!(!has_mention(&[warning(1)]) && !has_mention(&[warning(1), up(2)]));
}

#[test]
fn each_line_of_a_combined_message_names_its_check_once() {
    let notices = [about(1, "db", "refused"), about(2, "web", "slow")];
    for (template, lines) in [
        ("{{reason}}", "\ndb: refused\nweb: slow"),
        ("{{reason}} at {{check}}", "\nrefused at db\nslow at web"),
    ] {
        let keys = format!("slack: \"URL/hook\", text: \"{template}\"");
        let text = sent(&keys, &notices)[0].text("/text");
        assert!(text.ends_with(lines), "{text}");
    }

    let text = sent("slack: \"URL/hook\", text: \"{{reason}}\"", &notices[..1])[0].text("/text");
    assert!(text.ends_with("\nrefused"), "{text}");
}

#[test]
fn a_template_that_renders_as_empty_falls_back_to_the_default_text() {
    let keys = "slack: \"URL/hook\", text: \"{{if state == up}}Back.{{end}}\"";
    let alone = sent(keys, &[down(1)])[0].text("/text");
    assert_has(&alone, &["Reason: status 503", "To acknowledge: quorate ack shop"]);
    let combined = sent(keys, &[about(2, "db", "refused"), up(1)])[0].text("/text");
    assert_has(&combined, &["db is down: refused", "\nshop: Back."]);
}

#[test]
fn a_mistake_in_a_condition_is_reported_when_cluster_yaml_is_parsed() {
    for (template, expected) in [
        ("{{if state == dwon}}a{{end}}", "never `dwon`"),
        ("{{if stat}}a{{end}}", "`state`"),
        ("{{if check}}a", "not closed"),
        ("{{if }}a{{end}}", "needs a variable"),
        ("{{if check and}}a{{end}}", "needs a variable"),
        ("{{if check ==}}a{{end}}", "needs a value"),
        ("{{if check = canary}}a{{end}}", "compared by"),
        ("{{if check > 1}}a{{end}}", "no number"),
        ("{{if failing > x}}a{{end}}", "is a number"),
        ("{{if check == 'a}}a{{end}}", "quote"),
        ("{{if check}}a{{else}}b{{else}}c{{end}}", "only `{{end}}`"),
        ("{{if check}}a{{end}}{{end}}", "has no `{{if}}`"),
        ("{{if check}}{{text|max 0}}{{end}}", "at least 10"),
    ] {
        // Put the template in place of `T`, first in the body and then in the URL. `canary` stands
        // for a secret, which the error must not quote.
        for place in ["url: \"http://a/\", body: \"T\"", "url: \"http://a/canary?T\""] {
            let keys = place.replace('T', template);
            let text = document(&format!("contacts: [{{name: ops, webhook: {{{keys}}}}}]"));
            let problem = cluster::parse(&text, "f").unwrap_err().to_string();
            assert_has(&problem, &["f:4:", expected]);
            assert!(!problem.contains("canary"), "{problem}");
        }
    }
}

#[test]
fn conditions_work_in_urls_and_headers_and_values_cannot_escape_a_path_segment() {
    let keys = r#"webhook: {url: "URL/a b/{{if state == up}}ok{{else}}{{reason}}{{end}}/x#y",
        headers: {X-P: "{{if color == red}}5{{else}}1{{end}}", X-Other: "{{- .A}} {{else}}{{end}}"}}"#;
    let requests = sent(keys, &[about(1, "shop", "../?#&"), about(2, "shop", ".."), up(1)]);

    let actual: Vec<_> = requests.iter().map(|it| [it.line(), it.header("x-p")]).collect();
    let expected = [
        ["POST /a%20b/..%2F%3F%23%26/x", "5"],
        ["POST /a%20b/.../x", "5"],
        ["POST /a%20b/ok/x", "1"],
    ];
    assert_eq!(actual, expected);
    // The template syntax of another program, such as Go's, is passed on unchanged.
    assert_eq!(requests[0].header("x-other"), "{{- .A}} {{else}}{{end}}");
}

#[test]
fn a_webhook_that_combines_gets_one_request_with_every_notice() {
    let requests = sent("webhook: \"URL\", combine: 5s", &[warning(1), about(2, "db", "refused")]);
    let [request] = &requests[..] else { panic!("{requests:?}") };
    assert_eq!(request.text("/subject"), "[prod] db down; shop with a warning");
    let fields =
        ["0/state", "0/severity", "1/check"].map(|at| request.text(&format!("/notices/{at}")));
    assert_eq!(fields, ["down", "warning", "db"]);

    // With thousands of notices, the values in the URL and in the body are shortened.
    let keys = "webhook: {url: \"URL/{{count}}?m={{text}}\", body: \"{{check}}\"}, combine: 5s";
    let request = &sent(keys, &many(3000))[0];
    assert!(request.line().starts_with("POST /3000?m=") && request.line().len() < 8000);
    assert!(request.body.ends_with(" and 2995 more"), "{}", request.body);
}

#[test]
fn a_recovery_request_inherits_the_settings_that_it_does_not_override() {
    let keys = r#"webhook: {url: "URL/open", token: t, headers: {X-A: a, X-B: b}, body: "{{check}}",
        recovery: {url: "URL/{{check}}", method: DELETE, headers: {x-b: c}}}"#;
    let requests = sent(keys, &[down(1), up(1)]);

    let actual = requests.iter().map(|request| {
        [
            request.line(),
            request.header("authorization"),
            request.header("x-a"),
            request.header("x-b"),
            &request.body,
        ]
    });
    let expected =
        [["POST /open", "Bearer t", "a", "b", "shop"], ["DELETE /shop", "Bearer t", "a", "c", ""]];
    assert_eq!(actual.collect::<Vec<_>>(), expected);
}

#[test]
fn a_failed_request_for_combined_recoveries_does_not_block_other_outages() {
    let mock =
        StubServer::http(|it| response(if it.line() == "POST /up" { 500 } else { 200 }, "", ""));
    let keys = "webhook: {url: \"URL/down\", recovery: {url: \"URL/up\"}}, combine: 5s";
    let notices = [down(1), down(2), up(2), up(3), down(4), down(5)];
    let outcome = Sender::to(&mock.at(keys)).send(&message(&notices));

    // Incidents 2 and 3 have recovered. All their notices (`down(2)`, `up(2)` and `up(3)`) go to
    // `/up` in one request, which fails. The notices about incidents 1, 4 and 5 go to `/down`, and
    // are delivered.
    let delivered = [0, 1, 2, 3, 4, 5].map(|at| *outcome.of(at) == NoticeOutcome::Delivered);
    assert_eq!(delivered, [true, false, false, false, true, true]);
    let all = mock.all();
    assert_eq!(all.iter().map(Request::line).collect::<Vec<_>>(), ["POST /up", "POST /down"]);
    assert_ne!(all[0].header("webhook-id"), all[1].header("webhook-id"));
}

#[test]
fn a_template_with_too_many_repetitions_is_rejected_unless_already_committed() {
    for keys in [
        "webhook: 'https://a.example/', text: 'T'",
        "webhook: {url: 'https://a.example/', body: 'T'}",
        "webhook: {url: 'https://a.example/', headers: {X-A: 'T'}}",
        "command: [/bin/echo, 'T']",
    ] {
        // Returns a cluster.yaml in which the placeholder `T` is replaced by `count` copies of
        // `{{text}}`.
        let repeating = |count| {
            let keys = keys.replace('T', &"{{text}}".repeat(count));
            document(&format!("contacts: [{{name: a, {keys}}}]"))
        };

        cluster::parse(&repeating(32), "f").unwrap();
        assert_has(
            &cluster::parse(&repeating(33), "f").unwrap_err().to_string(),
            &["f:4:", "33 times"],
        );

        // A template may use a variable at most 32 times, but that limit applies only to new input.
        // The parser for a configuration that is already committed must accept 33 uses.
        let committed = quorate_monitor::settings::parse(&repeating(33)).unwrap().unwrap();
        assert_eq!(committed.config.contacts.len(), 1);
    }
}

#[test]
fn a_value_is_computed_once_however_often_a_template_uses_it() {
    let calls = Cell::new(0);
    let values = |_, _| {
        calls.set(calls.get() + 1);
        "x".to_owned()
    };

    let template = TextTemplate::embedded_in(&"{{if text}}{{text}}{{end}}".repeat(100));
    assert_eq!((template.fill(&values, Syntax::Plain), calls.get()), ("x".repeat(100), 1));
}
