//! The node's state behind the daemon's one lock, and everything that must change together with it.

pub(crate) mod acting_window;
pub(crate) mod clock_watch;
pub(crate) mod counters;
pub(crate) mod hook_results;
pub(crate) mod document_queue;
pub mod driver;
pub(crate) mod lease_holders;
pub mod objections;
pub mod snapshot;
pub(crate) mod stall_detector;
