//! Tests of the SMTP dialog of mail contacts: several recipients, misleading server names and slow
//! replies.

use std::io::{BufRead, BufReader, Write};
use std::time::Duration;

use quorate_alerting::message::ContactMessage;
use quorate_alerting::message::SendFailureKind::{Rejected, Temporary};
use quorate_system::clock::pause;

use super::{Sender, assert_has, down, message};
use crate::support::polling::eventually;
use crate::support::stub_server::StubServer;

/// Starts a mock SMTP server that records each command. `custom_reply` may return the reply to a
/// command. If it returns `None`, the server accepts the command.
fn server(custom_reply: fn(&str) -> Option<&'static str>) -> StubServer<String> {
    StubServer::start(move |mut stream, record| {
        let mut lines = BufReader::new(stream).lines();
        // The server sends a greeting before the client's first command. The loop treats it as the
        // reply to a pseudo-command named `greeting`.
        let mut command = "greeting".to_owned();
        loop {
            let usual = if command == "DATA" { "354 go on" } else { "250 ok" };
            write!(stream, "{}\r\n", custom_reply(&command).unwrap_or(usual)).ok()?;

            let mut received = lines.by_ref().map_while(Result::ok);
            command = if command == "DATA" {
                // Skip the body of the mail. The line with the final dot is then treated as the
                // next command.
                received.find(|line| line == ".")?
            } else {
                received.next()?
            };
            record.send(command.clone()).ok()?;
        }
    })
}

/// Returns a sender for a mail contact on `mock`. `email_keys` are YAML settings inside the
/// contact's `email` mapping, and `contact_keys` are settings next to that mapping.
fn sender(mock: &StubServer<String>, email_keys: &str, contact_keys: &str) -> Sender {
    Sender::to(&format!("email: {{server: \"{}\", {email_keys}}}, {contact_keys}", mock.address))
}

/// Returns a temporary error for the recipient `full`, and a permanent error for `gone`.
fn recipient_errors(command: &str) -> Option<&'static str> {
    match command {
        "RCPT TO:<full@b.test>" => Some("450 4.2.2 mailbox full"),
        "RCPT TO:<gone@b.test>" => Some("550 5.1.1 unknown"),
        _ => None,
    }
}

/// N15
#[test]
fn a_deferred_or_refused_recipient_is_reported_and_the_others_get_the_mail() {
    let mock = server(recipient_errors);
    let sender = sender(&mock, "to: [full@b.test, ops@b.test, gone@b.test]", "");

    let outcome = sender.send(&message(&[down(1)]));
    let refused: Vec<_> =
        outcome.refused.iter().map(|it| (&*it.address, it.failure.kind)).collect();
    assert_eq!(refused, [("full@b.test", Temporary), ("gone@b.test", Rejected)]);
    assert_eq!(outcome.delivered(1), 1);
    assert!(mock.all().contains(&".".to_owned()));

    // A retry is only addressed to the deferred recipient.
    let retry = ContactMessage { only: Some("full@b.test".into()), ..message(&[down(1)]) };
    assert_eq!(sender.send(&retry).delivered(1), 0);
    let commands = mock.all();
    let named: Vec<_> = commands.iter().filter(|it| it.starts_with("RCPT")).collect();
    assert_eq!(named, ["RCPT TO:<full@b.test>"]);
}

#[test]
fn a_mail_with_no_accepted_recipient_ends_with_quit_and_is_retried_if_deferred() {
    let mock = server(recipient_errors);
    assert_eq!(sender(&mock, "to: [gone@b.test, full@b.test]", "").failure().kind, Temporary);
    eventually("QUIT arrives", || mock.all().pop().filter(|last| last == "QUIT"));
}

#[test]
fn the_name_of_a_server_is_not_mistaken_for_an_extension() {
    // The sender must use the last line of this reply, which is the only usable `AUTH` extension.
    // The first line is the server's name, and the two middle lines only resemble `AUTH`.
    let mock = server(|command| {
        command.starts_with("EHLO").then_some(
            "250-authsmtp.example.net\r\n250-AUTHOR LOGIN\r\n250-AUTH=CRAM-MD5\r\n250 auth plain",
        )
    });
    sender(&mock, "to: a@b.test, user: u, password: p", "").assert_delivers(&[down(1)]);
    // The first command is `EHLO`. The second has the user `u` and the password `p` in Base64.
    assert_eq!(mock.all()[1], "AUTH PLAIN AHUAcA==");
}

#[test]
fn the_reply_to_the_final_dot_may_take_longer_than_the_timeout() {
    let mock = server(|command| {
        if command != "." {
            return None;
        }
        pause(Duration::from_millis(700));
        Some("250 scanned")
    });
    let sender = sender(&mock, "to: a@b.test", "timeout: 500ms");

    // On a busy machine the timeout can expire before the mail is sent, so retry.
    eventually("the mail is delivered", || {
        sender.send(&message(&[down(1)])).failure().is_none().then_some(())
    });

    let default = &self::sender(&mock, "to: a@b.test", "").settings.contacts[0];
    assert_eq!(default.timeout, Duration::from_mins(1));
}

#[test]
fn an_unresponsive_server_fails_after_the_connect_timeout_not_the_full_timeout() {
    // This server accepts connections, discards all input, and never replies.
    let silent = StubServer::<()>::start(|stream, _| {
        std::io::copy(&mut &*stream, &mut std::io::sink()).ok().map(drop)
    });
    let mail = format!("email: {{server: \"{}\", to: a@b.test}}", silent.address);

    for keys in [mail, format!("webhook: \"https://{}\", insecure: true", silent.address)] {
        let sender = Sender::to(&format!("{keys}, timeout: 2m"));
        // The connect timeout is far shorter than the contact's timeout of two minutes.
        let reach_within = Some(Duration::from_millis(100));
        let watch = quorate_system::clock::Stopwatch::start();
        let failure = Sender { reach_within, ..sender }.failure();

        assert_eq!(failure.kind, Temporary);
        assert_has(&failure.reason, &["timed out"]);
        assert!(watch.elapsed() < Duration::from_mins(2), "the sender waited for the full timeout");
    }
}
