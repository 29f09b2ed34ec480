//! The keys of probes: their kinds, what they expect, and how they connect.

pub mod expect;
pub mod headers;
pub mod probes;
pub mod secret;
pub mod service_probes;
pub mod transport;
pub mod udp;
pub mod url;
pub(crate) mod value_test;
