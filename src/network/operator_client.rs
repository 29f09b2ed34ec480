//! The client side of `--host`. Generates an operator's key, and connects to a remote node with
//! that key.

use std::os::unix::net::UnixStream;
use std::sync::Arc;

use quorate_protocol::types::{NodeId, Pin};
use quorate_settings::address::with_default_port;
use quorate_system::poll::Deadline;
use quorate_system::thread::spawn;
use quorate_wire::operator::{Greeting, KeyFile};
use rustls::ClientConfig;

use crate::connect::{AddressHistory, ConnectOptions, Dialer, Sources};
use crate::session::{HANDSHAKE_LIMIT, Session};
use crate::tls::{self, Keys};

/// The port that is used if `--host` does not specify one.
const PORT_DEFAULT: u16 = 9901;

/// The reason why no session with the remote node could be opened. No request was sent.
#[derive(Debug)]
pub enum RemoteError {
    /// The node cannot be reached, or does not support operators.
    Unreachable(String),
    /// One side does not trust the other's key.
    Denied(String),
    /// The node cannot accept another session at the moment.
    Busy,
}

/// Generates a private key. Returns the key as PEM, and its fingerprint.
pub fn new_key(name: &NodeId) -> (String, Pin) {
    let keys = Keys::generate(name);
    (keys.to_pem(), keys.pin())
}

/// Connects to `host`, and returns a stream that speaks the same protocol as the local control
/// socket.
///
/// `file` is the operator's key file, which lists the nodes and their keys. If `host` names one of
/// those nodes, the server must have that node's key. Otherwise `host` is an address, and the
/// server may have the key of any listed node.
pub fn connect(file: &KeyFile, host: &str) -> Result<UnixStream, RemoteError> {
    // Choose the address to dial, and the node keys to accept there.
    let (address, nodes) = match file.nodes.iter().find(|node| node.id.as_str() == host) {
        Some(node) => (node.address.clone(), std::slice::from_ref(node)),
        None => (with_port(host), &file.nodes[..]),
    };
    let pins = nodes.iter().flat_map(|node| &node.keys).map(|hash| Pin(hash.0)).collect();
    let config = Keys::from_pem(file.private_key.as_bytes(), &file.operator)
        .and_then(|keys| tls::operating(&keys, pins).map_err(|error| error.to_string()))
        .map_err(|why| RemoteError::Denied(format!("the private key is damaged: {why}")))?;

    let mut session = dial(&address, &config)?;
    // The node's first frame says whether it admits this operator.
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

    // A thread copies the data between the TLS session and one end of a socket pair. A relay error
    // needs no handling here: it closes the stream, and the caller reports that when it reads.
    let (caller_end, relay_end) = UnixStream::pair().map_err(unreachable)?;
    let is_always_allowed = || true;
    spawn("relay", move || session.relay(&relay_end, &is_always_allowed).ok())
        .map_err(unreachable)?;
    Ok(caller_end)
}

fn with_port(host: &str) -> String {
    with_default_port(host, PORT_DEFAULT)
}

/// Tries the IP addresses of `address` in turn. Returns a session with the first server that proves
/// an expected key.
fn dial(address: &str, config: &Arc<ClientConfig>) -> Result<Session, RemoteError> {
    let options = ConnectOptions {
        sources: &Sources::default(),
        user_timeout: HANDSHAKE_LIMIT,
        outbox: None,
    };
    let mut dialer =
        Dialer::new(address, &AddressHistory::default(), options).map_err(unreachable)?;

    let mut wrong_key_error = None;
    loop {
        let socket = match dialer.connect() {
            Ok((socket, _)) => Arc::new(socket),
            Err(why) => {
                // No address is left. If a server answered with a wrong key, report that instead of
                // the connection error.
                return Err(wrong_key_error.map_or_else(|| unreachable(why), RemoteError::Denied));
            }
        };

        let mut session = Session::calling(socket, Arc::clone(config)).map_err(unreachable)?;
        match session.handshake(Deadline::after(HANDSHAKE_LIMIT)) {
            Ok(_) => return Ok(session),
            Err(ending) if ending.is_wrong_key() => wrong_key_error = Some(ending.to_string()),
            Err(ending) => return Err(unreachable(ending)),
        }
    }
}

fn unreachable(why: impl ToString) -> RemoteError {
    RemoteError::Unreachable(why.to_string())
}
