//! The state that the network threads share: trusted keys, outgoing links and incoming sessions.
//!
//! For each peer there is one outgoing `PeerLink`, which lasts as long as the peer is a member, and
//! at most one `InboundSession`. The child modules add further methods to `NetworkState`:
//!
//! - `members` applies changes of the member list;
//! - `inbound` checks hellos, and registers incoming sessions;
//! - `alternative_addresses` collects addresses of the peers that cluster.yaml does not list;
//! - `status` reports the state of the connections.
//!
//! Three terms recur. A *hello* is the first frame of a session, in which a node describes itself.
//! A *pin* is the hash of a public key. A *callback* is a TCP connection that one node opens at the
//! request of another node that cannot dial it.
//!
//! No lock in this module is held while waiting for a peer, the disk or a name server.
//!
//! The lock order is `links` first. A thread that holds `links` may go on to lock `observers`,
//! `observer_pool`, `senders`, `own_findings`, or the state of one link, so `links` must not be
//! locked while one of those is held. The exception is a link's `sending` lock, which `post` only
//! tries to take. `links` and `inbound` are never held together.

mod alternative_addresses;
mod inbound;
mod members;
mod status;

use std::collections::BTreeMap;
use std::fmt::Display;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Condvar, Mutex, OnceLock, PoisonError};
use std::time::Duration;

use aws_lc_rs::rand::{SecureRandom, SystemRandom};
use quorate_protocol::durable::Identity;
use quorate_protocol::membership::ClusterConfig;
use quorate_protocol::message::Envelope;
use quorate_protocol::types::{Label, NodeId, Pin};
use quorate_storage::disk_metadata::DiskMetadata;
use quorate_storage::input_sink::InputSink;
use quorate_system::log_throttle::LogThrottle;
use quorate_system::poll::Waker;
use quorate_system::thread::lock;
use quorate_wire::findings::{Finding, SelfReport};
use quorate_wire::frame::Class;
use quorate_wire::hello::{HTTP_ADDRESS_MAX, Hello};

pub(crate) use self::inbound::InboundSession;
pub use self::status::ConnectionStatus;
use crate::callback::Callbacks;
use crate::connect::Sources;
use crate::dial_check::DialCheck;
use crate::handshake_limit::HandshakeSlots;
use crate::identity_checks::IdentityChecks;
use crate::join_handler::JoinHandler;
use crate::keyring::Keyring;
use crate::listen_sockets::ListenSockets;
use crate::observers::ObserverPool;
use crate::operator_handler::OperatorHandler;
use crate::outbound::PeerLink;
use crate::peer_info::PeerDirectory;
use crate::peer_link::PeerLinks;
use crate::recent_documents::RecentDocuments;
use crate::session::{HANDSHAKE_LIMIT, OutgoingFrame, frame_of};
use crate::stored_addresses::StoredAddresses;
use crate::tls::PinnedKeys;
use crate::unknown_keys::UnknownKeys;
use crate::{NetworkError, NetworkOptions, socket};

/// The lower bound of the timeout for unacknowledged data (H24). The timeout is normally half of
/// `dead_after`, the time after which a silent node counts as dead.
const USER_TIMEOUT_MIN: Duration = Duration::from_millis(500);
/// The minimum timeout for the hello of a dialed peer. The timeout is normally `dead_after`.
const GREETING_MIN: Duration = Duration::from_secs(1);
/// The fixed part of the idle timeout. An incoming session is closed if no frame arrives for five
/// times `dead_after`, plus this duration.
const IDLE_MIN: Duration = Duration::from_secs(10);

/// State shared by all network threads.
pub(crate) struct NetworkState {
    /// The template of this node's hello, without the fields that differ for each peer.
    pub(crate) hello: Hello,
    /// The checks for rolled-back disks, duplicate processes and conflicting clusters. They also
    /// fill in the peer-specific fields of the *hello*, the first message on each connection.
    pub(crate) identity_checks: IdentityChecks,
    /// The keys that this node accepts from its peers.
    pub(crate) trust: Arc<PinnedKeys>,
    /// The keys that this node presents.
    pub(crate) keyring: Keyring,
    /// The handler of join requests. It is unset while the daemon is starting.
    pub(crate) join_handler: OnceLock<Arc<dyn JoinHandler>>,
    /// The state of the request sessions, which monitoring uses. They are separate from the
    /// sessions that carry heartbeats and votes.
    pub(crate) peer_links: PeerLinks,
    /// The handler of remote operators' sessions. It is unset while the daemon is starting.
    pub(crate) operator_handler: OnceLock<Arc<dyn OperatorHandler>>,
    /// The sink to which received messages are delivered.
    pub(crate) delivery: Arc<dyn InputSink>,
    /// Parses the text of a cluster.yaml that a peer has sent.
    pub(crate) parse_config: fn(&str) -> Result<ClusterConfig, String>,
    pub(super) recent_documents: RecentDocuments,
    /// The addresses on which this node listens or is trying to listen. Empty while the host name
    /// in `listen` does not resolve.
    listening: Mutex<Vec<SocketAddr>>,
    /// The floating IP addresses of the services, which must not be the source of outgoing
    /// connections.
    floating: Mutex<Vec<IpAddr>>,
    /// This node's address in cluster.yaml.
    own_address: Mutex<Option<Label>>,
    /// The callbacks that are in progress.
    pub(crate) callbacks: Callbacks,
    /// The state of the `dial-check` thread, which periodically tests whether the peers that this
    /// node could not dial have become reachable.
    pub(crate) dial_check: DialCheck,
    pub(crate) disk_metadata: Arc<DiskMetadata>,
    pub(crate) stored_addresses: Arc<StoredAddresses>,
    /// Wakes the listener.
    pub(crate) waker: Waker,
    /// Limits the number of concurrent connections whose client has not authenticated yet.
    pub(crate) slots: Arc<HandshakeSlots>,
    /// Rate-limits the log lines about refused connections, for each source address.
    pub(crate) lines: LogThrottle<IpAddr>,
    pub(super) unknown_keys: UnknownKeys,
    /// The information that each peer has reported about itself.
    pub(crate) peer_directory: PeerDirectory,
    /// The encoded report of the problems that this node has found in itself, or `None` before its
    /// first self-check.
    pub(crate) own_findings: Mutex<Option<OutgoingFrame>>,
    /// Rate-limits the log lines about members that connect and disconnect.
    peer_log_throttle: LogThrottle<NodeId>,
    /// The time in nanoseconds after which a silent node counts as dead. It is the `dead_after`
    /// setting of the committed cluster.yaml.
    dead_after_ns: AtomicU64,
    /// The outgoing link to each peer, which carries heartbeats and votes, unlike `peer_links`.
    /// Only `set_members` adds and removes links.
    links: Mutex<BTreeMap<NodeId, Arc<PeerLink>>>,
    /// The peers that do not vote, sorted by name for binary search.
    observers: Mutex<Vec<NodeId>>,
    /// The thread that serves all observers. It is started when it is first needed.
    observer_pool: Mutex<Option<Arc<ObserverPool>>>,
    /// The open incoming session of each connected peer.
    inbound: Mutex<BTreeMap<NodeId, Arc<InboundSession>>>,
    /// The finding about a refused kill in each peer's last report. It outlasts the peer's session,
    /// because the process outlives the peer's daemon.
    refused_kills: Mutex<BTreeMap<NodeId, Finding>>,
    /// The number of outgoing links whose sender is still running, on a dedicated thread or on the
    /// observer thread. `new_link` increments it, `sender_has_ended` decrements it, and `flush`
    /// waits for it to reach zero. A link that was removed from `links` counts until its sender has
    /// finished.
    senders: Mutex<usize>,
    /// This condition variable is notified whenever `senders` decreases.
    sender_ended: Condvar,
    is_closing: AtomicBool,
}

impl NetworkState {
    pub(crate) fn new(
        options: NetworkOptions,
        delivery: Arc<dyn InputSink>,
    ) -> Result<Self, NetworkError> {
        let mut instance = [0; 8];
        SystemRandom::new()
            .fill(&mut instance)
            .map_err(|_| NetworkError::System(io::Error::other("no random bytes")))?;
        let instance = u64::from_ne_bytes(instance);

        let trust = Arc::new(PinnedKeys::default());
        let keyring = Keyring::new(options.keys, &trust).map_err(NetworkError::Key)?;
        let plain = Hello::of(&options.identity, instance, options.sequence);
        let http = options.http.filter(|address| address.len() <= HTTP_ADDRESS_MAX);

        Ok(Self {
            hello: Hello { address: options.advertise, http, ..plain },
            identity_checks: IdentityChecks::new(
                Arc::clone(&options.disk_metadata),
                Arc::clone(&delivery),
                options.sequence,
            ),
            trust,
            keyring,
            join_handler: OnceLock::new(),
            peer_links: PeerLinks::default(),
            operator_handler: OnceLock::new(),
            delivery,
            parse_config: options.parse_config,
            recent_documents: RecentDocuments::default(),
            listening: Mutex::default(),
            floating: Mutex::default(),
            own_address: Mutex::default(),
            callbacks: Callbacks::default(),
            dial_check: DialCheck::default(),
            stored_addresses: Arc::new(StoredAddresses::new(Arc::clone(&options.disk_metadata))),
            disk_metadata: options.disk_metadata,
            waker: Waker::new().map_err(NetworkError::System)?,
            slots: Arc::default(),
            lines: LogThrottle::about_strangers(),
            unknown_keys: UnknownKeys::default(),
            peer_directory: PeerDirectory::default(),
            own_findings: Mutex::default(),
            peer_log_throttle: LogThrottle::about_members(),
            dead_after_ns: AtomicU64::new(nanoseconds(options.dead_after)),
            links: Mutex::default(),
            observers: Mutex::default(),
            observer_pool: Mutex::default(),
            inbound: Mutex::default(),
            refused_kills: Mutex::default(),
            senders: Mutex::new(0),
            sender_ended: Condvar::new(),
            is_closing: AtomicBool::new(false),
        })
    }

    /// Records the addresses on which this node is listening. If they come from a host name, also
    /// stores them on disk, in case the name does not resolve at the next start.
    pub(crate) fn record_listen_addresses(&self, sockets: &ListenSockets) {
        *lock(&self.listening) = sockets.addresses();
        if let Some(name) = sockets.open_name() {
            self.disk_metadata.set_listened_at(name, sockets.addresses());
        }
    }

    /// Returns the addresses on which this node listens or is trying to listen. The list is empty
    /// while the host name in `listen` does not resolve.
    pub(crate) fn listening(&self) -> Vec<SocketAddr> {
        lock(&self.listening).clone()
    }

    pub(crate) fn set_floating(&self, addresses: Vec<IpAddr>) {
        *lock(&self.floating) = addresses;
    }

    /// Returns the information that is needed to choose the source address of an outgoing
    /// connection.
    pub(crate) fn sources(&self) -> Sources {
        let floating = lock(&self.floating).clone();
        let own = lock(&self.own_address).clone();
        let stored = Some(Arc::clone(&self.stored_addresses));
        Sources { listening: self.listening(), floating, own, stored }
    }

    pub(crate) fn identity(&self) -> Identity {
        let Hello { cluster, generation, storage, .. } = self.hello;
        Identity { cluster, generation, node: self.hello.node.clone(), storage }
    }

    /// Returns the time after which unacknowledged data ends a connection.
    pub(crate) fn user_timeout(&self) -> Duration {
        (self.dead_after() / 2).max(USER_TIMEOUT_MIN)
    }

    /// Returns how long this node waits for the first message (the hello) of a peer that it has
    /// dialed.
    ///
    /// TCP detects a dead peer only when sent data stays unacknowledged, and this node sends
    /// nothing while it waits. Without this timeout, it could wait forever, for example if the peer
    /// freezes with the connection still in its accept queue, or if the peer is killed and its TCP
    /// reset is lost.
    pub(crate) fn greeting_limit(&self) -> Duration {
        self.dead_after().clamp(GREETING_MIN, HANDSHAKE_LIMIT)
    }

    /// Returns the time after which an incoming session that receives nothing is closed.
    pub(crate) fn idle_limit(&self) -> Duration {
        self.dead_after() * 5 + IDLE_MIN
    }

    fn dead_after(&self) -> Duration {
        Duration::from_nanos(self.dead_after_ns.load(Ordering::SeqCst))
    }

    /// Applies a new `dead_after`, the time after which a silent node counts as dead. It determines
    /// how long queued messages stay valid, and the TCP timeouts. The timeouts of open sockets are
    /// updated too, and any failure to do so is ignored.
    pub(crate) fn set_timing(&self, dead_after: Duration) {
        let dead_after_ns = nanoseconds(dead_after);
        if self.dead_after_ns.swap(dead_after_ns, Ordering::SeqCst) == dead_after_ns {
            return;
        }

        let user_timeout = self.user_timeout();
        for link in lock(&self.links).values() {
            link.outbox.keep_fresh_for(dead_after);
            link.set_user_timeout(user_timeout);
        }
        for session in lock(&self.inbound).values() {
            // Ignore an error, which can only mean that the socket is closing.
            socket::set_user_timeout(&session.socket, user_timeout).ok();
        }
    }

    /// Returns whether this node presented the key `pin` in the last session that `peer` accepted.
    pub(crate) fn has_taken(&self, peer: &NodeId, pin: Pin) -> bool {
        lock(&self.links).get(peer).is_some_and(|link| link.has_taken(pin))
    }

    /// Reconnects to `peer` in order to present this node's new key `next` during a key rotation.
    /// Does nothing if the current connection already uses that key.
    pub(crate) fn offer_next(&self, peer: &NodeId, next: Pin) {
        if let Some(link) = lock(&self.links).get(peer) {
            link.offer_next(next);
        }
    }

    /// Sends a message without blocking. A message to a node that is not a peer is dropped.
    pub(crate) fn post(&self, envelope: Envelope) {
        if let Some(link) = lock(&self.links).get(&envelope.to) {
            link.sending.post(envelope.message, &link.outbox, self);
        }
    }

    /// Makes all outgoing sessions send `report`, if it differs from the previous report.
    pub(crate) fn share_findings(&self, report: &SelfReport) {
        let frame = frame_of(Class::Findings, &report.encode());
        let mut own = lock(&self.own_findings);
        if *own != frame {
            *own = frame;
            // Release `own_findings` before locking `links`, to keep the lock order.
            drop(own);
            // Wake the sender threads, so that they send the report at once. Otherwise the report
            // would go out only with the next election message. But a node whose disk has failed
            // sends no election messages, so it could never report that failure.
            lock(&self.links).values().for_each(|link| link.outbox.waker().wake());
        }
    }

    /// Reconnects to `peer` without waiting for the backoff, for example because the peer has just
    /// connected to this node.
    pub(crate) fn retry_now(&self, peer: &NodeId) {
        if let Some(link) = lock(&self.links).get(peer) {
            link.outbox.retry_now();
        }
    }

    /// Reconnects to all disconnected peers without waiting for the backoff. Called when this
    /// node's listening address, which was missing, has been added to the machine.
    pub(crate) fn retry_all_now(&self) {
        lock(&self.links).values().for_each(|link| link.outbox.retry_now());
    }

    /// Logs a message about a member's connection. The lines are rate-limited, so that a member
    /// that keeps reconnecting cannot fill the disk. Once this node is closing its connections,
    /// their ends are expected, and are logged at debug level.
    pub(crate) fn log_peer(&self, level: log::Level, peer: &NodeId, message: &dyn Display) {
        let level = if self.is_closing() { log::Level::Debug } else { level };
        // A line that is not written must not use up the limit.
        if level > log::max_level() {
            return;
        }

        match self.peer_log_throttle.admit(peer.clone()) {
            Some(0) => log::log!(level, "{message}"),
            Some(suppressed) => {
                log::log!(level, "{message}; {suppressed} more lines like it not shown")
            }
            None => {}
        }
    }

    /// Closes all outboxes, and waits up to `limit` for the queued messages to be sent.
    pub(crate) fn flush(&self, limit: Duration) {
        lock(&self.links).values().for_each(|link| link.outbox.close());
        let senders = lock(&self.senders);
        let waited = self.sender_ended.wait_timeout_while(senders, limit, |running| *running > 0);
        drop(waited.unwrap_or_else(PoisonError::into_inner));
    }

    /// Ends all sessions and threads.
    pub(crate) fn close(&self) {
        self.is_closing.store(true, Ordering::SeqCst);
        self.waker.wake();

        for link in lock(&self.links).values() {
            link.outbox.close();
            link.cut();
        }
        if let Some(observer_pool) = &*lock(&self.observer_pool) {
            observer_pool.wake();
        }

        self.slots.close();
        lock(&self.inbound).values().for_each(|session| session.end());
    }

    pub(crate) fn is_closing(&self) -> bool {
        self.is_closing.load(Ordering::SeqCst)
    }

    pub(crate) fn links_by_callback(&self) -> Vec<Arc<PeerLink>> {
        lock(&self.links).values().filter(|link| link.is_by_callback()).cloned().collect()
    }

    pub(crate) fn link_to(&self, peer: &NodeId) -> Option<Arc<PeerLink>> {
        lock(&self.links).get(peer).cloned()
    }
}

fn nanoseconds(span: Duration) -> u64 {
    u64::try_from(span.as_nanos()).unwrap_or(u64::MAX)
}
