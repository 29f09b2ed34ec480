//! Finds characters that come with text from a web page or a word processor, and make a value mean
//! something else than it shows.
//!
//! | where | what | to write it on purpose |
//! |---|---|---|
//! | a key or a value without quotes | a no-break space at either end, or in place of YAML's space | use quotes |
//! | a text that a response must not contain | typographic quotes around it, or an invisible character at either end | use single quotes |
//!
//! The second would let a check pass for ever. Double quotes do not excuse it, because commands and
//! forms write their values in those.

use std::collections::BTreeSet;

use super::YamlText;
use super::error::{ConfigError, Location};
use super::spans::{Spans, Step};
use super::yaml::{self, YamlNode};

const NO_BREAK: char = '\u{a0}';
/// The no-break spaces, the zero-width space and the byte-order mark.
const INVISIBLE: [char; 4] = [NO_BREAK, '\u{202f}', '\u{200b}', '\u{feff}'];
const QUOTES: [char; 8] = ['“', '”', '„', '‘', '’', '‚', '«', '»'];

/// The keys of a check whose texts a response must not have.
const FORBIDDING: [&str; 3] = ["absent", "not_matches", "not"];
/// The other keys of a check whose values may be any text.
const REQUIRING: [&str; 3] = ["expect", "body", "matches"];

/// A pasted character in a scalar.
struct Pasted<'a> {
    scalar: &'a str,
    /// The position of the character in the file.
    offset: usize,
    cause: Cause,
    /// Whether the scalar is a text of a check's condition, which a stored file may have.
    is_condition: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Cause {
    NoBreakSpace,
    Invisible,
    Quotes,
}

/// Refuses the pasted characters with which no file can be read. The conditions of cluster.yaml are
/// left to [`refuse_new`], so that a stored one does not block other edits.
pub(super) fn refuse_unreadable(
    text: &YamlText,
    file: &str,
    is_cluster_file: bool,
) -> Result<(), ConfigError> {
    let is_unreadable =
        |it: &Pasted<'_>| it.cause == Cause::NoBreakSpace && !(is_cluster_file && it.is_condition);
    match find(text).into_iter().find(is_unreadable) {
        Some(pasted) => Err(pasted.cause.problem(text.text(), pasted.offset, file)),
        None => Ok(()),
    }
}

/// Refuses every pasted character in `text`, except in the scalars that `stored` has already.
pub fn refuse_new(
    text: &YamlText,
    stored: Option<&YamlText>,
    file: &str,
) -> Result<(), ConfigError> {
    let found = find(text);
    if found.is_empty() {
        return Ok(());
    }

    let mut known: Vec<_> = stored.into_iter().flat_map(find).map(|it| it.scalar).collect();
    // An edit of a check may rewrite the single quotes that have excused its text.
    let excused: BTreeSet<_> = stored.into_iter().flat_map(in_single_quotes).collect();
    for pasted in found.into_iter().filter(|it| !excused.contains(it.scalar)) {
        match known.iter().position(|it| *it == pasted.scalar) {
            Some(index) => drop(known.swap_remove(index)),
            None => return Err(pasted.cause.problem(text.text(), pasted.offset, file)),
        }
    }
    Ok(())
}

/// Returns the error for a `text` that is invalid YAML only because of its no-break spaces. The
/// parser itself notices them in a later line.
pub(super) fn explain_syntax_error(text: &str, file: &str) -> Option<ConfigError> {
    let is_separator =
        |offset: &usize| text[..*offset].chars().next_back().is_none_or(|it| " \n:-,".contains(it));
    let offset = text.match_indices(NO_BREAK).map(|(offset, _)| offset).find(is_separator)?;
    yaml::read(&text.replace(NO_BREAK, " "), file).ok()?;
    Some(Cause::NoBreakSpace.problem(text, offset, file))
}

impl Cause {
    fn problem(self, text: &str, offset: usize, file: &str) -> ConfigError {
        let (message, hint) = match self {
            Self::NoBreakSpace => (
                "YAML does not treat a no-break space as a space",
                "retype the spaces in this line; text from web pages often has such spaces",
            ),
            Self::Invisible => (
                "a forbidden text has an invisible character at one end, so it would never be found",
                "retype it; if the page really has that character, put the text in single quotes \
                 in the YAML file",
            ),
            Self::Quotes => (
                "a forbidden text is in typographic quotes, which would be searched for too",
                "remove them; if the page really has them, put the text in single quotes in the \
                 YAML file",
            ),
        };
        ConfigError::new(file, message).at(Location::of(text, offset)).hint(hint)
    }
}

fn find(text: &YamlText) -> Vec<Pasted<'_>> {
    let mut found = Vec::new();
    visit(text, &mut |path, scalar, source, start| {
        let has_key = |keys: &[&str]| {
            path.iter().any(|step| matches!(step, Step::Key(key) if keys.contains(&key.as_str())))
        };
        let is_value = !matches!(path.last(), Some(Step::Name(_)));
        let is_forbidden = is_value && has_key(&FORBIDDING) && !source.starts_with('\'');
        let is_condition = is_value && (has_key(&FORBIDDING) || has_key(&REQUIRING));

        let (cause, offset) = if let Some(offset) = no_break_space_in(source) {
            (Cause::NoBreakSpace, offset)
        } else if is_forbidden && scalar.trim_matches(INVISIBLE) != scalar {
            (Cause::Invisible, 0)
        } else if is_forbidden && is_in_typographic_quotes(scalar) {
            (Cause::Quotes, 0)
        } else {
            return;
        };
        found.push(Pasted { scalar, offset: start + offset, cause, is_condition });
    });
    found
}

fn in_single_quotes(text: &YamlText) -> Vec<&str> {
    let mut found = Vec::new();
    visit(text, &mut |_, scalar, source, _| {
        found.extend(source.starts_with('\'').then_some(scalar));
    });
    found
}

/// Returns the offset of a no-break space at which `source`, a scalar as it is written, seems to
/// begin, to end, or to be a key or the dash of a list.
fn no_break_space_in(source: &str) -> Option<usize> {
    if source.starts_with(['"', '\'']) {
        return None;
    }

    let first = source.find(NO_BREAK)?;
    let is_word = |text: &str| text.chars().all(|it| it.is_alphanumeric() || it == '_');
    let before = source[..first].trim_start_matches([' ', '-']);
    if before.is_empty() || before.strip_suffix(':').is_some_and(is_word) {
        return Some(first);
    }

    let end = source.trim_end_matches([' ', '\n', NO_BREAK]).len();
    source[end..].find(NO_BREAK).map(|offset| end + offset)
}

/// Returns whether `text` begins with a quote that closes at its end, or not at all. The latter
/// remains of a text that a comma or a shell has split.
fn is_in_typographic_quotes(text: &str) -> bool {
    // On a command line, single quotes within the shell's quotes become part of the text.
    let text = text.trim_matches('\'');
    text.strip_prefix(QUOTES).is_some_and(|rest| rest.ends_with(QUOTES) || !rest.contains(QUOTES))
}

/// Receives the path of a scalar, its parsed text, its text as it is written, and its offset.
type Visitor<'a, 'b> = &'b mut dyn FnMut(&[Step], &'a str, &'a str, usize);

/// Calls `visitor` for each key and each value that has one of the characters in question.
fn visit<'a>(text: &'a YamlText, visitor: Visitor<'a, '_>) {
    if is_suspect(text.text())
        && let Some(spans) = text.spans()
    {
        visit_node(&spans, text.tree(), &mut Vec::new(), visitor);
    }
}

fn visit_node<'a>(
    spans: &Spans<'a>,
    node: &'a YamlNode,
    path: &mut Vec<Step>,
    visitor: Visitor<'a, '_>,
) {
    match node {
        YamlNode::Text(scalar) if is_suspect(scalar) => {
            if let Some(range) = spans.value(path) {
                visitor(path, scalar, &spans.text[range.clone()], range.start);
            }
        }
        YamlNode::List(items) => {
            for (index, item) in items.iter().enumerate() {
                path.push(Step::Item(index));
                visit_node(spans, item, path, visitor);
                path.pop();
            }
        }
        YamlNode::Table(entries) => {
            for (key, value) in entries {
                path.push(Step::Name(key.clone()));
                if is_suspect(key)
                    && let Some(range) = spans.key(path)
                {
                    visitor(path, key, &spans.text[range.clone()], range.start);
                }
                path.pop();

                path.push(Step::Key(key.clone()));
                visit_node(spans, value, path, visitor);
                path.pop();
            }
        }
        YamlNode::Text(_)
        | YamlNode::Nothing
        | YamlNode::Switch(_)
        | YamlNode::Whole(_)
        | YamlNode::Number => {}
    }
}

/// Returns whether `text` has any of the characters in question.
pub fn is_suspect(text: &str) -> bool {
    !text.is_ascii() && (text.contains(INVISIBLE) || text.contains(QUOTES))
}
