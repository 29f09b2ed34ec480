//! Nodes that join, leave, move and change their keys.

pub(crate) mod address_change;
pub(crate) mod joining;
pub(crate) mod override_expiry;
