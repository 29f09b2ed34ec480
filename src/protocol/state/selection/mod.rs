//! The choice of a master: by preference, by fitness, and by the age of its data.
//!
//! These rules decide which node leads. Votes and leases alone ensure that only one does.

pub(crate) mod preference;
pub(crate) mod eligibility;
pub(crate) mod sampling;
pub(crate) mod lag;
pub(crate) mod failback;
pub(crate) mod failback_count;
pub mod placement;
pub(crate) mod ranking;
pub(crate) mod succession;
