//! What runs under a mastership, and what a former master may have left behind.
//!
//! The daemon calls these rules beside the election.

pub mod lease_holders;
pub mod holders;
pub mod takeover;
pub mod fence_target;
pub mod jobs;
pub(crate) mod job_mutant;
