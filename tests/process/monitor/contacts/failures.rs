//! Tests of how each kind of failed request to a provider is handled (N3), and of what happens when
//! the master's lease expires during sending (N2).

use std::fs;

use quorate_alerting::message::SendFailureKind::{LeaseEnded, Rejected, Temporary, Unanswered};

use super::providers::{PROVIDERS, TOKEN};
use super::{Sender, assert_has, down, message};
use crate::support::cluster::unused_address;
use crate::support::polling::eventually;
use crate::support::stub_server::{SILENCE, StubServer, response};

// Indices into `PROVIDERS`.
const SLACK: usize = 0;
const TELEGRAM: usize = 2;
const PUSHOVER: usize = 6;
const WEBHOOK: usize = 9;

#[test]
fn the_http_status_decides_about_a_retry_and_no_error_quotes_a_credential() {
    for (status, kind) in [
        (302, Rejected),
        (400, Rejected),
        (401, Rejected),
        (429, Temporary),
        (503, Temporary),
        (504, Unanswered),
        (524, Unanswered),
    ] {
        // The server quotes the credentials in its response.
        let mock = StubServer::http(move |request| {
            let authorization = request.header("authorization");
            let echo = format!("bad token {TOKEN} {authorization} {}", request.line());
            response(status, "Location: /elsewhere\r\nRetry-After: 7\r\n", &echo)
        });

        for provider in &PROVIDERS {
            let failure = provider.sender(&mock).failure();
            assert_eq!((failure.kind, failure.retry_after_ms), (kind, Some(7000)));
            assert_has(&failure.reason, &["127.0.0.1", &status.to_string()]);
            // The reason quotes the response body, except for a redirect.
            assert_eq!(failure.reason.contains("bad token"), status != 302);

            // The reason must not contain the token, which begins with `c4n4ry`. Nor may it contain
            // the Base64-encoded credentials of the `Authorization` header, which begin with
            // `dTpjNG40`.
            assert!(
                !["c4n4ry", "dTpjNG40"].iter().any(|secret| failure.reason.contains(secret)),
                "{failure:?}"
            );

            // `only` asserts that exactly one request was sent: no redirect was followed, and
            // nothing was retried at once.
            mock.only();
        }
    }
}

#[test]
fn the_retry_delay_is_parsed_in_the_format_of_each_provider() {
    let dates =
        "Date: Sun, 06 Nov 1994 08:49:37 GMT\r\nRetry-After: Sun, 06 Nov 1994 08:51:37 GMT\r\n";
    for (headers, body, pause_ms) in [
        (dates, "", Some(120_000)),
        ("", r#"{"ok":false,"error_code":429,"parameters":{"retry_after":35}}"#, Some(35_000)),
        ("", r#"{"message": "limited", "retry_after": 0.34, "global": false}"#, Some(1000)),
        ("", r#"{"errcode":"M_LIMIT_EXCEEDED","retry_after_ms":2500}"#, Some(2500)),
        ("Retry-After: 18446744073709551615.5\r\n", "", Some(u64::MAX)),
        ("Retry-After: -1\r\n", r#"{"retry_after":"é"#, None),
        ("Retry-After: Sun, é Nov 1994 08:51:37 GMT\r\n", "", None),
    ] {
        let mock = StubServer::http(move |_| response(429, headers, body));
        assert_eq!(
            PROVIDERS[SLACK].sender(&mock).failure().retry_after_ms,
            pause_ms,
            "{headers}{body}"
        );
    }
}

#[test]
fn only_a_request_that_was_sent_may_have_been_delivered() {
    // The server closes the connection, answers with something other than HTTP, or never answers.
    for answer in ["", "no HTTP\r\n\r\n", SILENCE] {
        let mock = StubServer::http(move |_| answer.to_owned());
        let sender = Sender::to(&mock.at("webhook: \"URL\", timeout: 300ms"));
        // On a busy machine the timeout can expire before the request is sent, so retry.
        eventually("the failure is classified as unanswered", || {
            (sender.failure().kind == Unanswered).then_some(())
        });
    }

    // A refused connection proves that nothing was sent, so the failure is `Temporary` and not
    // `Unanswered`.
    let closed = Sender::to(&format!("webhook: \"http://{}\"", unused_address()));
    assert_eq!(closed.failure().kind, Temporary);
}

#[test]
fn a_failed_notice_delays_only_later_notices_of_the_same_incident() {
    // The server fails only for incident 3.
    let mock = StubServer::http(|request| {
        let status = if request.body.contains("shop/3") { 500 } else { 200 };
        response(status, "", "")
    });
    let notices = [down(3), super::up(3), down(4)];

    let outcome = Sender::to(&mock.at("webhook: \"URL\"")).send(&message(&notices));

    // The request for `down(3)` fails, so `up(3)` of the same incident is not sent. The second
    // request delivers `down(4)`. `delivered(n)` is the number of delivered notices among the first
    // `n`.
    assert_eq!((outcome.delivered(2), outcome.delivered(3), mock.all().len()), (0, 1, 2));
}

#[test]
fn the_outcome_counts_exactly_the_delivered_notices_whenever_the_lease_expires() {
    let mock = StubServer::accepting();
    let sender = Sender::to(&mock.at("webhook: \"URL\""));

    // `lease` is the number of lease checks that succeed before the lease expires.
    for lease in 0.. {
        sender.lease.set(lease);
        let outcome = sender.send(&message(&[down(1), down(2)]));
        assert_eq!(outcome.delivered(2), mock.all().len());

        let Some(failure) = outcome.failure() else {
            // Nothing failed, so `lease` lease checks were enough to deliver both notices. The
            // sender must check the lease at least twice per notice, which makes four checks.
            assert!(lease >= 4);
            return;
        };
        assert_eq!(failure.kind, LeaseEnded);
    }
}

#[test]
fn a_secret_is_only_read_from_a_directory_that_the_node_allows() {
    let mock = StubServer::accepting();
    // Returns a sender that reads its token from the file `path`. Unless `node_yaml` says
    // otherwise, secrets may only be read from the directory `secrets`.
    let sender_reading = |path: &str, node_yaml: &str| {
        let keys = mock.at(&format!("webhook: {{url: \"URL\", token: {{file: HOME/{path}}}}}"));
        let sender = Sender::of(&format!("contacts: [{{name: ops, {keys}}}]"), node_yaml);
        let home = sender.home.path();
        fs::write(home.join("secrets/token"), "allowed\r\n").unwrap();
        fs::write(home.join("secrets-not"), "private").unwrap();
        std::os::unix::fs::symlink("../secrets-not", home.join("secrets/link")).unwrap();
        sender
    };

    for path in ["secrets-not", "secrets/../secrets-not", "secrets/link"] {
        assert_has(&sender_reading(path, "").failure().reason, &["node.yaml"]);
    }
    assert_has(&sender_reading("secrets/token", "secrets: []").failure().reason, &["node.yaml"]);
    assert_eq!(sender_reading("secrets/missing", "").failure().kind, Temporary);

    sender_reading("secrets/token", "").assert_delivers(&[down(1)]);
    assert_eq!(mock.only().header("authorization"), "Bearer allowed");
}

#[test]
fn a_heartbeat_fails_on_an_http_error_or_an_ntfy_too_old_to_replace_messages() {
    let mock = StubServer::http(|request| match request.line() {
        "GET /ping" | "POST /old" => response(200, "", r#"{"id":"a","event":"message"}"#),
        _ => response(404, "", ""),
    });
    let beat = |value: &str| Sender::of(&mock.at(&format!("heartbeat: {value}")), "").heartbeat();

    assert_eq!(beat("URL/ping"), Ok(()));
    assert_has(&beat("URL/other").unwrap_err(), &["404"]);
    // `/old` answers like an outdated ntfy server. The error must name 2.16, the oldest version of
    // ntfy that works.
    assert_has(&beat("{ntfy: \"URL/old\"}").unwrap_err(), &["2.16"]);
}

/// N15
#[test]
fn a_response_that_does_not_confirm_the_message_is_not_a_delivery() {
    let denial = r#"{"ok":false,"status":0,"success":false,"error":"no"}"#;
    for body in ["<html>Sign in</html>", denial, "Welcome"] {
        let mock = StubServer::http(move |_| response(200, "", body));
        // Test every provider except the generic webhook, which is skipped because it checks the
        // response body only if it has an `expect` setting.
        for provider in PROVIDERS[..WEBHOOK].iter().chain(&PROVIDERS[WEBHOOK + 1..]) {
            let failure = provider.sender(&mock).failure();
            assert_eq!(failure.kind, Rejected);
            assert_has(&failure.reason, &["did not confirm"]);
        }

        let expecting =
            |text| Sender::to(&mock.at(&format!("webhook: {{url: URL, expect: '{text}'}}")));
        assert_eq!(expecting("queued").failure().kind, Rejected);
        // If the body contains the expected text, the message counts as delivered.
        expecting(&body[..5]).assert_delivers(&[down(1)]);
    }

    // After a truncated response from Telegram, it is unknown whether the message arrived.
    let truncated =
        StubServer::http(|_| "HTTP/1.1 200 OK\r\nContent-Length: 99\r\n\r\n{\"ok".to_owned());
    assert_eq!(PROVIDERS[TELEGRAM].sender(&truncated).failure().kind, Unanswered);

    // Rocket.Chat accepts Slack's format, but confirms a message in its own way.
    let rocket_chat = StubServer::http(|_| response(200, "", r#"{"success":true}"#));
    PROVIDERS[SLACK].sender(&rocket_chat).assert_delivers(&[down(1)]);
}

#[test]
fn pushover_is_not_retried_for_five_seconds_after_a_server_side_failure() {
    for (answer, pause_ms) in [
        (response(500, "", ""), Some(5000)),
        (String::new(), Some(5000)),
        (response(400, "", ""), None),
    ] {
        let mock = StubServer::http(move |_| answer.clone());
        assert_eq!(PROVIDERS[PUSHOVER].sender(&mock).failure().retry_after_ms, pause_ms);
    }
}

/// N15
#[test]
#[cfg(debug_assertions)]
fn the_tests_detect_a_sender_that_trusts_the_http_status_alone() {
    let rule = quorate_alerting::mutant::MonitorRule::ConfirmedAnswer;
    assert!(super::fails_without_rule(
        rule,
        a_response_that_does_not_confirm_the_message_is_not_a_delivery
    ));
}

/// N16
#[test]
fn a_token_that_a_provider_quotes_is_removed_from_the_failure() {
    let mock = StubServer::http(|_| response(401, "", "unknown token canary-0123"));
    let failure = Sender::to(&mock.at("webhook: {url: URL, token: canary-0123}")).failure();
    assert_has(&failure.reason, &["unknown token <secret>"]);
}

#[test]
fn an_error_keeps_the_words_that_every_url_of_the_provider_has() {
    let words = "Webhooks, services, workflows and triggers need an api-version";
    for (provider, path) in [
        ("discord", "/api/webhooks/1/TOKEN"),
        ("slack", "/services/T0/B0/TOKEN"),
        ("teams", "/workflows/1/triggers/manual/paths/invoke?api-version=1&sig=TOKEN"),
    ] {
        let mock =
            StubServer::http(move |it| response(400, "", &format!("{words}: {}", it.line())));
        let keys = mock.at(&format!("{provider}: \"URL{path}\"")).replace("TOKEN", TOKEN);

        let reason = Sender::to(&keys).failure().reason;
        assert_has(&reason, &[words, "<secret>"]);
        assert!(!reason.contains("c4n4ry") && !reason.contains("6789"), "{reason}");
    }

    // Such a word is still hidden if it is the secret.
    let mock = StubServer::http(move |_| response(400, "", words));
    let reason = Sender::to(&mock.at("ntfy: {url: URL/a, token: workflows}")).failure().reason;
    assert_has(&reason, &["services, <secret> and"]);
}

#[test]
fn telegram_gets_a_message_once_more_if_the_group_has_a_new_id() {
    let moved = r#"{"ok":false,"parameters":{"migrate_to_chat_id":-1001234567890}}"#;
    let mock = StubServer::http(move |request| match &*request.text("/chat_id") {
        "-1001234567890" => response(200, "", r#"{"ok":true}"#),
        _ => response(400, "", moved),
    });
    PROVIDERS[TELEGRAM].sender(&mock).assert_delivers(&[down(1)]);
    assert_eq!(mock.all().len(), 2);

    for (refusal, requests) in [(moved, 2), (r#"{"ok":false}"#, 1)] {
        let mock = StubServer::http(move |_| response(400, "", refusal));
        assert_eq!(PROVIDERS[TELEGRAM].sender(&mock).failure().kind, Rejected);
        assert_eq!(mock.all().len(), requests);
    }
}
