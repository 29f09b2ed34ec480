//! Support code that only the lab tests use: namespaces, external programs, and stubs for them.

pub(crate) mod code_blocks;
pub(crate) mod checkers;
pub(crate) mod extensions;
pub(crate) mod findings;
pub(crate) mod frozen_file_system;
pub(crate) mod host;
#[path = "../../../src/protocol/tests/linearizability/checker.rs"]
#[allow(dead_code, reason = "the tests of the protocol use the rest")]
pub(crate) mod linearizability;
pub(crate) mod mail_server;
pub(crate) mod probes;
pub(crate) mod namespace_cluster;
pub(crate) mod network;
pub(crate) mod own_network;
pub(crate) mod previous_release;
pub(crate) mod relay;
pub(crate) mod stub_site;
pub(crate) mod terminal;
pub(crate) mod weights;
