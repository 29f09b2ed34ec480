//! Reads and writes the state file by way of [`quorate_disk`], and monitors the disk's speed and
//! free space. [`quorate_protocol`] decides which messages a node may still send after a write has
//! failed.
//!
//! Begin reading at [`state_file`]. Its thread reports to the daemon through [`input_sink`], which
//! the network uses too.

pub mod daemon_event;
pub mod input_sink;
pub mod volume;
pub mod disk_metadata;
pub mod histogram;
pub mod machine_binding;
pub mod state_file;
pub(crate) mod write_latency;
pub mod write_timeout;

/// The advice in error messages about a disk whose record of votes cannot be trusted.
pub const RENEW: &str = "run `quorate init --renew`, which moves this state \
                                           away, gives the disk a new storage id, and prints how \
                                           to rejoin the cluster";

/// The name of the exported cluster configuration in the state directory.
pub const EXPORT_FILE: &str = "cluster.yaml";

#[cfg(test)]
extern crate self as quorate_storage;
#[cfg(test)]
mod tests;
