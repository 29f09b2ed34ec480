//! The probing logic that runs on every node: when to probe each check, and the latest result from
//! each node.

pub mod schedule;
pub mod common_cause;
pub mod reports;
