//! Checks that the log lines and messages that the documentation quotes exist in the source.
//!
//! A quotation is compared with the string literals of the program, in which `{…}` placeholders
//! match any text.

use super::pages::{self, Piece, code_in};
use super::source::{program_files, strings_of};

/// The minimum number of letters that must match between a quotation and the fixed text of a format
/// string. With fewer, a short format string would match too many quotations.
const LETTERS_MIN: usize = 6;

#[test]
fn every_message_quoted_in_the_documentation_exists_in_the_source() {
    let sources = program_files("src");
    // Split each string literal at its placeholders. A *template* is the resulting list of fixed
    // parts.
    let templates: Vec<Vec<String>> = sources
        .iter()
        .flat_map(|source| strings_of(&source.text))
        .map(|s| fixed_parts(&s))
        .collect();

    let mut problems = Vec::new();
    let mut count = 0;
    for page in pages::all() {
        for piece in pages::pieces(&page.text) {
            for (quoted, line) in quotes(piece) {
                count += 1;
                if !templates.iter().any(|template| matches_template(template, &quoted)) {
                    problems.push(format!("{}:{line}: {quoted}", page.path));
                }
            }
        }
    }

    assert!(count > 20 && problems.is_empty(), "{count} lines\n{}", problems.join("\n"));
}

/// Returns the messages that `piece` quotes, with their line numbers. Quotations are the lines of a
/// `log` code block, and the inline code in the first column of a table of messages.
fn quotes(piece: Piece<'_>) -> Vec<(String, usize)> {
    match piece {
        Piece::Block(line, "log", lines) => {
            lines.into_iter().map(str::to_owned).zip(line..).collect()
        }
        Piece::Prose(line, table) if table.lines().next().is_some_and(is_table_of_messages) => {
            // Take the first cell of each row, and skip the header and the separator row.
            let cells = table.lines().map(|row| row.split('|').nth(1).unwrap_or_default());
            let rows = cells.zip(line..).skip(2);
            rows.flat_map(|(cell, line)| code_in(cell).map(move |code| (code, line))).collect()
        }
        Piece::Block(..) | Piece::Prose(..) | Piece::Hidden(..) => Vec::new(),
    }
}

/// Returns whether `heading` is the header row of a table whose first column lists messages. The
/// title of such a column ends with "says".
fn is_table_of_messages(heading: &str) -> bool {
    heading.split('|').nth(1).is_some_and(|cell| cell.trim_end().ends_with("says"))
}

/// Splits a format string at its `{…}` placeholders, and returns the fixed text between them.
fn fixed_parts(string: &str) -> Vec<String> {
    let mut parts = vec![String::new()];
    // The number of open braces. Text within braces belongs to a placeholder.
    let mut depth = 0_usize;

    for c in string.chars() {
        match c {
            '{' => depth += 1,
            '}' => {
                depth = depth.saturating_sub(1);
                parts.push(String::new());
            }
            c if depth == 0 => parts.last_mut().expect("there is always one").push(c),
            _ => {}
        }
    }

    parts
}

/// Returns whether a format string could produce the beginning of `quoted`. `template` holds the
/// fixed parts of that format string, between its placeholders.
fn matches_template(template: &[String], quoted: &str) -> bool {
    let total_letters: usize = template.iter().map(|part| letter_count(part)).sum();
    if total_letters < LETTERS_MIN || !quoted.starts_with(&template[0]) {
        return false;
    }

    // Find the fixed parts in order. The placeholders match any text between them.
    let is_cut = quoted.ends_with('…');
    let mut rest = quoted.trim_suffix('…');
    let mut matched_letters = 0;
    for part in template {
        match rest.split_once(part.as_str()) {
            Some((_, after)) => rest = after,
            // This part of the format string is missing from the quotation. Accept that if the
            // quotation was cut short with `…`, and enough text has already matched.
            None => return is_cut && matched_letters >= LETTERS_MIN,
        }
        matched_letters += letter_count(part);
    }

    true
}

fn letter_count(text: &str) -> usize {
    text.chars().filter(|c| c.is_alphabetic()).count()
}

#[test]
fn a_quotation_must_contain_the_fixed_parts_of_a_format_string() {
    let is_match = |string: &str, quoted| matches_template(&fixed_parts(string), quoted);
    assert!(is_match("cannot reach {peer}: {error}", "cannot reach bravo: refused"));
    assert!(is_match("{peer} fell silent", "bravo fell silent"));
    assert!(!is_match("{peer} fell silent", "bravo is silent"));
    assert!(!is_match("cannot reach {peer}: {error}", "it cannot reach bravo: refused"));
    assert!(!is_match("{}: {}", "cannot reach bravo: refused"));
}
