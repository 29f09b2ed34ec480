//! Backup file: what a cluster agreed on, without the identity of any disk. A header line with
//! format version and checksum, then one line of JSON, as in a state file.
//! It holds no key, vote or storage id, so a restored node cannot pass for the one that was backed
//! up.

use std::collections::BTreeSet;
use std::time::Duration;

use quorate_protocol::durable::{Document, Durable};
use quorate_protocol::encoding::nanoseconds;
use quorate_protocol::types::{ClusterId, NodeId, Term};
use serde::{Deserialize, Serialize};

use crate::wire::codec::ConfigParser;
use crate::wire::record::{self, RecordError, Stored};
use crate::wire::state_metadata::{Former, StateMetadata};

/// The format this release writes, and the only one it reads.
pub const VERSION: u32 = 1;

const MAGIC: &str = "quorate-backup";

/// Contents of a backup.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Backup {
    pub cluster: ClusterId,
    /// The cluster's generation.
    pub generation: u64,
    /// The node that made the backup.
    pub node: NodeId,
    /// Wall-clock time of the backup, for people only.
    pub made: String,
    /// The highest term that the node had seen.
    pub term: Term,
    /// The newest document that it had accepted.
    pub accepted: Document,
    /// The newest document that it knew to be committed.
    pub committed: Document,
    /// The longest promise that it had given or requested (R12).
    pub promise_high_water: Duration,
    /// The clusters from which forced recoveries created this one.
    pub formers: Vec<Former>,
    /// The voters that it reached only by callback.
    pub undialable: BTreeSet<NodeId>,
}

#[derive(Serialize, Deserialize)]
struct Content {
    cluster: ClusterId,
    generation: u64,
    node: NodeId,
    made: String,
    term: Term,
    accepted: Stored,
    committed: Stored,
    #[serde(rename = "promise_high_water_ns", with = "nanoseconds")]
    promise_high_water: Duration,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    formers: Vec<Former>,
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    undialable: BTreeSet<NodeId>,
}

impl Backup {
    /// The parts of `durable` and `marks` that do not identify a disk. `made` is the wall-clock
    /// time.
    pub fn of(durable: &Durable, marks: &StateMetadata, made: String) -> Self {
        Self {
            cluster: durable.identity.cluster,
            generation: durable.identity.generation,
            node: durable.identity.node.clone(),
            made,
            term: durable.term,
            accepted: durable.accepted.clone(),
            committed: durable.committed.clone(),
            promise_high_water: durable.promise_high_water,
            formers: marks.formers().cloned().collect(),
            undialable: marks.undialable.clone(),
        }
    }

    /// Whether `bytes` start like a backup.
    pub fn is_in(bytes: &[u8]) -> bool {
        bytes.starts_with(MAGIC.as_bytes())
    }

    /// Encodes the backup with its checksum.
    pub fn encode(&self) -> Vec<u8> {
        let Self { accepted, committed, .. } = self;
        let content = Content {
            cluster: self.cluster,
            generation: self.generation,
            node: self.node.clone(),
            made: self.made.clone(),
            term: self.term,
            accepted: Stored::of(accepted),
            committed: Stored::of(committed),
            promise_high_water: self.promise_high_water,
            formers: self.formers.clone(),
            undialable: self.undialable.clone(),
        };
        record::seal(MAGIC, VERSION, &content)
    }

    /// Decodes the output of [`Backup::encode`].
    pub fn decode(bytes: &[u8], parse_config: ConfigParser<'_>) -> Result<Self, RecordError> {
        let content: Content = record::unseal(MAGIC, VERSION, bytes)?;
        let accepted = content.accepted.document(None, parse_config)?;
        let committed = content.committed.document(None, parse_config)?;
        Ok(Self {
            cluster: content.cluster,
            generation: content.generation,
            node: content.node,
            made: content.made,
            term: content.term.max(accepted.position.term),
            accepted,
            committed,
            promise_high_water: content.promise_high_water,
            formers: content.formers,
            undialable: content.undialable,
        })
    }
}
