//! Formats a message as an email (RFC 5322). The result is pure ASCII, and no line starts with a
//! dot, so SMTP can carry it unchanged.

use quorate_alerting::record::NoticeKind;
use quorate_system::clock;

use super::wording::Wording;
use crate::settings::escape::{Syntax, header_text};
use crate::settings::providers::email::{Email, domain_of};

const TEXT_BYTES_MAX: usize = 256 * 1024;
/// The maximum number of incidents whose mail threads are listed in the `References` header of one
/// mail.
const REFERENCES_MAX: usize = 20;
/// The usable width of a quoted-printable line. A line may have 76 characters, and the last one is
/// reserved for the `=` of a soft line break.
const COLUMNS_MAX: usize = 75;

/// Returns the headers and the body of the mail, with CRLF after each line.
pub(super) fn compose(wording: &Wording<'_>, email: &Email) -> String {
    let domain = domain_of(&email.from).unwrap_or_default();
    let id = format!("<{}@{domain}>", wording.message_id());
    let mut mail = format!(
        "Date: {}\r\nFrom: {}\r\nTo: {}\r\nSubject: {}\r\nMessage-ID: {id}\r\n",
        clock::http_date().replace("GMT", "+0000"),
        email.from,
        email.to.join(",\r\n "),
        subject(wording),
    );

    // Build the `References` header, by which mail clients group the mails about one incident into
    // a thread. It lists two ids for each incident:
    //
    // - A made-up id that all mails about the incident share. It keeps the thread together even if
    //   the mail server replaces the `Message-ID`, as Amazon SES does ("Amazon SES header fields").
    // - The `Message-ID` of the first mail, for clients that build a thread only from mails that
    //   exist.
    let ancestors = wording.latest.iter().take(REFERENCES_MAX).flat_map(|notice| {
        let thread = wording.thread(notice);
        [format!("<{thread}@{domain}>"), format!("<{thread}-{}@{domain}>", NoticeKind::Down.word())]
    });
    let references: Vec<_> = ancestors.filter(|other| *other != id).collect();
    mail += &format!("X-Quorate-ID: {}\r\n", wording.message_id());
    if let Some(parent) = references.last() {
        mail += &format!("In-Reply-To: {parent}\r\nReferences: {}\r\n", references.join("\r\n "));
    }

    mail += "Auto-Submitted: auto-generated\r\nMIME-Version: 1.0\r\n\
             Content-Type: text/plain; charset=utf-8\r\n\
             Content-Transfer-Encoding: quoted-printable\r\n\r\n";
    for line in wording.text(&wording.latest, Syntax::Plain, TEXT_BYTES_MAX).lines() {
        push_quoted_printable(&mut mail, line.trim_end());
    }
    mail
}

/// Returns the value of the `Subject` header. The subject may begin with an emoji, which must be
/// encoded. The text after it is left unencoded if possible, so that simple mail filters can match
/// it.
fn subject(wording: &Wording<'_>) -> String {
    let emoji = wording.emoji();
    let text = wording.subject(&wording.latest, Syntax::Plain);
    // If there is no emoji, or if the text itself needs RFC 2047 encoding, let `header_text` handle
    // the subject as a whole. Otherwise only the emoji is encoded, below.
    if emoji.is_empty() || header_text(&text, "") != text {
        return header_text(&(emoji + &text), "\r\n ");
    }

    // The emoji becomes an encoded word, and a header line with an encoded word may have at most 76
    // characters (RFC 2047, section 2). So if the text does not fit on the same line, move it to a
    // continuation line.
    let emoji = header_text(emoji.trim_end(), "");
    let fits = "Subject: ".len() + emoji.len() + text.len() <= COLUMNS_MAX;
    emoji + if fits { " " } else { "\r\n " } + &text
}

/// Appends `line` to `mail` in quoted-printable encoding (RFC 2045, 6.7). A dot at the start of a
/// line is encoded too, because it is special in SMTP.
fn push_quoted_printable(mail: &mut String, line: &str) {
    let mut line_start = mail.len();
    for byte in line.bytes() {
        // Insert a soft line break if the next byte might not fit. In its encoded form, such as
        // `=00`, a byte takes three characters.
        if mail.len() - line_start + "=00".len() > COLUMNS_MAX {
            mail.push_str("=\r\n");
            line_start = mail.len();
        }
        let is_special = byte == b'=' || (byte == b'.' && mail.len() == line_start);
        match byte {
            b' '..=b'~' if !is_special => mail.push(byte.into()),
            _ => mail.push_str(&format!("={byte:02X}")),
        }
    }
    mail.push_str("\r\n");
}
