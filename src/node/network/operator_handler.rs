//! Incoming sessions of remote operators. No request is read before the caller's key is found in
//! the committed document, and the session ends when the key is removed from it.

use std::net::SocketAddr;
use std::os::unix::net::UnixStream;

use quorate_config::wire::operator::Greeting;
use quorate_protocol::types::Pin;
use rustls::pki_types::CertificateDer;

use crate::network::handshake_limit::Slot;
use crate::network::keys::pin_of;
use crate::network::session::Session;
use crate::network::state::NetworkState;

/// Knows the operators, and serves their requests.
pub(crate) trait OperatorHandler: Send + Sync {
    /// Whether the committed document lists an operator with this key.
    fn knows(&self, pin: Pin) -> bool;

    /// Calls `relay` with a stream on which the operator's requests are answered. If there is no
    /// room for the session, `relay` is not called, and the error says why.
    fn serve(
        &self,
        pin: Pin,
        source: SocketAddr,
        relay: &mut dyn FnMut(&UnixStream),
    ) -> Result<(), String>;
}

/// Serves one session. The error is for the log.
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
    let served = handler.serve(pin, source, &mut |local| {
        let greeted = session.send_greeting(Greeting::Admitted);
        if let Err(ending) = greeted.and_then(|()| session.relay(local, &|| handler.knows(pin))) {
            log::debug!("the session of the operator at {source} ended: {ending}");
        }
    });
    served.or_else(|why| refuse(session, Greeting::Busy, why))
}

fn refuse(mut session: Session, greeting: Greeting, why: String) -> Result<(), String> {
    // A client that does not get it still notices the end of the stream.
    session.send_greeting(greeting).ok();
    session.send_close_notify();
    Err(why)
}
