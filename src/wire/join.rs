//! The request with which a new node joins a cluster using a token, and the answer to it. Each is
//! one frame. The daemon of the member that receives the request decides whether to admit the node.
//!
//! An answer is a line of JSON. If the node is admitted, the text of the committed cluster.yaml
//! follows that line.

use quorate_protocol::durable::Document;
use quorate_protocol::types::{ClusterId, NodeId, StorageId};
use serde::{Deserialize, Serialize};

use crate::attachment::replicated_text;
use crate::codec::{ConfigParser, Header, WireError, quoted};
use crate::proof::Proof;
use crate::token::InviteId;

/// The ALPN protocol id of a join session. It includes the version of the protocol.
pub const PROTOCOL: &[u8] = b"quorate-join/1";
/// The maximum length of a joining node's address, in bytes. It is enough for a DNS name and a
/// port.
pub(crate) const ADDRESS_MAX: usize = 262;

/// A request to join a cluster. It contains no key, because the node's key is the one that was
/// verified in the TLS handshake.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct JoinRequest {
    /// The cluster id from the join token.
    pub cluster: ClusterId,
    /// The invitation id from the join token, as printed by [`InviteId`].
    invite: String,
    /// The name that the node wants.
    pub node: NodeId,
    /// The address at which the other nodes can reach the joining node, as `host:port`.
    pub address: String,
    /// The id of the joining node's state directory.
    pub storage: StorageId,
    /// Proof that the joining node has the token.
    pub proof: Proof,
}

impl JoinRequest {
    pub fn new(
        cluster: ClusterId,
        invite: InviteId,
        node: NodeId,
        address: String,
        storage: StorageId,
        proof: Proof,
    ) -> Self {
        Self { cluster, invite: invite.to_string(), node, address, storage, proof }
    }

    /// Returns the id of the invitation, or `None` if it is malformed.
    pub fn invite(&self) -> Option<InviteId> {
        InviteId::from_hex(&self.invite)
    }

    /// Encodes the request.
    pub fn encode(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("names and numbers always serialize")
    }

    /// Decodes the output of [`JoinRequest::encode`].
    pub fn decode(bytes: &[u8]) -> Result<Self, WireError> {
        let malformed = |error: &dyn std::fmt::Display| WireError::Malformed(quoted(error));
        let request: Self = serde_json::from_slice(bytes).map_err(|error| malformed(&error))?;

        let is_plain = request.address.bytes().all(|byte| byte.is_ascii_graphic());
        if request.address.len() > ADDRESS_MAX || !is_plain {
            return Err(malformed(&"invalid address"));
        }
        if request.invite().is_none() {
            return Err(malformed(&"invalid invitation id"));
        }

        Ok(request)
    }
}

/// Answer to a request to join.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum JoinAnswer {
    /// The node is admitted. The value is the committed cluster configuration, which lists the node
    /// as a member.
    Welcome(Document),
    /// A temporary failure: either nothing was changed, or the outcome is unknown. The node may
    /// retry.
    Later(String),
    /// The request is rejected. The string is the error message. It reveals the real reason only to
    /// a node that has proved that it has a join token.
    No(String),
}

/// The JSON line with which an encoded `JoinAnswer` begins. For `Welcome`, the line holds only the
/// metadata of cluster.yaml, and the file's text follows the line.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum Line {
    Welcome { document: Header },
    Later { why: String },
    No { why: String },
}

impl JoinAnswer {
    /// Encodes the answer.
    pub fn encode(&self) -> Vec<u8> {
        let (line, body) = match self {
            Self::Welcome(document) => {
                (Line::Welcome { document: Header::of(document) }, Some(replicated_text(document)))
            }
            Self::Later(why) => (Line::Later { why: why.clone() }, None),
            Self::No(why) => (Line::No { why: why.clone() }, None),
        };

        let mut bytes = serde_json::to_vec(&line).expect("names and text always serialize");
        if let Some(body) = body {
            bytes.push(b'\n');
            bytes.extend(body.as_bytes());
        }
        bytes
    }

    /// Decodes the output of [`JoinAnswer::encode`].
    pub fn decode(bytes: &[u8], parse_config: ConfigParser<'_>) -> Result<Self, WireError> {
        let (line, body) = match bytes.iter().position(|byte| *byte == b'\n') {
            Some(end) => (&bytes[..end], Some(&bytes[end + 1..])),
            None => (bytes, None),
        };
        let line: Line =
            serde_json::from_slice(line).map_err(|error| WireError::Malformed(quoted(&error)))?;

        match (line, body) {
            (Line::Welcome { document }, Some(body)) => {
                document.with_body(body, parse_config).map(Self::Welcome)
            }
            (Line::Welcome { .. }, None) => Err(WireError::NoBody),
            (Line::Later { why }, None) => Ok(Self::Later(quoted(&why))),
            (Line::No { why }, None) => Ok(Self::No(quoted(&why))),
            (Line::Later { .. } | Line::No { .. }, Some(_)) => Err(WireError::Trailing),
        }
    }
}
