//! The file in which `fence-check` stores the highest term. It is replaced under a lock.
//! A term is acknowledged only when it would survive a power failure. Symlinks are not followed.
//!
//! The lock is on `FILE.lock`, which is never removed. FILE itself is replaced each time, so a lock
//! on it would protect the old one. With the lock held, a higher term is written to `FILE.new`,
//! flushed and renamed over FILE, and the rename is flushed. An equal term is flushed too, because
//! its writer may have been killed before that. No cleanup is needed: the kernel releases the lock,
//! and a leftover `FILE.new` is replaced.

use core::time::Duration;
use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::io::{self, Read, Write};
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use crossbeam_channel::bounded;
use quorate_config::settings;
use quorate_protocol::types::Term;
use quorate_system::clock::Stopwatch;
use quorate_system::failure::{Exit, Failure};
use quorate_system::thread;
use rustix::fs::{
    AtFlags, FileType, FlockOperation, Mode, OFlags, fchmod, flock, fstat, openat, statat,
};
use rustix::io::Errno;

use crate::commands::fence::token;

/// Longer than any term, also as UTF-16 with blanks around it.
const TOKEN_BYTES_MAX: usize = 128;

/// Stores `term` in the file at `path` if it is higher than the stored one, and returns the
/// highest. If that is `term`, it is on disk now. `timeout` is the time limit for the lock.
///
/// # Errors
/// The file is unchanged, or contains `term` but might not survive a power failure.
pub(crate) fn raise(path: &Path, term: Term, timeout: Duration) -> Result<Term, Failure> {
    let file = TokenFile::at(path)?;
    let _lock = file.lock(timeout)?;
    match file.read()? {
        Some((kept, found)) if kept.term == term => {
            found.sync_all().map_err(|error| file.failure("cannot flush", &error))?;
            file.sync_directory()?;
            Ok(term)
        }
        Some((kept, _)) if kept.term > term => Ok(kept.term),
        Some((kept, _)) => file.replace(term, Some(kept.mode)).map(|()| term),
        None => file.replace(term, None).map(|()| term),
    }
}

/// The contents of the file.
struct StoredTerm {
    term: Term,
    mode: Mode,
}

/// The directory is opened once, so that every step happens in the same one.
struct TokenFile<'a> {
    path: &'a Path,
    directory: OwnedFd,
    name: &'a OsStr,
}

impl<'a> TokenFile<'a> {
    fn at(path: &'a Path) -> Result<Self, Failure> {
        // The system takes a trailing slash or dot for a directory; the library removes both.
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

    /// The name of a file beside it.
    fn beside(&self, ending: &str) -> OsString {
        let mut name = self.name.to_owned();
        name.push(ending);
        name
    }

    /// Waits for the lock. It is released when dropped, or by the kernel.
    fn lock(&self, timeout: Duration) -> Result<OwnedFd, Failure> {
        let name = self.beside(".lock");
        let path = self.path.with_file_name(&name);
        let waited = Stopwatch::start();
        loop {
            let lock = self.open_lock(&name, &path)?;
            let lock = locked(lock, waited.left_of(timeout), &path)?;
            // The lock file may have been replaced meanwhile, and others may lock the new one.
            if self.is_still(&name, &lock) {
                return Ok(lock);
            }
        }
    }

    fn open_lock(&self, name: &OsStr, path: &Path) -> Result<OwnedFd, Failure> {
        // Other users must not be able to hold it. It is writable, because NFS requires that for a
        // lock.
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

    fn is_still(&self, name: &OsStr, lock: &OwnedFd) -> bool {
        let there = statat(&self.directory, name, AtFlags::SYMLINK_NOFOLLOW);
        let ours = fstat(lock);
        matches!((there, ours), (Ok(there), Ok(ours))
            if (there.st_dev, there.st_ino) == (ours.st_dev, ours.st_ino))
    }

    /// The contents of the file; `None` if it does not exist.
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
        let read = (&mut file).take(TOKEN_BYTES_MAX as u64 + 1).read_to_end(&mut bytes);
        read.map_err(|error| self.failure("cannot read", &error))?;
        if bytes.len() > TOKEN_BYTES_MAX {
            return Err(self.no_token());
        }
        match settings::text(bytes, "").ok().and_then(|text| term_in(&text)) {
            Some(term) => Ok(Some((StoredTerm { term, mode }, file))),
            None => Err(self.no_token()),
        }
    }

    fn no_token(&self) -> Failure {
        let path = self.path.display();
        let message = format!(
            "{path} does not contain a term (one line with a positive integer), so nothing may \
             write: find the highest term that ever wrote to what it protects, at least that of \
             `quorate status`, and store it: echo TERM > {path}"
        );
        Failure::new(Exit::BadData, message)
    }

    /// Replaces the file, and flushes it. After a failure it may still have its old contents.
    fn replace(&self, term: Term, mode: Option<Mode>) -> Result<(), Failure> {
        let name = self.beside(".new");
        let at = |step: &'static str| {
            let path = self.path.with_file_name(&name);
            move |error: io::Error| failure(Exit::InputOutput, step, &path, &error)
        };
        match rustix::fs::unlinkat(&self.directory, &name, AtFlags::empty()) {
            Ok(()) | Err(Errno::NOENT) => {}
            Err(errno) => return Err(at("cannot remove the leftover")(errno.into())),
        }
        let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::NOFOLLOW;
        // As with `echo TERM > FILE`, the caller's umask applies.
        let usual = Mode::from_raw_mode(0o666);
        let new =
            openat(&self.directory, &name, flags | OFlags::CLOEXEC, usual).map_err(|errno| {
                let path = self.path.with_file_name(&name);
                failure(Exit::CannotCreate, "cannot create", &path, &errno.into())
            })?;
        if let Some(mode) = mode {
            fchmod(&new, mode).map_err(|errno| at("cannot set the mode of")(errno.into()))?;
        }
        let mut new = File::from(new);
        new.write_all(format!("{term}\n").as_bytes()).map_err(at("cannot write"))?;
        new.sync_all().map_err(at("cannot flush"))?;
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

/// The term in the only line of `text` that is not blank. Without its line end, a number may be the
/// start of a longer one.
fn term_in(text: &str) -> Option<Term> {
    let (line, rest) = text.trim_start().split_once('\n')?;
    if !rest.trim().is_empty() {
        return None;
    }
    token(line.trim_end())
}

/// Locks in a thread of its own; if that takes too long, the caller ends the process. The kernel
/// serves blocked callers in order, but one that polls may never find the lock free.
fn locked(lock: OwnedFd, limit: Duration, path: &Path) -> Result<OwnedFd, Failure> {
    let (sender, receiver) = bounded(1);
    thread::spawn("locks", move || {
        let outcome = loop {
            match flock(&lock, FlockOperation::LockExclusive) {
                Err(Errno::INTR) => {}
                outcome => break outcome,
            }
        };
        // If the caller has given up, the lock is dropped, and free again.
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

/// The permissions of a regular file. Anything else is refused.
fn check_regular(path: &Path, file: &OwnedFd) -> Result<Mode, Failure> {
    let found = fstat(file)
        .map_err(|errno| failure(Exit::InputOutput, "cannot examine", path, &errno.into()))?;
    if !FileType::from_raw_mode(found.st_mode).is_file() {
        return Err(not_regular(path));
    }
    Ok(Mode::from_raw_mode(found.st_mode & 0o777))
}

fn not_regular(path: &Path) -> Failure {
    let message = format!(
        "{} is a symlink, a directory or a special file, but the term can be stored only in a \
         regular file: name that one, or one that does not exist yet",
        path.display()
    );
    Failure::new(Exit::BadData, message)
}

fn failure(exit: Exit, what: &str, path: &Path, error: &io::Error) -> Failure {
    let is_denied = error.kind() == io::ErrorKind::PermissionDenied;
    let exit = if is_denied { Exit::Permission } else { exit };
    Failure::new(exit, format!("{what} {}: {error}", path.display()))
}
