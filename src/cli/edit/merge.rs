//! Three-way merge of texts, line by line. Overlapping changes are reported as conflicts.
//!
//! ```text
//!   base    a b c d e          theirs  a B c d e        mine  a b c D e
//!   pieces  [a] (b) [c] (d) [e]     one side changed the pieces in (); if both do: a conflict
//! ```

use std::fmt::Write;

use crate::terminal::diff::common_lines;

/// A place that both sides changed in different ways.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Conflict {
    /// Its first line in the base, counted from 1.
    pub line: usize,
    /// The text in the base.
    pub base: String,
    /// The text of the others.
    pub theirs: String,
    /// The text of this user.
    pub mine: String,
}

/// Merges `mine` into `theirs`, both based on `base`.
pub fn merge(base: &str, theirs: &str, mine: &str) -> Result<String, Vec<Conflict>> {
    let [base, theirs, mine] =
        [base, theirs, mine].map(|text| text.split_inclusive('\n').collect::<Vec<_>>());
    let [in_theirs, in_mine] = [&theirs, &mine].map(|text| indices(&base, text));
    let mut merged = String::new();
    let mut conflicts = Vec::new();
    let mut begin = (0, 0, 0);
    for line in 0..=base.len() {
        // A piece ends at a line that both sides kept, and at the end of all three texts.
        let end = match (in_theirs.get(line), in_mine.get(line)) {
            (Some(Some(there)), Some(Some(here))) => (line, *there, *here),
            (None, _) | (_, None) => (base.len(), theirs.len(), mine.len()),
            (Some(_), Some(_)) => continue,
        };
        let was = base[begin.0..end.0].concat();
        let [their, my] = [theirs[begin.1..end.1].concat(), mine[begin.2..end.2].concat()];
        match () {
            () if my == was || my == their => merged.push_str(&their),
            () if their == was => merged.push_str(&my),
            () => {
                let line = begin.0 + 1;
                conflicts.push(Conflict { line, base: was, theirs: their, mine: my });
            }
        }
        if let Some(stays) = base.get(end.0) {
            merged.push_str(stays);
        }
        begin = (end.0 + 1, end.1 + 1, end.2 + 1);
    }
    if conflicts.is_empty() { Ok(merged) } else { Err(conflicts) }
}

/// For each line of `base`, its index in `text` if it was kept.
fn indices(base: &[&str], text: &[&str]) -> Vec<Option<usize>> {
    let mut indices = vec![None; base.len()];
    for (line, place) in common_lines(base, text) {
        indices[line] = Some(place);
    }
    indices
}

/// The conflicts, formatted for the user.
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
