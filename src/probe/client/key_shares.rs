//! Chooses the key shares of a TLS handshake by the earlier handshakes with the same server.
//!
//! A post-quantum share makes the hello longer than one packet, which some servers cannot handle.
//! Such a server fails once, and the probe that confirms the failure sends a short hello. A server
//! that has chosen the post-quantum share keeps getting it, so breaking a connection to that server
//! does not weaken the next.
//!
//! The hints of rustls are not used. They come with session resumption, and would withhold the
//! post-quantum share from a server that has once chosen another.

use std::collections::BTreeMap;
use std::sync::Mutex;

use quorate_system::thread::lock;
use rustls::client::{KeyShareSelection, KeyShareSelector, PostQuantumAndClassical};
use rustls::crypto::SupportedKxGroup;

/// The number of servers that are remembered. At this limit, all are forgotten.
const SERVERS_MAX: usize = 4096;

/// What the next hello to a server offers.
#[derive(Clone, Copy, Debug, Default)]
pub(super) enum KeyShares {
    /// A post-quantum share and one for P-384.
    #[default]
    Both,
    /// The server has chosen the post-quantum share, so the costly one for P-384 is left out. If
    /// the server needs another group, it asks for a second hello (RFC 8446, section 4.1.4).
    PostQuantum,
    /// No post-quantum group, because the last handshake has failed.
    ClassicalOnTrial,
    /// No post-quantum group, because the server has answered once it was left out.
    Classical,
}

impl KeyShares {
    pub(super) fn offers(self, group: &dyn SupportedKxGroup) -> bool {
        !matches!(self, Self::ClassicalOnTrial | Self::Classical) || !is_post_quantum(group)
    }

    pub(super) fn selector(self) -> &'static dyn KeyShareSelector {
        if matches!(self, Self::PostQuantum) { &PostQuantumOnly } else { &PostQuantumAndClassical }
    }

    /// Returns the offer for a server that has answered this one with its certificate, and has
    /// chosen `group`.
    pub(super) fn after_answer(self, group: Option<&dyn SupportedKxGroup>) -> Self {
        match self {
            Self::ClassicalOnTrial | Self::Classical => Self::Classical,
            _ if group.is_some_and(is_post_quantum) => Self::PostQuantum,
            Self::Both | Self::PostQuantum => Self::Both,
        }
    }

    /// Returns the offer for a server that has not answered this one with its certificate.
    /// `is_refused` says whether the server has sent the alert for an offer that it cannot use.
    pub(super) fn after_failure(self, is_refused: bool) -> Self {
        match self {
            Self::Both => Self::ClassicalOnTrial,
            Self::ClassicalOnTrial => Self::Both,
            Self::Classical if is_refused => Self::Both,
            Self::Classical | Self::PostQuantum => self,
        }
    }
}

fn is_post_quantum(group: &dyn SupportedKxGroup) -> bool {
    group.name().post_quantum_secure()
}

/// The name of a server, and the port of the connection.
type Server = (String, Option<u16>);

/// The offer for each server that has been contacted.
#[derive(Debug, Default)]
pub(super) struct KnownKeyShares(Mutex<BTreeMap<Server, KeyShares>>);

impl KnownKeyShares {
    pub(super) fn get(&self, server: &Server) -> KeyShares {
        lock(&self.0).get(server).copied().unwrap_or_default()
    }

    pub(super) fn set(&self, server: Server, shares: KeyShares) {
        let mut known = lock(&self.0);
        if known.len() == SERVERS_MAX {
            known.clear();
        }
        known.insert(server, shares);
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
        let hint = supported.iter().position(|group| is_post_quantum(*group));
        PostQuantumAndClassical.select_key_shares(hint, supported)
    }
}
