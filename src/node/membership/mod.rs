//! The edits of cluster.yaml that the daemon makes itself: for joins, promotions, changed
//! addresses, key rotation, and expired standby or maintenance entries.

pub mod address_change;
pub(crate) mod admission;
pub mod revocations;
pub(crate) mod automatic_edits;
pub(crate) mod holder_upkeep;
mod invited_nodes;
pub(crate) mod propose;
pub(crate) mod join_service;
pub(crate) mod joining_members;
pub mod key_rotation;
pub(crate) mod override_expiry;
pub(crate) mod promotion;
mod spent_invitations;
pub(crate) mod term_raise;
