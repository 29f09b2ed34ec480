//! Helpers shared by the integration tests: test clusters and nodes, stub servers, fault injection,
//! and parsers for the repository's own files.

pub(crate) mod acting_logs;
pub(crate) mod cloning;
pub(crate) mod cluster;
pub(crate) mod cluster_builder;
pub(crate) mod cluster_timing;
pub(crate) mod command;
pub(crate) mod contacts;
pub(crate) mod fault_injection;
mod full_build;
pub(crate) mod fencing;
pub(crate) mod hooked_cluster;
pub(crate) mod http;
pub(crate) mod importing;
pub(crate) mod installing;
pub(crate) mod jobs;
pub(crate) mod listed_nodes;
pub(crate) mod load;
pub(crate) mod master_poller;
pub(crate) mod node;
pub(crate) mod pages;
pub(crate) mod recovering;
pub(crate) mod rejoining;
pub(crate) mod run_cluster;
pub(crate) mod schema;
pub(crate) mod services;
pub(crate) mod shell;
pub(crate) mod shop;
pub(crate) mod source;
pub(crate) mod stub_server;

pub(crate) use test_common::{generated, growing_file, polling, skipping, time_scale};
