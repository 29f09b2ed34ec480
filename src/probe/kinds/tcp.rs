//! The `tcp` and `tls` probes: connect, start TLS, send, and wait for the expected text.

use std::time::Duration;

use quorate_system::clock::Stopwatch;
use quorate_system::poll::Deadline;

use super::evidence::Evidence;
use super::{ProbeFinding, conditions};
use crate::client::stream::Stream;
use crate::client::{Client, ClientError, certificate, tls_offer};
use crate::settings::probes::{StartTls, TcpProbe};

/// How much is read in search of the expected text.
const ANSWER_BYTES_MAX: usize = 64 << 10;
/// How long a server that keeps the connection open has for the rest of its answer.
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
    let secured = ask_for_tls(&mut stream, to, evidence)
        .and_then(|()| if to.has_tls { stream.start_tls(host) } else { Ok(()) });
    evidence.connection(&stream.trace);
    evidence.has_answer = true;
    if let Err(error) = secured {
        drop(stream);
        return Err(tls_offer::attribute(error, client, host, &|client| {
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
    if evidence.probe.expect.has_text_conditions() {
        return await_answer(&mut stream, watch, client.deadline, evidence);
    }
    stream.finish()?;
    Ok(match &stream.trace.chain_end {
        Some(end) => format!("{} expires at {}", end.member, certificate::date(end.expiry)),
        None => "connected".into(),
    })
}

/// Reads until all expected texts are there; without any, until the end of a line. If more text
/// could fail a condition, it then reads what follows within [`REMAINDER_WITHIN`].
fn await_answer(
    stream: &mut Stream<'_>,
    watch: Stopwatch,
    deadline: Deadline,
    evidence: &mut Evidence<'_>,
) -> ProbeFinding {
    let expect = &evidence.probe.expect;
    let mut is_complete = false;
    loop {
        let more = match stream.read_some() {
            Ok(more) => more,
            Err(error) if is_complete && !error.is_local => Vec::new(),
            Err(error) if error.is_local || evidence.answer.is_empty() => return Err(error),
            Err(error) => return Err(evidence.check_answer().err().unwrap_or(error)),
        };
        evidence.answer.extend_from_slice(&more);
        // A search after each part would use up the time for reading the rest.
        if is_complete && !more.is_empty() && evidence.answer.len() < ANSWER_BYTES_MAX {
            continue;
        }
        let text = String::from_utf8_lossy(&evidence.answer).into_owned();
        if text.is_empty() {
            return Err(ClientError::remote("the server closed the connection without an answer"));
        }
        let has_expected = conditions::has_expected_text(expect, &text);
        let is_met = has_expected && expect.ignores_end();
        if is_met || conditions::has_forbidden_text(expect, &text) || more.is_empty() {
            return evidence.check_answer().map(|()| "the answer is as expected".into());
        }
        if evidence.answer.len() >= ANSWER_BYTES_MAX {
            let what = "the answer is longer than the 64 KiB that quorate reads";
            return Err(ClientError::limit(what, "ask for less"));
        }
        if !is_complete && has_expected && (expect.requires_text() || text.contains('\n')) {
            (is_complete, evidence.round_trip) = (true, Some(watch.elapsed()));
            stream.set_deadline(Deadline::after(REMAINDER_WITHIN).min(deadline));
        }
    }
}

/// Holds the dialogue of `starttls`, if the check has one.
fn ask_for_tls(
    stream: &mut Stream<'_>,
    to: &TcpProbe,
    evidence: &Evidence<'_>,
) -> Result<(), ClientError> {
    let hello = match stream.local_address().map(|address| address.ip()) {
        Some(ip) if ip.is_ipv6() => format!("EHLO [IPv6:{ip}]\r\n"),
        Some(ip) => format!("EHLO [{ip}]\r\n"),
        None => "EHLO localhost\r\n".into(),
    };
    // What is sent, and how the last line of the reply has to begin.
    let dialogue: &[(&str, &str)] = match to.starttls {
        Some(StartTls::Smtp) => &[("", "220"), (&hello, "250"), ("STARTTLS\r\n", "220")],
        Some(StartTls::Imap) => &[("", "* OK"), ("A STARTTLS\r\n", "A OK")],
        Some(StartTls::Pop3) => &[("", "+OK"), ("STLS\r\n", "+OK")],
        Some(StartTls::Ftp) => &[("", "220"), ("AUTH TLS\r\n", "234")],
        Some(StartTls::Postgres) => {
            // The length of the message, and the code 80877103.
            stream.write_all(&[0, 0, 0, 8, 4, 210, 22, 47])?;
            if stream.read_exact(1)? != b"S" {
                return Err(ClientError::remote("the server does not support TLS"));
            }
            &[]
        }
        None => &[],
    };
    for (command, good) in dialogue {
        stream.write_all(command.as_bytes())?;
        let mut line = last_line(stream)?;
        // Untagged responses of IMAP.
        while line.starts_with("* ") && !command.is_empty() {
            line = stream.read_line()?;
        }
        if !line.to_ascii_uppercase().starts_with(good) {
            let line = evidence.quote(line.as_bytes());
            return Err(ClientError::remote(format!(
                "STARTTLS failed: the server replied {line:?}"
            )));
        }
    }
    Ok(())
}

/// A reply that begins with `220-` ends at a line that begins with `220 ` (RFC 959, section 4.2).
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
