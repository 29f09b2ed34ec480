//! Tests of checks, alerts and jobs, with real targets and receivers.

pub(crate) mod alerting;
pub(crate) mod backup;
pub(crate) mod contacts;
pub(crate) mod edit_review;
pub(crate) mod failed_tries;
pub(crate) mod job_output;
pub(crate) mod jobs;
pub(crate) mod pasted_names;
pub(crate) mod probe_now;
pub(crate) mod shortest_commands;
pub(crate) mod time_zones;
