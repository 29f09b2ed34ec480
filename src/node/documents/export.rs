//! Writes the committed cluster configuration to cluster.yaml, without destroying manual edits.
//!
//! The export uses these files in the state directory:
//!
//! | file | content |
//! |---|---|
//! | `cluster.yaml` | the committed configuration, byte for byte, unless a user has edited it |
//! | `exported` | the *export record*: which version the daemon last wrote to cluster.yaml |
//! | `.cluster.yaml.new` | the *swap file*, which exists only during a write |
//! | `cluster.yaml.mine`, `cluster.yaml.rejected` | backups of edits that were not applied |
//!
//! A user may save cluster.yaml at any moment, so checking the file and then overwriting it could
//! lose an edit. A write therefore swaps the file out first, and inspects it afterwards:
//!
//! | after this step | cluster.yaml | swap file | export record |
//! |---|---|---|---|
//! | 1. create the swap file | old text | new text | old version |
//! | 2. record both versions | old text | new text | old and new version |
//! | 3. swap the two files | new text | old text | old and new version |
//! | 4. delete the old text, or back it up if edited | new text | | old and new version |
//! | 5. record the new version | new text | | new version |
//!
//! If the export record lists two versions outside of a write, that write was interrupted. The swap
//! file may then contain an edit, which still has to be backed up.

use std::fmt::Write;
use std::io;

use quorate_protocol::durable::Document;
use quorate_protocol::types::{Hash, Position, Term};
use quorate_settings::cluster::ClusterDocument;
use quorate_storage::EXPORT_FILE;
use quorate_wire::codec::{BODY_MAX, hash_of};
use rustix::fs::Mode;

use super::files::{FileText, Folder};
use super::reconcile::DocumentVersion;

/// The name of the backup of a manual edit that was proposed to the master and rejected.
pub(crate) const REJECTED: &str = "cluster.yaml.rejected";
/// The name of the backup of a manual edit that was never proposed, because the cluster
/// configuration had changed in the meantime.
pub(crate) const MINE: &str = "cluster.yaml.mine";
/// How many backups are kept for each of `REJECTED` and `MINE`.
const BACKUPS_MAX: usize = 10;

/// The file that is swapped with cluster.yaml. It contains the new text before the swap, and the
/// old text afterwards.
const SWAP_FILE: &str = ".cluster.yaml.new";
/// The file that records which version was last written to cluster.yaml.
const RECORD_FILE: &str = "exported";
/// The temporary file through which `RECORD_FILE` is replaced atomically.
const RECORD_FILE_UNFINISHED: &str = ".exported.new";
/// The maximum size of `RECORD_FILE`, which has at most two lines. A larger file is ignored.
const RECORD_BYTES_MAX: u64 = 400;

/// The copy of cluster.yaml in a state directory, together with the record of which version the
/// daemon last wrote to it.
#[derive(Debug)]
pub(super) struct Export {
    folder: Folder,
    /// The versions that the daemon has recorded as written to cluster.yaml. Normally this is only
    /// the last written version. During a write there are two: the old version and the new one. The
    /// list is empty if `RECORD_FILE` is missing or damaged.
    recorded: Vec<DocumentVersion>,
}

impl Export {
    /// Opens the exported cluster.yaml in `folder`, and loads the record of which version the
    /// daemon last wrote to it.
    pub(super) fn of(folder: Folder) -> Self {
        // Treat an unreadable or damaged `RECORD_FILE` as empty. It is then unknown which version
        // was last written to cluster.yaml.
        let record = folder.read(RECORD_FILE, RECORD_BYTES_MAX).ok().flatten();
        let recorded = record.and_then(|file| parse_record(&file.bytes)).unwrap_or_default();
        Self { folder, recorded }
    }

    /// Cleans up after an interrupted write of cluster.yaml, if there was one. If that write has
    /// left a manual edit in the swap file, backs the edit up and returns the name of the backup.
    pub(super) fn recover_interrupted_write(&mut self) -> io::Result<Option<&'static str>> {
        let was_interrupted = self.recorded.len() >= 2;
        if !was_interrupted {
            return Ok(None);
        }

        self.folder.finish_exchange(SWAP_FILE)?;
        let Some(leftover) = self.folder.read(SWAP_FILE, BODY_MAX as u64)? else { return Ok(None) };

        // If the leftover file matches a version that the daemon itself wrote, it may be deleted.
        // Any other text is a manual edit, and is backed up.
        let hash = hash_of(&leftover.bytes);
        let disposable = self.was_exported_last(hash).then_some(hash);
        self.delete_or_back_up_swap_file(disposable, MINE)
    }

    /// Reads cluster.yaml. Returns `None` if the file does not exist.
    pub(super) fn read(&self) -> io::Result<Option<FileText>> {
        // An editor may save the file as UTF-16, which takes up to twice as many bytes, and two
        // more for the byte order mark.
        self.folder.read(EXPORT_FILE, 2 * BODY_MAX as u64 + 2)
    }

    /// Makes cluster.yaml accessible only to its owner.
    pub(super) fn make_private(&self) -> io::Result<()> {
        self.folder.make_private(EXPORT_FILE)
    }

    /// Returns the version that the daemon last wrote to cluster.yaml, or `None` if it is unknown.
    ///
    /// After an interrupted write, `recorded` lists both the old and the new version. This function
    /// then returns the one that matches `file_hash`, the hash of the file's current content.
    pub(super) fn last_exported(&self, file_hash: Option<Hash>) -> Option<DocumentVersion> {
        match self.recorded[..] {
            [only] => Some(only),
            _ => self.recorded.iter().find(|version| Some(version.hash) == file_hash).copied(),
        }
    }

    /// Returns whether `hash` is the hash of the text that the daemon last wrote to cluster.yaml.
    /// After an interrupted write, both the old and the new text count.
    pub(super) fn was_exported_last(&self, hash: Hash) -> bool {
        self.recorded.iter().any(|version| version.hash == hash)
    }

    /// Records `version` as the last export, without writing cluster.yaml.
    pub(super) fn record_exported(&mut self, version: DocumentVersion) -> io::Result<()> {
        self.write_record(vec![version])
    }

    /// Writes `document` to cluster.yaml.
    ///
    /// The file's old text is deleted if its hash equals `disposable`. Otherwise the old text may
    /// be a manual edit, so it is saved as `backup_name`. Returns that name if a backup was made.
    pub(super) fn write(
        &mut self,
        document: &Document,
        disposable: Option<Hash>,
        backup_name: &'static str,
    ) -> io::Result<Option<&'static str>> {
        // Step 1: write the new text to the swap file. Other users may read the file only if it
        // contains no secrets.
        let mut mode = Mode::RUSR | Mode::WUSR;
        mode.set(Mode::RGRP | Mode::ROTH, !ClusterDocument::of(document).source.has_secrets());
        self.folder.make(SWAP_FILE, document.body.as_bytes(), mode)?;

        // Step 2: record that the daemon itself wrote both the old and the new version. A crash may
        // leave either version in cluster.yaml, and the next daemon must not mistake it for a
        // manual edit.
        let new = DocumentVersion::of(document);
        let old = self.recorded.first().copied().unwrap_or(new);
        self.write_record(vec![old, new])?;

        // Steps 3 and 4: swap the files, and dispose of the old text.
        let had_old_file = self.folder.exchange(SWAP_FILE, EXPORT_FILE)?;
        let backup = if had_old_file {
            self.delete_or_back_up_swap_file(disposable, backup_name)?
        } else {
            None
        };

        // Step 5: mark the write as complete.
        self.write_record(vec![new])?;
        Ok(backup)
    }

    /// Deletes or backs up the previous cluster.yaml, which a write has just moved to `SWAP_FILE`.
    /// If its hash equals `disposable`, deletes it and returns `None`. Otherwise renames it to
    /// `backup_name`, and returns that name.
    fn delete_or_back_up_swap_file(
        &self,
        disposable: Option<Hash>,
        backup_name: &'static str,
    ) -> io::Result<Option<&'static str>> {
        // `disposable` is the hash of a text that is known to contain no manual edit. Delete the
        // old cluster.yaml only if it has that hash. If it differs or cannot be read, back it up.
        if let Ok(Some(file)) = self.folder.read(SWAP_FILE, BODY_MAX as u64)
            && Some(hash_of(&file.bytes)) == disposable
        {
            self.folder.remove(SWAP_FILE)?;
            return Ok(None);
        }

        self.rotate_backups(backup_name)?;
        self.folder.rename(SWAP_FILE, backup_name)?;
        Ok(Some(backup_name))
    }

    /// Makes room for a new backup, as logrotate does: `NAME` becomes `NAME.1`, `NAME.1` becomes
    /// `NAME.2`, and so on. The oldest backup is overwritten once there are `BACKUPS_MAX`.
    fn rotate_backups(&self, name: &str) -> io::Result<()> {
        for number in (1..BACKUPS_MAX).rev() {
            let from = numbered_name(name, number - 1);
            if self.folder.has(&from) {
                self.folder.rename(&from, &numbered_name(name, number))?;
            }
        }
        Ok(())
    }

    /// Stores `versions` as the versions of cluster.yaml that the daemon last wrote, both in memory
    /// and in `RECORD_FILE`.
    fn write_record(&mut self, versions: Vec<DocumentVersion>) -> io::Result<()> {
        let mut text = String::new();
        for DocumentVersion { position, revision, hash } in &versions {
            let Position { term, version } = position;
            writeln!(text, "{term} {version} {revision} {hash}").expect("a text has room");
        }

        self.recorded = versions;
        self.folder.replace(RECORD_FILE, RECORD_FILE_UNFINISHED, text.as_bytes())
    }
}

/// Returns the file name of a backup: `NAME` for the newest, then `NAME.1`, `NAME.2`, and so on.
fn numbered_name(name: &str, number: usize) -> String {
    if number == 0 { name.to_owned() } else { format!("{name}.{number}") }
}

/// Parses `RECORD_FILE`, which lists the versions of cluster.yaml that the daemon last wrote, one
/// per line. Returns `None` if it is damaged.
fn parse_record(bytes: &[u8]) -> Option<Vec<DocumentVersion>> {
    let text = std::str::from_utf8(bytes).ok()?;
    text.lines().map(parse_record_line).collect()
}

/// Parses a line of the form `TERM VERSION REVISION HASH`.
fn parse_record_line(line: &str) -> Option<DocumentVersion> {
    let fields: Vec<&str> = line.split(' ').collect();
    let [term, version, revision, hash] = fields[..] else { return None };

    Some(DocumentVersion {
        position: Position { term: Term(term.parse().ok()?), version: version.parse().ok()? },
        revision: revision.parse().ok()?,
        hash: Hash::from_hex(hash)?,
    })
}
