//! The data types that a node stores, sends and reports. They depend on nothing else in the crate.

pub mod types;
pub mod time;
pub mod text;
pub mod sorting;
pub mod signal;
pub mod timing;
pub mod backoff;
pub mod quorum;
pub mod membership;
pub mod durable;
pub mod edit;
pub mod fitness;
pub mod outlook;
pub mod undo;
pub mod message;
pub mod alarm;
pub mod effects;
pub mod status;
pub mod encoding;
pub(crate) mod end_cause;
