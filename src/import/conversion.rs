//! The result of an import. The parser of cluster.yaml judges each entry, so the output is valid,
//! and what it refuses is reported in its words.

use std::collections::BTreeMap;

use quorate_alerting::config::{CHECKS_MAX, CONTACTS_MAX, NAME_BYTES_MAX};
use quorate_config::settings::names::count;
use quorate_config::settings::yaml_edit::YamlValue;
use quorate_config::settings::{ConfigError, cluster};
use quorate_monitor::settings::DOCUMENT_BYTES_MAX;
use quorate_monitor::settings::pages::PAGES_MAX;
use quorate_monitor::settings::silences::SILENCES_MAX;
use quorate_protocol::text::one_line;

use super::draft::EntryDraft;
use super::foreign::{Foreign, is_among};
use super::lists;
use super::notes::{NOTE_BYTES_MAX, Notes};

/// What checks and contacts may take of cluster.yaml; the rest is for nodes and silences.
const ENTRIES_BYTES_MAX: usize = DOCUMENT_BYTES_MAX - (32 << 10);
/// The keys without which a check is not up more often.
const HARMLESS: &str = "group description every timeout confirm fails token";
/// The lists of alternatives: a check is not up more often without one of their items.
const ALTERNATIVES: &str = "resolvers status";

/// An entry whose first key is its kind, or why there is none.
pub(super) type Drafted = Result<EntryDraft, String>;

/// A check or contact that was accepted.
struct Accepted {
    /// How the other tool refers to it.
    id: String,
    name: String,
    entry: EntryDraft,
}

#[derive(Default)]
pub(super) struct Conversion {
    checks: Vec<Accepted>,
    contacts: Vec<Accepted>,
    /// The id and the name of each contact of the other tool, also of those that are left out.
    contact_names: Vec<[String; 2]>,
    /// Each window with its checks.
    silences: Vec<(EntryDraft, Vec<String>)>,
    pages: Vec<EntryDraft>,
    /// The default contacts.
    pub(super) notify: Vec<String>,
    /// The check that stands for the nodes' own connection.
    pub(super) uplink: Option<String>,
    /// The lines of other top-level keys.
    settings: String,
    pub(super) notes: Notes,
    /// Each name that is taken, in lower case after its noun, with the last number that was added to it.
    names: BTreeMap<String, usize>,
    bytes: usize,
    left_out: usize,
}

impl Conversion {
    /// Adds a contact, and returns the name that it got.
    pub(super) fn contact(
        &mut self,
        source: &Foreign,
        [id, wanted]: [&str; 2],
        drafted: Drafted,
    ) -> Option<String> {
        let drafted = within(drafted, self.contacts.len(), CONTACTS_MAX);
        self.contact_names.push([id, wanted].map(str::to_owned));
        let (name, entry) = self.accept("contact", wanted, source, drafted)?;
        self.contacts.push(Accepted { id: id.to_owned(), name: name.clone(), entry });
        Some(name)
    }

    /// Adds a check that alerts the contacts in `notify`, and returns the name that it got. Without
    /// any it alerts nobody, whichever default contacts the cluster has.
    pub(super) fn check(
        &mut self,
        wanted: &str,
        source: &Foreign,
        mut drafted: Drafted,
        notify: &[(&str, &str)],
    ) -> Option<String> {
        if notify.is_empty()
            && let Ok(entry) = &mut drafted
        {
            entry.set("notify", YamlValue::List(Vec::new()));
            entry.note("it alerted nobody, so `notify: []` keeps default contacts from it too");
        }
        self.check_with_default_contacts(wanted, source, drafted, notify)
    }

    /// The same for a check that has no original, and `needs` an earlier check.
    pub(super) fn dependent_check(
        &mut self,
        wanted: &str,
        needed: &str,
        entry: EntryDraft,
        notify: &[(&str, &str)],
    ) -> Option<String> {
        let name = self.check(wanted, &Foreign::default(), Ok(entry), notify)?;
        // An entry is validated alone, so the reference is added afterwards.
        self.checks.last_mut()?.entry.list("needs", &[needed]);
        self.bytes += needed.len() + "    needs: [\"\"]\n".len();
        Some(name)
    }

    /// The same for a check that alerts the default contacts unless `notify` says otherwise. That
    /// list has a sign or nothing, and the id or name of a contact.
    pub(super) fn check_with_default_contacts(
        &mut self,
        wanted: &str,
        source: &Foreign,
        drafted: Drafted,
        notify: &[(&str, &str)],
    ) -> Option<String> {
        let mut names = Vec::new();
        let mut drafted = within(drafted, self.checks.len(), CHECKS_MAX);
        for (sign, id) in notify {
            if let Some(contact) = self.find_contact(id) {
                let name = format!("{sign}{}", contact.name);
                names.retain(|other| *other != name);
                names.push(name);
            } else if let Ok(entry) = &mut drafted {
                entry.lose(&format!("its contact `{}`", self.original_contact_name(id)));
            }
        }
        if let Ok(entry) = &mut drafted {
            entry.move_partial_login_to_header().follow_redirects();
            if names.is_empty() && notify.iter().any(|(sign, _)| sign.is_empty()) {
                entry.note("none of its contacts was converted, so it alerts the default contacts");
            }
        }
        let (name, mut entry) = self.accept("check", wanted, source, drafted)?;
        // Its user decides whether the rest of its conditions is enough.
        entry.switch("paused", entry.has_lost_conditions()).list("notify", &names);
        self.bytes += names.join(", ").len() + "    notify: []\n    paused: true\n".len();
        self.checks.push(Accepted { id: String::new(), name: name.clone(), entry });
        Some(name)
    }

    fn find_contact(&self, id_or_name: &str) -> Option<&Accepted> {
        let by_id = self.contacts.iter().find(|it| it.id == id_or_name);
        by_id.or_else(|| self.contacts.iter().find(|it| it.name == id_or_name))
    }

    /// The name of a contact in the other tool, or `id` if that tool has no such contact.
    fn original_contact_name<'a>(&'a self, id: &'a str) -> &'a str {
        match self.contact_names.iter().find(|[known_id, _]| known_id == id) {
            Some([_, name]) => name,
            None => id,
        }
    }

    /// Adds the top-level keys of `settings`, and returns whether each has a value now.
    pub(super) fn settings(&mut self, settings: &EntryDraft) -> bool {
        let mut has_all = true;
        for (key, value) in &settings.entries {
            let objection = |value| parse(&setting_line(key, &value)).err().map(|it| it.message);
            let Some(why) = objection(value.clone()) else {
                self.settings += &setting_line(key, value);
                continue;
            };
            if let Some(rest) = lists::thinned(key, value, &objection) {
                self.settings += &setting_line(key, &rest.value);
                for item in &rest.lost {
                    self.lose(item);
                }
            } else {
                self.lose(&format!("{key} ({why})"));
                has_all = false;
            }
        }
        has_all
    }

    /// Adds the maintenance window `title` for `checks`. Without any, it would silence the whole
    /// cluster, and is dropped.
    pub(super) fn silence(&mut self, title: &str, drafted: Drafted, checks: &[String]) {
        if checks.is_empty() {
            return;
        }
        if let Ok(new) = &drafted
            && let Some((_, others)) =
                self.silences.iter_mut().find(|(window, _)| window.entries == new.entries)
        {
            for check in checks {
                if !others.contains(check) {
                    others.push(check.clone());
                }
            }
            return;
        }
        let drafted = within(drafted, self.silences.len(), SILENCES_MAX);
        match drafted.and_then(|entry| validated("silence", entry)) {
            Ok(entry) => self.silences.push((entry, checks.to_vec())),
            Err(why) => self.leave_out("maintenance window", title, &why),
        }
    }

    /// Adds the public page of some groups.
    pub(super) fn page(&mut self, title: &str, entry: EntryDraft) {
        match within(validated("page", entry), self.pages.len(), PAGES_MAX) {
            Ok(entry) => {
                for note in &entry.notes {
                    self.notes.add("status page", title, note);
                }
                self.pages.push(entry);
            }
            Err(why) => self.leave_out("status page", title, &why),
        }
    }

    pub(super) fn check_names(&self) -> Vec<String> {
        self.checks.iter().map(|it| it.name.clone()).collect()
    }

    /// Gives a check or a contact a unique name, or notes why it is left out.
    fn accept(
        &mut self,
        noun: &'static str,
        wanted: &str,
        source: &Foreign,
        drafted: Drafted,
    ) -> Option<(String, EntryDraft)> {
        let base = one_line(wanted.trim(), NAME_BYTES_MAX - " 1000".len());
        let base = match base.trim() {
            "" => "unnamed",
            trimmed => trimmed,
        };
        let (name, number) = self.unique(noun, base);
        let mut entry = match self.validate_and_reserve(noun, &name, drafted) {
            Ok(entry) => entry,
            Err(why) => {
                self.leave_out(noun, base, &why);
                return None;
            }
        };
        self.names.insert(name_key(noun, &name), 1);
        self.names.insert(name_key(noun, base), number);
        if name != wanted.trim() {
            entry.note("renamed, because its name was taken or not valid");
        }
        for note in &entry.notes {
            self.notes.add(noun, &name, note);
        }
        self.note_unread(noun, &name, source);
        Some((name, entry))
    }

    /// Validates the entry under `name`, and reserves its room in cluster.yaml.
    fn validate_and_reserve(&mut self, noun: &str, name: &str, drafted: Drafted) -> Drafted {
        let mut entry = drafted?;
        entry.entries.insert(0, ("name".to_owned(), YamlValue::Word(name.to_owned())));
        let entry = validated(noun, entry)?;
        let bytes = self.bytes + section("", &mut std::iter::once(&entry)).len();
        if bytes > ENTRIES_BYTES_MAX {
            return Err("cluster.yaml would be too large".to_owned());
        }
        self.bytes = bytes;
        Ok(entry)
    }

    /// A name that is not taken, and the number at its end.
    fn unique(&self, noun: &str, base: &str) -> (String, usize) {
        let mut name = base.to_owned();
        let mut number = self.names.get(&name_key(noun, base)).copied().unwrap_or(1);
        while self.names.contains_key(&name_key(noun, &name)) {
            number += 1;
            name = format!("{base} {number}");
        }
        (name, number)
    }

    pub(super) fn leave_out(&mut self, noun: &'static str, name: &str, why: &str) {
        self.left_out += 1;
        self.notes.add(noun, name, &format!("left out: {why}"));
    }

    pub(super) fn note_unread(&mut self, noun: &'static str, name: &str, source: &Foreign) {
        for key in source.unread() {
            self.notes.add(noun, name, &format!("not converted: {key}"));
        }
    }

    /// Notes something that belongs to no entry.
    pub(super) fn lose(&mut self, what: &str) {
        self.notes.add_general(&format!("the file: not converted: {what}"));
    }

    pub(super) fn summary(&self, tool: &str) -> String {
        let paused = match self.checks.iter().filter(|it| it.entry.has_lost_conditions()).count() {
            0 => String::new(),
            paused => format!(", {paused} paused for what the comments name"),
        };
        let checks = count(self.checks.len(), "check");
        let contacts = count(self.contacts.len(), "contact");
        let left_out = self.left_out;
        format!("Imported from {tool}: {checks} and {contacts}; {left_out} left out{paused}.")
    }

    /// The lines for cluster.yaml.
    pub(super) fn lines(&self) -> Result<String, String> {
        let mut text = section("checks", &mut self.checks.iter().map(|it| &it.entry))
            + &section("contacts", &mut self.contacts.iter().map(|it| &it.entry));
        if text.is_empty() {
            return Err("it has no check or contact that can be converted".to_owned());
        }
        for (key, list) in &EntryDraft::default().list("notify", &self.notify).entries {
            text += &setting_line(key, list);
        }
        if let Some(name) = &self.uplink {
            text += &setting_line("uplink", &YamlValue::Word(name.clone()));
        }
        let mut silences = Vec::new();
        for (window, checks) in &self.silences {
            let mut entry = EntryDraft { entries: window.entries.clone(), notes: Vec::new() };
            entry.list("checks", checks);
            silences.push(entry);
        }
        text += &self.settings;
        text += &section("pages", &mut self.pages.iter());
        text += &section("silences", &mut silences.iter());
        parse(&text)
            .map_err(|it| format!("it does not fit into a cluster.yaml: {}", it.message))?;
        Ok(text)
    }
}

fn name_key(noun: &str, name: &str) -> String {
    format!("{noun} {name}").to_lowercase()
}

fn setting_line(key: &str, value: &YamlValue) -> String {
    format!("{key}: {}\n", value.to_yaml())
}

fn section(key: &str, entries: &mut dyn Iterator<Item = &EntryDraft>) -> String {
    let mut lines = String::new();
    for entry in entries {
        for (index, (key, value)) in entry.entries.iter().enumerate() {
            lines +=
                &format!("  {} {key}: {}\n", if index == 0 { '-' } else { ' ' }, value.to_yaml());
        }
        for note in entry.lost_conditions() {
            lines += &format!("    # {}\n", one_line(note, NOTE_BYTES_MAX));
        }
    }
    if lines.is_empty() { lines } else { format!("{key}:\n{lines}") }
}

/// `entry` without the list items and options that the parser refuses. Its name and kind cannot be
/// left out, nor what a check expects: it would be up when it should not.
fn validated(noun: &str, mut entry: EntryDraft) -> Drafted {
    while let Err(problem) = parse_entry(noun, &entry) {
        // Each key has one line, and the first of them is line 2.
        let index = problem.line.unwrap_or(0).saturating_sub(2);
        if let Some(rest) = without_refused_items(noun, &entry, index, &problem) {
            entry.entries[index].1 = rest.value;
            for item in &rest.lost {
                if noun == "check" && !is_among(&rest.key, ALTERNATIVES) {
                    entry.lose_evidence(item);
                } else {
                    entry.lose(item);
                }
            }
            continue;
        }
        if !is_optional(&entry, index) {
            return Err(problem.message);
        }
        let (key, _) = entry.entries.remove(index);
        let lost = format!("{key} ({})", problem.message);
        if noun == "check" && !is_among(&key, HARMLESS) {
            entry.lose_evidence(&lost);
        } else {
            entry.lose(&lost);
        }
    }
    Ok(entry)
}

/// The value at `index` without the list items that cause an error on the line of `problem`.
fn without_refused_items(
    noun: &str,
    entry: &EntryDraft,
    index: usize,
    problem: &ConfigError,
) -> Option<lists::Thinned> {
    let (key, value) = entry.entries.get(index)?;
    lists::thinned(key, value, &|candidate| {
        let mut trial = EntryDraft { entries: entry.entries.clone(), notes: Vec::new() };
        trial.entries[index].1 = candidate;
        match parse_entry(noun, &trial) {
            Err(error) if error.line == problem.line => Some(error.message),
            Ok(()) | Err(_) => None,
        }
    })
}

/// Whether the key at `index` may be left out. The first two keys are the name and the kind.
fn is_optional(entry: &EntryDraft, index: usize) -> bool {
    let Some((key, _)) = entry.entries.get(index) else { return false };
    index >= 2 && key != "expect" && key != "invert"
}

fn parse_entry(noun: &str, entry: &EntryDraft) -> Result<(), ConfigError> {
    parse(&section(&format!("{noun}s"), &mut std::iter::once(entry)))
}

/// Parses `lines` as part of the smallest valid document.
fn parse(lines: &str) -> Result<(), ConfigError> {
    let id = "a".repeat(32);
    let node = format!("{{id: a, address: \"a:1\", key: \"SHA256:{id}{id}\", storage: {id}}}");
    cluster::parse(&format!("{lines}cluster: a\nid: {id}\nnodes: [{node}]\n"), "").map(drop)
}

fn within(drafted: Drafted, count: usize, most: usize) -> Drafted {
    if count < most { drafted } else { Err(format!("a cluster has at most {most}")) }
}
