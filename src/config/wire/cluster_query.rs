//! Query from a node to a member that may not know it: does that member belong to this cluster, and
//! which document does it have? One small frame each way.
//! Only a caller that names the cluster gets details. The cluster's id is never sent: the query
//! carries a hash of it that is valid in one session only.

use std::fmt::Display;

use quorate_protocol::founding::Lineage;
use quorate_protocol::meeting::{Tag, Verdict};
use quorate_protocol::recovery::Recovery;
use quorate_protocol::types::{ClusterId, Hash, NodeId, StorageId, Term};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::wire::codec::{WireError, hash_of, quoted};
use crate::wire::proof::SessionNumber;
use crate::wire::state_metadata::Former;

/// ALPN protocol id of such a query, with its version.
pub const PROTOCOL: &[u8] = b"quorate-cluster/1";
/// Prefix of everything hashed to name a cluster.
const CONTEXT: &[u8] = b"quorate cluster 1";
/// Prefix of everything hashed to name a disk.
const DISK_CONTEXT: &[u8] = b"quorate cluster disk 1";
/// Prefix of everything hashed for a tag.
const TAG_CONTEXT: &[u8] = b"quorate cluster tag 1";

/// Who asks, and about which cluster.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ClusterQuery {
    /// Hash of the cluster's id and the session number.
    pub cluster: Hash,
    /// Hash of the session number and the storage id that the asking node's document lists for the
    /// queried member. Only that document contains the storage id.
    pub yours: Hash,
    /// The asking node.
    pub node: NodeId,
    pub storage: StorageId,
    pub document: Lineage,
    /// Its own cluster, if that was made by force from the one it asks about.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub successor: Option<Successor>,
    /// The sender's own cluster, which was recovered by force and has ended (R101, R103).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ended: Option<Tag>,
    /// The recovery to which the sender's cluster has yielded (R101).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub yielded_to: Option<Tag>,
}

/// A cluster that a forced recovery made from the one that is asked about.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Successor {
    /// The hash of its id and the session's number.
    pub cluster: Hash,
    pub generation: u64,
    /// The term that its document names.
    pub began: Term,
    /// The term of its newest document.
    pub newest: Term,
    /// Whether the node that says this has ended for another cluster already.
    #[serde(default)]
    pub has_ended: bool,
    /// Identifies it in every session. Releases before 0.7 send none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tag: Option<Tag>,
    /// Whether `forced` was removed there, and all its voters wait for a verdict.
    #[serde(default)]
    pub is_complete: bool,
}

impl Successor {
    /// What distinguishes it from another recovery.
    pub fn recovery(&self) -> Recovery {
        Recovery { began: self.began, newest: self.newest }
    }
}

/// Answer of the queried member.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ClusterAnswer {
    /// It belongs to another cluster.
    Other,
    /// Its cluster was created from that one by a forced recovery.
    Recovered {
        generation: u64,
        /// The highest term it has seen.
        term: Term,
        /// More about it.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        successor: Option<Successor>,
        /// The hash of the disk that the former document lists for the asking node, and the
        /// session's number: shows a node whose key is new to the other side that it knows it.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        yours: Option<Hash>,
    },
    /// It belongs to that cluster.
    Same(SameCluster),
}

/// The answer of a member of the same cluster.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SameCluster {
    /// Its storage id; all zeros if the query did not name it.
    pub storage: StorageId,
    /// Whether its document lists the asking node, by key or by storage id.
    pub lists_you: bool,
    /// Whether it lists that node as an observer, which has no vote. Releases up to 0.2.0 do not
    /// send it.
    #[serde(default)]
    pub as_observer: bool,
    /// The current master, if it knows one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub master: Option<NodeId>,
    /// Its answer to the recovery that asks. Releases before 0.7 send none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub verdict: Option<Verdict>,
    /// The clusters that forced recoveries made this one from; for members only.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub formers: Vec<Former>,
    pub document: Lineage,
}

impl SameCluster {
    /// A release before 0.7 never yields: it continues if it has a master.
    pub fn verdict(&self) -> Verdict {
        let by_master = if self.master.is_some() { Verdict::Continues } else { Verdict::NoMaster };
        self.verdict.unwrap_or(by_master)
    }
}

/// Identifies a recovered cluster without revealing its id.
pub fn tag_of(cluster: ClusterId) -> Tag {
    hash_of(&[TAG_CONTEXT, &cluster.0].concat())
}

/// Hash that names `cluster` in this session.
pub fn named(cluster: ClusterId, session: &SessionNumber) -> Hash {
    hash_of(&[CONTEXT, &cluster.0, session].concat())
}

/// Hash that names a disk in this session.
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
