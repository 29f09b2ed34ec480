//! Compares the changes from a web form with what others have edited since the form was loaded.
//!
//! The stored values are compared, not their masks, so a changed secret is a conflict too. A change
//! is made despite a conflict only after the user has been shown that conflict.

use super::changes::{PathChange, PathStep, step_names};
use super::places::noun_of;
use super::{YamlValue, resolve, short_forms};
use crate::cluster::ClusterDocument;
use crate::edited::Omissions;
use crate::masks::SecretFinder;
use crate::review::{self, Rename};
use crate::yaml::YamlNode;
use crate::{cluster, extension, spelling};

/// The message about a conflict quotes a value of up to this length.
const QUOTED_BYTES_MAX: usize = 200;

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
    /// One of the two edits changes the kind of the entry, on which the keys of the other depend.
    OtherKind,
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

    /// Returns whether the newest revision has all `changes`. `wanted` is their result in the
    /// revision of the form. This recognizes a request that is repeated because its answer was lost.
    pub fn have_made(&self, changes: &[PathChange], wanted: &ClusterDocument) -> bool {
        // A change may set a value that the revision of the form has already.
        let own = ConcurrentEdits::between(self.base, wanted);
        let is_made = |it: &PathChange| own.newest_value(&it.path) == self.newest_value(&it.path);
        review::is_contained(self.base, wanted, self.now)
            && changes.iter().filter(|change| change.add.is_none()).all(is_made)
    }

    /// Returns all conflicts with `changes`. Adding an item to a list never conflicts, and neither
    /// does removing a name from a list of names.
    pub fn conflicts(&self, changes: &[PathChange]) -> Vec<Conflict> {
        let mut conflicts = Vec::new();
        for change in changes.iter().filter(|it| it.add.is_none() && it.removed_name().is_none()) {
            let path = up_to_first_index(&change.path);
            let of_entry = self.of_entry(path);
            let of_value = match &of_entry {
                Some(Conflict { kind: ConflictKind::RemovedEntry, .. }) => None,
                Some(_) | None => self.of_kind(path).or_else(|| self.of_value(path)),
            };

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
            ConflictKind::RemovedEntry | ConflictKind::OtherKind => false,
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

    /// Returns the conflict if `path` leads to a key that depends on the kind of its entry, and that
    /// kind was changed. Choosing another kind conflicts with any change of the entry.
    fn of_kind(&self, path: &[PathStep]) -> Option<Conflict> {
        let [PathStep::Name(list), PathStep::Name(name), PathStep::Name(key), ..] = path else {
            return None;
        };
        let mapping = cluster::file().top.get(list)?.mapping?;
        let kind_of = |entry: Option<&YamlNode>| {
            let YamlNode::Table(keys) = entry? else { return None };
            spelling::kind(mapping, keys)
        };

        let entry = &path[..2];
        let old = value_at(self.base.source.tree(), entry);
        let theirs = self.newest_value(entry);
        let old_kind = kind_of(old)?;
        let is_common = mapping.groups.iter().copied().flatten().any(|it| it.name == key);
        let chooses_kind = key != old_kind && mapping.kinds.iter().any(|it| it.key.name == key);

        let what = if !is_common && kind_of(theirs)? != old_kind {
            "the kind of the"
        } else if chooses_kind && theirs != old {
            "the"
        } else {
            return None;
        };
        let message =
            format!("another operator has just changed {what} {} `{name}`", noun_of(list));
        Some(Conflict { path: entry.to_vec(), kind: ConflictKind::OtherKind, message })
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
        let old_names = short_forms::stored_path(base, step_names(path));
        let new_names = short_forms::stored_path(now, step_names(&self.newest_path(path)));
        let finder = SecretFinder { top: cluster::file().top, tree: now };
        let has_secret = resolve(now, &new_names).is_ok_and(|it| !finder.all_at(&it).is_empty());

        let text = theirs.and_then(YamlValue::of).map(|value| {
            let YamlValue::Text(text) = value else {
                return value.without_needless_quotes().to_yaml();
            };
            text
        });

        let action = if theirs.is_none() {
            "removed this".to_owned()
        } else if let [PathStep::Name(list), PathStep::Name(name)] = path
            && matches!(theirs, Some(YamlNode::Table(_)))
        {
            format!("changed the {} `{name}`", noun_of(list))
        } else if review::changes_secret([(base, &old_names), (now, &new_names)]) {
            "changed this secret".to_owned()
        } else if let Some(text) = text.filter(|it| !has_secret && it.len() <= QUOTED_BYTES_MAX) {
            format!("changed this to “{text}”")
        } else {
            "changed this".to_owned()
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
    super::value_at(tree, &short_forms::stored_path(tree, step_names(path)))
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
