//! Shows the differences between two configuration files in the format of `diff -u`, with secrets
//! masked.

use std::fmt::Write;

use quorate_settings::{YamlText, masks};

/// The number of context lines before and after a change.
const CONTEXT_LINES: usize = 2;
/// The limit on the size of a comparison, measured as the number of old lines times the number of
/// new lines. Above it, the whole region between the first and the last change is shown as removed
/// and added.
const PAIRS_MAX: usize = 4_000_000;
/// The suffix that marks a changed secret in a diff. Secrets are shown as placeholders (masks) that
/// do not depend on their value, so the old and the new line would otherwise look the same.
const CHANGED_SECRET_SUFFIX: &str = "-changed";

/// One line of a diff.
struct DiffLine<'a> {
    /// `-` for a removed line, `+` for an added line, and a space for an unchanged line.
    mark: char,
    text: &'a str,
}

impl DiffLine<'_> {
    /// Returns whether the line may be shown as context. Lines with a key fingerprint (nodes and
    /// invitations) are not shown, because they are long and do not explain a neighbouring change.
    fn is_useful_context(&self) -> bool {
        !self.text.contains(": \"SHA256:")
    }
}

/// Returns the diff between two versions of cluster.yaml, with secrets masked. `names` are the
/// labels of `old` and `new` in the header. The result is empty if nothing has changed.
pub fn difference(old: &YamlText, new: &YamlText, names: [&str; 2]) -> String {
    let masked_old = old.masked_text();
    let masked_new = new.masked_beside(old, CHANGED_SECRET_SUFFIX);
    unmasked_difference(&masked_old, &masked_new, names)
}

/// Like `difference`, but for two versions of a service file.
pub(crate) fn service_difference(old: &str, new: &str, names: [&str; 2]) -> String {
    let new = masks::masked_service_beside(new, old, CHANGED_SECRET_SUFFIX);
    unmasked_difference(&masks::masked_service(old), &new, names)
}

/// Like `difference`, but compares the texts as they are, without masking secrets.
pub(crate) fn unmasked_difference(old: &str, new: &str, names: [&str; 2]) -> String {
    let lines = marked_lines(old, new);
    let changed: Vec<usize> = (0..lines.len()).filter(|at| lines[*at].mark != ' ').collect();
    if changed.is_empty() {
        return String::new();
    }

    let [old_name, new_name] = names;
    let mut text = format!("--- {old_name}\n+++ {new_name}\n");
    for group in changed.chunk_by(|previous, next| share_a_hunk(&lines, *previous, *next)) {
        let begin = context_start(&lines, group[0]);
        let end = context_end(&lines, group[group.len() - 1]);
        write_hunk(&mut text, &lines, begin, end);
    }

    text
}

/// Returns whether the consecutive changes at the indices `previous` and `next` belong in one hunk.
fn share_a_hunk(lines: &[DiffLine<'_>], previous: usize, next: usize) -> bool {
    let next_start = context_start(lines, next);
    let contexts_overlap = next_start < context_end(lines, previous);
    let follows_directly = next_start <= previous + 1;
    contexts_overlap || follows_directly
}

/// Returns the index at which the context before the changed line `at` begins.
fn context_start(lines: &[DiffLine<'_>], at: usize) -> usize {
    let before = lines[..at].iter().rev().take(CONTEXT_LINES);
    at - before.take_while(|line| line.is_useful_context()).count()
}

/// Returns the index just past the context that follows the changed line `at`.
fn context_end(lines: &[DiffLine<'_>], at: usize) -> usize {
    let after = lines[at + 1..].iter().take(CONTEXT_LINES);
    at + 1 + after.take_while(|line| line.is_useful_context()).count()
}

/// Appends `lines[begin..end]` to `text` as one hunk. The hunk header gives its position and length
/// in both texts.
fn write_hunk(text: &mut String, lines: &[DiffLine<'_>], begin: usize, end: usize) {
    let before = &lines[..begin];
    let hunk = &lines[begin..end];

    // The old text consists of all lines except those marked `+`, and the new text of all lines
    // except those marked `-`.
    let (old_start, old_length) = range_without('+', before, hunk);
    let (new_start, new_length) = range_without('-', before, hunk);
    let written = writeln!(text, "@@ -{old_start},{old_length} +{new_start},{new_length} @@");
    written.expect("writing to a String succeeds");

    for line in hunk {
        text.push(line.mark);
        text.push_str(line.text);
        text.push('\n');
    }
}

/// Returns the first line number and the number of lines of `hunk`, in either the old or the new
/// text. `before` holds the diff lines that precede the hunk.
///
/// Lines with the mark `skipped` are not counted. So pass `+` to get the range in the old text, and
/// `-` for the new text.
fn range_without(skipped: char, before: &[DiffLine<'_>], hunk: &[DiffLine<'_>]) -> (usize, usize) {
    let preceding = before.iter().filter(|line| line.mark != skipped).count();
    let length = hunk.iter().filter(|line| line.mark != skipped).count();

    // Line numbers start at 1. For an empty range, a unified diff gives the number of the line
    // before it.
    let start = if length == 0 { preceding } else { preceding + 1 };
    (start, length)
}

/// Returns the lines of both texts in diff order, each marked as removed, added or unchanged.
fn marked_lines<'a>(old: &'a str, new: &'a str) -> Vec<DiffLine<'a>> {
    let old: Vec<_> = old.lines().collect();
    let new: Vec<_> = new.lines().collect();

    // Every line between two common lines has been removed from `old` or added to `new`.
    let mut lines = Vec::new();
    let mut old_at = 0;
    let mut new_at = 0;
    for (old_common, new_common) in common_lines(&old, &new) {
        lines.extend(old[old_at..old_common].iter().map(|&text| DiffLine { mark: '-', text }));
        lines.extend(new[new_at..new_common].iter().map(|&text| DiffLine { mark: '+', text }));
        lines.push(DiffLine { mark: ' ', text: old[old_common] });
        old_at = old_common + 1;
        new_at = new_common + 1;
    }

    lines.extend(old[old_at..].iter().map(|&text| DiffLine { mark: '-', text }));
    lines.extend(new[new_at..].iter().map(|&text| DiffLine { mark: '+', text }));
    lines
}

/// Returns the lines that `old` and `new` have in common, in order. Each line is given as its index
/// in `old` and its index in `new`.
pub(crate) fn common_lines(old: &[&str], new: &[&str]) -> Vec<(usize, usize)> {
    // Skip the common prefix and suffix, so that only the middle needs the expensive comparison.
    let head = old.iter().zip(new).take_while(|(one, other)| one == other).count();
    let from_end = old[head..].iter().rev().zip(new[head..].iter().rev());
    let tail = from_end.take_while(|(one, other)| one == other).count();
    let old_middle = &old[head..old.len() - tail];
    let new_middle = &new[head..new.len() - tail];

    // Collect the index pairs of the common lines in order: first the common prefix, then the
    // matches in the middle part, then the common suffix.
    let mut pairs: Vec<_> = (0..head).map(|line| (line, line)).collect();
    if old_middle.len().saturating_mul(new_middle.len()) <= PAIRS_MAX {
        let mut old_at = head;
        let mut new_at = head;
        for found in diff::slice(old_middle, new_middle) {
            match found {
                diff::Result::Left(_) => old_at += 1,
                diff::Result::Right(_) => new_at += 1,
                diff::Result::Both(..) => {
                    pairs.push((old_at, new_at));
                    old_at += 1;
                    new_at += 1;
                }
            }
        }
    }

    pairs.extend((0..tail).rev().map(|back| (old.len() - 1 - back, new.len() - 1 - back)));
    pairs
}
