//! The exported cluster.yaml: the committed document byte for byte, a note of what was exported
//! last, and manual edits that were moved aside.
//!
//! An edit is never destroyed: the file is exchanged for the new one first and inspected
//! afterwards, so that nothing can be saved in between.

use std::fmt::Write;
use std::io;

use quorate_config::settings::masks;
use quorate_config::wire::codec::{BODY_MAX, hash_of};
use quorate_protocol::durable::Document;
use quorate_protocol::types::{Hash, Position, Term};
use rustix::fs::Mode;

use super::files::{FileText, Folder};
use super::reconcile::DocumentVersion;

/// The exported document, in the state directory.
pub(crate) const FILE: &str = "cluster.yaml";
/// A text that was proposed and refused.
pub(crate) const REJECTED: &str = "cluster.yaml.rejected";
/// A text that was not proposed, because the document had been changed before.
pub(crate) const MINE: &str = "cluster.yaml.mine";
/// How many texts of either kind are kept.
const ASIDES_MAX: usize = 10;

/// The name of the next export until it is complete; after the exchange, that of the previous file.
const OTHER: &str = ".cluster.yaml.new";
const NOTE: &str = "exported";
const NOTE_UNFINISHED: &str = ".exported.new";
const NOTE_BYTES_MAX: u64 = 400;

/// The export in one state directory.
#[derive(Debug)]
pub(super) struct Export {
    folder: Folder,
    /// The content of the file unless somebody edited it; two versions while one replaces the
    /// other.
    noted: Vec<DocumentVersion>,
}

impl Export {
    /// The export in `folder`, as an earlier process left it.
    pub(super) fn of(folder: Folder) -> Self {
        let note = folder.read(NOTE, NOTE_BYTES_MAX).ok().flatten();
        let noted = note.map(|note| marks(&note.bytes)).unwrap_or_default();
        Self { folder, noted }
    }

    /// Keeps an edited text that an earlier process had exchanged but not yet stored under another
    /// name. Returns its new name.
    pub(super) fn take_up(&mut self) -> io::Result<Option<&'static str>> {
        if self.noted.len() < 2 {
            return Ok(None);
        }
        self.folder.finish_exchange(OTHER)?;
        let Some(page) = self.folder.read(OTHER, BODY_MAX as u64)? else { return Ok(None) };
        let hash = hash_of(&page.bytes);
        let is_ours = self.noted.iter().any(|mark| mark.hash == hash);
        self.remove_or_keep_replaced(is_ours.then_some(hash), MINE)
    }

    /// The current content of the file.
    pub(super) fn read(&self) -> io::Result<Option<FileText>> {
        // As UTF-16, a text has up to twice as many bytes, and a mark.
        self.folder.read(FILE, 2 * BODY_MAX as u64 + 2)
    }

    /// Lets only its owner read the file.
    pub(super) fn make_private(&self) -> io::Result<()> {
        self.folder.make_private(FILE)
    }

    /// The version that was exported before the file became `hash`; none if that is unknown.
    pub(super) fn noted(&self, hash: Option<Hash>) -> Option<DocumentVersion> {
        match self.noted[..] {
            [only] => Some(only),
            _ => self.noted.iter().find(|mark| Some(mark.hash) == hash).copied(),
        }
    }

    /// Whether a version with this content was exported last.
    pub(super) fn has_noted(&self, hash: Hash) -> bool {
        self.noted.iter().any(|mark| mark.hash == hash)
    }

    /// Notes that the file has this content.
    pub(super) fn note(&mut self, mark: DocumentVersion) -> io::Result<()> {
        self.set_noted(vec![mark])
    }

    /// Writes `document`. The previous text is removed if it is still the one in `seen`; otherwise
    /// it is kept as `aside`, and its new name is returned.
    pub(super) fn write(
        &mut self,
        document: &Document,
        seen: Option<Hash>,
        aside: &'static str,
    ) -> io::Result<Option<&'static str>> {
        let mut mode = Mode::RUSR | Mode::WUSR;
        mode.set(Mode::RGRP | Mode::ROTH, !masks::has_secrets(&document.body));
        self.folder.make(OTHER, document.body.as_bytes(), mode)?;
        let next = DocumentVersion::of(document);
        let before = self.noted.first().copied().unwrap_or(next);
        self.set_noted(vec![before, next])?;
        let had_one = self.folder.exchange(OTHER, FILE)?;
        let kept = if had_one { self.remove_or_keep_replaced(seen, aside)? } else { None };
        self.set_noted(vec![next])?;
        Ok(kept)
    }

    fn remove_or_keep_replaced(
        &self,
        seen: Option<Hash>,
        aside: &'static str,
    ) -> io::Result<Option<&'static str>> {
        let found = self.folder.read(OTHER, BODY_MAX as u64);
        let is_seen = found.ok().flatten().is_some_and(|page| Some(hash_of(&page.bytes)) == seen);
        if is_seen {
            return self.folder.remove(OTHER).map(|()| None);
        }
        let name = |number: usize| match number {
            0 => aside.to_owned(),
            number => format!("{aside}.{number}"),
        };
        for number in (1..ASIDES_MAX).rev().filter(|number| self.folder.has(&name(number - 1))) {
            self.folder.rename(&name(number - 1), &name(number))?;
        }
        self.folder.rename(OTHER, aside).map(|()| Some(aside))
    }

    fn set_noted(&mut self, noted: Vec<DocumentVersion>) -> io::Result<()> {
        let mut text = String::new();
        for DocumentVersion { position, revision, hash } in &noted {
            let Position { term, version } = position;
            writeln!(text, "{term} {version} {revision} {hash}").expect("a text has room");
        }
        self.noted = noted;
        self.folder.replace(NOTE, NOTE_UNFINISHED, text.as_bytes())
    }
}

/// Parses a note; empty if it is damaged.
fn marks(note: &[u8]) -> Vec<DocumentVersion> {
    let mark = |line: &str| {
        let mut words = line.split(' ');
        let mut number = || words.next()?.parse::<u64>().ok();
        let position = Position { term: Term(number()?), version: number()? };
        let revision = number()?;
        let hash = Hash::from_hex(words.next()?)?;
        words.next().is_none().then_some(DocumentVersion { position, revision, hash })
    };
    let lines = std::str::from_utf8(note).unwrap_or_default().lines().map(mark);
    lines.collect::<Option<Vec<DocumentVersion>>>().unwrap_or_default()
}
