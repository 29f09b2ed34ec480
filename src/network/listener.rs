//! The TCP listener, which accepts the connections of other nodes and of remote operators.
//!
//! One thread accepts connections on all addresses, and starts a short-lived thread for each TLS
//! handshake. The messages of a peer are then passed to the election as `Input::Received`. Replies
//! do not use the same connection. They go out over this node's outgoing connection to that peer,
//! which the heartbeat sender manages.

use std::fs::File;
use std::io;
use std::net::{IpAddr, SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use log::Level;
use quorate_protocol::duplicate_detector::{HelloVerdict, PROBATION};
use quorate_protocol::effects::Input;
use quorate_system::connect::in_words;
use quorate_system::poll::{Deadline, Interest, wait, wait_for_any, wait_for_waker};
use quorate_system::thread::{lock, spawn};
use rustix::io::Errno;
use rustls::pki_types::CertificateDer;

use crate::handshake_limit::Slot;
use crate::link_log::level_of_ending;
use crate::listen_sockets::ListenSockets;
use crate::observers::PoolCommand;
use crate::reader::Reader;
use crate::session::{HANDSHAKE_LIMIT, Received, Session, SessionError};
use crate::state::{InboundSession, NetworkState};
use crate::unknown_keys::RefusedKey;
use crate::{callback, cluster_query, join_handler, operator_handler, peer_link, socket, tls};

/// The pause after a failed accept.
const BACKOFF: Duration = Duration::from_millis(100);

/// The maximum number of connections that are accepted from one listening socket before the next
/// socket gets its turn.
const ACCEPTED_AT_ONCE: usize = 32;

/// Accepts connections at all addresses until the network closes.
pub(crate) fn run(shared: &Arc<NetworkState>, mut sockets: ListenSockets) {
    let mut spare = SpareDescriptor::new();
    while !shared.is_closing() {
        if let Err(error) = wait_for_caller(shared, &sockets) {
            back_off(shared, &error);
        }

        if sockets.check() {
            shared.record_listen_addresses(&sockets);
            // The sockets also change when the machine loses an address, so check that one is still
            // open.
            if sockets.is_open() {
                log::info!("this machine has the address {sockets} now, and is listening on it");
                // Connections to the peers may work with the new address, so retry them without a
                // pause.
                shared.retry_all_now();
            }
        }

        for listener in sockets.listeners() {
            accept(shared, listener, &mut spare);
        }

        while let Some(refused) = shared.unknown_keys.take_due() {
            if shared.trust.owner(&refused.pin).is_none() {
                log_refusal(shared, refused.source, &refused.why);
            }
        }
    }
}

/// Blocks until a connection arrives, the listener is woken, or the next check of the addresses or
/// of an unknown key is due.
fn wait_for_caller(shared: &NetworkState, sockets: &ListenSockets) -> io::Result<()> {
    let listeners: Vec<&TcpListener> = sockets.listeners().collect();
    let until = [sockets.next_check(), shared.unknown_keys.next_due()].into_iter().flatten().min();
    wait_for_any(&listeners, Interest::Reading, &shared.waker, until).map(drop)
}

/// Accepts the pending connections of one listening socket.
fn accept(shared: &Arc<NetworkState>, listener: &TcpListener, spare: &mut SpareDescriptor) {
    for _ in 0..ACCEPTED_AT_ONCE {
        match listener.accept() {
            Ok((socket, source)) => {
                admit(shared, socket, socket::canonical(source), Arrival::Accepted)
            }
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => return,
            Err(error) if is_harmless(&error) => {}
            Err(error) => {
                if is_out_of_files(&error) {
                    spare.refuse_one(listener);
                }
                return back_off(shared, &error);
            }
        }
    }
}

/// Logs a failed accept, and pauses so that a persistent error does not make the loop spin.
fn back_off(shared: &NetworkState, error: &io::Error) {
    // The log throttle is keyed by client address. 0.0.0.0 is used for errors that have no client.
    if let Some(suppressed) = shared.lines.admit(IpAddr::from([0; 4])) {
        log::error!("cannot accept connections: {error}; {suppressed} similar failures not shown");
    }
    if let Err(error) = wait_for_waker(&shared.waker, Deadline::after(BACKOFF)) {
        log::error!("cannot wait: {error}");
    }
}

/// Returns whether `accept` failed only because a signal arrived or the client had already
/// disconnected.
fn is_harmless(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::Interrupted | io::ErrorKind::ConnectionAborted)
}

fn is_out_of_files(error: &io::Error) -> bool {
    let out_of_files = [Errno::MFILE, Errno::NFILE].map(|errno| Some(errno.raw_os_error()));
    out_of_files.contains(&error.raw_os_error())
}

/// A file descriptor that is held in reserve in case the process runs out of descriptors. Even
/// refusing a connection requires accepting it first, which takes a descriptor. Without one, the
/// connection would stay pending, and the accept loop would spin (F109).
struct SpareDescriptor(Option<File>);

impl SpareDescriptor {
    fn new() -> Self {
        Self(File::open("/dev/null").ok())
    }

    /// Frees the spare descriptor, uses it to accept and close one connection, and reserves it
    /// again.
    fn refuse_one(&mut self, listener: &TcpListener) {
        self.0 = None;
        drop(listener.accept());
        *self = Self::new();
    }
}

/// How the TCP connection of an incoming session was opened. This node is the TLS server in all
/// three cases.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Arrival {
    /// The other side connected to this node.
    Accepted,
    /// This node opened the connection, at the request of a peer that cannot connect to this node.
    Callback,
    /// This node opened the connection without being asked, in case the other side needs one and
    /// cannot dial this node. The other side may ignore the connection.
    Offer,
}

/// Reserves a handshake slot for a new connection, and starts its handshake thread. Closes the
/// connection if there is no free slot or the thread cannot be started.
pub(crate) fn admit(
    shared: &Arc<NetworkState>,
    socket: TcpStream,
    source: SocketAddr,
    arrival: Arrival,
) {
    let socket = Arc::new(socket);
    let Some(slot) = shared.slots.admit(source.ip(), &socket) else {
        return log_refusal(shared, source, &"too many unauthenticated connections");
    };

    let thread_state = Arc::clone(shared);
    let body = move || {
        let call = Call { source, arrival, deadline: Deadline::after(HANDSHAKE_LIMIT) };
        if let Err(why) = handshake(&thread_state, socket, call, slot) {
            log_refusal(&thread_state, source, &why);
        }
    };
    if let Err(error) = spawn("handshake", body) {
        log_refusal(shared, source, &error);
    }
}

/// The details of an incoming connection whose handshake is in progress.
#[derive(Clone, Copy)]
struct Call {
    source: SocketAddr,
    arrival: Arrival,
    /// The time by which the handshake and the exchange of hellos must be complete.
    deadline: Deadline,
}

/// Logs a refused connection. The lines are rate-limited for each source address, so that
/// unauthenticated clients cannot fill the disk (H03, H22).
fn log_refusal(shared: &NetworkState, source: SocketAddr, why: &dyn std::fmt::Display) {
    // A node that is stopping aborts the handshakes itself.
    if shared.is_closing() {
        return;
    }

    // `admit` returns `None` if this line is to be suppressed. Otherwise it returns how many
    // earlier lines were suppressed.
    match shared.lines.admit(source.ip()) {
        Some(0) => log::warn!("refused {source}: {why}"),
        Some(suppressed) => log::warn!("refused {source}: {why}; {suppressed} more not shown"),
        None => {}
    }
}

/// Performs the TLS handshake with a client, and passes the session to the handler of the protocol
/// that the client has requested.
///
/// This runs on a short-lived thread, and a different thread reads a member's messages afterwards.
/// That saves memory: the handshake needs a deep stack, whose pages are freed only when the thread
/// exits.
fn handshake(
    shared: &Arc<NetworkState>,
    socket: Arc<TcpStream>,
    call: Call,
    slot: Slot,
) -> Result<(), String> {
    let Call { source, arrival, deadline } = call;
    socket::prepare(&socket, shared.user_timeout()).map_err(|error| in_words(&error))?;

    if arrival == Arrival::Accepted && is_port_check(&socket, deadline) {
        log::debug!("{source} closed its connection without sending anything");
        return Ok(());
    }

    // This may be a connection that this node has asked a peer to open (a callback). Such a
    // connection starts with the ticket from that request, instead of TLS. Hand it to the
    // requesting thread, which then acts as the TLS client.
    if arrival == Arrival::Accepted
        && let Some(ticket) =
            callback::read_ticket(&socket, deadline).map_err(|error| error.to_string())?
    {
        return callback::accept(shared, ticket, (socket, source), deadline);
    }

    let (session, certificate) = match accept_tls(shared, socket, deadline) {
        Ok(established) => established,
        Err(error) => return fail_handshake(shared, call, &error),
    };

    // The client has selected the kind of session by ALPN. The default is a member's session for
    // election messages.
    if session.is_for_joining() {
        join_handler::receive(shared, session, &certificate, source, deadline, slot)
    } else if session.is_for_roll_call() {
        let handler = shared.join_handler.get().ok_or("roll call: this node is still starting")?;
        handler.answer_roll_call(session, deadline)
    } else if session.is_peer_link() {
        let outcome = peer_link::receive(shared, session, &certificate, deadline, slot);
        if let Err(why) = outcome {
            log::debug!("monitoring from {source}: {why}");
        }
        Ok(())
    } else if session.is_for_operator() {
        operator_handler::receive(shared, session, &certificate, source, slot)
    } else if session.is_for_cluster_query() {
        cluster_query::receive(shared, session, &certificate, deadline)
            .or_else(|error| fail_unless_offered(call, &error))
    } else {
        let (session, caller) = accept_session(shared, session, &certificate, call)?;
        register_and_serve(shared, session, caller, slot);
        Ok(())
    }
}

/// Handles a TLS handshake that has failed with `error`. Returns the reason for the log, unless the
/// client's key may belong to a new member.
fn fail_handshake(shared: &NetworkState, call: Call, error: &SessionError) -> Result<(), String> {
    let Err(why) = fail_unless_offered(call, error) else { return Ok(()) };
    let SessionError::Tls(error) = error else { return Err(why) };
    let Some(pin) = tls::wrong_key(error) else { return Err(why) };

    let refused = RefusedKey { source: call.source, pin, why };
    shared.unknown_keys.keep(refused).map_err(|refused| refused.why)?;
    shared.waker.wake();
    Ok(())
}

/// Handles a connection that has failed with `error`. Normally returns `error` as the reason for
/// refusing the connection.
///
/// If this node has opened the connection unasked (`Arrival::Offer`), it only logs the error and
/// returns `Ok`, because the other side is free to ignore such a connection.
fn fail_unless_offered(call: Call, error: &SessionError) -> Result<(), String> {
    let Call { source, arrival, .. } = call;
    if arrival != Arrival::Offer {
        return Err(error.to_string());
    }

    log::debug!("{source} did not use the offered connection: {error}");
    Ok(())
}

/// Returns whether the client closes the connection without sending a byte, as a `tcp` check does.
/// A reset counts too, because the health checks of load balancers may end with one.
fn is_port_check(socket: &TcpStream, deadline: Deadline) -> bool {
    let is_readable = wait(socket, Interest::Reading, deadline).unwrap_or(false);
    if !is_readable {
        return false;
    }

    match socket.peek(&mut [0]) {
        Ok(count) => count == 0,
        Err(error) => error.kind() == io::ErrorKind::ConnectionReset,
    }
}

/// Registers the session as the peer's incoming session, and starts to read from it. Drops the
/// session instead if two processes are using the peer's identity.
fn register_and_serve(
    shared: &Arc<NetworkState>,
    session: Session,
    caller: Arc<InboundSession>,
    slot: Slot,
) {
    if shared.may_be_duplicate(&caller) {
        // A different process has recently connected under this peer's name, and `may_be_duplicate`
        // has closed its connection. Either the peer has restarted, or two copies of it are
        // running. To find out, wait for `PROBATION`. If the earlier process reconnects in that
        // time, there are two copies, so drop this new session.
        let has_disconnected = session.wait_for_close(Deadline::after(PROBATION)).unwrap_or(true);
        if has_disconnected || !shared.identity_checks.is_the_one(&caller.peer, caller.instance) {
            return;
        }
    }

    // The peer has reconnected, so its previous connection has broken, perhaps because a NAT has
    // lost its mappings. If this node sends over a second connection that the peer has opened (a
    // callback), that connection is probably dead too. Close it instead of waiting for a TCP
    // timeout.
    if !caller.is_callback
        && let Some(link) = shared.link_to(&caller.peer)
    {
        link.cut_callback();
    }

    // Register the session. That fails if the network is closing, or if the peer's key was removed
    // from cluster.yaml since the handshake.
    if !shared.register_inbound(&caller) {
        return;
    }

    // The peer is accepted. Record the contents of its hello and its address, and free the
    // handshake slot.
    shared.identity_checks.record_hello_sequence(&caller.peer, &caller.hello);
    shared.record_hello(&caller.peer, &caller.hello);
    shared.guess_address_from_source(&caller);
    shared.slots.remember(&caller.peer, caller.source.ip());
    drop(slot);

    // All observers share one thread. If that thread cannot start, the observer gets its own, like
    // a voter.
    if shared.is_observer(&caller.peer) {
        match shared.observer_pool() {
            Ok(observer_pool) => {
                return observer_pool.put(PoolCommand::Read(caller, Box::new(session)));
            }
            Err(error) => log::warn!("cannot start the observer thread: {error}"),
        }
    }
    serve_on_own_thread(shared, session, &caller);
}

/// Starts a thread that reads all messages of a peer's new session.
pub(crate) fn serve_on_own_thread(
    shared: &Arc<NetworkState>,
    session: Session,
    caller: &Arc<InboundSession>,
) {
    on_session_started(shared, caller);
    Reader::new(shared, Arc::clone(caller), Box::new(session)).move_to_thread(shared);
}

/// Records and logs that a peer's incoming session has started. Also retries the outgoing
/// connection to the peer, which is evidently up.
pub(crate) fn on_session_started(shared: &NetworkState, caller: &InboundSession) {
    let InboundSession { peer, source, .. } = caller;
    shared.peer_directory.set_inbound_status(peer, format!("connected from {source}"));
    let level = shared.link_to(peer).map_or(Level::Debug, |link| lock(&link.log).note_incoming());
    shared.log_peer(level, peer, &format_args!("{peer} is connected from {source}"));
    shared.retry_now(peer);
}

/// Unregisters an incoming session that the peer has ended with a TLS `close_notify`.
pub(crate) fn on_session_closed_cleanly(shared: &NetworkState, caller: &Arc<InboundSession>) {
    let peer = &caller.peer;
    let was_current = unregister(shared, caller, &SessionError::Closed);
    if was_current && let Some(link) = shared.link_to(peer) {
        lock(&link.log).note_clean_close();
    }
    shared.log_peer(Level::Info, peer, &format_args!("{peer} has disconnected cleanly"));
}

/// Unregisters a peer's incoming session, and logs why it has ended.
pub(crate) fn on_session_ended(
    shared: &NetworkState,
    caller: &Arc<InboundSession>,
    reason: &SessionError,
) {
    let InboundSession { peer, source, .. } = &**caller;
    unregister(shared, caller, reason);

    if matches!(reason, SessionError::Closed) {
        let message = format!("{peer} closed its connection from {source}");
        shared.log_peer(Level::Info, peer, &message);
    } else {
        let message = format!("the connection of {peer} from {source} ended: {reason}");
        shared.log_peer(level_of_ending(&reason.into()), peer, &message);
    }
}

/// Unregisters an incoming session. Returns false if a newer session has already replaced it.
fn unregister(shared: &NetworkState, caller: &Arc<InboundSession>, reason: &SessionError) -> bool {
    let InboundSession { peer, source, .. } = &**caller;
    shared.callbacks.cancel(caller);

    let was_current = shared.unregister_inbound(caller);
    if was_current {
        shared
            .peer_directory
            .set_inbound_status(peer, format!("its connection from {source} ended: {reason}"));
    }
    was_current
}

/// Performs the server side of the TLS handshake. Returns the session and the client's certificate.
fn accept_tls(
    shared: &NetworkState,
    socket: Arc<TcpStream>,
    deadline: Deadline,
) -> Result<(Session, CertificateDer<'static>), SessionError> {
    let mut session = Session::called(socket, &shared.keyring.listening(), deadline)?;
    let certificate = session.handshake(deadline)?;
    Ok((session, certificate))
}

/// Identifies the member by its key, exchanges hellos with it, and runs the identity checks. On
/// failure, returns the reason for the log.
fn accept_session(
    shared: &NetworkState,
    mut session: Session,
    certificate: &CertificateDer<'_>,
    Call { source, arrival, deadline }: Call,
) -> Result<(Session, Arc<InboundSession>), String> {
    let (peer, pin) =
        shared.trust.owner_of(certificate).map_err(|error| SessionError::Tls(error).to_string())?;

    // Look up the highest number of disk writes that the peer has reported so far. The peer's first
    // message (its hello) is later compared with this number: if it reports fewer, the peer's disk
    // was rolled back.
    let floor = shared.identity_checks.highest_seen_sequence(&peer);
    let ours = shared.hello_to(&peer, None, None);
    let hello = session.exchange_hellos_as_acceptor(&ours, &peer, deadline).map_err(|error| {
        shared.note_refused(&peer, source, &error);
        format!("it has the key of {peer}, but: {error}")
    })?;

    let hello_verdict = shared.check_hello(&peer, &hello, &ours, floor, source.to_string());
    let hello_verdict = hello_verdict.inspect_err(|why| {
        shared
            .peer_directory
            .set_inbound_status(&peer, format!("its connection was refused: {why}"));
    })?;

    let has_returned = hello_verdict == HelloVerdict::Returned;
    let caller = InboundSession {
        peer,
        pin,
        instance: hello.instance,
        hello,
        has_returned,
        source,
        is_callback: arrival != Arrival::Accepted,
        socket: session.socket(),
        frames: AtomicU64::new(0),
        tickets: Mutex::default(),
        self_report: Mutex::default(),
        waker: OnceLock::new(),
    };
    Ok((session, Arc::new(caller)))
}

/// Handles one frame from a peer. Election messages are delivered to the node's state machine.
pub(crate) fn deliver_message(
    shared: &NetworkState,
    caller: &InboundSession,
    session: &mut Session,
    received: Received,
) {
    let peer = &caller.peer;
    caller.frames.fetch_add(1, Ordering::Relaxed);
    // A peer may precede a frame with the number of its disk writes. Record that number, so that a
    // later rollback of the peer's disk can be detected.
    if let Some(sequence) = session.take_progress() {
        shared.identity_checks.record_sequence(peer, &caller.hello, sequence);
    }

    match received {
        Received::Message(message) => {
            shared.delivery.deliver(Input::Received { from: peer.clone(), message: *message });
        }
        // The message contains a large cluster.yaml, which is parsed on another thread.
        Received::Unparsed(payload) => session.parse_in_background(payload, peer, shared),
        // A newer release has sent a kind of message that this release does not know.
        Received::Unknown(kind) => shared.note_unknown_message(peer, &kind),
        Received::Holdings(holdings) => {
            if let Some(link) = shared.link_to(peer) {
                link.announced.set(holdings);
            }
        }
        Received::Findings(report) => {
            shared.note_refused_kill(peer, &report);
            *lock(&caller.self_report) = Some(*report);
        }
        // The frame is only one part of a longer message.
        Received::Part => {}
    }
}
