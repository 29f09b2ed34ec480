//! Secret files for alerts, which may be about the file server itself. A file is read each
//! time, on a thread of its own. While its file system hangs or fails, its last text is used.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::time::Duration;
use std::{fmt, io};

use quorate_system::poll::Deadline;
use quorate_system::thread::{lock, spawn};
use rustix::io::Errno;

/// How long a file is waited for if its text is known, and if it is not.
const WAIT_IF_KNOWN: Duration = Duration::from_secs(1);
const WAIT_MAX: Duration = Duration::from_secs(10);
const HANGS: &str = "its file system does not answer";

/// The files that were read lately, and the signal that a read has ended.
#[derive(Default)]
pub struct KnownFiles(Arc<(Mutex<BTreeMap<PathBuf, KnownFile>>, Condvar)>);

#[derive(Default)]
struct KnownFile {
    /// None until the first read has ended.
    last: Option<Result<Option<String>, String>>,
    /// Until when the read that is under way is waited for. No second one is started.
    reading: Option<Deadline>,
    /// Why `last` is from an earlier read.
    outage: Option<String>,
    is_used: bool,
}

impl KnownFiles {
    /// What `read` returns for `path`: its text, or none if it may not be read.
    pub fn read(
        &self,
        path: &Path,
        read: impl FnOnce() -> io::Result<Option<String>> + Send + 'static,
    ) -> io::Result<Option<String>> {
        let (files, ended) = &*self.0;
        let mut files = lock(files);
        let file = files.entry(path.to_owned()).or_default();
        file.is_used = true;
        if file.reading.is_none() {
            let shared = Arc::clone(&self.0);
            let path = path.to_owned();
            spawn("secret-file", move || {
                let outcome = read();
                lock(&shared.0).entry(path).or_default().finish(outcome);
                shared.1.notify_all();
            })?;
            let wait = if file.is_known() { WAIT_IF_KNOWN } else { WAIT_MAX };
            file.reading = Some(Deadline::after(wait));
        }
        let awaited = file.reading;
        let left = file.reading.map(|it| it.left()).unwrap_or_default();
        let waited = ended.wait_timeout_while(files, left, |files| {
            files.get(path).is_some_and(|file| file.reading == awaited)
        });
        let files = waited.unwrap_or_else(PoisonError::into_inner).0;
        let last = files.get(path).and_then(|file| file.last.clone());
        last.unwrap_or_else(|| Err(HANGS.into())).map_err(io::Error::other)
    }

    /// Why [`Self::read`] returns an earlier text of `path`, if it does.
    pub fn outage(&self, path: &Path) -> Option<String> {
        let files = lock(&self.0.0);
        let file = files.get(path)?;
        file.reading
            .filter(|it| it.has_passed())
            .map(|_| HANGS.into())
            .or_else(|| file.outage.clone())
    }

    /// Forgets the files that were not asked for since the last call.
    pub fn forget_unused(&self) {
        lock(&self.0.0)
            .retain(|_, file| std::mem::take(&mut file.is_used) || file.reading.is_some());
    }
}

/// It shows no secret.
impl fmt::Debug for KnownFiles {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(lock(&self.0.0).keys()).finish()
    }
}

impl KnownFile {
    fn is_known(&self) -> bool {
        matches!(self.last, Some(Ok(Some(_))))
    }

    fn finish(&mut self, outcome: io::Result<Option<String>>) {
        self.reading = None;
        let outage = outcome.as_ref().err().filter(|error| self.is_known() && is_outage(error));
        self.outage = outage.map(io::Error::to_string);
        if self.outage.is_none() {
            self.last = Some(outcome.map_err(|error| error.to_string()));
        }
    }
}

/// Whether the system has failed. A secret that was deleted or locked away must not be used.
fn is_outage(error: &io::Error) -> bool {
    let intended = [Errno::NOENT, Errno::NOTDIR, Errno::LOOP, Errno::ACCESS, Errno::PERM];
    Errno::from_io_error(error).is_some_and(|errno| !intended.contains(&errno))
}
