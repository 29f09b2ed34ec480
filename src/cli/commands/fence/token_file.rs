//! The file in which `fence-check` stores the highest term, called FILE below. The check succeeds
//! only once the term is safely on disk. Symlinks are not followed.
//!
//! All access happens under a lock on `FILE.lock`, which is never removed. FILE itself cannot serve
//! as the lock, because each update replaces it with a new inode.
//!
//! A higher term is written to `FILE.new`, which is flushed and renamed over FILE. Then the
//! directory is flushed. If FILE already contains the same term, FILE is flushed again, because the
//! process that wrote it may have been killed before flushing.
//!
//! A crash requires no cleanup: the kernel releases the lock, and the next update replaces a
//! leftover `FILE.new`.

use core::time::Duration;
use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::io::{self, Read, Write};
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use crossbeam_channel::bounded;
use quorate_protocol::types::Term;
use quorate_system::clock::Stopwatch;
use quorate_system::failure::{Exit, Failure};
use quorate_system::thread;
use rustix::fs::{
    AtFlags, FileType, FlockOperation, Mode, OFlags, fchmod, flock, fstat, openat, statat,
};
use rustix::io::Errno;

use crate::commands::fence::token;

/// The maximum size, in bytes, of the file that stores the term. This leaves room for the longest
/// term (20 digits), even if the file was saved as UTF-16 or has extra whitespace.
const TOKEN_BYTES_MAX: usize = 128;

/// Stores `term` in the file at `path` and flushes it to disk, unless the file already holds a
/// higher term. Returns the term that the file holds afterwards. `timeout` limits the wait for the
/// file's lock.
///
/// # Errors
/// After an error, the file may be unchanged. It may also contain `term` without having been
/// flushed.
pub(crate) fn record_term(path: &Path, term: Term, timeout: Duration) -> Result<Term, Failure> {
    let file = TokenFile::at(path)?;
    let _lock = file.lock(timeout)?;

    match file.read()? {
        // The file already has this term. Flush it anyway, because the process that wrote it may
        // have been killed before flushing.
        Some((stored, handle)) if stored.term == term => {
            handle.sync_all().map_err(|error| file.failure("cannot flush", &error))?;
            file.sync_directory()?;
            Ok(term)
        }
        // `term` is stale, so the file stays unchanged.
        Some((stored, _)) if stored.term > term => Ok(stored.term),
        Some((stored, _)) => file.replace(term, Some(stored.mode)).map(|()| term),
        None => file.replace(term, None).map(|()| term),
    }
}

/// The term that was read from the file, and the file's permissions.
struct StoredTerm {
    term: Term,
    mode: Mode,
}

/// The location of the file that stores the term. Its directory is opened only once, so that all
/// steps operate on the same directory even if the path changes.
struct TokenFile<'a> {
    path: &'a Path,
    directory: OwnedFd,
    name: &'a OsStr,
}

impl<'a> TokenFile<'a> {
    /// Opens the directory that contains `path`. The file itself need not exist.
    fn at(path: &'a Path) -> Result<Self, Failure> {
        // Reject a path that ends in `/` or `/.`, because it names a directory. `Path::file_name`
        // skips these endings, so check that the path really ends with the name that it returns.
        let name =
            path.file_name().filter(|name| path.as_os_str().as_bytes().ends_with(name.as_bytes()));
        let Some(name) = name else {
            let message = format!(
                "`{}` is not the name of a file: name the one that stores the term",
                path.display()
            );
            return Err(Failure::new(Exit::Usage, message));
        };

        let parent = path.parent().filter(|parent| !parent.as_os_str().is_empty());
        let parent = parent.unwrap_or(Path::new("."));
        let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC;
        let directory = rustix::fs::open(parent, flags, Mode::empty()).map_err(|errno| {
            failure(Exit::CannotCreate, "cannot open the directory", parent, &errno.into())
        })?;
        Ok(Self { path, directory, name })
    }

    /// Returns the file's name with `ending` appended, such as `FILE.lock`.
    fn name_with(&self, ending: &str) -> OsString {
        let mut name = self.name.to_owned();
        name.push(ending);
        name
    }

    /// Acquires the lock, waiting for at most `timeout`. The lock is released when the returned
    /// descriptor is dropped or the process exits.
    fn lock(&self, timeout: Duration) -> Result<OwnedFd, Failure> {
        let name = self.name_with(".lock");
        let path = self.path.with_file_name(&name);
        let waited = Stopwatch::start();

        loop {
            let lock = self.open_lock(&name, &path)?;
            let lock = acquire_lock(lock, waited.left_of(timeout), &path)?;

            // If the lock file was replaced during the wait, this process has locked the old file
            // while others lock the new one. Try again in that case.
            if self.is_same_file(&name, &lock) {
                return Ok(lock);
            }
        }
    }

    /// Opens or creates the lock file `name`. `path` is its full path, for error messages.
    fn open_lock(&self, name: &OsStr, path: &Path) -> Result<OwnedFd, Failure> {
        // Only the owner and the group may open the lock file, so that other users cannot hold the
        // lock. It is opened for writing, because NFS requires that for an exclusive lock.
        let mode = Mode::RUSR | Mode::WUSR | Mode::RGRP | Mode::WGRP;
        let flags = OFlags::RDWR | OFlags::CREATE | OFlags::NOFOLLOW | OFlags::NONBLOCK;
        let lock = match openat(&self.directory, name, flags | OFlags::CLOEXEC, mode) {
            Ok(lock) => lock,
            Err(Errno::LOOP | Errno::ISDIR | Errno::NXIO) => return Err(not_regular(path)),
            Err(errno) => {
                return Err(failure(Exit::CannotCreate, "cannot open", path, &errno.into()));
            }
        };

        check_regular(path, &lock).map(|_| lock)
    }

    /// Returns whether `name` in the directory still refers to the open file `lock`.
    fn is_same_file(&self, name: &OsStr, lock: &OwnedFd) -> bool {
        let named = statat(&self.directory, name, AtFlags::SYMLINK_NOFOLLOW);
        let opened = fstat(lock);
        matches!((named, opened), (Ok(named), Ok(opened))
            if (named.st_dev, named.st_ino) == (opened.st_dev, opened.st_ino))
    }

    /// Reads the stored term, and returns it with the open file. Returns `None` if the file does
    /// not exist.
    fn read(&self) -> Result<Option<(StoredTerm, File)>, Failure> {
        // NONBLOCK keeps a FIFO from blocking us; it has no effect on regular files.
        let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::NOCTTY;
        let file = match openat(&self.directory, self.name, flags | OFlags::CLOEXEC, Mode::empty())
        {
            Ok(file) => file,
            Err(Errno::NOENT) => return Ok(None),
            Err(Errno::LOOP | Errno::NXIO) => return Err(not_regular(self.path)),
            Err(errno) => return Err(self.failure("cannot open", &errno.into())),
        };
        let mode = check_regular(self.path, &file)?;

        let mut file = File::from(file);
        let mut bytes = Vec::new();
        // Read one byte more than the limit, to detect a file that is too large.
        let read = (&mut file).take(TOKEN_BYTES_MAX as u64 + 1).read_to_end(&mut bytes);
        read.map_err(|error| self.failure("cannot read", &error))?;
        if bytes.len() > TOKEN_BYTES_MAX {
            return Err(self.no_token());
        }

        match quorate_settings::text(bytes, "").ok().and_then(|text| term_in(&text)) {
            Some(term) => Ok(Some((StoredTerm { term, mode }, file))),
            None => Err(self.no_token()),
        }
    }

    /// Returns the error for a file that does not contain a valid term.
    fn no_token(&self) -> Failure {
        let path = self.path.display();
        let message = format!(
            "{path} does not contain a term (one line with a positive integer), so nothing may \
             write: find the highest term that ever wrote to what it protects, at least that of \
             `quorate status`, and store it: echo TERM > {path}"
        );
        Failure::new(Exit::BadData, message)
    }

    /// Atomically replaces the file with one that contains `term`, and flushes it. `mode` holds the
    /// permissions of the old file, if there is one. After an error, the old contents may remain.
    fn replace(&self, term: Term, mode: Option<Mode>) -> Result<(), Failure> {
        let name = self.name_with(".new");
        // `failed_to(step)` returns a function that converts an I/O error on `FILE.new` to a
        // `Failure`.
        let failed_to = |step: &'static str| {
            let path = self.path.with_file_name(&name);
            move |error: io::Error| failure(Exit::InputOutput, step, &path, &error)
        };

        match rustix::fs::unlinkat(&self.directory, &name, AtFlags::empty()) {
            Ok(()) | Err(Errno::NOENT) => {}
            Err(errno) => return Err(failed_to("cannot remove the leftover")(errno.into())),
        }

        let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::NOFOLLOW;
        // Request mode 0666, which the caller's umask then restricts, as it would for `echo TERM >
        // FILE`.
        let default_mode = Mode::from_raw_mode(0o666);
        let new = openat(&self.directory, &name, flags | OFlags::CLOEXEC, default_mode).map_err(
            |errno| {
                let path = self.path.with_file_name(&name);
                failure(Exit::CannotCreate, "cannot create", &path, &errno.into())
            },
        )?;
        if let Some(mode) = mode {
            fchmod(&new, mode)
                .map_err(|errno| failed_to("cannot set the mode of")(errno.into()))?;
        }

        let mut new = File::from(new);
        new.write_all(format!("{term}\n").as_bytes()).map_err(failed_to("cannot write"))?;
        new.sync_all().map_err(failed_to("cannot flush"))?;

        rustix::fs::renameat(&self.directory, &name, &self.directory, self.name)
            .map_err(|errno| self.failure("cannot replace", &errno.into()))?;
        self.sync_directory()
    }

    fn sync_directory(&self) -> Result<(), Failure> {
        rustix::fs::fsync(&self.directory)
            .map_err(|errno| self.failure("cannot flush the directory of", &errno.into()))
    }

    fn failure(&self, what: &str, error: &io::Error) -> Failure {
        failure(Exit::InputOutput, what, self.path, error)
    }
}

/// Parses the term in `text`, which must have exactly one line that is not blank. A line without a
/// final newline is rejected, because its number may be truncated.
fn term_in(text: &str) -> Option<Term> {
    let (line, rest) = text.trim_start().split_once('\n')?;
    if !rest.trim().is_empty() {
        return None;
    }
    token(line.trim_end())
}

/// Takes an exclusive lock on the file `lock`, waiting for at most `limit`.
///
/// The blocking flock(2) call runs in its own thread. After a timeout, that thread remains blocked
/// until the process exits. Polling with a non-blocking call would not work: the kernel passes the
/// lock from one blocked caller to the next, so a caller that polls might never find it free.
fn acquire_lock(lock: OwnedFd, limit: Duration, path: &Path) -> Result<OwnedFd, Failure> {
    // Take a free lock at once, because a short `limit` may expire before the thread has started.
    if flock(&lock, FlockOperation::NonBlockingLockExclusive).is_ok() {
        return Ok(lock);
    }

    let (sender, receiver) = bounded(1);
    thread::spawn("locks", move || {
        let outcome = loop {
            match flock(&lock, FlockOperation::LockExclusive) {
                Err(Errno::INTR) => {}
                outcome => break outcome,
            }
        };

        // If the caller has timed out, sending fails and drops the descriptor, which releases the
        // lock.
        drop(sender.try_send(outcome.map(|()| lock)));
    })?;

    match receiver.recv_timeout(limit) {
        Ok(Ok(lock)) => Ok(lock),
        Ok(Err(errno)) => Err(failure(Exit::InputOutput, "cannot lock", path, &errno.into())),
        Err(_) => {
            let message = format!(
                "another process has held the lock {} for too long: look for a stopped fence-check \
                 or a stalled disk",
                path.display()
            );
            Err(Failure::new(Exit::TryAgain, message))
        }
    }
}

/// Checks that `file` is a regular file, and returns its permissions.
fn check_regular(path: &Path, file: &OwnedFd) -> Result<Mode, Failure> {
    let stat = fstat(file)
        .map_err(|errno| failure(Exit::InputOutput, "cannot examine", path, &errno.into()))?;
    if !FileType::from_raw_mode(stat.st_mode).is_file() {
        return Err(not_regular(path));
    }
    Ok(Mode::from_raw_mode(stat.st_mode & 0o777))
}

fn not_regular(path: &Path) -> Failure {
    let message = format!(
        "{} is a symlink, a directory or a special file, but the term can be stored only in a \
         regular file: name that one, or one that does not exist yet",
        path.display()
    );
    Failure::new(Exit::BadData, message)
}

/// Builds the error for a failed file operation. The exit code is `exit`, except that a permission
/// error always gives `Exit::Permission`.
fn failure(exit: Exit, what: &str, path: &Path, error: &io::Error) -> Failure {
    let is_denied = error.kind() == io::ErrorKind::PermissionDenied;
    let exit = if is_denied { Exit::Permission } else { exit };
    Failure::new(exit, format!("{what} {}: {error}", path.display()))
}
