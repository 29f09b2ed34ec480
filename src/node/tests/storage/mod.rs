//! The state directory, and disks that fail.

pub(crate) mod changed_blocks;
pub(crate) mod histogram;
pub(crate) mod power_cuts;
pub(crate) mod state_file;
pub(crate) mod state_metadata;
pub(crate) mod write_timeout;
