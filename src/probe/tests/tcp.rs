//! Tests of the `tcp` probe and of STARTTLS.

use std::io::{Read, Write};

use super::{answering, probe, server};

#[test]
fn a_closed_port_a_wrong_answer_and_no_answer_are_down() {
    assert!(probe("tcp: 127.0.0.1:1").down("cannot connect to 127.0.0.1:1").0.cannot_connect);

    // `ask` probes a server that sends the given answer. The password that the probe sends must be
    // redacted if the server repeats it.
    let ask =
        |it| probe(&format!("tcp: {}, send: \"AUTH s3same\\n\\n\", expect: +OK", answering(it)));
    ask("+OK").up("");
    assert!(!ask("").down("without an answer").0.cannot_connect);
    assert!(ask("-ERR 's3same'").down("lacks \"+OK\"").0.detail.ends_with("< -ERR '<secret>'"));
}

/// N16
#[test]
#[cfg(debug_assertions)]
fn the_tests_detect_an_answer_that_is_not_redacted() {
    use quorate_alerting::mutant::{DISABLED, MonitorRule};

    DISABLED.set(Some(MonitorRule::Redaction));
    let outcome = std::panic::catch_unwind(a_closed_port_a_wrong_answer_and_no_answer_are_down);
    DISABLED.set(None);

    assert!(outcome.is_err());
}

#[test]
fn forbidden_text_is_also_found_after_the_expected_text() {
    // `ask` probes a server that sends `+OK`, then `filler` bytes, then `last`. The server keeps
    // the connection open until the probe closes it.
    let ask = |filler: usize, last: &'static str, expect: &str| {
        let at = server(move |mut stream| {
            write!(stream, "+OK\r\n{}{last}", "a".repeat(filler))?;
            stream.peek(&mut [0]).map(drop)
        });
        probe(&format!("tcp: {at}, expect: {expect}"))
    };

    for expect in ["{body: +OK, absent: ERROR}", "{not_matches: ERROR}"] {
        ask(50_000, "ERROR", expect).down("ERROR");
        ask(200_000, "ERROR", expect).error("64 KiB");
        ask(0, "", expect).up("as expected");
    }

    // If the check forbids no text, the probe stops reading once the expected text has arrived.
    ask(200_000, "ERROR", "+OK").up("as expected");
}

#[test]
fn starttls_sends_the_right_command_for_each_protocol() {
    // Each row has the protocol, the server's greeting, the command that the probe must send, the
    // server's reply, and the reason for which the probe then fails. The server has no TLS, so a
    // failure in the TLS handshake shows that the dialogue has succeeded.
    let dialogues: [(&str, &str, &[u8], &str, &str); 6] = [
        ("imap", "* OK\r\n", b"A STARTTLS\r\n", "* NOTE\r\nA OK\r\n", "TLS handshake"),
        ("pop3", "+OK\r\n", b"STLS\r\n", "+OK\r\n", "TLS handshake"),
        ("ftp", "220-a\r\nb\r\n220 c\r\n", b"AUTH TLS\r\n", "234 go\r\n", "TLS handshake"),
        ("postgres", "", b"\0\0\0\x08\x04\xd2\x16\x2f", "S", "TLS handshake"),
        ("pop3", "+OK\r\n", b"STLS\r\n", "-ERR\r\n", "STARTTLS failed"),
        ("pop3", "+OK\r\n", b"STLS\r\n", "+OK\r\ninjected", "plain text after"),
    ];

    for (protocol, greeting, command, reply, reason) in dialogues {
        let at = server(move |mut stream| {
            stream.write_all(greeting.as_bytes())?;
            let mut received = vec![0; command.len()];
            stream.read_exact(&mut received)?;
            assert_eq!(received, command);
            stream.write_all(reply.as_bytes())
        });

        probe(&format!("tls: {at}, starttls: {protocol}, insecure: true")).down(reason);
    }
}
