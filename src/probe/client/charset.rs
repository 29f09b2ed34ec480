//! The text of a body, in the encoding that a browser chooses (HTML Standard, section 13.2.3):
//! by the byte-order mark, the header, a declaration in the document, or a guess.

use encoding_rs::{Encoding, UTF_8, UTF_16BE, UTF_16LE, WINDOWS_1252};

/// How far a declaration is sought. The prescan of browsers ends after 1,024 bytes, but their
/// parser also obeys a later one in the head.
const SCANNED_BYTES_MAX: usize = 16 << 10;
/// The length of the "resource header" (MIME Sniffing Standard, section 5.2).
const SNIFFED_BYTES_MAX: usize = 1445;

/// [`BodyText::uncertain_from`] of a body whose charset was guessed.
pub(crate) const BEYOND_GUESS: char = '\u{100}';

/// A body as text.
pub struct BodyText {
    /// UTF-8 without a byte-order mark.
    pub utf8: Vec<u8>,
    /// Characters from this one on may be in the body although they are not in the text.
    pub uncertain_from: Option<char>,
    /// Whether it should be text but is none: its compression or encoding is not the declared one.
    pub is_garbled: bool,
}

/// Decodes a body that has this `Content-Type`.
pub fn decode(mut body: Vec<u8>, content_type: &str) -> BodyText {
    let content_type = content_type.to_ascii_lowercase();
    let mark = Encoding::for_bom(&body);
    let (encoding, uncertain_from) = match mark {
        Some((encoding, length)) => {
            body.drain(..length);
            (encoding, None)
        }
        None => choose(&body, &content_type),
    };
    if encoding != UTF_8 {
        body = encoding.decode_without_bom_handling(&body).0.into_owned().into();
    }
    // Other text that is read as UTF-16, or in the wrong byte order, becomes ideographs.
    let is_misread = mark.is_none()
        && (encoding == UTF_16LE || encoding == UTF_16BE)
        && !body.is_empty()
        && !body.iter().any(u8::is_ascii);
    let is_garbled = is_misread || is_textual(&content_type) && is_binary(&body);
    BodyText { utf8: body, uncertain_from, is_garbled }
}

fn is_textual(content_type: &str) -> bool {
    content_type.is_empty()
        || ["text/", "json", "xml", "javascript"].iter().any(|it| content_type.contains(it))
}

/// Whether it begins with "binary data bytes" (MIME Sniffing Standard, section 7.1).
fn is_binary(body: &[u8]) -> bool {
    let mut start = body.iter().take(SNIFFED_BYTES_MAX);
    start.any(|byte| matches!(byte, 0..=8 | 0x0b | 0x0e..=0x1a | 0x1c..=0x1f))
}

fn choose(body: &[u8], content_type: &str) -> (&'static Encoding, Option<char>) {
    let label = charset_in(content_type);
    let declared = label.and_then(named).or_else(|| declared_within(body, content_type));
    let is_valid = str::from_utf8(body).is_ok();
    match declared {
        // Unlike in browsers: many servers label everything as ISO-8859-1, and other text is
        // hardly ever valid UTF-8.
        Some(encoding) if encoding.is_single_byte() && is_valid => (UTF_8, None),
        Some(encoding) if encoding != UTF_8 => (encoding, None),
        // An unknown encoding, such as UTF-32 or EBCDIC.
        None if label.is_some() && (!is_valid || body.contains(&0)) => (UTF_8, Some('\0')),
        _ if is_valid || is_mostly_utf8(body) => (UTF_8, None),
        Some(_) => (UTF_8, Some('\u{80}')),
        None => (WINDOWS_1252, Some(BEYOND_GUESS)),
    }
}

fn named(label: &str) -> Option<&'static Encoding> {
    Encoding::for_label_no_replacement(label.as_bytes())
}

fn is_mostly_utf8(body: &[u8]) -> bool {
    let mut good = 0;
    let mut bad = 0;
    for chunk in body.utf8_chunks() {
        good += chunk.valid().chars().filter(|it| !it.is_ascii()).count();
        bad += chunk.invalid().len();
    }
    good >= bad
}

/// The label after `charset=` in a media type or the `content` of a `meta` element.
fn charset_in(text: &str) -> Option<&str> {
    let value = text.split("charset").skip(1).find_map(|it| it.trim_start().strip_prefix('='))?;
    let value = value.trim_start().trim_start_matches(['"', '\'']);
    value.split([';', ',', '"', '\'', ' ', '\t', '\r', '\n']).next().filter(|it| !it.is_empty())
}

/// The encoding in a `meta` element of HTML, or else in an XML declaration.
fn declared_within(body: &[u8], content_type: &str) -> Option<&'static Encoding> {
    let is_html = content_type.is_empty() || content_type.contains("html");
    (is_html || content_type.contains("xml")).then_some(())?;
    let start = String::from_utf8_lossy(&body[..body.len().min(SCANNED_BYTES_MAX)]);
    let start = start.to_ascii_lowercase();
    let of_xml = || {
        let attributes = attributes(&mut start.strip_prefix("<?xml")?);
        named(attributes.iter().find(|(name, _)| *name == "encoding")?.1)
    };
    let found = if is_html { prescan(&start).or_else(of_xml) } else { of_xml() };
    // A declaration that could be read as ASCII is not in UTF-16.
    found.map(|encoding| encoding.output_encoding())
}

/// "Prescan a byte stream to determine its encoding", on text in lower case.
fn prescan(mut rest: &str) -> Option<&'static Encoding> {
    loop {
        rest = rest.split_once('<')?.1;
        if rest.starts_with("!--") {
            rest = rest[1..].split_once("-->")?.1;
        } else if rest.trim_start_matches('/').starts_with(|it: char| it.is_ascii_alphabetic()) {
            let is_meta = rest.strip_prefix("meta").is_some_and(|it| it.starts_with(is_gap));
            rest = rest.trim_start_matches(|it| it != '>' && !is_gap(it));
            let attributes = attributes(&mut rest);
            if !is_meta {
                continue;
            }
            let value = |name| attributes.iter().find(|it| it.0 == name).map(|it| it.1);
            let is_content_type = value("http-equiv") == Some("content-type");
            let content = if is_content_type { value("content") } else { None };
            let label = value("charset").or(content.and_then(charset_in));
            if let Some(encoding) = label.and_then(named) {
                return Some(encoding);
            }
        } else if rest.starts_with(['!', '/', '?']) {
            rest = rest.split_once('>')?.1;
        }
    }
}

fn is_gap(character: char) -> bool {
    character.is_ascii_whitespace() || character == '/'
}

/// Takes the attributes of a tag off `rest`.
fn attributes<'a>(rest: &mut &'a str) -> Vec<(&'a str, &'a str)> {
    let until = |text: &'a str, is_end: fn(char) -> bool| {
        text.split_at(text.find(is_end).unwrap_or(text.len()))
    };
    let mut found = Vec::new();
    loop {
        *rest = rest.trim_start_matches(is_gap);
        if rest.is_empty() || rest.starts_with('>') {
            return found;
        }
        let (name, after) = until(rest, |it| is_gap(it) || matches!(it, '=' | '>'));
        let (value, after) = match after.trim_ascii_start().strip_prefix('=') {
            None => ("", after),
            Some(value) => match value.trim_ascii_start().split_at_checked(1) {
                Some((quote @ ("\"" | "'"), quoted)) => {
                    quoted.split_once(quote).unwrap_or_default()
                }
                _ => until(value.trim_ascii_start(), |it| it.is_ascii_whitespace() || it == '>'),
            },
        };
        found.push((name, value));
        *rest = after;
    }
}
