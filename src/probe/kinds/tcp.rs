//! The `tcp` and `tls` probes. They connect, optionally start TLS and send a text, and wait for the
//! expected answer.

use std::time::Duration;

use quorate_health::mysql;
use quorate_system::clock::Stopwatch;
use quorate_system::poll::Deadline;

use super::evidence::Evidence;
use super::{ProbeFinding, conditions};
use crate::client::stream::Stream;
use crate::client::{Client, ClientError, certificate, tls_offer};
use crate::settings::probes::{StartTls, TcpProbe};

/// The maximum number of bytes that are read in search of the expected text.
const ANSWER_BYTES_MAX: usize = 64 << 10;
/// How long to wait for the rest of an answer after the expected text has arrived, if the server
/// keeps the connection open.
const REMAINDER_WITHIN: Duration = Duration::from_secs(1);

pub(super) fn probe(
    client: Client<'_>,
    to: &TcpProbe,
    evidence: &mut Evidence<'_>,
) -> ProbeFinding {
    let send = to.send.as_ref().map(|text| client.context.contents(text)).transpose();
    let send = send.map_err(ClientError::local)?;

    let watch = Stopwatch::start();
    let host = &to.address.host;
    let port = to.address.port;
    let mut stream = Stream::connect(client, host, port)?;

    // A failed handshake is only stored in `secured` at first, so that the details of the
    // connection are recorded before the error is returned.
    let secured = ask_for_tls(&mut stream, to, evidence)
        .and_then(|()| if to.has_tls { stream.start_tls(host) } else { Ok(()) });
    evidence.connection(&stream.trace);
    evidence.has_answer = true;

    if let Err(error) = secured {
        drop(stream);
        // Find out, with a second connection, whether the handshake failed because the server needs
        // a TLS feature that quorate lacks.
        return Err(tls_offer::diagnose_handshake_failure(error, client, host, &|client| {
            let mut stream = Stream::connect(client, host, port)?;
            ask_for_tls(&mut stream, to, evidence).map(|()| stream)
        }));
    }
    evidence.check_expiry(&stream.trace, None, client.context.now())?;

    if let Some(text) = send {
        evidence.hide_words(&text);
        evidence.transcript.push(format!("> {} bytes", text.len()));
        stream.write_all(text.as_bytes())?;
    }

    let finding = if evidence.probe.expect.has_text_conditions() {
        await_answer(&mut stream, to, watch, client.deadline, evidence)
    } else {
        confirm_connection(&mut stream)
    };

    if may_be_mysql(to) {
        // The latency excludes the login.
        evidence.round_trip.get_or_insert_with(|| watch.elapsed());
        let (socket, unread) = stream.into_socket()?;
        mysql::close(socket, [&evidence.answer[..], &unread].concat(), client.deadline);
    }
    finding
}

/// Returns whether the probe could leave a MySQL server with an unfinished handshake. A probe that
/// sends something has its own dialogue with the server.
fn may_be_mysql(to: &TcpProbe) -> bool {
    to.address.port == mysql::PORT && to.send.is_none() && !to.has_tls && to.starttls.is_none()
}

/// Ends a probe that expects no text, and describes its connection.
fn confirm_connection(stream: &mut Stream<'_>) -> ProbeFinding {
    stream.finish()?;
    Ok(match &stream.trace.chain_end {
        Some(end) => format!("{} expires at {}", end.member, certificate::date(end.expiry)),
        None => "connected".into(),
    })
}

/// Reads the server's answer, and checks it against the text conditions.
///
/// The answer is read in up to two phases:
///
/// 1. Read until all expected texts have arrived. If no text is expected, read one line.
/// 2. Keep reading for up to [`REMAINDER_WITHIN`], but only if more text could still fail the
///    check, for example by containing a forbidden text.
///
/// `watch` has been running since the connection attempt began.
fn await_answer(
    stream: &mut Stream<'_>,
    to: &TcpProbe,
    watch: Stopwatch,
    deadline: Deadline,
    evidence: &mut Evidence<'_>,
) -> ProbeFinding {
    let expect = &evidence.probe.expect;
    let mut is_reading_remainder = false;

    loop {
        // An empty `more` means that the answer has ended.
        let more = match stream.read_some() {
            Ok(more) => more,
            // The short wait for the remainder of the answer normally ends with a timeout. Treat
            // that as the end of the answer.
            Err(error) if is_reading_remainder && !error.is_local => Vec::new(),
            Err(error) if error.is_local || evidence.answer.is_empty() => return Err(error),
            // Reading has failed in the middle of the answer. If the partial answer fails a
            // condition, report that, because it is more informative than the I/O error.
            Err(error) => return Err(evidence.check_answer().err().unwrap_or(error)),
        };
        evidence.answer.extend_from_slice(&more);

        // A MySQL server sends nothing after its greeting, and gives up on a client that waits.
        let is_greeting = may_be_mysql(to) && mysql::is_greeting(&evidence.answer);
        let has_ended = more.is_empty() || is_greeting;

        // During the short wait for the remainder of the answer, do not check the conditions after
        // every chunk, because that would use up the time. Check them only when the answer has
        // ended or has reached its size limit.
        if is_reading_remainder && !has_ended && evidence.answer.len() < ANSWER_BYTES_MAX {
            continue;
        }

        let text = String::from_utf8_lossy(&evidence.answer).into_owned();
        if text.is_empty() {
            return Err(ClientError::remote("the server closed the connection without an answer"));
        }

        // Stop reading if the answer has ended, or if more text cannot change the result.
        let has_expected = conditions::has_expected_text(expect, &text);
        let is_met = has_expected && expect.ignores_end();
        if is_met || conditions::has_forbidden_text(expect, &text) || has_ended {
            return evidence.check_answer().map(|()| "the answer is as expected".into());
        }

        if evidence.answer.len() >= ANSWER_BYTES_MAX {
            let what = "the answer is longer than the 64 KiB that quorate reads";
            return Err(ClientError::limit(what, "ask for less"));
        }

        // Once the expected text has arrived, wait only briefly for the remainder of the answer. If
        // no text is expected, do so after the first line. The latency is measured here, so that it
        // excludes this wait.
        let is_first_phase_done = has_expected && (expect.requires_text() || text.contains('\n'));
        if !is_reading_remainder && is_first_phase_done {
            is_reading_remainder = true;
            evidence.round_trip = Some(watch.elapsed());
            stream.set_deadline(Deadline::after(REMAINDER_WITHIN).min(deadline));
        }
    }
}

/// Performs the plain-text STARTTLS exchange that precedes the handshake, if the check has the
/// `starttls` key.
fn ask_for_tls(
    stream: &mut Stream<'_>,
    to: &TcpProbe,
    evidence: &Evidence<'_>,
) -> Result<(), ClientError> {
    // The SMTP greeting identifies the client by its IP address.
    let hello = match stream.local_address().map(|address| address.ip()) {
        Some(ip) if ip.is_ipv6() => format!("EHLO [IPv6:{ip}]\r\n"),
        Some(ip) => format!("EHLO [{ip}]\r\n"),
        None => "EHLO localhost\r\n".into(),
    };

    // Each pair is a command to send, and the prefix that the last line of the reply must have. An
    // empty command only waits for the server's greeting.
    let dialogue: &[(&str, &str)] = match to.starttls {
        Some(StartTls::Smtp) => &[("", "220"), (&hello, "250"), ("STARTTLS\r\n", "220")],
        Some(StartTls::Imap) => &[("", "* OK"), ("A STARTTLS\r\n", "A OK")],
        Some(StartTls::Pop3) => &[("", "+OK"), ("STLS\r\n", "+OK")],
        Some(StartTls::Ftp) => &[("", "220"), ("AUTH TLS\r\n", "234")],
        Some(StartTls::Postgres) => {
            // An `SSLRequest` message consists of its length (8) and the request code 80877103.
            stream.write_all(&[0, 0, 0, 8, 4, 210, 22, 47])?;
            if stream.read_exact(1)? != b"S" {
                return Err(ClientError::remote("the server does not support TLS"));
            }
            &[]
        }
        None => &[],
    };

    for (command, expected_prefix) in dialogue {
        stream.write_all(command.as_bytes())?;
        let mut line = last_line(stream)?;
        // Skip IMAP's untagged responses, which begin with `* `. The greeting is an exception,
        // because it is itself untagged.
        while line.starts_with("* ") && !command.is_empty() {
            line = stream.read_line()?;
        }

        if !line.to_ascii_uppercase().starts_with(expected_prefix) {
            let line = evidence.quote(line.as_bytes());
            return Err(ClientError::remote(format!(
                "STARTTLS failed: the server replied {line:?}"
            )));
        }
    }

    Ok(())
}

/// Reads one reply, and returns its last line. A reply of several lines begins with a code and a
/// hyphen, such as `220-`. It ends at the first line that has the same code and a space, such as
/// `220 ` (RFC 959, section 4.2).
fn last_line(stream: &mut Stream<'_>) -> Result<String, ClientError> {
    let first = stream.read_line()?;
    let is_code = |code: &str| code.len() == 3 && code.parse::<u16>().is_ok();
    let Some((code, _)) = first.split_once('-').filter(|(code, _)| is_code(code)) else {
        return Ok(first);
    };

    loop {
        let line = stream.read_line()?;
        if line.split(' ').next() == Some(code) {
            return Ok(line);
        }
    }
}
