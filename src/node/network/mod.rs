//! Connections between nodes: sends and receives messages, and tracks the state of each connection.
//! Sending never blocks. A peer is identified by its pinned key, not by its name.
//!
//! ```text
//!            ┌ send-bravo: outbox ──── connects, only writes ───▶ bravo's listener
//! send() ────┤
//!            └ send-charlie: outbox ── connects, only writes ───▶ charlie's listener
//!
//! deliver() ◀─ read-bravo ◀────────┐
//! deliver() ◀─ read-charlie ◀──────┴── listener ◀── callers
//!
//! send(), deliver() ── observers ── all sessions with members that do not vote
//! ```
//!
//! Each direction has a connection of its own. If only one side can dial, it opens both: see
//! `callback`.
//!
//! | thread | what it does | waits for |
//! |---|---|---|
//! | `listener` | accepts connections | a connection, its waker |
//! | `handshake` | performs one incoming handshake, then ends | its socket |
//! | `read-NAME` | receives the messages of one voter | its socket |
//! | `call-NAME` | performs one outgoing handshake, then ends | its socket |
//! | `send-NAME` | is the heartbeat sender of one voter, and sends all other messages to it too | its outbox, its socket |
//! | `call-back` | dials for a peer that cannot dial, then ends | its socket |
//! | `dial-check` | checks whether such a peer can be dialed again | 1 s |
//! | `lookup` | resolves one name, then ends | the name server |
//! | `compress` | compresses one large patch, then ends | nothing |
//! | `recovery-watch` | asks the voters of former clusters | their answers |
//! | `observers` | serves the sessions with all observers | their outboxes and sockets |

mod backoff;
pub(crate) mod callback;
pub mod cluster_query;
pub mod connect;
mod dial_check;
mod document_parser;
pub(crate) mod handshake_limit;
pub(crate) mod identity_checks;
pub(crate) mod join_handler;
pub(crate) mod keyring;
pub mod keys;
pub mod listen_sockets;
pub(crate) mod listener;
pub(crate) mod peer_link;
pub mod next_key;
pub(crate) mod observers;
pub mod operator_client;
pub(crate) mod operator_handler;
pub(crate) mod outbound;
mod link_condition;
pub(crate) mod outbox;
pub(crate) mod peer_info;
mod reader;
mod recent_documents;
pub(crate) mod recovery_watch;
mod sending;
pub mod session;
pub mod socket;
pub(crate) mod state;
mod stored_addresses;
pub mod tls;

use std::collections::BTreeMap;
use std::fmt;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::Duration;

use crate::input_sink::InputSink;
use crate::network::join_handler::JoinHandler;
use crate::network::listen_sockets::{ListenFailure, ListenSockets};
use crate::network::operator_handler::OperatorHandler;
pub(crate) use crate::network::state::ConnectionStatus;
use crate::network::state::NetworkState;
use crate::network::tls::Keys;
use crate::storage::disk_metadata::DiskMetadata;
use quorate_system::thread::{lock, spawn};

use quorate_config::wire::findings::SelfReport;
use quorate_protocol::durable::{Document, Identity};
use quorate_protocol::membership::{ClusterConfig, Member};
use quorate_protocol::message::Envelope;
use quorate_protocol::types::{NodeId, Pin};

/// The settings of a network.
pub struct NetworkOptions {
    /// The identity of this node.
    pub identity: Identity,
    /// The sequence of the state file at this start (R54).
    pub sequence: u64,
    /// The metadata beside the state.
    pub disk_metadata: Arc<DiskMetadata>,
    /// This node's keys.
    pub keys: Keys,
    /// The address to listen on, as `host:port`.
    pub listen: String,
    /// The address at which other nodes reach this one, if it is known.
    pub advertise: Option<String>,
    /// The address at which it serves HTTP, if node.yaml names one.
    pub http: Option<String>,
    /// The members to connect to, with their keys; this node itself is skipped.
    pub members: Vec<Member>,
    /// Parses the body of a document.
    pub parse_config: fn(&str) -> Result<ClusterConfig, String>,
    /// The initial `dead_after`: half of it without acknowledged bytes ends a connection.
    pub dead_after: Duration,
}

impl fmt::Debug for NetworkOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "NetworkOptions({} at {})", self.identity.node, self.listen)
    }
}

/// Why the network did not start. Nothing is running then.
#[derive(Debug)]
pub enum NetworkError {
    /// The address to listen on is invalid or in use.
    Listen {
        address: String,
        /// The error of the system.
        error: io::Error,
    },
    /// The key cannot be used for TLS.
    Key(rustls::Error),
    /// There is no thread, file descriptor or random source.
    System(io::Error),
}

impl fmt::Display for NetworkError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Listen { address, error } => {
                write!(f, "cannot listen on {address}: ")?;
                if error.kind() == io::ErrorKind::AddrInUse {
                    f.write_str("another program is using it; stop that program, or change")?;
                } else {
                    write!(f, "{error}; check")?;
                }
                f.write_str(" `listen` in node.yaml")
            }
            Self::Key(error) => {
                write!(f, "this node's key cannot be used: {error}; restore it from a backup")
            }
            Self::System(error) => {
                write!(f, "the network cannot start: {error}; check the limits of this process")
            }
        }
    }
}

impl std::error::Error for NetworkError {}

/// All connections of this node.
pub struct Network {
    shared: Arc<NetworkState>,
    /// Where it listened at the start, for people.
    place: String,
    listener: Mutex<Option<JoinHandle<()>>>,
}

impl fmt::Debug for Network {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Network({} at {})", self.shared.hello.node, self.place)
    }
}

impl Network {
    /// Listens, and starts to connect to every member. Returns before any of them is connected.
    ///
    /// # Errors
    /// It cannot listen, or the system lacks resources; nothing is running then.
    ///
    /// `on_bound` runs when the port is bound, before any message can arrive.
    pub fn start(
        options: NetworkOptions,
        delivery: Arc<dyn InputSink>,
        on_bound: impl FnOnce(),
    ) -> Result<Arc<Self>, NetworkError> {
        let sockets = listening(&options.listen, &options.disk_metadata)?;
        on_bound();
        let place = sockets.to_string();
        let members = options.members.clone();
        let shared = Arc::new(NetworkState::new(options, delivery)?);
        shared.listens_at(&sockets);
        shared.identity_checks.restore_exclusion();
        let theirs = Arc::clone(&shared);
        let started = spawn("listener", move || listener::run(&theirs, sockets));
        let thread = started.map_err(NetworkError::System)?;
        let network = Arc::new(Self { shared, place, listener: Mutex::new(Some(thread)) });
        let started = network.shared.set_members(&members).and_then(|()| network.watch_formers());
        if let Err(error) = started {
            network.stop(Duration::ZERO);
            return Err(NetworkError::System(error));
        }
        Ok(network)
    }

    /// Only a cluster that was recovered by force has former clusters.
    fn watch_formers(&self) -> io::Result<()> {
        if self.shared.hello.generation > 1 {
            let theirs = Arc::clone(&self.shared);
            spawn("recovery-watch", move || recovery_watch::run(&theirs))?;
        }
        Ok(())
    }

    /// Puts a message into the outbox of its peer. Never blocks and never fails: a message to an
    /// unknown node is dropped, and a full outbox drops its least important message.
    pub fn send(&self, envelope: Envelope) {
        self.shared.post(envelope);
    }

    /// This node has accepted `document`, so patches may be based on it.
    pub(crate) fn note_accepted(&self, document: &Document) {
        self.shared.recent_documents.note(document);
    }

    /// The document changed: trusts and connects to exactly these members from now on. A removed
    /// member still gets the messages that wait for it, but is no longer heard.
    pub(crate) fn set_members(&self, members: Vec<Member>) {
        if let Err(error) = self.shared.set_members(&members) {
            log::error!("cannot reach every member: {error}; check the limits of this process");
        }
    }

    /// The timing of the document changed. Timeouts follow it, on open connections too.
    pub fn set_timing(&self, dead_after: Duration) {
        self.shared.set_timing(dead_after);
    }

    /// This node's disk has written the record `sequence`. Must be called before a message that
    /// relies on that record is sent.
    pub(crate) fn wrote(&self, sequence: u64) {
        self.shared.identity_checks.wrote(sequence);
    }

    /// All current identity problems, for people.
    pub fn identity_problems(&self) -> Vec<String> {
        self.shared.identity_checks.in_words()
    }

    /// Whether a voter has refused this node, because a later revision does not list it.
    pub fn is_removed(&self) -> bool {
        self.shared.identity_checks.is_removed()
    }

    /// The state of each peer's connections, and what it reported about itself.
    pub fn connections(&self) -> BTreeMap<NodeId, ConnectionStatus> {
        self.shared.connections()
    }

    /// Sends the findings of this node about itself to all peers, if they have changed.
    pub(crate) fn share_findings(&self, report: &SelfReport) {
        self.shared.share_findings(report);
    }

    /// What the connected peers report about themselves.
    pub(crate) fn self_reports(&self) -> BTreeMap<String, SelfReport> {
        self.shared.self_reports()
    }

    /// Also connects to that member at `place`, until the document has its address or this process
    /// ends.
    pub fn locate(&self, peer: &NodeId, place: &str) -> Result<(), String> {
        self.shared.locate(peer, place)
    }

    /// Sets the addresses of services. No connection to a peer comes from one of them.
    pub(crate) fn set_floating_addresses(&self, addresses: Vec<IpAddr>) {
        self.shared.set_floating(addresses);
    }

    /// While this is set, a peer whose release has no services counts as unhealthy.
    pub(crate) fn require_services(&self, is_required: bool) {
        self.shared.requires_services.store(is_required, Ordering::Relaxed);
    }

    /// Dials a node that waits at `address` to join, and serves its request.
    pub(crate) fn offer_connection(&self, address: &str) {
        callback::offer(&self.shared, address);
    }

    /// The first address on which it listens; unspecified as long as there is none.
    pub fn local_addr(&self) -> SocketAddr {
        let nowhere = SocketAddr::new(Ipv4Addr::UNSPECIFIED.into(), 0);
        self.shared.listening().first().copied().unwrap_or(nowhere)
    }

    /// Where it listened at the start, or waits to listen, for people.
    pub fn listens(&self) -> &str {
        &self.place
    }

    /// The key that this node presents to callers.
    pub fn present_keys(&self) -> Arc<Keys> {
        self.shared.keyring.present_keys()
    }

    /// The pin of the key that this node presents to callers.
    pub(crate) fn present_pin(&self) -> Pin {
        self.shared.keyring.present()
    }

    /// From now on, this node's connections present this key first, and the current one where it is
    /// refused.
    pub(crate) fn offer_key(&self, next: Keys) {
        self.shared.keyring.offer(next);
    }

    /// From now on, this node presents only this key. Open sessions continue.
    pub(crate) fn show_key(&self, keys: Keys) -> Result<(), rustls::Error> {
        self.shared.keyring.show(keys)
    }

    /// Whether `peer` has shown that it trusts that key of ours, by accepting a session with it.
    pub(crate) fn has_taken(&self, peer: &NodeId, pin: Pin) -> bool {
        self.shared.has_taken(peer, pin)
    }

    /// Reconnects to `peer` with the next key, if the current connection uses another one.
    pub(crate) fn offer_next(&self, peer: &NodeId, next: Pin) {
        self.shared.offer_next(peer, next);
    }

    /// Sets the handler of join requests. Called once.
    pub(crate) fn set_join_handler(&self, join_handler: Arc<dyn JoinHandler>) {
        let is_first = self.shared.join_handler.set(join_handler).is_ok();
        assert!(is_first, "the join handler is set once");
    }

    /// Sets the handler of operators' sessions. Called once.
    pub(crate) fn set_operator_handler(&self, handler: Arc<dyn OperatorHandler>) {
        let is_first = self.shared.operator_handler.set(handler).is_ok();
        assert!(is_first, "the operator handler is set once");
    }

    /// Waits up to `flush` for queued messages to be sent, then closes everything.
    pub fn stop(&self, flush: Duration) {
        self.shared.flush(flush);
        self.shared.close();
        let listener = lock(&self.listener).take();
        // The listener has been woken and waits for nothing else. Once it has ended, the port is
        // free.
        if listener.is_some_and(|thread| thread.join().is_err()) {
            log::error!("the listener thread panicked");
        }
    }
}

/// The listening sockets. There is none while this machine does not have that address, or cannot
/// resolve that name: both may come after its services have started.
fn listening(address: &str, disk_metadata: &DiskMetadata) -> Result<ListenSockets, NetworkError> {
    let mut sockets = ListenSockets::open(address);
    if let Some(stored) = disk_metadata.listened_at(address) {
        sockets.fall_back_to(stored);
    }
    if let Some(error) = sockets.lasting_error() {
        return Err(NetworkError::Listen { address: address.to_owned(), error });
    }
    match sockets.failure() {
        None => {}
        Some(failure) if sockets.is_open() => {
            log::info!("listening on {sockets}, but not on every address of {address}: {failure}");
        }
        Some(ListenFailure::Address(..)) => log::warn!(
            "this machine does not have the address {sockets} yet: this node is unreachable until \
             it does. If the address is wrong, correct `listen` in node.yaml"
        ),
        Some(ListenFailure::Name(error)) => log::warn!(
            "the name in `listen: {address}` does not resolve yet: {error}. This node is \
             unreachable until it does. If the name is wrong, correct it in node.yaml, or use an \
             IP address"
        ),
    }
    Ok(sockets)
}
