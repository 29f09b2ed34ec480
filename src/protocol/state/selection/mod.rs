//! Chooses the next master by preference, by fitness, and by how recent each node's data is.
//!
//! These rules only affect which node leads. The guarantee that at most one node leads comes from
//! votes and leases alone.

pub(crate) mod preference;
pub(crate) mod eligibility;
pub(crate) mod sampling;
pub(crate) mod lag;
pub(crate) mod feeds;
mod forks;
mod loss;
pub(crate) mod failback;
pub(crate) mod failback_count;
pub mod placement;
pub(crate) mod ranking;
pub(crate) mod succession;
