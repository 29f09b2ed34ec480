//! The configuration of probes: their kinds, the conditions on the response, and the connection
//! options.

pub mod expect;
pub mod headers;
pub mod probes;
pub mod secret;
pub mod service_probes;
pub mod transport;
pub mod udp;
pub mod url;
pub(crate) mod value_test;
