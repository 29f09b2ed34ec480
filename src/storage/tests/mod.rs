//! Tests of the state directory and its files, including failing disks.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails")]
#![allow(clippy::cast_possible_truncation, clippy::wildcard_enum_match_arm, reason = "in tests")]

pub(crate) mod changed_blocks;
mod fixtures;
pub(crate) mod histogram;
pub(crate) mod power_cuts;
pub(crate) mod state_file;
pub(crate) mod state_metadata;
pub(crate) mod write_timeout;
