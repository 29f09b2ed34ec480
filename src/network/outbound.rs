//! The heartbeat sender, which manages the outgoing connection to a peer.
//!
//! There is one sender thread for each other voter, so a slow peer cannot delay the others. The
//! thread connects to the peer, reconnects after a failure, and sends the messages that are queued
//! for it. The state machine decides when a heartbeat is due, in `protocol/roles/lease_renewal.rs`.
//! While the sender thread is idle, the election thread writes that heartbeat itself, without
//! blocking (`sending.rs`). The peer's own messages arrive at the listener, over a separate
//! connection.
//!
//! A connection is opened by one of two routes. Normally this node *dials* the peer, at its address
//! in cluster.yaml or at an alternative address (see `Source`). If dialing fails although the peer
//! is connected to this node, this node requests a *callback*, and the peer opens the TCP
//! connection.
//!
//! A TCP connection becomes a *session* when both sides have proved their keys in the TLS
//! handshake, and have exchanged *hellos*, in which they describe themselves.
//!
//! `run_heartbeat_sender` is the loop of the sender thread. The child module `attempt` makes one
//! connection attempt, and `link` holds the state that the sender shares with other threads.

mod attempt;
mod link;

use std::fmt::Display;
use std::net::SocketAddr;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use crossbeam_channel::bounded;
use log::Level;
use quorate_protocol::effects::Input;
use quorate_protocol::types::{Label, NodeId};
use quorate_system::poll::Deadline;
use quorate_system::thread::{lock, spawn};

use self::attempt::open_by_any_route;
pub(crate) use self::link::{PeerLink, Source};
use crate::backoff::{BACKOFF_MAX, DialBackoff};
use crate::dial_check;
use crate::link_condition::LinkCondition;
use crate::session::{PartialWrite, Session, SessionError};
use crate::state::NetworkState;

/// How long the sender waits for the peer to close the connection, after closing its own side.
const LINGER_MAX: Duration = Duration::from_millis(100);

/// An open outgoing session, and the route by which it was opened.
pub(crate) struct OutboundSession {
    pub(crate) session: Box<Session>,
    route: Route,
    /// The time at which the session was opened.
    since: Deadline,
}

/// Keeps a connection to the peer open, and sends the queued messages, until the outbox is closed
/// and empty.
///
/// When an observer becomes a voter, its open connection moves from the shared observer thread to
/// this one. `handed_over` then holds that connection, and the rest of any partly written frame.
pub(crate) fn run_heartbeat_sender(
    shared: &Arc<NetworkState>,
    link: &Arc<PeerLink>,
    mut handed_over: Option<(OutboundSession, PartialWrite)>,
) {
    let peer = &link.peer;
    let mut backoff = DialBackoff::new(shared.hello.instance);

    // Loop until the outbox is closed. If another thread has passed an open session to this one
    // (`handed_over`), run at least once, so that the queued messages are still sent.
    while handed_over.is_some() || !link.outbox.is_closed() {
        let opened = match handed_over.take() {
            Some(opened) => Ok(opened),
            None => {
                link.outbox.clear_retry_request();
                open_on_own_thread(shared, link).map(|connection| {
                    on_connected(shared, link, &connection);
                    (connection, PartialWrite::default())
                })
            }
        };

        match opened {
            Ok((connection, partial_write)) => {
                // This call returns only when the session ends. `ending` is the error that ended
                // it, or `None` if the outbox was closed.
                let (session, ending) =
                    link.sending.run(connection.session, partial_write, link, shared);
                let mut connection = OutboundSession { session, ..connection };
                on_disconnected(shared, link, &mut connection, ending.as_ref(), &mut backoff);
                if ending.is_none() {
                    linger(&connection.session, peer);
                }
            }
            Err(why) => on_connect_failed(shared, link, &why),
        }

        if let Err(error) = link.outbox.pause(backoff.next()) {
            log::error!("cannot wait before reaching {peer} again: {error}");
            return;
        }
    }
}

/// Waits briefly for the peer to read all data and close its side of the connection.
///
/// Closing the socket at once could lose our last messages. If the peer then sent anything, the
/// kernel would reset the connection, and discard our unsent data (RFC 9293, 3.6.1).
fn linger(session: &Session, peer: &NodeId) {
    if let Err(error) = session.wait_for_close(Deadline::after(LINGER_MAX)) {
        log::debug!("cannot wait for {peer} to close the connection: {error}");
    }
}

/// Records and logs a newly opened session, and notifies the election that the peer is connected.
pub(crate) fn on_connected(
    shared: &Arc<NetworkState>,
    link: &PeerLink,
    connection: &OutboundSession,
) {
    let peer = &link.peer;
    let route = &connection.route;

    link.set_route(Some(route.clone()));
    link.set_condition(LinkCondition::connected());
    shared.stored_addresses.note_connected(link);
    shared.disk_metadata.set_undialable(peer, link.is_by_callback());
    if link.is_by_callback() {
        dial_check::start(shared);
    }

    let level = lock(&link.log).note_connected();
    shared.log_peer(level, peer, &format_args!("connected to {peer} {route}"));
    shared.delivery.deliver(Input::Connected { to: peer.clone() });
}

/// Closes a session, and marks the link as disconnected. `ending` is the error that ended the
/// session, or `None` if this node is closing it.
pub(crate) fn on_disconnected(
    shared: &NetworkState,
    link: &PeerLink,
    connection: &mut OutboundSession,
    ending: Option<&SessionError>,
    backoff: &mut DialBackoff,
) {
    let peer = &link.peer;
    let route = &connection.route;

    link.set_route(None);
    match ending {
        Some(ending) => {
            let why = LinkCondition::from(ending);
            let level = lock(&link.log).note_lost(&why);
            link.set_condition(why);
            let message = format!("lost the connection to {peer} {route}: {ending}");
            shared.log_peer(level, peer, &message);
            link.cut();
        }
        // The `close_notify` tells the peer that this node stops on purpose, so the peer logs no
        // warning.
        None => connection.session.send_close_notify(),
    }

    // Reset the backoff only if the session lasted a while, so that a flapping peer is not redialed
    // in a tight loop.
    if Deadline::now().since(connection.since) >= BACKOFF_MAX {
        backoff.reset();
    }
    link.set_socket(None);
}

/// Records a failed connection attempt, and logs each new reason. A lasting one is a warning.
pub(crate) fn on_connect_failed(shared: &NetworkState, link: &PeerLink, why: &LinkCondition) {
    let peer = &link.peer;
    let has_changed = link.set_condition(why.clone());
    let is_lasting = lock(&link.log).note_failure(why);
    if (has_changed || is_lasting) && !link.outbox.is_closed() {
        let level = if is_lasting { Level::Warn } else { Level::Debug };
        shared.log_peer(level, peer, &format_args!("cannot reach {peer}: {why}"));
    }

    // Shut the socket down explicitly. Closing our descriptor is not enough, because a child
    // process holds a copy between fork and exec.
    link.cut();
    link.set_socket(None);
}

/// Opens a session on a temporary thread, and waits for the result.
///
/// The temporary thread saves memory. The TLS handshake needs a deep stack, and on the long-lived
/// sender thread, those stack pages would stay in memory for the whole session.
fn open_on_own_thread(
    shared: &Arc<NetworkState>,
    link: &Arc<PeerLink>,
) -> Result<OutboundSession, LinkCondition> {
    let (sender, answer) = bounded(1);
    // The send cannot fail, because the receiver lives until this function returns.
    let thread = spawn_attempt(shared, link, move |outcome| drop(sender.send(outcome)))?;
    thread.join().expect("a thread that panics ends the process");
    answer.recv().expect("the thread sends its outcome")
}

/// Starts a thread that tries to open a session to the peer, and passes the result to `on_outcome`.
pub(crate) fn spawn_attempt(
    shared: &Arc<NetworkState>,
    link: &Arc<PeerLink>,
    on_outcome: impl FnOnce(Result<OutboundSession, LinkCondition>) + Send + 'static,
) -> Result<JoinHandle<()>, LinkCondition> {
    let thread_state = Arc::clone(shared);
    let thread_link = Arc::clone(link);
    let body = move || on_outcome(open_by_any_route(&thread_state, &thread_link));
    let started = spawn(&format!("call-{}", link.peer), body);
    started.map_err(LinkCondition::other)
}

/// How a session was opened.
#[derive(Clone, Debug)]
enum Route {
    /// This node dialed the peer. The fields are the `host:port` that was dialed, and the socket
    /// address that it resolved to.
    Dialed(Label, SocketAddr),
    /// The peer opened the connection at this node's request, from this source address.
    Callback(SocketAddr),
}

impl Display for Route {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Dialed(address, _) => write!(f, "at {address}"),
            Self::Callback(source) => write!(f, "by its callback from {source}"),
        }
    }
}
