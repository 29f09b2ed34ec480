//! Which check or contact is which, from one revision of cluster.yaml to the next (M16, M17).
//!
//! The record has a fingerprint of each entry. If one name disappears and another appears with the
//! same fingerprint, the entry was renamed; the key `was` states that where more has changed. This
//! needs only the record and the present revision, so any master, and any reader, finds the same
//! renames, however many revisions it has missed.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;

use quorate_protocol::text::Name;
use quorate_protocol::time::WallTime;
use serde::{Deserialize, Serialize};

use crate::config::{CheckMode, MonitorConfig};
use crate::mutant::{MonitorRule, keeps};
use crate::record::{CheckState, Incident, Record, Subject};

/// What identifies an entry of cluster.yaml, apart from its name.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Definition {
    /// A hash of its keys, without those that name other entries or only affect how it is shown.
    pub fingerprint: u32,
    /// Its previous name, if the entry states one.
    pub was: Option<Name>,
}

/// Something for each check and each contact, by name.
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

/// What the record knows of an entry.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct EntryIdentity {
    fingerprint: u32,
    /// The `was` of the entry, which has been applied already.
    #[serde(skip_serializing_if = "Option::is_none")]
    was: Option<Name>,
    /// The name under which the uptime history has this check, if that is not its present name.
    #[serde(skip_serializing_if = "Option::is_none")]
    history: Option<Name>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    is_beat: bool,
}

/// The names with which an incident began, where they differ from the present ones.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct FirstNames {
    #[serde(skip_serializing_if = "Option::is_none")]
    subject: Option<Subject>,
    /// By the present name of each recipient.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    contacts: BTreeMap<Name, Name>,
    /// The name under which the uptime history has the check. It is set when the incident is
    /// archived, or the check is removed.
    #[serde(skip_serializing_if = "Option::is_none")]
    history: Option<Name>,
}

impl FirstNames {
    pub(crate) fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// New names by old names.
pub type Renames = ByEntry<Name>;

impl Renames {
    /// The present name of `subject`.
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
            | Subject::Quorum(_) => {}
        }
        subject
    }

    /// Moves the values of the renamed subjects to their present names.
    pub(crate) fn apply_to<V>(&self, map: &mut BTreeMap<Subject, V>) {
        rename_keys(map, |old| {
            let new = self.of(old);
            if new == *old { None } else { Some(new) }
        });
    }
}

impl Incident {
    /// Its subject under the name with which it began. Receivers know it by that name.
    pub fn first_subject(&self) -> &Subject {
        self.first_names.subject.as_ref().unwrap_or(&self.subject)
    }

    /// The name that `contact` had when it became a recipient.
    pub fn first_name_of<'a>(&'a self, contact: &'a Name) -> &'a Name {
        self.first_names.contacts.get(contact).unwrap_or(contact)
    }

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
    /// Follows the edits that have led to `config`: renames, and checks that have become beats or
    /// ceased to be. Returns the renames, or `None` if the record was up to date.
    pub fn follow_edits(&mut self, config: &MonitorConfig, now: WallTime) -> Option<Renames> {
        if self.follows(config) {
            return None;
        }
        let known = mem::take(&mut self.identities);
        let wanted = &config.definitions;
        let renames = Renames {
            checks: find_renames(&known.checks, &wanted.checks),
            contacts: find_renames(&known.contacts, &wanted.contacts),
        };
        // The incidents of a removed check are not those of the next check with its name.
        for incident in &mut self.incidents {
            let Some(name) = incident.subject.check() else { continue };
            let is_kept = wanted.checks.contains_key(name) || renames.checks.contains_key(name);
            let before = known.checks.get(name);
            if before.is_none() || !is_kept {
                let history = before.and_then(|it| it.history.as_ref()).unwrap_or(name);
                incident.first_names.history.get_or_insert_with(|| history.clone());
            }
        }
        self.rename(&renames);
        self.identities.contacts =
            wanted.contacts.iter().map(|(name, it)| (name.clone(), identity(it))).collect();
        let mut known = known.checks;
        let mut new = Vec::new();
        for (old, identity) in &mut known {
            identity.history.get_or_insert_with(|| old.clone());
        }
        rename_keys(&mut known, |name| renames.checks.get(name).cloned());
        for (name, definition) in &wanted.checks {
            let mut entry =
                EntryIdentity { is_beat: is_beat(config, name), ..identity(definition) };
            match known.remove(name) {
                Some(before) => {
                    entry.history = before.history.filter(|history| history != name);
                    if before.is_beat != entry.is_beat && keeps(MonitorRule::BeatsStartAnew) {
                        self.change_kind(name, now);
                    }
                }
                None => new.push(name),
            }
            self.identities.checks.insert(name.clone(), entry);
        }
        self.give_histories(&new, now);
        Some(renames)
    }

    /// Whether [`Self::follow_edits`] has nothing to do.
    pub fn follows(&self, config: &MonitorConfig) -> bool {
        are_same_entries(&self.identities.checks, &config.definitions.checks)
            && are_same_entries(&self.identities.contacts, &config.definitions.contacts)
    }

    /// The subject under which the uptime history has `subject`.
    pub fn history_of(&self, subject: &Subject) -> Subject {
        if let Subject::Check(name, node) = subject
            && let Some(history) = self.history_name(name)
        {
            return Subject::Check(history.clone(), node.clone());
        }
        subject.clone()
    }

    /// `incident` as the history keeps it: it still finds its check after later renames.
    pub fn archived(&self, incident: &Incident) -> Incident {
        let mut kept = Incident { recipients: Vec::new(), ..incident.clone() };
        kept.first_names.contacts.clear();
        if kept.first_names.history.is_none()
            && let Some(check) = incident.subject.check()
        {
            kept.first_names.history = self.history_name(check).cloned();
        }
        kept
    }

    /// The incidents of this record and the `archived` ones, each once, oldest first, and with the
    /// present names of their checks. Those of a removed check are left out once its name is taken.
    pub fn with_archived(&self, mut archived: Vec<Incident>) -> Vec<Incident> {
        let checks = &self.identities.checks;
        let present: BTreeMap<&Name, &Name> =
            checks.iter().map(|(name, it)| (it.history.as_ref().unwrap_or(name), name)).collect();
        archived.retain(|it| self.incident(it.number).is_none());
        archived.retain_mut(|it| self.follow_history(it, &present));
        let mut own = self.incidents.clone();
        own.retain_mut(|it| it.first_names.history.is_none() || self.follow_history(it, &present));
        archived.append(&mut own);
        archived.sort_by_key(|incident| incident.number);
        archived
    }

    /// Gives `incident` the present name of its check, which `present` has by the name of its
    /// history. Returns false if the check was removed, and another check has taken its name.
    fn follow_history(&self, incident: &mut Incident, present: &BTreeMap<&Name, &Name>) -> bool {
        let mut subject = incident.subject.clone();
        let (Subject::Check(name, _) | Subject::Unwatched(name, _)) = &mut subject else {
            return true;
        };
        let history = incident.first_names.history.as_ref().unwrap_or(name);
        let Some(&new) = present.get(history) else {
            return !self.identities.checks.contains_key(name);
        };
        name.clone_from(new);
        incident.rename(subject);
        true
    }

    /// The present name of the check that was called `old`: at first, before its last stated
    /// rename, or when one of these `incidents` began.
    pub fn renamed<'a>(&'a self, old: &str, incidents: &'a [Incident]) -> Option<&'a Name> {
        let checks = &self.identities.checks;
        let latest = incidents.iter().rfind(|it| is_called(it.first_subject().check(), old));
        if let Some(incident) = latest
            && let Some(name) = incident.subject.check()
            && checks.contains_key(name)
        {
            return Some(name);
        }
        checks
            .iter()
            .find(|(_, it)| is_called(it.history.as_ref(), old) || is_called(it.was.as_ref(), old))
            .map(|(name, _)| name)
    }

    fn history_name(&self, check: &Name) -> Option<&Name> {
        self.identities.checks.get(check)?.history.as_ref()
    }

    /// Replaces the names in every part of the record.
    fn rename(&mut self, renames: &Renames) {
        renames.apply_to(&mut self.states);
        let silenced = self.silences.iter_mut().filter_map(|silence| silence.check.as_mut());
        let noted = self.notes.iter_mut().filter_map(|note| note.check.as_mut());
        for name in silenced.chain(noted) {
            rename(name, &renames.checks);
        }
        self.contacts.retain(|state| !is_replaced(&state.name, &renames.contacts));
        for state in &mut self.contacts {
            rename(&mut state.name, &renames.contacts);
        }
        self.contacts.sort_by(|one, other| one.name.cmp(&other.name));
        for incident in &mut self.incidents {
            incident.rename(renames.of(&incident.subject));
            // A removed contact may have left a recipient of the same name behind.
            incident.recipients.retain(|it| !is_replaced(&it.contact, &renames.contacts));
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

    /// A check has become a beat, or a probe. An outage lasts until the new kind ends it; otherwise
    /// the time for the first beat begins now (M17).
    fn change_kind(&mut self, name: &Name, now: WallTime) {
        if let Some(state) = self.states.get_mut(&Subject::Check(name.clone(), None)) {
            state.beat = None;
            state.beat_failure = None;
            state.beat_started = None;
            state.beat_log = None;
            state.beat_bound = None;
            state.warning.is_raised = false;
            if !state.is_failing && state.state != CheckState::Paused {
                state.state = CheckState::Unknown;
                state.since = now;
            }
        }
    }

    /// Gives each new check a history of its own, since an earlier check may have had its name. The
    /// name of that history contains a line feed, which no name of a check does. A check that has a
    /// state keeps its history: it only looks new because release 0.6 recorded no identities.
    fn give_histories(&mut self, new: &[&Name], now: WallTime) {
        let judged: BTreeSet<&Name> = self.states.keys().filter_map(Subject::check).collect();
        for &name in new.iter().filter(|it| !judged.contains(**it)) {
            if let Some(identity) = self.identities.checks.get_mut(name) {
                identity.history = Some(format!("{name}\n{}", now.0).into());
            }
        }
    }
}

fn are_same_entries(
    known: &BTreeMap<Name, EntryIdentity>,
    wanted: &BTreeMap<Name, Definition>,
) -> bool {
    let known = known.iter().map(|(name, it)| (name, it.fingerprint, &it.was));
    let wanted = wanted.iter().map(|(name, it)| (name, it.fingerprint, &it.was));
    known.eq(wanted)
}

/// Whether `name` is `wanted`, apart from the second line that the name of a history may have.
fn is_called(name: Option<&Name>, wanted: &str) -> bool {
    name.is_some_and(|it| it.lines().next() == Some(wanted))
}

/// Whether the entry `name` was removed, and a renamed entry takes its name.
fn is_replaced(name: &Name, renames: &BTreeMap<Name, Name>) -> bool {
    !renames.contains_key(name) && renames.values().any(|new| new == name)
}

/// The names that have disappeared and appeared with one fingerprint.
#[derive(Default)]
struct AlikeEntries<'a> {
    old: Vec<&'a Name>,
    new: Vec<&'a Name>,
}

/// The new names of the entries that were renamed, by their old names.
fn find_renames(
    known: &BTreeMap<Name, EntryIdentity>,
    wanted: &BTreeMap<Name, Definition>,
) -> BTreeMap<Name, Name> {
    let mut renames = BTreeMap::new();
    if !keeps(MonitorRule::Renames) {
        return renames;
    }
    // A `was` has its effect once: it may stay in the entry, also through a further rename.
    let applied: BTreeSet<&Name> = known.values().filter_map(|it| it.was.as_ref()).collect();
    for (name, definition) in wanted {
        if let Some(was) = &definition.was
            && known.contains_key(was)
            && !applied.contains(was)
        {
            renames.insert(was.clone(), name.clone());
        }
    }
    // No entry takes the name of a known entry, unless that entry is renamed too.
    while let Some(old) = renames
        .iter()
        .find(|(_, new)| known.contains_key(*new) && !renames.contains_key(*new))
        .map(|(old, _)| old.clone())
    {
        renames.remove(&old);
    }
    let mut alike: BTreeMap<u32, AlikeEntries<'_>> = BTreeMap::new();
    for (name, identity) in known {
        if !wanted.contains_key(name) && !renames.contains_key(name) {
            alike.entry(identity.fingerprint).or_default().old.push(name);
        }
    }
    let taken: BTreeSet<Name> = renames.values().cloned().collect();
    for (name, definition) in wanted {
        if !known.contains_key(name) && !taken.contains(name) {
            alike.entry(definition.fingerprint).or_default().new.push(name);
        }
    }
    // A fingerprint shows a rename only if it is unambiguous.
    for entries in alike.values() {
        if let [old] = entries.old[..]
            && let [new] = entries.new[..]
        {
            renames.insert(Name::clone(old), Name::clone(new));
        }
    }
    renames
}

fn identity(Definition { fingerprint, was }: &Definition) -> EntryIdentity {
    EntryIdentity { fingerprint: *fingerprint, was: was.clone(), ..EntryIdentity::default() }
}

fn is_beat(config: &MonitorConfig, name: &Name) -> bool {
    config.checks.get(name).is_some_and(|check| matches!(check.mode, CheckMode::Beat(_)))
}

fn rename(name: &mut Name, renames: &BTreeMap<Name, Name>) {
    if let Some(new) = renames.get(name) {
        name.clone_from(new);
    }
}

/// Moves each value for whose key `new` returns another one, all at once.
pub(crate) fn rename_keys<K: Ord, V>(map: &mut BTreeMap<K, V>, new: impl Fn(&K) -> Option<K>) {
    let mut moved = Vec::new();
    for (key, value) in mem::take(map) {
        match new(&key) {
            Some(key) => moved.push((key, value)),
            None => drop(map.insert(key, value)),
        }
    }
    map.extend(moved);
}
