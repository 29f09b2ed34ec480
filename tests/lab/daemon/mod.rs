//! Lab tests of the daemon, grouped like the modules in `src/node`.

pub(crate) mod findings;
pub(crate) mod health;
pub(crate) mod hooks;
pub(crate) mod http;
pub(crate) mod membership;
pub(crate) mod network;
pub(crate) mod sd_notify;
pub(crate) mod services;
pub(crate) mod setup;
pub(crate) mod storage;
pub(crate) mod workload;
