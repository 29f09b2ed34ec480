//! Manages the state directory: writes the state file atomically, classifies write errors, and
//! monitors free space. [`quorate_protocol`] decides which messages a node may still send after a
//! write has failed.

pub(crate) mod spare_file;
pub(crate) mod changed_blocks;
pub(crate) mod volume;
pub mod write_error;
pub mod config_files;
pub(crate) mod node_file;
pub(crate) mod disk_metadata;
pub(crate) mod histogram;
pub(crate) mod machine_binding;
pub mod state_dir;
pub mod state_file;
pub(crate) mod write_latency;
pub(crate) mod write_timeout;

/// The advice in error messages about a disk whose record of votes cannot be trusted.
pub(crate) const RENEW: &str = "run `quorate init --renew`, which moves this state \
                                           away, gives the disk a new storage id, and prints how \
                                           to rejoin the cluster";
