//! Tests of elections, leases and handovers among real daemons.

pub(crate) mod auto_timing;
pub(crate) mod clocks;
pub(crate) mod crash_release;
pub(crate) mod cut_links;
pub(crate) mod earlier_lease;
pub(crate) mod failover;
pub(crate) mod latency;
pub(crate) mod linearizability;
pub(crate) mod partitions;
pub(crate) mod planned_ends;
pub(crate) mod suspension;
