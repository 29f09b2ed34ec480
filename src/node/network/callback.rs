//! Callbacks: connections to a peer that cannot be dialed, because it is behind NAT or a firewall.
//! The peer opens them on request, and both sides then treat them as if this node had
//! dialed. Election, monitoring, queries and key rotation therefore need no second code path.
//! Each direction keeps a connection of its own, so a report cannot delay a heartbeat.
//!
//! ```text
//!  alpha, behind NAT                              witness
//!    dials ────────────── session ──────────────▶ accepts     carries alpha's messages
//!          ◀───────────── ticket ──────────────── requests
//!    dials ────────────── ticket ───────────────▶ accepts
//!    TLS server ◀──────── session ─────────────── TLS client  carries the witness's messages
//! ```
//!
//! A node without a session cannot request anything, so a member *offers* a connection to a node
//! that was invited with an address, and to a recovery of its cluster.

use std::collections::BTreeMap;
use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use crossbeam_channel::{RecvTimeoutError, Sender, bounded};
use quorate_config::wire::callback::{MAGIC, Ticket};
use quorate_protocol::types::{ClusterId, NodeId, Pin};
use quorate_system::poll::{Deadline, Interest, wait};
use quorate_system::thread::{lock, spawn};
use ring::rand::{SystemRandom, generate};
use rustls::InvalidMessage;

use crate::network::backoff::BACKOFF_MAX;
use crate::network::connect::{AddressHistory, CONNECT_LIMIT, ConnectOptions, Dialer};
use crate::network::keys::pin_of;
use crate::network::listener::{self, Arrival};
use crate::network::outbound::PeerLink;
use crate::network::session::{HANDSHAKE_LIMIT, Session, SessionError};
use crate::network::state::{InboundSession, NetworkState};
use crate::network::tls;

/// A running node that can dial this one does so within this time.
pub(crate) const CALLS_WITHIN: Duration = BACKOFF_MAX.saturating_add(CONNECT_LIMIT);
/// The interval at which a voter dials a node that was invited with an address.
pub(crate) const OFFER_EVERY: Duration = Duration::from_secs(2);
/// The most open requests to one peer.
const REQUESTS_MAX: usize = 32;
/// The most connections that this node is dialing for others.
const DIALS_MAX: usize = 64;

/// An accepted connection, and its source.
type Accepted = (Arc<TcpStream>, SocketAddr);

#[derive(Default)]
pub(crate) struct Callbacks {
    requests: Mutex<BTreeMap<Ticket, Request>>,
    /// Query sessions that voters of former clusters offered, and when each expires.
    offers: Mutex<BTreeMap<(ClusterId, Pin), (Session, Deadline)>>,
    dials: AtomicUsize,
}

struct Request {
    session: Arc<InboundSession>,
    answer: Sender<Accepted>,
}

impl Callbacks {
    /// Fails the requests that were sent over a session that has ended.
    pub(crate) fn cancel(&self, session: &Arc<InboundSession>) {
        lock(&self.requests).retain(|_, request| !Arc::ptr_eq(&request.session, session));
    }

    /// The query session that the member of `cluster` with that key has offered.
    pub(crate) fn take_offer(&self, cluster: ClusterId, pin: Pin) -> Option<Session> {
        let (session, until) = lock(&self.offers).remove(&(cluster, pin))?;
        (!until.has_passed()).then_some(session)
    }
}

// ---- the side that cannot dial ---------------------------------------------------------------

/// A new connection to `peer`, which `peer` opens. The error is for `status`.
pub(crate) fn request(shared: &NetworkState, peer: &NodeId) -> Result<Accepted, String> {
    let session = shared.callback_session(peer).ok_or("it is not connected")?;
    let random = generate(&SystemRandom::new()).map_err(|_| "cannot get random numbers")?;
    let ticket = Ticket(random.expose());
    let (answer, accepted) = bounded(1);
    {
        let mut requests = lock(&shared.callbacks.requests);
        if requests.values().filter(|it| it.session.peer == *peer).count() >= REQUESTS_MAX {
            return Err("too many connections to it are being opened".to_owned());
        }
        requests.insert(ticket, Request { session: Arc::clone(&session), answer });
    }
    lock(&session.tickets).push(ticket);
    shared.wake_reader(&session);
    let outcome = accepted.recv_timeout(shared.greeting_limit());
    lock(&shared.callbacks.requests).remove(&ticket);
    outcome.map_err(|error| match error {
        RecvTimeoutError::Timeout => "it did not call back".to_owned(),
        RecvTimeoutError::Disconnected => "it disconnected before it could connect back".to_owned(),
    })
}

/// The ticket at the start of an accepted connection. If there is none, nothing has been read.
pub(crate) fn read_ticket(
    mut socket: &TcpStream,
    deadline: Deadline,
) -> Result<Option<Ticket>, SessionError> {
    let mut preamble = [[0; 16]; 2];
    let mut filled = 0;
    let bytes = preamble.as_flattened_mut();
    while filled < bytes.len() {
        if deadline.has_passed() || !wait(socket, Interest::Reading, deadline)? {
            return Err(SessionError::Late("the handshake"));
        }
        let mut first = [0];
        if filled == 0 && socket.peek(&mut first)? == 1 && first[0] != MAGIC[0] {
            return Ok(None);
        }
        match socket.read(&mut bytes[filled..]) {
            Ok(0) => return Err(SessionError::Closed),
            Ok(count) => filled += count,
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
            Err(error) => return Err(error.into()),
        }
        if !MAGIC.starts_with(&bytes[..filled.min(MAGIC.len())]) {
            return Err(SessionError::Tls(InvalidMessage::InvalidContentType.into()));
        }
    }
    Ok(Some(Ticket(preamble[1])))
}

/// Passes a connection to the thread that requested it, or keeps it as an offer.
pub(crate) fn accept(
    shared: &NetworkState,
    ticket: Ticket,
    (socket, source): Accepted,
    deadline: Deadline,
) -> Result<(), String> {
    if let Some(request) = lock(&shared.callbacks.requests).remove(&ticket) {
        return request.answer.send((socket, source)).map_err(|_| "a late callback".to_owned());
    }
    let former = shared.identity_checks.former(|id| Ticket::of_cluster(id) == ticket);
    let former = former.ok_or("a callback that is late, or was not requested")?;
    let proved = tls::calling_any_key(&shared.keyring.present_keys()).map_err(SessionError::Tls);
    let proved = proved.and_then(|config| {
        let mut session = Session::calling(socket, tls::for_asking(config))?;
        let pin = pin_of(&session.handshake(deadline)?).map_err(SessionError::Tls)?;
        Ok((session, pin))
    });
    let (session, pin) = proved.map_err(|error| error.to_string())?;
    if !former.voters().any(|voter| voter.pin == pin) {
        return Err(format!("SHA256:{pin} is not the key of a voter of a former cluster"));
    }
    lock(&shared.callbacks.offers).insert((former.cluster, pin), (session, deadline));
    shared.identity_checks.wake_watch();
    Ok(())
}

// ---- the side that dials ---------------------------------------------------------------------

/// Serves the requests that have arrived on the outgoing session of `link`.
pub(crate) fn serve_requests(
    shared: &Arc<NetworkState>,
    link: &PeerLink,
    session: &mut Session,
) -> Result<(), SessionError> {
    for ticket in session.receive_tickets()? {
        dial(shared, link.callback_address(), ticket, Arrival::Callback);
    }
    Ok(())
}

/// Offers a connection to the node at `address`.
pub(crate) fn offer(shared: &Arc<NetworkState>, address: &str) {
    dial(shared, address.to_owned(), Ticket::of_cluster(shared.hello.cluster), Arrival::Offer);
}

/// Dials on a thread of its own. Requests and offers are repeated, so a failure is only logged.
fn dial(shared: &Arc<NetworkState>, address: String, ticket: Ticket, arrival: Arrival) {
    let theirs = Arc::clone(shared);
    let body = move || {
        let connected = connect(&theirs, &address, ticket);
        theirs.callbacks.dials.fetch_sub(1, Ordering::SeqCst);
        match connected {
            Ok((socket, target)) => listener::admit(&theirs, socket, target, arrival),
            Err(error) => log::debug!("cannot call {address} back: {error}"),
        }
    };
    let started = match shared.callbacks.dials.fetch_add(1, Ordering::SeqCst) {
        ..DIALS_MAX => spawn("call-back", body).map(drop),
        _ => Err(io::Error::other("too many at once")),
    };
    if let Err(error) = started {
        shared.callbacks.dials.fetch_sub(1, Ordering::SeqCst);
        log::debug!("cannot call back: {error}");
    }
}

fn connect(
    shared: &NetworkState,
    address: &str,
    ticket: Ticket,
) -> io::Result<(TcpStream, SocketAddr)> {
    let sources = &shared.sources();
    let options = ConnectOptions { sources, user_timeout: HANDSHAKE_LIMIT, outbox: None };
    let dialer = Dialer::new(address, &AddressHistory::default(), options);
    let (mut socket, target) = dialer.and_then(|mut it| it.connect()).map_err(io::Error::other)?;
    // The send buffer of a new socket has room for it.
    socket.write_all(&ticket.preamble())?;
    Ok((socket, target))
}
