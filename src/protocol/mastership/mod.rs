//! Rules for the programs and jobs that run on the master, and for the resources that a former
//! master may have left behind.
//!
//! These rules are not part of the election's state machine. The daemon calls them directly.

pub mod tenants;
pub mod holders;
pub mod takeover;
pub mod fence_target;
pub mod jobs;
pub(crate) mod job_mutant;
