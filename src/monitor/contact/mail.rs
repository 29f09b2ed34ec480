//! A message in the format of mail (RFC 5322). It is all ASCII, and no line starts with a dot, so
//! SMTP carries it as it is.

use quorate_alerting::record::NoticeKind;
use quorate_system::clock;

use super::wording::Wording;
use crate::settings::escape::{Syntax, header_text};
use crate::settings::providers::email::{Email, domain_of};

const TEXT_BYTES_MAX: usize = 256 * 1024;
/// Most incidents whose threads one mail joins.
const REFERENCES_MAX: usize = 20;
/// A line of quoted-printable has 76 characters, the last of which may be a soft break.
const COLUMNS_MAX: usize = 75;

/// Headers and body, with CRLF after each line.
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
    // Clients thread by a common reference. Every mail about an incident, also the first, refers to
    // an id that no mail has: Amazon SES replaces `Message-ID` ("Amazon SES header fields"). The id
    // of the first notice follows, for clients that need a parent which exists.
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

/// Only the emoji is encoded if the rest needs no encoding, so that plain filters still match.
fn subject(wording: &Wording<'_>) -> String {
    let emoji = wording.emoji();
    let words = wording.subject(&wording.latest, Syntax::Plain);
    if emoji.is_empty() || header_text(&words, "") != words {
        return header_text(&(emoji + &words), "\r\n ");
    }
    // A line with an encoded word has at most 76 characters (RFC 2047, 2).
    let emoji = header_text(emoji.trim_end(), "");
    let fits = "Subject: ".len() + emoji.len() + words.len() <= COLUMNS_MAX;
    emoji + if fits { " " } else { "\r\n " } + &words
}

/// RFC 2045, 6.7.
fn push_quoted_printable(mail: &mut String, line: &str) {
    let mut start = mail.len();
    for byte in line.bytes() {
        if mail.len() - start + "=00".len() > COLUMNS_MAX {
            mail.push_str("=\r\n");
            start = mail.len();
        }
        let is_special = byte == b'=' || byte == b'.' && mail.len() == start;
        match byte {
            b' '..=b'~' if !is_special => mail.push(byte.into()),
            _ => mail.push_str(&format!("={byte:02X}")),
        }
    }
    mail.push_str("\r\n");
}
