//! The spare file for the next record, beside the state file. Its space on the disk is reserved, so
//! that a node goes on voting when the disk is full (R1).
//!
//! ```text
//! unfinished  [ previous record | reserved  ]    1. write the next record here, fsync
//! state       [ current record  | reserved  ]    2. exchange the names, fsync the directory
//! ```
//!
//! The previous record is overwritten only when the names are known to be on disk. Otherwise
//! `unfinished` might be what the next start finds as `state`, and a new file is created instead.
//! Releases without this reservation remove `unfinished` as a leftover and continue.
//!
//! Step 1 skips the blocks that the file has already. The result is the same file, byte for byte.
//!
//! Nothing is reserved on file systems that write to new blocks even where old ones are reserved
//! (btrfs, ZFS, bcachefs), or that cannot exchange two names. There, every record is a new file.

use std::fs::File;
use std::io::Write;

use rustix::fs::{AtFlags, FallocateFlags, FileType, Mode, OFlags, RenameFlags};
use rustix::fs::{fallocate, fstat, openat, renameat, renameat_with, unlinkat};
use rustix::io::Errno;

use crate::storage::changed_blocks::{self, BLOCK};
use crate::storage::state_dir::{StateDir, UNFINISHED_FILE};
use crate::storage::write_error::{Step, WriteError};

/// Space beyond two records of the current size: during an edit, a record contains two documents.
const EXTRA_ROOM: usize = 8 << 10;

/// Whether the file `unfinished` may be overwritten.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum SpareState {
    /// An earlier process may have exchanged the names without waiting for the disk.
    #[default]
    Unsure,
    /// The names on disk are known, and nothing in the file counts.
    Free,
    /// After a failed step, neither the file nor the names can be relied on.
    Unreliable,
}

#[derive(Debug, Default)]
pub(crate) struct SpareFile {
    standing: SpareState,
    /// The records that this process has written since its last failure. From two on, it has
    /// flushed both files itself. Before that, a failed fsync may have left blocks in the cache
    /// that the disk lacks, so none is skipped.
    records_in_a_row: u8,
}

impl SpareFile {
    /// Replaces the content of the file `name` with the result of `encode`. Afterwards that is on
    /// disk, complete, or `name` is unchanged. `encode` gets the length of the spare file: content
    /// of the same length changes only its blocks.
    pub(crate) fn replace(
        &mut self,
        directory: &StateDir,
        name: &str,
        encode: impl FnOnce(usize) -> Vec<u8>,
    ) -> Result<(), WriteError> {
        let at = |step: Step, what: &'static str| {
            let path = directory.path().join(name);
            move |error: std::io::Error| {
                WriteError::of_step(step, &format!("{what} {}", path.display()), &error)
            }
        };
        let records_in_a_row = std::mem::take(&mut self.records_in_a_row);
        self.prepare(directory)?;
        let (mut file, length) =
            self.open(directory).map_err(at(Step::Create, "cannot create a new"))?;
        let content = encode(length);
        reserve(&file, content.len());
        let written = match records_in_a_row {
            0 | 1 => file.write_all(&content),
            _ => changed_blocks::write(&file, &content),
        };
        written.map_err(at(Step::Write, "cannot write a new"))?;
        if content.len() < length {
            let kept = u64::try_from(content.len()).unwrap_or(u64::MAX);
            file.set_len(kept).map_err(at(Step::Write, "cannot shorten a new"))?;
        }
        // If anything fails from here on, the next record gets a new file.
        self.standing = SpareState::Unreliable;
        file.sync_data().map_err(at(Step::SyncFile, "cannot fsync a new"))?;
        exchange(directory, name)
            .map_err(|errno| at(Step::Rename, "cannot rename the new")(errno.into()))?;
        directory.sync_names()?;
        self.standing = SpareState::Free;
        self.records_in_a_row = records_in_a_row.saturating_add(1);
        Ok(())
    }

    /// Overwrites one block of the spare file, and waits until it is on disk.
    pub(crate) fn probe(&mut self, directory: &StateDir) -> Result<(), WriteError> {
        let at = |step: Step, what: &'static str| {
            let path = directory.path().join(UNFINISHED_FILE);
            move |error: std::io::Error| {
                WriteError::of_step(step, &format!("{what} {}", path.display()), &error)
            }
        };
        self.prepare(directory)?;
        let (mut file, length) = self.open(directory).map_err(at(Step::Create, "cannot open"))?;
        // The length stays, so that no metadata has to be written.
        let block = vec![b'\n'; length.clamp(1, BLOCK)];
        file.write_all(&block).map_err(at(Step::Write, "cannot write"))?;
        let before = std::mem::replace(&mut self.standing, SpareState::Unreliable);
        file.sync_data().map_err(at(Step::SyncFile, "cannot fsync"))?;
        self.standing = before;
        Ok(())
    }

    /// Checks that the directory is still in its place, and that its names are on disk.
    fn prepare(&mut self, directory: &StateDir) -> Result<(), WriteError> {
        directory.check_still_there().map_err(WriteError::lasting)?;
        if self.standing == SpareState::Unsure {
            directory.sync_names()?;
            self.standing = SpareState::Free;
        }
        Ok(())
    }

    /// The file to write to, and its length.
    fn open(&self, directory: &StateDir) -> std::io::Result<(File, usize)> {
        let flags = OFlags::RDWR | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
        if self.standing == SpareState::Free {
            match openat(directory, UNFINISHED_FILE, flags, Mode::empty()) {
                Ok(file) => {
                    if let Some(length) = usable_length(&file)? {
                        return Ok((file.into(), length));
                    }
                }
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

/// The length of a file that has only this name and is private to us; any other may be a copy.
fn usable_length(file: &impl std::os::fd::AsFd) -> std::io::Result<Option<usize>> {
    let found = fstat(file)?;
    let is_ours = FileType::from_raw_mode(found.st_mode).is_file()
        && found.st_nlink == 1
        && found.st_uid == rustix::process::geteuid().as_raw()
        && found.st_mode & 0o077 == 0;
    if !is_ours {
        return Ok(None);
    }
    Ok(usize::try_from(found.st_size).ok())
}

/// Reserves space for this record and the next ones in `file`.
fn reserve(file: &File, length: usize) {
    let wanted = (length * 2 + EXTRA_ROOM).next_multiple_of(BLOCK);
    let wanted = u64::try_from(wanted).unwrap_or(u64::MAX);
    let has = fstat(file).map_or(0, |found| u64::try_from(found.st_blocks).unwrap_or(0) * 512);
    if has < wanted {
        // Where nothing can be reserved, the write itself shows whether there is space.
        fallocate(file, FallocateFlags::KEEP_SIZE, 0, wanted).ok();
    }
}

/// Exchanges the names of the spare file and of `name`.
fn exchange(directory: &StateDir, name: &str) -> Result<(), Errno> {
    let exchanged =
        renameat_with(directory, UNFINISHED_FILE, directory, name, RenameFlags::EXCHANGE);
    match exchanged {
        Err(Errno::NOENT | Errno::INVAL | Errno::NOSYS | Errno::OPNOTSUPP) => {
            renameat(directory, UNFINISHED_FILE, directory, name)
        }
        outcome => outcome,
    }
}
