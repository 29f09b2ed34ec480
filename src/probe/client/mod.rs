//! Clients for the targets of checks and for contacts. Every wait ends at one deadline, and
//! only `known_files` uses another thread.

pub(crate) mod context;
pub mod dns_message;
pub mod resolver;
pub(crate) mod dns_query;
pub mod known_addresses;
pub mod known_files;
pub(crate) mod addresses;
pub mod stream;
mod tls;
pub(crate) mod tls_offer;
pub mod trust;
pub mod certificate;
pub mod http;
pub mod proxy;
pub mod body;
pub mod coding;
pub mod charset;
pub mod cookies;
pub(crate) mod rdap;
pub mod program;
pub mod redact;

use quorate_system::poll::Deadline;

use crate::settings::transport::Transport;

pub(crate) use context::LargeBodyPermit;
pub use context::{DeliveryFallbacks, ProbeContext};
pub use quorate_node::probes::ClientError;
pub(crate) use quorate_node::probes::FailedAttempt;

/// What all steps of one probe or one message have in common.
#[derive(Clone, Copy)]
pub struct Client<'a> {
    /// The settings and resources of this node.
    pub context: &'a ProbeContext,
    /// How the server is reached and trusted.
    pub transport: &'a Transport,
    /// When everything has to be over.
    pub deadline: Deadline,
    /// Asked before every write to the server; nothing more is written once it returns false.
    pub guard: Option<&'a dyn Fn() -> bool>,
}

/// Bytes that distinguish the answer to a datagram from a forged or foreign one.
pub(crate) fn nonce() -> Result<[u8; 16], ClientError> {
    let random = ring::rand::generate(&ring::rand::SystemRandom::new());
    random.map(|it| it.expose()).map_err(|_| ClientError::local("getrandom(2) fails on the node"))
}
