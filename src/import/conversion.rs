//! `Conversion` collects the checks, contacts, silences and pages that an import produces, and
//! writes them as lines for cluster.yaml.
//!
//! Every entry is validated with the real parser of cluster.yaml, so the output is always valid. If
//! the parser rejects an entry or one of its options, that part is left out, and the parser's error
//! message is reported.
//!
//! `accept` takes a check or contact through these steps:
//!
//! 1. `UniqueNames` chooses its name.
//! 2. `validated` removes the parts that the parser rejects. A check that could then miss an outage
//!    is paused.
//! 3. The entry is left out if cluster.yaml would become too large.
//!
//! Each entry is validated on its own, so references to other entries (`notify`, `needs`) are added
//! only afterwards. Finally, `lines` parses all entries together.
//!
//! In this file, the parameter `noun` is the kind of an entry, such as `check` or `contact`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use quorate_alerting::config::{CHECKS_MAX, CONTACTS_MAX, NAME_BYTES_MAX};
use quorate_monitor::settings::DOCUMENT_BYTES_MAX;
use quorate_monitor::settings::pages::PAGES_MAX;
use quorate_monitor::settings::silences::SILENCES_MAX;
use quorate_protocol::text::one_line;
use quorate_settings::cluster::ClusterDocument;
use quorate_settings::names::count;
use quorate_settings::yaml_edit::YamlValue;
use quorate_settings::{ConfigError, YamlText};

use super::draft::EntryDraft;
use super::foreign::{Foreign, is_among};
use super::lists;
use super::notes::{NOTE_BYTES_MAX, Notes};

/// The maximum total size of the checks and contacts in cluster.yaml, in bytes. It leaves 32 KiB of
/// the file for nodes and silences.
const ENTRIES_BYTES_MAX: usize = DOCUMENT_BYTES_MAX - (32 << 10);
/// The keys that can safely be dropped from an imported check. Dropping them cannot make the check
/// miss an outage.
const HARMLESS: &str = "group description every timeout confirm fails token";
/// The keys whose values are lists of alternatives, such as the accepted status codes. Dropping an
/// item from such a list is safe, because it can only make the check stricter. It cannot turn a
/// "down" into an "up".
const ALTERNATIVES: &str = "resolvers status";
/// The number of the line that holds an entry's first key, in the YAML text that `parse_entry`
/// builds. Line 1 is the section header, such as `checks:`. Each key then takes one line.
const FIRST_KEY_LINE: usize = 2;
/// The number of leading keys that an entry cannot do without. For a check or contact, these are
/// its name and its kind.
const LEADING_KEYS: usize = 2;

/// A converted entry, or the reason why the original cannot be converted. The first key of the
/// entry is its kind, such as `http` or `email`.
pub(super) type Drafted = Result<EntryDraft, String>;

/// A check or contact that has passed validation.
struct Accepted {
    /// The id by which the source tool refers to a contact. It is empty for a check.
    id: String,
    name: String,
    entry: EntryDraft,
}

/// A contact as it is known in the source tool.
struct OriginalContact {
    id: String,
    name: String,
}

/// A maintenance window that has passed validation.
struct Silence {
    window: EntryDraft,
    /// The names of the checks that the window silences.
    checks: Vec<String>,
}

/// Gives each check and contact a unique name. Duplicates are numbered, as in `web 2` and `web 3`.
/// Both fields store names in the form that `name_key` returns.
#[derive(Default)]
struct UniqueNames {
    taken: BTreeSet<String>,
    /// For each base name, the last number that was appended to it. `next_free` continues counting
    /// from there.
    last_numbers: BTreeMap<String, usize>,
}

impl UniqueNames {
    /// Returns an unused name and its number. That is `(base, 1)` if `base` is free. Otherwise a
    /// number is appended, as in `("web 2", 2)`.
    fn next_free(&self, noun: &str, base: &str) -> (String, usize) {
        let mut name = base.to_owned();
        let mut number = self.last_numbers.get(&name_key(noun, base)).copied().unwrap_or(1);
        while self.taken.contains(&name_key(noun, &name)) {
            number += 1;
            name = format!("{base} {number}");
        }
        (name, number)
    }

    /// Marks `name` as taken. `name` and `number` are what `next_free` has returned for `base`.
    fn reserve(&mut self, noun: &str, base: &str, name: &str, number: usize) {
        self.taken.insert(name_key(noun, name));
        self.last_numbers.insert(name_key(noun, base), number);
    }
}

/// The result of an import so far.
#[derive(Default)]
pub(super) struct Conversion {
    checks: Vec<Accepted>,
    contacts: Vec<Accepted>,
    /// All contacts of the source tool, including those that could not be converted.
    original_contacts: Vec<OriginalContact>,
    silences: Vec<Silence>,
    pages: Vec<EntryDraft>,
    /// The default contacts.
    pub(super) notify: Vec<String>,
    /// The converted contacts among those that the source marks as defaults, or `None` if it marks
    /// none.
    pub(super) marked_contacts: Option<Vec<String>>,
    /// Whether the source is a part of a configuration, which does not show whom a check alerted.
    pub(super) lacks_contacts: bool,
    /// The name of the check that tests the nodes' own internet connection.
    pub(super) uplink: Option<String>,
    /// The YAML lines for the top-level keys of cluster.yaml that have no field of their own in
    /// this struct.
    settings: String,
    pub(super) notes: Notes,
    names: UniqueNames,
    /// The number of bytes that the accepted checks and contacts take in cluster.yaml.
    bytes: usize,
    /// The number of entries that could not be converted.
    left_out: usize,
}

impl Conversion {
    /// Adds a contact, and returns its final name, or `None` if it is left out.
    ///
    /// - `source` is the contact in the source tool. Its unread keys are reported as not converted.
    /// - `id` is the contact's id in the source tool.
    /// - `wanted` is the preferred name.
    pub(super) fn contact(
        &mut self,
        source: &Foreign,
        [id, wanted]: [&str; 2],
        drafted: Drafted,
    ) -> Option<String> {
        let drafted = within_limit(drafted, self.contacts.len(), CONTACTS_MAX);
        self.original_contacts.push(OriginalContact { id: id.to_owned(), name: wanted.to_owned() });
        let (name, entry) = self.accept("contact", wanted, source, drafted)?;
        self.contacts.push(Accepted { id: id.to_owned(), name: name.clone(), entry });
        Some(name)
    }

    /// Adds a check that alerts the contacts in `notify`, and returns the check's final name. If
    /// `notify` is empty, the check alerts nobody, not even the cluster's default contacts, unless
    /// the source lacks its contacts.
    ///
    /// `check_with_default_contacts` describes the items of `notify`.
    pub(super) fn check(
        &mut self,
        wanted: &str,
        source: &Foreign,
        mut drafted: Drafted,
        notify: &[(&str, &str)],
    ) -> Option<String> {
        if notify.is_empty()
            && !self.lacks_contacts
            && let Ok(entry) = &mut drafted
        {
            entry.set("notify", YamlValue::List(Vec::new()));
            entry.note("it alerted nobody, so `notify: []` keeps default contacts from it too");
        }
        self.check_with_default_contacts(wanted, source, drafted, notify)
    }

    /// Like the method `check`, but adds a check that depends on the existing check named `needed`.
    /// This is for extra checks that have no counterpart in the source tool.
    pub(super) fn dependent_check(
        &mut self,
        wanted: &str,
        needed: &str,
        entry: EntryDraft,
        notify: &[(&str, &str)],
    ) -> Option<String> {
        let name = self.check(wanted, &Foreign::default(), Ok(entry), notify)?;
        // Add `needs` only after the validation. Each entry is validated on its own, so a reference
        // to another check would be rejected.
        self.checks.last_mut()?.entry.list("needs", &[needed]);
        self.bytes += needed.len() + "    needs: [\"\"]\n".len();
        Some(name)
    }

    /// Adds a check that alerts the default contacts unless `notify` overrides them, and returns
    /// its final name.
    ///
    /// Each item of `notify` is a pair of a prefix and the id or name of a contact:
    ///
    /// - `+` alerts the contact in addition to the default contacts.
    /// - `-` excludes the contact from the default contacts.
    /// - An empty prefix alerts the contact instead of the default contacts.
    pub(super) fn check_with_default_contacts(
        &mut self,
        wanted: &str,
        source: &Foreign,
        drafted: Drafted,
        notify: &[(&str, &str)],
    ) -> Option<String> {
        let mut drafted = within_limit(drafted, self.checks.len(), CHECKS_MAX);

        // Look up the final name of each contact. If an item is repeated, keep the last one.
        let mut names = Vec::new();
        for (sign, id) in notify {
            if let Some(contact) = self.find_contact(id) {
                let name = format!("{sign}{}", contact.name);
                names.retain(|other| *other != name);
                names.push(name);
            } else if let Ok(entry) = &mut drafted {
                entry.note_lost(&format!("its contact `{}`", self.original_contact_name(id)));
            }
        }

        if let Ok(entry) = &mut drafted {
            entry.move_partial_login_to_header().note_loopback_target().follow_redirects();
            if names.is_empty() && notify.iter().any(|(sign, _)| sign.is_empty()) {
                entry.note("none of its contacts was converted, so it alerts the default contacts");
            }
        }

        let (name, mut entry) = self.accept("check", wanted, source, drafted)?;

        // Pause the check if one of its original conditions could not be converted. The user has to
        // decide whether the remaining conditions are sufficient.
        entry.switch("paused", entry.has_lost_conditions()).list("notify", &names);
        self.bytes += names.join(", ").len() + "    notify: []\n    paused: true\n".len();
        self.checks.push(Accepted { id: String::new(), name: name.clone(), entry });
        Some(name)
    }

    /// Returns whether a further check would exceed the limit. If so, the check `wanted` is counted
    /// as left out, and need not be converted.
    pub(super) fn skips_check(&mut self, wanted: &str) -> bool {
        if self.checks.len() < CHECKS_MAX {
            return false;
        }
        self.accept("check", wanted, &Foreign::default(), Err(over_limit(CHECKS_MAX)));
        true
    }

    fn find_contact(&self, id_or_name: &str) -> Option<&Accepted> {
        let by_id = self.contacts.iter().find(|contact| contact.id == id_or_name);
        by_id.or_else(|| self.contacts.iter().find(|contact| contact.name == id_or_name))
    }

    /// Returns the name of the contact `id` in the source tool, or `id` itself if that tool has no
    /// such contact.
    fn original_contact_name<'a>(&'a self, id: &'a str) -> &'a str {
        match self.original_contacts.iter().find(|contact| contact.id == id) {
            Some(contact) => &contact.name,
            None => id,
        }
    }

    /// Adds the entries of `settings` as top-level keys of cluster.yaml. Invalid list items are
    /// dropped. Returns false if a whole key had to be dropped.
    pub(super) fn settings(&mut self, settings: &EntryDraft) -> bool {
        let mut has_all = true;
        for (key, value) in &settings.entries {
            let parse_error =
                |value| parse(&setting_line(key, &value)).err().map(|error| error.message);
            let Some(why) = parse_error(value.clone()) else {
                self.settings += &setting_line(key, value);
                continue;
            };

            // The value is invalid. If it is a list, try to keep its valid items and drop the
            // others.
            if let Some(rest) = lists::without_invalid_items(key, value, &parse_error) {
                self.settings += &setting_line(key, &rest.value);
                for item in &rest.lost {
                    self.note_lost(item);
                }
            } else {
                self.note_lost(&format!("{key} ({why})"));
                has_all = false;
            }
        }

        has_all
    }

    /// Adds the maintenance window `title` as a silence for `checks`. Does nothing if `checks` is
    /// empty, because a silence that names no checks would apply to all of them.
    pub(super) fn silence(&mut self, title: &str, drafted: Drafted, checks: &[String]) {
        if checks.is_empty() {
            return;
        }

        // If an identical window exists, add the checks to that one.
        if let Ok(new) = &drafted
            && let Some(existing) =
                self.silences.iter_mut().find(|silence| silence.window.entries == new.entries)
        {
            for check in checks {
                if !existing.checks.contains(check) {
                    existing.checks.push(check.clone());
                }
            }
            return;
        }

        let drafted = within_limit(drafted, self.silences.len(), SILENCES_MAX);
        match drafted.and_then(|entry| validated("silence", entry)) {
            Ok(window) => self.silences.push(Silence { window, checks: checks.to_vec() }),
            Err(why) => self.leave_out("maintenance window", title, &why),
        }
    }

    /// Adds a public status page, which shows some groups of checks.
    pub(super) fn page(&mut self, title: &str, entry: EntryDraft) {
        match within_limit(validated("page", entry), self.pages.len(), PAGES_MAX) {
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
        self.checks.iter().map(|check| check.name.clone()).collect()
    }

    /// Validates a check or contact, and gives it a unique name that is based on `wanted`. `noun`
    /// is `check` or `contact`. Returns the name and the entry. If the entry is invalid, reports
    /// the reason and returns `None`.
    fn accept(
        &mut self,
        noun: &'static str,
        wanted: &str,
        source: &Foreign,
        drafted: Drafted,
    ) -> Option<(String, EntryDraft)> {
        // Leave room for the number that may be appended to make the name unique.
        let base = one_line(wanted.trim(), NAME_BYTES_MAX - " 1000".len());
        let base = match base.trim() {
            "" => "unnamed",
            trimmed => trimmed,
        };
        let (name, number) = self.names.next_free(noun, base);

        let mut entry = match self.validate_and_reserve(noun, &name, drafted) {
            Ok(entry) => entry,
            Err(why) => {
                self.leave_out(noun, base, &why);
                return None;
            }
        };

        self.names.reserve(noun, base, &name, number);
        if name != wanted.trim() {
            entry.note("renamed, because its name was taken or not valid");
        }

        for note in &entry.notes {
            self.notes.add(noun, &name, note);
        }
        self.note_unread(noun, &name, source);
        Some((name, entry))
    }

    /// Gives the entry the name `name`, validates it, and adds its size to `self.bytes`. Fails if
    /// cluster.yaml would become too large.
    fn validate_and_reserve(&mut self, noun: &str, name: &str, drafted: Drafted) -> Drafted {
        let mut entry = drafted?;
        entry.entries.insert(0, ("name".to_owned(), YamlValue::Word(name.to_owned())));
        let bytes_with = |entry: &EntryDraft| {
            let bytes = self.bytes + section("", &mut std::iter::once(entry)).len();
            if bytes <= ENTRIES_BYTES_MAX {
                Ok(bytes)
            } else {
                Err("cluster.yaml would be too large")
            }
        };

        // An entry that does not fit need not be validated. Validation may add comments, though.
        bytes_with(&entry)?;
        let entry = validated(noun, entry)?;
        self.bytes = bytes_with(&entry)?;
        Ok(entry)
    }

    /// Reports that the entry `name` could not be converted at all.
    pub(super) fn leave_out(&mut self, noun: &'static str, name: &str, why: &str) {
        self.left_out += 1;
        self.notes.add(noun, name, &format!("left out: {why}"));
    }

    /// Reports the keys of `source` that the converter has not read.
    pub(super) fn note_unread(&mut self, noun: &'static str, name: &str, source: &Foreign) {
        for key in source.unread() {
            self.notes.add(noun, name, &format!("not converted: {key}"));
        }
    }

    /// Reports that `what`, which belongs to no single entry, was not converted.
    pub(super) fn note_lost(&mut self, what: &str) {
        self.notes.add_general(&format!("the file: not converted: {what}"));
    }

    /// Returns the sentence that sums up the import from `tool`.
    pub(super) fn summary(&self, tool: &str) -> String {
        let paused =
            match self.checks.iter().filter(|check| check.entry.has_lost_conditions()).count() {
                0 => String::new(),
                paused => format!(", {paused} paused for what the comments name"),
            };
        let checks = count(self.checks.len(), "check");
        let contacts = count(self.contacts.len(), "contact");
        let left_out = self.left_out;
        format!("Imported from {tool}: {checks} and {contacts}; {left_out} left out{paused}.")
    }

    /// Returns the converted configuration as lines for cluster.yaml.
    pub(super) fn lines(&self) -> Result<YamlText, String> {
        let mut text = section("checks", &mut self.checks.iter().map(|check| &check.entry))
            + &section("contacts", &mut self.contacts.iter().map(|contact| &contact.entry));
        if text.is_empty() {
            return Err("it has no check or contact that can be converted".to_owned());
        }

        if !self.notify.is_empty() {
            let contacts = self.notify.iter().cloned().map(YamlValue::Word).collect();
            text += &setting_line("notify", &YamlValue::List(contacts));
        }
        if let Some(name) = &self.uplink {
            text += &setting_line("uplink", &YamlValue::Word(name.clone()));
        }

        let mut silences = Vec::new();
        for Silence { window, checks } in &self.silences {
            let mut entry = EntryDraft { entries: window.entries.clone(), notes: Vec::new() };
            entry.list("checks", checks);
            silences.push(entry);
        }

        text += &self.settings;
        text += &section("pages", &mut self.pages.iter());
        text += &section("silences", &mut silences.iter());

        // The entries were validated one by one so far. Validate them together.
        parse(&text)
            .map_err(|error| format!("it does not fit into a cluster.yaml: {}", error.message))
    }
}

/// Returns the key under which a name is reserved. Names are case-insensitive, and checks and
/// contacts have separate namespaces.
fn name_key(noun: &str, name: &str) -> String {
    format!("{noun} {name}").to_lowercase()
}

fn setting_line(key: &str, value: &YamlValue) -> String {
    format!("{key}: {}\n", value.to_yaml())
}

/// Formats `entries` as a YAML list below the top-level `key`. A condition that could not be
/// converted is written as a YAML comment below its entry. Returns an empty string if there are no
/// entries.
fn section(key: &str, entries: &mut dyn Iterator<Item = &EntryDraft>) -> String {
    let mut lines = String::new();
    for entry in entries {
        for (index, (key, value)) in entry.entries.iter().enumerate() {
            let bullet = if index == 0 { '-' } else { ' ' };
            lines += &format!("  {bullet} {key}: {}\n", value.to_yaml());
        }
        for note in entry.lost_conditions() {
            lines += &format!("    # {}\n", one_line(note, NOTE_BYTES_MAX));
        }
    }

    if lines.is_empty() { lines } else { format!("{key}:\n{lines}") }
}

/// Removes list items and options from `entry` until the parser of cluster.yaml accepts it, and
/// adds a note for each removal. If a removal could make a check miss an outage, the check is
/// paused (see `note_lost_evidence`).
///
/// Fails if a required key would have to be removed, such as the name, the kind or `expect`.
/// Without `expect`, a check could report "up" for a broken target.
fn validated(noun: &str, mut entry: EntryDraft) -> Drafted {
    while let Err(problem) = parse_entry(noun, &entry) {
        // Each key is on its own line, so the error's line number gives the index of the rejected
        // key. An error without a line, or above the first key, gives index 0. That is the entry's
        // name, which cannot be removed, so the whole entry is rejected.
        let index = problem.line.unwrap_or(0).saturating_sub(FIRST_KEY_LINE);

        // If the rejected value is a list, first try to remove only its invalid items.
        if let Some(rest) = without_refused_items(noun, &entry, index, &problem) {
            entry.entries[index].1 = rest.value;
            let is_safe = is_among(&rest.key, ALTERNATIVES);
            for item in &rest.lost {
                note_removal(noun, &mut entry, item, is_safe);
            }
            continue;
        }

        // Otherwise remove the whole key. If the key is required, the entry cannot be converted.
        if !is_optional(&entry, index) {
            return Err(problem.message);
        }

        let (key, _) = entry.entries.remove(index);
        let is_safe = is_among(&key, HARMLESS);
        note_removal(noun, &mut entry, &format!("{key} ({})", problem.message), is_safe);
    }

    Ok(entry)
}

/// Adds a note that the part `removed` was dropped from `entry`. A check might miss an outage
/// without that part, so it is also paused, unless `is_safe` says that there is no such risk.
fn note_removal(noun: &str, entry: &mut EntryDraft, removed: &str, is_safe: bool) {
    if noun == "check" && !is_safe {
        entry.note_lost_evidence(removed);
    } else {
        entry.note_lost(removed);
    }
}

/// Returns the list under the key at `index`, without the items that the parser rejects. `problem`
/// is the error that the parser has reported for that key.
///
/// To test items, they are put into a copy of `entry`, which is then parsed. The copy may have
/// errors in other keys too, so only an error on the same line as `problem` counts.
fn without_refused_items(
    noun: &str,
    entry: &EntryDraft,
    index: usize,
    problem: &ConfigError,
) -> Option<lists::SalvagedValue> {
    let (key, value) = entry.entries.get(index)?;
    lists::without_invalid_items(key, value, &|candidate| {
        let mut trial = EntryDraft { entries: entry.entries.clone(), notes: Vec::new() };
        trial.entries[index].1 = candidate;
        match parse_entry(noun, &trial) {
            Err(error) if error.line == problem.line => Some(error.message),
            Ok(()) | Err(_) => None,
        }
    })
}

/// Whether the key at `index` may be left out. The leading keys (name and kind) are required. So
/// are `expect` and `invert`, because without them the check would test something different.
fn is_optional(entry: &EntryDraft, index: usize) -> bool {
    let Some((key, _)) = entry.entries.get(index) else { return false };
    index >= LEADING_KEYS && key != "expect" && key != "invert"
}

/// Validates `entry` by parsing a cluster.yaml in which it is the only entry. The section is the
/// plural of `noun`: a `check` goes into `checks`.
fn parse_entry(noun: &str, entry: &EntryDraft) -> Result<(), ConfigError> {
    parse(&section(&format!("{noun}s"), &mut std::iter::once(entry))).map(drop)
}

/// Validates `lines` by parsing them as part of a minimal cluster.yaml.
fn parse(lines: &str) -> Result<YamlText, ConfigError> {
    static CLUSTER: LazyLock<ClusterDocument> = LazyLock::new(|| {
        let id = "a".repeat(32);
        let node = format!("{{id: a, address: \"a:1\", key: \"SHA256:{id}{id}\", storage: {id}}}");
        ClusterDocument::parse(&format!("cluster: a\nid: {id}\nnodes: [{node}]\n"), "")
            .expect("this text is valid")
    });

    let text = YamlText::read(lines, "")?;
    CLUSTER.check_sections(&text)?;
    Ok(text)
}

/// Returns `drafted`, or an error if `count` entries already exhaust the limit `most`.
fn within_limit(drafted: Drafted, count: usize, most: usize) -> Drafted {
    if count < most { drafted } else { Err(over_limit(most)) }
}

fn over_limit(most: usize) -> String {
    format!("a cluster has at most {most}")
}
