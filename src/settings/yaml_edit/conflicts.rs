//! Compares the changes from a web form with what others have edited since the form was loaded.
//!
//! The stored values are compared, not their masks, so a changed secret is a conflict too. A change
//! is made despite a conflict only after the user has been shown that conflict.

use super::changes::{PathChange, PathStep, step_names};
use super::places::noun_of;
use super::{YamlValue, resolve};
use crate::cluster::ClusterDocument;
use crate::edited::Omissions;
use crate::masks::SecretFinder;
use crate::review::{self, Rename};
use crate::yaml::YamlNode;
use crate::{cluster, extension};

/// A value or an entry that both the form and another edit change.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Conflict {
    /// The path of the field or of the whole entry, with the names that the form knows.
    pub path: Vec<PathStep>,
    pub kind: ConflictKind,
    /// What the other edit has done, as a sentence without secrets.
    pub message: String,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ConflictKind {
    Value,
    /// The entry has this name now.
    RenamedEntry(String),
    RemovedEntry,
}

/// The revision of cluster.yaml that a form shows, and the newest one.
pub struct ConcurrentEdits<'a> {
    base: &'a ClusterDocument,
    now: &'a ClusterDocument,
    renames: Vec<Rename>,
}

impl<'a> ConcurrentEdits<'a> {
    pub fn between(base: &'a ClusterDocument, now: &'a ClusterDocument) -> Self {
        Self { base, now, renames: extension::review(base, now, Omissions::Deliberate).renames }
    }

    /// Returns whether the newest revision has all that the form changes. `wanted` is the result of
    /// those changes in the revision of the form. This recognizes a request that is repeated because
    /// its answer was lost.
    pub fn have_made(&self, wanted: &ClusterDocument) -> bool {
        review::is_contained(self.base, wanted, self.now)
    }

    /// Returns all conflicts with `changes`. Adding an item to a list never conflicts.
    pub fn conflicts(&self, changes: &[PathChange]) -> Vec<Conflict> {
        let mut conflicts = Vec::new();
        for change in changes.iter().filter(|change| change.add.is_none()) {
            let path = up_to_first_index(&change.path);
            let of_entry = self.of_entry(path);
            let is_removed =
                of_entry.as_ref().is_some_and(|it| it.kind == ConflictKind::RemovedEntry);
            let of_value = if is_removed { None } else { self.of_value(path) };

            for conflict in of_entry.into_iter().chain(of_value) {
                if !conflicts.contains(&conflict) {
                    conflicts.push(conflict);
                }
            }
        }
        conflicts
    }

    /// Returns whether `conflict` is the same in `earlier`, the revision against which the user was
    /// shown it.
    pub fn was_shown(&self, conflict: &Conflict, earlier: &Self) -> bool {
        match conflict.kind {
            ConflictKind::Value => {
                self.newest_value(&conflict.path) == earlier.newest_value(&conflict.path)
            }
            ConflictKind::RenamedEntry(_) => {
                earlier.of_entry(&conflict.path).as_ref() == Some(conflict)
            }
            ConflictKind::RemovedEntry => false,
        }
    }

    /// Returns `changes` with the names that the entries have now.
    pub fn rebased(&self, changes: &[PathChange]) -> Vec<PathChange> {
        let mut changes = changes.to_vec();
        for change in &mut changes {
            change.path = self.newest_path(&change.path);
        }
        changes
    }

    /// Returns the conflict if the named entry at the start of `path` was renamed or removed.
    fn of_entry(&self, path: &[PathStep]) -> Option<Conflict> {
        let entry @ [PathStep::Name(list), PathStep::Name(name)] = path.get(..2)? else {
            return None;
        };
        let base = self.base.source.tree();
        let is_entry = matches!(base.get(list), Some(YamlNode::List(_)))
            && matches!(value_at(base, entry), Some(YamlNode::Table(_)));
        if !is_entry {
            return None;
        }

        let noun = noun_of(list);
        let (kind, message) = match self.new_name(list, name) {
            Some(new) => (
                ConflictKind::RenamedEntry(new.to_owned()),
                format!("another operator has just renamed the {noun} `{name}` to `{new}`"),
            ),
            None if self.newest_value(entry).is_some() => return None,
            None => (
                ConflictKind::RemovedEntry,
                format!("another operator has just removed the {noun} `{name}`"),
            ),
        };
        Some(Conflict { path: entry.to_vec(), kind, message })
    }

    /// Returns the conflict if the value at `path` was changed.
    fn of_value(&self, path: &[PathStep]) -> Option<Conflict> {
        // A rename is told by `of_entry`.
        let is_part_of_rename =
            matches!(path, [_, _, PathStep::Name(key)] if key == "name" || key == "was");
        let base = self.base.source.tree();
        let theirs = self.newest_value(path);
        if is_part_of_rename || value_at(base, path) == theirs {
            return None;
        }

        let now = self.now.source.tree();
        let new_names = step_names(&self.newest_path(path));
        let finder = SecretFinder { top: cluster::file().top, tree: now };
        let has_secret = resolve(now, &new_names).is_ok_and(|it| !finder.all_at(&it).is_empty());

        let action = match theirs.map(YamlValue::of) {
            None => "removed this".to_owned(),
            Some(_) if review::changes_secret([(base, &step_names(path)), (now, &new_names)]) => {
                "changed this secret".to_owned()
            }
            Some(Some(YamlValue::Text(text))) if !has_secret => format!("changed this to “{text}”"),
            Some(Some(value)) if !has_secret => {
                format!("changed this to “{}”", value.without_needless_quotes().to_yaml())
            }
            Some(_) => "changed this".to_owned(),
        };
        let message = format!("another operator has just {action}");
        Some(Conflict { path: path.to_vec(), kind: ConflictKind::Value, message })
    }

    fn new_name(&self, list: &str, old: &str) -> Option<&str> {
        let rename = self.renames.iter().find(|it| it.list == list && it.old == old)?;
        Some(&rename.new)
    }

    fn newest_path(&self, path: &[PathStep]) -> Vec<PathStep> {
        let mut path = path.to_vec();
        if let [PathStep::Name(list), PathStep::Name(name), ..] = path.as_mut_slice()
            && let Some(new) = self.new_name(list, name)
        {
            *name = new.to_owned();
        }
        path
    }

    fn newest_value(&self, path: &[PathStep]) -> Option<&YamlNode> {
        value_at(self.now.source.tree(), &self.newest_path(path))
    }
}

fn value_at<'a>(tree: &'a YamlNode, path: &[PathStep]) -> Option<&'a YamlNode> {
    super::value_at(tree, &step_names(path))
}

/// Returns the part of `path` that must be checked for concurrent edits: everything up to and
/// including the first list index, or the whole path if it has no index.
///
/// For example, a change to `silences[2].daily` requires all of `silences[2]` to be unchanged,
/// because another edit may have moved a different window to index 2.
fn up_to_first_index(path: &[PathStep]) -> &[PathStep] {
    match path.iter().position(|step| matches!(step, PathStep::Index(_))) {
        Some(at) => &path[..=at],
        None => path,
    }
}
