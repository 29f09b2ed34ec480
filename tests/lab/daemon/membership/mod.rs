//! Tests of nodes that join, leave, change their address or change their key.

pub(crate) mod address_change;
pub(crate) mod revocations;
pub(crate) mod roles;
