//! Reads secret files for alert deliveries. An alert may be about an outage of the file server
//! itself, so the last text of each file is cached.
//!
//! A file is read anew for each use, on a separate thread. The cached text is used only while the
//! file system hangs or fails.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::time::Duration;
use std::{fmt, io};

use quorate_system::poll::Deadline;
use quorate_system::thread::{lock, spawn};
use rustix::io::Errno;

/// The longest wait for a read if the file's text is cached.
const WAIT_IF_KNOWN: Duration = Duration::from_secs(1);
/// The longest wait for a read if no text is cached.
const WAIT_MAX: Duration = Duration::from_secs(10);
/// The error message for a read that has missed its deadline.
const HANGS: &str = "its file system does not answer";

/// A cache of the secret files that were read recently.
#[derive(Default)]
pub struct KnownFiles(Arc<Shared>);

/// The state that the cache shares with its reader threads.
#[derive(Default)]
struct Shared {
    files: Mutex<BTreeMap<PathBuf, KnownFile>>,
    /// Notified when a read has ended.
    read_ended: Condvar,
}

#[derive(Default)]
struct KnownFile {
    /// The result of the last completed read, or `None` if no read has completed yet. The result is
    /// one of:
    ///
    /// - `Ok(Some(text))`: the file's text. A failure of the file system does not replace such a
    ///   text.
    /// - `Ok(None)`: the path is not allowed.
    /// - `Err(message)`: the file could not be read.
    last: Option<Result<Option<String>, String>>,
    /// The deadline of the read that is in progress, if any. Only one read of a file runs at a
    /// time.
    reading: Option<Deadline>,
    /// The error of the latest read, if the file system failed. `last` then still holds the text
    /// from an earlier read.
    outage: Option<String>,
    /// Whether the file was requested since the last call of `forget_unused`.
    is_used: bool,
}

impl KnownFiles {
    /// Runs `read` on another thread and returns its result, or the cached result if the file
    /// system hangs or fails. `read` must return the text of `path`, or `None` if that path is not
    /// allowed.
    pub fn read(
        &self,
        path: &Path,
        read: impl FnOnce() -> io::Result<Option<String>> + Send + 'static,
    ) -> io::Result<Option<String>> {
        let mut files = lock(&self.0.files);
        let file = files.entry(path.to_owned()).or_default();
        file.is_used = true;

        // Start a read, unless an earlier call has started one that is still running.
        if file.reading.is_none() {
            let shared = Arc::clone(&self.0);
            let path = path.to_owned();
            spawn("secret-file", move || {
                let outcome = read();
                lock(&shared.files).entry(path).or_default().finish(outcome);
                shared.read_ended.notify_all();
            })?;
            let wait = if file.is_known() { WAIT_IF_KNOWN } else { WAIT_MAX };
            file.reading = Some(Deadline::after(wait));
        }

        // Wait until the read in progress has ended, or until its deadline. Any change of `reading`
        // means that this read has ended. The field need not be `None` by then, because another
        // caller may already have started the next read.
        let awaited = file.reading;
        let left = awaited.map(|deadline| deadline.left()).unwrap_or_default();
        let waited = self.0.read_ended.wait_timeout_while(files, left, |files| {
            files.get(path).is_some_and(|file| file.reading == awaited)
        });

        let (files, _) = waited.unwrap_or_else(PoisonError::into_inner);

        // If the read still hangs, `last` holds the result of an earlier read, or nothing.
        match files.get(path).and_then(|file| file.last.clone()) {
            Some(result) => result.map_err(io::Error::other),
            None => Err(io::Error::other(HANGS.to_owned())),
        }
    }

    /// Returns the reason why [`Self::read`] falls back to the cached text of `path`, if it does.
    pub fn outage(&self, path: &Path) -> Option<String> {
        let files = lock(&self.0.files);
        let file = files.get(path)?;
        if file.reading.is_some_and(|deadline| deadline.has_passed()) {
            return Some(HANGS.into());
        }
        file.outage.clone()
    }

    /// Forgets the files that have not been requested since the last call, except for files that
    /// are still being read.
    pub fn forget_unused(&self) {
        lock(&self.0.files).retain(|_, file| {
            let was_used = std::mem::take(&mut file.is_used);
            was_used || file.reading.is_some()
        });
    }
}

/// Prints only the paths, because the contents are secret.
impl fmt::Debug for KnownFiles {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(lock(&self.0.files).keys()).finish()
    }
}

impl KnownFile {
    /// Returns whether the file's text is cached.
    fn is_known(&self) -> bool {
        matches!(self.last, Some(Ok(Some(_))))
    }

    /// Records the result of a read. During an outage, the cached text is kept.
    fn finish(&mut self, outcome: io::Result<Option<String>>) {
        self.reading = None;
        match outcome {
            Err(error) if self.is_known() && is_outage(&error) => {
                self.outage = Some(error.to_string());
            }
            outcome => {
                self.outage = None;
                self.last = Some(outcome.map_err(|error| error.to_string()));
            }
        }
    }
}

/// Returns whether `error` is a failure of the file system.
///
/// A missing file or a denied access is not such a failure. The operator may have revoked the
/// secret on purpose by deleting the file or changing its permissions, so the cached text must not
/// be used.
fn is_outage(error: &io::Error) -> bool {
    let intended = [Errno::NOENT, Errno::NOTDIR, Errno::LOOP, Errno::ACCESS, Errno::PERM];
    Errno::from_io_error(error).is_some_and(|errno| !intended.contains(&errno))
}
