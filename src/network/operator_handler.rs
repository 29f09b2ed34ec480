//! Serves the incoming sessions of remote operators.
//!
//! No request is read until the client's key has been found in the committed cluster.yaml. The
//! session ends when the key is removed from cluster.yaml.

use std::net::SocketAddr;
use std::os::unix::net::UnixStream;

use quorate_protocol::types::Pin;
use quorate_wire::operator::Greeting;
use rustls::pki_types::CertificateDer;

use crate::handshake_limit::Slot;
use crate::keys::pin_of;
use crate::session::Session;
use crate::state::NetworkState;

/// Authenticates remote operators, and serves their requests.
pub trait OperatorHandler: Send + Sync {
    /// Returns whether the committed cluster.yaml lists an operator with the key `pin`.
    fn knows(&self, pin: Pin) -> bool;

    /// Serves a remote operator. Opens a local stream that answers requests, and passes it to
    /// `relay`, which connects it to the operator. If too many operators are connected, returns the
    /// reason without calling `relay`.
    fn serve(
        &self,
        pin: Pin,
        source: SocketAddr,
        relay: &mut dyn FnMut(&UnixStream),
    ) -> Result<(), String>;
}

/// Serves one operator session until it ends. On failure, returns a message for the log.
///
/// `slot` counts this connection towards the limit on unauthenticated connections.
pub(crate) fn receive(
    shared: &NetworkState,
    mut session: Session,
    certificate: &CertificateDer<'_>,
    source: SocketAddr,
    slot: Slot,
) -> Result<(), String> {
    let pin = pin_of(certificate).map_err(|error| error.to_string())?;
    let Some(handler) = shared.operator_handler.get() else {
        return refuse(session, Greeting::Busy, "this node is still starting".to_owned());
    };
    if !handler.knows(pin) {
        let why = format!("cluster.yaml lists no operator with the key SHA256:{pin}");
        return refuse(session, Greeting::Unknown, why);
    }

    // Release the handshake slot: the client is authenticated now.
    drop(slot);

    let mut relay = |local: &UnixStream| {
        // The session ends when the operator's key is removed from cluster.yaml.
        let is_still_allowed = || handler.knows(pin);
        let greeted = session.send_greeting(Greeting::Admitted);
        if let Err(ending) = greeted.and_then(|()| session.relay(local, &is_still_allowed)) {
            log::debug!("the session of the operator at {source} ended: {ending}");
        }
    };

    match handler.serve(pin, source, &mut relay) {
        Ok(()) => Ok(()),
        Err(why) => refuse(session, Greeting::Busy, why),
    }
}

/// Sends the rejecting `greeting`, and closes the session. Always returns `Err(why)`.
fn refuse(mut session: Session, greeting: Greeting, why: String) -> Result<(), String> {
    // Ignore a failed send. The client still notices that the connection is closed.
    session.send_greeting(greeting).ok();
    session.send_close_notify();
    Err(why)
}
