//! Writes the state file by way of a spare file in the same directory. The spare file's disk space
//! is reserved in advance, so that a node can keep voting when the disk is full (R1).
//!
//! Each write stores a new *record*, a complete version of the state, in two steps:
//!
//! ```text
//! unfinished  [ previous record | reserved  ]    1. write the next record here, fsync
//! state       [ current record  | reserved  ]    2. exchange the names, fsync the directory
//! ```
//!
//! Step 1 skips the blocks that are unchanged. The resulting file is identical to one that was
//! written in full.
//!
//! Step 1 is safe only if step 2 of the previous write has reached the disk. If it has not, a crash
//! could swap the names back, and the half-written file would be called `state`. When in doubt, the
//! writer creates a new spare file instead of overwriting the old one.
//!
//! Space cannot be reserved on two kinds of file system. Copy-on-write file systems (btrfs, ZFS,
//! bcachefs) write to new blocks even if the old ones are reserved. On file systems that cannot
//! exchange two names, every record is written to a new file.

use std::fs::File;
use std::io::Write;

use rustix::fs::{AtFlags, FallocateFlags, FileType, Mode, OFlags, RenameFlags};
use rustix::fs::{fallocate, fstat, openat, renameat, renameat_with, unlinkat};
use rustix::io::Errno;

use crate::changed_blocks::{self, BLOCK};
use crate::state_dir::{StateDir, UNFINISHED_FILE};
use crate::write_error::{Step, WriteError};

/// The number of extra bytes that are reserved for the spare file. The whole reservation is twice
/// the size of the current record, plus these bytes. The factor of two leaves room for an edit of
/// cluster.yaml, during which the record holds both the old and the new version.
const EXTRA_ROOM: usize = 8 << 10;

/// Whether the spare file (`unfinished`) may be overwritten.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum SpareState {
    /// An earlier process may have exchanged the names of the spare file and the state file without
    /// an fsync of the directory. The exchange may therefore not be on disk yet.
    #[default]
    Unsure,
    /// The last exchange of names between the spare file and the state file is known to be on disk,
    /// so the spare file may be overwritten.
    Free,
    /// A step has failed, so neither the spare file nor the file names on disk can be trusted.
    Unreliable,
}

/// The writer of the state file. It tracks whether the spare file can be reused.
#[derive(Debug, Default)]
pub struct SpareFile {
    state: SpareState,
    /// The number of consecutive successful writes by this process. A write may skip unchanged
    /// blocks only if this is at least 2.
    ///
    /// After a failed fsync, a block can look right in the page cache without being on disk, so it
    /// must not be skipped. Writes alternate between two files, so two full writes are needed
    /// before both files can be trusted.
    records_in_a_row: u8,
}

impl SpareFile {
    /// Atomically replaces the content of the file `name` with the result of `encode`. Afterwards,
    /// either the complete new content is on disk, or `name` is unchanged.
    ///
    /// `encode` receives the current length of the spare file. If it pads the content to that
    /// length, the file's size stays the same, and no file system metadata has to be written.
    pub fn replace(
        &mut self,
        directory: &StateDir,
        name: &str,
        encode: impl FnOnce(usize) -> Vec<u8>,
    ) -> Result<(), WriteError> {
        let error_at = |step: Step, what: &'static str| {
            let path = directory.path().join(name);
            move |error: std::io::Error| {
                WriteError::of_step(step, &format!("{what} {}", path.display()), &error)
            }
        };

        // Set the count of consecutive successful writes to zero, so that any early return leaves
        // it at zero. If all steps succeed, it is set to its old value plus one.
        let records_in_a_row = std::mem::take(&mut self.records_in_a_row);
        self.prepare(directory)?;
        let (mut file, length) =
            self.open(directory).map_err(error_at(Step::Create, "cannot create a new"))?;

        // Step 1: write the record to the spare file.
        let content = encode(length);
        reserve(&file, content.len());
        let written = match records_in_a_row {
            0 | 1 => file.write_all(&content),
            _ => changed_blocks::write(&file, &content),
        };
        written.map_err(error_at(Step::Write, "cannot write a new"))?;
        if content.len() < length {
            let new_length = u64::try_from(content.len()).unwrap_or(u64::MAX);
            file.set_len(new_length).map_err(error_at(Step::Write, "cannot shorten a new"))?;
        }

        // Step 2: make the content durable, and exchange the names. If any of this fails, the next
        // record is written to a new spare file.
        self.state = SpareState::Unreliable;
        file.sync_data().map_err(error_at(Step::SyncFile, "cannot fsync a new"))?;
        exchange(directory, name)
            .map_err(|errno| error_at(Step::Rename, "cannot rename the new")(errno.into()))?;
        directory.sync_names()?;

        self.state = SpareState::Free;
        self.records_in_a_row = records_in_a_row.saturating_add(1);
        Ok(())
    }

    /// Tests the disk by overwriting one block of the spare file and waiting for the fsync.
    pub fn probe(&mut self, directory: &StateDir) -> Result<(), WriteError> {
        let error_at = |step: Step, what: &'static str| {
            let path = directory.path().join(UNFINISHED_FILE);
            move |error: std::io::Error| {
                WriteError::of_step(step, &format!("{what} {}", path.display()), &error)
            }
        };

        self.prepare(directory)?;
        let (mut file, length) =
            self.open(directory).map_err(error_at(Step::Create, "cannot open"))?;
        // Keep the file's length, so that no file system metadata has to be written.
        let block = vec![b'\n'; length.clamp(1, BLOCK)];
        file.write_all(&block).map_err(error_at(Step::Write, "cannot write"))?;

        // Mark the spare file as `Unreliable` during the fsync. If the fsync fails, the early
        // return leaves that mark in place.
        let before = std::mem::replace(&mut self.state, SpareState::Unreliable);
        file.sync_data().map_err(error_at(Step::SyncFile, "cannot fsync"))?;
        self.state = before;
        Ok(())
    }

    /// Checks that the state directory has not been moved or replaced, and makes sure that its
    /// entries are on disk.
    fn prepare(&mut self, directory: &StateDir) -> Result<(), WriteError> {
        directory.check_still_there().map_err(WriteError::lasting)?;
        if self.state == SpareState::Unsure {
            directory.sync_names()?;
            self.state = SpareState::Free;
        }
        Ok(())
    }

    /// Opens the spare file, or creates a new one if the existing file cannot be reused. Returns
    /// the file and its length.
    fn open(&self, directory: &StateDir) -> std::io::Result<(File, usize)> {
        let flags = OFlags::RDWR | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
        if self.state == SpareState::Free {
            match openat(directory, UNFINISHED_FILE, flags, Mode::empty()) {
                Ok(file) => {
                    if let Some(length) = usable_length(&file)? {
                        return Ok((file.into(), length));
                    }
                }
                // The file is missing, or is a symlink or a special file. Create a new one.
                Err(Errno::NOENT | Errno::LOOP | Errno::NXIO) => {}
                Err(errno) => return Err(errno.into()),
            }
        }

        match unlinkat(directory, UNFINISHED_FILE, AtFlags::empty()) {
            Ok(()) | Err(Errno::NOENT) => {}
            Err(errno) => return Err(errno.into()),
        }

        let mode = Mode::RUSR | Mode::WUSR;
        let file = openat(directory, UNFINISHED_FILE, flags | OFlags::CREATE | OFlags::EXCL, mode)?;
        Ok((file.into(), 0))
    }
}

/// Returns the length of `file`, or `None` if the file must not be overwritten. Only a private
/// regular file with a single link may be overwritten. Any other file might be a copy of the state
/// that someone wants to keep.
fn usable_length(file: &impl std::os::fd::AsFd) -> std::io::Result<Option<usize>> {
    let found = fstat(file)?;
    // The mask 0o077 selects the permissions of the group and of other users.
    let is_ours = FileType::from_raw_mode(found.st_mode).is_file()
        && found.st_nlink == 1
        && found.st_uid == rustix::process::geteuid().as_raw()
        && found.st_mode & 0o077 == 0;
    if !is_ours {
        return Ok(None);
    }
    Ok(usize::try_from(found.st_size).ok())
}

/// Reserves disk space in `file` for a record of `length` bytes and for its likely successors.
fn reserve(file: &File, length: usize) {
    let wanted = (length * 2 + EXTRA_ROOM).next_multiple_of(BLOCK);
    let wanted = u64::try_from(wanted).unwrap_or(u64::MAX);
    // `st_blocks` counts units of 512 bytes (stat(2)).
    let allocated =
        fstat(file).map_or(0, |found| u64::try_from(found.st_blocks).unwrap_or(0) * 512);
    if allocated < wanted {
        // Errors are ignored. If no space can be reserved, the write itself will show whether the
        // disk is full.
        fallocate(file, FallocateFlags::KEEP_SIZE, 0, wanted).ok();
    }
}

/// Atomically exchanges the names of the spare file and the file `name`. Falls back to a plain
/// rename if an exchange is not possible.
fn exchange(directory: &StateDir, name: &str) -> Result<(), Errno> {
    let exchanged =
        renameat_with(directory, UNFINISHED_FILE, directory, name, RenameFlags::EXCHANGE);
    match exchanged {
        // `name` does not exist yet, or the kernel or the file system cannot exchange names.
        Err(Errno::NOENT | Errno::INVAL | Errno::NOSYS | Errno::OPNOTSUPP) => {
            renameat(directory, UNFINISHED_FILE, directory, name)
        }
        outcome => outcome,
    }
}
