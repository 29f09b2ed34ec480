//! The commands that a mail server gets: with several recipients, odd names and slow replies.

use std::io::{BufRead, BufReader, Write};
use std::time::Duration;

use quorate_alerting::message::ContactMessage;
use quorate_alerting::message::SendFailureKind::{Rejected, Temporary};
use quorate_system::clock::pause;

use super::{Sender, assert_has, down, message};
use crate::support::polling::eventually;
use crate::support::stub_server::StubServer;

/// A server that records each command, and accepts those for which `special` has no reply.
fn server(special: fn(&str) -> Option<&'static str>) -> StubServer<String> {
    StubServer::start(move |mut stream, record| {
        let (mut lines, mut command) = (BufReader::new(stream).lines(), "greeting".to_owned());
        loop {
            let usual = if command == "DATA" { "354 go on" } else { "250 ok" };
            write!(stream, "{}\r\n", special(&command).unwrap_or(usual)).ok()?;
            let is_data = command == "DATA";
            command = lines.by_ref().map_while(Result::ok).find(|it| !is_data || it == ".")?;
            record.send(command.clone()).ok()?;
        }
    })
}

fn sender(mock: &StubServer<String>, inner: &str, outer: &str) -> Sender {
    Sender::to(&format!("email: {{server: \"{}\", {inner}}}, {outer}", mock.address))
}

fn picky(command: &str) -> Option<&'static str> {
    match command {
        "RCPT TO:<full@b.test>" => Some("450 4.2.2 mailbox full"),
        "RCPT TO:<gone@b.test>" => Some("550 5.1.1 unknown"),
        _ => None,
    }
}

/// N15
#[test]
fn a_deferred_or_refused_recipient_is_reported_and_keeps_the_mail_from_nobody() {
    let mock = server(picky);
    let sender = sender(&mock, "to: [full@b.test, ops@b.test, gone@b.test]", "");
    let outcome = sender.send(&message(&[down(1)]));
    let refused: Vec<_> =
        outcome.refused.iter().map(|it| (&*it.address, it.failure.kind)).collect();
    assert_eq!(refused, [("full@b.test", Temporary), ("gone@b.test", Rejected)]);
    assert_eq!(outcome.delivered(1), 1);
    assert!(mock.all().contains(&".".to_owned()));
    let retry = ContactMessage { only: Some("full@b.test".into()), ..message(&[down(1)]) };
    assert_eq!(sender.send(&retry).delivered(1), 0);
    let commands = mock.all();
    let named: Vec<_> = commands.iter().filter(|it| it.starts_with("RCPT")).collect();
    assert_eq!(named, ["RCPT TO:<full@b.test>"]);
}

#[test]
fn a_mail_that_nobody_gets_ends_with_quit_and_is_tried_again_if_one_was_deferred() {
    let mock = server(picky);
    assert_eq!(sender(&mock, "to: [gone@b.test, full@b.test]", "").failure().kind, Temporary);
    eventually("QUIT arrives", || mock.all().pop().filter(|last| last == "QUIT"));
}

#[test]
fn the_name_of_a_server_is_not_taken_for_an_extension() {
    let mock = server(|command| {
        command.starts_with("EHLO").then_some(
            "250-authsmtp.example.net\r\n250-AUTHOR LOGIN\r\n250-AUTH=CRAM-MD5\r\n250 auth plain",
        )
    });
    sender(&mock, "to: a@b.test, user: u, password: p", "").delivers(&[down(1)]);
    assert_eq!(mock.all()[1], "AUTH PLAIN AHUAcA==");
}

#[test]
fn the_reply_to_the_final_dot_may_take_longer_than_the_timeout() {
    let mock = server(|command| {
        (command == ".").then(|| pause(Duration::from_millis(700))).map(|()| "250 scanned")
    });
    let sender = sender(&mock, "to: a@b.test", "timeout: 500ms");
    // On a busy machine the time can be over before the mail is sent.
    eventually("it is delivered", || {
        sender.send(&message(&[down(1)])).failure().is_none().then_some(())
    });
    let default = &self::sender(&mock, "to: a@b.test", "").settings.contacts[0];
    assert_eq!(default.timeout, Duration::from_secs(60));
}

#[test]
fn a_server_that_is_not_reached_costs_only_the_shorter_limit() {
    let mute = StubServer::<()>::start(|stream, _| {
        std::io::copy(&mut &*stream, &mut std::io::sink()).ok().map(drop)
    });
    let mail = format!("email: {{server: \"{}\", to: a@b.test}}", mute.address);
    for keys in [mail, format!("webhook: \"https://{}\", insecure: true", mute.address)] {
        let sender = Sender::to(&format!("{keys}, timeout: 2m"));
        let reach_within = Some(Duration::from_millis(100));
        let watch = quorate_system::clock::Stopwatch::start();
        let failure = Sender { reach_within, ..sender }.failure();
        assert_eq!(failure.kind, Temporary);
        assert_has(&failure.reason, &["timed out"]);
        assert!(watch.elapsed() < Duration::from_secs(120), "it has waited for its timeout");
    }
}
