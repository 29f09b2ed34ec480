//! The state directory: atomic writes of the state file, classification of write errors, free
//! space. [`quorate_protocol`] decides what a node may say after a failure.

pub(crate) mod spare_file;
pub(crate) mod changed_blocks;
pub(crate) mod volume;
pub mod write_error;
pub(crate) mod config_files;
pub(crate) mod disk_metadata;
pub(crate) mod histogram;
pub(crate) mod machine_binding;
pub mod state_dir;
pub mod state_file;
pub(crate) mod write_latency;
pub(crate) mod write_timeout;

/// The advice for a disk whose votes cannot be relied on.
pub(crate) const RENEW: &str = "run `quorate init --renew`, which moves this state \
                                           away, gives the disk a new storage id, and prints how \
                                           to rejoin the cluster";
