//! Tests of events, the event history, and the log.

pub(crate) mod acting_log;
pub(crate) mod codes;
pub(crate) mod history;
pub(crate) mod logger;
