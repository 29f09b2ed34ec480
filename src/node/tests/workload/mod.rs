//! Tests of the programs that run on the master, and of the hardware watchdog.

pub(crate) mod failing_programs;
mod hardware_watchdog;
mod job_commands;
pub(crate) mod master_session;
