//! What the health command, the probes of services and the checks of the monitor have in common.

pub mod command;
pub mod schedule;
