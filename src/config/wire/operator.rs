//! Formats of remote administration: the start of an operator's session, and the key file.
//!
//! After the TLS handshake the node sends one [`Greeting`]. If that admits the operator, the rest
//! of the session is the protocol of the control socket.

use quorate_protocol::membership::ClusterConfig;
use quorate_protocol::types::{Hash, NodeId};
use serde::{Deserialize, Serialize};

/// ALPN protocol id of an operator's session, with its version.
pub const PROTOCOL: &[u8] = b"quorate-operator/1";

/// A node's decision about a session: one byte in a frame of the class `Welcome`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[repr(u8)]
pub enum Greeting {
    /// Requests may follow.
    Admitted = b'+',
    /// The document lists no operator with this key.
    Unknown = b'-',
    /// The node is starting, or has too many sessions.
    Busy = b'~',
}

impl Greeting {
    /// Decodes the payload of the frame. What a later release appends is ignored.
    pub fn decode(payload: &[u8]) -> Option<Self> {
        let first = *payload.first()?;
        [Self::Admitted, Self::Unknown, Self::Busy].into_iter().find(|it| *it as u8 == first)
    }
}

/// An operator's key file, as JSON.
#[derive(Serialize, Deserialize)]
pub struct KeyFile {
    /// The operator's name, for people. Nodes go by the key.
    pub operator: NodeId,
    /// The private key, as PEM.
    pub private_key: String,
    /// The only nodes that the client trusts.
    pub nodes: Vec<KnownNode>,
}

/// A node in a key file.
#[derive(Debug, Serialize, Deserialize)]
pub struct KnownNode {
    /// Its name.
    pub id: NodeId,
    /// Its address.
    pub address: String,
    /// The fingerprints of its key and, during a rotation, of its next one.
    pub keys: Vec<Hash>,
}

impl KeyFile {
    /// The key file that trusts the members in `config`.
    pub fn new(operator: NodeId, private_key: String, config: &ClusterConfig) -> Self {
        let nodes = config.members.all().map(|member| KnownNode {
            id: member.id.clone(),
            address: member.address.to_string(),
            keys: member.pins().map(|pin| Hash(pin.0)).collect(),
        });
        Self { operator, private_key, nodes: nodes.collect() }
    }

    /// The text of the file.
    pub fn encode(&self) -> String {
        serde_json::to_string(self).expect("names and text always serialize") + "\n"
    }
}

/// One operator, `quorate operator list --json`: one object per line.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct OperatorReport {
    /// Always 1.
    pub schema: u32,
    /// Its name.
    pub name: String,
    /// `read`, `operate` or `admin`.
    pub permission: String,
    /// The fingerprint of its key; a placeholder if it has none.
    pub key: String,
    /// Whether it has a password for the web interface.
    pub password: bool,
}
