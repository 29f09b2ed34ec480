//! The format of a backup file, which holds the cluster's replicated state and the uptime history.
//! Like a state file, it has a header line with the format version and a checksum, followed by one
//! line of JSON.
//!
//! A backup contains neither the node's private key nor its vote or storage id, so a node that is
//! restored from it cannot impersonate the node that was backed up.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::time::Duration;

use quorate_protocol::durable::{Document, Durable};
use quorate_protocol::encoding::nanoseconds;
use quorate_protocol::types::{ClusterId, NodeId, Term};
use quorate_settings::extension::UptimeFiles;
use serde::{Deserialize, Serialize};

use crate::codec::ConfigParser;
use crate::record::{self, RecordError, Stored};
use crate::state_metadata::{Former, StateMetadata};

/// The format version that this release writes, and the only one that it reads.
pub const VERSION: u32 = 1;

/// The content of the `Request::Monitor` that makes a daemon write its uptime history to disk.
pub const SAVE_UPTIME: &str = "save-uptime";

const MAGIC: &str = "quorate-backup";

/// Contents of a backup.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Backup {
    pub cluster: ClusterId,
    /// The cluster's generation, which a forced recovery increases.
    pub generation: u64,
    /// The node that made the backup.
    pub node: NodeId,
    /// The wall-clock time of the backup. It is informational only.
    pub made: String,
    /// The highest term that the node had seen.
    pub term: Term,
    /// The newest cluster.yaml that the node had accepted.
    pub accepted: Document,
    /// The newest cluster.yaml that the node knew to be committed.
    pub committed: Document,
    /// The duration of the longest promise that the node had given as a voter, or asked for as
    /// master (R12). A promise is a voter's commitment not to vote for another master for that
    /// long.
    pub promise_high_water: Duration,
    /// The earlier clusters that this cluster replaced through forced recoveries.
    pub formers: Vec<Former>,
    /// The voters that this node could not dial. It could talk to them only over connections that
    /// they opened.
    pub undialable: BTreeSet<NodeId>,
    /// The node's uptime history.
    pub uptime: UptimeFiles,
}

/// The serialized form of `Backup`.
#[derive(Serialize, Deserialize)]
struct Content<'a> {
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
    #[serde(default, skip_serializing_if = "UptimeFiles::is_empty", with = "base64_files")]
    uptime: Cow<'a, UptimeFiles>,
}

impl Backup {
    /// Creates a backup from a node's state. It omits the parts that are specific to the node's
    /// disk, such as the vote and the storage id. `made` is the current wall-clock time. The
    /// uptime history is empty.
    pub fn of(durable: &Durable, metadata: &StateMetadata, made: String) -> Self {
        Self {
            cluster: durable.identity.cluster,
            generation: durable.identity.generation,
            node: durable.identity.node.clone(),
            made,
            term: durable.term,
            accepted: durable.accepted.clone(),
            committed: durable.committed.clone(),
            promise_high_water: durable.promise_high_water,
            formers: metadata.formers().cloned().collect(),
            undialable: metadata.undialable.clone(),
            uptime: UptimeFiles::new(),
        }
    }

    /// Returns whether `bytes` start with the magic string of a backup file.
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
            uptime: Cow::Borrowed(&self.uptime),
        };
        record::seal(MAGIC, VERSION, &content)
    }

    /// Decodes the output of [`Backup::encode`].
    pub fn decode(bytes: &[u8], parse_config: ConfigParser<'_>) -> Result<Self, RecordError> {
        let content: Content<'_> = record::unseal(MAGIC, VERSION, bytes)?;
        let accepted = content.accepted.document(None, parse_config)?;
        let committed = content.committed.document(None, parse_config)?;

        Ok(Self {
            cluster: content.cluster,
            generation: content.generation,
            node: content.node,
            made: content.made,
            // A node's term is never lower than the term of a cluster.yaml that it has accepted.
            term: content.term.max(accepted.position.term),
            accepted,
            committed,
            promise_high_water: content.promise_high_water,
            formers: content.formers,
            undialable: content.undialable,
            uptime: content.uptime.into_owned(),
        })
    }
}

/// Serializes each file as a string in Base64. The files can be large, so they are converted one at
/// a time.
mod base64_files {
    use std::borrow::Cow;
    use std::collections::BTreeMap;

    use base64ct::{Base64, Encoding};
    use serde::de::Error;
    use serde::{Deserialize, Deserializer, Serializer};

    use super::UptimeFiles;

    pub(super) fn serialize<S: Serializer>(files: &UptimeFiles, to: S) -> Result<S::Ok, S::Error> {
        to.collect_map(files.iter().map(|(name, bytes)| (name, Base64::encode_string(bytes))))
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(
        from: D,
    ) -> Result<Cow<'static, UptimeFiles>, D::Error> {
        let mut files = UptimeFiles::new();
        for (name, text) in BTreeMap::<String, &str>::deserialize(from)? {
            files.insert(name, Base64::decode_vec(text).map_err(D::Error::custom)?);
        }
        Ok(Cow::Owned(files))
    }
}
