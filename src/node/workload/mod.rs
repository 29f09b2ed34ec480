//! The programs that run on this node while it is master (or follows one), and the safeguards that
//! ensure that their processes end in time.

pub(crate) mod backup_session;
pub mod connection;
pub(crate) mod crashed_master;
pub(crate) mod failing_programs;
pub mod hardware_watchdog;
pub(crate) mod jobs;
pub(crate) mod job_commands;
pub(crate) mod run_presence;
pub mod leftovers;
pub(crate) mod master_session;
pub mod reaper;
mod process_search;
mod paused_groups;
pub(crate) mod run_record;
pub(crate) mod survivors;
pub(crate) mod usual_programs;
pub(crate) mod watchdog_policy;
