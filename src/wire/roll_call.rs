//! The *roll call*, in which a node without a state asks another node of `--peers` whether that
//! node has a state. The question and the answer are one frame of JSON each.
//!
//! Each side proves the shared secret with an HMAC of the TLS session's number, so a proof cannot
//! be replayed or relayed. The proof also covers the side, so it cannot be reflected. The client
//! proves first: a stranger who connects to a node gets nothing to test guesses against.

use std::fmt;

use aws_lc_rs::digest::{SHA256, digest};
use aws_lc_rs::hmac;
use quorate_protocol::membership::ClusterConfig;
use quorate_protocol::types::{Hash, NodeId};
use quorate_settings::peer_list::PeerList;
use serde::{Deserialize, Serialize};

use crate::proof::SessionNumber;
use crate::token::Token;

/// The ALPN protocol id of the roll call, including its version.
pub const PROTOCOL: &[u8] = b"quorate-roll-call/1";
/// The minimum length of the secret, in characters.
pub const SECRET_MIN: usize = 16;

#[derive(Debug, Serialize, Deserialize)]
pub struct RollCall {
    pub proof: Hash,
    /// The asking node.
    pub node: NodeId,
    /// The [`digest_of`] the asking node's list.
    pub list: Hash,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum RollAnswer {
    /// The answering node has another secret, or none. Nothing authenticates this answer, so it
    /// only ever explains a wait.
    Unproved { is_member: bool },
    /// The node `node` has accepted the client's proof, and proves the secret in turn.
    Proved { proof: Hash, node: NodeId, has_same_list: bool, attendance: Attendance },
}

/// What a node reports about itself in a roll call.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Attendance {
    /// The node has no state.
    Waiting {
        /// Whether the node has found the client's own key at the first address of the list.
        reaches_founder: bool,
        /// Whether the node has met a member of a cluster, and so takes part in no founding.
        #[serde(default)]
        has_met_member: bool,
    },
    /// The node belongs to the cluster with the name `cluster`.
    Member {
        cluster: String,
        /// The join token, if the client has the same list and has not completed its join.
        token: Option<String>,
    },
}

/// The side of a session that makes a proof.
#[derive(Clone, Copy, Debug)]
pub enum Prover {
    Client,
    Server,
}

impl Prover {
    fn message(self, session: &SessionNumber) -> Vec<u8> {
        let context = match self {
            Self::Client => b"quorate roll call 1 client",
            Self::Server => b"quorate roll call 1 server",
        };
        [&context[..], session].concat()
    }
}

/// The secret that the nodes of `--peers` share. Debug output hides it.
#[derive(Clone)]
pub struct FoundingSecret {
    key: hmac::Key,
    length: usize,
}

impl FoundingSecret {
    /// Returns `None` if `text`, without the white space around it, is too short.
    pub fn new(text: &str) -> Option<Self> {
        let text = text.trim();
        let is_long_enough = text.chars().count() >= SECRET_MIN;
        is_long_enough.then(|| Self::of(text.as_bytes()))
    }

    fn of(bytes: &[u8]) -> Self {
        Self { key: hmac::Key::new(hmac::HMAC_SHA256, bytes), length: bytes.len() }
    }

    pub fn is_in(&self, text: &str) -> bool {
        let own = self.derive::<32>(b"");
        text.as_bytes().windows(self.length).any(|part| Self::of(part).derive(b"") == own)
    }

    pub fn prove(&self, prover: Prover, session: &SessionNumber) -> Hash {
        Hash(self.derive(&prover.message(session)))
    }

    /// Verifies `proof` in constant time.
    pub fn is_proved_by(&self, proof: &Hash, prover: Prover, session: &SessionNumber) -> bool {
        hmac::verify(&self.key, &prover.message(session), &proof.0).is_ok()
    }

    /// Returns the token with which `node` joins the cluster of `config`. The token is derived
    /// rather than stored, so that no crash loses it.
    pub fn token(&self, config: &ClusterConfig, node: &NodeId) -> Token {
        let context: &[u8] = b"quorate roll call 1 invite";
        let message = [context, &config.cluster.0, node.as_str().as_bytes()].concat();
        Token::new(config, std::slice::from_ref(node), self.derive(&message))
    }

    /// Returns the first `N` bytes of the HMAC of `message`.
    fn derive<const N: usize>(&self, message: &[u8]) -> [u8; N] {
        *hmac::sign(&self.key, message).as_ref().first_chunk().expect("at most 32 bytes are needed")
    }
}

impl fmt::Debug for FoundingSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("FoundingSecret")
    }
}

/// Returns the hash by which nodes compare their lists. A whole list may not fit into a request.
pub fn digest_of(list: &PeerList) -> Hash {
    let sum = digest(&SHA256, list.to_string().as_bytes());
    Hash(sum.as_ref().try_into().expect("a SHA-256 has 32 bytes"))
}
