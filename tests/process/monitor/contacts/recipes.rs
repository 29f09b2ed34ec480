//! The webhook recipes of contacts.md, from the page's own text, against mocks that reject what the
//! services reject. The source of each mock is named above it.

use std::fs;

use quorate_alerting::message::{Notice, SendFailureKind};
use serde_json::json;

use super::{Sender, WEB, about, acknowledged, assert_has, down, many, up, warning};
use crate::support::stub_server::{Request, StubServer, response};

const PAGE: &str = include_str!("../../../../contrib/doc/contacts.md");
const SECRET: &str = "c4n4ry";
/// What a target may put into a reason.
const HOSTILE: &str = "\"a\\\" &To=1 <users/all> [x](http://e) ü";
/// The page of a proxy, whose script has the text that each recipe expects.
const LOGIN_PAGE: &str = r#"<!DOCTYPE html><title>Sign in</title><script>start([{"timestamp": 1,
    "sid": 2, "requestId": 3, "error": null, "next": "spaces/AAA"}])</script>"#;

/// A sender with the recipe under `heading`, in which `mock` replaces each server. Every secret file
/// contains `secret`, where `URL` is the mock.
fn sender(heading: &str, mock: &StubServer, secret: &str) -> Sender {
    let section = PAGE.split_once(&format!("\n### {heading}\n")).unwrap().1;
    let recipe = section.split("```").nth(1).unwrap().strip_prefix("yaml\n").unwrap();
    let mut parts = recipe.split("://");
    let mut lines = parts.next().unwrap().to_owned();
    for part in parts {
        lines.truncate(lines.rfind("http").unwrap());
        lines += &(mock.at("URL") + &part[part.find('/').unwrap()..]);
    }
    let sender = Sender::of(&(lines.replace("/etc/quorate", "HOME") + WEB), "");
    for file in lines.split("/etc/quorate/").skip(1) {
        let path = sender.home.path().join(file.split('}').next().unwrap());
        fs::write(path, mock.at(secret)).unwrap();
    }
    sender
}

/// Sends all kinds of messages, and returns the requests for an outage, a warning and a recovery.
/// A mock that finds a fault in a request does not answer.
fn play(heading: &str, secret: &str, answer: fn(&Request) -> String) -> [Request; 3] {
    let mock = StubServer::http(answer);
    let sender = sender(heading, &mock, secret);
    let long = about(3, &"ü".repeat(50), &HOSTILE.repeat(50));
    let is_combined = sender.settings.contacts[0].is_combined;
    for notices in [vec![long], vec![acknowledged(1)], many(if is_combined { 300 } else { 1 })] {
        sender.delivers(&notices);
        mock.only();
    }
    let portal = StubServer::http(|_| response(200, "", LOGIN_PAGE));
    assert_eq!(self::sender(heading, &portal, secret).failure().kind, SendFailureKind::Rejected);
    [about(1, "shop", HOSTILE), warning(2), up(1)].map(|notice: Notice| {
        sender.delivers(&[notice]);
        mock.only()
    })
}

/// `spaces.messages.create` in the reference of the Google Chat API.
#[test]
fn google_chat_gets_text_without_a_targets_mentions() {
    let url = "URL/v1/spaces/AAA/messages?key=k&token=c4n4ry%3D";
    let [outage, warning, recovery] = play("Google Chat", url, |it| {
        assert_eq!(it.line(), "POST /v1/spaces/AAA/messages?key=k&token=c4n4ry%3D");
        assert_eq!(it.json(), json!({"text": it.text("/text")}));
        assert!(it.body.len() <= 32_000 && !it.text("/text").contains("<users/"));
        let stored =
            json!({"name": "spaces/AAA/messages/1.1", "thread": {"name": "spaces/AAA/threads/1"}});
        response(200, "", &format!("{stored:#}"))
    });
    assert_has(&outage.text("/text"), &["🔴 [prod] shop is down\n", "/checks/shop"]);
    assert_has(&warning.text("/text"), &["🟠 [prod] shop has a warning"]);
    assert_has(&recovery.text("/text"), &["🟢 [prod] shop has recovered"]);
}

/// `SendV2` in src/api/api.go of bbernhard/signal-cli-rest-api.
#[test]
fn signal_gets_plain_text_for_its_recipients() {
    let [outage, _, recovery] = play("Signal", SECRET, |it| {
        assert_eq!((it.line(), &*it.text("/text_mode")), ("POST /v2/send", "normal"));
        assert!(it.text("/number").starts_with('+') && it.text("/recipients/0").starts_with('+'));
        response(201, "", r#"{"timestamp":"1767225600000"}"#)
    });
    assert_has(&outage.text("/message"), &["🔴 [prod] shop is down", HOSTILE]);
    assert_has(&recovery.text("/message"), &["🟢 [prod] shop has recovered"]);
}

/// `send` and `SendV2` in src/client/client.go there: the status is 201 even if a recipient fails.
#[test]
fn a_recipient_that_signal_lists_as_failed_is_no_delivery() {
    let sent = StubServer::http(|_| response(201, "", r#"[{"timestamp":"1"}]"#));
    sender("Signal", &sent, SECRET).delivers(&[down(1)]);
    let failed = StubServer::http(|it| {
        let recipient = json!({"number": it.text("/recipients/0"), "reason": "IDENTITY_FAILURE"});
        let answer = json!([{"timestamp": "1", "errors": {"recipients": [recipient]}}]);
        response(201, "", &answer.to_string())
    });
    let failure = sender("Signal", &failed, SECRET).failure();
    assert_eq!(failure.kind, SendFailureKind::Rejected);
    assert_has(&failure.reason, &["IDENTITY_FAILURE"]);
}

/// "Create a Message resource" in Twilio's reference: a form, with a `Body` of 1,600 characters.
#[test]
fn twilio_gets_one_short_sms_for_any_number_of_outages() {
    let [outage, _, recovery] = play("Twilio", SECRET, |it| {
        assert_eq!(it.line(), "POST /2010-04-01/Accounts/ACCOUNT_SID/Messages.json");
        assert_eq!(it.header("authorization"), "Basic QUNDT1VOVF9TSUQ6YzRuNHJ5");
        // A plus sign in a form is a space.
        assert!(!it.body.contains('+') && it.body.matches("To=").count() == 1);
        assert!(it.field("To").starts_with('+') && it.field("From").starts_with('+'));
        assert!((1..=1600).contains(&it.field("Body").chars().count()));
        response(201, "", r#"{"sid": "SM1", "status": "queued", "error_code": null}"#)
    });
    assert_has(&outage.field("Body"), &["[prod] shop is down", HOSTILE]);
    assert!(recovery.field("Body").is_ascii() && recovery.field("Body").contains("recovered"));
}

/// "Create Alert" and "Close Alert" in <https://docs.opsgenie.com/docs/alert-api>.
#[test]
fn opsgenie_closes_the_alert_that_it_opened() {
    let [outage, warning, recovery] = play("Opsgenie", "GenieKey c4n4ry", |it| {
        assert_eq!(it.header("authorization"), "GenieKey c4n4ry");
        assert!(it.json().is_object());
        if it.line() == "POST /v2/alerts" {
            for (field, most) in [("/message", 130), ("/alias", 512), ("/description", 15_000)] {
                assert!((1..=most).contains(&it.text(field).chars().count()), "{field}");
            }
            assert!(["P1", "P2", "P3", "P4", "P5"].contains(&&*it.text("/priority")));
        } else {
            let (_, action) =
                it.line().strip_prefix("POST /v2/alerts/").unwrap().split_once('/').unwrap();
            let action = action.strip_suffix("?identifierType=alias").unwrap();
            assert!(["close", "acknowledge"].contains(&action));
        }
        response(202, "", r#"{"result":"Request will be processed","took":0.3,"requestId":"4"}"#)
    });
    let fields = |it: &Request| [it.text("/alias"), it.text("/priority")];
    assert_eq!([fields(&outage), fields(&warning)], [["prod/shop/1", "P1"], ["prod/shop/2", "P3"]]);
    assert_eq!(recovery.line(), "POST /v2/alerts/prod%2Fshop%2F1/close?identifierType=alias");
}

#[test]
fn opsgenie_is_told_of_an_acknowledgement() {
    let mock = StubServer::http(|_| response(202, "", r#"{"requestId":"4"}"#));
    sender("Opsgenie", &mock, SECRET).delivers(&[down(1), acknowledged(1)]);
    let request = mock.all().remove(1);
    assert_eq!(request.line(), "POST /v2/alerts/prod%2Fshop%2F1/acknowledge?identifierType=alias");
    assert_eq!(request.json(), json!({"user": "ann"}));
}

/// `APIDomainServicesView` and `NOTIFY_SERVICE_SCHEMA` in home-assistant/core.
#[test]
fn home_assistant_gets_a_call_of_its_notify_action() {
    let [outage, ..] = play("Home Assistant", SECRET, |it| {
        assert!(it.line().starts_with("POST /api/services/notify/"));
        assert_eq!(it.header("authorization"), "Bearer c4n4ry");
        let known = ["message", "title", "target", "data"];
        assert!(it.json().as_object().unwrap().keys().all(|key| known.contains(&&**key)));
        assert_ne!(it.text("/message"), "");
        // docs/notifications/critical.md of home-assistant/companion.home-assistant.
        assert_eq!(it.json()["data"], json!({"ttl": 0, "priority": "high"}));
        response(200, "", "[]")
    });
    assert_eq!(outage.text("/title"), "🔴 [prod] shop is down");
    assert_has(&outage.text("/message"), &[HOSTILE]);
}

/// `NotifyView` in apprise_api/api/views.py of caronc/apprise-api.
#[test]
fn apprise_gets_the_type_of_each_message_and_an_unknown_key_is_a_failure() {
    let requests = play("Apprise", SECRET, |it| {
        assert_eq!((it.line(), &*it.text("/format")), ("POST /notify/quorate", "text"));
        assert!(["info", "success", "warning", "failure"].contains(&&*it.text("/type")));
        assert_ne!(it.text("/body"), "");
        response(200, "", r#"{"error": null, "details": []}"#)
    });
    assert_eq!(requests.map(|it| it.text("/type")), ["failure", "warning", "success"]);
    let unconfigured = StubServer::http(|_| "HTTP/1.1 204 No Content\r\n\r\n".to_owned());
    assert_eq!(sender("Apprise", &unconfigured, SECRET).failure().kind, SendFailureKind::Rejected);
    let failing =
        StubServer::http(|_| response(424, "", r#"{"error": "not sent", "details": []}"#));
    assert_eq!(sender("Apprise", &failing, SECRET).failure().kind, SendFailureKind::Rejected);
}
