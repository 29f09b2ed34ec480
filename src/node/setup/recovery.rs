//! Recovery commands for a lost, copied or doubtful disk, and for a lost majority. They work
//! offline, on files, and refuse a state that a daemon uses. The operator decides what may be given
//! up.
//!
//! ```text
//! backup ── FILE ──┬─▶ restore      one node, under a new storage id
//! state files ─────┴─▶ recover      a new generation from the best of them (R61-R63)
//! renew, confirm-moved              the disk gets a new identity; or it was only moved
//! ```

mod backup;
mod voter_probe;
mod files;
mod former_clusters;
mod confirm_moved;
mod recover;
mod renew;
mod new_generation;

pub use backup::{backup, restore};
pub use confirm_moved::confirm_moved;
pub use recover::{begin_generation, recover};
pub use renew::renew;

pub(crate) use renew::{WAY_BACK, old_states, set_aside};
