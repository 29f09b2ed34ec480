//! Reads, replaces and renames files that people may edit: complete, by name in one directory, and
//! without trusting what is there. The files are not flushed to disk; what a power failure takes is
//! written again at the next start.

use std::ffi::CString;
use std::fs::File;
use std::io::{self, Read, Write};
use std::os::fd::{AsFd, OwnedFd};

use rustix::fs::{AtFlags, FileType, Mode, OFlags, RenameFlags};
use rustix::fs::{fstat, openat, renameat, renameat_with, unlinkat};
use rustix::io::Errno;

/// The name of a file while another replaces it, on file systems that cannot exchange two files.
const PARKED: &str = ".cluster.yaml.parked";

/// One directory, even if it is moved.
#[derive(Debug)]
pub(super) struct Folder(OwnedFd);

/// The content of a file.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct FileText {
    pub(super) bytes: Vec<u8>,
    /// The owner of the file.
    pub(super) owner: u32,
    /// Whether its mode gives anybody else access.
    pub(super) is_shared: bool,
}

impl Folder {
    pub(super) fn new(handle: OwnedFd) -> Self {
        Self(handle)
    }

    /// The subdirectory `name`, created if it does not exist.
    pub(super) fn inner(&self, name: &str) -> io::Result<Self> {
        match rustix::fs::mkdirat(&self.0, name, Mode::RWXU) {
            Ok(()) | Err(Errno::EXIST) => {}
            Err(error) => return Err(error.into()),
        }
        let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        Ok(Self(openat(&self.0, name, flags, Mode::empty())?))
    }

    /// The regular file `name`, of at most `limit` bytes; none if it does not exist.
    pub(super) fn read(&self, name: &str, limit: u64) -> io::Result<Option<FileText>> {
        // NOFOLLOW refuses links, NONBLOCK prevents a FIFO from blocking the open.
        let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
        let file = match openat(&self.0, name, flags, Mode::empty()) {
            Ok(file) => File::from(file),
            Err(Errno::NOENT) => return Ok(None),
            Err(Errno::LOOP) => return Err(io::Error::other("it is a symbolic link")),
            Err(error) => return Err(error.into()),
        };
        let found = fstat(&file)?;
        if !FileType::from_raw_mode(found.st_mode).is_file() {
            return Err(io::Error::other("it is not a regular file"));
        }
        let mut bytes = Vec::new();
        file.take(limit + 1).read_to_end(&mut bytes)?;
        if u64::try_from(bytes.len()).is_ok_and(|length| length > limit) {
            return Err(io::Error::other(format!("it is larger than {limit} bytes")));
        }
        Ok(Some(FileText { bytes, owner: found.st_uid, is_shared: found.st_mode & 0o077 != 0 }))
    }

    /// Gives `name` mode 0600.
    pub(super) fn make_private(&self, name: &str) -> io::Result<()> {
        let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
        let file = openat(&self.0, name, flags, Mode::empty())?;
        Ok(rustix::fs::fchmod(file, Mode::RUSR | Mode::WUSR)?)
    }

    /// Creates `name` with these bytes, replacing any existing file.
    pub(super) fn make(&self, name: &str, bytes: &[u8], mode: Mode) -> io::Result<()> {
        self.remove(name)?;
        let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::NOFOLLOW;
        let file = openat(&self.0, name, flags | OFlags::CLOEXEC, mode)?;
        File::from(file).write_all(bytes)
    }

    /// Replaces `name` with these bytes, written under the name `unfinished` first.
    pub(super) fn replace(&self, name: &str, unfinished: &str, bytes: &[u8]) -> io::Result<()> {
        self.make(unfinished, bytes, Mode::RUSR | Mode::WUSR)?;
        self.rename(unfinished, name)
    }

    pub(super) fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        Ok(renameat(&self.0, from, &self.0, to)?)
    }

    /// Exchanges `new` and `old` in one step. False if there was no `old`. Some file systems cannot
    /// do that; there, `old` is missing for a moment.
    pub(super) fn exchange(&self, new: &str, old: &str) -> io::Result<bool> {
        match renameat_with(&self.0, new, &self.0, old, RenameFlags::EXCHANGE) {
            Ok(()) => return Ok(true),
            Err(Errno::NOENT | Errno::INVAL | Errno::NOSYS | Errno::OPNOTSUPP) => {}
            Err(error) => return Err(error.into()),
        }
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

    /// Completes an interrupted `exchange`: the parked file is renamed to `new`.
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

    /// Whether `name` exists.
    pub(super) fn has(&self, name: &str) -> bool {
        rustix::fs::statat(&self.0, name, AtFlags::SYMLINK_NOFOLLOW).is_ok()
    }

    /// The names in the directory, with the sizes.
    pub(super) fn list(&self) -> io::Result<Vec<(CString, u64)>> {
        let mut found = Vec::new();
        for entry in rustix::fs::Dir::read_from(self.0.as_fd())? {
            let name = entry?.file_name().to_owned();
            // A file that has been removed meanwhile takes no space.
            let stat = rustix::fs::statat(&self.0, &name, AtFlags::SYMLINK_NOFOLLOW);
            let size = stat.map_or(0, |stat| u64::try_from(stat.st_size).unwrap_or(0));
            found.push((name, size));
        }
        Ok(found)
    }
}
