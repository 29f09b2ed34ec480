//! The connections between nodes that carry requests and reports, such as those of monitoring
//! (*request sessions*). Heartbeats and votes use other connections (*election sessions*), so that
//! a report cannot delay a heartbeat.
//!
//! A request session relies on the election session with the same peer in two ways. It is accepted
//! only from a process whose election session has passed the identity checks. And it is opened in
//! the same way: by dialing the same address, or by asking the peer to connect (a *callback*).

use std::net::TcpStream;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use quorate_protocol::types::NodeId;
use quorate_system::poll::Deadline;
use quorate_wire::peer_link::PROTOCOL;
use rustls::pki_types::CertificateDer;

use crate::connect::{AddressHistory, ConnectOptions, Dialer};
use crate::handshake_limit::Slot;
use crate::outbound::PeerLink;
use crate::rate_limit::RateLimiter;
use crate::session::{HANDSHAKE_LIMIT, Session, SessionError};
use crate::state::NetworkState;
use crate::{Network, callback, socket};

/// The maximum number of concurrent incoming sessions.
const SESSIONS_MAX: usize = 256;
/// A session is closed if it receives nothing for this long.
const IDLE_MAX: Duration = Duration::from_secs(15);
/// A session is closed if sent data stays unacknowledged for this long.
const UNACKNOWLEDGED_MAX: Duration = Duration::from_secs(5);

/// Handles one frame from a peer. If the handler returns a reply, the reply is sent and the session
/// is closed.
pub(crate) type LinkHandler = Box<dyn Fn(&NodeId, &[u8]) -> Option<Vec<u8>> + Send + Sync>;

/// The shared state of all request sessions.
#[derive(Default)]
pub(crate) struct PeerLinks {
    handler: OnceLock<LinkHandler>,
    /// The number of open incoming sessions.
    sessions: AtomicUsize,
}

impl Network {
    /// Sets the handler for the frames that peers send in request sessions. Must be called only
    /// once.
    pub fn set_link_handler(&self, handler: LinkHandler) {
        assert!(self.shared.peer_links.handler.set(handler).is_ok(), "there is one handler");
    }

    /// Opens a request session to `peer`. On failure, returns the reason as text.
    pub fn open_peer_link(&self, peer: &NodeId) -> Result<Session, String> {
        let shared = &self.shared;
        let link = shared.link_to(peer).ok_or("it is not connected")?;
        let (_, mut config) = link.current_dial_config().ok_or("it is not connected")?;
        if !shared.has_session(peer) {
            return Err("it is not connected".into());
        }

        // Present the same key as the election session does, but ask for the request protocol.
        Arc::make_mut(&mut config).alpn_protocols = vec![PROTOCOL.to_vec()];
        let socket = connect_by_same_route(shared, &link, peer)?;

        let to_message = |error: SessionError| error.to_string();
        let mut session = Session::calling(socket, config).map_err(to_message)?;
        session.handshake(Deadline::after(HANDSHAKE_LIMIT)).map_err(to_message)?;

        // Send `instance`, the number that identifies this daemon process, as the first frame. The
        // peer answers requests only from the process that also sends it heartbeats and votes.
        session.send_bytes(&shared.hello.instance.to_be_bytes()).map_err(to_message)?;
        Ok(session)
    }
}

/// Opens a TCP connection to `peer` in the same way as the current session of `link` was opened: by
/// dialing the same address, or by asking the peer to connect to this node (a callback).
fn connect_by_same_route(
    shared: &NetworkState,
    link: &PeerLink,
    peer: &NodeId,
) -> Result<Arc<TcpStream>, String> {
    if let Some((_, target)) = link.dialed() {
        let sources = &shared.sources();
        let history = AddressHistory::default();
        let options = ConnectOptions { sources, user_timeout: UNACKNOWLEDGED_MAX, outbox: None };
        let connected = Dialer::among(vec![target], &history, options).connect();
        let (socket, _) = connected.map_err(|why| why.to_string())?;
        return Ok(Arc::new(socket));
    }

    let (socket, _) = callback::request(shared, peer)?;
    socket::set_user_timeout(&socket, UNACKNOWLEDGED_MAX).map_err(|error| error.to_string())?;
    Ok(socket)
}

/// Serves an incoming session until it ends. The first frame must arrive by `deadline`. Until it
/// arrives, `slot` makes this connection count towards the limit on concurrent handshakes.
pub(super) fn receive(
    shared: &NetworkState,
    mut session: Session,
    certificate: &CertificateDer<'_>,
    deadline: Deadline,
    slot: Slot,
) -> Result<(), SessionError> {
    let (peer, _) = shared.trust.owner_of(certificate).map_err(SessionError::Tls)?;
    let instance = session.receive_bytes(deadline)?;
    drop(slot);

    // A session beyond the limit is closed without being served.
    let sessions = &shared.peer_links.sessions;
    let has_room = sessions.fetch_add(1, Relaxed) < SESSIONS_MAX;
    let outcome = if has_room { serve(shared, session, &peer, &instance) } else { Ok(()) };
    sessions.fetch_sub(1, Relaxed);
    outcome
}

/// Passes each frame to the handler, until the handler replies. `instance` is the number that
/// identifies the client's daemon process, which the client sent in its first frame.
fn serve(
    shared: &NetworkState,
    mut session: Session,
    peer: &NodeId,
    instance: &[u8],
) -> Result<(), SessionError> {
    // The handler is unset while the daemon is starting.
    let Some(handler) = shared.peer_links.handler.get() else { return Ok(()) };
    socket::set_user_timeout(&session.socket(), UNACKNOWLEDGED_MAX)?;

    let mut rate_limiter = RateLimiter::full();
    loop {
        let frame = session.receive_bytes(Deadline::after(IDLE_MAX))?;
        // `instance` identifies the daemon process that sent the request. Serve the request only if
        // that same process is currently connected for heartbeats and votes.
        let is_same_process =
            shared.instance_of(peer).is_some_and(|current| current.to_be_bytes() == instance);
        if !is_same_process {
            return Ok(());
        }

        if let Some(answer) = handler(peer, &frame) {
            return session.send_bytes(&answer);
        }
        // Pause reading if the peer has exceeded its rate limit.
        if let Some(until) = rate_limiter.charge(frame.len()) {
            session.wait_for_close(until)?;
        }
    }
}
