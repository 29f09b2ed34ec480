//! File operations for a directory whose files users may edit.
//!
//! Each file is addressed by its name in the directory, and is read or written as a whole. A user
//! may have replaced a file with anything, so its type and size are checked first. Nothing is
//! flushed to disk: a file that is lost in a power failure is written again at the next start.

use std::ffi::CString;
use std::fs::File;
use std::io::{self, Read, Write};
use std::os::fd::{AsFd, OwnedFd};

use rustix::fs::{AtFlags, FileType, Mode, OFlags, RenameFlags};
use rustix::fs::{fstat, openat, renameat, renameat_with, unlinkat};
use rustix::io::Errno;

/// The temporary name of the old file during `exchange`, on file systems that cannot swap two files
/// atomically.
const PARKED: &str = ".cluster.yaml.parked";

/// A handle to a directory. It stays valid even if the directory is moved.
#[derive(Debug)]
pub(super) struct Folder(OwnedFd);

/// The contents of a file, its owner, and whether other users have access to it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct FileText {
    pub(super) bytes: Vec<u8>,
    /// The user id of the file's owner.
    pub(super) owner: u32,
    /// Whether the file's mode gives any access to its group or to other users.
    pub(super) is_shared: bool,
}

impl Folder {
    pub(super) fn new(handle: OwnedFd) -> Self {
        Self(handle)
    }

    /// Opens the subdirectory `name`, and creates it first if it does not exist.
    pub(super) fn inner(&self, name: &str) -> io::Result<Self> {
        match rustix::fs::mkdirat(&self.0, name, Mode::RWXU) {
            Ok(()) | Err(Errno::EXIST) => {}
            Err(error) => return Err(error.into()),
        }

        let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        Ok(Self(openat(&self.0, name, flags, Mode::empty())?))
    }

    /// Reads the file `name`. Returns `None` if it does not exist, and fails if it is not a regular
    /// file or is larger than `limit` bytes.
    pub(super) fn read(&self, name: &str, limit: u64) -> io::Result<Option<FileText>> {
        // NOFOLLOW rejects symbolic links, and NONBLOCK prevents a FIFO from blocking the open.
        let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
        let file = match openat(&self.0, name, flags, Mode::empty()) {
            Ok(file) => File::from(file),
            Err(Errno::NOENT) => return Ok(None),
            Err(Errno::LOOP) => return Err(io::Error::other("it is a symbolic link")),
            Err(error) => return Err(error.into()),
        };

        let stat = fstat(&file)?;
        if !FileType::from_raw_mode(stat.st_mode).is_file() {
            return Err(io::Error::other("it is not a regular file"));
        }

        // Read one byte more than the limit, to detect a file that is too large.
        let mut bytes = Vec::new();
        file.take(limit + 1).read_to_end(&mut bytes)?;
        if u64::try_from(bytes.len()).is_ok_and(|length| length > limit) {
            return Err(io::Error::other(format!("it is larger than {limit} bytes")));
        }

        // 0o077 covers all permission bits of the group and of other users.
        let is_shared = stat.st_mode & 0o077 != 0;
        Ok(Some(FileText { bytes, owner: stat.st_uid, is_shared }))
    }

    /// Sets the mode of `name` to 0600.
    pub(super) fn make_private(&self, name: &str) -> io::Result<()> {
        let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
        let file = openat(&self.0, name, flags, Mode::empty())?;
        Ok(rustix::fs::fchmod(file, Mode::RUSR | Mode::WUSR)?)
    }

    /// Creates the file `name` with the contents `bytes`. An existing file is removed first.
    pub(super) fn make(&self, name: &str, bytes: &[u8], mode: Mode) -> io::Result<()> {
        self.remove(name)?;
        let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::NOFOLLOW;
        let file = openat(&self.0, name, flags | OFlags::CLOEXEC, mode)?;
        File::from(file).write_all(bytes)
    }

    /// Replaces `name` atomically, by writing `bytes` to the temporary file `unfinished` and
    /// renaming that file.
    pub(super) fn replace(&self, name: &str, unfinished: &str, bytes: &[u8]) -> io::Result<()> {
        self.make(unfinished, bytes, Mode::RUSR | Mode::WUSR)?;
        self.rename(unfinished, name)
    }

    pub(super) fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        Ok(renameat(&self.0, from, &self.0, to)?)
    }

    /// Swaps the files `new` and `old`, and returns whether `old` existed. If it did not, `new` is
    /// simply renamed to `old`.
    ///
    /// The swap is atomic if the file system supports that. Otherwise `old` is missing for a
    /// moment.
    pub(super) fn exchange(&self, new: &str, old: &str) -> io::Result<bool> {
        match renameat_with(&self.0, new, &self.0, old, RenameFlags::EXCHANGE) {
            Ok(()) => return Ok(true),
            // `old` is missing, or the kernel or file system cannot swap files.
            Err(Errno::NOENT | Errno::INVAL | Errno::NOSYS | Errno::OPNOTSUPP) => {}
            Err(error) => return Err(error.into()),
        }

        // Fall back to plain renames, by way of a temporary name.
        let had_old = match renameat(&self.0, old, &self.0, PARKED) {
            Ok(()) => true,
            Err(Errno::NOENT) => false,
            Err(error) => return Err(error.into()),
        };
        self.rename(new, old)?;
        if had_old {
            self.rename(PARKED, new)?;
        }
        Ok(had_old)
    }

    /// Completes an `exchange` that was interrupted, by renaming the old file from its temporary
    /// name to `new`.
    pub(super) fn finish_exchange(&self, new: &str) -> io::Result<()> {
        if self.has(PARKED) { self.rename(PARKED, new) } else { Ok(()) }
    }

    /// Removes `name`, if it exists.
    pub(super) fn remove(&self, name: &str) -> io::Result<()> {
        match unlinkat(&self.0, name, AtFlags::empty()) {
            Ok(()) | Err(Errno::NOENT) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    /// Returns whether `name` exists.
    pub(super) fn has(&self, name: &str) -> bool {
        rustix::fs::statat(&self.0, name, AtFlags::SYMLINK_NOFOLLOW).is_ok()
    }

    /// Returns the name and size of each entry in the directory.
    pub(super) fn list(&self) -> io::Result<Vec<(CString, u64)>> {
        let mut entries = Vec::new();
        for entry in rustix::fs::Dir::read_from(self.0.as_fd())? {
            let name = entry?.file_name().to_owned();
            // A file that has been removed since it was listed counts as empty.
            let stat = rustix::fs::statat(&self.0, &name, AtFlags::SYMLINK_NOFOLLOW);
            let size = stat.map_or(0, |stat| u64::try_from(stat.st_size).unwrap_or(0));
            entries.push((name, size));
        }
        Ok(entries)
    }
}
