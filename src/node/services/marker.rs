//! The cleanup marker: an empty file in the state directory that exists while this node's services
//! may have set up something that needs cleaning up.
//!
//! If a newly started daemon finds the marker, it waits for the service runner to report on the
//! cleanup (R134). Without the marker, the daemon could not tell that a cleanup is pending: it
//! cannot read the runner's record file, and the service files may have been deleted. The marker
//! also lets a runner notice that its record file was lost (R135).

use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use log::Level;
use quorate_system::atomic_file;
use quorate_system::logger::repeated;
use rustix::fs::{Mode, OFlags};

const NAME: &str = "services.used";

#[derive(Debug)]
pub(super) struct CleanupMarker {
    path: PathBuf,
    /// Whether the marker file exists, as far as this process knows.
    is_set: AtomicBool,
}

impl CleanupMarker {
    /// Reads whether the marker exists. If that cannot be determined, the marker counts as set.
    pub(super) fn read(state_dir: &Path) -> Self {
        let path = state_dir.join(NAME);
        let is_missing = path.symlink_metadata().is_err_and(|it| it.kind() == ErrorKind::NotFound);
        Self { path, is_set: AtomicBool::new(!is_missing) }
    }

    pub(super) fn is_set(&self) -> bool {
        self.is_set.load(Ordering::Relaxed)
    }

    /// Creates or removes the marker file. If that fails, the next call tries again.
    pub(super) fn set(&self, is_wanted: bool) {
        if self.is_set() == is_wanted {
            return;
        }

        let outcome = if is_wanted { self.create() } else { self.remove() };
        match outcome {
            Ok(()) => self.is_set.store(is_wanted, Ordering::Relaxed),
            Err(error) => {
                repeated(Level::Warn, format!("cannot update {}: {error}", self.path.display()));
            }
        }
    }

    fn create(&self) -> io::Result<()> {
        // On a shared volume, another account could make the path lead to a link of its own.
        let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        rustix::fs::open(&self.path, flags, Mode::from_raw_mode(atomic_file::SECRET))?;
        atomic_file::sync(atomic_file::folder_of(&self.path))
    }

    fn remove(&self) -> io::Result<()> {
        match fs::remove_file(&self.path) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            outcome => outcome,
        }
    }
}
