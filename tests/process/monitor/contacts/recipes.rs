//! Tests of the example webhook configurations ("recipes") in contacts.md.
//!
//! Each recipe is read from the page itself, and runs against a mock server that rejects the same
//! requests as the real service. The comment above each test names the source on which its mock is
//! based.

use std::fs;

use quorate_alerting::message::{Notice, SendFailureKind};
use serde_json::json;

use super::{Sender, WEB, about, acknowledged, assert_has, down, many, up, warning};
use crate::support::stub_server::{Request, StubServer, response};

const PAGE: &str = include_str!("../../../../contrib/doc/contacts.md");
const SECRET: &str = "c4n4ry";
/// A failure reason with characters and markup that need escaping. A monitored target can put such
/// text into an alert.
const HOSTILE: &str = "\"a\\\" &To=1 <users/all> [x](http://e) ü";
/// A proxy's login page, which must not count as a confirmation. Its script contains the strings
/// that the recipes look for in a successful response.
const LOGIN_PAGE: &str = r#"<!DOCTYPE html><title>Sign in</title><script>start([{"timestamp": 1,
    "sid": 2, "requestId": 3, "error": null, "next": "spaces/AAA"}])</script>"#;

/// Returns a sender that is configured with the recipe under `heading` in contacts.md.
///
/// Every server in the recipe is replaced by `mock`. Every secret file of the recipe is created
/// with the content `secret`, in which `URL` stands for the address of `mock`.
fn sender(heading: &str, mock: &StubServer, secret: &str) -> Sender {
    let section = PAGE.split_once(&format!("\n### {heading}\n")).unwrap().1;
    let recipe = section.split("```").nth(1).unwrap().strip_prefix("yaml\n").unwrap();

    // Replace the scheme and the host of each URL, and keep its path.
    let mut parts = recipe.split("://");
    let mut lines = parts.next().unwrap().to_owned();
    for after_scheme in parts {
        // The text was split at `://`, so `lines` ends with this URL's scheme, `http` or `https`.
        let scheme_start = lines.rfind("http").unwrap();
        let path_start = after_scheme.find('/').unwrap();
        lines.truncate(scheme_start);
        lines += &(mock.at("URL") + &after_scheme[path_start..]);
    }

    // Create the secret files in the sender's home directory. A recipe refers to each of them as
    // `{file: /etc/quorate/PATH}`.
    let sender = Sender::of(&(lines.replace("/etc/quorate", "HOME") + WEB), "");
    for file in lines.split("/etc/quorate/").skip(1) {
        let path = sender.home.path().join(file.split('}').next().unwrap());
        fs::write(path, mock.at(secret)).unwrap();
    }
    sender
}

/// Sends every kind of message with the recipe under `heading`, and returns the requests for an
/// outage, a warning and a recovery.
///
/// `answer` is the handler of the mock server. If one of its assertions fails, the server sends no
/// response and the delivery fails.
fn exercise_recipe(heading: &str, secret: &str, answer: fn(&Request) -> String) -> [Request; 3] {
    let mock = StubServer::http(answer);
    let sender = sender(heading, &mock, secret);

    // An overlong alert, an acknowledgement and a batch of 300 notices must each give exactly one
    // request. A contact that does not combine notices gets a single notice instead of the batch.
    let long = about(3, &"ü".repeat(50), &HOSTILE.repeat(50));
    let is_combined = sender.settings.contacts[0].is_combined;
    for notices in [vec![long], vec![acknowledged(1)], many(if is_combined { 300 } else { 1 })] {
        sender.assert_delivers(&notices);
        mock.only();
    }

    // A login page with status 200 is not a delivery.
    let portal = StubServer::http(|_| response(200, "", LOGIN_PAGE));
    assert_eq!(self::sender(heading, &portal, secret).failure().kind, SendFailureKind::Rejected);

    [about(1, "shop", HOSTILE), warning(2), up(1)].map(|notice: Notice| {
        sender.assert_delivers(&[notice]);
        mock.only()
    })
}

/// The mock follows `spaces.messages.create` in the reference of the Google Chat API.
#[test]
fn google_chat_gets_text_without_mentions_injected_by_a_target() {
    let url = "URL/v1/spaces/AAA/messages?key=k&token=c4n4ry%3D";
    let [outage, warning, recovery] = exercise_recipe("Google Chat", url, |request| {
        assert_eq!(request.line(), "POST /v1/spaces/AAA/messages?key=k&token=c4n4ry%3D");
        assert_eq!(request.json(), json!({"text": request.text("/text")}));
        assert!(request.body.len() <= 32_000 && !request.text("/text").contains("<users/"));
        let stored =
            json!({"name": "spaces/AAA/messages/1.1", "thread": {"name": "spaces/AAA/threads/1"}});
        response(200, "", &format!("{stored:#}"))
    });

    assert_has(&outage.text("/text"), &["🔴 [prod] shop is down\n", "/checks/shop"]);
    assert_has(&warning.text("/text"), &["🟠 [prod] shop has a warning"]);
    assert_has(&recovery.text("/text"), &["🟢 [prod] shop has recovered"]);
}

/// The mock follows `SendV2` in src/api/api.go of bbernhard/signal-cli-rest-api.
#[test]
fn signal_gets_plain_text_for_its_recipients() {
    let [outage, _, recovery] = exercise_recipe("Signal", SECRET, |request| {
        assert_eq!((request.line(), &*request.text("/text_mode")), ("POST /v2/send", "normal"));
        assert!(
            request.text("/number").starts_with('+')
                && request.text("/recipients/0").starts_with('+')
        );
        response(201, "", r#"{"timestamp":"1767225600000"}"#)
    });

    assert_has(&outage.text("/message"), &["🔴 [prod] shop is down", HOSTILE]);
    assert_has(&recovery.text("/message"), &["🟢 [prod] shop has recovered"]);
}

/// The Signal API responds with status 201 even if the delivery to a recipient fails. See `send`
/// and `SendV2` in src/client/client.go of bbernhard/signal-cli-rest-api.
#[test]
fn a_message_is_not_delivered_if_signal_lists_a_recipient_as_failed() {
    let sent = StubServer::http(|_| response(201, "", r#"[{"timestamp":"1"}]"#));
    sender("Signal", &sent, SECRET).assert_delivers(&[down(1)]);

    let failed = StubServer::http(|request| {
        let recipient =
            json!({"number": request.text("/recipients/0"), "reason": "IDENTITY_FAILURE"});
        let answer = json!([{"timestamp": "1", "errors": {"recipients": [recipient]}}]);
        response(201, "", &answer.to_string())
    });
    let failure = sender("Signal", &failed, SECRET).failure();
    assert_eq!(failure.kind, SendFailureKind::Rejected);
    assert_has(&failure.reason, &["IDENTITY_FAILURE"]);
}

/// The mock follows "Create a Message resource" in Twilio's API reference. The request is a form
/// whose `Body` has at most 1,600 characters.
#[test]
fn twilio_gets_one_short_sms_for_any_number_of_outages() {
    let [outage, _, recovery] = exercise_recipe("Twilio", SECRET, |request| {
        assert_eq!(request.line(), "POST /2010-04-01/Accounts/ACCOUNT_SID/Messages.json");
        // This is `ACCOUNT_SID:c4n4ry` in Base64.
        assert_eq!(request.header("authorization"), "Basic QUNDT1VOVF9TSUQ6YzRuNHJ5");
        // The `+` of a phone number must be percent-encoded, because a literal `+` in a form is
        // decoded as a space.
        assert!(!request.body.contains('+') && request.body.matches("To=").count() == 1);
        assert!(request.field("To").starts_with('+') && request.field("From").starts_with('+'));
        assert!((1..=1600).contains(&request.field("Body").chars().count()));
        response(201, "", r#"{"sid": "SM1", "status": "queued", "error_code": null}"#)
    });

    assert_has(&outage.field("Body"), &["[prod] shop is down", HOSTILE]);
    assert!(recovery.field("Body").is_ascii() && recovery.field("Body").contains("recovered"));
}

/// The mock follows "Create Alert" and "Close Alert" in <https://docs.opsgenie.com/docs/alert-api>.
#[test]
fn opsgenie_closes_the_alert_that_it_opened() {
    let [outage, warning, recovery] = exercise_recipe("Opsgenie", "GenieKey c4n4ry", |request| {
        assert_eq!(request.header("authorization"), "GenieKey c4n4ry");
        assert!(request.json().is_object());

        if request.line() == "POST /v2/alerts" {
            for (field, max_len) in [("/message", 130), ("/alias", 512), ("/description", 15_000)] {
                assert!((1..=max_len).contains(&request.text(field).chars().count()), "{field}");
            }
            assert!(["P1", "P2", "P3", "P4", "P5"].contains(&&*request.text("/priority")));
        } else {
            // Any other request is `POST /v2/alerts/ALIAS/ACTION?identifierType=alias`.
            let (_, action) =
                request.line().strip_prefix("POST /v2/alerts/").unwrap().split_once('/').unwrap();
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
fn opsgenie_is_notified_of_an_acknowledgement() {
    let mock = StubServer::http(|_| response(202, "", r#"{"requestId":"4"}"#));
    sender("Opsgenie", &mock, SECRET).assert_delivers(&[down(1), acknowledged(1)]);
    let request = mock.all().remove(1);
    assert_eq!(request.line(), "POST /v2/alerts/prod%2Fshop%2F1/acknowledge?identifierType=alias");
    assert_eq!(request.json(), json!({"user": "ann"}));
}

/// The mock follows `APIDomainServicesView` and `NOTIFY_SERVICE_SCHEMA` in home-assistant/core.
#[test]
fn home_assistant_gets_a_call_of_its_notify_action() {
    let [outage, ..] = exercise_recipe("Home Assistant", SECRET, |request| {
        assert!(request.line().starts_with("POST /api/services/notify/"));
        assert_eq!(request.header("authorization"), "Bearer c4n4ry");
        let allowed_keys = ["message", "title", "target", "data"];
        assert!(
            request.json().as_object().unwrap().keys().all(|key| allowed_keys.contains(&&**key))
        );
        assert_ne!(request.text("/message"), "");
        // These values mark the notification as critical. See docs/notifications/critical.md in
        // home-assistant/companion.home-assistant.
        assert_eq!(request.json()["data"], json!({"ttl": 0, "priority": "high"}));
        response(200, "", "[]")
    });

    assert_eq!(outage.text("/title"), "🔴 [prod] shop is down");
    assert_has(&outage.text("/message"), &[HOSTILE]);
}

/// The mock follows `NotifyView` in apprise_api/api/views.py of caronc/apprise-api.
#[test]
fn apprise_gets_the_type_of_each_message_and_an_unknown_key_is_a_failure() {
    let requests = exercise_recipe("Apprise", SECRET, |request| {
        assert_eq!((request.line(), &*request.text("/format")), ("POST /notify/quorate", "text"));
        assert!(["info", "success", "warning", "failure"].contains(&&*request.text("/type")));
        assert_ne!(request.text("/body"), "");
        response(200, "", r#"{"error": null, "details": []}"#)
    });
    assert_eq!(requests.map(|it| it.text("/type")), ["failure", "warning", "success"]);

    // Apprise responds with 204 if it has no configuration for the key in the URL.
    let unconfigured = StubServer::http(|_| "HTTP/1.1 204 No Content\r\n\r\n".to_owned());
    assert_eq!(sender("Apprise", &unconfigured, SECRET).failure().kind, SendFailureKind::Rejected);

    let failing =
        StubServer::http(|_| response(424, "", r#"{"error": "not sent", "details": []}"#));
    assert_eq!(sender("Apprise", &failing, SECRET).failure().kind, SendFailureKind::Rejected);
}
