//! Keeps text from targets and users from becoming markup or a mention (N7).

use base64ct::{Base64, Encoding};

/// The syntax around a value.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Syntax {
    /// Nothing is interpreted.
    Plain,
    /// Only `@name` is interpreted.
    Mentions,
    /// Slack's text without mrkdwn. Mattermost and Rocket.Chat read mentions and links in it.
    Slack,
    /// Discord's Markdown.
    Markdown,
    /// The inside of a JSON string.
    Json,
    /// HTML or XML.
    Html,
    /// A part of a URL, or a form value.
    Url,
    /// Any chat service, whatever its markup: the filter `chat`.
    Chat,
    /// The value of an HTTP header.
    Header,
    /// An argument of a program, which may be a shell or pass it to one.
    Argument,
}

/// It is invisible, and ends a mention or a link.
const ZERO_WIDTH_SPACE: char = '\u{200b}';
/// With more, `Subject: ` and an encoded word exceed 76 characters (RFC 2047, 2).
const WORD_BYTES_MAX: usize = 39;
const SCHEMES: [&str; 2] = ["http://", "https://"];

impl Syntax {
    /// `text` as this syntax writes it.
    pub fn escape(self, text: &str) -> String {
        let mut escaped = String::with_capacity(text.len());
        self.append(&mut escaped, text);
        escaped
    }

    /// Appends `text` to `escaped`, whose end may be the beginning of a URL.
    pub fn append(self, escaped: &mut String, text: &str) {
        if self == Self::Json {
            let quoted = serde_json::Value::from(text).to_string();
            return escaped.push_str(&quoted[1..quoted.len() - 1]);
        }
        // Only Markdown needs the last word. In a form, that would be all of `escaped`.
        let before = if self == Self::Markdown { escaped.as_str() } else { "" };
        let word = before.rsplit(|c: char| c.is_whitespace() || "<>)".contains(c)).next();
        let mut is_in_url = SCHEMES.iter().any(|it| word.is_some_and(|word| word.contains(it)));
        for c in text.chars() {
            match (self, c) {
                (Self::Slack | Self::Html, '&') => escaped.push_str("&amp;"),
                (Self::Slack | Self::Html, '<') => escaped.push_str("&lt;"),
                (Self::Slack | Self::Html, '>') => escaped.push_str("&gt;"),
                (Self::Html, '"') => escaped.push_str("&quot;"),
                (Self::Html, '\'') => escaped.push_str("&#39;"),
                (Self::Chat | Self::Argument, '<') => escaped.push('‹'),
                (Self::Chat | Self::Argument, '>') => escaped.push('›'),
                (Self::Slack | Self::Chat | Self::Markdown, '(') if escaped.ends_with(']') => {
                    escaped.extend([ZERO_WIDTH_SPACE, c]);
                }
                // Discord takes all from the scheme to the next space or `<` for a link, including
                // backslashes (the rule `url` of simple-markdown, which it uses).
                (Self::Markdown, '\\' | '`' | '|' | '<' | '>' | '@') if is_in_url => {
                    push_percent_encoded(escaped, c);
                }
                (Self::Markdown, _) if is_in_url => escaped.push(c),
                (Self::Mentions | Self::Slack | Self::Markdown | Self::Chat, '@') => {
                    escaped.extend([c, ZERO_WIDTH_SPACE]);
                }
                (Self::Markdown, _) if "\\*_~`|[]<>#".contains(c) => escaped.extend(['\\', c]),
                (Self::Url, _) if !c.is_ascii_alphanumeric() && !"-._~".contains(c) => {
                    push_percent_encoded(escaped, c);
                }
                (Self::Header | Self::Argument, _) if c.is_control() => escaped.push(' '),
                (Self::Argument, _) => escaped.push(inert_in_shell(escaped, c)),
                _ => escaped.push(c),
            }
            is_in_url &= !c.is_whitespace();
            is_in_url |= c == '/' && SCHEMES.iter().any(|scheme| escaped.ends_with(scheme));
        }
    }
}

fn push_percent_encoded(escaped: &mut String, c: char) {
    for byte in c.encode_utf8(&mut [0; 4]).bytes() {
        *escaped += &format!("%{byte:02X}");
    }
}

/// A character like `c` that no shell interprets, and that begins no option after `before`.
fn inert_in_shell(before: &str, c: char) -> char {
    let begins_word = before.is_empty() || before.ends_with([' ', '"', '\'']);
    match c {
        '\'' | '`' => '’',
        '"' => '”',
        '(' | '{' => '[',
        ')' | '}' => ']',
        ';' => ',',
        '$' | '&' | '|' | '\\' | '*' | '?' | '#' | '~' => '_',
        // curl reads the file whose name follows `@`.
        '-' | '@' if begins_word => '_',
        _ => c,
    }
}

/// `text` as the value of a header: as it is if that is safe, else as encoded words with
/// `separator` between them (RFC 2047).
pub(crate) fn header_text(mut text: &str, separator: &str) -> String {
    if text.bytes().all(|byte| (b' '..=b'~').contains(&byte)) && !text.contains("=?") {
        return text.to_owned();
    }
    let mut words = Vec::new();
    while let Some((word, rest)) =
        (1..=WORD_BYTES_MAX).rev().find_map(|at| text.split_at_checked(at))
    {
        words.push(format!("=?UTF-8?B?{}?=", Base64::encode_string(word.as_bytes())));
        text = rest;
    }
    words.join(separator)
}
