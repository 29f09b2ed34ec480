//! Tests of alerts by mail: the format as Python's parser reads it, and each way in which an SMTP
//! session can end.

use std::io::{BufRead, BufReader, Write};

use quorate_alerting::message::SendFailureKind::{LeaseEnded, Rejected, Temporary, Unanswered};
use serde_json::Value;

use super::{Sender, about, assert_has, down, many, message, up};
use crate::lab::support::host::python;
use crate::support::command::run;
use crate::support::stub_server::StubServer;

/// Starts a mock SMTP server that records complete mails. The only usable login method that it
/// offers is AUTH LOGIN.
///
/// `special` and `reply` inject a fault: a command that starts with `special` is answered with
/// `reply`. If `reply` is empty, the server closes the connection instead. `special` can also be:
///
/// - `greeting`, for the start of the session;
/// - `.`, for the end of the mail;
/// - `none`, which matches no command, for a server without faults.
fn server(special: &'static str, reply: &'static str) -> StubServer<String> {
    StubServer::start(move |mut stream, record| {
        let mut reader = BufReader::new(stream);
        // Reads up to the terminator `end`, and returns the text before it. Returns `None` if the
        // connection is closed first.
        let mut read_until = |end: &str| {
            let mut text = String::new();
            while !text.ends_with(end) {
                if reader.read_line(&mut text).ok()? == 0 {
                    return None;
                }
            }
            text.strip_suffix(end).map(str::to_owned)
        };

        let mut command = "greeting".to_owned();
        loop {
            let answer = match command.as_str() {
                _ if command.starts_with(special) && reply.is_empty() => return None,
                _ if command.starts_with(special) => reply,
                "greeting" => "220 ready",
                "EHLO [127.0.0.1]" => "250-mock\r\n250-AUTH CRAM-MD5 LOGIN\r\n250 SIZE",
                // The two Base64 strings are the user name `user` and the password `canary`.
                "AUTH LOGIN" | "dXNlcg==" => "334 ",
                "Y2FuYXJ5" => "235 welcome",
                "MAIL FROM:<quorate@b.test>"
                | "RCPT TO:<a@b.test>"
                | "RCPT TO:<c@b.test>"
                | "." => "250 ok",
                "DATA" => "354 go on",
                _ => "500 what",
            };

            stream.write_all(format!("{answer}\r\n").as_bytes()).ok()?;

            // After the reply 354, the client sends the mail itself.
            command = if answer.starts_with("354") {
                record.send(read_until("\r\n.\r\n")?).ok()?;
                ".".to_owned()
            } else {
                read_until("\r\n")?
            };
        }
    })
}

/// Returns a sender whose contact mails to `mock`. `email_keys` are added to the contact's `email`
/// mapping, and `contact_keys` to the contact itself.
fn sender(mock: &StubServer<String>, email_keys: &str, contact_keys: &str) -> Sender {
    let keys = "to: [a@b.test, c@b.test], user: user, password: canary";
    Sender::to(&format!(
        "email: {{server: \"{}\", {keys}, {email_keys}}}, {contact_keys}",
        mock.address
    ))
}

/// Parses `mail` with Python, and returns a JSON object with the decoded headers and the key
/// `body`.
pub(super) fn parsed(python: &[String], mail: &str) -> Value {
    let script = "import email, email.policy, json, sys\n\
                  m = email.message_from_string(sys.argv[1], policy=email.policy.strict)\n\
                  assert m['Date'].datetime and not m['Message-ID'].defects\n\
                  print(json.dumps({**m, 'body': m.get_content()}))";
    serde_json::from_str(&run(python, ["-c", script, mail]).printed()).unwrap()
}

#[test]
fn any_text_arrives_unchanged_and_adds_no_header() {
    let Some(python) = python() else { return };
    let mock = server("none", "");
    let sender = sender(&mock, "", "subject: \"{{check}}\", text: \".\\n{{reason}}\"");

    // The names try to inject a header, imitate an encoded word, and exceed one header line.
    for name in ["a\r\nBcc: x@y", "=?UTF-8?B?YQ==?=", &"Größe 𝕏".repeat(8)] {
        let reason = format!("{}=3D ü", ".".repeat(160));
        sender.assert_delivers(&[about(1, name, &reason)]);

        let raw = mock.only();
        assert!(raw.is_ascii() && raw.lines().all(|it| it.len() <= 76 && !it.starts_with('.')));
        let mail = parsed(python, &raw);
        assert_eq!(mail["Subject"], name.replace("\r\n", "  "));
        assert_eq!((&mail["Bcc"], &mail["body"]), (&Value::Null, &format!(".\r\n{reason}").into()));
    }
}

#[test]
fn a_recovery_mail_is_threaded_with_its_outage_even_if_outages_shared_one_mail() {
    let Some(python) = python() else { return };
    let mock = server("none", "");
    let sender = sender(&mock, "", "");

    let mails = [&[down(1), down(2)][..], &[up(1)], &[up(2)]];
    let [both_outages, first, second] = mails.map(|notices| {
        sender.assert_delivers(notices);
        parsed(python, &mock.only())
    });

    for recovery in [&first, &second] {
        let root = recovery["References"].as_str().unwrap().split_whitespace().next().unwrap();
        assert_has(both_outages["References"].as_str().unwrap(), &[root]);
    }
    assert_ne!(first["Message-ID"], both_outages["Message-ID"]);
    assert_eq!(both_outages["Subject"], "🔴 [prod] shop down");
    let subject = first["Subject"].as_str().unwrap();
    assert!(subject.starts_with("🟢 [prod] shop ") && subject.ends_with(" 5m 12s"), "{subject}");

    // In the raw mail, the red circle emoji at the start of the subject appears in Base64. The body
    // is quoted-printable, so remove its soft line breaks before searching it.
    sender.assert_delivers(&many(3000));
    assert_has(
        &mock.only().replace("=\r\n", ""),
        &["Subject: =?UTF-8?B?8J+UtA==?= [prod] 3000 checks down", "<3000>"],
    );
}

#[test]
fn the_smtp_reply_decides_whether_a_mail_is_retried() {
    // Each case has an SMTP command, the server's reply to it, the expected kind of failure, and a
    // text that the failure's reason must contain. The reason must never reveal the password, in
    // plain text or in Base64.
    for (special, reply, kind, expected) in [
        ("greeting", "421 busy", Temporary, "421 busy"),
        ("greeting", "ééé", Temporary, "not SMTP"),
        ("EHLO", "250 mock", Rejected, "offer AUTH"),
        ("Y2FuYXJ5", "535 5.7.8 canary Y2FuYXJ5", Rejected, "the login: 535 5.7.8"),
        ("RCPT", "451 greylisted", Temporary, "a@b.test: 451"),
        ("RCPT TO:<c", "421 closing", Temporary, "c@b.test: 421"),
        ("RCPT TO:<c", "", Temporary, "no reply"),
        ("Y2FuYXJ5", "550 5.7.30 Basic authentication is not supported", Rejected, "Direct Send"),
        ("RCPT", "550 unknown", Rejected, "550 unknown"),
        ("DATA", "", Temporary, "no reply"),
        (".", "552 too large", Rejected, "552"),
        (".", "", Unanswered, "no reply"),
    ] {
        let failure = sender(&server(special, reply), "", "").failure();
        assert_eq!(failure.kind, kind, "{failure:?}");
        assert_has(&failure.reason, &[expected]);
        assert!(!failure.reason.contains("canary") && !failure.reason.contains("Y2Fu"));
    }

    let unencrypted = sender(&server("none", ""), "tls: starttls", "").failure();
    assert_has(&unencrypted.reason, &["does not offer STARTTLS"]);
}

#[test]
fn an_outage_and_its_recovery_share_a_reference_that_is_not_the_id_of_a_mail() {
    let Some(python) = python() else { return };
    let mock = server("none", "");
    let sender = sender(&mock, "", "");

    let [outage, recovery] = [down(1), up(1)].map(|notice| {
        sender.assert_delivers(&[notice]);
        parsed(python, &mock.only())
    });

    assert_eq!(outage["References"], "<f7cbc1eb5a6f-1@b.test>");
    assert_eq!(outage["X-Quorate-ID"], "f7cbc1eb5a6f-1-down");
    assert_has(recovery["References"].as_str().unwrap(), &["<f7cbc1eb5a6f-1@b.test>"]);
    assert_eq!(recovery["In-Reply-To"], outage["Message-ID"]);
}

#[test]
fn no_mail_is_completed_after_the_lease_has_ended() {
    let mock = server("none", "");
    let sender = sender(&mock, "", "");

    // The sender checks at each step of a delivery that the node is still master. Let the fake
    // lease expire after 0, 1, 2, … such checks, until the mail gets through. A complete delivery
    // must involve at least nine checks.
    for lease in 0.. {
        sender.lease.set(lease);
        let outcome = sender.send(&message(&[down(1)]));
        assert_eq!(outcome.delivered(1), mock.all().len());
        let Some(failure) = outcome.failure() else {
            assert!(lease >= 9);
            return;
        };
        assert_eq!(failure.kind, LeaseEnded);
    }
}
