//! The recovery commands for a disk that is lost, copied or untrustworthy, and for a cluster that
//! has lost its majority. The commands work offline on files, and refuse to change a state that a
//! daemon is using. The operator decides which data may be given up.
//!
//! ```text
//! backup ── FILE ──┬─▶ restore      recreates one node, with a new storage id
//! state files ─────┴─▶ recover      starts a new generation from the newest file (R61-R63)
//! renew                             gives the disk a new storage id
//! confirm-moved                     accepts a state that was moved, not copied
//! ```

mod backup;
mod voter_probe;
mod files;
mod uptime;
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
