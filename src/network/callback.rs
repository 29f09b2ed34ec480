//! Callbacks: connections to a peer that cannot be dialed, because it is behind NAT or a firewall.
//!
//! The peer can still dial this node. Over that existing connection, this node sends the peer a
//! random *ticket*. The peer then opens a second connection and presents the ticket. Both sides
//! treat the second connection as if this node had dialed it, so the rest of the daemon needs no
//! special case.
//!
//! Each direction has its own connection, so a large report cannot delay a heartbeat.
//!
//! ```text
//!  alpha, behind NAT                              witness
//!    dials ────────────── session ──────────────▶ accepts     carries alpha's messages
//!          ◀───────────── ticket ──────────────── requests
//!    dials ────────────── ticket ───────────────▶ accepts
//!    TLS server ◀──────── session ─────────────── TLS client  carries the witness's messages
//! ```
//!
//! Two kinds of node have no existing connection over which to send a ticket. A member calls them
//! without being asked, which is called an *offer*:
//!
//! - a new node, if its invitation contains its address;
//! - a node that has left the member's cluster and founded a new one by a forced recovery.

use std::collections::BTreeMap;
use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use aws_lc_rs::rand::{SystemRandom, generate};
use crossbeam_channel::{RecvTimeoutError, Sender, bounded};
use quorate_protocol::types::{ClusterId, NodeId, Pin};
use quorate_system::poll::{Deadline, Interest, wait};
use quorate_system::thread::{lock, spawn};
use quorate_wire::callback::{MAGIC, Ticket};
use rustls::InvalidMessage;

use crate::backoff::BACKOFF_MAX;
use crate::connect::{AddressHistory, CONNECT_LIMIT, ConnectOptions, Dialer};
use crate::keys::pin_of;
use crate::listener::{self, Arrival};
use crate::outbound::PeerLink;
use crate::session::{HANDSHAKE_LIMIT, Session, SessionError};
use crate::state::{InboundSession, NetworkState};
use crate::tls;

/// The longest time that a running peer takes to connect to this node, if the network allows it:
/// the longest pause between attempts, plus the time limit of one attempt.
pub const CALLS_WITHIN: Duration = BACKOFF_MAX.saturating_add(CONNECT_LIMIT);
/// The interval at which a voter dials a node that was invited with an address.
pub const OFFER_EVERY: Duration = Duration::from_secs(2);
/// The maximum number of pending callback requests to one peer.
const REQUESTS_MAX: usize = 32;
/// The maximum number of callbacks that this node is dialing at the same time.
const DIALS_MAX: usize = 64;

/// An accepted connection, and its source address.
type Accepted = (Arc<TcpStream>, SocketAddr);

/// The state of the callbacks that this node requests, is offered, or dials.
#[derive(Default)]
pub(crate) struct Callbacks {
    /// The callbacks that this node has requested and is waiting for, by ticket.
    ///
    /// `request` adds an entry, and removes it at the latest when its wait ends. Before that,
    /// `accept` removes the entry if the peer calls back, and `cancel` if the peer's session ends.
    /// This lock is never held together with that of `offers`.
    requests: Mutex<BTreeMap<Ticket, Request>>,
    /// The connections that voters of the old cluster have opened, so that this node can query
    /// them. The map is empty unless our cluster was created from an old one by a forced recovery.
    ///
    /// The key is the old cluster's id and the hash of the voter's key. The value is the session
    /// and its expiry time.
    ///
    /// `accept` adds or replaces an entry, and only `take_offer` removes one, even if it has
    /// expired.
    offers: Mutex<BTreeMap<(ClusterId, Pin), (Session, Deadline)>>,
    /// The number of callbacks that this node is currently dialing.
    dials: AtomicUsize,
}

/// A callback that this node has requested and is waiting for.
struct Request {
    /// The session over which the request was sent.
    session: Arc<InboundSession>,
    /// Passes the connection to the thread that waits for it.
    answer: Sender<Accepted>,
}

impl Callbacks {
    /// Fails the pending callback requests that were sent over `session`, which has ended.
    pub(crate) fn cancel(&self, session: &Arc<InboundSession>) {
        lock(&self.requests).retain(|_, request| !Arc::ptr_eq(&request.session, session));
    }

    /// Removes and returns the connection that a voter of the old `cluster` has opened to this node
    /// unasked. `pin` is the hash of that voter's key. Returns `None` if there is no such
    /// connection, or if it has expired.
    pub(crate) fn take_offer(&self, cluster: ClusterId, pin: Pin) -> Option<Session> {
        let (session, until) = lock(&self.offers).remove(&(cluster, pin))?;
        (!until.has_passed()).then_some(session)
    }
}

// ---- the side that cannot dial ---------------------------------------------------------------

/// Asks `peer` to open a connection to this node, and waits for that connection. The error message
/// is shown in `quorate status`.
pub(crate) fn request(shared: &NetworkState, peer: &NodeId) -> Result<Accepted, String> {
    let session = shared.callback_session(peer).ok_or("it is not connected")?;
    let random = generate(&SystemRandom::new()).map_err(|_| "cannot get random numbers")?;
    let ticket = Ticket(random.expose());

    let (answer, accepted) = bounded(1);
    {
        let mut requests = lock(&shared.callbacks.requests);
        if requests.values().filter(|request| request.session.peer == *peer).count() >= REQUESTS_MAX
        {
            return Err("too many connections to it are being opened".to_owned());
        }
        requests.insert(ticket, Request { session: Arc::clone(&session), answer });
    }

    // Queue the ticket, and wake the thread that reads the peer's incoming session. That thread
    // sends the ticket to the peer as the request for a callback.
    lock(&session.tickets).push(ticket);
    shared.wake_reader(&session);

    let outcome = accepted.recv_timeout(shared.greeting_limit());
    lock(&shared.callbacks.requests).remove(&ticket);
    outcome.map_err(|error| match error {
        RecvTimeoutError::Timeout => "it did not call back".to_owned(),
        RecvTimeoutError::Disconnected => "it disconnected before it could connect back".to_owned(),
    })
}

/// Reads the callback ticket from the start of an accepted connection. If the connection is not a
/// callback, returns `None` without consuming any data.
pub fn read_ticket(
    mut socket: &TcpStream,
    deadline: Deadline,
) -> Result<Option<Ticket>, SessionError> {
    // The preamble consists of 16 bytes of `MAGIC` and the 16 bytes of the ticket.
    let mut preamble = [[0; 16]; 2];
    let mut filled = 0;
    let bytes = preamble.as_flattened_mut();

    while filled < bytes.len() {
        if deadline.has_passed() || !wait(socket, Interest::Reading, deadline)? {
            return Err(SessionError::Late("the handshake"));
        }

        // Peek at the first byte, so that an ordinary TLS connection is left untouched.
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

        // The first byte showed that this is not TLS, so it must be a callback. Fail if the bytes
        // read so far do not match `MAGIC`.
        if !MAGIC.starts_with(&bytes[..filled.min(MAGIC.len())]) {
            return Err(SessionError::Tls(InvalidMessage::InvalidContentType.into()));
        }
    }

    let [_magic, ticket] = preamble;
    Ok(Some(Ticket(ticket)))
}

/// Handles an incoming connection that has presented `ticket`.
///
/// If this node has requested the connection (a callback), it is passed to the waiting thread.
///
/// An unrequested connection is accepted only if a forced recovery has created our cluster from an
/// old one, and the connection comes from a voter of that old cluster. It is authenticated, and
/// stored so that this node can query the voter later.
pub(crate) fn accept(
    shared: &NetworkState,
    ticket: Ticket,
    (socket, source): Accepted,
    deadline: Deadline,
) -> Result<(), String> {
    if let Some(request) = lock(&shared.callbacks.requests).remove(&ticket) {
        return request.answer.send((socket, source)).map_err(|_| "a late callback".to_owned());
    }

    // This node has not requested the connection. Only one such caller is accepted: a voter of an
    // old cluster that our cluster has replaced in a forced recovery. That voter presents a ticket
    // that is derived from the old cluster's id.
    let former = shared.identity_checks.former(|id| Ticket::of_cluster(id) == ticket);
    let former = former.ok_or("a callback that is late, or was not requested")?;

    let (session, pin) =
        authenticate_offer(shared, socket, deadline).map_err(|error| error.to_string())?;
    if !former.voters().any(|voter| voter.pin == pin) {
        return Err(format!("SHA256:{pin} is not the key of a voter of a former cluster"));
    }

    // Store the session, and wake the `recovery-watch` thread. That thread uses the session to ask
    // the voter whether the old cluster is still running.
    lock(&shared.callbacks.offers).insert((former.cluster, pin), (session, deadline));
    shared.identity_checks.wake_watch();
    Ok(())
}

/// Performs the TLS handshake, as the client, on a connection that another node has opened unasked.
/// Any key is accepted, so the caller has to check the returned hash of the peer's key.
fn authenticate_offer(
    shared: &NetworkState,
    socket: Arc<TcpStream>,
    deadline: Deadline,
) -> Result<(Session, Pin), SessionError> {
    let config = tls::calling_any_key(&shared.keyring.present_keys()).map_err(SessionError::Tls)?;
    let mut session = Session::calling(socket, tls::for_cluster_query(config))?;
    let pin = pin_of(&session.handshake(deadline)?).map_err(SessionError::Tls)?;
    Ok((session, pin))
}

// ---- the side that dials ---------------------------------------------------------------------

/// Handles the peer's requests to be called back. Reads them from `session`, the connection that
/// this node has dialed for `link`, and opens a new connection for each.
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

/// Opens a connection to the node at `address` without being asked. The other node can then use the
/// connection as if it had dialed it itself.
pub(crate) fn offer(shared: &Arc<NetworkState>, address: &str) {
    dial(shared, address.to_owned(), Ticket::of_cluster(shared.hello.cluster), Arrival::Offer);
}

/// Opens a connection to a peer that cannot dial this node, for that peer to use (a *callback*).
/// The work is done on a new thread. A failure is only logged, because another attempt will follow
/// later.
fn dial(shared: &Arc<NetworkState>, address: String, ticket: Ticket, arrival: Arrival) {
    let state = Arc::clone(shared);
    let body = move || {
        let connected = connect(&state, &address, ticket);
        state.callbacks.dials.fetch_sub(1, Ordering::SeqCst);
        match connected {
            Ok((socket, target)) => listener::admit(&state, socket, target, arrival),
            Err(error) => log::debug!("cannot call {address} back: {error}"),
        }
    };

    // Increment the number of dials in progress. The new thread decrements it again. If no thread
    // is started, the error branch below does that instead.
    let other_dials = shared.callbacks.dials.fetch_add(1, Ordering::SeqCst);
    let started = if other_dials < DIALS_MAX {
        spawn("call-back", body).map(drop)
    } else {
        Err(io::Error::other("too many at once"))
    };
    if let Err(error) = started {
        shared.callbacks.dials.fetch_sub(1, Ordering::SeqCst);
        log::debug!("cannot call back: {error}");
    }
}

/// Connects to `address`, and sends the preamble with `ticket`.
fn connect(
    shared: &NetworkState,
    address: &str,
    ticket: Ticket,
) -> io::Result<(TcpStream, SocketAddr)> {
    let sources = &shared.sources();
    let options = ConnectOptions { sources, user_timeout: HANDSHAKE_LIMIT, outbox: None };
    let mut dialer =
        Dialer::new(address, &AddressHistory::default(), options).map_err(io::Error::other)?;
    let (mut socket, target) = dialer.connect().map_err(io::Error::other)?;

    // This write cannot block, because the send buffer of a new socket is empty.
    socket.write_all(&ticket.preamble())?;
    Ok((socket, target))
}
