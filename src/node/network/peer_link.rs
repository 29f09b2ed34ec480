//! Sessions for requests between nodes. They have sockets and threads of their own, so that no report delays a
//! heartbeat. One is accepted only from the process whose election session has passed the identity
//! checks, and takes the same route as the election: that address, or a callback.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use quorate_config::wire::peer_link::PROTOCOL;
use quorate_protocol::types::NodeId;
use quorate_system::poll::Deadline;
use quorate_system::thread::lock;
use rustls::pki_types::CertificateDer;

use crate::network::connect::{AddressHistory, ConnectOptions, Dialer};
use crate::network::handshake_limit::Slot;
use crate::network::session::{HANDSHAKE_LIMIT, Session, SessionError};
use crate::network::state::NetworkState;
use crate::network::{Network, callback, socket};
use crate::rate_limit::RateLimiter;

/// Most incoming sessions at a time.
const SESSIONS_MAX: usize = 256;
/// A session in which nothing arrives for this long ends.
const IDLE_MAX: Duration = Duration::from_secs(15);
/// A session whose data is not acknowledged for this long ends.
const UNACKNOWLEDGED_MAX: Duration = Duration::from_secs(5);
const OLD_RELEASE: &str = "its release does not support monitoring: upgrade it";

/// Takes a frame of a peer. An answer ends the session.
pub(crate) type LinkHandler = Box<dyn Fn(&NodeId, &[u8]) -> Option<Vec<u8>> + Send + Sync>;

/// What the network knows of these sessions.
#[derive(Default)]
pub(crate) struct PeerLinks {
    handler: OnceLock<LinkHandler>,
    sessions: AtomicUsize,
    /// The processes that do not know such sessions. Each call would be a warning in their log.
    unable: Mutex<BTreeMap<NodeId, u64>>,
}

impl Network {
    /// Sets who takes the frames of peers. Called once.
    pub(crate) fn set_link_handler(&self, handler: LinkHandler) {
        assert!(self.shared.peer_links.handler.set(handler).is_ok(), "there is one handler");
    }

    /// Opens a session for requests, or says why there is none.
    pub(crate) fn open_peer_link(&self, peer: &NodeId) -> Result<Session, String> {
        let shared = &self.shared;
        let link = shared.link_to(peer).ok_or("it is not connected")?;
        let ((_, mut config), instance) = link
            .current_dial_config()
            .zip(shared.instance_of(peer))
            .ok_or("it is not connected")?;
        let unable = || lock(&shared.peer_links.unable);
        if unable().get(peer) == Some(&instance) {
            return Err(OLD_RELEASE.into());
        }
        Arc::make_mut(&mut config).alpn_protocols = vec![PROTOCOL.to_vec()];
        let in_words = |error: SessionError| error.to_string();
        let socket = if let Some((_, target)) = link.dialed() {
            let sources = &shared.sources();
            let history = AddressHistory::default();
            let options =
                ConnectOptions { sources, user_timeout: UNACKNOWLEDGED_MAX, outbox: None };
            let connected = Dialer::among(vec![target], &history, options).connect();
            Arc::new(connected.map_err(|why| why.to_string())?.0)
        } else {
            let (socket, _) = callback::request(shared, peer)?;
            socket::set_user_timeout(&socket, UNACKNOWLEDGED_MAX)
                .map_err(|error| error.to_string())?;
            socket
        };
        let mut session = Session::calling(socket, config).map_err(in_words)?;
        session.handshake(Deadline::after(HANDSHAKE_LIMIT)).map_err(in_words)?;
        if !session.is_peer_link() {
            unable().insert(peer.clone(), instance);
            return Err(OLD_RELEASE.into());
        }
        session.send_bytes(&shared.hello.instance.to_be_bytes()).map_err(in_words)?;
        Ok(session)
    }
}

/// Serves an incoming session until it ends.
pub(super) fn receive(
    shared: &NetworkState,
    mut session: Session,
    certificate: &CertificateDer<'_>,
    deadline: Deadline,
    slot: Slot,
) -> Result<(), SessionError> {
    let (peer, _) = shared.trust.holder_of(certificate).map_err(SessionError::Tls)?;
    let instance = session.receive_bytes(deadline)?;
    drop(slot);
    let sessions = &shared.peer_links.sessions;
    let has_room = sessions.fetch_add(1, Relaxed) < SESSIONS_MAX;
    let outcome = if has_room { serve(shared, session, &peer, &instance) } else { Ok(()) };
    sessions.fetch_sub(1, Relaxed);
    outcome
}

fn serve(
    shared: &NetworkState,
    mut session: Session,
    peer: &NodeId,
    instance: &[u8],
) -> Result<(), SessionError> {
    let Some(handler) = shared.peer_links.handler.get() else { return Ok(()) };
    socket::set_user_timeout(&session.socket(), UNACKNOWLEDGED_MAX)?;
    let mut allowance = RateLimiter::full();
    loop {
        let frame = session.receive_bytes(Deadline::after(IDLE_MAX))?;
        if shared.instance_of(peer).is_none_or(|known| known.to_be_bytes() != instance) {
            return Ok(());
        }
        if let Some(answer) = handler(peer, &frame) {
            return session.send_bytes(&answer);
        }
        if let Some(until) = allowance.charge(frame.len()) {
            session.pause(until)?;
        }
    }
}
