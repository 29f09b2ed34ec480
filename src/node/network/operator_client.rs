//! The operator's side of `--host`: creates a key, and connects to a node with it.

use std::os::unix::net::UnixStream;
use std::sync::Arc;

use quorate_config::settings::address::with_default_port;
use quorate_config::wire::operator::{Greeting, KeyFile};
use quorate_protocol::types::{NodeId, Pin};
use quorate_system::poll::Deadline;
use quorate_system::thread::spawn;
use rustls::ClientConfig;

use crate::network::connect::{AddressHistory, ConnectOptions, Dialer, Sources};
use crate::network::session::{HANDSHAKE_LIMIT, Session};
use crate::network::tls::{self, Keys};

/// The port of a host that is given without one.
const PORT_DEFAULT: u16 = 9901;

/// Why there is no session. No request was sent.
#[derive(Debug)]
pub enum RemoteError {
    /// The node cannot be reached, or does not support operators.
    Unreachable(String),
    /// One side does not trust the other's key.
    Denied(String),
    /// The node has no room for the session now.
    Busy,
}

/// A new private key as PEM, and its fingerprint.
pub fn new_key(name: &NodeId) -> (String, Pin) {
    let keys = Keys::generate(name);
    (keys.to_pem(), keys.pin())
}

/// Connects to `host`: a node of the key file, which must have its own key, or an address, at which
/// any of them may answer. The stream carries the protocol of the control socket.
pub fn connect(file: &KeyFile, host: &str) -> Result<UnixStream, RemoteError> {
    let (address, nodes) = match file.nodes.iter().find(|node| node.id.as_str() == host) {
        Some(node) => (node.address.clone(), std::slice::from_ref(node)),
        None => (with_port(host), &file.nodes[..]),
    };
    let pins = nodes.iter().flat_map(|node| &node.keys).map(|hash| Pin(hash.0)).collect();
    let config = Keys::from_pem(file.private_key.as_bytes(), &file.operator)
        .and_then(|keys| tls::operating(&keys, pins).map_err(|error| error.to_string()))
        .map_err(|why| RemoteError::Denied(format!("the private key is damaged: {why}")))?;
    let mut session = dial(&address, &config)?;
    if !session.is_for_operator() {
        return Err(unreachable("its release does not support --host: upgrade it"));
    }
    match session.receive_greeting(Deadline::after(HANDSHAKE_LIMIT)).map_err(unreachable)? {
        Greeting::Admitted => {}
        Greeting::Busy => return Err(RemoteError::Busy),
        Greeting::Unknown => {
            return Err(RemoteError::Denied(format!(
                "its cluster.yaml does not list this key of {}: was it revoked? See `quorate \
                 operator list` on a node",
                file.operator
            )));
        }
    }
    let (ours, theirs) = UnixStream::pair().map_err(unreachable)?;
    // When the relay fails, the stream ends, and its reader reports that.
    spawn("relay", move || session.relay(&theirs, &|| true).ok()).map_err(unreachable)?;
    Ok(ours)
}

fn with_port(host: &str) -> String {
    with_default_port(host, PORT_DEFAULT)
}

/// A session with the first of the name's addresses at which an expected key answers.
fn dial(address: &str, config: &Arc<ClientConfig>) -> Result<Session, RemoteError> {
    let options = ConnectOptions {
        sources: &Sources::default(),
        user_timeout: HANDSHAKE_LIMIT,
        outbox: None,
    };
    let mut dialer =
        Dialer::new(address, &AddressHistory::default(), options).map_err(unreachable)?;
    let mut other_key = None;
    loop {
        let socket = match dialer.connect() {
            Ok((socket, _)) => Arc::new(socket),
            Err(why) => return Err(other_key.map_or_else(|| unreachable(why), RemoteError::Denied)),
        };
        let mut session = Session::calling(socket, Arc::clone(config)).map_err(unreachable)?;
        match session.handshake(Deadline::after(HANDSHAKE_LIMIT)) {
            Ok(_) => return Ok(session),
            Err(ending) if ending.is_wrong_key() => other_key = Some(ending.to_string()),
            Err(ending) => return Err(unreachable(ending)),
        }
    }
}

fn unreachable(why: impl ToString) -> RemoteError {
    RemoteError::Unreachable(why.to_string())
}
