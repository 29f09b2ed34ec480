//! Describes the changes of an edit in sentences, for people who do not read the file.

use super::comparison::{ChangeKind, SettingChange, WINDOWS};
use crate::keys::{Mapping, Shape};
use crate::service::STOPPED_KEY;
use crate::yaml_edit::places::noun_of;
use crate::{cluster, names};

/// What an edit does to an entry or a section.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Verb {
    Add,
    Remove,
    Rename,
    Pause,
    Resume,
    Stop,
    Start,
    BeginStandby,
    EndStandby,
    Change,
}

impl Verb {
    /// Returns the verb in the present and in the past tense.
    fn forms(self) -> [&'static str; 2] {
        match self {
            Self::Add => ["adds", "added"],
            Self::Remove => ["removes", "removed"],
            Self::Rename => ["renames", "renamed"],
            Self::Pause => ["pauses", "paused"],
            Self::Resume => ["resumes", "resumed"],
            Self::Stop => ["stops", "stopped"],
            Self::Start => ["starts", "started"],
            Self::BeginStandby => ["begins the standby of", "began the standby of"],
            Self::EndStandby => ["ends the standby of", "ended the standby of"],
            Self::Change => ["changes", "changed"],
        }
    }
}

/// One verb, and the entries of one section to which it applies.
struct Clause<'a> {
    verb: Verb,
    section: &'a str,
    /// It is empty if the section is not a list of entries.
    entries: Vec<String>,
}

impl Clause<'_> {
    /// Returns what follows the verb. `list` joins the names of the entries.
    fn object(&self, list: fn(&[&str]) -> String) -> String {
        let entries: Vec<_> = self.entries.iter().map(String::as_str).collect();
        let noun = noun_of(self.section);
        match (entries.len(), self.section) {
            (0, "notify") => "the default contacts".to_owned(),
            (0, "public") => "the public page".to_owned(),
            (0, "web") => "the web access".to_owned(),
            (0, section) => format!("the {}", section.replace('_', " ")),
            (1, _) => format!("the {noun} {}", entries[0]),
            _ => format!("the {noun}s {}", list(&entries)),
        }
    }
}

/// Returns one line about a committed edit, such as "paused the checks shop and wiki".
pub fn summary(changes: &[SettingChange]) -> String {
    let describe = |clause: &Clause<'_>| {
        let [_, past] = clause.verb.forms();
        format!("{past} {}", clause.object(|all| names::abridged(all, all.len())))
    };
    let clauses: Vec<_> = clauses(changes).iter().map(describe).collect();
    if clauses.is_empty() {
        "changed only comments or the layout".into()
    } else {
        clauses.join("; ")
    }
}

/// Returns phrases that name every change, such as "adds the contact ops".
pub fn listing(changes: &[SettingChange]) -> Vec<String> {
    let describe = |clause: &Clause<'_>| {
        let [present, _] = clause.verb.forms();
        format!("{present} {}", clause.object(names::listed))
    };
    clauses(changes).iter().map(describe).collect()
}

/// Returns a sentence for each of `changes` that concerns a secret.
pub fn of_secrets(changes: &[SettingChange]) -> Vec<String> {
    let describe = |SettingChange { path, kind, .. }: &SettingChange| {
        let place = match path.as_slice() {
            [list, name, keys @ ..] if entry_mapping(list).is_some() => {
                format!("`{}` of the {} `{name}`", keys.join("."), noun_of(list))
            }
            keys => format!("`{}`", keys.join(".")),
        };
        let outcome = match kind {
            ChangeKind::Added => "is added",
            ChangeKind::Removed => "is removed",
            ChangeKind::Changed | ChangeKind::Switched(_) | ChangeKind::Renamed(_) => "changes",
        };
        format!("the secret in {place} {outcome}")
    };
    changes.iter().filter(|change| change.has_secret).map(describe).collect()
}

/// Returns a sentence for each maintenance window that `changes` remove.
pub(super) fn of_removed_windows(changes: &[SettingChange]) -> Vec<String> {
    let removed =
        changes.iter().filter(|it| it.path[0] == WINDOWS && it.kind == ChangeKind::Removed);
    removed.map(|it| format!("the maintenance window `{}` is removed", it.path[1])).collect()
}

fn clauses(changes: &[SettingChange]) -> Vec<Clause<'_>> {
    let mut clauses: Vec<Clause<'_>> = Vec::new();
    // A change within an entry belongs together with the other changes within that entry.
    let is_same_subject = |one: &SettingChange, other: &SettingChange| {
        one.path.len() > 2 && other.path.len() > 2 && one.path[..2] == other.path[..2]
    };

    for within in changes.chunk_by(is_same_subject) {
        let section = within[0].path[0].as_str();
        let (verb, entry) = match entry_mapping(section) {
            Some(mapping) if within[0].path.len() > 1 => {
                let (verb, entry) = of_entry(mapping, within);
                (verb, Some(entry))
            }
            None if section == STOPPED_KEY => {
                let verb =
                    if within[0].kind == ChangeKind::Added { Verb::Stop } else { Verb::Start };
                (verb, within[0].path.get(1).cloned())
            }
            Some(_) | None => (Verb::Change, None),
        };
        match clauses.iter_mut().find(|it| it.verb == verb && it.section == section) {
            Some(clause) => clause.entries.extend(entry),
            None => clauses.push(Clause { verb, section, entries: Vec::from_iter(entry) }),
        }
    }
    clauses
}

/// Describes `changes`, which is the change of a whole entry, or the changes within one entry.
fn of_entry(mapping: &Mapping, changes: &[SettingChange]) -> (Verb, String) {
    let SettingChange { path, kind, .. } = &changes[0];
    let name = path[1].clone();
    let is_about_pause = changes.len() == 1 && path[2..] == ["paused"];
    let is_about_standby = changes.len() == 1 && path[2..] == ["standby"];
    match kind {
        ChangeKind::Switched(true) | ChangeKind::Added if is_about_standby => {
            return (Verb::BeginStandby, name);
        }
        ChangeKind::Switched(false) | ChangeKind::Removed if is_about_standby => {
            return (Verb::EndStandby, name);
        }
        ChangeKind::Switched(true) if is_about_pause => return (Verb::Pause, name),
        ChangeKind::Switched(false) | ChangeKind::Removed if is_about_pause => {
            return (Verb::Resume, name);
        }
        _ if path.len() > 2 => {}
        ChangeKind::Added => return (Verb::Add, name),
        ChangeKind::Removed => return (Verb::Remove, name),
        ChangeKind::Renamed(old) => return (Verb::Rename, format!("{old} to {name}")),
        ChangeKind::Changed | ChangeKind::Switched(_) => return (Verb::Change, name),
    }

    let mut labels: Vec<_> = changes.iter().map(|it| label_of_key(mapping, &it.path[2])).collect();
    labels.dedup();
    (Verb::Change, format!("{name} ({})", labels.join(", ")))
}

/// Returns the label that the key `name` has in a form.
fn label_of_key<'a>(mapping: &Mapping, name: &'a str) -> &'a str {
    mapping.get(name).and_then(|key| key.form.target.or(key.form.label)).unwrap_or(name)
}

/// Returns the keys of an entry, if the top-level key `section` is a list of entries.
fn entry_mapping(section: &str) -> Option<&'static Mapping> {
    let key = cluster::file().top.get(section)?;
    if matches!(key.shape, Shape::Entries(_)) { key.mapping } else { None }
}
