//! Edits of cluster.yaml, as the parser would present them.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_protocol::text::Name;

use super::world::{World, index_of};
use crate::config::CheckMode;
use crate::record::identity::Definition;

/// What an edit changes beside the name.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Rename {
    Plain,
    /// Other keys too, and it has `was`.
    Stated,
}

impl World {
    /// The present name of a check.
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

    /// Changes a key of a check, and makes it a beat if it gets a `period`.
    pub(crate) fn change_check(&mut self, index: usize, period: Option<Duration>) {
        let name = self.check(index);
        let fingerprint = self.next_fingerprint();
        self.edit(|config| {
            config.definitions.checks.get_mut(&name).unwrap().fingerprint = fingerprint;
            if let Some(period) = period {
                let check = config.checks.get_mut(&name).unwrap();
                (check.mode, check.nodes) = (CheckMode::Beat(period), [].into());
            }
        });
    }

    fn next_name(&self, old: &str) -> Name {
        format!("{}r{}", old.split('r').next().unwrap(), self.revision + 1).into()
    }

    fn next_fingerprint(&self) -> u32 {
        10_000 + self.revision as u32
    }
}

fn move_entry<T>(entries: &mut BTreeMap<Name, T>, old: &Name, new: &Name) {
    let entry = entries.remove(old).unwrap();
    entries.insert(new.clone(), entry);
}

fn redefine(
    definitions: &mut BTreeMap<Name, Definition>,
    old: &Name,
    new: &Name,
    how: Rename,
    fingerprint: u32,
) {
    move_entry(definitions, old, new);
    if how == Rename::Stated {
        definitions.insert(new.clone(), Definition { fingerprint, was: Some(old.clone()) });
    }
}

fn replace(names: &mut [Name], old: &Name, new: &Name) {
    names.iter_mut().filter(|name| *name == old).for_each(|name| name.clone_from(new));
}
