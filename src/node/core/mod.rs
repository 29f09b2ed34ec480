//! The core of the daemon: the election state behind one lock, and all state that must change
//! together with it.

pub(crate) mod acting_window;
pub(crate) mod clock_watch;
pub(crate) mod counters;
pub(crate) mod hook_results;
pub(crate) mod document_queue;
pub mod driver;
pub(crate) mod tenants;
pub mod objections;
pub mod snapshot;
pub(crate) mod stall_detector;
