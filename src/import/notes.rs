//! The notes that an import prints for the user. If several entries have the same note, it is
//! printed once, with their names.

use std::collections::BTreeMap;

use quorate_settings::names::abridged;

/// The maximum length of a printed note, or of a comment in the generated YAML, in bytes.
pub(super) const NOTE_BYTES_MAX: usize = 600;
/// The maximum number of entry names that are listed for one note.
const NAMES_MAX: usize = 5;

struct Note {
    /// The kind of entry that the note is about, such as `check`. It is empty for a note about the
    /// whole file.
    noun: &'static str,
    names: Vec<String>,
    /// The number of entries that have this note, including those that are not in `names`.
    count: usize,
    text: String,
}

#[derive(Default)]
pub(super) struct Notes {
    all: Vec<Note>,
    /// Maps each note to its index in `all`, so that equal notes are stored only once. The key is
    /// the note's `noun` and `text`, joined by a space.
    places: BTreeMap<String, usize>,
}

impl Notes {
    /// Adds the note `text` about the entry `name`. `noun` is the kind of entry, such as `check`.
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

    /// Adds a note about the whole file, rather than about one entry.
    pub(super) fn add_general(&mut self, text: &str) {
        self.add("", "", text);
    }

    /// Returns one line for each note, in the order in which the notes first occurred.
    pub(super) fn lines(&self) -> impl Iterator<Item = String> {
        self.all.iter().map(|Note { noun, names, count, text }| {
            let names: Vec<_> = names.iter().map(String::as_str).collect();
            let plural = if *count == 1 { "" } else { "s" };
            let names = abridged(&names, *count);
            if noun.is_empty() { text.clone() } else { format!("{noun}{plural} {names}: {text}") }
        })
    }
}
