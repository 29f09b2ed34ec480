//! What follows from each way in which a request fails (N3), and from the end of the lease (N2).

use std::fs;

use quorate_alerting::message::SendFailureKind::{LeaseEnded, Rejected, Temporary, Unanswered};

use super::providers::{PROVIDERS, TOKEN};
use super::{Sender, assert_has, down, message};
use crate::support::cluster::unused_address;
use crate::support::polling::eventually;
use crate::support::stub_server::{SILENCE, StubServer, response};

#[test]
fn a_status_decides_whether_to_try_again_and_no_reason_quotes_a_credential() {
    let kinds = [(302, Rejected), (400, Rejected), (401, Rejected), (429, Temporary)];
    for (status, kind) in
        kinds.into_iter().chain([(503, Temporary), (504, Unanswered), (524, Unanswered)])
    {
        let mock = StubServer::http(move |it| {
            let echo = format!("bad token {TOKEN} {} {}", it.header("authorization"), it.line());
            response(status, "Location: /elsewhere\r\nRetry-After: 7\r\n", &echo)
        });
        for provider in &PROVIDERS {
            let failure = provider.sender(&mock).failure();
            assert_eq!((failure.kind, failure.retry_after_ms), (kind, Some(7000)));
            assert_has(&failure.reason, &["127.0.0.1", &status.to_string()]);
            assert_eq!(failure.reason.contains("bad token"), status != 302);
            assert!(
                !["c4n4ry", "dTpjNG40"].iter().any(|it| failure.reason.contains(it)),
                "{failure:?}"
            );
            mock.only();
        }
    }
}

#[test]
fn the_pause_is_read_in_the_form_of_each_provider() {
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
            PROVIDERS[0].sender(&mock).failure().retry_after_ms,
            pause_ms,
            "{headers}{body}"
        );
    }
}

#[test]
fn only_a_request_that_was_sent_may_have_been_delivered() {
    for answer in ["", "no HTTP\r\n\r\n", SILENCE] {
        let mock = StubServer::http(move |_| answer.to_owned());
        let sender = Sender::to(&mock.at("webhook: \"URL\", timeout: 300ms"));
        // On a busy machine the time can be over before the request is sent.
        eventually("it is unanswered", || (sender.failure().kind == Unanswered).then_some(()));
    }
    let closed = Sender::to(&format!("webhook: \"http://{}\"", unused_address()));
    assert_eq!(closed.failure().kind, Temporary);
}

#[test]
fn a_failed_notice_holds_up_only_the_later_ones_of_its_incident() {
    let mock =
        StubServer::http(|it| response(if it.body.contains("shop/3") { 500 } else { 200 }, "", ""));
    let notices = [down(3), super::up(3), down(4)];
    let outcome = Sender::to(&mock.at("webhook: \"URL\"")).send(&message(&notices));
    assert_eq!((outcome.delivered(2), outcome.delivered(3), mock.all().len()), (0, 1, 2));
}

#[test]
fn whenever_the_lease_ends_the_outcome_counts_exactly_what_arrived() {
    let mock = StubServer::accepting();
    let sender = Sender::to(&mock.at("webhook: \"URL\""));
    for lease in 0.. {
        sender.lease.set(lease);
        let outcome = sender.send(&message(&[down(1), down(2)]));
        assert_eq!(outcome.delivered(2), mock.all().len());
        let Some(failure) = outcome.failure() else { return assert!(lease >= 4) };
        assert_eq!(failure.kind, LeaseEnded);
    }
}

#[test]
fn a_secret_is_only_read_from_a_directory_that_the_node_allows() {
    let mock = StubServer::accepting();
    let with = |path: &str, own: &str| {
        let keys = mock.at(&format!("webhook: {{url: \"URL\", token: {{file: HOME/{path}}}}}"));
        let sender = Sender::of(&format!("contacts: [{{name: ops, {keys}}}]"), own);
        let home = sender.home.path();
        fs::write(home.join("secrets/token"), "allowed\r\n").unwrap();
        fs::write(home.join("secrets-not"), "private").unwrap();
        std::os::unix::fs::symlink("../secrets-not", home.join("secrets/link")).unwrap();
        sender
    };
    for path in ["secrets-not", "secrets/../secrets-not", "secrets/link"] {
        assert_has(&with(path, "").failure().reason, &["node.yaml"]);
    }
    assert_has(&with("secrets/token", "secrets: []").failure().reason, &["node.yaml"]);
    assert_eq!(with("secrets/missing", "").failure().kind, Temporary);
    with("secrets/token", "").delivers(&[down(1)]);
    assert_eq!(mock.only().header("authorization"), "Bearer allowed");
}

#[test]
fn a_heartbeat_reports_a_refusal_and_an_ntfy_that_cannot_replace_messages() {
    let mock = StubServer::http(|it| match it.line() {
        "GET /ping" | "POST /old" => response(200, "", r#"{"id":"a","event":"message"}"#),
        _ => response(404, "", ""),
    });
    let beat = |value: &str| Sender::of(&mock.at(&format!("heartbeat: {value}")), "").heartbeat();
    assert_eq!(beat("URL/ping"), Ok(()));
    assert_has(&beat("URL/other").unwrap_err(), &["404"]);
    assert_has(&beat("{ntfy: \"URL/old\"}").unwrap_err(), &["2.16"]);
}

/// N15
#[test]
fn an_answer_that_does_not_confirm_the_message_is_no_delivery() {
    let denial = r#"{"ok":false,"status":0,"success":false,"error":"no"}"#;
    for body in ["<html>Sign in</html>", denial, "Welcome"] {
        let mock = StubServer::http(move |_| response(200, "", body));
        for provider in PROVIDERS[..9].iter().chain(PROVIDERS.last()) {
            let failure = provider.sender(&mock).failure();
            assert_eq!(failure.kind, Rejected);
            assert_has(&failure.reason, &["did not confirm"]);
        }
        let expecting =
            |text| Sender::to(&mock.at(&format!("webhook: {{url: URL, expect: '{text}'}}")));
        assert_eq!(expecting("queued").failure().kind, Rejected);
        expecting(&body[..5]).delivers(&[down(1)]);
    }
    let cut = StubServer::http(|_| "HTTP/1.1 200 OK\r\nContent-Length: 99\r\n\r\n{\"ok".to_owned());
    assert_eq!(PROVIDERS[2].sender(&cut).failure().kind, Unanswered);
    let rocket_chat = StubServer::http(|_| response(200, "", r#"{"success":true}"#));
    PROVIDERS[0].sender(&rocket_chat).delivers(&[down(1)]);
}

#[test]
fn pushover_is_left_alone_for_five_seconds_after_a_failure_of_its_own() {
    for (answer, pause_ms) in [
        (response(500, "", ""), Some(5000)),
        (String::new(), Some(5000)),
        (response(400, "", ""), None),
    ] {
        let mock = StubServer::http(move |_| answer.clone());
        assert_eq!(PROVIDERS[6].sender(&mock).failure().retry_after_ms, pause_ms);
    }
}

/// N15
#[test]
#[cfg(debug_assertions)]
fn trust_in_the_status_alone_would_be_caught() {
    let rule = quorate_alerting::mutant::MonitorRule::ConfirmedAnswer;
    assert!(super::misses(rule, an_answer_that_does_not_confirm_the_message_is_no_delivery));
}

/// N16
#[test]
fn a_token_that_a_provider_quotes_is_removed_from_the_failure() {
    let mock = StubServer::http(|_| response(401, "", "unknown token canary-0123"));
    let failure = Sender::to(&mock.at("webhook: {url: URL, token: canary-0123}")).failure();
    assert_has(&failure.reason, &["unknown token <secret>"]);
}

/// N16
#[test]
#[cfg(debug_assertions)]
fn a_failure_without_redaction_would_be_caught() {
    let rule = quorate_alerting::mutant::MonitorRule::Redaction;
    assert!(super::misses(rule, a_token_that_a_provider_quotes_is_removed_from_the_failure));
}
