//! Decodes an HTTP body to UTF-8. The charset comes from the byte-order mark, or else from the
//! `Content-Type` header, or else it is UTF-8. A declaration inside the body is not read, and no
//! charset is guessed. If the result may be wrong, the caller gets a [`CharsetDoubt`] with it.

use std::borrow::Cow;

use encoding_rs::{Encoding, UTF_8, UTF_16BE, UTF_16LE};

/// The start of the escape sequence with which ISO-2022 switches to a multi-byte character set.
const ISO_2022_ESCAPE: [u8; 2] = *b"\x1b$";
/// How many bytes are examined to tell text from binary data. This is the length of the "resource
/// header" (MIME Sniffing Standard, section 5.2).
const SNIFFED_BYTES_MAX: usize = 1445;

/// A body that has been decoded to text.
pub struct BodyText {
    /// The text in UTF-8, without a byte-order mark.
    pub utf8: Vec<u8>,
    /// The charset from which the text was decoded.
    pub(crate) encoding: &'static Encoding,
    /// Set if characters may have been decoded wrongly.
    pub(crate) doubt: Option<CharsetDoubt>,
    /// Whether the body is declared as text but does not look like text. This suggests that its
    /// compression or encoding was declared wrongly.
    pub is_garbled: bool,
}

/// The reason why a decoded body may be wrong. The absence of a text from it then proves nothing.
pub(crate) struct CharsetDoubt {
    /// The cause, as an error message.
    pub(crate) cause: String,
    /// Whether ASCII characters may be wrong too, and not only the others.
    pub(crate) affects_ascii: bool,
}

/// Decodes `body`, given the value of its `Content-Type` header.
pub fn decode(mut body: Vec<u8>, content_type: &str) -> BodyText {
    let content_type = content_type.to_ascii_lowercase();
    let byte_order_mark = Encoding::for_bom(&body);
    let label = charset_in(&content_type);
    let named = label.and_then(|it| Encoding::for_label_no_replacement(it.as_bytes()));

    let (text, encoding, has_errors) = named.unwrap_or(UTF_8).decode(&body);
    let doubt = if byte_order_mark.is_some() || named.is_some() {
        // Quote the server's label, because one encoding has several, such as `iso-8859-1`.
        let name = if byte_order_mark.is_some() { None } else { label };
        doubt_declared(&body, encoding, name.unwrap_or(encoding.name()), has_errors)
    } else if label.is_some() {
        // A charset such as UTF-32 or EBCDIC does not even agree with UTF-8 on ASCII.
        let cause = "the header `Content-Type` names an unknown charset".into();
        Some(CharsetDoubt { cause, affects_ascii: has_errors || body.contains(&0) })
    } else if has_errors || body.array_windows().any(|it| *it == ISO_2022_ESCAPE) {
        let cause = "the body is not UTF-8, and the header `Content-Type` names no charset".into();
        Some(CharsetDoubt { cause, affects_ascii: false })
    } else {
        None
    };

    // A body may have megabytes, so do not copy it if the decoder has left it unchanged.
    if !matches!(text, Cow::Borrowed(same) if same.len() == body.len()) {
        body = text.into_owned().into_bytes();
    }

    // Detect text that was wrongly decoded as UTF-16, or with the wrong byte order. Pairs of ASCII
    // bytes then turn into CJK ideographs, so the decoded `body` contains no ASCII at all.
    let is_misread = byte_order_mark.is_none()
        && (encoding == UTF_16LE || encoding == UTF_16BE)
        && !body.is_empty()
        && !body.iter().any(u8::is_ascii);
    let is_garbled = is_misread || (is_textual(&content_type) && is_binary(&body));
    BodyText { utf8: body, encoding, doubt, is_garbled }
}

/// Returns a doubt if `body` does not seem to be in its declared `encoding`, called `name`.
fn doubt_declared(
    body: &[u8],
    encoding: &'static Encoding,
    name: &str,
    has_errors: bool,
) -> Option<CharsetDoubt> {
    let cause = if has_errors {
        format!("the body is not valid in its declared charset, {name}")
    } else if encoding != UTF_8 && !body.is_ascii() && str::from_utf8(body).is_ok() {
        // Many servers label everything as ISO-8859-1, in which no byte is an error. Text in
        // another charset is hardly ever valid UTF-8 by accident.
        format!("the body looks like UTF-8, but its declared charset is {name}")
    } else {
        return None;
    };

    // In the other charsets, such as Shift_JIS and UTF-16, a wrong byte can combine with the ASCII
    // bytes that follow it.
    let keeps_ascii = encoding == UTF_8 || encoding.is_single_byte();
    Some(CharsetDoubt { cause, affects_ascii: !keeps_ascii })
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

/// Returns the label after `charset=` in a media type. For example, `text/html; charset="utf-8"`
/// gives `utf-8`.
fn charset_in(text: &str) -> Option<&str> {
    let value = text.split("charset").skip(1).find_map(|it| it.trim_start().strip_prefix('='))?;
    let value = value.trim_start().trim_start_matches(['"', '\'']);
    value.split([';', ',', '"', '\'', ' ', '\t', '\r', '\n']).next().filter(|it| !it.is_empty())
}
