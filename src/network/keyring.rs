//! The TLS keys that this node presents to its peers.
//!
//! Incoming connections always get the current key. During a key rotation, outgoing connections try
//! the next key first. `key_rotation` in the crate `node` decides when the next key becomes the
//! current one.

use std::sync::{Arc, PoisonError, RwLock};

use quorate_protocol::types::{NodeId, Pin};
use rustls::ClientConfig;

use crate::tls::{self, Keys, Listening, PinnedKeys};

/// This node's current key, and its next key during a key rotation.
pub(crate) struct Keyring {
    /// The keys of the peers that this node trusts.
    trust: Arc<PinnedKeys>,
    presented: RwLock<PresentedKeys>,
}

#[derive(Clone)]
struct PresentedKeys {
    current: Arc<Keys>,
    /// The key that will replace the current one. Set only during a key rotation.
    next: Option<Arc<Keys>>,
    /// The TLS configuration for incoming connections, which presents the current key.
    listening: Arc<Listening>,
}

/// A TLS client configuration for dialing a member, together with the pin (hash) of the key that it
/// presents.
pub(crate) type DialConfig = (Pin, Arc<ClientConfig>);

impl Keyring {
    /// Creates a keyring that presents `keys`, and accepts the peers whose keys are in `trust`.
    pub(crate) fn new(keys: Keys, trust: &Arc<PinnedKeys>) -> Result<Self, rustls::Error> {
        let listening = Arc::new(Listening::new(&keys, trust)?);
        let presented =
            RwLock::new(PresentedKeys { current: Arc::new(keys), next: None, listening });
        Ok(Self { trust: Arc::clone(trust), presented })
    }

    /// Returns the TLS configuration for incoming connections.
    pub(crate) fn listening(&self) -> Arc<Listening> {
        self.presented().listening
    }

    /// Returns the pin of the current key, which this node presents on incoming connections.
    pub(crate) fn current_pin(&self) -> Pin {
        self.presented().current.pin()
    }

    /// Returns the current key pair. One-off outgoing connections, such as cluster queries, present
    /// this key.
    pub(crate) fn present_keys(&self) -> Arc<Keys> {
        self.presented().current
    }

    /// Sets the next key of a key rotation. New outgoing connections try this key first.
    pub(crate) fn set_next(&self, next: Keys) {
        self.change(|presented| presented.next = Some(Arc::new(next)));
    }

    /// Makes `keys` the current key and drops the next key. New connections present only `keys`.
    pub(crate) fn set_current(&self, keys: Keys) -> Result<(), rustls::Error> {
        let listening = Arc::new(Listening::new(&keys, &self.trust)?);
        self.change(|presented| {
            *presented = PresentedKeys { current: Arc::new(keys), next: None, listening }
        });
        Ok(())
    }

    /// Returns the TLS configuration for a connection to `peer`.
    ///
    /// During a key rotation, the configuration presents this node's next key, unless
    /// `refuses_next` says that the peer has rejected that key. `last` is the configuration of the
    /// previous connection, and is reused if it presents the same key.
    pub(crate) fn dial_config_for(
        &self,
        peer: &NodeId,
        refuses_next: bool,
        last: Option<DialConfig>,
    ) -> Result<DialConfig, rustls::Error> {
        let PresentedKeys { current, next, .. } = self.presented();
        let keys = if refuses_next { current } else { next.unwrap_or(current) };

        match last.filter(|(pin, _)| *pin == keys.pin()) {
            Some(config) => Ok(config),
            None => Ok((keys.pin(), tls::dialing(&keys, &self.trust, peer)?)),
        }
    }

    fn presented(&self) -> PresentedKeys {
        self.presented.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    fn change(&self, change: impl FnOnce(&mut PresentedKeys)) {
        change(&mut self.presented.write().unwrap_or_else(PoisonError::into_inner));
    }
}
