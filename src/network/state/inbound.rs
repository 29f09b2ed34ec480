//! The incoming *sessions*: the authenticated connections over which the peers send their messages
//! to this node.
//!
//! A session starts with a *hello*, in which the peer describes itself. Once the hello has passed
//! `check_hello`, the session is registered, and replaces any older session of that peer.
//! `check_hello` is used for outgoing sessions too.

use std::net::{Shutdown, SocketAddr, TcpStream};
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex, OnceLock};

use quorate_protocol::duplicate_detector::HelloVerdict;
use quorate_protocol::types::{NodeId, Pin};
use quorate_storage::daemon_event::DaemonEvent;
use quorate_system::poll::Waker;
use quorate_system::thread::lock;
use quorate_wire::callback::Ticket;
use quorate_wire::codes::Code;
use quorate_wire::findings::SelfReport;
use quorate_wire::hello::Hello;
use quorate_wire::state_metadata::DiskProgress;

use super::NetworkState;
use crate::observers::PoolCommand;
use crate::session::SessionError;

/// An open session over which a peer sends its messages to this node.
#[derive(Debug)]
pub(crate) struct InboundSession {
    pub(crate) peer: NodeId,
    /// The hash of the public key with which the peer has authenticated.
    pub(crate) pin: Pin,
    /// A random number that identifies the peer's daemon process. It changes with every restart.
    pub(crate) instance: u64,
    pub(crate) hello: Hello,
    /// Whether the connecting process has connected before, with a different process under the same
    /// node name in between: first A, then B, then A again. After a mere restart, A would never
    /// return, so two live daemons probably share one identity.
    pub(crate) has_returned: bool,
    /// The remote address of the connection.
    pub(crate) source: SocketAddr,
    /// Whether this node opened the TCP connection, at the peer's request.
    pub(crate) is_callback: bool,
    /// The session's socket. Other threads shut it down to end the session.
    pub(crate) socket: Arc<TcpStream>,
    /// The peer's latest report of its own problems. The report is discarded when the session ends.
    pub(crate) self_report: Mutex<Option<SelfReport>>,
    /// The number of frames that have been received in this session.
    pub(crate) frames: AtomicU64,
    /// The callback requests that the session's reader still has to send to the peer.
    pub(crate) tickets: Mutex<Vec<Ticket>>,
    /// Wakes the session's reader. Set only if the reader runs on a dedicated thread.
    pub(crate) waker: OnceLock<Waker>,
}

impl InboundSession {
    /// Shuts the socket down, which makes the reader end the session immediately.
    pub(super) fn end(&self) {
        // This fails only if the socket is already disconnected, so the error can be ignored.
        let _ = self.socket.shutdown(Shutdown::Both);
    }
}

impl NetworkState {
    /// Checks the identity of `peer`, using the *hello* that opens each connection. If two live
    /// processes claim to be `peer`, closes the connections with both.
    ///
    /// - `theirs` is the peer's hello. The caller has already checked that it names our cluster.
    /// - `ours` is the hello that this node has sent to the peer.
    /// - `floor` is the highest number of disk writes that the peer has reported on earlier
    ///   connections. If `theirs` reports fewer, the peer's disk was rolled back.
    /// - `place` is the address from which the hello came.
    pub(crate) fn check_hello(
        &self,
        peer: &NodeId,
        theirs: &Hello,
        ours: &Hello,
        floor: Option<DiskProgress>,
        place: String,
    ) -> Result<HelloVerdict, String> {
        // First check whether this node's own disk was rolled back. The peer's hello repeats the
        // number of disk writes that this node has reported earlier. If the disk records fewer, it
        // was rolled back.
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
            // This node's hello (`ours`) has warned the peer that two processes are using the
            // peer's identity. But the check above shows that only one of them is left. Only a new
            // hello can withdraw the warning, and each connection has just one hello, so reconnect.
            self.retry_now(peer);
            return Err(
                "the duplicate of its process is gone; reconnecting to report that".to_owned()
            );
        }

        hello_verdict
    }

    /// Returns whether two daemons may be running under the node name of `newcomer`, a connection
    /// that has just been opened. There are two signs of that:
    ///
    /// - Two processes have taken turns in connecting under this name: A, then B, then A again.
    /// - Process A is still connected under this name when process B connects.
    ///
    /// In the second case, this function closes the connection of A, as a test. If A is alive, it
    /// reconnects at once, which produces the first sign.
    pub(crate) fn may_be_duplicate(&self, newcomer: &InboundSession) -> bool {
        let InboundSession { peer, instance, source, has_returned, .. } = newcomer;
        let inbound = lock(&self.inbound);
        let older = inbound.get(peer).filter(|older| older.instance != *instance);

        if let Some(older) = older {
            older.end();
            let message = format!(
                "{peer} came back as a new process from {source} before its connection from {} \
                 ended; if this repeats, two daemons use its identity: stop one",
                older.source
            );
            self.log_peer(log::Level::Warn, peer, &message);
        }

        older.is_some() || *has_returned
    }

    /// Registers `newcomer` as the peer's only incoming session, and closes any older session
    /// (H23). Returns false if the network is closing or the peer's key is not trusted any more.
    pub(crate) fn register_inbound(&self, newcomer: &Arc<InboundSession>) -> bool {
        let InboundSession { peer, pin, .. } = &**newcomer;
        let mut inbound = lock(&self.inbound);

        // Check the key again, because cluster.yaml may have changed since the handshake.
        if self.is_closing() || self.trust.owner(pin).as_ref() != Some(peer) {
            return false;
        }

        if let Some(older) = inbound.insert(peer.clone(), Arc::clone(newcomer)) {
            older.end();
        }
        true
    }

    /// Unregisters an incoming session. Returns false if a newer session has already replaced it.
    pub(crate) fn unregister_inbound(&self, session: &Arc<InboundSession>) -> bool {
        let mut inbound = lock(&self.inbound);
        let is_current =
            inbound.get(&session.peer).is_some_and(|present| Arc::ptr_eq(present, session));
        if is_current {
            inbound.remove(&session.peer);
        }
        is_current
    }

    /// Records that an incoming connection from `peer` has passed the TLS handshake, but has failed
    /// while the two nodes exchanged their introductory messages (hellos).
    pub(crate) fn note_refused(&self, peer: &NodeId, source: SocketAddr, why: &SessionError) {
        if let SessionError::Hello(error) = why {
            self.identity_checks.note_refused(peer, error);
        } else {
            self.identity_checks.on_disconnect_after_hello(peer);
        }

        // Report an incompatible release only once, and not for each of the peer's attempts.
        let has_changed = self
            .peer_directory
            .set_inbound_status(peer, format!("its connection was refused: {why}"));
        if has_changed && matches!(why, SessionError::Hello(error) if error.is_incompatibility()) {
            self.delivery.report_event(DaemonEvent::new(
                Code::PeerIncompatible,
                format!("{peer} connected from {source} and was refused: {why}"),
            ));
        }
    }

    /// Records that `peer` has sent a message that only a later release understands. Logs a warning
    /// unless the previous unknown message was of the same `kind`.
    pub(crate) fn note_unknown_message(&self, peer: &NodeId, kind: &str) {
        if self.peer_directory.note_unknown_message(peer, kind) {
            let message = format!(
                "{peer} sends messages of a later release, such as `{kind}`: they are ignored"
            );
            self.log_peer(log::Level::Warn, peer, &message);
        }
    }

    /// Returns whether `peer` has an open incoming session with this node.
    pub(crate) fn has_session(&self, peer: &NodeId) -> bool {
        lock(&self.inbound).contains_key(peer)
    }

    /// Returns the instance number of `peer`, which identifies its daemon process. Returns `None`
    /// unless the peer has an incoming session that has passed all identity checks.
    pub(crate) fn instance_of(&self, peer: &NodeId) -> Option<u64> {
        lock(&self.inbound).get(peer).map(|session| session.instance)
    }

    /// Returns the incoming session of `peer`, over which callback requests are sent.
    pub(crate) fn callback_session(&self, peer: &NodeId) -> Option<Arc<InboundSession>> {
        lock(&self.inbound).get(peer).cloned()
    }

    /// Wakes the thread that reads `session`, so that it sends the pending callback requests, which
    /// ask the peer to connect to this node. A thread that has not started yet needs no wake-up,
    /// because it looks for requests when it starts.
    pub(crate) fn wake_reader(&self, session: &InboundSession) {
        if let Some(waker) = session.waker.get() {
            waker.wake();
        } else if let Some(observer_pool) = &*lock(&self.observer_pool) {
            observer_pool.put(PoolCommand::Wake(session.peer.clone()));
        }
    }
}
