//! Named entries of the lists `checks`, `contacts` and `notify`: adding, replacing and removing one,
//! and completing a file that has nothing else.

use super::{FILE, TextChange, YamlEdit, YamlEditError, YamlValue, apply_edit, ordered, path_of};
use crate::settings::kind::FileKind;
use crate::settings::masks::restored;
use crate::settings::spans::Step;
use crate::settings::yaml::{self, YamlNode};
use crate::settings::{ConfigError, cluster, destination};

/// The entries of a list with their names. A text is its own name, and may stand for a list of one.
pub fn named<'a>(tree: &'a YamlNode, list: &str) -> Vec<(&'a str, &'a YamlNode)> {
    let items = match tree.at(&path_of(&[list])) {
        Some(YamlNode::List(items)) => items.as_slice(),
        Some(one @ YamlNode::Text(_)) => std::slice::from_ref(one),
        _ => &[],
    };
    items.iter().map(|item| (name_of(item), item)).collect()
}

/// Empty if the entry has none.
pub(super) fn name_of(entry: &YamlNode) -> &str {
    let name = ["name", "id"].iter().find_map(|key| entry.at(&path_of(&[key]))).unwrap_or(entry);
    if let YamlNode::Text(name) = name { name } else { "" }
}

/// The index of the entry with the name of `wanted`, or of an equal one if it has no name. A
/// maintenance window is the same whatever its `title`.
pub(super) fn position(tree: &YamlNode, list: &str, wanted: &YamlNode) -> Option<usize> {
    let untitled = |entry: &YamlNode| {
        let mut entry = ordered(entry.clone());
        if let YamlNode::Table(keys) = &mut entry {
            keys.retain(|(key, _)| key != "title");
        }
        entry
    };
    named(tree, list).iter().position(|(name, entry)| match name_of(wanted) {
        "" => untitled(entry) == untitled(wanted),
        wanted => *name == wanted,
    })
}

/// The next change towards a list that has `entry`; none once it does. An entry of the same name is
/// changed key by key, which keeps its place and its comments.
pub(super) fn put(
    tree: &YamlNode,
    list: &str,
    entry: &YamlValue,
) -> Result<Option<TextChange>, YamlEditError> {
    let Some(index) = position(tree, list, &entry.tree()) else {
        let Some(YamlNode::Text(one)) = tree.at(&path_of(&[list])) else {
            return Ok(Some(TextChange::append(tree, list, entry.clone())));
        };
        let both = YamlValue::List(vec![YamlValue::Word(one.clone()), entry.clone()]);
        return Ok(Some(TextChange::Set(Vec::new(), list.into(), both)));
    };
    let (name, present) = named(tree, list)[index];
    if name.is_empty() || !matches!((present, entry), (YamlNode::Table(_), YamlValue::Table(_))) {
        return Ok(None);
    }
    TextChange::towards(tree, &[Step::Key(list.into()), Step::Item(index)], entry)
}

/// The change that removes the entry of that name, if there is one.
pub(super) fn remove(tree: &YamlNode, list: &str, name: &str) -> Option<TextChange> {
    let entries = named(tree, list);
    let index = entries.iter().position(|(own, _)| *own == name)?;
    Some(match entries.len() {
        1 => TextChange::Unset(Vec::new(), list.into()),
        _ => TextChange::Remove(path_of(&[list]), index),
    })
}

/// A valid cluster.yaml with the checks of `text`, and their names. `text` is a whole cluster.yaml,
/// only its keys about monitoring, or only the list of checks; the rest comes from `committed`.
pub fn complete(
    text: &str,
    file: &str,
    committed: &str,
) -> Result<(String, Vec<String>), ConfigError> {
    let tree = yaml::read(text, file)?;
    if let YamlNode::List(_) = tree {
        let marked = text.strip_prefix("---\n");
        let (list, added_lines) = marked.map_or((text, 1), |list| (list, 0));
        let indent = if list.starts_with('[') { " " } else { "" };
        return complete(&format!("checks:\n{indent}{list}"), file, committed).map_err(|error| {
            ConfigError { line: error.line.map(|line| line.saturating_sub(added_lines)), ..error }
        });
    }
    let names: Vec<String> = named(&tree, "checks").iter().map(|it| it.0.to_owned()).collect();
    let keys = if !names.is_empty()
        && let YamlNode::Table(keys) = &tree
    {
        keys
    } else {
        return Err(ConfigError::new(file, "the file has no checks")
            .hint("write a list such as `- {name: db, tcp: \"10.0.0.5:5432\"}`"));
    };
    let mut body = text.to_owned();
    if FileKind::of(keys) != FileKind::Cluster {
        for edit in missing(&tree, &yaml::read(committed, FILE)?) {
            let refusal = |error: YamlEditError| ConfigError::new(file, error.to_string());
            body = apply_edit(&body, &edit).map_err(refusal)?;
        }
    }
    destination::refuse_moved_masks(&body, committed, file)?;
    Ok((cluster::usual_spelling(&restored(&body, committed), file)?, names))
}

/// What the checks of `part` may refer to, and only `whole` has.
fn missing(part: &YamlNode, whole: &YamlNode) -> Vec<YamlEdit> {
    let mut edits = Vec::new();
    for key in ["cluster", "id", "generation", "nodes", "notify", "resolvers", "warning"] {
        let path = path_of(&[key]);
        if part.at(&path).is_none()
            && let Some(value) = whole.at(&path).and_then(YamlValue::of)
        {
            edits.push(YamlEdit::at(&[key], Some(value)));
        }
    }
    let needs = named(part, "checks").into_iter().flat_map(|(_, check)| named(check, "needs"));
    let needs: Vec<_> = needs.collect();
    let has = |entries: &[(&str, &YamlNode)], name: &str| entries.iter().any(|it| it.0 == name);
    for list in ["checks", "contacts"] {
        let own = named(part, list);
        for (name, entry) in named(whole, list) {
            if (list == "contacts" || has(&needs, name))
                && !has(&own, name)
                && let Some(YamlValue::Table(mut keys)) = YamlValue::of(entry)
            {
                keys.retain(|(key, _)| key != "needs");
                edits.push(YamlEdit::AddItem(list, YamlValue::Table(keys)));
            }
        }
    }
    edits
}
