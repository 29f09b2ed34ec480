//! Tests of the connections between nodes.

pub(crate) mod hostile;
pub(crate) mod reachability;
