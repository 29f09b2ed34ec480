//! From incidents to messages: which notices are due, which voter sends them, and their retries.

pub(crate) mod notify;
pub(crate) mod cuts;
pub mod delivery;
pub mod dispatch;
pub(crate) mod outcome;
pub mod quorum;
