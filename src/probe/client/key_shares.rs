//! Chooses the key shares of a TLS handshake.
//!
//! rustls sends a post-quantum share and one for P-384, which is costly to generate. A server that
//! has chosen the post-quantum share gets only that one the next time. If it then needs another
//! group, it asks for a second hello (RFC 8446, section 4.1.4).
//!
//! The hints of rustls are not used. They come with session resumption, and would withhold the
//! post-quantum share from a server that has once chosen another.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Mutex;

use quorate_system::thread::lock;
use rustls::ClientConnection;
use rustls::client::{KeyShareSelection, KeyShareSelector, PostQuantumAndClassical};
use rustls::crypto::SupportedKxGroup;

/// The number of servers that are remembered. At this limit, all are forgotten.
const SERVERS_MAX: usize = 4096;

/// The name of a server, and the address at which it was reached.
pub(super) type Server = (String, Option<SocketAddr>);

/// The servers whose last handshake has agreed on a post-quantum key exchange.
#[derive(Debug, Default)]
pub(super) struct PostQuantumServers(Mutex<BTreeSet<Server>>);

impl PostQuantumServers {
    pub(super) fn key_shares(&self, server: &Server) -> &'static dyn KeyShareSelector {
        if lock(&self.0).contains(server) { &PostQuantumOnly } else { &PostQuantumAndClassical }
    }

    /// Records the handshake of `connection`, whether it has succeeded or not.
    pub(super) fn record(&self, server: Server, connection: &ClientConnection) {
        let group = connection.negotiated_key_exchange_group();
        let mut servers = lock(&self.0);
        if !group.is_some_and(|it| it.name().post_quantum_secure()) {
            servers.remove(&server);
            return;
        }

        if servers.len() == SERVERS_MAX {
            servers.clear();
        }
        servers.insert(server);
    }
}

#[derive(Debug)]
struct PostQuantumOnly;

impl KeyShareSelector for PostQuantumOnly {
    fn select_key_shares(
        &self,
        _hint: Option<usize>,
        supported: &[&'static dyn SupportedKxGroup],
    ) -> KeyShareSelection {
        // With a hint, the library's selector sends only that share.
        let hint = supported.iter().position(|group| group.name().post_quantum_secure());
        PostQuantumAndClassical.select_key_shares(hint, supported)
    }
}
