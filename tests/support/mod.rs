//! What the process tests share: clusters, nodes, networks, servers and fault injection.

pub(crate) mod checkers;
pub(crate) mod cluster;
pub(crate) mod command;
pub(crate) mod fault_injection;
pub(crate) mod findings;
pub(crate) mod frozen_file_system;
pub(crate) mod hooked_cluster;
pub(crate) mod load;
pub(crate) mod mail_server;
pub(crate) mod master_poller;
pub(crate) mod namespace_cluster;
pub(crate) mod network;
pub(crate) mod own_network;
pub(crate) mod node;
pub(crate) mod overlap;
pub(crate) mod polling;
pub(crate) mod rejoining;
pub(crate) mod relay;
pub(crate) mod run_cluster;
pub(crate) mod stub_site;
pub(crate) mod time_scale;
