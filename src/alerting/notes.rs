//! The notes of operators: which public pages show each, and which are dropped to make room.
//!
//! The *audience* of a note is the set of pages that showed its check when it was posted. No edit
//! of cluster.yaml adds a page to it (M36).

use std::collections::{BTreeMap, BTreeSet};

use quorate_protocol::text::{Name, one_line};
use quorate_protocol::time::WallTime;

use crate::config::{MAIN_PAGE, MonitorConfig};
use crate::record::{CheckState, Note, PageIdentity, Record};

/// The maximum length of a note, in bytes.
pub const NOTE_BYTES_MAX: usize = 1000;
/// The number of notes that a page keeps. The notes that no page shows have the same limit.
pub const NOTES_PER_PAGE: usize = 30;
/// The maximum size of all notes, which must leave room for the incidents in the replicated record.
pub const ALL_NOTES_BYTES_MAX: usize = 128 << 10;
/// What the number, the time and the keys of a note add to its size.
const OVERHEAD_BYTES: usize = 64;

/// The notes that share one limit: those of a page, or with `None` those that no page shows.
type Board = Option<Name>;

/// There is no room for a note, because all others are about open outages.
pub(crate) struct NoRoom;

impl Note {
    /// Returns the pages that show this note: those of its audience that still show its check.
    pub fn pages<'a>(&'a self, config: &'a MonitorConfig) -> impl Iterator<Item = &'a Name> {
        config.pages.keys().filter(|page| self.is_on(page, config))
    }

    /// Returns whether the page `name` shows this note.
    pub fn is_on(&self, name: &str, config: &MonitorConfig) -> bool {
        let is_in_audience = self.audience.as_ref().is_none_or(|pages| pages.contains(name));
        // A general note may not be meant for the customer of a group.
        let has_subject = config.pages.get(name).is_some_and(|page| match &self.check {
            Some(check) => page.checks.contains(check),
            None => name == MAIN_PAGE,
        });
        is_in_audience && has_subject
    }

    /// Returns whether this note was posted between `since` and `ended`.
    pub fn is_within(&self, since: WallTime, ended: Option<WallTime>) -> bool {
        since <= self.at && ended.is_none_or(|ended| self.at <= ended)
    }

    /// Limits the audience to the pages that show this note now, unless the note has an audience.
    fn fix_audience(&mut self, config: &MonitorConfig) {
        if self.audience.is_none() {
            self.audience = Some(self.pages(config).cloned().collect());
        }
    }

    fn boards(&self) -> Vec<Board> {
        let pages: Vec<_> = self.audience.iter().flatten().cloned().map(Some).collect();
        if pages.is_empty() { vec![None] } else { pages }
    }

    fn bytes(&self) -> usize {
        let names = self.check.iter().chain(self.audience.iter().flatten());
        OVERHEAD_BYTES + self.text.len() + names.map(|name| name.len()).sum::<usize>()
    }

    /// Returns whether this note is general or about `check`, and was posted after `since`.
    fn is_about(&self, check: &Name, since: WallTime) -> bool {
        self.check.as_ref().is_none_or(|own| own == check) && self.is_within(since, None)
    }
}

/// Adds a note, and drops older ones if a limit requires that.
pub(crate) fn add(
    record: &mut Record,
    config: &MonitorConfig,
    check: Option<Name>,
    text: &str,
    now: WallTime,
) -> Result<(), NoRoom> {
    follow_edits(record, config);
    let text = stored_text(text).into();
    let mut notes = record.notes.clone();
    // A repeated command replaces the last note instead of adding a duplicate.
    notes.pop_if(|last| last.check == check && last.text == text);

    let number = record.next_number(now);
    let mut note = Note { number, check, at: now, text, audience: None };
    note.fix_audience(config);
    let boards = note.boards();
    notes.push(note);

    let outages = open_outages(record);
    let is_needed = |note: &Note| {
        note.number == number || outages.iter().any(|(check, since)| note.is_about(check, *since))
    };
    let mut room = Room { needed: notes.iter().map(is_needed).collect(), notes };
    for board in &boards {
        room.limit_count(board);
    }
    room.limit_bytes()?;

    record.notes = room.notes;
    follow_edits(record, config);
    Ok(())
}

/// Returns the checks that are down, each with the start of its outage. A check that is down with
/// its dependency has no incident.
fn open_outages(record: &Record) -> Vec<(&Name, WallTime)> {
    let incidents = record.open_incidents().filter(|it| !it.is_warning);
    let unreachable = record.states.iter().filter(|(_, it)| it.state == CheckState::Unreachable);
    let all = incidents
        .map(|it| (&it.subject, it.began()))
        .chain(unreachable.map(|(subject, it)| (subject, it.since)));
    all.filter_map(|(subject, since)| Some((subject.check()?, since))).collect()
}

/// Returns `text` as a note has it: with its line breaks, but without other control characters.
pub fn stored_text(text: &str) -> String {
    let lines: Vec<_> = text.trim().lines().map(|line| one_line(line, NOTE_BYTES_MAX)).collect();
    let mut text = lines.join("\n");
    text.truncate(text.floor_char_boundary(NOTE_BYTES_MAX));
    text
}

/// Drops the notes of removed checks, and lets the others follow a page that is renamed. A stored
/// note without an audience gets the pages that show it now.
pub(crate) fn follow_edits(record: &mut Record, config: &MonitorConfig) {
    record.notes.retain(|note| note.check.as_ref().is_none_or(|it| config.checks.contains_key(it)));
    if record.notes.is_empty() {
        record.pages.clear();
        return;
    }

    follow_pages(record, config);
    for note in &mut record.notes {
        note.fix_audience(config);
    }
}

/// Updates the audiences for the pages that were added, renamed or removed since the last call.
fn follow_pages(record: &mut Record, config: &MonitorConfig) {
    let Record { pages: known, notes, .. } = record;
    let mut audiences: Vec<_> = notes.iter_mut().filter_map(|it| it.audience.as_mut()).collect();

    for (name, page) in &config.pages {
        match known.get_mut(name) {
            Some(identity) if !identity.is_removed => identity.groups.clone_from(&page.groups),
            Some(_) | None => {
                let identity = PageIdentity { groups: page.groups.clone(), is_removed: false };
                follow_new_page(name, identity, known, config, &mut audiences);
            }
        }
    }

    // A removed page is remembered for as long as a note names it.
    known.retain(|name, identity| {
        identity.is_removed = !config.pages.contains_key(name);
        !identity.is_removed || audiences.iter().any(|audience| audience.contains(name))
    });
}

/// Adds the page `name` to the `known` pages. It gets the notes of a page with the same customer
/// that has just vanished from `config`, and loses those that another customer had under its name.
fn follow_new_page(
    name: &Name,
    page: PageIdentity,
    known: &mut BTreeMap<Name, PageIdentity>,
    config: &MonitorConfig,
    audiences: &mut [&mut BTreeSet<Name>],
) {
    // The main page has no groups.
    let is_same =
        |old: &PageIdentity| old.groups == page.groups || !old.groups.is_disjoint(&page.groups);
    let is_reused = known.get(name).is_some_and(|removed| !is_same(removed));
    let mut vanished =
        known.iter().filter(|(old, it)| !it.is_removed && !config.pages.contains_key(*old));
    let former_name = vanished.find(|(_, it)| is_same(it)).map(|(old, _)| old.clone());

    for audience in audiences {
        if is_reused {
            audience.remove(name);
        }
        if former_name.as_ref().is_some_and(|old| audience.remove(old)) {
            audience.insert(name.clone());
        }
    }
    known.retain(|old, _| Some(old) != former_name.as_ref());
    known.insert(name.clone(), page);
}

/// The notes while room is made among them, oldest first.
struct Room {
    notes: Vec<Note>,
    /// For each note, whether it must be kept: it is the new one, or is about an open outage.
    needed: Vec<bool>,
}

impl Room {
    fn limit_count(&mut self, board: &Board) {
        let count = self.notes.iter().filter(|note| note.boards().contains(board)).count();
        for _ in NOTES_PER_PAGE..count {
            self.drop_oldest(board);
        }
    }

    /// Drops notes from the board that takes the most room, so that no page displaces a quieter one.
    fn limit_bytes(&mut self) -> Result<(), NoRoom> {
        while self.notes.iter().map(Note::bytes).sum::<usize>() > ALL_NOTES_BYTES_MAX {
            let mut spare_bytes = BTreeMap::<Board, usize>::new();
            for (note, _) in self.notes.iter().zip(&self.needed).filter(|(_, needed)| !**needed) {
                let bytes = note.bytes();
                for board in note.boards() {
                    *spare_bytes.entry(board).or_default() += bytes;
                }
            }

            let (fullest, _) = spare_bytes.iter().max_by_key(|(_, bytes)| **bytes).ok_or(NoRoom)?;
            self.drop_oldest(fullest);
        }
        Ok(())
    }

    /// Takes the oldest note that is not needed off `board`. Its other pages keep it.
    fn drop_oldest(&mut self, board: &Board) {
        let mut notes = self.notes.iter().zip(&self.needed);
        let oldest = notes.position(|(note, needed)| !needed && note.boards().contains(board));
        let Some(index) = oldest else { return };

        let audience = self.notes[index].audience.get_or_insert_default();
        audience.retain(|page| Some(page) != board.as_ref());
        if audience.is_empty() {
            self.notes.remove(index);
            self.needed.remove(index);
        }
    }
}
