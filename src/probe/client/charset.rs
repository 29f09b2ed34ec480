//! Decodes an HTTP body to UTF-8. The encoding is chosen as in a browser (HTML Standard, section
//! 13.2.3): from the byte-order mark, the `Content-Type` header, a declaration in the body, or else
//! by a guess.

use encoding_rs::{Encoding, UTF_8, UTF_16BE, UTF_16LE, WINDOWS_1252};

/// How many bytes of the body are searched for a charset declaration. Browsers prescan only 1,024
/// bytes, but their parser also honors a later declaration in the `head` element.
const SCANNED_BYTES_MAX: usize = 16 << 10;
/// How many bytes are examined to tell text from binary data. This is the length of the "resource
/// header" (MIME Sniffing Standard, section 5.2).
const SNIFFED_BYTES_MAX: usize = 1445;

/// The first character beyond Latin-1. If a body's charset was only guessed to be Windows-1252,
/// this character and all higher ones may have been decoded wrongly. See
/// [`BodyText::uncertain_from`].
pub(crate) const BEYOND_GUESS: char = '\u{100}';

/// A body that has been decoded to text.
pub struct BodyText {
    /// The text in UTF-8, without a byte-order mark.
    pub utf8: Vec<u8>,
    /// Set if the encoding is in doubt. Characters at or above this code point may have been
    /// decoded wrongly, so their absence from `utf8` proves nothing.
    pub uncertain_from: Option<char>,
    /// Whether the body is declared as text but does not look like text. This suggests that its
    /// compression or encoding was declared wrongly.
    pub is_garbled: bool,
}

/// Decodes `body`, given the value of its `Content-Type` header.
pub fn decode(mut body: Vec<u8>, content_type: &str) -> BodyText {
    let content_type = content_type.to_ascii_lowercase();
    let byte_order_mark = Encoding::for_bom(&body);
    let (encoding, uncertain_from) = match byte_order_mark {
        Some((encoding, length)) => {
            body.drain(..length);
            (encoding, None)
        }
        None => choose(&body, &content_type),
    };
    if encoding != UTF_8 {
        let (text, _had_errors) = encoding.decode_without_bom_handling(&body);
        body = text.into_owned().into_bytes();
    }

    // Detect text that was wrongly decoded as UTF-16, or with the wrong byte order. Pairs of ASCII
    // bytes then turn into CJK ideographs, so the decoded `body` contains no ASCII at all.
    let is_misread = byte_order_mark.is_none()
        && (encoding == UTF_16LE || encoding == UTF_16BE)
        && !body.is_empty()
        && !body.iter().any(u8::is_ascii);
    let is_garbled = is_misread || (is_textual(&content_type) && is_binary(&body));
    BodyText { utf8: body, uncertain_from, is_garbled }
}

/// Returns whether a body with this `Content-Type` is expected to be text. An empty `Content-Type`
/// counts as text.
fn is_textual(content_type: &str) -> bool {
    content_type.is_empty()
        || ["text/", "json", "xml", "javascript"].iter().any(|it| content_type.contains(it))
}

/// Returns whether the beginning of `body` contains "binary data bytes" (MIME Sniffing Standard,
/// section 7.1).
fn is_binary(body: &[u8]) -> bool {
    let mut start = body.iter().take(SNIFFED_BYTES_MAX);
    start.any(|byte| matches!(byte, 0..=8 | 0x0b | 0x0e..=0x1a | 0x1c..=0x1f))
}

/// Chooses the encoding of a body without a byte-order mark. If the choice is in doubt, also
/// returns the lowest character that may be decoded wrongly (`BodyText::uncertain_from`).
fn choose(body: &[u8], content_type: &str) -> (&'static Encoding, Option<char>) {
    let label = charset_in(content_type);
    let declared = label.and_then(encoding_named).or_else(|| declared_within(body, content_type));
    let is_valid_utf8 = str::from_utf8(body).is_ok();

    match declared {
        // A single-byte encoding is declared, but the body is valid UTF-8. Prefer UTF-8, unlike
        // browsers. Many servers label everything as ISO-8859-1, and text in such an encoding is
        // hardly ever valid UTF-8 by accident.
        Some(encoding) if encoding.is_single_byte() && is_valid_utf8 => (UTF_8, None),
        // Any other declared encoding is trusted.
        Some(encoding) if encoding != UTF_8 => (encoding, None),
        // The header names an unsupported encoding, such as UTF-32 or EBCDIC, and the body does not
        // look like UTF-8. The second value is the lowest character that may be decoded wrongly, so
        // `'\0'` marks all characters as uncertain.
        None if label.is_some() && (!is_valid_utf8 || body.contains(&0)) => (UTF_8, Some('\0')),
        // The body is declared as UTF-8, or has no supported declaration. Use UTF-8 if the body
        // looks like it.
        _ if is_valid_utf8 || is_mostly_utf8(body) => (UTF_8, None),
        // The body is declared as UTF-8 but is not valid UTF-8, so only its ASCII characters can be
        // trusted.
        Some(_) => (UTF_8, Some('\u{80}')),
        // Guess the encoding that browsers use by default.
        None => (WINDOWS_1252, Some(BEYOND_GUESS)),
    }
}

fn encoding_named(label: &str) -> Option<&'static Encoding> {
    Encoding::for_label_no_replacement(label.as_bytes())
}

/// Returns whether `body` has at least as many valid non-ASCII characters as invalid bytes.
fn is_mostly_utf8(body: &[u8]) -> bool {
    let mut valid_characters = 0;
    let mut invalid_bytes = 0;
    for chunk in body.utf8_chunks() {
        valid_characters += chunk.valid().chars().filter(|it| !it.is_ascii()).count();
        invalid_bytes += chunk.invalid().len();
    }
    valid_characters >= invalid_bytes
}

/// Returns the label after `charset=` in a media type, or in the `content` of a `meta` element. For
/// example, `text/html; charset="utf-8"` gives `utf-8`.
fn charset_in(text: &str) -> Option<&str> {
    let value = text.split("charset").skip(1).find_map(|it| it.trim_start().strip_prefix('='))?;
    let value = value.trim_start().trim_start_matches(['"', '\'']);
    value.split([';', ',', '"', '\'', ' ', '\t', '\r', '\n']).next().filter(|it| !it.is_empty())
}

/// Returns the encoding that the body declares in an HTML `meta` element, or else in an XML
/// declaration.
fn declared_within(body: &[u8], content_type: &str) -> Option<&'static Encoding> {
    let is_html = content_type.is_empty() || content_type.contains("html");
    if !is_html && !content_type.contains("xml") {
        return None;
    }

    let start = String::from_utf8_lossy(&body[..body.len().min(SCANNED_BYTES_MAX)]);
    let start = start.to_ascii_lowercase();
    let found = if is_html {
        prescan(&start).or_else(|| encoding_of_xml(&start))
    } else {
        encoding_of_xml(&start)
    };

    // The declaration was readable as ASCII, so the body cannot be in UTF-16, even if it says so.
    // `output_encoding` replaces UTF-16 by UTF-8.
    found.map(|encoding| encoding.output_encoding())
}

/// Returns the encoding in the declaration `<?xml … encoding="…"?>` with which `text` begins.
fn encoding_of_xml(text: &str) -> Option<&'static Encoding> {
    let mut rest = text.strip_prefix("<?xml")?;
    let attributes = attributes(&mut rest);
    encoding_named(value_of(&attributes, "encoding")?)
}
/// Finds the encoding in a `meta` element, by the HTML Standard's algorithm "prescan a byte stream
/// to determine its encoding". `rest` must be in lower case.
fn prescan(mut rest: &str) -> Option<&'static Encoding> {
    loop {
        rest = text_after(rest, "<")?;
        let is_tag = rest.trim_start_matches('/').starts_with(|it: char| it.is_ascii_alphabetic());

        if rest.starts_with("!--") {
            // Skip an HTML comment. The search for `-->` includes the two opening dashes, because
            // `<!-->` is a complete comment.
            rest = text_after(&rest[1..], "-->")?;
        } else if is_tag {
            // Consume the name and attributes of every tag, because a value may contain a `<`.
            let is_meta = rest.strip_prefix("meta").is_some_and(|it| it.starts_with(is_gap));
            rest = rest.trim_start_matches(|it| it != '>' && !is_gap(it));
            let attributes = attributes(&mut rest);
            if is_meta && let Some(encoding) = encoding_of_meta(&attributes) {
                return Some(encoding);
            }
        } else if rest.starts_with(['!', '/', '?']) {
            // Skip other markup, such as a doctype.
            rest = text_after(rest, ">")?;
        }
    }
}

/// Returns the encoding that a `meta` element with these `attributes` declares. The two forms are
/// `<meta charset="…">` and `<meta http-equiv="content-type" content="…; charset=…">`.
fn encoding_of_meta(attributes: &[(&str, &str)]) -> Option<&'static Encoding> {
    let is_content_type = value_of(attributes, "http-equiv") == Some("content-type");
    let content = if is_content_type { value_of(attributes, "content") } else { None };
    let label = value_of(attributes, "charset").or(content.and_then(charset_in))?;
    encoding_named(label)
}

/// Returns the value of the first of `attributes` that is called `name`.
fn value_of<'a>(attributes: &[(&str, &'a str)], name: &str) -> Option<&'a str> {
    attributes.iter().find(|(other, _)| *other == name).map(|(_, value)| *value)
}

/// Returns the part of `text` that follows the first `delimiter`.
fn text_after<'a>(text: &'a str, delimiter: &str) -> Option<&'a str> {
    text.split_once(delimiter).map(|(_, after)| after)
}

/// Returns whether `character` separates the name and the attributes of a tag.
fn is_gap(character: char) -> bool {
    character.is_ascii_whitespace() || character == '/'
}

/// Consumes the attributes of a tag from the start of `rest`, and returns their names and values.
fn attributes<'a>(rest: &mut &'a str) -> Vec<(&'a str, &'a str)> {
    let mut found = Vec::new();
    loop {
        let text: &'a str = rest.trim_start_matches(is_gap);
        if text.is_empty() || text.starts_with('>') {
            *rest = text;
            return found;
        }

        let (name, after_name) = split_before(text, |it| is_gap(it) || matches!(it, '=' | '>'));
        let (value, after_value) = split_value(after_name);
        found.push((name, value));
        *rest = after_value;
    }
}

/// Splits `text`, which follows the name of an attribute, into the attribute's value and the
/// remaining text. The value is empty if there is no `=`. An unclosed quote consumes all of `text`.
fn split_value(text: &str) -> (&str, &str) {
    let Some(value) = text.trim_ascii_start().strip_prefix('=') else { return ("", text) };
    let value = value.trim_ascii_start();

    match value.split_at_checked(1) {
        Some((quote @ ("\"" | "'"), quoted)) => quoted.split_once(quote).unwrap_or_default(),
        _ => split_before(value, |it| it.is_ascii_whitespace() || it == '>'),
    }
}

/// Splits `text` before the first character for which `is_end` returns true, or else at its end.
fn split_before(text: &str, is_end: fn(char) -> bool) -> (&str, &str) {
    text.split_at(text.find(is_end).unwrap_or(text.len()))
}
