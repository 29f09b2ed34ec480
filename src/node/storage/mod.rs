//! Reads and writes the state file by way of [`quorate_disk`], and monitors the disk's speed and
//! free space. [`quorate_protocol`] decides which messages a node may still send after a write has
//! failed.

pub(crate) mod volume;
pub(crate) mod disk_metadata;
pub(crate) mod histogram;
pub(crate) mod machine_binding;
pub mod state_file;
pub(crate) mod write_latency;
pub(crate) mod write_timeout;

/// The advice in error messages about a disk whose record of votes cannot be trusted.
pub(crate) const RENEW: &str = "run `quorate init --renew`, which moves this state \
                                           away, gives the disk a new storage id, and prints how \
                                           to rejoin the cluster";
