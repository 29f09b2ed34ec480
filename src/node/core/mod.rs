//! The node's state behind the daemon's one lock, and everything that must change together with it.

pub mod acting_window;
pub mod clock_watch;
pub mod counters;
pub mod hook_results;
pub mod document_queue;
pub mod driver;
pub mod lease_holders;
pub mod objections;
pub mod snapshot;
pub mod stall_detector;
