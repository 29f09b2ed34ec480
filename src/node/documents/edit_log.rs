//! Describes an operator's edit of cluster.yaml in one line, for the log of every node.
//!
//! The line names the keys and entries that have changed. Of the values it shows only `true` and
//! `false`, because any other may be a secret.

use std::collections::BTreeMap;

use quorate_protocol::durable::{Byline, Document};
use quorate_protocol::text::{REASON_BYTES_MAX, one_line};
use quorate_settings::names;
use quorate_settings::yaml::{self, YamlNode};
use quorate_settings::yaml_edit::entries::name_of;

use super::export::FILE;
use crate::membership::author;

/// Returns the line about the edit from `old` to `new`, or `None` if no operator has made one.
pub(crate) fn line(old: &Document, new: &Document) -> Option<String> {
    if new.revision <= old.revision || new.byline.as_ref().is_some_and(author::is_daemon) {
        return None;
    }

    let author = new.byline.as_ref().map_or("an unknown user", Byline::author);
    let mut line = format!("{FILE} revision {}, by {author}", new.revision);
    if new.revision > old.revision + 1 {
        line += &format!(", compared with revision {}", old.revision);
    }
    Some(format!("{line}: {}", summary(&old.body, &new.body)))
}

fn summary(old: &str, new: &str) -> String {
    let (Ok(old), Ok(new)) = (yaml::read(old, FILE), yaml::read(new, FILE)) else {
        return "see quorate history --documents".to_owned();
    };

    let mut changes = Vec::new();
    compare("", Some(&old), Some(&new), &mut changes);
    if changes.is_empty() {
        return "no setting has changed".to_owned();
    }

    let changes: Vec<_> = changes.iter().map(String::as_str).collect();
    names::abridged(&changes, changes.len())
}

/// Adds the differences between two versions of the value at `path` to `changes`.
fn compare(path: &str, old: Option<&YamlNode>, new: Option<&YamlNode>, changes: &mut Vec<String>) {
    if old == new {
        return;
    }

    // A new mapping is one change, but a new list is told by the names of its entries.
    let is_list = matches!(old.or(new), Some(YamlNode::List(_)));
    if (is_list || (old.is_some() && new.is_some()))
        && let (Some(old), Some(new)) = (children(old), children(new))
    {
        let added = new.keys().filter(|name| !old.contains_key(*name));
        for name in old.keys().chain(added) {
            let path = if path.is_empty() { (*name).to_owned() } else { format!("{path}.{name}") };
            compare(&path, old.get(name).copied(), new.get(name).copied(), changes);
        }
        return;
    }

    let path = one_line(path, REASON_BYTES_MAX);
    changes.push(match (old, new) {
        (_, Some(YamlNode::Switch(is_on))) => format!("set {path} to {is_on}"),
        (None, _) => format!("added {path}"),
        (_, None) => format!("removed {path}"),
        (Some(_), Some(_)) => format!("changed {path}"),
    });
}

/// Returns the values of a mapping by key, or the entries of a list by name. A missing value has
/// no children. Returns `None` for a scalar, and for a list whose entries have no names.
fn children(node: Option<&YamlNode>) -> Option<BTreeMap<&str, &YamlNode>> {
    match node {
        None => Some(BTreeMap::new()),
        Some(YamlNode::Table(entries)) => {
            Some(entries.iter().map(|(key, value)| (key.as_str(), value)).collect())
        }
        Some(YamlNode::List(entries)) => {
            // An entry that is a text may be a secret, such as an argument of a command.
            let has_name = |it| matches!(it, &YamlNode::Table(_)) && !name_of(it).is_empty();
            entries.iter().map(|it| has_name(it).then(|| (name_of(it), it))).collect()
        }
        Some(_) => None,
    }
}
