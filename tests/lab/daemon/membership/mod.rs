//! Nodes that join, leave, move and change their keys.

pub(crate) mod address_change;
pub(crate) mod revocations;
pub(crate) mod roles;
