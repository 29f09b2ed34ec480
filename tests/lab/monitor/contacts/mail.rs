//! Mail: its format as Python's parser reads it, and each way in which a dialogue can end.

use std::io::{BufRead, BufReader, Write};

use quorate_alerting::message::SendFailureKind::{LeaseEnded, Rejected, Temporary, Unanswered};
use serde_json::Value;

use super::{Sender, about, assert_has, down, many, message, up};
use crate::lab::support::host::python;
use crate::support::command::run;
use crate::support::stub_server::StubServer;

/// A server that offers only AUTH LOGIN, records complete mails, and answers the command that
/// starts with `special` with `reply`. An empty reply closes the connection.
fn server(special: &'static str, reply: &'static str) -> StubServer<String> {
    StubServer::start(move |mut stream, record| {
        let mut reader = BufReader::new(stream);
        let mut read = |end: &str| {
            let mut text = String::new();
            while !text.ends_with(end) {
                reader.read_line(&mut text).ok().filter(|count| *count > 0)?;
            }
            text.strip_suffix(end).map(str::to_owned)
        };
        let mut command = "greeting".to_owned();
        loop {
            let answer = match command.as_str() {
                _ if command.starts_with(special) => Some(reply).filter(|it| !it.is_empty())?,
                "greeting" => "220 ready",
                "EHLO [127.0.0.1]" => "250-mock\r\n250-AUTH CRAM-MD5 LOGIN\r\n250 SIZE",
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
            command = match answer.starts_with("354") {
                true => record.send(read("\r\n.\r\n")?).ok().map(|()| ".".to_owned())?,
                false => read("\r\n")?,
            };
        }
    })
}

fn sender(mock: &StubServer<String>, inner: &str, outer: &str) -> Sender {
    let keys = "to: [a@b.test, c@b.test], user: user, password: canary";
    Sender::to(&format!("email: {{server: \"{}\", {keys}, {inner}}}, {outer}", mock.address))
}

/// The decoded headers, and `body`.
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
    for name in ["a\r\nBcc: x@y", "=?UTF-8?B?YQ==?=", &"Größe 𝕏".repeat(8)] {
        let reason = format!("{}=3D ü", ".".repeat(160));
        sender.delivers(&[about(1, name, &reason)]);
        let raw = mock.only();
        assert!(raw.is_ascii() && raw.lines().all(|it| it.len() <= 76 && !it.starts_with('.')));
        let mail = parsed(python, &raw);
        assert_eq!(mail["Subject"], name.replace("\r\n", "  "));
        assert_eq!((&mail["Bcc"], &mail["body"]), (&Value::Null, &format!(".\r\n{reason}").into()));
    }
}

#[test]
fn a_recovery_is_in_the_thread_of_its_outage_even_if_that_was_combined() {
    let Some(python) = python() else { return };
    let mock = server("none", "");
    let sender = sender(&mock, "", "");
    let [both, first, second] = [&[down(1), down(2)][..], &[up(1)], &[up(2)]].map(|notices| {
        sender.delivers(notices);
        parsed(python, &mock.only())
    });
    for recovery in [&first, &second] {
        let root = recovery["References"].as_str().unwrap().split_whitespace().next().unwrap();
        assert_has(both["References"].as_str().unwrap(), &[root]);
    }
    assert_ne!(first["Message-ID"], both["Message-ID"]);
    assert_eq!(both["Subject"], "🔴 [prod] shop down");
    let subject = first["Subject"].as_str().unwrap();
    assert!(subject.starts_with("🟢 [prod] shop ") && subject.ends_with(" 5m 12s"), "{subject}");
    sender.delivers(&many(3000));
    assert_has(
        &mock.only().replace("=\r\n", ""),
        &["Subject: =?UTF-8?B?8J+UtA==?= [prod] 3000 checks down", "<3000>"],
    );
}

#[test]
fn a_reply_decides_whether_a_mail_is_tried_again() {
    for (special, reply, kind, words) in [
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
        assert_has(&failure.reason, &[words]);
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
        sender.delivers(&[notice]);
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
    for lease in 0.. {
        sender.lease.set(lease);
        let outcome = sender.send(&message(&[down(1)]));
        assert_eq!(outcome.delivered(1), mock.all().len());
        let Some(failure) = outcome.failure() else { return assert!(lease >= 9) };
        assert_eq!(failure.kind, LeaseEnded);
    }
}
