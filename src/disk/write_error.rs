//! Classifies errors in writing the state file, to decide whether the disk can be trusted with
//! another attempt (R4).
//!
//! The current record is never overwritten in place, so it stays intact whatever happens to the new
//! file.
//!
//! | step | ENOSPC, EDQUOT | EROFS | EMFILE, ENFILE, ENOMEM | EIO and all others |
//! |---|---|---|---|---|
//! | create, write the new file | refused | refused | refused | failed |
//! | fsync the new file | refused | failed | failed | failed |
//! | rename it | refused | refused | refused | failed |
//! | fsync the directory | refused | failed | failed | failed |
//!
//! *Refused* means that nothing was lost, and the next attempt may succeed. If the rename or the
//! fsync of the directory was refused, the disk has either the complete old record or the complete
//! new one. Reading the file shows which.
//!
//! *Failed* means that written data may be lost, and a later success would prove nothing. After a
//! failed fsync, the kernel drops the pages that it could not write, or marks them clean. It
//! reports the error only once, so the next fsync of that file succeeds (see fsync(2), and
//! <https://lwn.net/Articles/752063/> on the consequences for databases).
//!
//! A file is therefore never reused after its fsync has failed. This holds even if the cause was a
//! lack of space, which thin volumes and file systems with delayed allocation detect only at the
//! fsync. EROFS from an fsync means that the file system became read-only after an error (ext4,
//! btrfs).

use std::io;

use quorate_system::failure::{Exit, Failure};
use rustix::io::Errno;

/// One step of atomically replacing a file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Step {
    /// Creating or opening the new file.
    Create,
    /// Writing the file's content.
    Write,
    /// The fsync of the file's content.
    SyncFile,
    /// Renaming the file to its final name.
    Rename,
    /// The fsync of the directory, which makes the new name durable.
    SyncDirectory,
}

impl Step {
    /// Returns whether the new record may have replaced the old one even though this step failed.
    pub(crate) fn may_have_replaced(self) -> bool {
        matches!(self, Self::Rename | Self::SyncDirectory)
    }
}

/// What a failed write step implies about the disk.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DiskVerdict {
    /// The disk currently accepts no writes, but its existing data is intact.
    Refused,
    /// The disk may have lost data.
    Failed,
}

/// Classifies the error `errno` at `step`, according to the table in the module documentation.
pub fn verdict(step: Step, errno: Errno) -> DiskVerdict {
    let has_no_room = matches!(errno, Errno::NOSPC | Errno::DQUOT);
    let was_not_tried = matches!(errno, Errno::ROFS | Errno::MFILE | Errno::NFILE | Errno::NOMEM);
    let is_refused = match step {
        Step::Create | Step::Write | Step::Rename => has_no_room || was_not_tried,
        Step::SyncFile | Step::SyncDirectory => has_no_room,
    };
    if is_refused { DiskVerdict::Refused } else { DiskVerdict::Failed }
}

/// A failed write of a record.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct WriteError {
    /// Whether the disk only refused the write, or may have lost data.
    pub verdict: DiskVerdict,
    /// Whether the new record may have replaced the old one despite the error.
    pub may_have_replaced: bool,
    pub failure: Failure,
}

impl WriteError {
    /// Creates the error for a system call that failed at `step`. `what` describes the step and the
    /// file for the error message.
    pub fn of_step(step: Step, what: &str, error: &io::Error) -> Self {
        let errno = error.raw_os_error().map(Errno::from_raw_os_error);
        Self {
            verdict: errno.map_or(DiskVerdict::Failed, |errno| verdict(step, errno)),
            may_have_replaced: step.may_have_replaced(),
            failure: Failure::of_system(Exit::InputOutput, what, error),
        }
    }

    /// Creates a permanent error, after which the disk or its content cannot be trusted.
    pub fn lasting(failure: Failure) -> Self {
        Self { verdict: DiskVerdict::Failed, may_have_replaced: false, failure }
    }
}

impl From<WriteError> for Failure {
    fn from(error: WriteError) -> Self {
        error.failure
    }
}
