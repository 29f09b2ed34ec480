//! Parses a large cluster.yaml from a peer on a separate thread, so that later heartbeats in the
//! same session are not delayed.
//!
//! This can reorder messages, which the election protocol tolerates.

use std::net::{Shutdown, TcpStream};
use std::sync::Arc;
use std::thread::JoinHandle;

use log::Level;
use quorate_protocol::effects::Input;
use quorate_protocol::membership::ClusterConfig;
use quorate_protocol::types::NodeId;
use quorate_storage::input_sink::InputSink;
use quorate_system::logger::repeated;
use quorate_system::thread::spawn;
use quorate_wire::codec;

use crate::state::NetworkState;

/// The maximum size of a cluster.yaml that is parsed directly on the receiving thread.
const INLINE_BYTES_MAX: usize = 8 << 10;
/// The maximum number of pending documents per session. Beyond that, the session's reader waits for
/// the parser.
const PENDING_MAX: usize = 4;

/// The configuration of a received cluster.yaml, or a placeholder if parsing it would be slow.
pub(super) enum QuickConfig {
    Parsed(Result<ClusterConfig, String>),
    /// The text is too large to parse on this thread, and must be passed to the [`DocumentParser`].
    /// The rest of the message cannot be decoded without some configuration, so the value is this
    /// node's own configuration, as a stand-in.
    Placeholder(ClusterConfig),
}

impl QuickConfig {
    /// Returns the configuration for the text `body`, or a placeholder if parsing the text would be
    /// slow.
    ///
    /// A text that this node already has is not parsed again. That case is common, because the text
    /// is resent after every election (R18) and after every change of the records attached to it.
    pub(super) fn of(body: &str, shared: &NetworkState) -> Self {
        match accepted_config(body, shared.delivery.as_ref()) {
            Some(accepted) if accepted.has_same_text => Self::Parsed(Ok(accepted.config)),
            Some(accepted) if body.len() > INLINE_BYTES_MAX => Self::Placeholder(accepted.config),
            Some(_) | None => Self::Parsed((shared.parse_config)(body)),
        }
    }
}

/// This node's latest cluster.yaml, and whether a peer has sent the same text.
struct AcceptedConfig {
    config: ClusterConfig,
    /// Whether the peer's text equals this node's cluster.yaml. If so, `config` can be used without
    /// parsing the peer's text.
    has_same_text: bool,
}

/// Compares `body` with this node's latest cluster.yaml. Returns `None` if no node is running.
fn accepted_config(body: &str, node: &dyn InputSink) -> Option<AcceptedConfig> {
    let accepted = node.cluster_state()?.accepted;
    let config = ClusterConfig::clone(&accepted.config);
    Some(AcceptedConfig { config, has_same_text: *accepted.body == *body })
}

/// Parses the large documents of one session in the background, one after another.
#[derive(Default)]
pub(super) struct DocumentParser {
    /// The most recently started parser thread. Each thread waits for its predecessor.
    last: Option<JoinHandle<()>>,
    /// A reference count of the documents that are still being parsed. Each parser thread holds one
    /// clone of this `Arc`.
    pending: Arc<()>,
}

impl DocumentParser {
    /// Decodes the message in `payload` on a new thread, and delivers it to the node. If its
    /// document is invalid, the session's `socket` is shut down.
    pub(super) fn submit(
        &mut self,
        payload: Vec<u8>,
        peer: &NodeId,
        socket: Arc<TcpStream>,
        shared: &NetworkState,
    ) {
        // If too many documents are pending, wait until all are parsed. Joining the last parser
        // thread is enough, because each thread waits for its predecessor.
        //
        // `strong_count` is the number of pending documents, plus one for the reference in `self`.
        if Arc::strong_count(&self.pending) > PENDING_MAX {
            join(self.last.take());
        }

        let previous = self.last.take();
        let pending = Arc::clone(&self.pending);
        let node = Arc::clone(&shared.delivery);
        let parse = shared.parse_config;
        let from = peer.clone();

        let body = move || {
            // This document counts as pending until the thread ends.
            let _pending = pending;
            join(previous);

            // Skip the parse if this node already has the same text. That can happen because the
            // master resends a document until it is acknowledged.
            let config_of = |body: &str| match accepted_config(body, node.as_ref()) {
                Some(accepted) if accepted.has_same_text => Ok(accepted.config),
                Some(_) | None => parse(body),
            };
            match codec::decode(&payload, &config_of) {
                Ok(message) => node.deliver(Input::Received { from, message }),
                Err(error) => {
                    repeated(Level::Warn, format!("closing the connection of {from}: {error}"));
                    // Fails only if the session has ended already.
                    socket.shutdown(Shutdown::Both).ok();
                }
            }
        };

        match spawn("parse", body) {
            Ok(thread) => self.last = Some(thread),
            Err(error) => {
                repeated(Level::Warn, format!("dropped a cluster.yaml from {peer}: {error}"))
            }
        }
    }
}

/// Waits for a parser thread to end, if there is one.
fn join(thread: Option<JoinHandle<()>>) {
    if let Some(thread) = thread {
        thread.join().expect("a panic ends the process");
    }
}
