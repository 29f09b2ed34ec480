//! Tracks how much space is left on the state directory's file system, and whether that file system
//! currently accepts writes. This information is used only to warn operators in time.

use std::os::fd::AsFd;
use std::sync::{Mutex, MutexGuard};

use quorate_system::thread::lock;
use quorate_wire::control::RoomReport;
use rustix::fs::StatVfs;
use rustix::io::Errno;
use serde::Serialize;

/// The number of free bytes below which the operator is warned.
pub(crate) const BYTES_WANTED: u64 = 64 << 20;
/// The number of free inodes below which the operator is warned.
pub(crate) const FILES_WANTED: u64 = 100;

/// The free space of the state directory's file system.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Space {
    /// The number of bytes that the current user can still write.
    pub free_bytes: u64,
    /// The number of files that can still be created, or null if the file system has no such limit.
    pub free_files: Option<u64>,
}

impl Space {
    /// Describes the remaining space if it is low. Returns `None` if there is enough.
    pub fn scarcity(self) -> Option<String> {
        if let Some(files) = self.free_files
            && files < FILES_WANTED
        {
            Some(format!("only {files} more files can be created"))
        } else if self.free_bytes < BYTES_WANTED {
            Some(format!("only {} KiB are free", self.free_bytes >> 10))
        } else {
            None
        }
    }
}

impl From<StatVfs> for Space {
    fn from(found: StatVfs) -> Self {
        Self {
            free_bytes: found.f_bavail.saturating_mul(found.f_frsize),
            // File systems that allocate inodes on demand report a total of zero.
            free_files: (found.f_files > 0).then_some(found.f_favail),
        }
    }
}

/// The last known state of the file system. One thread updates it, and any thread may read it.
#[derive(Debug, Default)]
pub struct Volume(Mutex<Observed>);

#[derive(Clone, Debug, Default)]
struct Observed {
    space: Option<Space>,
    /// The error with which the disk currently refuses writes, if it does.
    refusal: Option<String>,
}

/// A transition between low and sufficient free space.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum SpaceChange {
    /// Space has become low. The text describes how much is left.
    Scarce(String),
    /// There is enough space again.
    Enough,
}

impl Volume {
    /// Measures the free space of `directory`. Returns a `SpaceChange` if the space has just become
    /// low, or has just become sufficient again.
    pub(crate) fn check_space(&self, directory: &impl AsFd) -> Result<Option<SpaceChange>, Errno> {
        Ok(self.note_space(rustix::fs::fstatvfs(directory)?.into()))
    }

    /// Records the free space, and returns the transition if it has become low or sufficient.
    pub(crate) fn note_space(&self, space: Space) -> Option<SpaceChange> {
        let mut observed = self.lock();
        let before = observed.space.replace(space).and_then(Space::scarcity);
        match (before, space.scarcity()) {
            (None, Some(remaining)) => Some(SpaceChange::Scarce(remaining)),
            (Some(_), None) => Some(SpaceChange::Enough),
            (None, None) | (Some(_), Some(_)) => None,
        }
    }

    /// Records why the disk refuses writes, or `None` if it accepts them. Returns whether the disk
    /// has just started or stopped refusing.
    pub(crate) fn note_refusal(&self, refusal: Option<&str>) -> bool {
        let mut observed = self.lock();
        let has_changed = observed.refusal.is_some() != refusal.is_some();
        observed.refusal = refusal.map(str::to_owned);
        has_changed
    }

    /// Returns the report for `quorate status`, or `None` before the first measurement.
    pub fn report(&self) -> Option<RoomReport> {
        let Observed { space, refusal } = self.lock().clone();
        let space = space?;
        Some(RoomReport {
            free_bytes: space.free_bytes,
            free_files: space.free_files,
            scarcity: space.scarcity(),
            refusal,
        })
    }

    fn lock(&self) -> MutexGuard<'_, Observed> {
        lock(&self.0)
    }
}
