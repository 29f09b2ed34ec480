//! The TCP listener: one thread accepts the connections of peers at all addresses, and one more for
//! each caller performs the handshake. Messages go to the election as `Input::Received`. Replies
//! leave through the heartbeat sender of that peer, over a connection of their own.

use std::fs::File;
use std::io;
use std::net::{IpAddr, SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use log::Level;
use quorate_config::wire::hello::FeatureLevel;
use quorate_protocol::duplicate_detector::{HelloVerdict, PROBATION};
use quorate_protocol::effects::Input;
use quorate_protocol::message::{Heartbeat, HeartbeatAck, Message};
use quorate_system::poll::{Deadline, Interest, wait, wait_for_any, wait_for_waker};
use quorate_system::thread::lock;
use quorate_system::thread::spawn;
use rustix::io::Errno;
use rustls::pki_types::CertificateDer;

use crate::network::handshake_limit::Slot;
use crate::network::listen_sockets::ListenSockets;
use crate::network::observers::PoolCommand;
use crate::network::reader::Reader;
use crate::network::session::{HANDSHAKE_LIMIT, Received, Session, SessionError};
use crate::network::state::{InboundSession, NetworkState};
use crate::network::{callback, cluster_query, join_handler, operator_handler, peer_link, socket};

/// The pause after a failed accept.
const BACKOFF: Duration = Duration::from_millis(100);

/// How many callers of one address are accepted before those of the next one.
const ACCEPTED_AT_ONCE: usize = 32;

/// Accepts connections at all addresses until the network closes.
pub(crate) fn run(shared: &Arc<NetworkState>, mut sockets: ListenSockets) {
    let mut spare = Spare::new();
    while !shared.is_closing() {
        if let Err(error) = wait_for_caller(shared, &sockets) {
            back_off(shared, &error);
        }
        if sockets.check() {
            shared.listens_at(&sockets);
            // The last address may just have gone.
            if sockets.is_open() {
                log::info!("this machine has the address {sockets} now, and is listening on it");
                shared.retry_all_now();
            }
        }
        sockets.listeners().for_each(|listener| accept(shared, listener, &mut spare));
    }
}

fn wait_for_caller(shared: &NetworkState, sockets: &ListenSockets) -> io::Result<()> {
    let listeners: Vec<&TcpListener> = sockets.listeners().collect();
    let until = sockets.next_check();
    wait_for_any(&listeners, Interest::Reading, &shared.waker, until).map(drop)
}

/// Accepts those who wait at one address.
fn accept(shared: &Arc<NetworkState>, listener: &TcpListener, spare: &mut Spare) {
    for _ in 0..ACCEPTED_AT_ONCE {
        match listener.accept() {
            Ok((socket, source)) => {
                admit(shared, socket, socket::canonical(source), Arrival::Accepted)
            }
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => return,
            Err(error) if is_of_no_consequence(&error) => {}
            Err(error) => {
                if is_out_of_files(&error) {
                    spare.refuse_one(listener);
                }
                return back_off(shared, &error);
            }
        }
    }
}

fn back_off(shared: &NetworkState, error: &io::Error) {
    if let Some(suppressed) = shared.lines.admit(IpAddr::from([0; 4])) {
        log::error!("cannot accept connections: {error}; {suppressed} similar failures not shown");
    }
    if let Err(error) = wait_for_waker(&shared.waker, Deadline::after(BACKOFF)) {
        log::error!("cannot wait: {error}");
    }
}

/// A signal arrived, or the caller disconnected before it was accepted.
fn is_of_no_consequence(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::Interrupted | io::ErrorKind::ConnectionAborted)
}

fn is_out_of_files(error: &io::Error) -> bool {
    let out_of_files = [Errno::MFILE, Errno::NFILE].map(|errno| Some(errno.raw_os_error()));
    out_of_files.contains(&error.raw_os_error())
}

/// A spare file descriptor for the time when there are no others. Without it, a connection could be
/// neither accepted nor refused, and the accept loop would spin (F109).
struct Spare(Option<File>);

impl Spare {
    fn new() -> Self {
        Self(File::open("/dev/null").ok())
    }

    fn refuse_one(&mut self, listener: &TcpListener) {
        self.0 = None;
        drop(listener.accept());
        *self = Self::new();
    }
}

/// How an incoming connection was opened.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Arrival {
    Accepted,
    /// This node dialed, because the peer requested it.
    Callback,
    /// This node dialed without a request; the other side may have no use for it.
    Offer,
}

/// Finds a slot and a thread for a caller, or refuses it.
pub(crate) fn admit(
    shared: &Arc<NetworkState>,
    socket: TcpStream,
    source: SocketAddr,
    arrival: Arrival,
) {
    let socket = Arc::new(socket);
    let Some(slot) = shared.slots.admit(source.ip(), &socket) else {
        return refused(shared, source, &"too many unauthenticated connections");
    };
    let theirs = Arc::clone(shared);
    let body = move || {
        let call = Call { source, arrival, deadline: Deadline::after(HANDSHAKE_LIMIT) };
        handshake(&theirs, socket, call, slot).unwrap_or_else(|why| refused(&theirs, source, &why));
    };
    if let Err(error) = spawn("handshake", body) {
        refused(shared, source, &error);
    }
}

/// A connection during its handshake.
#[derive(Clone, Copy)]
struct Call {
    source: SocketAddr,
    arrival: Arrival,
    deadline: Deadline,
}

/// Logs a refusal, once per source and period, so that strangers cannot fill the disk (H03, H22).
fn refused(shared: &NetworkState, source: SocketAddr, why: &dyn std::fmt::Display) {
    match shared.lines.admit(source.ip()) {
        Some(0) => log::warn!("refused {source}: {why}"),
        Some(suppressed) => log::warn!("refused {source}: {why}; {suppressed} more not shown"),
        None => {}
    }
}

/// The handshake with a caller, on a thread of its own: it needs a deep stack, whose pages would
/// stay in memory as long as the session. Another thread then reads.
fn handshake(
    shared: &Arc<NetworkState>,
    socket: Arc<TcpStream>,
    call: Call,
    slot: Slot,
) -> Result<(), String> {
    let Call { source, arrival, deadline } = call;
    socket::prepare(&socket, shared.user_timeout()).map_err(|error| socket::in_words(&error))?;
    if arrival == Arrival::Accepted && is_port_check(&socket, deadline) {
        log::debug!("{source} closed its connection without sending anything");
        return Ok(());
    }
    if arrival == Arrival::Accepted
        && let Some(ticket) =
            callback::read_ticket(&socket, deadline).map_err(|it| it.to_string())?
    {
        return callback::accept(shared, ticket, (socket, source), deadline);
    }
    let failed = |ending: SessionError| {
        if arrival != Arrival::Offer {
            return Err(ending.to_string());
        }
        log::debug!("{source} did not use the offered connection: {ending}");
        Ok(())
    };
    let (session, certificate) = match proved(shared, socket, deadline) {
        Ok(proved) => proved,
        Err(ending) => return failed(ending),
    };
    if session.is_for_joining() {
        join_handler::receive(shared, session, &certificate, source, deadline, slot)
    } else if session.is_peer_link() {
        let outcome = peer_link::receive(shared, session, &certificate, deadline, slot);
        outcome.unwrap_or_else(|why| log::debug!("monitoring from {source}: {why}"));
        Ok(())
    } else if session.is_for_operator() {
        operator_handler::receive(shared, session, &certificate, source, slot)
    } else if session.is_for_asking() {
        cluster_query::receive(shared, session, &certificate, deadline).or_else(failed)
    } else {
        let (session, caller) = accept_session(shared, session, &certificate, call)?;
        enter(shared, session, caller, slot);
        Ok(())
    }
}

/// Whether the caller ends the connection before its first byte, as a `tcp` check does. That of a
/// load balancer may reset it.
fn is_port_check(socket: &TcpStream, deadline: Deadline) -> bool {
    let is_reset = |error: io::Error| error.kind() == io::ErrorKind::ConnectionReset;
    wait(socket, Interest::Reading, deadline).is_ok_and(|is_ready| is_ready)
        && socket.peek(&mut [0]).map_or_else(is_reset, |count| count == 0)
}

/// Makes this the session of its peer, unless another process has its name.
fn enter(shared: &Arc<NetworkState>, session: Session, caller: Arc<InboundSession>, slot: Slot) {
    if shared.may_be_duplicate(&caller) {
        let is_over = session.pause(Deadline::after(PROBATION)).unwrap_or(true);
        if is_over || !shared.identity_checks.is_the_one(&caller.peer, caller.instance) {
            return;
        }
    }
    // What ended the peer's last session, such as a NAT that lost its mappings, has probably
    // ended its callback too, which TCP would report only after a timeout.
    if !caller.is_callback
        && let Some(link) = shared.link_to(&caller.peer)
    {
        link.cut_callback();
    }
    if !shared.enter(&caller) {
        return;
    }
    shared.identity_checks.entered(&caller.peer, &caller.hello);
    shared.met(&caller.peer, &caller.hello);
    shared.called_from(&caller);
    shared.slots.remember(&caller.peer, caller.source.ip());
    drop(slot);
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

/// Serves a peer from its first message on, on a thread of its own.
pub(crate) fn serve_on_own_thread(
    shared: &Arc<NetworkState>,
    session: Session,
    caller: &Arc<InboundSession>,
) {
    arrived(shared, caller);
    Reader::new(shared, Arc::clone(caller), Box::new(session)).move_to_thread(shared);
}

/// A peer's session begins.
pub(crate) fn arrived(shared: &NetworkState, caller: &InboundSession) {
    let InboundSession { peer, source, .. } = caller;
    shared.peer_directory.called(peer, format!("connected from {source}"));
    shared.log_peer(Level::Info, peer, &format_args!("{peer} is connected from {source}"));
    shared.retry_now(peer);
}

/// A peer's session has ended.
pub(crate) fn departed(shared: &NetworkState, caller: &Arc<InboundSession>, ending: &SessionError) {
    let InboundSession { peer, source, .. } = &**caller;
    shared.callbacks.cancel(caller);
    if shared.leave(caller) {
        shared.peer_directory.called(peer, format!("its connection from {source} ended: {ending}"));
    }
    if matches!(ending, SessionError::Closed) {
        let words = format!("{peer} closed its connection from {source}");
        shared.log_peer(Level::Info, peer, &words);
    } else {
        let words = format!("the connection of {peer} from {source} ended: {ending}");
        shared.log_peer(Level::Warn, peer, &words);
    }
}

/// A session whose other side has proved a key, and its certificate.
fn proved(
    shared: &NetworkState,
    socket: Arc<TcpStream>,
    deadline: Deadline,
) -> Result<(Session, CertificateDer<'static>), SessionError> {
    let mut session = Session::called(socket, &shared.keyring.listening(), deadline)?;
    let certificate = session.handshake(deadline)?;
    Ok((session, certificate))
}

/// A session whose other side has a pinned key and sent an acceptable hello; or why not.
fn accept_session(
    shared: &NetworkState,
    mut session: Session,
    certificate: &CertificateDer<'_>,
    Call { source, arrival, deadline }: Call,
) -> Result<(Session, Arc<InboundSession>), String> {
    let (peer, pin) = shared
        .trust
        .holder_of(certificate)
        .map_err(|error| SessionError::Tls(error).to_string())?;
    let floor = shared.identity_checks.floor(&peer);
    let ours = shared.hello_to(&peer, None, None);
    let hello = session.exchange_hellos_as_acceptor(&ours, &peer, deadline).map_err(|ending| {
        shared.note_refused(&peer, source, &ending);
        format!("it has the key of {peer}, but: {ending}")
    })?;
    let hello_verdict = shared.check_hello(&peer, &hello, &ours, floor, source.to_string());
    let hello_verdict = hello_verdict.inspect_err(|why| {
        shared.peer_directory.called(&peer, format!("its connection was refused: {why}"));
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

/// Changes the sender's state to what an unhealthy node sends. One that cannot lead stays so.
fn count_as_unhealthy(message: &mut Message) {
    if let Message::Beat(presence)
    | Message::Heartbeat(Heartbeat { presence, .. })
    | Message::HeartbeatAck(HeartbeatAck { presence, .. }) = message
        && presence.is_electable
    {
        (presence.is_healthy, presence.is_electable) = (false, false);
    }
}

/// Delivers a message to the node.
pub(crate) fn deliver_message(
    shared: &NetworkState,
    caller: &InboundSession,
    session: &mut Session,
    received: Received,
) {
    let peer = &caller.peer;
    caller.frames.fetch_add(1, Ordering::Relaxed);
    if let Some(sequence) = session.take_progress() {
        shared.identity_checks.progress(peer, &caller.hello, sequence);
    }
    match received {
        Received::Message(message) => {
            let mut message = *message;
            if caller.hello.level < FeatureLevel::SERVICES
                && shared.requires_services.load(Ordering::Relaxed)
            {
                count_as_unhealthy(&mut message);
            }
            shared.delivery.deliver(Input::Received { from: peer.clone(), message });
        }
        Received::Unparsed(payload) => session.parse_apart(payload, peer, shared),
        Received::Unknown(kind) => shared.passed_over(peer, &kind),
        Received::Holdings(holdings) => {
            if let Some(link) = shared.link_to(peer) {
                link.announced.set(holdings);
            }
        }
        Received::Findings(report) => *lock(&caller.self_report) = Some(*report),
        Received::Part => {}
    }
}
