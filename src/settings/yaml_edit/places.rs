//! Describes locations in cluster.yaml by entry rather than by line number, for users who edit the
//! file through commands or forms and do not see its text.

use super::FILE;
use super::entries::named;
use crate::spans::Step;
use crate::yaml::YamlNode;
use crate::{ConfigError, YamlText};

/// The keys whose value can identify an entry in a message, in order of preference.
const LABELS: [&str; 7] = ["name", "id", "title", "monthly", "weekly", "daily", "from"];

/// Shortens `path` to the top-level entry that contains it. For example, `checks[2].expect` becomes
/// `checks[2]`, and `timing.drift` becomes `timing`.
pub(super) fn entry_of(path: &[Step]) -> &[Step] {
    let is_in_list = matches!(path.get(1), Some(Step::Item(_)));
    let length = if is_in_list { 2 } else { path.len().min(1) };
    &path[..length]
}

/// Describes `entry`, a path returned by [`entry_of`], in words such as "the check `shop`".
pub(super) fn describe(tree: &YamlNode, entry: &[Step]) -> String {
    let Some(Step::Key(list)) = entry.first() else { return FILE.to_owned() };
    let is_list_entry = entry.len() > 1;
    let label = if is_list_entry { tree.at(entry).and_then(label_of) } else { None };
    let Some(label) = label else {
        return format!("`{list}`");
    };

    format!("the {} `{label}`", noun_of(list))
}

/// Returns the word for one entry of the top-level `list`.
pub(crate) fn noun_of(list: &str) -> &str {
    match list {
        "silences" => "maintenance window",
        "stopped_services" => "service",
        "invites" => "invitation",
        _ => list.trim_end_matches('s'),
    }
}

/// Returns the value of the first key of `LABELS` that `entry` has.
pub(crate) fn label_of(entry: &YamlNode) -> Option<&str> {
    LABELS.iter().find_map(|key| named(entry, key).first().map(|(text, _)| *text))
}

/// If `problem` lies in an entry that the edit did not touch, adds that entry's name to the error
/// message. The user would otherwise look for the error in the entry that they edited.
///
/// `before` is the tree before the edit, and `text` is the edited file.
pub(crate) fn name_if_unchanged(
    before: &YamlNode,
    text: &YamlText,
    problem: ConfigError,
) -> ConfigError {
    let Some(path) = locate(text, &problem) else { return problem };
    let tree = text.tree();
    let entry = entry_of(&path);
    let is_unchanged = match entry {
        // Check whether the entry was in the list before the edit. The edit may have moved it to
        // another index, so compare it with every old entry.
        [Step::Key(list), _] => {
            named(before, list).iter().any(|(_, old)| Some(*old) == tree.at(entry))
        }
        [_] => before.at(entry) == tree.at(entry),
        _ => false,
    };
    if !is_unchanged {
        return problem;
    }

    ConfigError { message: format!("in {}: {}", describe(tree, entry), problem.message), ..problem }
}

/// Returns the path of the value in `text` at which `problem` is located.
///
/// A mapping without braces starts at the same position as its first key. If `problem` points
/// there, the result is the path of the mapping, not that of the key.
pub(super) fn locate(text: &YamlText, problem: &ConfigError) -> Option<Vec<Step>> {
    let tree = text.tree();
    let spans = text.spans()?;
    let text = spans.text;

    // Convert the line and column, which count from 1, to a byte offset.
    let line_start =
        text.split_inclusive('\n').take(problem.line? - 1).map(str::len).sum::<usize>();
    let (offset_in_line, _) = text[line_start..].char_indices().nth(problem.column? - 1)?;
    let offset = line_start + offset_in_line;

    // Descend to the innermost value that contains `offset`. In each list or mapping, that is the
    // first child that does not end before `offset`. Stop at a scalar, or when `offset` is at or
    // before the start of the current value.
    let mut path = Vec::new();
    while spans.value(&path)?.start < offset {
        let children: Vec<Step> = match tree.at(&path)? {
            YamlNode::Table(entries) => {
                entries.iter().map(|(key, _)| Step::Key(key.clone())).collect()
            }
            YamlNode::List(items) => (0..items.len()).map(Step::Item).collect(),
            YamlNode::Nothing
            | YamlNode::Switch(_)
            | YamlNode::Whole(_)
            | YamlNode::Number
            | YamlNode::Text(_) => break,
        };
        let ends_at_or_after_offset = |step: &Step| {
            let value = spans.value(&[&path[..], std::slice::from_ref(step)].concat());
            value.is_some_and(|range| range.end >= offset)
        };
        let step = children.into_iter().find(ends_at_or_after_offset)?;
        path.push(step);
    }
    Some(path)
}
