//! Finds the settings in which two versions of cluster.yaml differ.
//!
//! A change has the names of keys and entries. Of the values it has only `true` and `false`, because
//! any other may be a secret.

use std::collections::BTreeMap;
use std::fmt;

use quorate_protocol::text::{REASON_BYTES_MAX, one_line};

use crate::cluster::{self, ClusterDocument};
use crate::edited::Omissions;
use crate::extension;
use crate::masks::SecretFinder;
use crate::service::STOPPED_KEY;
use crate::yaml::YamlNode;
use crate::yaml_edit::entries::{name_of, named};
use crate::yaml_edit::places::label_of;
use crate::yaml_edit::{resolve, value_at};

/// The list whose entries have no names. They are identified by their content.
pub(super) const WINDOWS: &str = "silences";

/// A check or contact that keeps its history under another name.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Rename {
    /// The top-level key of the list.
    pub list: &'static str,
    pub old: String,
    pub new: String,
}

/// One key or list entry that an edit changes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SettingChange {
    /// The keys, and the names that entries have after the edit. A maintenance window is named by
    /// its title or its schedule.
    pub path: Vec<String>,
    pub kind: ChangeKind,
    /// Whether this adds, replaces or removes a secret. That is `false` for a whole entry of a list.
    pub has_secret: bool,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ChangeKind {
    Added,
    Removed,
    Changed,
    /// The value becomes `true` or `false`.
    Switched(bool),
    /// The entry had this name before.
    Renamed(String),
}

/// Formats the change for the log, as in `changed contacts.ops.webhook`.
impl fmt::Display for SettingChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let path = one_line(&self.path.join("."), REASON_BYTES_MAX);
        match &self.kind {
            ChangeKind::Added => write!(f, "added {path}"),
            ChangeKind::Removed => write!(f, "removed {path}"),
            ChangeKind::Changed => write!(f, "changed {path}"),
            ChangeKind::Switched(is_on) => write!(f, "set {path} to {is_on}"),
            ChangeKind::Renamed(old) => write!(f, "renamed {}.{old} to {path}", self.path[0]),
        }
    }
}

/// Returns what the edit from `old` to `new` has changed. This is the part of the review that
/// describes an edit which is committed already.
pub fn changes(old: &ClusterDocument, new: &ClusterDocument) -> Vec<SettingChange> {
    compare(old, new, &extension::review(old, new, Omissions::Deliberate).renames)
}

pub(super) fn compare(
    old: &ClusterDocument,
    new: &ClusterDocument,
    renames: &[Rename],
) -> Vec<SettingChange> {
    let trees = [old.source.tree(), new.source.tree()];
    let mut comparison = Comparison { trees, renames, changes: Vec::new() };
    comparison.of_values([&[], &[]], trees.map(Some));
    comparison.changes
}

/// Returns whether `now` has every change that leads from `base` to `wanted`.
pub(crate) fn is_contained(
    base: &ClusterDocument,
    wanted: &ClusterDocument,
    now: &ClusterDocument,
) -> bool {
    compare(base, wanted, &[]).iter().all(|change| {
        let depth = if change.path[0] == WINDOWS { 1 } else { change.path.len() };
        let path = &change.path[..depth];
        value_at(wanted.source.tree(), path) == value_at(now.source.tree(), path)
    })
}

/// Returns whether the secrets at and below a path differ between two trees. Each tree comes with
/// that path, because an entry may have been renamed.
pub(crate) fn changes_secret(sides: [(&YamlNode, &[String]); 2]) -> bool {
    let [old, new] = sides.map(|(tree, names)| {
        let finder = SecretFinder { top: cluster::file().top, tree };
        resolve(tree, names).map(|path| finder.all_at(&path)).unwrap_or_default()
    });
    old != new
}

/// Each array in this comparison has the old item first, and the new one second.
struct Comparison<'a> {
    trees: [&'a YamlNode; 2],
    renames: &'a [Rename],
    changes: Vec<SettingChange>,
}

impl Comparison<'_> {
    fn of_values(&mut self, paths: [&[String]; 2], values @ [old, new]: [Option<&YamlNode>; 2]) {
        if old == new {
            return;
        }
        if paths[1] == [WINDOWS] {
            return self.of_windows(values);
        }
        if paths[1] == [STOPPED_KEY] {
            return self.of_stopped_services();
        }

        // A new mapping is one change, but a new list is told by the names of its entries.
        let is_list = matches!(old.or(new), Some(YamlNode::List(_)));
        if (is_list || (old.is_some() && new.is_some()))
            && let (Some(old), Some(new)) = (children(old), children(new))
        {
            return self.of_children(paths, old, &new);
        }

        let kind = match values {
            [_, Some(YamlNode::Switch(is_on))] => ChangeKind::Switched(*is_on),
            [None, _] => ChangeKind::Added,
            [_, None] => ChangeKind::Removed,
            [Some(_), Some(_)] => ChangeKind::Changed,
        };
        let is_in_list = self.trees.iter().any(|tree| {
            let section = paths[1].first().and_then(|key| tree.get(key));
            matches!(section, Some(YamlNode::List(_)))
        });
        let is_entry = is_in_list && paths[1].len() == 2;
        let has_secret =
            !is_entry && changes_secret([0, 1].map(|side| (self.trees[side], paths[side])));
        self.changes.push(SettingChange { path: paths[1].to_vec(), kind, has_secret });
    }

    fn of_children(
        &mut self,
        [old_path, new_path]: [&[String]; 2],
        mut old: BTreeMap<&str, &YamlNode>,
        new: &BTreeMap<&str, &YamlNode>,
    ) {
        let below = |path: &[String], name: &str| [path, &[name.to_owned()]].concat();
        let renames = self.renames.iter().filter(|rename| new_path == [rename.list]);
        let renamed: BTreeMap<&str, _> =
            renames.map(|it| (it.new.as_str(), (&it.old, old.remove(it.old.as_str())))).collect();

        for (name, value) in &old {
            if !new.contains_key(name) {
                self.of_values(
                    [&below(old_path, name), &below(new_path, name)],
                    [Some(value), None],
                );
            }
        }

        for (name, value) in new {
            let Some(&(old_name, old_value)) = renamed.get(name) else {
                let values = [old.get(name).copied(), Some(*value)];
                if values[0] != values[1] {
                    self.of_values([&below(old_path, name), &below(new_path, name)], values);
                }
                continue;
            };

            let path = below(new_path, name);
            let first = self.changes.len();
            self.of_values([&below(old_path, old_name), &path], [old_value, Some(value)]);

            // The keys that make the rename are not told separately.
            let mut within = self.changes.split_off(first);
            within.retain(|it| it.path.get(2).is_none_or(|key| key != "name" && key != "was"));
            let kind = ChangeKind::Renamed(old_name.clone());
            self.changes.push(SettingChange { path, kind, has_secret: false });
            self.changes.append(&mut within);
        }
    }

    fn of_stopped_services(&mut self) {
        let [old, new] = self.trees.map(|tree| named(tree, STOPPED_KEY));
        for (names, others, kind) in
            [(&old, &new, ChangeKind::Removed), (&new, &old, ChangeKind::Added)]
        {
            for (name, _) in names.iter().filter(|it| !others.contains(it)) {
                let path = vec![STOPPED_KEY.to_owned(), (*name).to_owned()];
                self.changes.push(SettingChange { path, kind: kind.clone(), has_secret: false });
            }
        }
    }

    fn of_windows(&mut self, lists: [Option<&YamlNode>; 2]) {
        let [old, new] = lists.map(|list| match list {
            Some(YamlNode::List(windows)) => windows.as_slice(),
            _ => &[],
        });
        let mut push = |window, kind| {
            let path = vec![WINDOWS.to_owned(), label_of(window).unwrap_or_default().to_owned()];
            self.changes.push(SettingChange { path, kind, has_secret: false });
        };

        let mut removed = only_in(old, new);
        let mut added = only_in(new, old);
        for is_same_window in [has_same_label, has_same_scope] {
            removed.retain(|window| {
                let index = added.iter().position(|other| is_same_window(window, other));
                if let Some(index) = index {
                    push(added.remove(index), ChangeKind::Changed);
                }
                index.is_none()
            });
        }
        for window in removed {
            push(window, ChangeKind::Removed);
        }
        for window in added {
            push(window, ChangeKind::Added);
        }
    }
}

fn only_in<'a>(windows: &'a [YamlNode], others: &[YamlNode]) -> Vec<&'a YamlNode> {
    windows.iter().filter(|it| !others.iter().any(|other| other.is_equivalent(it))).collect()
}

fn has_same_label(one: &YamlNode, other: &YamlNode) -> bool {
    label_of(one) == label_of(other)
}

/// Returns whether two windows have the same keys, and cover the same checks.
fn has_same_scope(one: &YamlNode, other: &YamlNode) -> bool {
    let [own_keys, other_keys] =
        [one, other].map(|window| children(Some(window)).unwrap_or_default().into_keys());
    own_keys.eq(other_keys) && ["checks", "group"].iter().all(|key| one.get(key) == other.get(key))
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
