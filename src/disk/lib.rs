//! Writes files so that they survive a crash and a full disk. The daemon's state file and the
//! service runner's record are written this way; their formats are not defined here.
//!
//! Begin reading at [`state_dir`], the locked directory that has these files.

pub mod state_dir;
pub mod spare_file;
pub mod changed_blocks;
pub mod write_error;
