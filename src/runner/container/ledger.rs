//! The file that names the containers of one step, so that they can be stopped without their
//! definition, and usually without their engine.
//!
//! The first byte is the [`Certainty`], and JSON follows. Whoever may start the containers holds a
//! lock on the file. Nothing is flushed, because no container outlives a crash of the machine.

use std::fs::{File, OpenOptions, TryLockError};
use std::io::{self, Read, Seek};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use quorate_system::atomic_file::SECRET;
use quorate_system::clock;
use serde::{Deserialize, Serialize};

use super::engine::Engine;

const EXTENSION: &str = "containers";

/// What it takes to know that the containers are stopped.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[repr(u8)]
pub(super) enum Certainty {
    /// Only the engine can tell: a start is under way, or the processes are hidden, or a restart
    /// policy is on.
    AskEngine = b'?',
    /// They are stopped once /proc shows none of their processes.
    SeeProcesses = b'+',
    Stopped = b'-',
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct LedgerEntry {
    boot: Option<String>,
    pub(super) engine: Engine,
    /// Whether /proc shows the processes of `engine`.
    pub(super) is_visible: bool,
    pub(super) ids: Vec<String>,
}

#[derive(Debug)]
pub(super) struct Ledger {
    file: File,
    path: PathBuf,
}

impl Ledger {
    /// Opens or creates the ledger of the step `name`.
    pub(super) fn open(directory: &Path, name: &str) -> Result<Self, String> {
        Self::at(directory.join(format!("{name}.{EXTENSION}")))
    }

    fn at(path: PathBuf) -> Result<Self, String> {
        let mut options = OpenOptions::new();
        match options.read(true).write(true).create(true).mode(SECRET).open(&path) {
            Ok(file) => Ok(Self { file, path }),
            Err(error) => Err(format!("cannot open {}: {error}", path.display())),
        }
    }

    /// Opens the ledgers of all other steps.
    pub(super) fn others(&self) -> Result<Vec<Self>, String> {
        let directory = self.path.parent().unwrap_or(&self.path);
        let mut others = Vec::new();
        for entry in directory.read_dir().map_err(|error| self.failed(&error))? {
            let path = entry.map_err(|error| self.failed(&error))?.path();
            if path.extension().is_some_and(|it| it == EXTENSION) && path != self.path {
                others.push(Self::at(path)?);
            }
        }
        Ok(others)
    }

    /// Takes the lock until this value is dropped. Returns false if another process has it.
    pub(super) fn try_lock(&self) -> Result<bool, String> {
        match self.file.try_lock() {
            Ok(()) => Ok(true),
            Err(TryLockError::WouldBlock) => Ok(false),
            Err(TryLockError::Error(error)) => Err(self.failed(&error)),
        }
    }

    /// Returns the containers that may still run.
    pub(super) fn read(&self) -> Result<Option<(Certainty, LedgerEntry)>, String> {
        let mut bytes = Vec::new();
        let mut file = &self.file;
        file.rewind().and_then(|()| file.read_to_end(&mut bytes)).map_err(|it| self.failed(&it))?;

        let (certainty, json) = match bytes.split_first() {
            Some((b'?', json)) => (Certainty::AskEngine, json),
            Some((b'+', json)) => (Certainty::SeeProcesses, json),
            Some(_) | None => return Ok(None),
        };
        // The end of a longer entry may follow. Only a crash of the machine damages an entry.
        let entry = serde_json::Deserializer::from_slice(json).into_iter::<LedgerEntry>().next();
        let entry = entry.and_then(Result::ok).filter(|entry| entry.boot == clock::boot_id());
        Ok(entry.map(|entry| (certainty, entry)))
    }

    /// Enters the containers `ids`, with [`Certainty::AskEngine`]. The caller has the lock.
    pub(super) fn enter(&self, engine: &Engine, ids: &[String]) -> Result<(), String> {
        let entry = LedgerEntry {
            boot: clock::boot_id(),
            engine: engine.for_later(),
            is_visible: engine.is_visible(),
            ids: ids.to_vec(),
        };
        let json = serde_json::to_vec(&entry).map_err(|error| self.failed(&error.into()))?;
        self.file.write_all_at(&json, 1).map_err(|error| self.failed(&error))?;
        self.mark(Certainty::AskEngine)
    }

    pub(super) fn mark(&self, certainty: Certainty) -> Result<(), String> {
        self.file.write_all_at(&[certainty as u8], 0).map_err(|error| self.failed(&error))
    }

    fn failed(&self, error: &io::Error) -> String {
        format!("cannot use {}: {error}", self.path.display())
    }
}
