//! Connections between nodes.

pub(crate) mod hostile;
pub(crate) mod reachability;
