//! The follower, the candidate and the master, followed by the duties of a master.
//!
//! No role uses another. A role returns a [`transition::Transition`], which the node performs.

pub(crate) mod transition;
pub(crate) mod follower;
pub(crate) mod candidate;
pub(crate) mod master;
pub(crate) mod lease_renewal;
pub(crate) mod replication;
pub(crate) mod handover;
pub(crate) mod edit_check;
pub(crate) mod edit_tracker;
pub(crate) mod membership_change;
