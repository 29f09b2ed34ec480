//! Tests of elections, leases and handovers with real daemons.

pub(crate) mod bootstrap;
pub(crate) mod clocks;
pub(crate) mod concurrent_requests;
pub(crate) mod failback;
pub(crate) mod failover;
pub(crate) mod operator_moves;
