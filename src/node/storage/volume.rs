//! The file system of the state directory: how much space is left, and whether it currently accepts
//! records. This only serves to warn people in time.

use std::os::fd::AsFd;
use std::sync::{Mutex, MutexGuard};

use quorate_config::wire::control::RoomReport;
use quorate_system::thread::lock;
use rustix::fs::StatVfs;
use rustix::io::Errno;
use serde::Serialize;

/// The operator is warned if fewer bytes are free.
pub(crate) const BYTES_WANTED: u64 = 64 << 20;
/// The operator is warned if fewer files can be created.
pub(crate) const FILES_WANTED: u64 = 100;

/// The free space of the state directory's file system.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Space {
    /// Bytes that this user may still write.
    pub free_bytes: u64,
    /// Files that may still be created; null if there is no such limit.
    pub free_files: Option<u64>,
}

impl Space {
    /// How little space is left, if it is scarce.
    pub fn scarcity(self) -> Option<String> {
        match self.free_files {
            Some(files) if files < FILES_WANTED => {
                Some(format!("only {files} more files can be created"))
            }
            Some(_) | None => (self.free_bytes < BYTES_WANTED)
                .then(|| format!("only {} KiB are free", self.free_bytes >> 10)),
        }
    }
}

impl From<StatVfs> for Space {
    fn from(found: StatVfs) -> Self {
        Self {
            free_bytes: found.f_bavail.saturating_mul(found.f_frsize),
            // File systems that create inodes on demand report zero.
            free_files: (found.f_files > 0).then_some(found.f_favail),
        }
    }
}

/// The last known state of the file system. One writer, any number of readers.
#[derive(Debug, Default)]
pub(crate) struct Volume(Mutex<Seen>);

#[derive(Clone, Debug, Default)]
struct Seen {
    space: Option<Space>,
    refusal: Option<String>,
}

/// A change.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum SpaceChange {
    /// Space became scarce; with the amount that is left.
    Scarce(String),
    /// There is enough space again.
    Enough,
}

impl Volume {
    /// Checks the free space of `directory`.
    pub(crate) fn check_space(&self, directory: &impl AsFd) -> Result<Option<SpaceChange>, Errno> {
        Ok(self.note_space(rustix::fs::fstatvfs(directory)?.into()))
    }

    /// Notes the free space.
    pub(crate) fn note_space(&self, space: Space) -> Option<SpaceChange> {
        let mut seen = self.lock();
        let before = seen.space.replace(space).and_then(Space::scarcity);
        match (before, space.scarcity()) {
            (None, Some(words)) => Some(SpaceChange::Scarce(words)),
            (Some(_), None) => Some(SpaceChange::Enough),
            (None, None) | (Some(_), Some(_)) => None,
        }
    }

    /// Notes why the disk refuses records, or that it accepts them. True if that is new.
    pub(crate) fn note_refusal(&self, refusal: Option<&str>) -> bool {
        let mut seen = self.lock();
        let is_news = seen.refusal.is_some() != refusal.is_some();
        seen.refusal = refusal.map(str::to_owned);
        is_news
    }

    /// The report for `status`, once anything is known.
    pub(crate) fn report(&self) -> Option<RoomReport> {
        let Seen { space, refusal } = self.lock().clone();
        let space = space?;
        Some(RoomReport {
            free_bytes: space.free_bytes,
            free_files: space.free_files,
            scarcity: space.scarcity(),
            refusal,
        })
    }

    fn lock(&self) -> MutexGuard<'_, Seen> {
        lock(&self.0)
    }
}
