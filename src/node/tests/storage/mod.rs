//! Tests of the state directory and its files, including failing disks.

pub(crate) mod changed_blocks;
pub(crate) mod histogram;
pub(crate) mod power_cuts;
pub(crate) mod state_file;
pub(crate) mod state_metadata;
pub(crate) mod write_timeout;
