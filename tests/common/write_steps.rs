//! The steps in which a node writes its state file. Unit tests play through a power cut after each,
//! and process tests show that a real daemon takes them.

/// One step of a write.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Step {
    RemoveLeftover,
    Create,
    Write,
    SyncFile,
    Rename,
    Exchange,
    SyncDirectory,
}

impl Step {
    /// The system call it is made by.
    pub fn call(self) -> &'static str {
        match self {
            Self::RemoveLeftover => "unlink",
            Self::Create => "open",
            Self::Write => "write",
            Self::SyncFile | Self::SyncDirectory => "fsync",
            Self::Rename | Self::Exchange => "rename",
        }
    }
}

/// How one record is written: over the one before the present one, whose name it then gets.
pub const STEPS: [Step; 4] = [Step::Write, Step::SyncFile, Step::Exchange, Step::SyncDirectory];

/// How one is written where there is no file to write over: the first, and each on a file system
/// that cannot exchange names.
pub const NEW_FILE_STEPS: [Step; 6] = [
    Step::RemoveLeftover,
    Step::Create,
    Step::Write,
    Step::SyncFile,
    Step::Rename,
    Step::SyncDirectory,
];
