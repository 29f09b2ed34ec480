//! Tests of the daemon. The modules mirror those of `src/node`.

pub(crate) mod documents;
pub(crate) mod hooks;
pub(crate) mod http;
pub(crate) mod log;
pub(crate) mod membership;
pub(crate) mod network;
pub(crate) mod services;
pub(crate) mod setup;
pub(crate) mod storage;
pub(crate) mod workload;
