//! One attempt to open an outgoing session to a peer.
//!
//! `open_by_any_route` obtains a TCP connection, either by dialing or by requesting a callback.
//! `open_session` then performs the TLS handshake, exchanges hellos, and runs the identity checks.
//!
//! A *callback* is a TCP connection that the peer opens at this node's request. The request travels
//! over the peer's incoming session, so the routes are tried in this order:
//!
//! | the peer has an incoming session | the link has a `dial_failure` | routes |
//! |---|---|---|
//! | no | either | dial |
//! | yes | no | dial, then callback |
//! | yes | yes | callback, then dial |
//!
//! The second route is tried only if the first one fails with `OpenError::Unreachable`.

use std::net::TcpStream;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use quorate_protocol::types::NodeId;
use quorate_system::poll::Deadline;
use quorate_system::thread::lock;
use quorate_wire::control::LinkState;
use quorate_wire::hello::{Hello, HelloError};
use rustls::ClientConfig;

use super::link::PeerLink;
use super::{OutboundSession, Route};
use crate::connect::{ConnectError, ConnectOptions, Dialer};
use crate::link_condition::LinkCondition;
use crate::session::{Session, SessionError};
use crate::state::{InboundSession, NetworkState};
use crate::{callback, cluster_query, socket};

/// A dial counts as stalled when it has had no answer for this long. A stalled dial is restarted as
/// soon as the peer connects to this node, which shows that the peer is up.
const STALLED: Duration = Duration::from_millis(250);

/// Opens an authenticated connection to the peer, by dialing it or by asking it to connect to this
/// node (a callback). The way that worked last time is tried first.
///
/// If the peer connects to this node while a dial is stalled, the dial is abandoned
/// (`OpenError::Obsolete`), and the loop starts again.
pub(super) fn open_by_any_route(
    shared: &Arc<NetworkState>,
    link: &PeerLink,
) -> Result<OutboundSession, LinkCondition> {
    loop {
        let inbound = shared.callback_session(&link.peer);
        let is_undialable = link.dial_failure().is_some();
        let dial = || dial_and_watch_inbound(shared, link, inbound.as_ref(), is_undialable);

        let outcome = match (inbound.is_some(), is_undialable) {
            (false, _) => dial(),
            (true, false) => dial_then_callback(shared, link, dial),
            (true, true) => callback_then_dial(shared, link, dial),
        };
        if !matches!(outcome, Err(OpenError::Obsolete)) {
            return outcome.map_err(OpenError::into_condition);
        }
    }
}

/// Calls `dial`. If the peer is unreachable that way, asks it to open the connection instead (a
/// callback). The request travels over the connection that the peer already has to this node.
fn dial_then_callback(
    shared: &Arc<NetworkState>,
    link: &PeerLink,
    dial: impl FnOnce() -> Result<OutboundSession, OpenError>,
) -> Result<OutboundSession, OpenError> {
    let dial_failure = match dial() {
        Err(OpenError::Unreachable(why)) => why,
        outcome => return outcome,
    };

    link.cut();
    match by_callback(shared, link) {
        Ok(connection) => {
            // This makes the next attempt start with a callback.
            link.set_dial_failure(Some(dial_failure.description));
            Ok(connection)
        }
        Err(error) => Err(both_failed(shared, link, dial_failure, &error.into_condition())),
    }
}

/// Requests a callback, and calls `dial` if the peer is unreachable that way.
fn callback_then_dial(
    shared: &Arc<NetworkState>,
    link: &PeerLink,
    dial: impl FnOnce() -> Result<OutboundSession, OpenError>,
) -> Result<OutboundSession, OpenError> {
    let callback_failure = match by_callback(shared, link) {
        Err(OpenError::Unreachable(why)) => why,
        outcome => return outcome,
    };

    match dial() {
        Err(OpenError::Unreachable(why)) => Err(both_failed(shared, link, why, &callback_failure)),
        outcome => outcome,
    }
}

/// Returns the error for an attempt in which both routes have failed.
fn both_failed(
    shared: &NetworkState,
    link: &PeerLink,
    mut dial_failure: LinkCondition,
    callback_failure: &LinkCondition,
) -> OpenError {
    // The peer could not be dialed, and asking it to connect (a callback) has failed too. Mention
    // the second failure only if the peer is still connected to this node. Otherwise the peer is
    // probably shutting down, which explains both failures.
    if shared.has_session(&link.peer) {
        dial_failure.description += &format!("; callback: {callback_failure}");
    }
    OpenError::Final(dial_failure)
}

/// Dials the peer, and meanwhile watches `inbound`, the peer's existing connection to this node,
/// for signs of life.
///
/// If the TLS handshake times out although the peer keeps sending on `inbound`, the peer is alive
/// but cannot be dialed, so the error is `Unreachable`. If the peer has been silent too, the error
/// is `Final`.
fn dial_and_watch_inbound(
    shared: &Arc<NetworkState>,
    link: &PeerLink,
    inbound: Option<&Arc<InboundSession>>,
    is_undialable: bool,
) -> Result<OutboundSession, OpenError> {
    // If the peer connects to this node during the dial, the peer has just come up, and a fresh
    // dial is likely to succeed. The current dial is then abandoned if it has stalled, or if the
    // previous dial has already failed (`is_undialable`).
    let stalls_at = Deadline::after(STALLED);
    let is_obsolete = || {
        (is_undialable || stalls_at.has_passed()) && has_new_inbound(shared, &link.peer, inbound)
    };

    let frames_before = frames_received(inbound);
    match by_dialing(shared, link, &is_obsolete) {
        // The handshake has timed out, and the peer has sent nothing on its own connection to this
        // node either. It is probably frozen, so asking it to connect to this node would fail too.
        Err(OpenError::Silent(why)) if frames_received(inbound) == frames_before => {
            Err(OpenError::Final(why))
        }
        Err(OpenError::Silent(why)) => Err(OpenError::Unreachable(why)),
        outcome => outcome,
    }
}

/// The reason why a connection attempt has failed. The variant determines whether another route is
/// tried, and the `LinkCondition` is shown by `quorate status`.
enum OpenError {
    /// The connection failed before the peer proved its key, so another route may work.
    Unreachable(LinkCondition),
    /// The TCP connection was established, but the TLS handshake timed out.
    Silent(LinkCondition),
    /// The attempt has failed, and there is no point in trying the other way to connect (dialing,
    /// or asking the peer to connect). The possible reasons are:
    ///
    /// - the connection reached the right peer, and failed only afterwards;
    /// - the peer is frozen;
    /// - the fault lies with this node;
    /// - both ways have already failed.
    Final(LinkCondition),
    /// The dial was abandoned because the peer has connected to this node in the meantime. The
    /// attempt should start again.
    Obsolete,
}

impl OpenError {
    fn into_condition(self) -> LinkCondition {
        match self {
            Self::Unreachable(why) | Self::Silent(why) | Self::Final(why) => why,
            Self::Obsolete => LinkCondition::other("connecting"),
        }
    }
}

/// Returns whether `peer` has connected to this node again since the connection `previous`. The new
/// connection counts only if it supports callbacks, in which this node asks the peer to open a
/// further connection.
fn has_new_inbound(
    shared: &NetworkState,
    peer: &NodeId,
    previous: Option<&Arc<InboundSession>>,
) -> bool {
    let Some(current) = shared.callback_session(peer) else { return false };
    previous.is_none_or(|previous| !Arc::ptr_eq(previous, &current))
}

/// Returns how many frames the peer has sent on its incoming session, if it has such a session.
fn frames_received(inbound: Option<&Arc<InboundSession>>) -> Option<u64> {
    inbound.map(|session| session.frames.load(Ordering::Relaxed))
}

/// Asks the peer to open a TCP connection to this node, and opens a session over that connection.
fn by_callback(shared: &Arc<NetworkState>, link: &PeerLink) -> Result<OutboundSession, OpenError> {
    let requested = callback::request(shared, &link.peer).map_err(LinkCondition::other);
    let (socket, source) = requested.map_err(OpenError::Unreachable)?;
    open_session(shared, link, socket, Route::Callback(source))
}

/// Dials the peer's next address, and opens a session. The dial is abandoned when `is_obsolete`
/// returns true.
fn by_dialing(
    shared: &Arc<NetworkState>,
    link: &PeerLink,
    is_obsolete: &dyn Fn() -> bool,
) -> Result<OutboundSession, OpenError> {
    // Do not dial until this node knows its listening addresses, because the source address of the
    // connection is chosen from them.
    let sources = &shared.sources();
    if sources.listening.is_empty() {
        let why = "waiting until the name in `listen` of this node resolves";
        return Err(OpenError::Final(LinkCondition::other(why)));
    }

    let address = link.next_address();
    let history = link.address_history();
    let user_timeout = shared.user_timeout();
    let options = ConnectOptions { sources, user_timeout, outbox: Some(&link.outbox) };

    let dialer = Dialer::new(&address, &history, options);
    match dialer.and_then(|mut dialer| dialer.connect_unless(is_obsolete)) {
        Ok((socket, target)) => {
            open_session(shared, link, Arc::new(socket), Route::Dialed(address, target))
        }
        // A dial is cancelled either because the outbox was closed, or because `is_obsolete`
        // returned true.
        Err(why) if link.outbox.is_closed() => Err(OpenError::Final(why.into())),
        Err(ConnectError::Closed) => Err(OpenError::Obsolete),
        Err(why) => Err(OpenError::Unreachable(why.into())),
    }
}

/// Performs the TLS handshake on a new connection, exchanges hellos, and runs the identity checks.
fn open_session(
    shared: &Arc<NetworkState>,
    link: &PeerLink,
    socket: Arc<TcpStream>,
    route: Route,
) -> Result<OutboundSession, OpenError> {
    let (pin, config) = link.dial_config(&shared.keyring).map_err(|error| {
        OpenError::Final(LinkCondition::other(format!("our key cannot be used: {error}")))
    })?;
    link.set_socket(Some(Arc::clone(&socket)));

    let deadline = Deadline::after(shared.greeting_limit());
    // Look up the highest number of disk writes that the peer has reported so far. The peer's first
    // message (its hello) is later compared with this number: if it reports fewer, the peer's disk
    // was rolled back.
    let known_progress = shared.identity_checks.highest_seen_sequence(&link.peer);
    let (dialed_address, peer_address) = match &route {
        Route::Dialed(address, _) => (Some(address), address.to_string()),
        Route::Callback(source) => (None, source.to_string()),
    };
    let local_ip = socket.local_addr().ok().map(|local| socket::canonical(local).ip());
    let ours = shared.hello_to(&link.peer, dialed_address, local_ip);

    let greeted = greet(socket, Arc::clone(&config), &ours, &link.peer, deadline);
    link.note_handshake(greeted.is_ok().then_some(pin));
    let (session, theirs) = match greeted {
        Ok(greeted) => greeted,
        Err(failure) => {
            investigate_failure(shared, link, &route, &failure, config);
            return Err(failure.to_open_error());
        }
    };

    if let Err(why) = shared.check_hello(&link.peer, &theirs, &ours, known_progress, peer_address) {
        return Err(OpenError::Final(LinkCondition::refused(LinkState::OtherNode, why)));
    }

    shared.record_hello(&link.peer, &theirs);
    Ok(OutboundSession { session: Box::new(session), route, since: Deadline::now() })
}

/// Performs the TLS handshake with `peer`, and exchanges hellos. Returns the session and the peer's
/// hello.
fn greet(
    socket: Arc<TcpStream>,
    config: Arc<ClientConfig>,
    ours: &Hello,
    peer: &NodeId,
    deadline: Deadline,
) -> Result<(Session, Hello), GreetingFailure> {
    let before_proof = |error: SessionError| GreetingFailure { error, has_proved_key: false };
    let mut session = Session::calling(socket, config).map_err(before_proof)?;
    session.handshake(deadline).map_err(before_proof)?;

    match session.exchange_hellos_as_caller(ours, peer, deadline) {
        Ok(theirs) => Ok((session, theirs)),
        Err(error) => Err(GreetingFailure { error, has_proved_key: true }),
    }
}

/// A failure of the TLS handshake or of the exchange of hellos.
struct GreetingFailure {
    error: SessionError,
    /// Whether the server had already proved that it has the peer's key when the failure occurred.
    has_proved_key: bool,
}

impl GreetingFailure {
    /// Describes the failure, and decides whether another route may work.
    fn to_open_error(&self) -> OpenError {
        let mut why = LinkCondition::from(&self.error);
        if matches!(self.error, SessionError::Hello(_) | SessionError::Tls(_)) {
            why = LinkCondition::refused(why.state, why.description);
        }

        if self.has_proved_key {
            OpenError::Final(why)
        } else if matches!(self.error, SessionError::Late(_)) {
            OpenError::Silent(why)
        } else {
            OpenError::Unreachable(why)
        }
    }
}

/// Checks whether a failed attempt reveals a changed address, or a conflict with another cluster.
/// `config` is the TLS configuration that the attempt used.
fn investigate_failure(
    shared: &Arc<NetworkState>,
    link: &PeerLink,
    route: &Route,
    failure: &GreetingFailure,
    config: Arc<ClientConfig>,
) {
    let error = &failure.error;
    if let SessionError::Hello(hello_error) = error {
        shared.identity_checks.note_refused(&link.peer, hello_error);
    }

    // The remaining steps concern the dialed address, which a callback does not have.
    let Route::Dialed(address, target) = route else { return };
    if !failure.has_proved_key {
        link.note_wrong_key(*target);
    }
    if error.is_wrong_key() {
        lock(&link.log).note_wrong_key();
    }
    shared.learn_from_wrong_key(error, *target);

    let is_recovery_of_ours = matches!(error, SessionError::Hello(HelloError::Recovered { .. }));
    let is_other_cluster = matches!(error, SessionError::Hello(HelloError::OtherCluster { .. }));
    if is_recovery_of_ours {
        // An operator has recovered our cluster by force, and the peer belongs to the resulting new
        // cluster. The peer has to ask this node about the state of the old cluster, but may be
        // unable to dial it. So open a connection on which the peer can ask.
        cluster_query::offer_to_recovery(shared, address);
    } else if is_other_cluster || error.is_refusal_of_our_key() {
        // The peer reports another cluster, or rejects our key. Its cluster may still descend from
        // ours, through several forced recoveries in a row. The peer's hello lists only the last
        // few of them, so send a separate query to find out.
        cluster_query::query_after_refusal(shared, &link.peer, address, config);
    } else if error.is_wrong_key() {
        // The server has presented an unexpected key. It may still be the peer, because an
        // operator's forced recovery of the cluster can give a node a new key. Query the server to
        // find out.
        cluster_query::query_after_wrong_key(shared, &link.peer, address);
    }
}
