//! Detects which checks or contacts an edit of cluster.yaml has renamed (M16).
//!
//! An operator can declare a rename with the key `was`. Otherwise a rename is inferred if a removed
//! entry and an added entry have the same fingerprint (a hash of their settings).
//!
//! `keeps(rule)` is a switch for mutation tests. Read it as `true`.

use std::collections::{BTreeMap, BTreeSet};

use quorate_protocol::text::Name;

use super::{Definition, EntryIdentity};
use crate::mutant::{MonitorRule, keeps};

/// Detects renamed entries, and returns a map from their old names to their new names.
pub(super) fn find_renames(
    previous: &BTreeMap<Name, EntryIdentity>,
    current: &BTreeMap<Name, Definition>,
) -> BTreeMap<Name, Name> {
    let mut renames = BTreeMap::new();
    if !keeps(MonitorRule::Renames) {
        return renames;
    }

    // Collect the renames that cluster.yaml declares with `was: OLD_NAME`. Skip the declarations
    // that were applied earlier. An operator can thus leave a `was` key in the file, even when
    // renaming the entry again. Once that entry drops the key, another one can use the same name.
    let applied: BTreeSet<&Name> = previous
        .iter()
        .filter(|(name, before)| current.get(*name).is_none_or(|now| now.was == before.was))
        .filter_map(|(_, before)| before.was.as_ref())
        .collect();
    for (name, definition) in current {
        if let Some(was) = &definition.was
            && previous.contains_key(was)
            && !applied.contains(was)
        {
            renames.insert(was.clone(), name.clone());
        }
    }

    // Reject a rename if its new name is taken by an entry that keeps its name. Repeat, because one
    // rejection can cause another: if `b` cannot be renamed to `c`, then `a` cannot be renamed to
    // `b`.
    while let Some(old) = renames
        .iter()
        .find(|(_, new)| previous.contains_key(*new) && !renames.contains_key(*new))
        .map(|(old, _)| old.clone())
    {
        renames.remove(&old);
    }

    // Group the remaining removed and added names by fingerprint.
    let mut alike: BTreeMap<u32, AlikeEntries<'_>> = BTreeMap::new();
    for (name, identity) in previous {
        if !current.contains_key(name) && !renames.contains_key(name) {
            alike.entry(identity.fingerprint).or_default().old.push(name);
        }
    }
    let taken: BTreeSet<Name> = renames.values().cloned().collect();
    for (name, definition) in current {
        if !previous.contains_key(name) && !taken.contains(name) {
            alike.entry(definition.fingerprint).or_default().new.push(name);
        }
    }

    // Infer a rename only if exactly one removed name and one added name share a fingerprint.
    for entries in alike.values() {
        if let [old] = entries.old[..]
            && let [new] = entries.new[..]
        {
            renames.insert(Name::clone(old), Name::clone(new));
        }
    }
    renames
}

/// The removed (`old`) and added (`new`) names of entries that share one fingerprint.
#[derive(Default)]
struct AlikeEntries<'a> {
    old: Vec<&'a Name>,
    new: Vec<&'a Name>,
}
