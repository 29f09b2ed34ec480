//! The parts of the daemon, as in `src/node`.

pub(crate) mod control;
pub(crate) mod core;
pub(crate) mod documents;
pub(crate) mod events;
pub(crate) mod fitness;
pub(crate) mod hooks;
pub(crate) mod http;
pub(crate) mod membership;
pub(crate) mod network;
pub(crate) mod service_order;
pub(crate) mod setup;
pub(crate) mod storage;
pub(crate) mod uptime_history;
pub(crate) mod workload;
