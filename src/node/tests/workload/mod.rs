//! Programs under mastership, and the hardware watchdog.

pub(crate) mod hardware_watchdog;
pub(crate) mod master_session;
