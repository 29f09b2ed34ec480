//! Names and lines of text that are stored, or sent to other nodes.

use alloc::borrow::ToOwned;
use alloc::string::String;
use alloc::sync::Arc;

/// The name of a node, a job, a check or a contact.
pub type Name = Arc<str>;

/// Longest reason, in bytes.
pub const REASON_BYTES_MAX: usize = 200;

/// `text` as one line of at most `limit` bytes, without characters that a terminal obeys or that
/// change the direction of writing (N7).
pub fn one_line(text: &str, limit: usize) -> String {
    let is_unsafe =
        |c: char| c.is_control() || matches!(c, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
    shortened(without_colors(text).trim_end().replace(is_unsafe, " "), limit)
}

/// `text` without the sequences that color a program's output: SGR, and the EL that grep and gcc
/// write after it (ECMA-48, 8.3.117 and 8.3.41).
pub fn without_colors(text: &str) -> String {
    let mut parts = text.split("\x1b[");
    let mut plain = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let end = part.trim_start_matches(|c: char| c.is_ascii_digit() || c == ';');
        match end.strip_prefix(['m', 'K']) {
            Some(rest) => plain += rest,
            None => plain.extend(["\x1b[", part]),
        }
    }
    plain
}

/// `text` in at most `limit` bytes, with three dots in place of what is missing.
pub fn shortened(mut text: String, limit: usize) -> String {
    if text.len() > limit {
        let end = (0..=limit.saturating_sub(3)).rfind(|end| text.is_char_boundary(*end));
        text.truncate(end.unwrap_or(0));
        text.push_str("...");
        text.shrink_to_fit();
    }
    text
}

/// The first word of a command, as reports show it. In a list without commas, that word also has
/// the arguments, which may be secret (N16).
pub fn program_name(word: &str) -> String {
    match word.split_once(' ') {
        Some((program, _)) => format!("{} …", program.escape_debug()),
        None => word.escape_debug().to_string(),
    }
}
