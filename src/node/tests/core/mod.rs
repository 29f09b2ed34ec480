//! Tests of the driver and of the state that it publishes.

pub(crate) mod acting_window;
mod clock_watch;
pub(crate) mod driver;
pub(crate) mod tenants;
pub(crate) mod stall_detector;
