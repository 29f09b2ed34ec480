//! What an import reports. Entries with the same note share one line.

use std::collections::BTreeMap;

use quorate_config::settings::names::abridged;

/// Longest note and comment.
pub(super) const NOTE_BYTES_MAX: usize = 600;
/// Most names that are kept for one note.
const NAMES_MAX: usize = 5;

struct Note {
    /// What it is about, such as `check`; empty for the whole file.
    noun: &'static str,
    names: Vec<String>,
    count: usize,
    text: String,
}

#[derive(Default)]
pub(super) struct Notes {
    all: Vec<Note>,
    /// The place in `all` for a noun and a text.
    places: BTreeMap<String, usize>,
}

impl Notes {
    /// Adds a note about the entry `name`.
    pub(super) fn add(&mut self, noun: &'static str, name: &str, text: &str) {
        let place = *self.places.entry(format!("{noun} {text}")).or_insert(self.all.len());
        if place == self.all.len() {
            self.all.push(Note { noun, names: Vec::new(), count: 0, text: text.to_owned() });
        }
        let note = &mut self.all[place];
        note.count += 1;
        if note.count <= NAMES_MAX {
            note.names.push(format!("`{name}`"));
        }
    }

    /// Adds a note that is about no single entry.
    pub(super) fn add_general(&mut self, text: &str) {
        self.add("", "", text);
    }

    /// In the order of their first occurrence.
    pub(super) fn lines(&self) -> impl Iterator<Item = String> {
        self.all.iter().map(|Note { noun, names, count, text }| {
            let names: Vec<_> = names.iter().map(String::as_str).collect();
            let plural = if *count == 1 { "" } else { "s" };
            let names = abridged(&names, *count);
            if noun.is_empty() { text.clone() } else { format!("{noun}{plural} {names}: {text}") }
        })
    }
}
