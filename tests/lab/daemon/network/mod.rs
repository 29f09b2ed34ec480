//! Tests of the network connections between nodes.

pub(crate) mod addresses;
pub(crate) mod forged_packets;
pub(crate) mod host_names;
pub(crate) mod mtu;
pub(crate) mod nat;
pub(crate) mod reachability;
