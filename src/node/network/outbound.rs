//! The heartbeat sender: one thread for each other voter, which connects to that peer, keeps the
//! session open, and sends heartbeats and all other messages. A slow peer therefore delays no other.
//!
//! The state machine decides when a heartbeat is due, in `protocol/roles/lease_renewal.rs`, and
//! `sending.rs` writes it to the session. The peer's messages arrive at the listener, over a
//! connection of their own.

use std::fmt::Display;
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::Duration;

use crossbeam_channel::bounded;
use log::Level;
use quorate_config::wire::control::LinkState;
use quorate_config::wire::hello::HelloError;
use quorate_protocol::effects::Input;
use quorate_protocol::membership::Member;
use quorate_protocol::types::{Label, NodeId, Pin};
use quorate_system::poll::Deadline;
use quorate_system::thread::{lock, spawn};

use crate::network::backoff::{BACKOFF_MAX, DialBackoff};
use crate::network::connect::{AddressHistory, ConnectError, ConnectOptions, Dialer};
use crate::network::keyring::{DialConfig, Keyring};
use crate::network::link_condition::LinkCondition;
use crate::network::outbox::Outbox;
use crate::network::sending::Sending;
use crate::network::session::patches::Announced;
use crate::network::session::{PartialWrite, Session, SessionError};
use crate::network::state::NetworkState;
use crate::network::{callback, cluster_query, dial_check, socket};

/// A dial without an answer for this long is restarted when the peer connects.
const STALLED: Duration = Duration::from_millis(250);
/// How long a sender that has closed its side waits for the peer to do the same.
const LINGER_MAX: Duration = Duration::from_millis(100);

/// How a session was opened.
#[derive(Clone, Debug)]
enum Route {
    /// At that address of the member, which resolved to that one.
    Dialed(Label, SocketAddr),
    /// By a callback from that source.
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

/// The link to one peer: its outbox, and the state of the connection.
#[derive(Debug)]
pub(crate) struct PeerLink {
    pub(crate) peer: NodeId,
    pub(crate) outbox: Outbox,
    /// Its open session.
    pub(super) sending: Sending,
    /// The document that it has.
    pub(super) announced: Announced,
    inner: Mutex<Inner>,
}

/// The source of an address that differs from the document. The node that answers there has to
/// prove the member's key, so a wrong address only costs an attempt.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Source {
    /// An operator, through this node.
    Operator,
    Member,
    /// Another member that reaches it there, or the network: it called from there.
    Others,
    /// Its key, which was shown there when another member was called.
    Key,
}

#[derive(Debug)]
struct Inner {
    /// Its address in the document.
    address: Label,
    /// Other addresses, at most one per source.
    elsewhere: Vec<(Source, Label)>,
    /// The address for the next attempt, if it is already decided.
    next: Option<Label>,
    /// The address of the last attempt.
    tried: Label,
    connected: Option<Route>,
    /// Why it cannot be dialed. While there is a reason, a callback is tried first.
    dial_failure: Option<String>,
    /// When to check whether it can be dialed again, and the pause after that check.
    dial_check: (Deadline, Duration),
    /// Which of the resolved addresses worked.
    history: AddressHistory,
    pins: Vec<Pin>,
    /// How the last connection was made.
    way: Option<DialConfig>,
    /// The last key of ours that it accepted.
    taken: Option<Pin>,
    /// Whether it refused our next key when that was last presented.
    refuses_next: bool,
    condition: LinkCondition,
    socket: Option<Arc<TcpStream>>,
}

impl PeerLink {
    /// A link to the member that `entries` describe: one entry, or two while its line changes.
    pub(crate) fn new(entries: &[&Member], outbox: Outbox) -> Self {
        let last = entries.last().expect("a link is made for a member");
        let address = Arc::clone(&last.address);
        let pins = entries.iter().flat_map(|member| member.pins()).collect();
        let inner = Inner {
            tried: Arc::clone(&address),
            next: Some(Arc::clone(&address)),
            address,
            elsewhere: Vec::new(),
            connected: None,
            dial_failure: None,
            dial_check: (Deadline::now(), dial_check::PAUSES.first),
            history: AddressHistory::default(),
            pins,
            way: None,
            taken: None,
            refuses_next: false,
            condition: LinkCondition::other("connecting"),
            socket: None,
        };
        Self {
            peer: last.id.clone(),
            outbox,
            sending: Sending::default(),
            announced: Announced::default(),
            inner: Mutex::new(inner),
        }
    }

    /// Its address in the document.
    pub(crate) fn listed(&self) -> Label {
        self.with(|inner| Arc::clone(&inner.address))
    }

    /// The address at which the current connection was dialed.
    pub(crate) fn reached(&self) -> Option<Label> {
        self.dialed().map(|(address, _)| address)
    }

    /// The same, and what it resolved to.
    pub(crate) fn dialed(&self) -> Option<(Label, SocketAddr)> {
        match self.with(|inner| inner.connected.clone())? {
            Route::Dialed(address, target) => Some((address, target)),
            Route::Callback(_) => None,
        }
    }

    pub(crate) fn is_connected(&self) -> bool {
        self.with(|inner| inner.connected.is_some())
    }

    pub(crate) fn is_by_callback(&self) -> bool {
        self.with(|inner| matches!(inner.connected, Some(Route::Callback(_))))
    }

    /// The key of the current connection, for a second one.
    pub(crate) fn current_dial_config(&self) -> Option<DialConfig> {
        self.with(|inner| inner.connected.as_ref().and(inner.way.clone()))
    }

    /// Where to dial when the peer requests a callback.
    pub(crate) fn callback_address(&self) -> String {
        self.dialed().map_or_else(|| self.listed().to_string(), |(_, target)| target.to_string())
    }

    /// Why it cannot be dialed, if it was last reached by callback.
    pub(crate) fn dial_failure(&self) -> Option<String> {
        self.with(|inner| inner.dial_failure.clone())
    }

    pub(crate) fn set_dial_failure(&self, why: Option<String>) {
        self.with(|inner| inner.dial_failure = why);
    }

    /// Updates the reason, if it still cannot be dialed.
    pub(crate) fn note_dial_failure(&self, why: String) {
        self.with(|inner| inner.dial_failure = inner.dial_failure.take().and(Some(why)));
    }

    /// The address to check, if a check is due.
    pub(crate) fn begin_dial_check(&self) -> Option<Label> {
        self.with(|inner| {
            let (due, pause) = inner.dial_check;
            let next = (Deadline::after(pause), dial_check::PAUSES.after(pause));
            due.has_passed().then(|| inner.dial_check = next)
        })?;
        Some(self.next_address())
    }

    /// Replaces a callback by a connection to that address.
    pub(crate) fn dial_next(&self, address: Label) {
        self.with(|inner| (inner.next, inner.dial_failure) = (Some(address), None));
        self.cut_callback();
    }

    /// Reconnects if the current connection is a callback.
    pub(crate) fn cut_callback(&self) {
        if self.is_by_callback() {
            self.cut();
            self.outbox.retry_now();
        }
    }

    /// The address that an operator gave, if it differs from the document.
    pub(crate) fn told(&self) -> Option<Label> {
        self.with(|inner| {
            let told = inner.elsewhere.iter().find(|(source, _)| *source == Source::Operator);
            told.map(|(_, place)| Arc::clone(place))
        })
    }

    /// Sets or clears the address from that source. A working connection stays. The next attempt
    /// goes to the new address, and if that fails, to all addresses in turn.
    pub(crate) fn learn(&self, source: Source, place: Option<Label>) {
        let is_worth_a_call = self.with(|inner| {
            let place = place.filter(|place| *place != inner.address);
            let known = inner.elsewhere.iter().find(|(by, _)| *by == source);
            if known.map(|(_, known)| known) == place.as_ref() {
                return false;
            }
            inner.elsewhere.retain(|(by, _)| *by != source);
            let Some(place) = place else { return false };
            inner.next = Some(Arc::clone(&place));
            inner.elsewhere.push((source, place));
            inner.dial_check = (Deadline::now(), dial_check::PAUSES.first);
            inner.connected.is_none()
        });
        if is_worth_a_call {
            self.outbox.retry_now();
        }
    }

    /// The address for the next attempt. All addresses take turns.
    fn next_address(&self) -> Label {
        self.with(|inner| {
            let elsewhere = inner.elsewhere.iter().map(|(_, place)| place);
            let places: Vec<&Label> = [&inner.address].into_iter().chain(elsewhere).collect();
            let last = places.iter().position(|place| **place == inner.tried);
            let interleave_families = places[last.map_or(0, |last| (last + 1) % places.len())];
            let next = inner.next.as_ref().filter(|next| places.contains(next));
            let next = Arc::clone(next.unwrap_or(interleave_families));
            inner.next = None;
            inner.tried = Arc::clone(&next);
            next
        })
    }

    /// The connection works, or has ended; the next attempt uses an address that worked.
    fn connected(&self, route: Option<Route>) {
        self.with(|inner| {
            if let Some(Route::Dialed(address, target)) = &route {
                inner.next = Some(Arc::clone(address));
                inner.history.worked = Some(*target);
                inner.dial_failure = None;
                inner.dial_check = (Deadline::now(), dial_check::PAUSES.first);
            }
            inner.connected = route;
        });
    }

    /// How to connect now.
    fn dial_config(&self, keyring: &Keyring) -> Result<DialConfig, rustls::Error> {
        self.with(|inner| {
            let way = keyring.dial_config_for(&self.peer, inner.refuses_next, inner.way.take())?;
            inner.way = Some(way.clone());
            Ok(way)
        })
    }

    /// Another key answered at that resolved address. The others are tried first from now on, until
    /// all of them have failed.
    fn note_wrong_key(&self, at: SocketAddr) {
        self.with(|inner| inner.history.note_wrong_key(at));
    }

    /// It accepted a session with that key, or with none; then the other key, if there are two, is
    /// next.
    fn answered(&self, taken: Option<Pin>) {
        self.with(|inner| match taken {
            Some(pin) => inner.taken = Some(pin),
            None => inner.refuses_next = !inner.refuses_next,
        });
    }

    /// Whether that is the last key that it accepted.
    pub(crate) fn has_taken(&self, pin: Pin) -> bool {
        self.with(|inner| inner.taken == Some(pin))
    }

    /// Reconnects with our next key, if the current connection uses another one.
    pub(crate) fn offer_next(&self, next: Pin) {
        let is_worth_it = self.with(|inner| {
            let is_by_another = inner.connected.is_some() && inner.taken != Some(next);
            inner.refuses_next &= !is_by_another;
            is_by_another
        });
        if is_worth_it {
            self.cut();
            self.outbox.retry_now();
        }
    }

    /// The state of the connection.
    pub(crate) fn condition(&self) -> LinkCondition {
        self.with(|inner| inner.condition.clone())
    }

    /// The member's line may have changed. If it has another address, or lost a key, the connection
    /// is replaced.
    pub(crate) fn follow(&self, entries: &[&Member]) {
        let Some(last) = entries.last() else { return };
        let pins: Vec<_> = entries.iter().flat_map(|member| member.pins()).collect();
        let has_changed = self.with(|inner| {
            let is_there = match &inner.connected {
                Some(Route::Dialed(address, _)) => *address == last.address,
                Some(Route::Callback(_)) => true,
                None => false,
            };
            let has_moved = inner.address != last.address && !is_there;
            inner.elsewhere.retain(|(_, place)| *place != last.address);
            if inner.address != last.address {
                inner.next = Some(Arc::clone(&last.address));
                inner.dial_check = (Deadline::now(), dial_check::PAUSES.first);
            }
            let has_lost_a_key = inner.pins.iter().any(|pin| !pins.contains(pin));
            inner.address = Arc::clone(&last.address);
            inner.pins = pins;
            has_moved || has_lost_a_key
        });
        if has_changed {
            self.cut();
            self.outbox.retry_now();
        }
    }

    /// Closes the connection at once. Unless the outbox is closed, another one follows.
    pub(crate) fn cut(&self) {
        self.with(|inner| {
            if let Some(socket) = &inner.socket {
                // Fails only if the socket is already disconnected.
                let _ = socket.shutdown(Shutdown::Both);
            }
        });
    }

    /// Sets after what time without acknowledged data the connection ends.
    pub(crate) fn limit(&self, user_timeout: Duration) {
        self.with(|inner| {
            if let Some(socket) = &inner.socket {
                // Fails only if the socket is closing.
                socket::set_user_timeout(socket, user_timeout).ok();
            }
        });
    }

    /// Notes the state of the connection; true if it is new.
    fn note(&self, condition: LinkCondition) -> bool {
        self.with(|inner| std::mem::replace(&mut inner.condition, condition) != inner.condition)
    }

    fn with<T>(&self, change: impl FnOnce(&mut Inner) -> T) -> T {
        change(&mut lock(&self.inner))
    }
}

/// An open session, and its address.
pub(crate) struct OutboundSession {
    pub(crate) session: Box<Session>,
    route: Route,
    since: Deadline,
}

/// Keeps the connection until the outbox is closed and emptied. Starts with the given session, if
/// any, and with the data that was not yet sent on it.
pub(crate) fn run_heartbeat_sender(
    shared: &Arc<NetworkState>,
    link: &Arc<PeerLink>,
    mut handed_over: Option<(OutboundSession, PartialWrite)>,
) {
    let peer = &link.peer;
    let mut backoff = DialBackoff::new(shared.hello.instance);
    while handed_over.is_some() || !link.outbox.is_closed() {
        let found = match handed_over.take() {
            Some(found) => Ok(found),
            None => {
                link.outbox.clear_retry_request();
                opened_apart(shared, link).map(|reached| {
                    begun(shared, link, &reached);
                    (reached, PartialWrite::default())
                })
            }
        };
        match found {
            Ok((reached, partial_write)) => {
                let (session, ending) =
                    link.sending.run(reached.session, partial_write, link, shared);
                let mut reached = OutboundSession { session, ..reached };
                disconnected(shared, link, &mut reached, ending.as_ref(), &mut backoff);
                if ending.is_none() {
                    linger(&reached.session, peer);
                }
            }
            Err(why) => connect_failed(shared, link, &why),
        }
        if let Err(error) = link.outbox.pause(backoff.next()) {
            log::error!("cannot wait before reaching {peer} again: {error}");
            return;
        }
    }
}

/// Waits until the peer has read everything and closes its side. If it wrote to a socket that is
/// closed already, the kernel would reset the connection and drop what is not yet sent (RFC 9293,
/// 3.6.1).
fn linger(session: &Session, peer: &NodeId) {
    if let Err(error) = session.pause(Deadline::after(LINGER_MAX)) {
        log::debug!("cannot wait for {peer} to close the connection: {error}");
    }
}

/// The connection was established.
pub(crate) fn begun(shared: &Arc<NetworkState>, link: &PeerLink, reached: &OutboundSession) {
    let peer = &link.peer;
    let route = &reached.route;
    link.connected(Some(route.clone()));
    link.note(LinkCondition::connected());
    shared.stored_addresses.note_connected(link);
    shared.disk_metadata.set_undialable(peer, link.is_by_callback());
    if link.is_by_callback() {
        dial_check::start(shared);
    }
    shared.log_peer(Level::Info, peer, &format_args!("connected to {peer} {route}"));
    shared.delivery.deliver(Input::Connected { to: peer.clone() });
}

/// The session is over; without an `ending`, this side closed it.
pub(crate) fn disconnected(
    shared: &NetworkState,
    link: &PeerLink,
    reached: &mut OutboundSession,
    ending: Option<&SessionError>,
    backoff: &mut DialBackoff,
) {
    let peer = &link.peer;
    let route = &reached.route;
    reached.session.send_close_notify();
    link.connected(None);
    if let Some(ending) = ending {
        link.note(ending.into());
        let words = format!("lost the connection to {peer} {route}: {ending}");
        shared.log_peer(Level::Warn, peer, &words);
    }
    if Deadline::now().since(reached.since) >= BACKOFF_MAX {
        backoff.reset();
    }
    link.with(|inner| inner.socket = None);
}

/// A connection attempt failed.
pub(crate) fn connect_failed(shared: &NetworkState, link: &PeerLink, why: &LinkCondition) {
    let peer = &link.peer;
    if link.note(why.clone()) && !link.outbox.is_closed() {
        shared.log_peer(Level::Warn, peer, &format_args!("cannot reach {peer}: {why}"));
    }
    // A child between fork and exec would keep a socket open that is only closed.
    link.cut();
    link.with(|inner| inner.socket = None);
}

/// Opens a session on a thread of its own: a handshake needs a deep stack, whose pages would
/// otherwise stay in memory as long as the session.
fn opened_apart(
    shared: &Arc<NetworkState>,
    link: &Arc<PeerLink>,
) -> Result<OutboundSession, LinkCondition> {
    let (sender, answer) = bounded(1);
    // The only receiver waits below.
    let call = call(shared, link, move |outcome| drop(sender.send(outcome)))?;
    call.join().expect("a thread that panics ends the process");
    answer.recv().expect("the thread sends its outcome")
}

/// Starts such a thread, which reports the outcome.
pub(crate) fn call(
    shared: &Arc<NetworkState>,
    link: &Arc<PeerLink>,
    on_outcome: impl FnOnce(Result<OutboundSession, LinkCondition>) + Send + 'static,
) -> Result<JoinHandle<()>, LinkCondition> {
    let theirs = Arc::clone(shared);
    let one = Arc::clone(link);
    let body = move || on_outcome(opened(&theirs, &one));
    let started = spawn(&format!("call-{}", link.peer), body);
    started.map_err(LinkCondition::other)
}

/// Why an attempt failed, for `status`.
enum OpenError {
    /// The peer did not prove its key, so another route may work.
    Unreachable(LinkCondition),
    /// The connection was accepted, and nothing followed.
    Silent(LinkCondition),
    /// The peer was reached, or the fault is this node's.
    Final(LinkCondition),
    /// The peer has connected meanwhile.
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

/// A session in which both keys are proved and both hellos exchanged; or why there is none. The
/// route that worked last is tried first.
fn opened(shared: &Arc<NetworkState>, link: &PeerLink) -> Result<OutboundSession, LinkCondition> {
    loop {
        let session = shared.callback_session(&link.peer);
        let is_undialable = link.dial_failure().is_some();
        let mut callback_failure = None;
        if is_undialable && session.is_some() {
            match by_callback(shared, link) {
                Err(OpenError::Unreachable(why)) => callback_failure = Some(why),
                outcome => return outcome.map_err(OpenError::into_condition),
            }
        }
        let stalled = Deadline::after(STALLED);
        let is_new = |new| session.as_ref().is_none_or(|old| !Arc::ptr_eq(old, &new));
        let is_obsolete = || {
            (is_undialable || stalled.has_passed())
                && shared.callback_session(&link.peer).is_some_and(is_new)
        };
        let frames = || session.as_ref().map(|session| session.frames.load(Ordering::Relaxed));
        let frames_before = frames();
        let why = match by_dialing(shared, link, &is_obsolete) {
            Ok(reached) => return Ok(reached),
            Err(OpenError::Final(why)) => return Err(why),
            Err(OpenError::Obsolete) => continue,
            // The peer itself is probably frozen.
            Err(OpenError::Silent(why)) if frames() == frames_before => return Err(why),
            Err(OpenError::Unreachable(why) | OpenError::Silent(why)) => why,
        };
        // A session from before the dial proves that the peer was up and listening.
        if session.is_some() && !is_undialable {
            link.cut();
            match by_callback(shared, link) {
                Ok(reached) => {
                    link.set_dial_failure(Some(why.words));
                    return Ok(reached);
                }
                Err(error) => callback_failure = Some(error.into_condition()),
            }
        }
        let mut words = why.words;
        // A peer that is just stopping fails both ways, which is no news.
        if let Some(failure) = callback_failure
            && shared.has_session(&link.peer)
        {
            words += &format!("; callback: {failure}");
        }
        return Err(LinkCondition { words, ..why });
    }
}

fn by_callback(shared: &Arc<NetworkState>, link: &PeerLink) -> Result<OutboundSession, OpenError> {
    let requested = callback::request(shared, &link.peer).map_err(LinkCondition::other);
    let (socket, source) = requested.map_err(OpenError::Unreachable)?;
    open_session(shared, link, socket, Route::Callback(source))
}

fn by_dialing(
    shared: &Arc<NetworkState>,
    link: &PeerLink,
    is_obsolete: &dyn Fn() -> bool,
) -> Result<OutboundSession, OpenError> {
    let sources = &shared.sources();
    if sources.listening.is_empty() {
        let why = "waiting until the name in `listen` of this node resolves";
        return Err(OpenError::Final(LinkCondition::other(why)));
    }
    let address = link.next_address();
    let history = link.with(|inner| inner.history.clone());
    let user_timeout = shared.user_timeout();
    let options = ConnectOptions { sources, user_timeout, outbox: Some(&link.outbox) };
    let dialer = Dialer::new(&address, &history, options);
    match dialer.and_then(|mut dialer| dialer.connect_unless(is_obsolete)) {
        Ok((socket, target)) => {
            open_session(shared, link, Arc::new(socket), Route::Dialed(address, target))
        }
        Err(why) if link.outbox.is_closed() => Err(OpenError::Final(why.into())),
        Err(ConnectError::Closed) => Err(OpenError::Obsolete),
        Err(why) => Err(OpenError::Unreachable(why.into())),
    }
}

/// The handshake and the hellos on a new connection.
fn open_session(
    shared: &Arc<NetworkState>,
    link: &PeerLink,
    socket: Arc<TcpStream>,
    route: Route,
) -> Result<OutboundSession, OpenError> {
    let way = link.dial_config(&shared.keyring);
    let (pin, config) = way.map_err(|it| {
        OpenError::Final(LinkCondition::other(format!("our key cannot be used: {it}")))
    })?;
    link.with(|inner| inner.socket = Some(Arc::clone(&socket)));
    let deadline = Deadline::after(shared.greeting_limit());
    let floor = shared.identity_checks.floor(&link.peer);
    let (called_at, place) = match &route {
        Route::Dialed(address, _) => (Some(address), address.to_string()),
        Route::Callback(source) => (None, source.to_string()),
    };
    let source = socket.local_addr().ok().map(|local| socket::canonical(local).ip());
    let ours = shared.hello_to(&link.peer, called_at, source);
    let mut is_proved = false;
    let greeted = Session::calling(socket, Arc::clone(&config)).and_then(|mut session| {
        session.handshake(deadline)?;
        is_proved = true;
        let theirs = session.exchange_hellos_as_caller(&ours, &link.peer, deadline)?;
        Ok((session, theirs))
    });
    link.answered(greeted.is_ok().then_some(pin));
    let ending = match greeted {
        Ok((session, theirs)) => {
            let checked = shared.check_hello(&link.peer, &theirs, &ours, floor, place);
            checked.map_err(|why| {
                OpenError::Final(LinkCondition::refused(LinkState::OtherNode, why))
            })?;
            shared.met(&link.peer, &theirs);
            return Ok(OutboundSession {
                session: Box::new(session),
                route,
                since: Deadline::now(),
            });
        }
        Err(ending) => ending,
    };
    if let SessionError::Hello(error) = &ending {
        shared.identity_checks.note_refused(&link.peer, error);
    }
    if let Route::Dialed(address, target) = &route {
        if !is_proved {
            link.note_wrong_key(*target);
        }
        shared.learn_from_wrong_key(&ending, *target);
        // It may have been recovered from ours more often than a hello can list.
        let is_other = matches!(ending, SessionError::Hello(HelloError::OtherCluster { .. }));
        if matches!(ending, SessionError::Hello(HelloError::Recovered { .. })) {
            cluster_query::offer_to_recovery(shared, address);
        } else if is_other || ending.is_refusal_of_our_key() {
            cluster_query::refused_by(shared, &link.peer, address, config);
        } else if ending.is_wrong_key() {
            cluster_query::other_key_of(shared, &link.peer, address);
        }
    }
    let is_refusal = matches!(ending, SessionError::Hello(_) | SessionError::Tls(_));
    let why = LinkCondition::from(&ending);
    let why = if is_refusal { LinkCondition::refused(why.state, why.words) } else { why };
    Err(match (is_proved, matches!(ending, SessionError::Late(_))) {
        (true, _) => OpenError::Final(why),
        (false, true) => OpenError::Silent(why),
        (false, false) => OpenError::Unreachable(why),
    })
}
