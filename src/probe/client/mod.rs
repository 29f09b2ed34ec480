//! The network clients that probe the targets of checks and deliver alerts. All waits of one
//! operation share one deadline. Only `known_files` uses an additional thread.

pub(crate) mod context;
pub mod dns_message;
pub mod resolver;
pub(crate) mod dns_query;
pub mod known_addresses;
pub mod known_files;
pub(crate) mod addresses;
pub mod stream;
mod tls;
mod key_shares;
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

use std::cell::OnceCell;
use std::net::IpAddr;

use quorate_system::poll::Deadline;

use crate::settings::transport::Transport;

pub(crate) use context::LargeBodyPermit;
pub use context::{DeliveryFallbacks, ProbeContext};
pub use quorate_health::ClientError;
pub(crate) use quorate_health::FailedAttempt;

/// The parameters that all steps of one probe or one alert delivery share.
#[derive(Clone, Copy)]
pub struct Client<'a> {
    /// The settings and resources of this node.
    pub context: &'a ProbeContext,
    /// The settings for connecting to the server and for verifying its certificate.
    pub transport: &'a Transport,
    /// The time by which the whole operation must have ended.
    pub deadline: Deadline,
    /// A callback that decides, before every write to the server, whether this node may still send.
    /// Once the callback has returned false, nothing more is written.
    pub guard: Option<&'a dyn Fn() -> bool>,
    /// Receives the lowest address of the first host that is resolved.
    pub first_address: Option<&'a OnceCell<IpAddr>>,
}

impl<'a> Client<'a> {
    /// Creates a client without a guard.
    pub fn new(context: &'a ProbeContext, transport: &'a Transport, deadline: Deadline) -> Self {
        Self { context, transport, deadline, guard: None, first_address: None }
    }
}

/// Returns random bytes to put into a request. A genuine reply repeats them, which distinguishes it
/// from a forged or unrelated datagram.
pub(crate) fn nonce() -> Result<[u8; 16], ClientError> {
    let random = aws_lc_rs::rand::generate(&aws_lc_rs::rand::SystemRandom::new());
    random.map(|it| it.expose()).map_err(|_| ClientError::local("the node has no random numbers"))
}
