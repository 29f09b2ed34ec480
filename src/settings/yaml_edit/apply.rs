//! Converts one `TextChange` to the replacement of a single byte range in YAML text.
//!
//! Lists and mappings may be written in flow style (in brackets) or in block style (one element per
//! line). New text follows the style and indentation of its neighbours.

use std::ops::Range;

use super::value::{Quotes, YamlValue};
use super::{TextChange, UNUSUAL, YamlEditError};
use crate::spans::{Spans, Step};
use crate::yaml::YamlNode;

/// The order of the top-level keys in the reference manual. A new key is inserted after the keys
/// that precede it here.
const TOP_ORDER: [&str; 8] =
    ["cluster", "id", "generation", "timing", "election", "maintenance", "nodes", "invites"];
/// The order of the keys in the entry of a node.
const NODE_ORDER: [&str; 8] =
    ["id", "address", "role", "priority", "key", "storage", "in_sync", "standby"];

const COMMENTED: YamlEditError =
    YamlEditError::ByHand("a comment is inside the part that would change");

/// Computes the replacement that makes `change` in the text, without applying it.
pub(super) fn edit(spans: &Spans<'_>, change: &TextChange) -> Result<Edit, YamlEditError> {
    match change {
        TextChange::Set(path, key, new) => {
            let place = below(path, key);
            match spans.tree.at(&place) {
                Some(old) => replace(spans, &place, old, new),
                None => insert(spans, path, key, new),
            }
        }
        TextChange::Unset(path, key) => cut_entry(spans, path, key),
        TextChange::Append(path, new) => append(spans, path, new),
        TextChange::Remove(path, index) => cut_item(spans, path, *index),
    }
}

/// The replacement of a range of the text.
pub(super) struct Edit {
    pub(super) place: Range<usize>,
    pub(super) text: String,
}

/// Returns the path of `key` in the mapping at `path`.
fn below(path: &[Step], key: &str) -> Vec<Step> {
    [path, &[Step::Key(key.into())]].concat()
}

/// Replaces the value of a key.
fn replace(
    spans: &Spans<'_>,
    path: &[Step],
    old: &YamlNode,
    new: &YamlValue,
) -> Result<Edit, YamlEditError> {
    let value = spans.value(path).ok_or(UNUSUAL)?;

    let is_collection = matches!(old, YamlNode::List(_) | YamlNode::Table(_));
    // An omitted value, as in `key:`, has no text that could be replaced.
    let is_omitted = *old == YamlNode::Nothing && value.is_empty();
    if !is_collection && !is_omitted {
        let quotes = Quotes::of(&spans.text[value.clone()]);
        return Ok(Edit { place: value, text: new.to_yaml_like(quotes) });
    }

    // The old value is either missing (`key:`), or is a list or mapping, which may start on the
    // next line. In both cases, replace everything from the colon to the end of the value.
    let place = spans.colon_end(path).ok_or(UNUSUAL)?..value.end;
    if may_contain_comment(spans, place.clone()) {
        return Err(COMMENTED);
    }
    Ok(Edit { place, text: format!(" {}", new.to_yaml()) })
}

/// Adds a key to a mapping.
fn insert(
    spans: &Spans<'_>,
    path: &[Step],
    key: &str,
    new: &YamlValue,
) -> Result<Edit, YamlEditError> {
    let Some(YamlNode::Table(entries)) = spans.tree.at(path) else { return Err(UNUSUAL) };
    let is_flow = spans.is_flow(path).ok_or(UNUSUAL)?;
    let order: &[&str] = if path.is_empty() { &TOP_ORDER } else { &NODE_ORDER };
    let Some(previous_key) = preceding_key(entries, order, key) else {
        // The mapping is empty, so insert the key just after the opening brace.
        let start = spans.value(path).ok_or(UNUSUAL)?.start + 1;
        return Ok(Edit { place: start..start, text: format!("{key}: {}", new.to_yaml()) });
    };

    let previous = below(path, previous_key);
    let end = spans.value(&previous).ok_or(UNUSUAL)?.end;
    if is_flow {
        return Ok(Edit { place: end..end, text: format!(", {key}: {}", new.to_yaml()) });
    }

    // In block style, add a line with the same indentation as the previous key.
    let begin = spans.key(&previous).ok_or(UNUSUAL)?.start;
    let indent = indent_of(spans.text, begin)?;
    let newline = newline_of(spans.text);
    let text = match new {
        YamlValue::List(items) => {
            items.iter().map(|item| format!("{newline}{indent}  - {}", item.to_yaml())).collect()
        }
        YamlValue::Word(_)
        | YamlValue::Text(_)
        | YamlValue::Whole(_)
        | YamlValue::Switch(_)
        | YamlValue::Table(_) => {
            format!(" {}", new.to_yaml())
        }
    };

    let at = line_end(spans.text, end)?;
    Ok(Edit { place: at..at, text: format!("{newline}{indent}{key}:{text}") })
}

/// Returns the existing key after which the new `key` should be inserted. `order` lists keys in
/// their preferred order, and the result is the nearest existing key that comes before `key` in it.
/// If there is none, the result is the mapping's last key. Returns `None` if the mapping is empty.
fn preceding_key<'a>(
    entries: &'a [(String, YamlNode)],
    order: &[&str],
    key: &str,
) -> Option<&'a str> {
    let rank = |name: &str| order.iter().position(|known| *known == name);
    let predecessor = rank(key).and_then(|key_rank| {
        let earlier =
            entries.iter().filter(|(name, _)| rank(name).is_some_and(|other| other < key_rank));
        earlier.max_by_key(|(name, _)| rank(name))
    });
    let (name, _) = predecessor.or(entries.last())?;
    Some(name.as_str())
}

/// Removes a key and its value from a mapping. In block style, their whole lines are removed.
fn cut_entry(spans: &Spans<'_>, path: &[Step], key: &str) -> Result<Edit, YamlEditError> {
    let Some(YamlNode::Table(entries)) = spans.tree.at(path) else { return Err(UNUSUAL) };
    let at = entries.iter().position(|(name, _)| name == key).ok_or(UNUSUAL)?;
    let entry_range = |index: usize| {
        let (name, _) = entries.get(index)?;
        let path = below(path, name);
        Some(spans.key(&path)?.start..spans.value(&path)?.end)
    };
    let removed = entry_range(at).ok_or(UNUSUAL)?;
    let previous = at.checked_sub(1).and_then(entry_range);

    if spans.is_flow(path).ok_or(UNUSUAL)? {
        return Ok(cut_in_brackets(spans, previous, removed, entry_range(at + 1)));
    }

    let begin = line_start(spans.text, removed.start);
    let starts_line = spans.text[begin..removed.start].trim_start_matches(' ').is_empty();
    if starts_line {
        return cut_lines(spans.text, begin..removed.end);
    }

    // The key is the first of a list item, as in `- key: value`, so removing its line would remove
    // the dash too. Instead, delete everything up to the next key, which thereby moves up behind
    // the dash.
    let next = entry_range(at + 1).ok_or(UNUSUAL)?;
    let place = removed.start..next.start;
    if may_contain_comment(spans, line_end(spans.text, removed.end)?..next.start) {
        return Err(COMMENTED);
    }
    Ok(Edit { place, text: String::new() })
}

/// Appends an item to a list.
fn append(spans: &Spans<'_>, path: &[Step], new: &YamlValue) -> Result<Edit, YamlEditError> {
    let Some(YamlNode::List(items)) = spans.tree.at(path) else { return Err(UNUSUAL) };
    let index = items.len().checked_sub(1).ok_or(UNUSUAL)?;
    let last = [path, &[Step::Item(index)]].concat();
    let last_range = spans.value(&last).ok_or(UNUSUAL)?;
    // `prefix` is the text that precedes the last item on its line, such as the indentation and the
    // dash. A new line for the new item gets the same prefix.
    let prefix = &spans.text[line_start(spans.text, last_range.start)..last_range.start];
    let newline = newline_of(spans.text);

    if spans.is_flow(path).ok_or(UNUSUAL)? {
        // If the list has several items and the last one is on a line of its own, put the new item
        // on a new line too.
        let has_own_line = index > 0 && prefix.trim_start_matches(' ').is_empty();
        let between = if has_own_line { format!(",{newline}{prefix}") } else { ", ".to_owned() };
        let text = format!("{between}{}", new.to_yaml());
        return Ok(Edit { place: last_range.end..last_range.end, text });
    }

    // In block style, the last item must be on the same line as its dash.
    if prefix.trim_matches(' ') != "-" {
        return Err(UNUSUAL);
    }

    // If the last item is a mapping with one key per line, format the new item the same way.
    let is_block =
        matches!(items[index], YamlNode::Table(_)) && !spans.is_flow(&last).ok_or(UNUSUAL)?;
    let body = if is_block {
        new.entries().join(&format!("{newline}{}", indent_of(spans.text, last_range.start)?))
    } else {
        new.to_yaml()
    };
    let at = line_end(spans.text, last_range.end)?;
    Ok(Edit { place: at..at, text: format!("{newline}{prefix}{body}") })
}

/// Removes an item from a list. In block style, its whole lines are removed.
fn cut_item(spans: &Spans<'_>, path: &[Step], index: usize) -> Result<Edit, YamlEditError> {
    let Some(YamlNode::List(items)) = spans.tree.at(path) else { return Err(UNUSUAL) };
    let item_range = |index: usize| {
        items.get(index)?;
        spans.value(&[path, &[Step::Item(index)]].concat())
    };
    let removed = item_range(index).ok_or(UNUSUAL)?;

    if spans.is_flow(path).ok_or(UNUSUAL)? {
        let previous = index.checked_sub(1).and_then(item_range);
        return Ok(cut_in_brackets(spans, previous, removed, item_range(index + 1)));
    }

    let begin = line_start(spans.text, removed.start);
    if spans.text[begin..removed.start].trim_matches(' ') != "-" {
        return Err(UNUSUAL);
    }
    cut_lines(spans.text, begin..removed.end)
}

/// Removes the element at `removed` from a collection in brackets, together with one adjacent
/// comma. Comments are preserved. `previous` and `next` are the ranges of the element's neighbours.
fn cut_in_brackets(
    spans: &Spans<'_>,
    previous: Option<Range<usize>>,
    removed: Range<usize>,
    next: Option<Range<usize>>,
) -> Edit {
    let text = spans.text;
    let place = match (previous, next) {
        // Remove the element and the comma after it.
        (_, Some(next)) if !may_contain_comment(spans, removed.end..next.start) => {
            removed.start..next.start
        }
        // Remove the last element and the comma before it.
        (Some(previous), None) if !may_contain_comment(spans, previous.end..removed.start) => {
            previous.end..removed.end
        }
        (_, Some(_)) => {
            // There may be a comment between this element and the next, and it must be kept. So
            // remove the comma only if it directly follows the element. A comma after the comment
            // stays and makes the YAML invalid, in which case the caller rejects the edit.
            let behind = text[removed.end..].trim_start_matches(' ');
            let comma_end = text.len() - behind.len() + 1;
            let end = if behind.starts_with(',') { comma_end } else { removed.end };
            removed.start..end
        }
        // The element is either the only one, or the last one with a possible comment before it.
        // Remove just the element: in the first case there is no comma, and in the second, removing
        // the comma could take the comment with it.
        (_, None) => removed,
    };
    Edit { place, text: String::new() }
}

/// Removes the whole lines that `part` covers. If the file has no final newline and its last lines
/// are removed, the preceding newline is removed too, so that the file still has none.
fn cut_lines(text: &str, part: Range<usize>) -> Result<Edit, YamlEditError> {
    let end = line_end(text, part.end)?;
    let rest = &text[end..];
    let place = match rest.find('\n') {
        Some(newline) => part.start..end + newline + 1,
        None => text[..part.start].trim_end_matches(['\r', '\n']).len()..end,
    };
    Ok(Edit { place, text: String::new() })
}

fn line_start(text: &str, at: usize) -> usize {
    text[..at].rfind('\n').map_or(0, |newline| newline + 1)
}

/// Returns the end of the line that contains `at`. Fails if anything other than a comment follows
/// `at` on that line.
fn line_end(text: &str, at: usize) -> Result<usize, YamlEditError> {
    let rest = text[at..].split('\n').next().unwrap_or_default();
    let rest = rest.trim_suffix('\r');
    let behind = rest.trim_start_matches([' ', '\t']);
    if !behind.is_empty() && !behind.starts_with('#') {
        return Err(UNUSUAL);
    }
    Ok(at + rest.len())
}

/// Returns the indentation that aligns a new line with `at`. Fails unless only spaces and dashes
/// precede `at` on its line.
fn indent_of(text: &str, at: usize) -> Result<String, YamlEditError> {
    let prefix = &text[line_start(text, at)..at];
    if prefix.chars().all(|c| c == ' ' || c == '-') {
        return Ok(" ".repeat(prefix.len()));
    }
    Err(UNUSUAL)
}

/// Returns the line ending that `text` uses, judging by its first line.
fn newline_of(text: &str) -> &'static str {
    let first = text.find('\n').unwrap_or_default();
    if text[..first].ends_with('\r') { "\r\n" } else { "\n" }
}

/// Returns whether the text at `place` may contain a comment, that is, a `#` outside of quotes at its
/// start or after white space.
fn may_contain_comment(spans: &Spans<'_>, place: Range<usize>) -> bool {
    let part = &spans.text[place.clone()];
    part.match_indices('#').any(|(at, _)| {
        part[..at].chars().next_back().is_none_or(char::is_whitespace)
            && !spans.is_quoted(place.start + at)
    })
}
