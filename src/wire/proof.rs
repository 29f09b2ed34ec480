//! Proof that a joining node has a join token. A proof is valid in one TLS session only.
//!
//! The token's secret is the seed of an Ed25519 key pair. A proof consists of the public key and a
//! signature over keying material that is exported from the TLS session. cluster.yaml stores only a
//! hash of the public key, so its readers cannot forge a proof.

use std::fmt;

use aws_lc_rs::digest::{SHA256, digest};
use aws_lc_rs::signature::{ED25519, Ed25519KeyPair, KeyPair, UnparsedPublicKey};
use quorate_protocol::types::{ClusterId, Hash};
use serde::{Deserialize, Serialize};

use crate::token::{InviteId, Secret, Token, wipe};

/// The label with which the `SessionNumber` is exported from the TLS session (RFC 5705).
pub const EXPORT_LABEL: &[u8] = b"EXPORTER-quorate-join-1";
/// The prefix of everything that this module signs or hashes, for domain separation.
const CONTEXT: &[u8] = b"quorate join 1";

/// Keying material exported from a TLS session. Only the two ends of the session know it.
pub type SessionNumber = [u8; 32];

/// Proof that a node has a join token. It consists of the public key that is derived from the
/// token, and a signature over the `SessionNumber`. The fields are not hashes: `Hash` merely serves
/// as a 32-byte value that is serialized as hexadecimal.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Proof {
    /// The token's public key.
    pub key: Hash,
    /// The first half of the signature.
    pub signature: Hash,
    /// The second half of the signature.
    pub rest: Hash,
}

impl fmt::Debug for Proof {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Proof")
    }
}

impl Proof {
    /// Creates the proof that the caller has `token`. The proof is valid only in the TLS session
    /// `session`.
    pub fn of(token: &Token, session: &SessionNumber) -> Self {
        let pair = key_pair(token.cluster, token.invite, &token.secret);
        let signature = pair.sign(&message_to_sign(session));
        let half_at = |from: usize| Hash(std::array::from_fn(|at| signature.as_ref()[from + at]));
        Self { key: public_key(&pair), signature: half_at(0), rest: half_at(32) }
    }

    /// Whether this proof is valid for `session`, and was made with the token whose hash is `hash`.
    /// The hashes are compared in constant time.
    pub fn shows(&self, hash: &Hash, session: &SessionNumber) -> bool {
        let signature = [self.signature.0, self.rest.0].concat();
        let verification = UnparsedPublicKey::new(&ED25519, self.key.0)
            .verify(&message_to_sign(session), &signature);

        // Compare in constant time, so that the running time reveals nothing about `hash`. That is
        // why this uses a fold and `&`, which do not short-circuit.
        let claimed = hash_of(&self.key);
        let difference = claimed.0.iter().zip(&hash.0).fold(0, |all, (a, b)| all | (a ^ b));
        verification.is_ok() & (difference == 0)
    }
}

/// Returns the hash that cluster.yaml stores for an invitation. It is the hash of the public key
/// derived from `secret`.
pub fn kept(cluster: ClusterId, invite: InviteId, secret: &Secret) -> Hash {
    hash_of(&public_key(&key_pair(cluster, invite, secret)))
}

/// Derives the key pair of a join token from its secret.
fn key_pair(cluster: ClusterId, invite: InviteId, secret: &Secret) -> Ed25519KeyPair {
    let mut text = [CONTEXT, &cluster.0, &invite.0, &secret.0].concat();
    let seed = digest(&SHA256, &text);
    wipe(&mut text);
    Ed25519KeyPair::from_seed_unchecked(seed.as_ref()).expect("32 bytes are a seed")
}

fn public_key(pair: &Ed25519KeyPair) -> Hash {
    Hash(pair.public_key().as_ref().try_into().expect("a public key has 32 bytes"))
}

fn hash_of(key: &Hash) -> Hash {
    let sum = digest(&SHA256, &[CONTEXT, &key.0].concat());
    Hash(sum.as_ref().try_into().expect("a SHA-256 has 32 bytes"))
}

fn message_to_sign(session: &SessionNumber) -> Vec<u8> {
    [CONTEXT, session].concat()
}
