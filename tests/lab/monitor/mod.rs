//! Tests of checks and alerts with real targets and receivers.

pub(crate) mod alerting;
pub(crate) mod contacts;
pub(crate) mod independence;
pub(crate) mod jobs;
pub(crate) mod outages;
pub(crate) mod probes;
pub(crate) mod rehearsals;
pub(crate) mod self_watch;
