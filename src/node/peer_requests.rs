//! Sends requests to other nodes, and dispatches the requests that other nodes send.
//!
//! Each part of the daemon registers a handler for an enum of requests. An incoming frame goes to
//! the handler whose enum has a variant with the name of the request. A *report* is a request that
//! gets no answer.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Condvar, Mutex};
use std::time::Duration;

use crossbeam_channel::bounded;
use quorate_network::session::Session;
use quorate_protocol::text::Name;
use quorate_protocol::types::{NodeId, Position};
use quorate_system::clock;
use quorate_system::poll::Deadline;
use quorate_system::thread::{lock, spawn};
use quorate_wire::codec::quoted;
use quorate_wire::peer_link::{self, PeerAnswer, PeerNotice, REPORTS};
use serde::de::{self, DeserializeOwned, Visitor};
use serde::{Deserializer, Serialize};

use crate::core::driver::{Driver, Notice};

/// How long another node may take to answer a request. If the request runs a probe, the probe's own
/// timeout is added.
pub const ANSWER_LIMIT: Duration = Duration::from_secs(6);
/// How long a daemon that is shutting down waits for the voters to acknowledge its stop notice.
const STOP_NOTED_WITHIN: Duration = Duration::from_secs(1);
pub const NO_MASTER: &str = "there is no master to record it; `quorate status` shows why";

/// Handles one frame from a peer. Returns the encoded answer, or `None` if the frame is a report,
/// which gets no answer.
type FrameHandler = Arc<dyn Fn(&NodeId, &[u8]) -> Option<Vec<u8>> + Send + Sync>;

/// Sends requests to other nodes, and serves their requests.
pub struct PeerRequests {
    /// The driver, which runs the election protocol and owns the network.
    driver: Arc<Driver>,
    /// The handlers, keyed by the name of the request.
    handlers: Mutex<BTreeMap<&'static str, FrameHandler>>,
    /// The position (term and version) of the committed cluster.yaml. The driver takes this lock
    /// while it holds its own lock, so do not call the driver while holding this one.
    committed: Mutex<Position>,
    committed_changed: Condvar,
}

impl fmt::Debug for PeerRequests {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "PeerRequests({})", self.driver.name())
    }
}

impl PeerRequests {
    pub fn new(driver: &Arc<Driver>) -> Arc<Self> {
        let peers = Arc::new(Self {
            driver: Arc::clone(driver),
            handlers: Mutex::default(),
            committed: Mutex::new(driver.committed().position),
            committed_changed: Condvar::new(),
        });

        let subscriber = Arc::clone(&peers);
        driver.subscribe(move |notice| {
            if let Notice::Committed(document) = notice {
                *lock(&subscriber.committed) = document.position;
                subscriber.committed_changed.notify_all();
            }
        });

        peers
    }

    /// Registers `handler` for all requests that are variants of the enum `R`.
    ///
    /// The handler receives the sender, the request, and the raw bytes that are attached to the
    /// request. It returns the answer with the bytes to attach to it, or `None` if the request
    /// needs no answer.
    pub fn register<R: DeserializeOwned, A: Serialize>(
        &self,
        handler: impl Fn(&NodeId, R, &[u8]) -> Option<(A, Vec<u8>)> + Send + Sync + 'static,
    ) {
        let node = self.driver.name().clone();
        let frame_handler: FrameHandler =
            Arc::new(move |peer, frame| match peer_link::decode(frame) {
                Ok((request, request_bytes)) => {
                    let (answer, answer_bytes) = handler(peer, request, request_bytes)?;
                    Some(peer_link::encode(&answer, &answer_bytes))
                }
                Err(error) => Some(refusal(format!("{node} got {error}"))),
            });

        for name in variant_names::<R>() {
            let other = lock(&self.handlers).insert(name, Arc::clone(&frame_handler));
            assert!(other.is_none(), "the request `{name}` has one handler");
        }
    }

    /// Starts to accept requests from peers. Must be called once, after all handlers are
    /// registered.
    pub(crate) fn listen(self: &Arc<Self>) {
        if let Some(network) = self.driver.network() {
            let peers = Arc::clone(self);
            network.set_link_handler(Box::new(move |peer, frame| peers.serve(peer, frame)));
        }
    }

    /// Dispatches a frame from `peer` to its handler. Returns the encoded answer, or `None` if the
    /// request needs no answer.
    pub fn serve(&self, peer: &NodeId, frame: &[u8]) -> Option<Vec<u8>> {
        let name = peer_link::request_name(frame).unwrap_or_default();
        let handler = lock(&self.handlers).get(name).cloned();

        match handler {
            Some(handler) => handler(peer, frame),
            // No handler knows this message. If it is a report, its sender expects no answer, so
            // drop it silently.
            None if REPORTS.contains(&name) => None,
            None => {
                let node = self.driver.name();
                let name = quoted(&name);
                Some(refusal(format!(
                    "{node} does not support the request `{name}`: it needs the full build of \
                     quorate, or a later release"
                )))
            }
        }
    }

    /// Opens a session to `peer`, over which the caller can send reports.
    pub fn connect(&self, peer: &NodeId) -> Result<Session, String> {
        self.driver.network().ok_or("this node is still starting")?.open_peer_link(peer)
    }

    /// Sends `request` with the attached `bytes` to `node`, which may be this node. Returns the
    /// answer and the bytes that are attached to it.
    pub fn ask<A: DeserializeOwned>(
        &self,
        node: &str,
        request: &impl Serialize,
        bytes: &[u8],
        limit: Duration,
    ) -> Result<(A, Vec<u8>), String> {
        let no_answer = |why: String| format!("{node} is not responding: {why}");
        let frame = self.exchange(node, &peer_link::encode(request, bytes), limit);
        let frame = frame.map_err(no_answer)?;
        let (answer, bytes) =
            peer_link::decode(&frame).map_err(|error| no_answer(error.to_string()))?;
        Ok((answer, bytes.to_vec()))
    }

    /// Sends `request` to all `nodes` in parallel. Returns the results that arrive within `limit`.
    /// Slower nodes are missing from the map.
    pub fn ask_each<A: DeserializeOwned + Send + 'static>(
        self: &Arc<Self>,
        nodes: &[Name],
        request: impl Serialize + Send + Sync + 'static,
        limit: Duration,
    ) -> BTreeMap<Name, Result<A, String>> {
        let (sender, receiver) = bounded(nodes.len());
        let request = Arc::new(request);

        for node in nodes {
            let peers = Arc::clone(self);
            let request = Arc::clone(&request);
            let name = node.clone();
            let sender = sender.clone();
            let started = spawn("ask", move || {
                let answer = peers.ask(&name, &*request, &[], limit).map(|(answer, _)| answer);
                // The send fails only if the caller has already stopped waiting.
                sender.send((name, answer)).ok();
            });
            if let Err(error) = started {
                log::warn!("cannot send a request to {node}: {error}");
            }
        }

        // Drop our own sender, so that the channel closes when the last thread has finished.
        drop(sender);

        let deadline = Deadline::after(limit);
        let mut results = BTreeMap::new();
        while let Ok((node, result)) = receiver.recv_timeout(deadline.left()) {
            results.insert(node, result);
        }
        results
    }

    /// Sends `request` to the master, which may be this node, and returns the answer.
    pub fn ask_master<A: DeserializeOwned>(&self, request: &impl Serialize) -> Result<A, String> {
        let answer = self.ask(&self.master()?, request, &[], ANSWER_LIMIT);
        answer.map(|(answer, _)| answer)
    }

    /// Returns the name of the node to which requests for the master should be sent.
    ///
    /// The result is the first of these that exists:
    /// 1. This node, if it holds the lease.
    /// 2. An active master that has confirmed, within the last two heartbeat intervals, that this
    ///    node's cluster.yaml is up to date.
    /// 3. The lease owner, as far as this node knows.
    pub fn master(&self) -> Result<Name, String> {
        let now = clock::now();
        let snapshot = self.driver.snapshot();
        if self.driver.lease().term_at(now).is_some() {
            return Ok(self.driver.name().as_str().into());
        }

        if let Some(confirmation) = self.driver.last_confirmation() {
            let age = Duration::from_nanos(now.boot_ns.saturating_sub(confirmation.at.boot_ns));
            if confirmation.is_acting && age <= snapshot.place.heartbeat * 2 {
                return Ok(confirmation.master.as_str().into());
            }
        }

        let master = snapshot.lease_owner.clone();
        Ok(master.ok_or(NO_MASTER)?.as_str().into())
    }

    /// Waits up to `limit` until this node knows that cluster.yaml is committed up to `position`.
    pub fn await_position(&self, position: Position, limit: Duration) {
        let is_behind = |committed: &mut Position| *committed < position;
        drop(self.committed_changed.wait_timeout_while(lock(&self.committed), limit, is_behind));
    }

    /// Notifies `voters` that this daemon is about to stop cleanly, so that they do not report a
    /// failure (M8, M10).
    pub fn announce_stop(self: &Arc<Self>, voters: &[Name]) {
        let answers = self.ask_each::<PeerAnswer>(voters, PeerNotice::Stopping, STOP_NOTED_WITHIN);
        for why in answers.values().filter_map(|answer| answer.as_ref().err()) {
            log::debug!("the stop was not announced: {why}");
        }

        if answers.len() < voters.len() {
            log::info!(
                "not all voters have acknowledged this stop: they may report it as a failure"
            );
        }
    }

    /// Sends one encoded request to `node`, and returns the encoded answer. A request to this node
    /// itself is served directly.
    fn exchange(&self, node: &str, frame: &[u8], limit: Duration) -> Result<Vec<u8>, String> {
        let peer = NodeId::new(node).ok_or("that is not a node name")?;
        if peer == *self.driver.name() {
            // `serve` returns `None` only for a message that expects no answer, and callers never
            // pass such a message to this function.
            return Ok(self.serve(&peer, frame).expect("it is a question"));
        }

        let deadline = Deadline::after(limit);
        let mut session = self.connect(&peer)?;
        let answer = session.send_bytes(frame).and_then(|()| session.receive_bytes(deadline));
        answer.map_err(|error| error.to_string())
    }
}

/// Returns the encoded answer that rejects a request for the reason `why`.
fn refusal(why: String) -> Vec<u8> {
    peer_link::encode(&PeerAnswer::Refused(why), &[])
}

/// Returns the names under which the variants of the enum `R` appear in JSON.
///
/// serde cannot list them directly. It does pass them to the deserializer, so this function
/// pretends to deserialize an `R`.
fn variant_names<R: DeserializeOwned>() -> &'static [&'static str] {
    let mut names: &[&str] = &[];
    let is_decoded = R::deserialize(VariantNames(&mut names)).is_ok();
    assert!(!is_decoded && !names.is_empty(), "requests are the variants of an enum");
    names
}

/// A dummy deserializer that captures the variant names which an enum passes to `deserialize_enum`.
/// Deserialization itself always fails.
struct VariantNames<'a>(&'a mut &'static [&'static str]);

impl<'de> Deserializer<'de> for VariantNames<'_> {
    type Error = de::value::Error;

    fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Self::Error> {
        Err(de::Error::custom("there is no input"))
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Self::Error> {
        *self.0 = variants;
        self.deserialize_any(visitor)
    }

    serde::forward_to_deserialize_any! {
        bool i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str string bytes byte_buf option unit
        unit_struct newtype_struct seq tuple tuple_struct map struct identifier ignored_any
    }
}
