//! The persistent state of a node, as in Raft: one record, always replaced as a whole (R1).
//!
//! A message is sent only after the state that it depends on is on disk. This module defines the
//! record, and which record may follow another. The daemon writes it.

use alloc::sync::Arc;
use core::hash::{Hash, Hasher};
use core::time::Duration;

use serde::{Deserialize, Serialize};

use crate::data::membership::{ClusterConfig, OpaqueDocument};
use crate::data::types::{self, ClusterId, Label, NodeId, Position, StorageId, Term};

/// The maximum length of an author, in bytes.
pub(crate) const AUTHOR_BYTES_MAX: usize = 128;

/// Who requested a change of the document, and when. For people only: no decision and no hash
/// depends on it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Byline {
    author: Label,
    /// The wall clock of the node that received the request, in milliseconds since 1970.
    pub at_ms: u64,
}

impl Byline {
    /// Returns `None` if `author` is empty, too long, or unsafe to print on a terminal.
    pub fn new(author: &str, at_ms: u64) -> Option<Self> {
        let is_sound = !author.is_empty()
            && author.len() <= AUTHOR_BYTES_MAX
            && !author.chars().any(char::is_control);
        is_sound.then(|| Self { author: author.into(), at_ms })
    }

    /// `USER@NODE`: the user, and the node that received the request. For a change by the daemon
    /// itself, `quorate: NODE ACTION`.
    pub fn author(&self) -> &str {
        &self.author
    }
}

/// How the line of an attachment begins. It is a comment in YAML, so releases that know no
/// attachments store and forward it as part of the text, with all guarantees (R78).
pub const ATTACHMENT_MARK: &str = "# quorate attachment: ";

/// Data that is replicated with a document, but is no part of its text or its revisions (R78).
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Attachment {
    /// One line of text, which the protocol does not interpret.
    pub content: Label,
    /// SHA-256 of the document's body alone.
    pub body_hash: types::Hash,
}

/// The replicated document at one position. Cheap to clone.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Document {
    /// Its position. A re-stamp changes nothing else (R18).
    pub position: Position,
    /// Counts changes of the content, to detect concurrent edits (R43). A re-stamp leaves it as it
    /// is.
    pub revision: u64,
    /// SHA-256 of all that is replicated: `body`, and the line of the attachment if there is one.
    pub hash: types::Hash,
    /// The text of cluster.yaml, byte for byte.
    pub body: Label,
    /// The same text, parsed.
    pub config: Arc<ClusterConfig>,
    /// Who wrote the content, if known. A re-stamp leaves it as it is.
    pub byline: Option<Byline>,
    /// The incident record of monitoring, if there is one.
    pub attachment: Option<Arc<Attachment>>,
}

impl Document {
    /// SHA-256 of `body`, which changes only with the revision.
    pub fn body_hash(&self) -> types::Hash {
        self.attachment.as_ref().map_or(self.hash, |attachment| attachment.body_hash)
    }

    /// The content of the attachment.
    pub fn attached(&self) -> Option<&Label> {
        self.attachment.as_ref().map(|attachment| &attachment.content)
    }

    /// The text alone.
    pub fn without_attachment(&self) -> Self {
        Self { hash: self.body_hash(), attachment: None, ..self.clone() }
    }

    /// A copy to keep as the base of patches. It may outlive its revision, so it does not keep
    /// [`ClusterConfig::whole`] in memory.
    pub fn to_patch_base(&self) -> Self {
        let config = ClusterConfig { whole: OpaqueDocument(None), ..(*self.config).clone() };
        Self { config: Arc::new(config), ..self.clone() }
    }

    /// The same content at another position (R18).
    pub fn restamped(&self, position: Position) -> Self {
        Self { position, ..self.clone() }
    }
}

/// The content's hash represents the text and its parsed form. The author is not included.
impl Hash for Document {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (self.position, self.revision, self.hash).hash(state);
    }
}

/// The cluster, node and disk of a state file. Fixed for the life of that file.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct Identity {
    pub cluster: ClusterId,
    /// Raised by forced recovery only.
    pub generation: u64,
    /// The name of this node.
    pub node: NodeId,
    /// The storage id of this disk.
    pub storage: StorageId,
}

/// The content of the state file (R1).
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Durable {
    /// The node and disk that this state belongs to.
    pub identity: Identity,
    /// Incremented with every new record, but not by a start. If it is lower than before, the disk
    /// was rolled back (R54).
    pub sequence: u64,
    /// The highest term in which this node took part.
    pub term: Term,
    /// The candidate that has this node's vote in `term`. It never changes within a term (P3).
    pub vote: Option<NodeId>,
    /// The last master, while mastership moves by hand only and there is monitoring (N9).
    pub incumbent: Option<NodeId>,
    /// The newest document that this node accepted. Its voters form the majorities (R42).
    pub accepted: Document,
    /// The newest document known to be committed. Everything else follows it (R42).
    pub committed: Document,
    /// M: the longest promise that this node ever gave or asked for (R12).
    pub promise_high_water: Duration,
}

impl Durable {
    /// The first state of a node, with the cluster's first document.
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

    /// The highest term known to be in use: the node's own, or one that its documents name.
    pub fn highest_term(&self) -> Term {
        self.term.max(self.accepted.config.term).max(self.committed.config.term)
    }

    /// Whether this record may replace `earlier` (R3, P3): nothing decreases, the vote does not
    /// change within a term, and the document's term does not exceed the node's.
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
