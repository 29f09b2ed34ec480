//! The driver and what it publishes.

pub(crate) mod acting_window;
pub(crate) mod driver;
pub(crate) mod lease_holders;
pub(crate) mod stall_detector;
