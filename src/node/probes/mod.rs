//! The kinds of probes that every build has, and the loop that repeats a probe. The health command,
//! the probes of services and the checks of the monitor all use these.

pub mod command;
pub mod tcp;
pub mod process;
pub mod unit;
pub mod schedule;
pub mod files;
mod error;

pub use error::{ClientError, FailedAttempt};

/// Why the target is up; or why it is down, or was not probed.
pub type ProbeFinding = Result<String, ClientError>;
