//! Finds the code blocks of the manual that tests type.

use crate::support::pages::{self, Piece};

/// Returns the first code block of the page at `path` whose language and text `is_wanted` accepts.
pub(crate) fn first_block(path: &str, is_wanted: impl Fn(&str, &str) -> bool) -> Option<String> {
    pages::pieces(&pages::page(path).text).into_iter().find_map(|piece| {
        let Piece::Block(_, language, lines) = piece else { return None };
        Some(lines.join("\n")).filter(|text| is_wanted(language, text))
    })
}
