//! The steps in which a node writes its state file.
//!
//! Unit tests simulate a power cut after each step. Process tests verify that a real daemon
//! performs the same steps.

/// One step of writing the state file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Step {
    /// Removes the temporary file that an interrupted write may have left.
    RemoveLeftover,
    Create,
    Write,
    SyncFile,
    /// Renames the new file to the name of the state file.
    Rename,
    /// Atomically swaps the names of the spare file and the state file.
    Exchange,
    SyncDirectory,
}

impl Step {
    /// Returns the name of the system call that performs this step.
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

/// The usual steps of writing a state record. The node overwrites the spare file, which holds the
/// previous record, and then swaps the names of the spare file and the current file.
pub const STEPS: [Step; 4] = [Step::Write, Step::SyncFile, Step::Exchange, Step::SyncDirectory];

/// The steps of writing a state record when there is no spare file to overwrite. This applies to
/// the first write, and to every write on a file system that cannot swap two names.
pub const NEW_FILE_STEPS: [Step; 6] = [
    Step::RemoveLeftover,
    Step::Create,
    Step::Write,
    Step::SyncFile,
    Step::Rename,
    Step::SyncDirectory,
];
