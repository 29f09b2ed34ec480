//! The three roles of a node (follower, candidate and master), and the helpers of the master role.
//!
//! No role uses another role. To change roles, a role returns a [`transition::Transition`], which
//! the node then performs.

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
