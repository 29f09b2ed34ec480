//! Helpers for names and lines of text that are stored, or sent to other nodes.

use alloc::borrow::ToOwned;
use alloc::string::String;
use alloc::sync::Arc;

/// The name of a node, a job, a check or a contact.
pub type Name = Arc<str>;

/// The maximum length of the text that explains a result or failure, in bytes.
pub const REASON_BYTES_MAX: usize = 200;

/// Returns `text` as a single line of at most `limit` bytes. Control characters, and characters
/// that change the direction of writing, are replaced by spaces (N7).
pub fn one_line(text: &str, limit: usize) -> String {
    let is_unsafe =
        |c: char| c.is_control() || matches!(c, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
    shortened(without_colors(text).trim_end().replace(is_unsafe, " "), limit)
}

/// Returns `text` without the escape sequences that color a program's output.
///
/// These are `ESC [ … m`, which sets the color, and `ESC [ K`, which grep and gcc write after it to
/// erase the line (ECMA-48, 8.3.117 and 8.3.41).
pub fn without_colors(text: &str) -> String {
    let mut parts = text.split("\x1b[");
    let mut plain = parts.next().unwrap_or_default().to_owned();

    // Each remaining part was preceded by `ESC [`. Remove the sequences that end in `m` (set color)
    // or `K` (erase line), and keep all others.
    for part in parts {
        let after_parameters = part.trim_start_matches(|c: char| c.is_ascii_digit() || c == ';');
        match after_parameters.strip_prefix(['m', 'K']) {
            Some(rest) => plain += rest,
            None => plain.extend(["\x1b[", part]),
        }
    }

    plain
}

/// Truncates `text` to at most `limit` bytes. A truncated text ends with three dots.
pub fn shortened(mut text: String, limit: usize) -> String {
    if text.len() > limit {
        // Leave room for the dots, and cut between two characters.
        text.truncate(text.floor_char_boundary(limit.saturating_sub(3)));
        text.push_str("...");
        text.shrink_to_fit();
    }
    text
}

/// Returns the program name to show in reports, given the first element of a command.
///
/// Anything after a space is omitted, because it may be secret. That happens if a user has
/// forgotten the commas in the command's YAML list, so that the first element also contains the
/// arguments (N16).
pub fn program_name(word: &str) -> String {
    match word.split_once(' ') {
        Some((program, _)) => format!("{} …", program.escape_debug()),
        None => word.escape_debug().to_string(),
    }
}
