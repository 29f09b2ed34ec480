//! Applies one change to the text, by replacing a single range of it.

use std::ops::Range;

use super::value::{Quotes, YamlValue};
use super::{TextChange, YamlEditError};
use crate::settings::spans::{Spans, Step};
use crate::settings::yaml::YamlNode;

/// Order of the keys, as in the reference. A new key is inserted after those that precede it.
const TOP_ORDER: [&str; 8] =
    ["cluster", "id", "generation", "timing", "election", "maintenance", "nodes", "invites"];
const NODE_ORDER: [&str; 8] =
    ["id", "address", "role", "priority", "key", "storage", "in_sync", "standby"];

const UNUSUAL: YamlEditError = YamlEditError::ByHand("its layout is unusual");
const COMMENTED: YamlEditError =
    YamlEditError::ByHand("a comment is inside the part that would change");

/// The text after `change`.
pub(super) fn apply(spans: &Spans<'_>, change: &TextChange) -> Result<String, YamlEditError> {
    let edit = edit(spans, change)?;
    let mut text = spans.text.to_owned();
    text.replace_range(edit.place, &edit.text);
    Ok(text)
}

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
    let (is_collection, is_nothing) = match old {
        YamlNode::List(_) | YamlNode::Table(_) => (true, false),
        YamlNode::Nothing => (false, value.is_empty()),
        YamlNode::Switch(_) | YamlNode::Whole(_) | YamlNode::Number | YamlNode::Text(_) => {
            (false, false)
        }
    };
    if !is_collection && !is_nothing {
        let quotes = Quotes::of(&spans.text[value.clone()]);
        return Ok(Edit { place: value, text: new.to_yaml_like(quotes) });
    }
    let place = spans.colon_end(path).ok_or(UNUSUAL)?..value.end;
    if may_comment(&spans.text[place.clone()]) {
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
    let Some((anchor, _)) = anchor(entries, order, key) else {
        let start = spans.value(path).ok_or(UNUSUAL)?.start + 1;
        return Ok(Edit { place: start..start, text: format!("{key}: {}", new.to_yaml()) });
    };
    let anchor = below(path, anchor);
    let end = spans.value(&anchor).ok_or(UNUSUAL)?.end;
    if is_flow {
        return Ok(Edit { place: end..end, text: format!(", {key}: {}", new.to_yaml()) });
    }
    let begin = spans.key(&anchor).ok_or(UNUSUAL)?.start;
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

/// The entry after which `key` is inserted: the one before it in the order, otherwise the last.
fn anchor<'a>(
    entries: &'a [(String, YamlNode)],
    order: &[&str],
    key: &str,
) -> Option<(&'a str, &'a YamlNode)> {
    let rank = |name: &str| order.iter().position(|known| *known == name);
    let predecessor = rank(key).and_then(|mine| {
        let earlier = entries.iter().filter(|(name, _)| rank(name).is_some_and(|it| it < mine));
        earlier.max_by_key(|(name, _)| rank(name))
    });
    let (name, tree) = predecessor.or(entries.last())?;
    Some((name, tree))
}

/// Removes a key of a mapping, with everything on its lines.
fn cut_entry(spans: &Spans<'_>, path: &[Step], key: &str) -> Result<Edit, YamlEditError> {
    let Some(YamlNode::Table(entries)) = spans.tree.at(path) else { return Err(UNUSUAL) };
    let at = entries.iter().position(|(name, _)| name == key).ok_or(UNUSUAL)?;
    let part = |index: usize| {
        let (name, _) = entries.get(index)?;
        let path = below(path, name);
        Some(spans.key(&path)?.start..spans.value(&path)?.end)
    };
    let own = part(at).ok_or(UNUSUAL)?;
    let previous = at.checked_sub(1).and_then(part);
    if spans.is_flow(path).ok_or(UNUSUAL)? {
        return Ok(cut(spans.text, previous, own, part(at + 1)));
    }
    let begin = line_start(spans.text, own.start);
    if spans.text[begin..own.start].trim_start_matches(' ').is_empty() {
        return cut_lines(spans.text, begin..own.end);
    }
    // The first key of an item follows its dash, so the next key has to move there.
    let next = part(at + 1).ok_or(UNUSUAL)?;
    let place = own.start..next.start;
    if may_comment(&spans.text[line_end(spans.text, own.end)?..next.start]) {
        return Err(COMMENTED);
    }
    Ok(Edit { place, text: String::new() })
}

/// Appends an item to a list.
fn append(spans: &Spans<'_>, path: &[Step], new: &YamlValue) -> Result<Edit, YamlEditError> {
    let Some(YamlNode::List(items)) = spans.tree.at(path) else { return Err(UNUSUAL) };
    let index = items.len().checked_sub(1).ok_or(UNUSUAL)?;
    let last = [path, &[Step::Item(index)]].concat();
    let own = spans.value(&last).ok_or(UNUSUAL)?;
    let prefix = &spans.text[line_start(spans.text, own.start)..own.start];
    let newline = newline_of(spans.text);
    if spans.is_flow(path).ok_or(UNUSUAL)? {
        let is_alone = index > 0 && prefix.trim_start_matches(' ').is_empty();
        let between = if is_alone { format!(",{newline}{prefix}") } else { ", ".to_owned() };
        let text = format!("{between}{}", new.to_yaml());
        return Ok(Edit { place: own.end..own.end, text });
    }
    if prefix.trim_matches(' ') != "-" {
        return Err(UNUSUAL);
    }
    let is_block =
        matches!(items[index], YamlNode::Table(_)) && !spans.is_flow(&last).ok_or(UNUSUAL)?;
    let body = if is_block {
        new.entries().join(&format!("{newline}{}", indent_of(spans.text, own.start)?))
    } else {
        new.to_yaml()
    };
    let at = line_end(spans.text, own.end)?;
    Ok(Edit { place: at..at, text: format!("{newline}{prefix}{body}") })
}

/// Removes an item of a list, with everything on its lines.
fn cut_item(spans: &Spans<'_>, path: &[Step], index: usize) -> Result<Edit, YamlEditError> {
    let Some(YamlNode::List(items)) = spans.tree.at(path) else { return Err(UNUSUAL) };
    let part = |index: usize| {
        items.get(index)?;
        spans.value(&[path, &[Step::Item(index)]].concat())
    };
    let own = part(index).ok_or(UNUSUAL)?;
    if spans.is_flow(path).ok_or(UNUSUAL)? {
        let previous = index.checked_sub(1).and_then(part);
        return Ok(cut(spans.text, previous, own, part(index + 1)));
    }
    let begin = line_start(spans.text, own.start);
    if spans.text[begin..own.start].trim_matches(' ') != "-" {
        return Err(UNUSUAL);
    }
    cut_lines(spans.text, begin..own.end)
}

/// Cuts one element out of a collection in brackets, with one comma but without any comment.
fn cut(
    text: &str,
    previous: Option<Range<usize>>,
    own: Range<usize>,
    next: Option<Range<usize>>,
) -> Edit {
    let place = match (previous, next) {
        (_, Some(next)) if !may_comment(&text[own.end..next.start]) => own.start..next.start,
        (Some(previous), None) if !may_comment(&text[previous.end..own.start]) => {
            previous.end..own.end
        }
        (_, Some(_)) => {
            // If the comma does not follow directly, the result is not valid YAML, and the edit is
            // refused.
            let behind = text[own.end..].trim_start_matches(' ');
            let comma = text.len() - behind.len() + 1;
            own.start..if behind.starts_with(',') { comma } else { own.end }
        }
        (_, None) => own,
    };
    Edit { place, text: String::new() }
}

/// Cuts whole lines, and the line end before them if nothing follows.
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

/// The end of the line that contains `at`, if only a comment follows there.
fn line_end(text: &str, at: usize) -> Result<usize, YamlEditError> {
    let rest = text[at..].split('\n').next().unwrap_or_default();
    let rest = rest.strip_suffix('\r').unwrap_or(rest);
    let behind = rest.trim_start_matches([' ', '\t']);
    if !behind.is_empty() && !behind.starts_with('#') {
        return Err(UNUSUAL);
    }
    Ok(at + rest.len())
}

/// Spaces as wide as the spaces and dashes before `at` on its line.
fn indent_of(text: &str, at: usize) -> Result<String, YamlEditError> {
    let prefix = &text[line_start(text, at)..at];
    if prefix.chars().all(|c| c == ' ' || c == '-') {
        return Ok(" ".repeat(prefix.len()));
    }
    Err(UNUSUAL)
}

fn newline_of(text: &str) -> &'static str {
    let first = text.find('\n').unwrap_or_default();
    if text[..first].ends_with('\r') { "\r\n" } else { "\n" }
}

/// Whether this part of a text may contain a comment.
fn may_comment(part: &str) -> bool {
    part.match_indices('#')
        .any(|(at, _)| part[..at].chars().next_back().is_none_or(char::is_whitespace))
}
