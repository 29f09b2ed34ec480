//! What a failed write of the state says about the disk and the record on it (R4).
//!
//! The current record is never overwritten, so it stays complete whatever happens to the new file.
//! The question is whether the disk can be trusted with another attempt.
//!
//! | step | ENOSPC, EDQUOT | EROFS | EMFILE, ENFILE, ENOMEM | EIO and all others |
//! |---|---|---|---|---|
//! | create, write the new file | refused | refused | refused | failed |
//! | fsync the new file | refused | failed | failed | failed |
//! | rename it | refused | refused | refused | failed |
//! | fsync the directory | refused | failed | failed | failed |
//!
//! *Refused*: nothing was lost, and the next attempt may succeed. After a rename or an fsync of the
//! directory, the disk has either the old record or the new one, both complete; reading it tells
//! which.
//!
//! *Failed*: something that was written may be lost, and a later success would prove nothing. After
//! a failed fsync the kernel drops the pages that it could not write, or marks them clean, and
//! reports the error once: the next fsync of that file succeeds (fsync(2), and
//! <https://lwn.net/Articles/752063/> on the consequences for databases). A file is therefore not
//! used again once its fsync has failed, not even for lack of space, which file systems with
//! delayed allocation and thin volumes notice only then. EROFS from an fsync means that the file
//! system became read-only after an error (ext4, btrfs).

use std::io;

use quorate_system::failure::{Exit, Failure};
use rustix::io::Errno;

/// One step of a write.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Step {
    /// Create or open the file.
    Create,
    /// Write its content.
    Write,
    /// Wait until its content is on disk.
    SyncFile,
    /// Give it its final name.
    Rename,
    /// Wait until that name is on disk.
    SyncDirectory,
}

impl Step {
    /// Whether the disk may have the new record after this step failed.
    pub(crate) fn may_have_replaced(self) -> bool {
        matches!(self, Self::Rename | Self::SyncDirectory)
    }
}

/// What a failed step says about the disk.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DiskVerdict {
    /// It currently accepts no data; what is on it is intact.
    Refused,
    /// It may have lost data.
    Failed,
}

/// Implements the table above.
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
    /// What the failure says about the disk.
    pub verdict: DiskVerdict,
    /// Whether the disk may have the new record nevertheless.
    pub may_have_replaced: bool,
    pub failure: Failure,
}

impl WriteError {
    /// The error of the system at `step`; `what` names the step and the file.
    pub(crate) fn of_step(step: Step, what: &str, error: &io::Error) -> Self {
        let errno = error.raw_os_error().map(Errno::from_raw_os_error);
        Self {
            verdict: errno.map_or(DiskVerdict::Failed, |errno| verdict(step, errno)),
            may_have_replaced: step.may_have_replaced(),
            failure: Failure::of_system(Exit::InputOutput, what, error),
        }
    }

    /// The disk, or its content, can no longer be relied on.
    pub(crate) fn lasting(failure: Failure) -> Self {
        Self { verdict: DiskVerdict::Failed, may_have_replaced: false, failure }
    }
}

impl From<WriteError> for Failure {
    fn from(error: WriteError) -> Self {
        error.failure
    }
}
