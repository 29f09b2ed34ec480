//! Requests to other nodes, and the handlers of theirs. Each part of the daemon registers an enum of
//! requests, and gets the frames that have the name of one of its variants.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Condvar, Mutex};
use std::time::Duration;

use crossbeam_channel::bounded;
use quorate_config::wire::codec::quoted;
use quorate_config::wire::peer_link::{self, PeerAnswer, PeerNotice, REPORTS};
use quorate_protocol::text::Name;
use quorate_protocol::types::{NodeId, Position};
use quorate_system::clock;
use quorate_system::poll::Deadline;
use quorate_system::thread::{lock, spawn};
use serde::de::{self, DeserializeOwned, Visitor};
use serde::{Deserializer, Serialize};

use crate::core::driver::{Driver, Notice};
use crate::network::session::Session;

/// How long another node may take for an answer, beyond the time limit of a probe.
pub const ANSWER_LIMIT: Duration = Duration::from_secs(6);
/// How long the voters may take to acknowledge a stop.
const STOP_NOTED_WITHIN: Duration = Duration::from_secs(1);
pub const NO_MASTER: &str = "there is no master to record it; `quorate status` shows why";

/// Takes a frame of a peer, and returns the frame of the answer if it is a question.
type FrameHandler = Arc<dyn Fn(&NodeId, &[u8]) -> Option<Vec<u8>> + Send + Sync>;

/// The channel for requests between nodes.
pub struct PeerRequests {
    driver: Arc<Driver>,
    /// By the name of the request.
    handlers: Mutex<BTreeMap<&'static str, FrameHandler>>,
    /// The position of the committed document. The driver takes this lock under its own.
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
        let follower = Arc::clone(&peers);
        driver.subscribe(move |notice| {
            if let Notice::Committed(document) = notice {
                *lock(&follower.committed) = document.position;
                follower.committed_changed.notify_all();
            }
        });
        peers
    }

    /// Passes the requests of the enum `R` to `handler`, each with its sender and its bytes. The
    /// handler returns the answer and its bytes, or none for a report.
    pub fn register<R: DeserializeOwned, A: Serialize>(
        &self,
        handler: impl Fn(&NodeId, R, &[u8]) -> Option<(A, Vec<u8>)> + Send + Sync + 'static,
    ) {
        let node = self.driver.name().clone();
        let handler: FrameHandler = Arc::new(move |peer, frame| match peer_link::decode(frame) {
            Ok((request, bytes)) => {
                let (answer, bytes) = handler(peer, request, bytes)?;
                Some(peer_link::encode(&answer, &bytes))
            }
            Err(error) => Some(refusal(format!("{node} got {error}"))),
        });
        for name in variant_names::<R>() {
            let other = lock(&self.handlers).insert(name, Arc::clone(&handler));
            assert!(other.is_none(), "the request `{name}` has one handler");
        }
    }

    /// Begins to accept the sessions of peers. Called once, after all handlers are registered.
    pub(crate) fn listen(self: &Arc<Self>) {
        if let Some(network) = self.driver.network() {
            let peers = Arc::clone(self);
            network.set_link_handler(Box::new(move |peer, frame| peers.serve(peer, frame)));
        }
    }

    /// Takes a frame of `peer`, and returns the answer if it is a question.
    pub fn serve(&self, peer: &NodeId, frame: &[u8]) -> Option<Vec<u8>> {
        let name = peer_link::request_name(frame).unwrap_or_default();
        let handler = lock(&self.handlers).get(name).cloned();
        match handler {
            Some(handler) => handler(peer, frame),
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

    /// Opens a session with `peer`, for reports.
    pub fn connect(&self, peer: &NodeId) -> Result<Session, String> {
        self.driver.network().ok_or("this node is still starting")?.open_peer_link(peer)
    }

    /// Asks a node, which may be this one. Returns its answer with its bytes.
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
        let (answer, bytes) = peer_link::decode(&frame).map_err(|it| no_answer(it.to_string()))?;
        Ok((answer, bytes.to_vec()))
    }

    /// Asks all `nodes` at once. Returns the outcomes that are known within `limit`.
    pub fn ask_each<A: DeserializeOwned + Send + 'static>(
        self: &Arc<Self>,
        nodes: &[Name],
        request: impl Serialize + Send + Sync + 'static,
        limit: Duration,
    ) -> BTreeMap<Name, Result<A, String>> {
        let (answers, answered) = bounded(nodes.len());
        let request = Arc::new(request);
        for node in nodes {
            let peers = Arc::clone(self);
            let request = Arc::clone(&request);
            let name = node.clone();
            let answers = answers.clone();
            let started = spawn("ask", move || {
                let answer = peers.ask(&name, &*request, &[], limit).map(|(answer, _)| answer);
                // This fails only if the answer is too late.
                answers.send((name, answer)).ok();
            });
            if let Err(error) = started {
                log::warn!("cannot send a request to {node}: {error}");
            }
        }
        drop(answers);
        let deadline = Deadline::after(limit);
        std::iter::from_fn(|| answered.recv_timeout(deadline.left()).ok()).collect()
    }

    /// Asks the master, which may be this node.
    pub fn ask_master<A: DeserializeOwned>(&self, request: &impl Serialize) -> Result<A, String> {
        let answer = self.ask(&self.master()?, request, &[], ANSWER_LIMIT);
        answer.map(|(answer, _)| answer)
    }

    /// The node that takes requests for the master: the one that has confirmed this node's document
    /// within two heartbeats, or else the holder of the lease.
    pub fn master(&self) -> Result<Name, String> {
        let now = clock::now();
        let snapshot = self.driver.snapshot();
        if self.driver.lease().term_at(now).is_some() {
            return Ok(self.driver.name().as_str().into());
        }
        let confirming = self.driver.last_confirmation().filter(|heard| {
            let age = Duration::from_nanos(now.boot_ns.saturating_sub(heard.at.boot_ns));
            heard.is_acting && age <= snapshot.place.heartbeat * 2
        });
        let master = confirming.map(|heard| heard.master).or_else(|| snapshot.lease_holder.clone());
        Ok(master.ok_or(NO_MASTER)?.as_str().into())
    }

    /// Waits at most `limit` until this node knows that `position` is committed.
    pub fn await_position(&self, position: Position, limit: Duration) {
        let is_behind = |committed: &mut Position| *committed < position;
        drop(self.committed_changed.wait_timeout_while(lock(&self.committed), limit, is_behind));
    }

    /// Before this daemon exits: announces to `voters` that it stops cleanly (M8, M10).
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

    fn exchange(&self, node: &str, frame: &[u8], limit: Duration) -> Result<Vec<u8>, String> {
        let peer = NodeId::new(node).ok_or("that is not a node name")?;
        if peer == *self.driver.name() {
            return Ok(self.serve(&peer, frame).expect("it is a question"));
        }
        let deadline = Deadline::after(limit);
        let mut session = self.connect(&peer)?;
        let answer = session.send_bytes(frame).and_then(|()| session.receive_bytes(deadline));
        answer.map_err(|error| error.to_string())
    }
}

fn refusal(why: String) -> Vec<u8> {
    peer_link::encode(&PeerAnswer::Refused(why), &[])
}

/// The names of the variants of the enum `R` in JSON.
fn variant_names<R: DeserializeOwned>() -> &'static [&'static str] {
    let mut names: &[&str] = &[];
    let is_decoded = R::deserialize(VariantNames(&mut names)).is_ok();
    assert!(!is_decoded && !names.is_empty(), "requests are the variants of an enum");
    names
}

/// A deserializer without input. It notes the variants that an enum declares to it.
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
