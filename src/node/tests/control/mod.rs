//! Tests of the control socket and its reports.

pub(crate) mod report;
pub(crate) mod socket;
mod any_request;
mod time_of_day;
