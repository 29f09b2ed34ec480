//! An empty file in the state directory, which exists while the services of this node may set up
//! something that needs cleaning up.
//!
//! The daemon cannot read the runner's record, and service files can be deleted while neither
//! process runs. With this file a new daemon still waits for the runner's report (R134), and a
//! runner notices that its record is gone (R135).

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use log::Level;
use quorate_system::atomic_file;

use crate::events::logger::repeated;

const NAME: &str = "services.used";

#[derive(Debug)]
pub(super) struct CleanupMarker {
    path: PathBuf,
    is_set: AtomicBool,
}

impl CleanupMarker {
    pub(super) fn read(state_dir: &Path) -> Self {
        let path = state_dir.join(NAME);
        let is_missing = path.symlink_metadata().is_err_and(|it| it.kind() == ErrorKind::NotFound);
        Self { path, is_set: AtomicBool::new(!is_missing) }
    }

    pub(super) fn is_set(&self) -> bool {
        self.is_set.load(Ordering::Relaxed)
    }

    /// A change that fails is tried again at the next call.
    pub(super) fn set(&self, is_wanted: bool) {
        if self.is_set() == is_wanted {
            return;
        }
        match if is_wanted { self.create() } else { self.remove() } {
            Ok(()) => self.is_set.store(is_wanted, Ordering::Relaxed),
            Err(error) => {
                repeated(Level::Warn, format!("cannot update {}: {error}", self.path.display()));
            }
        }
    }

    fn create(&self) -> io::Result<()> {
        File::options().create(true).append(true).mode(atomic_file::SECRET).open(&self.path)?;
        atomic_file::sync(atomic_file::folder_of(&self.path))
    }

    fn remove(&self) -> io::Result<()> {
        fs::remove_file(&self.path)
            .or_else(|it| if it.kind() == ErrorKind::NotFound { Ok(()) } else { Err(it) })
    }
}
