//! Tracks the identity of checks and contacts across edits of cluster.yaml (M16, M17).
//!
//! The replicated record stores a fingerprint (a hash of the settings) of each check and contact.
//! If one name disappears and another appears with the same fingerprint, the entry was renamed. If
//! an edit changes more than the name, the operator gives the old name in the key `was`.
//!
//! Detecting a rename needs only the record and the current revision of cluster.yaml. So all nodes
//! find the same renames, even if they have missed some revisions.
//!
//! The uptime history of a check is stored under a *history name*, which a rename does not change.
//!
//! The record remembers the history name of a removed check for 30 days, in case the check returns.
//!
//! One edit may remove a check and give its name to another check. To keep their incidents apart,
//! the incidents of the removed check are tagged with its history name before any rename is
//! applied.
//!
//! Begin reading at `Record::apply_config_edits`. The child module `detection` finds the renames,
//! and `archive` looks up histories and archived incidents.
//!
//! `keeps(rule)` is a switch for mutation tests. Read it as `true`.

mod archive;
mod detection;

use std::collections::{BTreeMap, BTreeSet};
use std::mem;
use std::time::Duration;

use quorate_protocol::text::Name;
use quorate_protocol::time::WallTime;
use serde::{Deserialize, Serialize};

use crate::config::{CHECKS_MAX, CheckMode, MonitorConfig};
use crate::mutant::{MonitorRule, keeps};
use crate::record::{CheckState, Incident, Record, Subject};

use detection::find_renames;

/// How long a removed check can return and keep its history.
pub(crate) const RETURNS_WITHIN: Duration = Duration::from_hours(30 * 24);

/// The properties, other than the name, that identify a check or contact in cluster.yaml.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Definition {
    /// A hash of the entry's settings. It excludes settings that refer to other entries, and
    /// settings that only affect how the entry is displayed.
    pub fingerprint: u32,
    /// A hash of a check's kind, group and whole target. A contact has none.
    pub target: Option<u32>,
    /// The previous name of the entry, if cluster.yaml gives one in the key `was`.
    pub was: Option<Name>,
}

/// One value for each check and each contact, keyed by name.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ByEntry<T> {
    pub checks: BTreeMap<Name, T>,
    pub contacts: BTreeMap<Name, T>,
}

impl<T> ByEntry<T> {
    pub const EMPTY: Self = Self { checks: BTreeMap::new(), contacts: BTreeMap::new() };

    pub fn is_empty(&self) -> bool {
        self.checks.is_empty() && self.contacts.is_empty()
    }
}

impl<T> Default for ByEntry<T> {
    fn default() -> Self {
        Self::EMPTY
    }
}

/// The identity of a check or contact, as stored in the record.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct EntryIdentity {
    fingerprint: u32,
    #[serde(skip_serializing_if = "Option::is_none")]
    target: Option<u32>,
    /// The entry's previous name, from its `was` key in cluster.yaml. That rename has already been
    /// applied to the record.
    #[serde(skip_serializing_if = "Option::is_none")]
    was: Option<Name>,
    /// The name under which the uptime history of this check is stored, if it differs from the
    /// check's current name.
    #[serde(skip_serializing_if = "Option::is_none")]
    history: Option<Name>,
    /// Whether the check waits for heartbeats from a job instead of probing a target.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    is_beat: bool,
}

/// A check that was removed from cluster.yaml, and gets its history back if it returns.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RemovedCheck {
    name: Name,
    /// See [`Definition::target`].
    target: u32,
    /// The name under which the uptime history of the check is stored.
    history: Name,
    removed: WallTime,
}

/// The names that an incident's subject and contacts had when the incident began. A name is only
/// stored if it has changed since then.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct FirstNames {
    #[serde(skip_serializing_if = "Option::is_none")]
    subject: Option<Subject>,
    /// The original name of each renamed recipient, keyed by its current name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    contacts: BTreeMap<Name, Name>,
    /// The name under which the uptime history of the incident's check is stored. This field is set
    /// when the incident is archived or the check is removed.
    #[serde(skip_serializing_if = "Option::is_none")]
    history: Option<Name>,
}

impl FirstNames {
    pub(crate) fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// Maps the old name of each renamed check and contact to its new name.
pub type Renames = ByEntry<Name>;

impl Renames {
    /// Returns the renames that the master will detect when `old` is replaced by `new`.
    pub fn between(old: &ByEntry<Definition>, new: &ByEntry<Definition>) -> Self {
        let find = |old: &BTreeMap<Name, Definition>, new| {
            let previous = old.iter().map(|(name, it)| (name.clone(), identity(it))).collect();
            find_renames(&previous, new)
        };
        Self {
            checks: find(&old.checks, &new.checks),
            contacts: find(&old.contacts, &new.contacts),
        }
    }

    /// Returns `subject` with these renames applied.
    pub(crate) fn of(&self, subject: &Subject) -> Subject {
        let mut subject = subject.clone();
        match &mut subject {
            Subject::Check(name, _) | Subject::Unwatched(name, _) => rename(name, &self.checks),
            Subject::Contact(name) => rename(name, &self.contacts),
            Subject::Node(_)
            | Subject::Service(_)
            | Subject::Finding(_)
            | Subject::Job(_)
            | Subject::Failover
            | Subject::Uplink
            | Subject::Quorum(_) => {}
        }
        subject
    }

    /// Applies these renames to the keys of `map`.
    pub(crate) fn apply_to<V>(&self, map: &mut BTreeMap<Subject, V>) {
        rename_keys(map, |old| {
            let new = self.of(old);
            if new == *old { None } else { Some(new) }
        });
    }
}

impl Incident {
    /// Returns the subject as it was named when the incident began. External alert receivers keep
    /// identifying the incident by that name.
    pub fn first_subject(&self) -> &Subject {
        self.first_names.subject.as_ref().unwrap_or(&self.subject)
    }

    /// Returns the name that `contact` had when it became a recipient of this incident.
    pub fn first_name_of<'a>(&'a self, contact: &'a Name) -> &'a Name {
        self.first_names.contacts.get(contact).unwrap_or(contact)
    }

    /// Replaces the incident's subject with `subject`, and keeps the original subject in
    /// `first_names`.
    fn rename(&mut self, subject: Subject) {
        if subject != self.subject {
            let old = mem::replace(&mut self.subject, subject);
            if keeps(MonitorRule::RenameKeepsKeys) {
                self.first_names.subject.get_or_insert(old);
            }
        }
    }
}

impl Record {
    /// Updates the record after cluster.yaml was edited. Applies renames, and resets checks that
    /// have switched between probing a target and waiting for heartbeats.
    ///
    /// Returns the renames, or `None` if the record already matched `config`.
    pub fn apply_config_edits(&mut self, config: &MonitorConfig, now: WallTime) -> Option<Renames> {
        if self.matches_config(config) {
            return None;
        }

        let previous = mem::take(&mut self.identities);
        let current = &config.definitions;
        let renames = Renames {
            checks: find_renames(&previous.checks, &current.checks),
            contacts: find_renames(&previous.contacts, &current.contacts),
        };

        self.tie_incidents_to_history(&previous.checks, &current.checks, &renames.checks);
        self.rename(&renames);

        self.identities.contacts =
            current.contacts.iter().map(|(name, it)| (name.clone(), identity(it))).collect();
        let added = self.rebuild_check_identities(previous.checks, config, &renames, now);
        self.assign_history_names(&added, now);

        Some(renames)
    }

    /// Detaches the incidents of removed checks, so that a new check with the same name does not
    /// inherit them. Each such incident is tagged with the name under which the removed check's
    /// uptime history was stored.
    ///
    /// `previous` and `current` list the checks before and after this configuration change. A check
    /// that is missing from `previous` was removed by an earlier change, and its incidents are
    /// tagged too.
    fn tie_incidents_to_history(
        &mut self,
        previous: &BTreeMap<Name, EntryIdentity>,
        current: &BTreeMap<Name, Definition>,
        renames: &BTreeMap<Name, Name>,
    ) {
        for incident in self.incidents.iter_mut().chain(&mut self.dependent_outages) {
            let Some(name) = incident.subject.check() else { continue };
            let is_kept = current.contains_key(name) || renames.contains_key(name);
            let before = previous.get(name);
            if before.is_none() || !is_kept {
                let history = before.and_then(|it| it.history.as_ref()).unwrap_or(name);
                incident.first_names.history.get_or_insert_with(|| history.clone());
            }
        }
    }

    /// Stores an identity for each check in `config`, and resets the checks that have switched
    /// between probing and waiting for heartbeats. Returns the names of the new checks.
    fn rebuild_check_identities<'a>(
        &mut self,
        mut previous: BTreeMap<Name, EntryIdentity>,
        config: &'a MonitorConfig,
        renames: &Renames,
        now: WallTime,
    ) -> Vec<&'a Name> {
        // Move each previous identity to its check's new name. The check's uptime history stays
        // stored under the old name, so first remember that name in `history`, unless the field is
        // already set.
        for (old_name, entry) in &mut previous {
            entry.history.get_or_insert_with(|| old_name.clone());
        }
        rename_keys(&mut previous, |name| renames.checks.get(name).cloned());

        let mut added = Vec::new();
        for (name, definition) in &config.definitions.checks {
            let mut entry =
                EntryIdentity { is_beat: is_beat(config, name), ..identity(definition) };
            match previous.remove(name) {
                Some(before) => {
                    // The history name is only stored if it differs from the current name.
                    entry.history = before.history.filter(|history| history != name);
                    if before.is_beat != entry.is_beat && keeps(MonitorRule::BeatsStartAnew) {
                        self.change_kind(name, now);
                    }
                }
                None => added.push(name),
            }
            self.identities.checks.insert(name.clone(), entry);
        }

        // The remaining identities belong to the checks that this edit has removed.
        self.removed.extend(previous.into_iter().filter_map(|(name, it)| {
            Some(RemovedCheck {
                name,
                target: it.target.unwrap_or_default(),
                history: it.history?,
                removed: now,
            })
        }));
        added
    }

    /// Forgets the checks that were removed too long ago, and the oldest if there are too many.
    pub(crate) fn forget_removed_checks(&mut self, now: WallTime) {
        self.removed.retain(|it| now.since(it.removed) < RETURNS_WITHIN);
        self.removed.drain(..self.removed.len().saturating_sub(CHECKS_MAX));
    }

    /// Returns whether the record matches `config`, so that [`Self::apply_config_edits`] has
    /// nothing to do.
    pub fn matches_config(&self, config: &MonitorConfig) -> bool {
        are_same_entries(&self.identities.checks, &config.definitions.checks)
            && are_same_entries(&self.identities.contacts, &config.definitions.contacts)
    }

    /// Applies `renames` to every part of the record.
    fn rename(&mut self, renames: &Renames) {
        renames.apply_to(&mut self.states);

        let silenced = self.silences.iter_mut().filter_map(|silence| silence.check.as_mut());
        let noted = self.notes.iter_mut().filter_map(|note| note.check.as_mut());
        let announced = self.announcements.iter_mut().filter(|it| it.withdrawn.is_none());
        for name in silenced.chain(noted).chain(announced.map(|it| &mut it.check)) {
            rename(name, &renames.checks);
        }

        // If a renamed contact takes the name of a removed contact, drop the removed contact's
        // state first.
        self.contacts.retain(|state| !is_replaced(&state.name, &renames.contacts));
        for state in &mut self.contacts {
            rename(&mut state.name, &renames.contacts);
        }
        self.contacts.sort_by(|one, other| one.name.cmp(&other.name));

        for incident in self.incidents.iter_mut().chain(&mut self.dependent_outages) {
            incident.rename(renames.of(&incident.subject));

            // If a renamed contact takes the name of a removed contact, first drop the removed
            // contact from the recipients.
            incident.recipients.retain(|it| !is_replaced(&it.contact, &renames.contacts));

            // Rename the recipients, and remember the name that each had at first (M16).
            let before = mem::take(&mut incident.first_names.contacts);
            for recipient in &mut incident.recipients {
                let first = before.get(&recipient.contact).unwrap_or(&recipient.contact).clone();
                rename(&mut recipient.contact, &renames.contacts);
                if first != recipient.contact && keeps(MonitorRule::RenameKeepsKeys) {
                    incident.first_names.contacts.insert(recipient.contact.clone(), first);
                }
            }
        }
    }

    /// Resets the state of a check that has switched between probing a target and waiting for
    /// heartbeats (M17).
    ///
    /// A check that is down stays down until it succeeds in its new mode. Any other check becomes
    /// unknown. The wait for a first heartbeat starts at `now`.
    fn change_kind(&mut self, name: &Name, now: WallTime) {
        if let Some(state) = self.states.get_mut(&Subject::Check(name.clone(), None)) {
            state.beat = None;
            state.beat_run_started = None;
            state.beat_failure = None;
            state.beat_started = None;
            state.beat_log = None;
            state.beat_bound = None;
            state.warning.is_raised = false;
            state.warning.is_partial = false;

            if !state.is_failing && state.state != CheckState::Paused {
                state.state = CheckState::Unknown;
                state.since = now;
            }
        }
    }

    /// Gives each new check a unique *history name*, under which its uptime history is stored. A
    /// new check thus does not inherit the history of an earlier check with the same name, unless
    /// that check had the same target too, and was removed recently.
    ///
    /// A history name consists of the check's name, a line feed and a timestamp. Check names
    /// contain no line feed, so the two kinds of name cannot collide.
    ///
    /// Release 0.6 stored no identities, so after an upgrade its checks all appear in `added`.
    /// These checks are recognized by their recorded state, and are skipped.
    fn assign_history_names(&mut self, added: &[&Name], now: WallTime) {
        let checks_with_state: BTreeSet<&Name> =
            self.states.keys().filter_map(Subject::check).collect();
        for &name in added.iter().filter(|it| !checks_with_state.contains(**it)) {
            let Some(identity) = self.identities.checks.get_mut(name) else { continue };
            let returned = self.removed.iter().rposition(|it| {
                it.name == *name
                    && (Some(it.target) == identity.target
                        || !keeps(MonitorRule::HistoryNeedsTarget))
                    && keeps(MonitorRule::HistoryReturns)
            });
            identity.history = Some(match returned {
                Some(index) => self.removed.remove(index).history,
                None => format!("{name}\n{}", now.0).into(),
            });
        }
    }
}

fn are_same_entries(
    previous: &BTreeMap<Name, EntryIdentity>,
    current: &BTreeMap<Name, Definition>,
) -> bool {
    let previous = previous.iter().map(|(name, it)| (name, it.fingerprint, it.target, &it.was));
    let current = current.iter().map(|(name, it)| (name, it.fingerprint, it.target, &it.was));
    previous.eq(current)
}

/// Returns whether the entry `name` was removed and another entry is being renamed to `name`.
fn is_replaced(name: &Name, renames: &BTreeMap<Name, Name>) -> bool {
    !renames.contains_key(name) && renames.values().any(|new| new == name)
}

/// Creates the identity for a definition. The `history` field is left unset.
fn identity(definition: &Definition) -> EntryIdentity {
    let Definition { fingerprint, target, was } = definition.clone();
    EntryIdentity { fingerprint, target, was, ..EntryIdentity::default() }
}

fn is_beat(config: &MonitorConfig, name: &Name) -> bool {
    config.checks.get(name).is_some_and(|check| matches!(check.mode, CheckMode::Beat(_)))
}

fn rename(name: &mut Name, renames: &BTreeMap<Name, Name>) {
    if let Some(new) = renames.get(name) {
        name.clone_from(new);
    }
}

/// Renames the keys of `map`. `new` returns the new key for an old key, or `None` to keep it. All
/// keys change simultaneously, so two keys can be swapped.
pub(crate) fn rename_keys<K: Ord, V>(map: &mut BTreeMap<K, V>, new: impl Fn(&K) -> Option<K>) {
    let mut moved = Vec::new();
    for (key, value) in mem::take(map) {
        match new(&key) {
            Some(key) => moved.push((key, value)),
            None => {
                map.insert(key, value);
            }
        }
    }

    // Insert the moved values last, so that they replace any value that already has their new key.
    map.extend(moved);
}
