//! The exit codes of quorate, on which scripts rely, and the fatal error of a command or the
//! daemon.

use std::{fmt, io};

/// The outcome of a command, which determines its exit code. The codes 65 to 78 follow sysexits.h.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Exit {
    /// The command succeeded, or the answer to its question is yes.
    Done,
    /// The request was refused, or the answer to the command's question is no.
    No,
    /// The command line is invalid.
    Usage,
    /// The input data is malformed.
    BadData,
    /// A required input does not exist, such as a file or the node's identity or state.
    NoInput,
    /// The daemon, or every member of the cluster, is unreachable.
    Unreachable,
    /// A file or directory cannot be created.
    CannotCreate,
    /// An I/O operation has failed.
    InputOutput,
    /// A temporary failure: there is no quorum or no master, or the outcome is unknown.
    TryAgain,
    /// The user lacks a required permission.
    Permission,
    /// The configuration is invalid.
    Config,
    /// The operation could do harm, and is refused without `--force`.
    NeedsForce,
    /// A timeout has expired. The code is the one that timeout(1) uses.
    TimedOut,
    /// The command was interrupted by the signal with this number.
    Signal(u8),
}

impl Exit {
    pub fn code(self) -> u8 {
        match self {
            Self::Done => 0,
            Self::No => 1,
            Self::Usage => 2,
            Self::BadData => 65,
            Self::NoInput => 66,
            Self::Unreachable => 69,
            Self::CannotCreate => 73,
            Self::InputOutput => 74,
            Self::TryAgain => 75,
            Self::Permission => 77,
            Self::Config => 78,
            Self::NeedsForce => 107,
            Self::TimedOut => 124,
            Self::Signal(number) => number.saturating_add(128),
        }
    }
}

impl From<Exit> for u8 {
    fn from(exit: Exit) -> Self {
        exit.code()
    }
}

/// An error that terminates a command or the daemon.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Failure {
    pub exit: Exit,
    /// The error message, which says what failed and what the user can do. If it is empty, nothing
    /// is printed.
    pub message: String,
}

impl Failure {
    pub fn new(exit: Exit, message: impl Into<String>) -> Self {
        Self { exit, message: message.into() }
    }

    /// Creates a failure for an I/O error, with `what` as the start of the message. The exit code
    /// is 77 if permission was denied, and `exit` otherwise.
    pub fn of_system(exit: Exit, what: &str, error: &io::Error) -> Self {
        let is_denied = error.kind() == io::ErrorKind::PermissionDenied;
        let exit = if is_denied { Exit::Permission } else { exit };

        let advice = match error.raw_os_error().map(rustix::io::Errno::from_raw_os_error) {
            Some(rustix::io::Errno::NOSPC | rustix::io::Errno::DQUOT) => {
                "; free up space on that volume"
            }
            Some(rustix::io::Errno::ROFS) => {
                "; that volume is mounted read-only: check the system log for the cause"
            }
            Some(rustix::io::Errno::MFILE) => "; raise the limit of open files (ulimit -n)",
            Some(rustix::io::Errno::NFILE) => {
                "; find the program that holds the machine's file handles, or raise fs.file-max"
            }
            Some(rustix::io::Errno::NOMEM) => "; free up memory",
            _ => "",
        };

        Self::new(exit, format!("{what}: {error}{advice}"))
    }
}

/// Splits a message of [`Failure::of_system`] into what has happened and the advice, if it has any.
pub fn split_advice(message: &str) -> (&str, Option<&str>) {
    message.rsplit_once("; ").map_or((message, None), |(what, advice)| (what, Some(advice)))
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        Self::new(Exit::InputOutput, format!("system error: {error}"))
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}
