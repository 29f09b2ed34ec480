//! Adds, replaces and removes named entries in the lists `checks`, `contacts` and `notify`. Also
//! builds a complete cluster.yaml from a partial file that has only checks and other monitoring
//! keys.

use super::{TextChange, YamlEdit, YamlEditError, YamlValue, apply_edit, path_of};
use crate::cluster::ClusterDocument;
use crate::kind::FileKind;
use crate::masks::restored;
use crate::spans::Step;
use crate::yaml::YamlNode;
use crate::{ConfigError, YamlText, cluster, destination};

/// Returns the entries of `list`, each with its name. A string entry is its own name, and a single
/// string counts as a list with one entry.
pub fn named<'a>(tree: &'a YamlNode, list: &str) -> Vec<(&'a str, &'a YamlNode)> {
    let items = match tree.get(list) {
        Some(YamlNode::List(items)) => items.as_slice(),
        Some(one @ YamlNode::Text(_)) => std::slice::from_ref(one),
        _ => &[],
    };
    items.iter().map(|item| (name_of(item), item)).collect()
}

/// Returns the `name` or `id` of an entry, or the entry itself if it is a string. The result is
/// empty if the entry has no name.
pub fn name_of(entry: &YamlNode) -> &str {
    let name = ["name", "id"].iter().find_map(|key| entry.get(key)).unwrap_or(entry);
    if let YamlNode::Text(name) = name { name } else { "" }
}

/// Returns the index in `list` of the entry that has the same name as `wanted`.
///
/// If `wanted` has no name, entries are compared by content instead. The `title` of a maintenance
/// window is ignored, because it is only a description.
pub fn position(tree: &YamlNode, list: &str, wanted: &YamlNode) -> Option<usize> {
    let without_title = |entry: &YamlNode| {
        let mut entry = entry.clone();
        if let YamlNode::Table(keys) = &mut entry {
            keys.retain(|(key, _)| key != "title");
        }
        entry
    };

    named(tree, list).iter().position(|(name, entry)| match name_of(wanted) {
        "" => without_title(entry).is_equivalent(&without_title(wanted)),
        wanted => *name == wanted,
    })
}

/// Returns the next change needed to put `entry` into `list`, or `None` if it is already there. An
/// existing entry with the same name is changed key by key, which preserves its position and its
/// comments.
pub(super) fn put(
    tree: &YamlNode,
    list: &str,
    entry: &YamlValue,
) -> Result<Option<TextChange>, YamlEditError> {
    let Some(index) = position(tree, list, &entry.tree()) else {
        // The entry is new, so append it. A list with one item may be written as a plain string. In
        // that case, replace the string by a real list with both items.
        let Some(YamlNode::Text(one)) = tree.at(&path_of(&[list])) else {
            return Ok(Some(TextChange::append(tree, list, entry.clone())));
        };
        let both = YamlValue::List(vec![YamlValue::Word(one.clone()), entry.clone()]);
        return Ok(Some(TextChange::Set(Vec::new(), list.into(), both)));
    };

    let (name, present) = named(tree, list)[index];
    // Leave the existing entry unchanged in two cases:
    //
    // - It has no name. Unnamed entries are found by comparing their content, so it already equals
    //   `entry`.
    // - It is a plain string, which has no keys to change.
    let are_mappings = matches!((present, entry), (YamlNode::Table(_), YamlValue::Table(_)));
    if name.is_empty() || !are_mappings {
        return Ok(None);
    }
    TextChange::towards(tree, &[Step::Key(list.into()), Step::Item(index)], entry)
}

/// Returns the change that removes the entry `name` from `list`, if there is such an entry.
pub(super) fn remove(tree: &YamlNode, list: &str, name: &str) -> Option<TextChange> {
    let entries = named(tree, list);
    let index = entries.iter().position(|(other, _)| *other == name)?;
    Some(match entries.len() {
        // Removing the only entry removes the list.
        1 => TextChange::Unset(Vec::new(), list.into()),
        _ => TextChange::Remove(path_of(&[list]), index),
    })
}

/// Builds a valid cluster.yaml that contains the checks of `text`, and returns it with the names of
/// those checks.
///
/// `text` may be a whole cluster.yaml, only its monitoring keys, or only the list of checks.
/// Whatever is missing is taken from `committed`, the cluster's current configuration.
pub fn complete(
    text: &str,
    file: &str,
    committed: &YamlText,
) -> Result<(ClusterDocument, Vec<String>), ConfigError> {
    let given = cluster::user_text(text, file)?;
    crate::pasted::refuse_new(&given, Some(committed), file)?;
    let tree = given.tree();

    // If the text is only a list of checks, prepend the line `checks:` and parse it again. Adjust
    // the line number of any error for that added line.
    if let YamlNode::List(_) = tree {
        // If the text starts with a `---` line, put `checks:` in place of that line. No line is
        // added in that case, so line numbers need no correction.
        let (list, added_lines) = match text.strip_prefix("---\n") {
            Some(list) => (list, 0),
            None => (text, 1),
        };
        // A list in brackets must be indented below its key.
        let indent = if list.starts_with('[') { " " } else { "" };
        return complete(&format!("checks:\n{indent}{list}"), file, committed).map_err(|error| {
            ConfigError { line: error.line.map(|line| line.saturating_sub(added_lines)), ..error }
        });
    }

    let no_checks = || {
        ConfigError::new(file, "the file has no checks")
            .hint("write a list such as `- {name: db, tcp: \"10.0.0.5:5432\"}`")
    };
    let YamlNode::Table(keys) = tree else { return Err(no_checks()) };
    let names: Vec<String> =
        named(tree, "checks").into_iter().map(|(name, _)| name.to_owned()).collect();
    if names.is_empty() {
        return Err(no_checks());
    }

    // Unless the text is a whole cluster.yaml, add the missing parts.
    let mut body = given.clone();
    if FileKind::of(keys) != FileKind::Cluster {
        for edit in missing(tree, committed.tree()) {
            let refusal = |error: YamlEditError| ConfigError::new(file, error.to_string());
            body = apply_edit(&body, &edit).map_err(refusal)?;
        }
    }

    // The text may contain placeholders (masks) for secrets. Check that no secret would be sent to
    // a different host, and then restore the secrets from `committed`.
    destination::refuse_moved_masks(&body, committed, file)?;
    let document = cluster::normalized(&restored(&body, committed, file)?, file)?;
    Ok((document, names))
}

/// Returns the edits that turn the partial file `part` into a valid cluster.yaml. The edits copy
/// these items from `whole`, the cluster's full configuration, if `part` lacks them:
///
/// - The cluster's name, id and nodes, and the defaults for checks.
/// - All contacts.
/// - The checks on which a check in `part` depends through its key `needs`.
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
    let has =
        |entries: &[(&str, &YamlNode)], name: &str| entries.iter().any(|(other, _)| *other == name);
    for list in ["checks", "contacts"] {
        let in_part = named(part, list);
        for (name, entry) in named(whole, list) {
            let is_needed = list == "contacts" || has(&needs, name);
            if is_needed
                && !has(&in_part, name)
                && let Some(YamlValue::Table(mut keys)) = YamlValue::of(entry)
            {
                // Copy the entry from the full cluster.yaml, but without the key `needs`. That key
                // could refer to further checks, which are not copied.
                keys.retain(|(key, _)| key != "needs");
                edits.push(YamlEdit::AddItem(list, YamlValue::Table(keys)));
            }
        }
    }

    edits
}
