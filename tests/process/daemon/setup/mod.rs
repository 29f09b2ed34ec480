//! Tests of creating, starting and recovering a node.

mod earlier_state;
pub(crate) mod first_start;
pub(crate) mod identity;
mod peers;
pub(crate) mod recovery;
pub(crate) mod recovery_refusals;
pub(crate) mod start_refusals;
