//! The persistent state of a node, as in Raft. It is a single record that is always replaced as a
//! whole (R1).
//!
//! A message is sent only after the state that it depends on is on disk. This module defines the
//! record, and the rule for which record may replace another. The daemon does the writing.
//!
//! The record contains *documents*. A document is one version of the replicated cluster.yaml, and
//! its *position* (term and version) is its place in the history.

use alloc::sync::Arc;
use core::hash::{Hash, Hasher};
use core::time::Duration;

use serde::{Deserialize, Serialize};

use crate::data::membership::{ClusterConfig, OpaqueDocument};
use crate::data::types::{self, ClusterId, Label, NodeId, Position, StorageId, Term};

/// The maximum length of the author in a `Byline`, in bytes.
pub(crate) const AUTHOR_BYTES_MAX: usize = 128;

/// The author and the time of a change to cluster.yaml. This is informational only, and affects no
/// decision and no hash.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Byline {
    author: Label,
    /// When the change was requested, in milliseconds since 1970, by the wall clock of the node
    /// that received the request.
    pub at_ms: u64,
}

impl Byline {
    /// Creates a byline. Returns `None` if `author` is empty, too long, or unsafe to print on a
    /// terminal.
    pub fn new(author: &str, at_ms: u64) -> Option<Self> {
        let is_valid = !author.is_empty()
            && author.len() <= AUTHOR_BYTES_MAX
            && !author.chars().any(char::is_control);
        is_valid.then(|| Self { author: author.into(), at_ms })
    }

    /// Returns the author as `USER@NODE`, where `NODE` is the node that received the request. A
    /// change that the daemon made by itself has the author `quorate: NODE ACTION`.
    pub fn author(&self) -> &str {
        &self.author
    }
}

/// The prefix of the line that carries an `Attachment` in the replicated text.
///
/// The line is a YAML comment. It is stored and replicated like any other line of cluster.yaml
/// (R78).
pub const ATTACHMENT_MARK: &str = "# quorate attachment: ";

/// Data that is replicated together with cluster.yaml, but is not part of its text. A change of
/// this data does not create a new revision (R78).
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Attachment {
    /// One line of text, which the protocol does not interpret.
    pub content: Label,
    /// The SHA-256 hash of the text of cluster.yaml, without the attachment.
    pub body_hash: types::Hash,
}

/// One version of the replicated cluster.yaml. Cloning is cheap.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Document {
    /// The term and version of this document. A newly elected master writes the same content again
    /// under its own term, which changes only this field (R18).
    pub position: Position,
    /// The number of edits of cluster.yaml so far, which is used to detect concurrent edits (R43).
    /// Unlike `position`, it does not change when a new master rewrites the same content.
    pub revision: u64,
    /// The SHA-256 hash of the replicated text, which is `body` plus the attachment line, if any.
    pub hash: types::Hash,
    /// The text of cluster.yaml, byte for byte.
    pub body: Label,
    /// The parsed form of `body`.
    pub config: Arc<ClusterConfig>,
    /// The author of the last edit of cluster.yaml, if known. It does not change when a new master
    /// rewrites the same content.
    pub byline: Option<Byline>,
    /// Additional data that is replicated along with cluster.yaml. Monitoring keeps its record of
    /// incidents here.
    pub attachment: Option<Arc<Attachment>>,
}

impl Document {
    /// Returns the SHA-256 hash of `body` alone. Unlike `hash`, it does not cover the attachment,
    /// and so changes only when cluster.yaml is edited.
    pub fn body_hash(&self) -> types::Hash {
        self.attachment.as_ref().map_or(self.hash, |attachment| attachment.body_hash)
    }

    /// Returns the content of the attachment, if there is one.
    pub fn attached(&self) -> Option<&Label> {
        self.attachment.as_ref().map(|attachment| &attachment.content)
    }

    /// Returns a copy of this document without its attachment.
    pub fn without_attachment(&self) -> Self {
        Self { hash: self.body_hash(), attachment: None, ..self.clone() }
    }

    /// Returns a copy of this document against which later versions can be sent as patches. The
    /// copy may be kept for a long time, so it omits [`ClusterConfig::whole`] to save memory.
    pub fn to_patch_base(&self) -> Self {
        let config = ClusterConfig { whole: OpaqueDocument(None), ..(*self.config).clone() };
        Self { config: Arc::new(config), ..self.clone() }
    }

    /// Returns a copy of this document with the same content and a new `position` (R18).
    pub fn restamped(&self, position: Position) -> Self {
        Self { position, ..self.clone() }
    }
}

/// Hashes a document cheaply, by using its precomputed field `hash` in place of the text and its
/// parsed form. The author is not hashed.
impl Hash for Document {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (self.position, self.revision, self.hash).hash(state);
    }
}

/// The cluster, node and disk to which a state file belongs. These never change during the life of
/// the file.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct Identity {
    pub cluster: ClusterId,
    /// The generation of the cluster, which only a forced recovery increases.
    pub generation: u64,
    /// The name of this node.
    pub node: NodeId,
    /// The storage id of this disk.
    pub storage: StorageId,
}

/// The content of the state file (R1).
///
/// In a running node, only these methods of `DiskState` change it:
///
/// | field | method | when |
/// |---|---|---|
/// | `sequence` | `change` | at the first change in a step of the state machine |
/// | `term`, `vote` | `enter_term` | the node runs for election, votes, or follows a new master |
/// | | `adopt_term` | the node enters a later term without voting, so `vote` becomes `None` |
/// | `incumbent` | `note_incumbent` | the node becomes master, or follows one |
/// | `accepted` | `accept` | the node receives a newer document, or writes one as master |
/// | `committed` | `commit_accepted` | `accepted` is known to be committed |
/// | `promise_high_water` | `note_promise_length` | the node gives a promise; this may raise or lower the value |
/// | | `note_lease_asked` | the node will request longer promises as master |
/// | | `note_nothing_promised` | the only voter stops cleanly, so the value becomes zero |
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Durable {
    /// The node and disk that this state belongs to.
    pub identity: Identity,
    /// The write count, which is incremented with every new record. Rewriting the same record at
    /// startup does not increment it. If the count ever drops, the disk was rolled back (R54).
    pub sequence: u64,
    /// The highest term in which this node took part.
    pub term: Term,
    /// The candidate that has this node's vote in `term`. It never changes within a term (P3).
    pub vote: Option<NodeId>,
    /// The last master that ran services. It is stored only if another node may hold the lease as a
    /// caretaker, which runs monitoring but no services. That is the case if automatic failover is
    /// off and monitoring is configured (N9).
    pub incumbent: Option<NodeId>,
    /// The newest cluster.yaml that this node has accepted, whether committed or not. Majorities
    /// are counted among the voters that it lists (R42).
    pub accepted: Document,
    /// The newest cluster.yaml that is known to be committed. All settings other than the list of
    /// voters are taken from it (R42).
    pub committed: Document,
    /// The length of the longest promise that this node has given or requested, and that may still
    /// be running (M in the protocol's rules). A promise is a period in which a voter votes for no
    /// node other than the master.
    ///
    /// After a restart, the node does not know whether it is still bound by a promise. It therefore
    /// waits this long before it votes (R12).
    pub promise_high_water: Duration,
}

impl Durable {
    /// Returns the initial state of a node, given the cluster's first cluster.yaml.
    pub fn founding(identity: Identity, document: Document) -> Self {
        Self {
            identity,
            sequence: 1,
            term: document.position.term,
            vote: None,
            incumbent: None,
            accepted: document.clone(),
            committed: document,
            promise_high_water: Duration::ZERO,
        }
    }

    /// Returns the highest term that is known to be in use. This is the node's own term, or the
    /// `term` setting in its accepted or committed cluster.yaml.
    pub fn highest_term(&self) -> Term {
        self.term.max(self.accepted.config.term).max(self.committed.config.term)
    }

    /// Returns whether this record may replace `earlier` on disk (R3, P3). All of these must hold:
    ///
    /// - Both records belong to the same node and disk, and the sequence number has risen.
    /// - Neither the term nor the position of a document has decreased.
    /// - A vote has not changed within its term.
    /// - The accepted document is not older than the committed one, and not from a term above the
    ///   node's own.
    pub fn may_follow(&self, earlier: &Self) -> bool {
        let vote_kept =
            self.term > earlier.term || earlier.vote.is_none() || self.vote == earlier.vote;

        self.identity == earlier.identity
            && self.sequence > earlier.sequence
            && self.term >= earlier.term
            && vote_kept
            && self.accepted.position >= earlier.accepted.position
            && self.committed.position >= earlier.committed.position
            && self.accepted.position >= self.committed.position
            && self.accepted.position.term <= self.term
    }
}
