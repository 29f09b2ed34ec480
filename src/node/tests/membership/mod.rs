//! Tests of membership changes: nodes that join or change their address, and temporary settings
//! that expire.

pub(crate) mod address_change;
pub(crate) mod joining;
pub(crate) mod override_expiry;
