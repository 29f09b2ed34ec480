//! Three-way merge of texts, line by line. Overlapping changes are reported as conflicts.
//!
//! The lines that both sides kept split the texts into pieces. If only one side changed a piece,
//! the result has that side's version. If both changed it in different ways, that is a conflict.
//!
//! ```text
//!   base    a b c d e
//!   theirs  a B c d e
//!   mine    a b c D e
//!   merged  a B c D e
//! ```

use std::fmt::Write;

use crate::terminal::diff::common_lines;

/// A range of lines that both sides changed in different ways.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Conflict {
    /// The line number, counted from 1, at which this range of lines starts in the base text.
    pub line: usize,
    /// The conflicting lines as they were before either edit.
    pub base: String,
    /// The conflicting lines as they are after the other party's edit.
    pub theirs: String,
    /// The conflicting lines as they are after this user's edit.
    pub mine: String,
}

/// A line index in each of the three texts.
#[derive(Clone, Copy, Default)]
struct LineIndices {
    base: usize,
    theirs: usize,
    mine: usize,
}

/// Merges `mine` and `theirs`, which are both edited versions of `base`.
pub fn merge(base: &str, theirs: &str, mine: &str) -> Result<String, Vec<Conflict>> {
    let base: Vec<&str> = base.split_inclusive('\n').collect();
    let theirs: Vec<&str> = theirs.split_inclusive('\n').collect();
    let mine: Vec<&str> = mine.split_inclusive('\n').collect();
    let in_theirs = indices(&base, &theirs);
    let in_mine = indices(&base, &mine);

    let mut merged = String::new();
    let mut conflicts = Vec::new();
    let mut begin = LineIndices::default();
    for line in 0..=base.len() {
        // The texts are merged in pieces. A piece ends at a line that neither edit changed, or at
        // the end of all three texts.
        let end = if line == base.len() {
            LineIndices { base: base.len(), theirs: theirs.len(), mine: mine.len() }
        } else if let (Some(their_line), Some(my_line)) = (in_theirs[line], in_mine[line]) {
            LineIndices { base: line, theirs: their_line, mine: my_line }
        } else {
            continue;
        };

        let base_piece = base[begin.base..end.base].concat();
        let their_piece = theirs[begin.theirs..end.theirs].concat();
        let my_piece = mine[begin.mine..end.mine].concat();
        if my_piece == base_piece || my_piece == their_piece {
            merged.push_str(&their_piece);
        } else if their_piece == base_piece {
            merged.push_str(&my_piece);
        } else {
            conflicts.push(Conflict {
                line: begin.base + 1,
                base: base_piece,
                theirs: their_piece,
                mine: my_piece,
            });
        }

        // `end` points to a line that neither edit changed, unless the texts end there. Copy that
        // line, and begin the next range of lines to merge after it.
        if let Some(kept_line) = base.get(end.base) {
            merged.push_str(kept_line);
        }
        begin = LineIndices { base: end.base + 1, theirs: end.theirs + 1, mine: end.mine + 1 };
    }

    if conflicts.is_empty() { Ok(merged) } else { Err(conflicts) }
}

/// Returns, for each line of `base`, its index in `text`, or `None` if it was changed or deleted.
fn indices(base: &[&str], text: &[&str]) -> Vec<Option<usize>> {
    let mut indices = vec![None; base.len()];
    for (line, place) in common_lines(base, text) {
        indices[line] = Some(place);
    }
    indices
}

/// Formats `conflicts` for the user.
pub fn shown(conflicts: &[Conflict]) -> String {
    let mut text = String::new();
    for Conflict { line, base, theirs, mine } in conflicts {
        writeln!(text, "Both edits changed line {line}:").expect("writing to a String succeeds");
        for (whose, lines) in [("was", base), ("theirs", theirs), ("yours", mine)] {
            if lines.is_empty() {
                writeln!(text, "  {whose:<7}(nothing)").expect("writing to a String succeeds");
            }
            for line in lines.lines() {
                writeln!(text, "  {whose:<7}{line}").expect("writing to a String succeeds");
            }
        }
    }
    text
}
