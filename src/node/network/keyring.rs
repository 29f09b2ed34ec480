//! The keys that this node presents: the current one to callers; on outgoing connections during a
//! key rotation, the next one first. [`crate::membership::key_rotation`] decides when the
//! next key becomes current.

use std::sync::{Arc, PoisonError, RwLock};

use quorate_protocol::types::{NodeId, Pin};
use rustls::ClientConfig;

use crate::network::tls::{self, Keys, Listening, PinnedKeys};

/// The keys of this node, as the network uses them.
pub(crate) struct Keyring {
    /// The trusted keys.
    trust: Arc<PinnedKeys>,
    shown: RwLock<Shown>,
}

#[derive(Clone)]
struct Shown {
    present: Arc<Keys>,
    next: Option<Arc<Keys>>,
    listening: Arc<Listening>,
}

/// How to connect to a member, and the key that is presented to it.
pub(crate) type DialConfig = (Pin, Arc<ClientConfig>);

impl Keyring {
    /// Presents `keys` to nodes that `trust` knows.
    pub(crate) fn new(keys: Keys, trust: &Arc<PinnedKeys>) -> Result<Self, rustls::Error> {
        let listening = Arc::new(Listening::new(&keys, trust)?);
        let shown = RwLock::new(Shown { present: Arc::new(keys), next: None, listening });
        Ok(Self { trust: Arc::clone(trust), shown })
    }

    /// The TLS configuration for incoming connections.
    pub(crate) fn listening(&self) -> Arc<Listening> {
        self.shown().listening
    }

    /// The key that is presented to callers.
    pub(crate) fn present(&self) -> Pin {
        self.shown().present.pin()
    }

    /// The same keys, for outgoing connections.
    pub(crate) fn present_keys(&self) -> Arc<Keys> {
        self.shown().present
    }

    /// From now on, outgoing connections present this key first.
    pub(crate) fn offer(&self, next: Keys) {
        self.change(|shown| shown.next = Some(Arc::new(next)));
    }

    /// From now on, only this key is presented.
    pub(crate) fn show(&self, keys: Keys) -> Result<(), rustls::Error> {
        let listening = Arc::new(Listening::new(&keys, &self.trust)?);
        self.change(|shown| *shown = Shown { present: Arc::new(keys), next: None, listening });
        Ok(())
    }

    /// How to connect to `peer`: as for the last connection, if that used the right key.
    pub(crate) fn dial_config_for(
        &self,
        peer: &NodeId,
        refuses_next: bool,
        last: Option<DialConfig>,
    ) -> Result<DialConfig, rustls::Error> {
        let Shown { present, next, .. } = self.shown();
        let keys = if refuses_next { present } else { next.unwrap_or(present) };
        match last.filter(|(pin, _)| *pin == keys.pin()) {
            Some(way) => Ok(way),
            None => Ok((keys.pin(), tls::dialing(&keys, &self.trust, peer)?)),
        }
    }

    fn shown(&self) -> Shown {
        self.shown.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    fn change(&self, change: impl FnOnce(&mut Shown)) {
        change(&mut self.shown.write().unwrap_or_else(PoisonError::into_inner));
    }
}
