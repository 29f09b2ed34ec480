//! Differences between two documents, in the format of `diff -u`, without their secrets.

use std::fmt::Write;

use quorate_config::settings::masks;

/// Lines of context around a change.
const AROUND: usize = 2;
/// If more pairs of lines than this have to be compared, everything is shown as removed and added.
const PAIRS_MAX: usize = 4_000_000;

/// The changes from `old` to `new`, with the names of both; empty if there are none.
pub fn difference(old: &str, new: &str, names: [&str; 2]) -> String {
    let [old, new] = [masks::masked(old), masks::masked_beside(new, old, "-changed")];
    unmasked_difference(&old, &new, names)
}

/// The same for two service files.
pub(crate) fn service_difference(old: &str, new: &str, names: [&str; 2]) -> String {
    let new = masks::masked_service_beside(new, old, "-changed");
    unmasked_difference(&masks::masked_service(old), &new, names)
}

/// The same, of the texts as they are.
pub(crate) fn unmasked_difference(old: &str, new: &str, names: [&str; 2]) -> String {
    let lines = compared(old, new);
    let changed: Vec<usize> = (0..lines.len()).filter(|at| lines[*at].0 != ' ').collect();
    if changed.is_empty() {
        return String::new();
    }
    let mut text = format!("--- {}\n+++ {}\n", names[0], names[1]);
    // The line of a node or an invitation is long, and says nothing about a change beside it.
    let is_context = |line: &&(char, &str)| !line.1.contains(": \"SHA256:");
    let before =
        |at: usize| at - lines[..at].iter().rev().take(AROUND).take_while(is_context).count();
    let after =
        |at: usize| at + 1 + lines[at + 1..].iter().take(AROUND).take_while(is_context).count();
    let mut at = 0;
    while at < changed.len() {
        let begin = before(changed[at]);
        while changed
            .get(at + 1)
            .is_some_and(|next| before(*next) < after(changed[at]).max(changed[at] + 2))
        {
            at += 1;
        }
        let end = after(changed[at]);
        show(&mut text, &lines, begin, end);
        at += 1;
    }
    text
}

/// Writes a hunk, with its position and length in both texts.
fn show(text: &mut String, lines: &[(char, &str)], begin: usize, end: usize) {
    let count =
        |part: &[(char, &str)], other: char| part.iter().filter(|(mark, _)| *mark != other).count();
    let place = |other: char| {
        let length = count(&lines[begin..end], other);
        let before = count(&lines[..begin], other);
        // An empty range is positioned at the line before it.
        (before + usize::from(length > 0), length)
    };
    let old = place('+');
    let new = place('-');
    let written = writeln!(text, "@@ -{},{} +{},{} @@", old.0, old.1, new.0, new.1);
    written.expect("writing to a String succeeds");
    for (mark, line) in &lines[begin..end] {
        text.push(*mark);
        text.push_str(line);
        text.push('\n');
    }
}

/// The lines of both texts: removed, added or unchanged.
fn compared<'a>(old: &'a str, new: &'a str) -> Vec<(char, &'a str)> {
    let [old, new] = [old, new].map(|text| text.lines().collect::<Vec<_>>());
    let mut lines = Vec::new();
    let mut at = 0;
    let mut there = 0;
    for (kept, its_place) in common_lines(&old, &new) {
        lines.extend(old[at..kept].iter().map(|line| ('-', *line)));
        lines.extend(new[there..its_place].iter().map(|line| ('+', *line)));
        lines.push((' ', old[kept]));
        (at, there) = (kept + 1, its_place + 1);
    }
    lines.extend(old[at..].iter().map(|line| ('-', *line)));
    lines.extend(new[there..].iter().map(|line| ('+', *line)));
    lines
}

/// Pairs of lines that `old` and `new` have in common, in order.
pub(crate) fn common_lines(old: &[&str], new: &[&str]) -> Vec<(usize, usize)> {
    let alike = old.iter().zip(new).take_while(|(one, other)| one == other).count();
    let [old_rest, new_rest] = [&old[alike..], &new[alike..]];
    let pairs = old_rest.iter().rev().zip(new_rest.iter().rev());
    let tail = pairs.take_while(|(one, other)| one == other).count();
    let [old_rest, new_rest] = [old_rest, new_rest].map(|rest| &rest[..rest.len() - tail]);
    let mut pairs: Vec<_> = (0..alike).map(|line| (line, line)).collect();
    if old_rest.len().saturating_mul(new_rest.len()) <= PAIRS_MAX {
        let mut at = alike;
        let mut there = alike;
        for found in diff::slice(old_rest, new_rest) {
            match found {
                diff::Result::Left(_) => at += 1,
                diff::Result::Right(_) => there += 1,
                diff::Result::Both(..) => {
                    pairs.push((at, there));
                    (at, there) = (at + 1, there + 1);
                }
            }
        }
    }
    pairs.extend((0..tail).rev().map(|back| (old.len() - 1 - back, new.len() - 1 - back)));
    pairs
}
