//! The connections between nodes. This crate sends and receives messages, and tracks the state of
//! each connection. Sending never blocks. A peer is identified by its key, which cluster.yaml pins,
//! and not by its name.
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
//! Two nodes use two connections, one for each direction. If only one node can connect to the
//! other, for example because of NAT, that node opens both connections (see `callback`).
//!
//! | thread | what it does | waits for |
//! |---|---|---|
//! | `listener` | accepts connections | a connection, its waker |
//! | `handshake` | performs one incoming handshake, then ends | its socket |
//! | `read-NAME` | receives the messages of one voter | its socket |
//! | `call-NAME` | performs one outgoing handshake, then ends | its socket |
//! | `send-NAME` | sends heartbeats and all other messages to one voter | its outbox, its socket |
//! | `call-back` | opens a connection for a peer that cannot connect to this node, then ends | its socket |
//! | `dial-check` | checks whether a peer that is connected by callback can be reached directly again | 1 s |
//! | `lookup` | resolves one name, then ends | the name server |
//! | `compress` | compresses one large patch, then ends | nothing |
//! | `recovery-watch` | queries the voters of the old cluster after a forced recovery | their answers |
//! | `observers` | serves the sessions with all observers | their outboxes and sockets |

pub mod backoff;
pub mod callback;
pub mod cluster_query;
pub mod connect;
mod dial_check;
mod document_parser;
pub mod handshake_limit;
pub mod identity_checks;
pub mod join_handler;
pub(crate) mod keyring;
pub mod keys;
pub mod listen_sockets;
pub(crate) mod listener;
pub(crate) mod peer_link;
pub mod next_key;
pub(crate) mod observers;
pub mod operator_client;
pub mod operator_handler;
pub(crate) mod outbound;
mod link_condition;
mod link_log;
pub(crate) mod outbox;
pub mod peer_info;
mod rate_limit;
mod reader;
mod recent_documents;
pub mod recovery_watch;
pub mod roll_call;
mod sending;
pub mod session;
pub mod socket;
pub(crate) mod state;
mod stored_addresses;
pub mod tls;
pub mod transient;
mod unknown_keys;

use std::collections::BTreeMap;
use std::fmt;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::Duration;

use quorate_storage::disk_metadata::DiskMetadata;
use quorate_storage::input_sink::InputSink;
use quorate_system::thread::{lock, spawn};

use crate::join_handler::JoinHandler;
use crate::listen_sockets::{ListenFailure, ListenSockets};
use crate::operator_handler::OperatorHandler;
pub use crate::state::ConnectionStatus;
use crate::state::NetworkState;
use crate::tls::Keys;

use quorate_protocol::durable::{Document, Identity};
use quorate_protocol::membership::{ClusterConfig, Member};
use quorate_protocol::message::Envelope;
use quorate_protocol::types::{NodeId, Pin};
use quorate_wire::findings::SelfReport;

/// The settings with which `Network::start` is called.
pub struct NetworkOptions {
    /// The identity of this node.
    pub identity: Identity,
    /// The sequence number of the state file at start-up, which counts the records written so far.
    /// Peers use it to detect a disk that was rolled back (R54).
    pub sequence: u64,
    /// The metadata that is stored next to the state file, such as the last addresses of the peers.
    pub disk_metadata: Arc<DiskMetadata>,
    /// This node's keys.
    pub keys: Keys,
    /// The address to listen on, as `host:port`.
    pub listen: String,
    /// The address at which other nodes reach this one, if it is known.
    pub advertise: Option<String>,
    /// The address at which this node serves HTTP, if node.yaml configures one.
    pub http: Option<String>,
    /// The members to connect to, with their keys; this node itself is skipped.
    pub members: Vec<Member>,
    /// Parses the text of a cluster.yaml that a peer has sent.
    pub parse_config: fn(&str) -> Result<ClusterConfig, String>,
    /// The initial value of `dead_after`, the time after which a silent node counts as dead. A
    /// connection is closed if sent data stays unacknowledged for half of this time.
    pub dead_after: Duration,
}

impl fmt::Debug for NetworkOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "NetworkOptions({} at {})", self.identity.node, self.listen)
    }
}

/// The reason why the network could not start. No thread is left running after this error.
#[derive(Debug)]
pub enum NetworkError {
    /// The address to listen on is invalid or in use.
    Listen {
        address: String,
        /// The error from the operating system.
        error: io::Error,
    },
    /// The key cannot be used for TLS.
    Key(rustls::Error),
    /// The system could not provide a thread, a file descriptor or random bytes.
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
    /// The listening addresses at start-up, as text for messages.
    listen_description: String,
    listener: Mutex<Option<JoinHandle<()>>>,
}

impl fmt::Debug for Network {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Network({} at {})", self.shared.hello.node, self.listen_description)
    }
}

impl Network {
    /// Opens the listening sockets, and starts to connect to every member. Does not wait for these
    /// connections.
    ///
    /// `on_bound` is called once the port is bound, before any message can arrive.
    ///
    /// # Errors
    /// Fails if this node cannot listen, or if the system lacks resources. No thread is left
    /// running in that case.
    pub fn start(
        options: NetworkOptions,
        delivery: Arc<dyn InputSink>,
        on_bound: impl FnOnce(),
    ) -> Result<Arc<Self>, NetworkError> {
        let sockets = open_listen_sockets(&options.listen, &options.disk_metadata)?;
        on_bound();

        let listen_description = sockets.to_string();
        let members = options.members.clone();
        let shared = Arc::new(NetworkState::new(options, delivery)?);
        shared.record_listen_addresses(&sockets);
        shared.identity_checks.restore_exclusion();

        let thread_state = Arc::clone(&shared);
        let started = spawn("listener", move || listener::run(&thread_state, sockets));
        let thread = started.map_err(NetworkError::System)?;
        let network =
            Arc::new(Self { shared, listen_description, listener: Mutex::new(Some(thread)) });

        // Start the threads that connect to the members. If that fails, stop the listener again.
        let started = network.shared.set_members(&members).and_then(|()| network.watch_formers());
        if let Err(error) = started {
            network.stop(Duration::ZERO);
            return Err(NetworkError::System(error));
        }

        Ok(network)
    }

    /// Starts the `recovery-watch` thread if this cluster was recovered by force, that is, if its
    /// generation is above 1. The thread queries the voters of the old cluster.
    fn watch_formers(&self) -> io::Result<()> {
        if self.shared.hello.generation > 1 {
            let thread_state = Arc::clone(&self.shared);
            spawn("recovery-watch", move || recovery_watch::run(&thread_state))?;
        }
        Ok(())
    }

    /// Puts a message into the outbox of its peer. Never blocks and never fails: a message to an
    /// unknown node is dropped, and a full outbox drops its least important message.
    pub fn send(&self, envelope: Envelope) {
        self.shared.post(envelope);
    }

    /// Returns whether `peer` has disconnected cleanly, and has not connected since.
    pub fn has_left(&self, peer: &NodeId) -> bool {
        self.shared.link_to(peer).is_some_and(|link| lock(&link.log).has_left())
    }

    /// Records that this node has accepted `document` as its latest cluster.yaml, so that later
    /// revisions can be transferred as patches against it.
    pub fn note_accepted(&self, document: &Document) {
        self.shared.recent_documents.note(document);
    }

    /// Sets the members that this node trusts and connects to, after cluster.yaml has changed.
    ///
    /// Messages that are already queued for a removed member are still sent, but messages from that
    /// member are not accepted any more.
    pub fn set_members(&self, members: Vec<Member>) {
        if let Err(error) = self.shared.set_members(&members) {
            log::error!("cannot reach every member: {error}; check the limits of this process");
        }
    }

    /// Adjusts the network timeouts to a new `dead_after` from cluster.yaml. This also applies to
    /// open connections.
    pub fn set_timing(&self, dead_after: Duration) {
        self.shared.set_timing(dead_after);
    }

    /// Records that this node has written its state file `sequence` times. Peers are sent this
    /// count, so that they can detect a rolled-back disk. Must be called before sending any message
    /// that relies on the write.
    pub fn wrote(&self, sequence: u64) {
        self.shared.identity_checks.wrote(sequence);
    }

    /// Returns a message for each current identity problem, such as a rolled-back disk or two
    /// processes with the same key.
    pub fn identity_problems(&self) -> Vec<String> {
        self.shared.identity_checks.problem_messages()
    }

    /// Returns whether a voter has refused this node because a newer revision of cluster.yaml does
    /// not list this node.
    pub fn is_removed(&self) -> bool {
        self.shared.identity_checks.is_removed()
    }

    /// Returns the state of the connections with each peer, and what the peer has reported about
    /// itself.
    pub fn connections(&self) -> BTreeMap<NodeId, ConnectionStatus> {
        self.shared.connections()
    }

    /// Sends `report`, which lists the problems that this node has found in itself, to all peers.
    /// Does nothing if the report is unchanged.
    pub fn share_findings(&self, report: &SelfReport) {
        self.shared.share_findings(report);
    }

    /// Returns the problems that each connected peer has reported about itself. Of a peer that has
    /// disconnected, only a refused kill remains.
    pub fn self_reports(&self) -> BTreeMap<String, SelfReport> {
        self.shared.self_reports()
    }

    /// Adds `place` as a further address at which to try to reach `peer`. The address is kept until
    /// cluster.yaml lists it or this process exits.
    pub fn locate(&self, peer: &NodeId, place: &str) -> Result<(), String> {
        self.shared.locate(peer, place)
    }

    /// Sets the floating IP addresses of the services. These are never used as the source address
    /// of a connection to a peer.
    pub fn set_floating_addresses(&self, addresses: Vec<IpAddr>) {
        self.shared.set_floating(addresses);
    }

    /// Connects to a node that is waiting at `address` to join the cluster, and serves its join
    /// request.
    pub fn offer_connection(&self, address: &str) {
        callback::offer(&self.shared, address);
    }

    /// Returns the first listening address, or `0.0.0.0:0` while no address is known.
    pub fn local_addr(&self) -> SocketAddr {
        let unspecified = SocketAddr::new(Ipv4Addr::UNSPECIFIED.into(), 0);
        self.shared.listening().first().copied().unwrap_or(unspecified)
    }

    /// Returns, as text, the addresses on which this node was listening or trying to listen at
    /// start-up.
    pub fn listens(&self) -> &str {
        &self.listen_description
    }

    /// Returns the current key pair, which this node presents on incoming connections.
    pub fn present_keys(&self) -> Arc<Keys> {
        self.shared.keyring.present_keys()
    }

    /// Returns the pin of the current key, which this node presents on incoming connections.
    pub fn present_pin(&self) -> Pin {
        self.shared.keyring.current_pin()
    }

    /// Sets the next key of a key rotation. New outgoing connections try `next` first, and fall
    /// back to the current key if the peer rejects `next`.
    pub fn offer_key(&self, next: Keys) {
        self.shared.keyring.set_next(next);
    }

    /// Makes `keys` the only key that new connections present. Open sessions continue.
    pub fn show_key(&self, keys: Keys) -> Result<(), rustls::Error> {
        self.shared.keyring.set_current(keys)
    }

    /// Returns whether `peer` has accepted a connection on which this node presented the key with
    /// the hash `pin`.
    pub fn has_taken(&self, peer: &NodeId, pin: Pin) -> bool {
        self.shared.has_taken(peer, pin)
    }

    /// Reconnects to `peer` in order to present this node's new key `next`, unless the current
    /// connection already uses that key.
    pub fn offer_next(&self, peer: &NodeId, next: Pin) {
        self.shared.offer_next(peer, next);
    }

    /// Sets the handler of join requests. Called once.
    pub fn set_join_handler(&self, join_handler: Arc<dyn JoinHandler>) {
        let is_first = self.shared.join_handler.set(join_handler).is_ok();
        assert!(is_first, "the join handler is set once");
    }

    /// Sets the handler of operators' sessions. Called once.
    pub fn set_operator_handler(&self, handler: Arc<dyn OperatorHandler>) {
        let is_first = self.shared.operator_handler.set(handler).is_ok();
        assert!(is_first, "the operator handler is set once");
    }

    /// Waits up to `flush` for queued messages to be sent, then closes everything.
    pub fn stop(&self, flush: Duration) {
        self.shared.flush(flush);
        self.shared.close();

        let listener = lock(&self.listener).take();
        // The join is quick, because `close` has woken the listener thread. The port is free once
        // that thread has exited.
        if listener.is_some_and(|thread| thread.join().is_err()) {
            log::error!("the listener thread panicked");
        }
    }
}

/// Opens the listening sockets for `address`, and logs the addresses that are unavailable.
///
/// It is not an error if the machine does not have the address yet, or if the name does not resolve
/// yet. Both are common while a machine boots. The result then has no open socket, and the listener
/// retries.
fn open_listen_sockets(
    address: &str,
    disk_metadata: &DiskMetadata,
) -> Result<ListenSockets, NetworkError> {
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

#[cfg(test)]
extern crate self as quorate_network;
#[cfg(test)]
mod tests;
