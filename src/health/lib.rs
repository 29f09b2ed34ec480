//! The probe types that every build of quorate includes, and the loop that repeats a probe. They
//! are shared by the health command, the probes of services, and the monitoring checks.
//! [`rise_fall`] turns a series of results into a state of health.
//!
//! Begin reading at [`command`], which runs a program as a probe.

pub mod command;
pub mod tcp;
pub mod mysql;
pub mod process;
pub mod unit;
pub mod schedule;
pub mod position;
pub mod rise_fall;
pub mod files;
mod error;

pub use error::{ClientError, FailedAttempt};

/// The result of one probe. `Ok` describes a target that is up. `Err` gives the reason why the
/// target is down or could not be probed.
pub type ProbeFinding = Result<String, ClientError>;

#[cfg(test)]
mod tests;
