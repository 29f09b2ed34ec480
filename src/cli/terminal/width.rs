//! Measures, truncates and wraps text by its width in terminal columns. East Asian characters and
//! emoji take two columns. Combining marks and colour codes take none.

use unicode_width::UnicodeWidthChar;

/// The prefix of every colour code.
const ESCAPE: &str = "\x1b[";
/// The code that resets the colour.
const RESET: &str = "\x1b[0m";

/// Returns the number of columns that `text` occupies. Colour codes do not count.
pub fn width(text: &str) -> usize {
    pieces(text).map(|piece| piece.columns).sum()
}

/// Returns the longest prefix of `text` that fits into `columns`. All colour codes are kept, even
/// those after the cut, so that the colour is still reset.
pub fn start(text: &str, columns: usize) -> String {
    let mut used = 0;
    let mut kept = String::new();
    for piece in pieces(text) {
        used += piece.columns;
        if used <= columns || piece.text.starts_with(ESCAPE) {
            kept.push_str(piece.text);
        }
    }
    kept
}

/// Wraps `text` at spaces into lines of at most `columns`. A word that is longer than a line is not
/// broken.
pub fn wrapped(text: &str, columns: usize) -> Vec<String> {
    filled(text.split(' '), " ", columns)
}

/// Joins `chunks` with `gap` into lines of at most `columns`. A chunk that is longer than a line is
/// not broken.
pub fn filled<'a>(
    chunks: impl IntoIterator<Item = &'a str>,
    gap: &str,
    columns: usize,
) -> Vec<String> {
    let mut lines: Vec<String> = Vec::new();
    for chunk in chunks {
        match lines.last_mut() {
            Some(line) if width(line) + width(gap) + width(chunk) <= columns => {
                line.push_str(gap);
                line.push_str(chunk);
            }
            Some(_) | None => lines.push(chunk.to_owned()),
        }
    }
    lines
}

/// Splits `text` into lines that can be drawn independently. A colour that spans a line break is
/// reset at the end of one line and set again at the start of the next.
pub fn lines(text: &str) -> Vec<String> {
    let mut active_colour = "";
    let mut lines = Vec::new();

    for line in text.lines() {
        let inherited_colour = active_colour;
        let colours = pieces(line).filter(|piece| piece.text.starts_with(ESCAPE));
        if let Some(last) = colours.last() {
            active_colour = if last.text == RESET { "" } else { last.text };
        }

        let reset = if active_colour.is_empty() { "" } else { RESET };
        lines.push(format!("{inherited_colour}{line}{reset}"));
    }

    lines
}

/// Returns `text` with control characters replaced by `?`, so that a terminal does not interpret
/// them.
pub fn sanitized(text: &str) -> String {
    // Besides the usual control characters, replace those in these ranges: Unicode's line and
    // paragraph separators, and its controls for the direction of text.
    let is_control = |letter: char| {
        letter.is_control()
            || matches!(letter, '\u{200e}'..='\u{200f}' | '\u{2028}'..='\u{202e}')
            || matches!(letter, '\u{2066}'..='\u{2069}')
    };
    text.chars().map(|letter| if is_control(letter) { '?' } else { letter }).collect()
}

/// A character or a colour code.
struct Piece<'a> {
    text: &'a str,
    columns: usize,
}

/// Splits `text` into single characters and whole colour codes.
fn pieces(text: &str) -> impl Iterator<Item = Piece<'_>> {
    let mut rest = text;
    core::iter::from_fn(move || {
        let first = rest.chars().next()?;
        let (bytes, columns) = match rest.strip_prefix(ESCAPE) {
            // A colour code ends at its first `m`, and takes no columns. Its length is the offset
            // of the `m` plus 3: 2 bytes for `ESCAPE`, and 1 for the `m` itself.
            Some(colour) => (colour.find('m').map_or(rest.len(), |end| end + 3), 0),
            None => (first.len_utf8(), first.width().unwrap_or(0)),
        };

        let (piece, others) = rest.split_at(bytes);
        rest = others;
        Some(Piece { text: piece, columns })
    })
}
