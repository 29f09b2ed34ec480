//! Probing, on every node: when a check is probed, and the latest result of each node.

pub mod schedule;
pub mod common_cause;
pub mod reports;
