//! Simulated edits of cluster.yaml. They change the configuration as the parser would after a real
//! edit.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_protocol::text::Name;

use super::world::{World, index_of};
use crate::config::CheckMode;
use crate::record::identity::Definition;

/// The way in which a check or contact is renamed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Rename {
    /// Only the name changes, so the fingerprint stays the same.
    Plain,
    /// Other settings change too, and the key `was` gives the old name.
    Stated,
}

impl World {
    /// Returns the current name of the check at `index`.
    pub(crate) fn check(&self, index: usize) -> Name {
        self.config.checks.keys().find(|name| index_of(name) == index).unwrap().clone()
    }

    pub(crate) fn rename_check(&mut self, index: usize, how: Rename) {
        let old = self.check(index);
        let new = self.next_name(&old);
        let fingerprint = self.next_fingerprint();
        self.edit(|config| {
            move_entry(&mut config.checks, &old, &new);
            redefine(&mut config.definitions.checks, &old, &new, how, fingerprint);
            config.checks.values_mut().for_each(|check| replace(&mut check.needs, &old, &new));
        });
    }

    pub(crate) fn rename_contact(&mut self, index: usize, how: Rename) {
        let old = self.config.contacts.keys().nth(index).unwrap().clone();
        let new = self.next_name(&old);
        let fingerprint = self.next_fingerprint();
        self.edit(|config| {
            move_entry(&mut config.contacts, &old, &new);
            redefine(&mut config.definitions.contacts, &old, &new, how, fingerprint);
            config.checks.values_mut().for_each(|check| replace(&mut check.notify, &old, &new));
        });
    }

    /// Simulates a change to a setting of the check at `index`. If `period` is given, the check
    /// also becomes a heartbeat check with that period.
    pub(crate) fn change_check(&mut self, index: usize, period: Option<Duration>) {
        let name = self.check(index);
        let fingerprint = self.next_fingerprint();
        self.edit(|config| {
            config.definitions.checks.get_mut(&name).unwrap().fingerprint = fingerprint;
            if let Some(period) = period {
                let check = config.checks.get_mut(&name).unwrap();
                check.mode = CheckMode::Beat(period);
                check.nodes = [].into();
            }
        });
    }

    /// Returns a new name that keeps the index of the entry, such as `t0000r2` for `t0000`.
    fn next_name(&self, old: &str) -> Name {
        format!("{}r{}", old.split('r').next().unwrap(), self.revision + 1).into()
    }

    /// Returns a fingerprint that no check or contact has had before.
    fn next_fingerprint(&self) -> u32 {
        10_000 + self.revision as u32
    }
}

fn move_entry<T>(entries: &mut BTreeMap<Name, T>, old: &Name, new: &Name) {
    let entry = entries.remove(old).unwrap();
    entries.insert(new.clone(), entry);
}

/// Moves a definition from the name `old` to `new`. With `Rename::Stated`, the definition also gets
/// the given `fingerprint`, and records `old` as its former name.
fn redefine(
    definitions: &mut BTreeMap<Name, Definition>,
    old: &Name,
    new: &Name,
    how: Rename,
    fingerprint: u32,
) {
    move_entry(definitions, old, new);
    if how == Rename::Stated {
        let target = definitions[new].target;
        definitions.insert(new.clone(), Definition { fingerprint, target, was: Some(old.clone()) });
    }
}

fn replace(names: &mut [Name], old: &Name, new: &Name) {
    names.iter_mut().filter(|name| *name == old).for_each(|name| name.clone_from(new));
}
