//! Proof that a node has a join token, valid in one TLS session only.
//! The document stores a hash of the public key, from which no proof can be made.
//!
//! The token's secret is the seed of an Ed25519 key. The proof consists of the public key and its
//! signature of a number that is exported from this TLS session.

use std::fmt;

use quorate_protocol::types::{ClusterId, Hash};
use ring::digest::{SHA256, digest};
use ring::signature::{ED25519, Ed25519KeyPair, KeyPair, UnparsedPublicKey};
use serde::{Deserialize, Serialize};

use crate::wire::token::{InviteId, Secret, Token, wipe};

/// Label under which the session number is exported (RFC 5705).
pub const EXPORT_LABEL: &[u8] = b"EXPORTER-quorate-join-1";
/// Prefix of everything that is signed or hashed here.
const CONTEXT: &[u8] = b"quorate join 1";

/// A number that only the two ends of a TLS session know.
pub type SessionNumber = [u8; 32];

/// A public key and its signature of the session number, hexadecimal.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Proof {
    /// The token's public key.
    pub key: Hash,
    /// The first half of the signature.
    pub signature: Hash,
    /// The second half.
    pub rest: Hash,
}

impl fmt::Debug for Proof {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Proof")
    }
}

impl Proof {
    /// Proves in this session that the caller has `token`.
    pub fn of(token: &Token, session: &SessionNumber) -> Self {
        let pair = pair(token.cluster, token.invite, &token.secret);
        let signature = pair.sign(&signed(session));
        let part = |from: usize| Hash(std::array::from_fn(|at| signature.as_ref()[from + at]));
        Self { key: public(&pair), signature: part(0), rest: part(32) }
    }

    /// Whether it proves, in this session, the secret behind `hash`. Compares in constant time.
    pub fn shows(&self, hash: &Hash, session: &SessionNumber) -> bool {
        let signature = [self.signature.0, self.rest.0].concat();
        let is_signed =
            UnparsedPublicKey::new(&ED25519, self.key.0).verify(&signed(session), &signature);
        let claimed = hash_of(&self.key);
        let difference = claimed.0.iter().zip(&hash.0).fold(0, |all, (a, b)| all | (a ^ b));
        is_signed.is_ok() & (difference == 0)
    }
}

/// The hash of a token's secret that the document stores.
pub fn kept(cluster: ClusterId, invite: InviteId, secret: &Secret) -> Hash {
    hash_of(&public(&pair(cluster, invite, secret)))
}

fn pair(cluster: ClusterId, invite: InviteId, secret: &Secret) -> Ed25519KeyPair {
    let mut text = [CONTEXT, &cluster.0, &invite.0, &secret.0].concat();
    let seed = digest(&SHA256, &text);
    wipe(&mut text);
    Ed25519KeyPair::from_seed_unchecked(seed.as_ref()).expect("32 bytes are a seed")
}

fn public(pair: &Ed25519KeyPair) -> Hash {
    Hash(pair.public_key().as_ref().try_into().expect("a public key has 32 bytes"))
}

fn hash_of(key: &Hash) -> Hash {
    let sum = digest(&SHA256, &[CONTEXT, &key.0].concat());
    Hash(sum.as_ref().try_into().expect("a SHA-256 has 32 bytes"))
}

fn signed(session: &SessionNumber) -> Vec<u8> {
    [CONTEXT, session].concat()
}
