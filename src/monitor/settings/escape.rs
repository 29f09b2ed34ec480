//! Escaping of the values in alert messages. Text that comes from a monitored target or from a user
//! must not be interpreted as markup or as an @-mention (N7).

use base64ct::{Base64, Encoding};

/// The syntax of the text into which a value is inserted. It determines how the value is escaped.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Syntax {
    /// Plain text, which needs no escaping.
    Plain,
    /// Text in which only `@name` has a special meaning.
    Mentions,
    /// The text of a Slack message with mrkdwn formatting switched off. Mentions and links must
    /// still be escaped, because the Slack-compatible Mattermost and Rocket.Chat interpret them.
    Slack,
    /// Discord's Markdown.
    Markdown,
    /// The inside of a JSON string.
    Json,
    /// HTML or XML.
    Html,
    /// A part of a URL, or a form value.
    Url,
    /// Text that is safe in any chat service, regardless of its markup. The template filter `chat`
    /// selects this syntax.
    Chat,
    /// The value of an HTTP header.
    Header,
    /// An argument of a program. The program may be a shell, or may pass the argument to a shell.
    Argument,
}

/// An invisible character that is inserted to break up a mention or a link.
const ZERO_WIDTH_SPACE: char = '\u{200b}';
/// The maximum number of bytes of text in one encoded word (`=?UTF-8?B?…?=`) of a header. 39 bytes
/// take 52 characters in Base64. That is the most for which the line `Subject: WORD` stays within
/// the limit of 76 characters (RFC 2047, 2).
const WORD_BYTES_MAX: usize = 39;
const SCHEMES: [&str; 2] = ["http://", "https://"];

impl Syntax {
    /// Returns `text`, escaped for this syntax.
    pub fn escape(self, text: &str) -> String {
        let mut escaped = String::with_capacity(text.len());
        self.append(&mut escaped, text);
        escaped
    }

    /// Escapes `text`, and appends it to `escaped`. If `escaped` ends in the middle of a URL,
    /// `text` is escaped as a continuation of that URL.
    pub fn append(self, escaped: &mut String, text: &str) {
        if self == Self::Json {
            // Let `serde_json` escape the text, and remove the quotes that it adds.
            let quoted = serde_json::Value::from(text).to_string();
            return escaped.push_str(&quoted[1..quoted.len() - 1]);
        }

        // Call `ends_within_url` only for Markdown, the one syntax that is escaped differently
        // inside a URL. The call can be slow, because it scans `escaped` back to the last space. In
        // a URL-encoded form, which has no spaces, it would scan the whole form for every value.
        let mut is_in_url = self == Self::Markdown && ends_within_url(escaped);

        for c in text.chars() {
            match (self, c) {
                (Self::Slack | Self::Html, '&') => escaped.push_str("&amp;"),
                (Self::Slack | Self::Html, '<') => escaped.push_str("&lt;"),
                (Self::Slack | Self::Html, '>') => escaped.push_str("&gt;"),
                (Self::Html, '"') => escaped.push_str("&quot;"),
                (Self::Html, '\'') => escaped.push_str("&#39;"),
                // Replace angle brackets by similar characters that have no special meaning.
                (Self::Chat | Self::Argument, '<') => escaped.push('‹'),
                (Self::Chat | Self::Argument, '>') => escaped.push('›'),
                // Break up `](`, which would form a link with a disguised target.
                (Self::Slack | Self::Chat | Self::Markdown, '(') if escaped.ends_with(']') => {
                    escaped.extend([ZERO_WIDTH_SPACE, c]);
                }
                // Inside a URL, percent-encode special characters. Escaping them with a backslash
                // would not work: Discord takes everything up to the next space or `<` as part of
                // the link, including a backslash (see the rule `url` of simple-markdown, which
                // Discord uses).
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

            // A URL begins after its scheme, and ends at whitespace.
            if c.is_whitespace() {
                is_in_url = false;
            } else if c == '/' && SCHEMES.iter().any(|scheme| escaped.ends_with(scheme)) {
                is_in_url = true;
            }
        }
    }
}

/// Returns whether the last word of the Markdown `text` contains a URL.
fn ends_within_url(text: &str) -> bool {
    let ends_word = |c: char| c.is_whitespace() || "<>)".contains(c);
    let last_word = text.rsplit(ends_word).next().unwrap_or_default();
    SCHEMES.iter().any(|scheme| last_word.contains(scheme))
}

fn push_percent_encoded(escaped: &mut String, c: char) {
    for byte in c.encode_utf8(&mut [0; 4]).bytes() {
        *escaped += &format!("%{byte:02X}");
    }
}

/// Returns `c`, or a harmless substitute if a shell would interpret `c` or if `c` would begin a
/// command-line option. `before` is the text that precedes `c`.
fn inert_in_shell(before: &str, c: char) -> char {
    let begins_word = before.is_empty() || before.ends_with([' ', '"', '\'']);
    match c {
        '\'' | '`' => '’',
        '"' => '”',
        '(' | '{' => '[',
        ')' | '}' => ']',
        ';' => ',',
        '$' | '&' | '|' | '\\' | '*' | '?' | '#' | '~' => '_',
        // A leading `-` begins an option, and curl treats a leading `@` as a file to read.
        '-' | '@' if begins_word => '_',
        _ => c,
    }
}

/// Encodes `text` as the value of a header. Printable ASCII is returned unchanged, unless it looks
/// like an encoded word. Other text is split into encoded words (RFC 2047), which are joined with
/// `separator`.
pub(crate) fn header_text(mut text: &str, separator: &str) -> String {
    if text.bytes().all(|byte| (b' '..=b'~').contains(&byte)) && !text.contains("=?") {
        return text.to_owned();
    }

    // Split the text into encoded words. For each, take the longest prefix of at most
    // `WORD_BYTES_MAX` bytes that ends at a character boundary.
    let mut words = Vec::new();
    while let Some((word, rest)) =
        (1..=WORD_BYTES_MAX).rev().find_map(|at| text.split_at_checked(at))
    {
        words.push(format!("=?UTF-8?B?{}?=", Base64::encode_string(word.as_bytes())));
        text = rest;
    }
    words.join(separator)
}
