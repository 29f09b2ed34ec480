//! Parses large edited documents on a thread of their own, so that the heartbeats behind them in
//! the same session do not wait. The protocol accepts messages in any order.

use std::net::{Shutdown, TcpStream};
use std::sync::Arc;
use std::thread::JoinHandle;

use log::Level;
use quorate_config::wire::codec;
use quorate_protocol::effects::Input;
use quorate_protocol::membership::ClusterConfig;
use quorate_protocol::types::NodeId;
use quorate_system::thread::spawn;

use crate::events::logger::repeated;
use crate::input_sink::InputSink;
use crate::network::state::NetworkState;

/// A text of up to this many bytes is parsed where it is received.
const INLINE_BYTES_MAX: usize = 8 << 10;
/// Beyond this many documents of one session, its reader waits for the parser.
const PENDING_MAX: usize = 4;

/// The configuration in the text of a received document, as far as it is known at once.
pub(super) enum QuickConfig {
    Parsed(Result<ClusterConfig, String>),
    /// The text has to go to the [`DocumentParser`]. This is the configuration of another text.
    Placeholder(ClusterConfig),
}

impl QuickConfig {
    /// Each election (R18) and each new attachment repeats the text that the node has. That text
    /// is not parsed again.
    pub(super) fn of(body: &str, shared: &NetworkState) -> Self {
        match accepted_config(body, shared.delivery.as_ref()) {
            Some((config, true)) => Self::Parsed(Ok(config)),
            Some((config, false)) if body.len() > INLINE_BYTES_MAX => Self::Placeholder(config),
            Some(_) | None => Self::Parsed((shared.parse_config)(body)),
        }
    }
}

/// The configuration of the node's document, and whether `body` is the text of that.
fn accepted_config(body: &str, node: &dyn InputSink) -> Option<(ClusterConfig, bool)> {
    let accepted = node.cluster_state()?.accepted;
    Some((ClusterConfig::clone(&accepted.config), *accepted.body == *body))
}

/// The documents of one session that are being parsed, one after another.
#[derive(Default)]
pub(super) struct DocumentParser {
    last: Option<JoinHandle<()>>,
    /// Each pending document holds a reference.
    pending: Arc<()>,
}

impl DocumentParser {
    /// Decodes and delivers the message in `payload`. An invalid document ends the session.
    pub(super) fn submit(
        &mut self,
        payload: Vec<u8>,
        peer: &NodeId,
        socket: Arc<TcpStream>,
        shared: &NetworkState,
    ) {
        let join = |thread: JoinHandle<()>| thread.join().expect("a panic ends the process");
        if Arc::strong_count(&self.pending) > PENDING_MAX {
            self.last.take().into_iter().for_each(join);
        }
        let previous = self.last.take();
        let pending = Arc::clone(&self.pending);
        let node = Arc::clone(&shared.delivery);
        let parse = shared.parse_config;
        let from = peer.clone();
        let body = move || {
            let _pending = pending;
            previous.into_iter().for_each(join);
            // A master repeats a document that is not acknowledged yet.
            let config_of = |body: &str| match accepted_config(body, node.as_ref()) {
                Some((config, true)) => Ok(config),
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
