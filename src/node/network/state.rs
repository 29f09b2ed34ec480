//! State shared by the network threads: trusted keys, outgoing links, incoming sessions. None of
//! its locks is held while waiting for a peer, the disk or a name server.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::io;
use std::net::{IpAddr, Shutdown, SocketAddr, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Condvar, Mutex, OnceLock, PoisonError};
use std::time::Duration;

use quorate_config::settings::address::Address;
use quorate_config::wire::callback::Ticket;
use quorate_config::wire::codes::Code;
use quorate_config::wire::control::LinkState;
use quorate_config::wire::findings::SelfReport;
use quorate_config::wire::frame::Class;
use quorate_config::wire::hello::{HTTP_ADDRESS_MAX, Hello, HelloError};
use quorate_config::wire::state_metadata::DiskProgress;
use quorate_config::wire::words::Dialing;
use quorate_protocol::duplicate_detector::HelloVerdict;
use quorate_protocol::durable::Identity;
use quorate_protocol::membership::{ClusterConfig, Member};
use quorate_protocol::message::Envelope;
use quorate_protocol::types::{Label, NodeId, Pin};
use quorate_system::poll::Waker;
use quorate_system::thread::{lock, spawn};
use ring::rand::{SecureRandom, SystemRandom};

use crate::events::DaemonEvent;
use crate::input_sink::InputSink;
use crate::network::callback::Callbacks;
use crate::network::connect::{Sources, is_link_local};
use crate::network::dial_check::DialCheck;
use crate::network::handshake_limit::HandshakeSlots;
use crate::network::identity_checks::IdentityChecks;
use crate::network::join_handler::JoinHandler;
use crate::network::keyring::Keyring;
use crate::network::link_condition::LinkCondition;
use crate::network::listen_sockets::ListenSockets;
use crate::network::observers::{ObserverPool, PoolCommand};
use crate::network::operator_handler::OperatorHandler;
use crate::network::outbound::{self, OutboundSession, PeerLink, Source};
use crate::network::outbox::Outbox;
use crate::network::peer_info::{PeerDirectory, PeerInfo};
use crate::network::peer_link::PeerLinks;
use crate::network::recent_documents::RecentDocuments;
use crate::network::session::{HANDSHAKE_LIMIT, PartialWrite, SessionError};
use crate::network::session::{OutgoingFrame, frame_of};
use crate::network::stored_addresses::StoredAddresses;
use crate::network::tls::PinnedKeys;
use crate::network::{NetworkError, NetworkOptions, socket, tls};
use crate::rate_limit::LogThrottle;
use crate::storage::disk_metadata::DiskMetadata;

/// Unacknowledged data ends a connection after half of dead_after, but not before this (H24).
const USER_TIMEOUT_MIN: Duration = Duration::from_millis(500);
/// A peer that we call has to send its hello within dead_after, or within this if that is longer.
const GREETING_MIN: Duration = Duration::from_secs(1);
/// A caller that is silent for five times dead_after and this long is gone.
const IDLE_MIN: Duration = Duration::from_secs(10);

/// State shared by all network threads.
pub(crate) struct NetworkState {
    /// This node's hello, without what is specific to a peer.
    pub(crate) hello: Hello,
    /// The identity checks, which complete the hello for each peer.
    pub(crate) identity_checks: IdentityChecks,
    pub(crate) trust: Arc<PinnedKeys>,
    /// The keys that this node presents.
    pub(crate) keyring: Keyring,
    /// The handler of join requests; none until it is set.
    pub(crate) join_handler: OnceLock<Arc<dyn JoinHandler>>,
    /// The sessions of monitoring.
    pub(crate) peer_links: PeerLinks,
    pub(crate) operator_handler: OnceLock<Arc<dyn OperatorHandler>>,
    /// Where received messages go.
    pub(crate) delivery: Arc<dyn InputSink>,
    /// Parses the body of a document.
    pub(crate) parse_config: fn(&str) -> Result<ClusterConfig, String>,
    pub(super) recent_documents: RecentDocuments,
    /// Where this node listens, or will listen; nothing while the name does not resolve.
    listening: Mutex<Vec<SocketAddr>>,
    /// The addresses of services.
    floating: Mutex<Vec<IpAddr>>,
    /// Whether a master has to run services.
    pub(super) requires_services: AtomicBool,
    /// This node's address in the document.
    own_address: Mutex<Option<Label>>,
    pub(crate) callbacks: Callbacks,
    pub(crate) dial_check: DialCheck,
    pub(crate) disk_metadata: Arc<DiskMetadata>,
    pub(crate) stored_addresses: Arc<StoredAddresses>,
    /// Wakes the listener.
    pub(crate) waker: Waker,
    /// Slots for callers that have not yet proved a key.
    pub(crate) slots: Arc<HandshakeSlots>,
    /// Limits the log lines about refusals.
    pub(crate) lines: LogThrottle<IpAddr>,
    /// What each member reported about itself.
    pub(crate) peer_directory: PeerDirectory,
    /// The encoded findings of this node about itself, once it has assessed itself.
    pub(crate) own_findings: Mutex<Option<OutgoingFrame>>,
    /// Limits the log lines about members that connect and disconnect.
    visits: LogThrottle<NodeId>,
    /// `dead_after` of the committed document, in nanoseconds.
    dead_after_ns: AtomicU64,
    links: Mutex<BTreeMap<NodeId, Arc<PeerLink>>>,
    /// Members that do not vote, in order.
    observers: Mutex<Vec<NodeId>>,
    /// The thread that serves them, once there is one.
    observer_pool: Mutex<Option<Arc<ObserverPool>>>,
    inbound: Mutex<BTreeMap<NodeId, Arc<InboundSession>>>,
    senders: Mutex<usize>,
    sender_ended: Condvar,
    is_closing: AtomicBool,
}

/// The state of one member's connections.
#[derive(Clone, Debug, Default)]
pub struct ConnectionStatus {
    /// The state of this node's own connection to it.
    pub link: String,
    pub link_state: LinkState,
    /// Whether its own connection to this node is open.
    pub is_calling: bool,
    /// What it reported about itself.
    pub peer_info: PeerInfo,
    /// The address that it announces, if the document has another one.
    pub says: Option<String>,
    /// The address that an operator gave this node, if the document has another one.
    pub told: Option<String>,
    /// The address at which the current connection was dialed.
    pub reached: Option<String>,
    /// What that address resolved to.
    pub reached_ip: Option<IpAddr>,
    /// Which side dials; none unless both directions are connected.
    pub dialing: Option<Dialing>,
    /// Why it cannot be dialed, if it was last reached by callback.
    pub dial_failure: Option<String>,
}

impl ConnectionStatus {
    /// Whether this node can send to it.
    pub fn is_connected(&self) -> bool {
        self.link_state == LinkState::Connected
    }
}

/// The open session of a peer that connected.
#[derive(Debug)]
pub(crate) struct InboundSession {
    pub(crate) peer: NodeId,
    /// The key that it proved.
    pub(crate) pin: Pin,
    /// The instance number of its process.
    pub(crate) instance: u64,
    pub(crate) hello: Hello,
    /// Whether another process with its name has said hello between two hellos of this one.
    pub(crate) has_returned: bool,
    /// The address that it called from.
    pub(crate) source: SocketAddr,
    /// Whether this node dialed, on the peer's request.
    pub(crate) is_callback: bool,
    /// Shut down to end the session.
    pub(crate) socket: Arc<TcpStream>,
    /// The last findings that the peer has sent about itself. They end with the session.
    pub(crate) self_report: Mutex<Option<SelfReport>>,
    /// How many frames have arrived.
    pub(crate) frames: AtomicU64,
    /// Requests for callbacks that its reader has not sent yet.
    pub(crate) tickets: Mutex<Vec<Ticket>>,
    /// Wakes its reader, once that has a thread of its own.
    pub(crate) waker: OnceLock<Waker>,
}

impl InboundSession {
    /// Closes the socket; its thread notices at once and ends.
    fn end(&self) {
        // Fails only if the socket is already disconnected, which is the goal.
        let _ = self.socket.shutdown(Shutdown::Both);
    }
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
            requires_services: AtomicBool::new(false),
            own_address: Mutex::default(),
            callbacks: Callbacks::default(),
            dial_check: DialCheck::default(),
            stored_addresses: Arc::new(StoredAddresses::new(Arc::clone(&options.disk_metadata))),
            disk_metadata: options.disk_metadata,
            waker: Waker::new().map_err(NetworkError::System)?,
            slots: Arc::default(),
            lines: LogThrottle::about_strangers(),
            peer_directory: PeerDirectory::default(),
            own_findings: Mutex::default(),
            visits: LogThrottle::about_members(),
            dead_after_ns: AtomicU64::new(nanoseconds(options.dead_after)),
            links: Mutex::default(),
            observers: Mutex::default(),
            observer_pool: Mutex::default(),
            inbound: Mutex::default(),
            senders: Mutex::new(0),
            sender_ended: Condvar::new(),
            is_closing: AtomicBool::new(false),
        })
    }

    /// This node listens there from now on.
    pub(crate) fn listens_at(&self, sockets: &ListenSockets) {
        *lock(&self.listening) = sockets.addresses();
        if let Some(name) = sockets.open_name() {
            self.disk_metadata.set_listened_at(name, sockets.addresses());
        }
    }

    /// Where this node listens, or will listen; nothing while the name does not resolve.
    pub(crate) fn listening(&self) -> Vec<SocketAddr> {
        lock(&self.listening).clone()
    }

    pub(crate) fn set_floating(&self, addresses: Vec<IpAddr>) {
        *lock(&self.floating) = addresses;
    }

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

    /// After what time unacknowledged data ends a connection.
    pub(crate) fn user_timeout(&self) -> Duration {
        (self.dead_after() / 2).max(USER_TIMEOUT_MIN)
    }

    /// How long a peer that we call may take to send its hello before it is called again. It may
    /// have been frozen or killed while our connection was in its queue, behind a network cut that
    /// swallowed the end of the connection. Without unacknowledged data of ours, TCP would never
    /// report that.
    pub(crate) fn greeting_limit(&self) -> Duration {
        self.dead_after().clamp(GREETING_MIN, HANDSHAKE_LIMIT)
    }

    /// After what time a silent caller counts as gone.
    pub(crate) fn idle_limit(&self) -> Duration {
        self.dead_after() * 5 + IDLE_MIN
    }

    fn dead_after(&self) -> Duration {
        Duration::from_nanos(self.dead_after_ns.load(Ordering::SeqCst))
    }

    /// Follows the timing of the document: new sockets and messages at once, open sockets as far as
    /// the system permits.
    pub(crate) fn set_timing(&self, dead_after: Duration) {
        let dead_after_ns = nanoseconds(dead_after);
        if self.dead_after_ns.swap(dead_after_ns, Ordering::SeqCst) == dead_after_ns {
            return;
        }
        let user_timeout = self.user_timeout();
        for link in lock(&self.links).values() {
            link.outbox.keep_fresh_for(dead_after);
            link.limit(user_timeout);
        }
        for session in lock(&self.inbound).values() {
            // Fails only if the socket is closing.
            socket::set_user_timeout(&session.socket, user_timeout).ok();
        }
    }

    /// Trusts and connects to exactly `members`, except this node itself.
    pub(crate) fn set_members(self: &Arc<Self>, members: &[Member]) -> io::Result<()> {
        let others = || members.iter().filter(|member| member.id != self.hello.node);
        let own = members.iter().rfind(|member| member.id == self.hello.node);
        *lock(&self.own_address) = own.map(|own| Arc::clone(&own.address));
        let former = self.identity_checks.former_members();
        let former = || former.iter().filter(|old| old.id != self.hello.node);
        // If two names have one key, the last one counts: that of a member.
        self.trust.set(former().chain(others()));
        self.identity_checks.follow(others());
        self.stored_addresses.set_members(members);
        let mut entries: BTreeMap<&NodeId, Vec<&Member>> = BTreeMap::default();
        others().for_each(|member| entries.entry(&member.id).or_default().push(member));
        self.slots.retain(|peer| entries.contains_key(peer));
        self.peer_directory.retain(|peer| entries.contains_key(peer));
        for inbound in lock(&self.inbound).values() {
            let lines = entries.get(&inbound.peer).map_or(&[][..], Vec::as_slice);
            let of_old = former().filter(|old| old.id == inbound.peer);
            let mut pins = lines.iter().copied().chain(of_old).flat_map(Member::pins);
            if !pins.any(|pin| pin == inbound.pin) {
                inbound.end();
            }
        }
        self.note_observers(&entries);
        let mut links = lock(&self.links);
        links.retain(|peer, link| {
            let stays = entries.contains_key(peer);
            if !stays {
                link.outbox.close();
            }
            stays
        });
        let mut outcome = Ok(());
        for (name, entries) in entries.iter() {
            match links.get(*name) {
                Some(link) => {
                    link.follow(entries);
                    // It may just have become a voter.
                    if link.dial_failure().is_some() {
                        self.disk_metadata.set_undialable(name, true);
                    }
                }
                None => match self.new_link(entries) {
                    Ok(link) => drop(links.insert(NodeId::clone(name), link)),
                    Err(error) => outcome = Err(error),
                },
            }
        }
        outcome
    }

    /// Whether `peer` accepted a session of ours with that key.
    pub(crate) fn has_taken(&self, peer: &NodeId, pin: Pin) -> bool {
        lock(&self.links).get(peer).is_some_and(|link| link.has_taken(pin))
    }

    /// Reconnects to `peer` with the next key, if the current connection uses another one.
    pub(crate) fn offer_next(&self, peer: &NodeId, next: Pin) {
        if let Some(link) = lock(&self.links).get(peer) {
            link.offer_next(next);
        }
    }

    pub(crate) fn post(&self, envelope: Envelope) {
        if let Some(link) = lock(&self.links).get(&envelope.to) {
            link.sending.post(envelope.message, &link.outbox, self);
        }
    }

    /// The state of all connections in both directions, and what each member reported about itself.
    pub(crate) fn connections(&self) -> BTreeMap<NodeId, ConnectionStatus> {
        let inbound = lock(&self.inbound);
        let by_callback: BTreeMap<NodeId, bool> =
            inbound.iter().map(|(peer, session)| (peer.clone(), session.is_callback)).collect();
        drop(inbound);
        let links = lock(&self.links);
        let of = |(peer, link): (&NodeId, &Arc<PeerLink>)| {
            let document = link.listed();
            let reached = link.reached();
            let told = link.told().map(|place| place.to_string());
            let dialing = match (link.is_by_callback(), by_callback.get(peer)) {
                (true, Some(_)) => Some(Dialing::Peer),
                (false, Some(true)) if reached.is_some() => Some(Dialing::ThisNode),
                (false, Some(false)) if reached.is_some() => Some(Dialing::Both),
                (_, Some(_) | None) => None,
            };
            let dial_failure = link.dial_failure();
            let reached_ip = link.dialed().map(|(_, target)| target.ip().to_canonical());
            let LinkCondition { state: link_state, words: link } = link.condition();
            let reached = reached.map(|it| it.to_string());
            let is_calling = by_callback.contains_key(peer);
            let peer_info = self.peer_directory.of(peer);
            let says = peer_info.address.clone().filter(|says| **says != *document);
            (
                peer.clone(),
                ConnectionStatus {
                    link,
                    link_state,
                    is_calling,
                    peer_info,
                    says,
                    told,
                    reached,
                    reached_ip,
                    dialing,
                    dial_failure,
                },
            )
        };
        links.iter().map(of).collect()
    }

    /// Has all sessions send `report`, unless they have.
    pub(crate) fn share_findings(&self, report: &SelfReport) {
        let frame = frame_of(Class::Findings, &report.encode());
        let mut own = lock(&self.own_findings);
        if *own != frame {
            *own = frame;
            drop(own);
            // A node whose disk has failed sends no messages that the report could precede.
            lock(&self.links).values().for_each(|link| link.outbox.waker().wake());
        }
    }

    /// What the peers have reported about themselves in their open sessions.
    pub(crate) fn self_reports(&self) -> BTreeMap<String, SelfReport> {
        let report =
            |it: &Arc<InboundSession>| Some((it.peer.to_string(), lock(&it.self_report).clone()?));
        lock(&self.inbound).values().filter_map(report).collect()
    }

    /// `peer` sent its hello, which may announce a new address.
    pub(crate) fn met(&self, peer: &NodeId, hello: &Hello) {
        let fresh = self.peer_directory.met(peer, hello, &self.hello);
        self.learn_addresses(hello);
        self.delivery.note_hello();
        let Some(link) = lock(&self.links).get(peer).map(Arc::clone) else { return };
        let Some(says) = hello.address.as_deref() else { return link.learn(Source::Member, None) };
        let listed = link.listed();
        let is_elsewhere = *says != *listed && is_one_place(says);
        link.learn(Source::Member, is_elsewhere.then(|| says.into()));
        if is_elsewhere && fresh {
            self.delivery.report_event(DaemonEvent::new(
                Code::AddressDiffers,
                format!(
                    "{peer} advertises {says}, but cluster.yaml lists {listed}: trying both; if \
                     only the new address works, the master updates cluster.yaml"
                ),
            ));
        }
    }

    /// Whether `peer` has a session with this node.
    pub(crate) fn has_session(&self, peer: &NodeId) -> bool {
        lock(&self.inbound).contains_key(peer)
    }

    /// A call of `peer`, whose key is trusted, was refused.
    pub(crate) fn note_refused(&self, peer: &NodeId, source: SocketAddr, why: &SessionError) {
        if let SessionError::Hello(error) = why {
            self.identity_checks.note_refused(peer, error);
        } else {
            self.identity_checks.left_at_hello(peer);
        }
        let is_news =
            self.peer_directory.called(peer, format!("its connection was refused: {why}"));
        if is_news && matches!(why, SessionError::Hello(HelloError::NoCommonVersion(_))) {
            self.delivery.report_event(DaemonEvent::new(
                Code::PeerIncompatible,
                format!("{peer} connected from {source} and was refused: {why}"),
            ));
        }
    }

    /// `peer` sent a message of a later release.
    pub(crate) fn passed_over(&self, peer: &NodeId, kind: &str) {
        if self.peer_directory.passed_over(peer, kind) {
            let words = format!(
                "{peer} sends messages of a later release, such as `{kind}`: they are ignored"
            );
            self.log_peer(log::Level::Warn, peer, &words);
        }
    }

    /// `peer` has just called, so it is reachable again.
    pub(crate) fn retry_now(&self, peer: &NodeId) {
        if let Some(link) = lock(&self.links).get(peer) {
            link.outbox.retry_now();
        }
    }

    /// This node can connect again: retries all peers that it could not reach.
    pub(crate) fn retry_all_now(&self) {
        lock(&self.links).values().for_each(|link| link.outbox.retry_now());
    }

    /// Logs one line about a member that connected or disconnected. The number of lines is limited,
    /// so that a member that does nothing else cannot fill the disk.
    pub(crate) fn log_peer(&self, level: log::Level, peer: &NodeId, words: &dyn Display) {
        match self.visits.admit(peer.clone()) {
            Some(0) => log::log!(level, "{words}"),
            Some(suppressed) => {
                log::log!(level, "{words}; {suppressed} more lines like it not shown")
            }
            None => {}
        }
    }

    /// Checks the hello of `peer`, which came from `place` and belongs to our cluster; `ours` is
    /// what was said to it. If two processes are alive, both lose their sessions.
    pub(crate) fn check_hello(
        &self,
        peer: &NodeId,
        theirs: &Hello,
        ours: &Hello,
        floor: Option<DiskProgress>,
        place: String,
    ) -> Result<HelloVerdict, String> {
        self.identity_checks.compare_with_ours(peer, theirs, &self.hello);
        let hello_verdict =
            self.identity_checks.check_hello(peer, theirs, floor, place, self.dead_after());
        if self.identity_checks.is_doubled(peer) {
            if let Some(session) = lock(&self.inbound).get(peer) {
                session.end();
            }
            if let Some(link) = lock(&self.links).get(peer) {
                link.cut();
            }
        }
        if hello_verdict.is_ok() && ours.doubled {
            // Only a hello tells that, and the other side would believe it as long as this session
            // lasts.
            self.retry_now(peer);
            return Err(
                "the duplicate of its process is gone; reconnecting to report that".to_owned()
            );
        }
        hello_verdict
    }

    /// Whether another process with the newcomer's name may be alive: one with an open session,
    /// which is closed here, or one that said hello between two of its hellos. If it is alive, it
    /// calls again at once.
    pub(crate) fn may_be_duplicate(&self, newcomer: &InboundSession) -> bool {
        let InboundSession { peer, instance, source, has_returned, .. } = newcomer;
        let inbound = lock(&self.inbound);
        let older = inbound.get(peer).filter(|older| older.instance != *instance);
        if let Some(older) = older {
            older.end();
            let words = format!(
                "{peer} came back as a new process from {source} before its connection from {} \
                 ended; if this repeats, two daemons use its identity: stop one",
                older.source
            );
            self.log_peer(log::Level::Warn, peer, &words);
        }
        older.is_some() || *has_returned
    }

    /// Makes this the peer's only session; an older one with the same name ends (H23). False if it
    /// is no longer a peer.
    pub(crate) fn enter(&self, newcomer: &Arc<InboundSession>) -> bool {
        let InboundSession { peer, pin, .. } = &**newcomer;
        let mut inbound = lock(&self.inbound);
        // The document may have changed since the handshake.
        if self.is_closing() || self.trust.holder(pin).as_ref() != Some(peer) {
            return false;
        }
        let Some(older) = inbound.insert(peer.clone(), Arc::clone(newcomer)) else { return true };
        older.end();
        true
    }

    /// Removes the session; false if a newer one has replaced it.
    pub(crate) fn leave(&self, session: &Arc<InboundSession>) -> bool {
        let mut inbound = lock(&self.inbound);
        let is_ours =
            inbound.get(&session.peer).is_some_and(|present| Arc::ptr_eq(present, session));
        if is_ours {
            inbound.remove(&session.peer);
        }
        is_ours
    }

    /// Accepts no more messages, and waits until all queued ones are sent, at most for `limit`.
    pub(crate) fn flush(&self, limit: Duration) {
        lock(&self.links).values().for_each(|link| link.outbox.close());
        let senders = lock(&self.senders);
        let waited = self.sender_ended.wait_timeout_while(senders, limit, |left| *left > 0);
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

    // ---- links: a thread for each voter, one thread for all observers -------------------------

    /// The process of `peer` whose session has passed all identity checks.
    pub(crate) fn instance_of(&self, peer: &NodeId) -> Option<u64> {
        lock(&self.inbound).get(peer).map(|session| session.instance)
    }

    /// The session over which `peer` can be asked for a callback.
    pub(crate) fn callback_session(&self, peer: &NodeId) -> Option<Arc<InboundSession>> {
        lock(&self.inbound).get(peer).filter(|session| session.hello.callbacks).cloned()
    }

    /// A reader that has not started yet looks for requests when it does.
    pub(crate) fn wake_reader(&self, session: &InboundSession) {
        if let Some(waker) = session.waker.get() {
            waker.wake();
        } else if let Some(observer_pool) = &*lock(&self.observer_pool) {
            observer_pool.put(PoolCommand::Wake(session.peer.clone()));
        }
    }

    pub(crate) fn links_by_callback(&self) -> Vec<Arc<PeerLink>> {
        lock(&self.links).values().filter(|link| link.is_by_callback()).cloned().collect()
    }

    pub(crate) fn link_to(&self, peer: &NodeId) -> Option<Arc<PeerLink>> {
        lock(&self.links).get(peer).cloned()
    }

    /// Updates the list of observers, according to all documents that count. A former observer
    /// leaves the observer thread.
    fn note_observers(&self, entries: &BTreeMap<&NodeId, Vec<&Member>>) {
        let watches = |(name, lines): (&&NodeId, &Vec<&Member>)| {
            (!lines.iter().any(|member| member.votes())).then(|| NodeId::clone(name))
        };
        let now = entries.iter().filter_map(watches).collect();
        let before = std::mem::replace(&mut *lock(&self.observers), now);
        let Some(observer_pool) = lock(&self.observer_pool).clone() else { return };
        let votes = |peer: &NodeId| entries.contains_key(peer) && !self.is_observer(peer);
        let risen = before.into_iter().filter(votes);
        risen.for_each(|peer| observer_pool.put(PoolCommand::Rise(peer)));
    }

    /// Whether that member's sessions belong on the observer thread.
    pub(crate) fn is_observer(&self, peer: &NodeId) -> bool {
        lock(&self.observers).binary_search(peer).is_ok()
    }

    /// The observer thread, started for the first observer.
    pub(crate) fn observer_pool(self: &Arc<Self>) -> io::Result<Arc<ObserverPool>> {
        let mut place = lock(&self.observer_pool);
        if let Some(observer_pool) = &*place {
            return Ok(Arc::clone(observer_pool));
        }
        let observer_pool = ObserverPool::open(self)?;
        *place = Some(Arc::clone(&observer_pool));
        Ok(observer_pool)
    }

    fn new_link(self: &Arc<Self>, entries: &[&Member]) -> io::Result<Arc<PeerLink>> {
        let link = Arc::new(PeerLink::new(entries, Outbox::new(self.dead_after())?));
        if self.disk_metadata.is_undialable(&link.peer) {
            link.set_dial_failure(Some("not tried since the start".to_owned()));
        }
        if self.is_observer(&link.peer) {
            let observer_pool = self.observer_pool()?;
            *lock(&self.senders) += 1;
            observer_pool.put(PoolCommand::Reach(Arc::clone(&link)));
            return Ok(link);
        }
        *lock(&self.senders) += 1;
        self.run_link(&link, None).inspect_err(|_| self.sender_has_ended())?;
        Ok(link)
    }

    /// Runs a link on a thread of its own, which is already counted in `senders`.
    pub(crate) fn run_link(
        self: &Arc<Self>,
        link: &Arc<PeerLink>,
        handed_over: Option<(OutboundSession, PartialWrite)>,
    ) -> io::Result<()> {
        let name = format!("send-{}", link.peer);
        let shared = Arc::clone(self);
        let link = Arc::clone(link);
        spawn(&name, move || {
            outbound::run_heartbeat_sender(&shared, &link, handed_over);
            shared.sender_has_ended();
        })
        .map(drop)
    }

    /// A link has ended, with its messages sent as far as possible.
    pub(crate) fn sender_has_ended(&self) {
        *lock(&self.senders) -= 1;
        self.sender_ended.notify_all();
    }

    // ---- addresses that differ from the document; the node there must prove its key -----------

    /// Members that are connected exchange the addresses of the others. A member that is told of
    /// one other thus finds all that this one knows.
    fn learn_addresses(&self, hello: &Hello) {
        let links = lock(&self.links);
        for (node, place) in hello.places.iter().filter(|(_, place)| is_one_place(place)) {
            if let Some(link) = links.get(node) {
                link.learn(Source::Others, Some(place.as_str().into()));
            }
        }
    }

    /// A member that announces no address may listen where it called from, at the port in the
    /// document. The address of a NAT is not its own, and a link-local address is of no use
    /// to members on another link.
    pub(crate) fn called_from(&self, caller: &InboundSession) {
        let InboundSession { peer, hello, source, is_callback, .. } = caller;
        let is_translated = hello.source.is_some_and(|own| own != source.ip());
        if hello.address.is_some() || *is_callback || is_translated || is_link_local(source.ip()) {
            return;
        }
        let Some(link) = lock(&self.links).get(peer).map(Arc::clone) else { return };
        // If the document has a host name, that is resolved again instead.
        let Ok(listed) = link.listed().parse::<SocketAddr>() else { return };
        let place = SocketAddr::new(source.ip().to_canonical(), listed.port());
        link.learn(Source::Others, (place != listed).then(|| place.to_string().into()));
    }

    /// The call of a member failed at `place`. If another member's key was shown there, that member
    /// may be there: machines with new addresses can have those of each other, and then no node is
    /// where the document says.
    pub(crate) fn learn_from_wrong_key(&self, ending: &SessionError, place: SocketAddr) {
        let SessionError::Tls(error) = ending else { return };
        let Some(member) = tls::wrong_key(error).and_then(|pin| self.trust.holder(&pin)) else {
            return;
        };
        let Some(link) = lock(&self.links).get(&member).map(Arc::clone) else { return };
        if !link.is_connected() && !is_link_local(place.ip()) {
            link.learn(Source::Key, Some(place.to_string().into()));
        }
    }

    /// Sets the address that an operator gives for that member.
    pub(crate) fn locate(&self, peer: &NodeId, place: &str) -> Result<(), String> {
        if !is_one_place(place) {
            return Err(format!("`{}` is not the address of one machine", place.escape_debug()));
        }
        let link = lock(&self.links).get(peer).map(Arc::clone);
        let link = link.ok_or_else(|| format!("{peer} is not a peer of this node"))?;
        link.learn(Source::Operator, Some(place.into()));
        Ok(())
    }

    /// The hello for `peer`; `called_at` and `source` describe an outgoing connection.
    pub(crate) fn hello_to(
        &self,
        peer: &NodeId,
        called_at: Option<&Label>,
        source: Option<IpAddr>,
    ) -> Hello {
        let source = if self.hello.address.is_none() { source } else { None };
        let hello = self.identity_checks.hello_to(peer, &Hello { source, ..self.hello.clone() });
        let links = lock(&self.links);
        let place = |(id, link): (&NodeId, &Arc<PeerLink>)| {
            let place = match called_at {
                Some(called_at) if id == peer => Arc::clone(called_at),
                Some(_) | None => link.reached()?,
            };
            let is_told = place != link.listed() && (id == peer || !self.is_observer(id));
            is_told.then(|| (id.clone(), place.to_string()))
        };
        let places: Vec<(NodeId, String)> = links.iter().filter_map(place).collect();
        drop(links);
        hello.with_places(places)
    }
}

fn nanoseconds(span: Duration) -> u64 {
    u64::try_from(span.as_nanos()).unwrap_or(u64::MAX)
}

/// Whether that address can belong to one machine only.
fn is_one_place(address: &str) -> bool {
    Address::parse(address).is_ok_and(|address| address.is_for_others())
}
