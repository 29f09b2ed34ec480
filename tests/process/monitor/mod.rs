//! Tests of checks, alerts and jobs, with real targets and receivers.

pub(crate) mod alerting;
pub(crate) mod backup;
mod contacts;
pub(crate) mod failed_tries;
pub(crate) mod job_output;
pub(crate) mod jobs;
pub(crate) mod pasted_names;
mod probe_now;
pub(crate) mod time_zones;
