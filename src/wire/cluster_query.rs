//! The cluster query. A node uses it to ask a peer whether both belong to the same cluster, and
//! which cluster.yaml the peer has. The peer does not need to know the asking node. The query and
//! the answer are one small frame each.
//!
//! The asking node gets details only if it proves that it knows the cluster's id. The id itself is
//! never sent. Instead, the query carries a hash of the id and of a secret number that only the two
//! ends of the TLS session know.
//!
//! The query is also used after a forced recovery, in which an operator creates a new cluster (the
//! "recovered cluster") from the survivors of an old one. If nodes of both clusters meet later, the
//! query determines which cluster continues.

use std::fmt::Display;

use quorate_protocol::founding::Lineage;
use quorate_protocol::meeting::{Tag, Verdict};
use quorate_protocol::recovery::Recovery;
use quorate_protocol::types::{ClusterId, Hash, NodeId, StorageId, Term};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::codec::{WireError, hash_of, quoted};
use crate::proof::SessionNumber;
use crate::state_metadata::Former;

/// The ALPN protocol id of the cluster query, including its version.
pub const PROTOCOL: &[u8] = b"quorate-cluster/1";
/// The domain separation prefix for the hash of a cluster id.
const CONTEXT: &[u8] = b"quorate cluster 1";
/// The domain separation prefix for the hash of a storage id.
const DISK_CONTEXT: &[u8] = b"quorate cluster disk 1";
/// The domain separation prefix for the tag of a cluster.
const TAG_CONTEXT: &[u8] = b"quorate cluster tag 1";

/// A cluster query. It identifies the sender, and the cluster that the sender asks about.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ClusterQuery {
    /// Identifies the cluster that the sender asks about, without revealing its id. It is a hash of
    /// that id and of a secret number that only the two ends of this TLS session know.
    pub cluster: Hash,
    /// Proof that the sender has a copy of the receiver's cluster.yaml. Only that file reveals the
    /// receiver's storage id, and the proof is a hash of that id and of a secret number from this
    /// TLS session.
    pub yours: Hash,
    /// The asking node.
    pub node: NodeId,
    /// The storage id of the asking node. It is all zeros if that node does not know the receiver's
    /// key, because the receiver then has to prove that it knows the id already.
    pub storage: StorageId,
    /// A summary of the asking node's cluster.yaml.
    pub document: Lineage,
    /// Describes the sender's own cluster. It is set only if that cluster is the result of a forced
    /// recovery of the cluster that this query asks about.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub successor: Option<Successor>,
    /// Set if the sender's cluster came from a forced recovery, but has since been given up. The
    /// value is a hash that identifies that cluster (R101, R103).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ended: Option<Tag>,
    /// Set if an operator has created a new cluster in a forced recovery, and the sender's cluster
    /// has stopped in its favour. The value is a hash that identifies the new cluster (R101).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub yielded_to: Option<Tag>,
}

/// Describes a recovered cluster: one that a forced recovery created from the cluster named in the
/// query.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Successor {
    /// Identifies the recovered cluster without revealing its id. It is a hash of that id and of a
    /// secret number that only the two ends of this TLS session know.
    pub cluster: Hash,
    pub generation: u64,
    /// The first term of the recovered cluster, as written in its cluster.yaml.
    pub began: Term,
    /// The term of the recovered cluster's newest cluster.yaml.
    pub newest: Term,
    /// Whether the sender has already abandoned this recovered cluster in favour of another
    /// cluster.
    #[serde(default)]
    pub has_ended: bool,
    /// A hash that identifies the recovered cluster and, unlike `cluster`, is the same in every
    /// session.
    pub tag: Tag,
    /// Whether the forced recovery is complete: the recovered cluster has had a master, and an
    /// operator has removed the `forced` line from its cluster.yaml.
    #[serde(default)]
    pub is_complete: bool,
}

impl Successor {
    /// Returns the first and the newest election term of the recovered cluster. If two separate
    /// forced recoveries were made from the same old cluster, comparing these terms decides which
    /// of the new clusters takes precedence.
    pub fn recovery(&self) -> Recovery {
        Recovery { began: self.began, newest: self.newest }
    }
}

/// The answer to a `ClusterQuery`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ClusterAnswer {
    /// The answering node belongs to an unrelated cluster.
    Other,
    /// The answering node's cluster was created by a forced recovery from the cluster that was
    /// asked about.
    Recovered {
        generation: u64,
        /// The term of the recovered cluster's newest cluster.yaml.
        term: Term,
        /// Details about the recovered cluster.
        successor: Successor,
        /// Proof that the answering node was a member of the old cluster, for an asking node that
        /// does not recognize the answering node's key.
        ///
        /// Only the old cluster.yaml reveals the asking node's storage id. The proof is a hash of
        /// that id and of a secret number from this TLS session.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        yours: Option<Hash>,
    },
    /// The answering node belongs to the cluster that was asked about.
    Same(SameCluster),
}

/// The answer of a member of the same cluster.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SameCluster {
    /// The storage id of the answering node. It is disclosed only if the asking node has proved
    /// that it already knows this id (with `ClusterQuery::yours`). Otherwise this field is all
    /// zeros.
    pub storage: StorageId,
    /// Whether the answering node's cluster.yaml lists the asking node, by key or by storage id.
    pub lists_you: bool,
    /// Whether the asking node is listed as an observer, which has no vote.
    #[serde(default)]
    pub as_observer: bool,
    /// The current master, if the answering node knows one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub master: Option<NodeId>,
    /// Whether the answering node's cluster keeps running, or stops in favour of the asking node's
    /// cluster. It is set only if the asking node's cluster was created by a forced recovery.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub verdict: Option<Verdict>,
    /// The earlier clusters that this cluster replaced through forced recoveries. The list is sent
    /// only to members.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub formers: Vec<Former>,
    /// A summary of the answering node's cluster.yaml.
    pub document: Lineage,
}

impl SameCluster {
    /// Returns whether the answering node's cluster keeps running, or stops in favour of the
    /// recovered cluster that sent the query.
    ///
    /// An asking node that has proved nothing gets no verdict. The result is then `Continues` if
    /// the answering node knows a master, and `NoMaster` otherwise.
    pub fn verdict(&self) -> Verdict {
        let by_master = if self.master.is_some() { Verdict::Continues } else { Verdict::NoMaster };
        self.verdict.unwrap_or(by_master)
    }
}

/// Returns a hash that identifies a recovered cluster without revealing its id.
pub fn tag_of(cluster: ClusterId) -> Tag {
    hash_of(&[TAG_CONTEXT, &cluster.0].concat())
}

/// Returns a hash that identifies `cluster` within one TLS session only.
pub fn named(cluster: ClusterId, session: &SessionNumber) -> Hash {
    hash_of(&[CONTEXT, &cluster.0, session].concat())
}

/// Returns a hash that identifies the storage id `storage` within one TLS session only.
pub fn disk_named(storage: StorageId, session: &SessionNumber) -> Hash {
    hash_of(&[DISK_CONTEXT, &storage.0, session].concat())
}

/// Encodes a query or an answer.
pub fn encode(value: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec(value).expect("names and numbers always serialize")
}

/// Decodes the output of [`encode`].
pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, WireError> {
    let malformed = |error: &dyn Display| WireError::Malformed(quoted(error));
    serde_json::from_slice(bytes).map_err(|error| malformed(&error))
}
