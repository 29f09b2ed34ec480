//! Tests of events, their lines in the log, and the event history.

pub(crate) mod acting_log;
pub(crate) mod codes;
pub(crate) mod history;
