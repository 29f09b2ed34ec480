//! Formats for remote administration: the start of an operator's session, and the operator's key
//! file.
//!
//! After the TLS handshake, the node sends one [`Greeting`]. If the greeting admits the operator,
//! the rest of the session uses the protocol of the control socket.

use quorate_protocol::membership::ClusterConfig;
use quorate_protocol::types::{Hash, NodeId};
use serde::{Deserialize, Serialize};

/// ALPN protocol id of an operator's session, with its version.
pub const PROTOCOL: &[u8] = b"quorate-operator/1";

/// A node's decision whether to accept an operator's session. It is sent as one byte in a frame of
/// the class `Welcome`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[repr(u8)]
pub enum Greeting {
    /// The operator is accepted, and may send requests.
    Admitted = b'+',
    /// cluster.yaml lists no operator with the client's key.
    Unknown = b'-',
    /// The node is starting, or has too many sessions.
    Busy = b'~',
}

impl Greeting {
    /// Decodes the payload of the frame. Bytes after the first are ignored, so that later releases
    /// can append data.
    pub fn decode(payload: &[u8]) -> Option<Self> {
        let first = *payload.first()?;
        [Self::Admitted, Self::Unknown, Self::Busy]
            .into_iter()
            .find(|greeting| *greeting as u8 == first)
    }
}

/// An operator's key file, as JSON.
#[derive(Serialize, Deserialize)]
pub struct KeyFile {
    /// The operator's name, for display only. Nodes identify an operator by the key.
    pub operator: NodeId,
    /// The private key, as PEM.
    pub private_key: String,
    /// The only nodes that the client trusts.
    pub nodes: Vec<KnownNode>,
}

/// A node in a key file.
#[derive(Debug, Serialize, Deserialize)]
pub struct KnownNode {
    /// The node's name.
    pub id: NodeId,
    /// The node's address.
    pub address: String,
    /// The fingerprint of the node's key and, during a key rotation, that of its next key.
    pub keys: Vec<Hash>,
}

impl KeyFile {
    /// Creates a key file that trusts all members in `config`.
    pub fn new(operator: NodeId, private_key: String, config: &ClusterConfig) -> Self {
        let nodes = config.members.all().map(|member| KnownNode {
            id: member.id.clone(),
            address: member.address.to_string(),
            keys: member.pins().map(|pin| Hash(pin.0)).collect(),
        });
        Self { operator, private_key, nodes: nodes.collect() }
    }

    /// Returns the contents of the key file.
    pub fn encode(&self) -> String {
        serde_json::to_string(self).expect("names and text always serialize") + "\n"
    }
}

/// An operator, as listed by `quorate operator list --json`, which prints one object per line.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct OperatorReport {
    /// Always 1.
    pub schema: u32,
    /// The operator's name.
    pub name: String,
    /// `read`, `operate` or `admin`.
    pub permission: String,
    /// The fingerprint of the operator's key, or a placeholder if the operator has no key.
    pub key: String,
    /// Whether the operator has a password for the web interface.
    pub password: bool,
}
