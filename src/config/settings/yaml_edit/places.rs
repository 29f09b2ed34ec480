//! Places in cluster.yaml, for somebody who edits it without seeing its lines.

use super::FILE;
use super::entries::named;
use crate::settings::ConfigError;
use crate::settings::spans::{Spans, Step};
use crate::settings::yaml::{self, YamlNode};

/// The keys by which people recognize an entry, the best first.
const LABELS: [&str; 7] = ["name", "id", "title", "monthly", "weekly", "daily", "from"];

/// The part of `path` that leads to an entry of a top-level list, or else to a top-level key.
pub(super) fn entry_of(path: &[Step]) -> &[Step] {
    let is_in_list = matches!(path.get(1), Some(Step::Item(_)));
    &path[..path.len().min(1 + usize::from(is_in_list))]
}

/// The result of [`entry_of`] in words, such as "the check `shop`".
pub(super) fn describe(tree: &YamlNode, entry: &[Step]) -> String {
    let Some(Step::Key(list)) = entry.first() else { return FILE.to_owned() };
    let label = |key: &&str| Some(named(tree.at(entry)?, key).first()?.0);
    let label = if entry.len() > 1 { LABELS.iter().find_map(label) } else { None };
    let Some(label) = label else {
        return format!("`{list}`");
    };
    let noun = if list == "silences" { "maintenance window" } else { list.trim_end_matches('s') };
    format!("the {noun} `{label}`")
}

/// Names the entry of `text` in which `problem` is, if the edit has left it as it was `before`.
pub(super) fn name_if_unchanged(
    before: &YamlNode,
    text: &str,
    problem: ConfigError,
) -> ConfigError {
    let Some((tree, path)) = locate(text, &problem) else { return problem };
    let entry = entry_of(&path);
    let is_unchanged = match entry {
        [Step::Key(list), _] => named(before, list).iter().any(|it| Some(it.1) == tree.at(entry)),
        [_] => before.at(entry) == tree.at(entry),
        _ => false,
    };
    if !is_unchanged {
        return problem;
    }
    ConfigError {
        message: format!("in {}: {}", describe(&tree, entry), problem.message),
        ..problem
    }
}

/// The tree of `text`, and the path of the value at which `problem` is located. A mapping without
/// brackets begins where its first key does; that location is taken for the mapping.
pub(super) fn locate(text: &str, problem: &ConfigError) -> Option<(YamlNode, Vec<Step>)> {
    let lines = text.split_inclusive('\n').take(problem.line? - 1).map(str::len).sum::<usize>();
    let offset = lines + text[lines..].char_indices().nth(problem.column? - 1)?.0;
    let tree = yaml::read(text, FILE).ok()?;
    let spans = Spans::scan(text, &tree)?;
    let mut path = Vec::new();
    while spans.value(&path)?.start < offset {
        let children: Vec<Step> = match tree.at(&path)? {
            YamlNode::Table(entries) => entries.iter().map(|it| Step::Key(it.0.clone())).collect(),
            YamlNode::List(items) => (0..items.len()).map(Step::Item).collect(),
            YamlNode::Nothing
            | YamlNode::Switch(_)
            | YamlNode::Whole(_)
            | YamlNode::Number
            | YamlNode::Text(_) => break,
        };
        let reaches = |step: &Step| {
            let value = spans.value(&[&path[..], std::slice::from_ref(step)].concat());
            value.is_some_and(|range| range.end >= offset)
        };
        let step = children.into_iter().find(reaches)?;
        path.push(step);
    }
    Some((tree, path))
}
