//! Tests of creating, starting and recovering a node.

mod founding_crashes;
pub(crate) mod identity;
pub(crate) mod recovery;
pub(crate) mod recovery_refusals;
