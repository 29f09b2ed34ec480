//! Encodes and decodes the messages between nodes. A message is one line of JSON. If it carries a
//! document (a version of cluster.yaml), the document's text follows verbatim.
//!
//! Decoding validates names, hashes, lengths and ranges before it returns a `Message`.
//!
//! ```text
//! {"fetch":{"have":{"term":4,"version":17}}}
//! {"offer":{"document":{"position":{"term":5,"version":8},"revision":3,"hash":"9f…"}}}⏎cluster: …
//! ```

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use aws_lc_rs::digest;
use quorate_protocol::durable::{Byline, Document};
use quorate_protocol::edit::{Edit, EditReply};
use quorate_protocol::membership::ClusterConfig;
use quorate_protocol::message::{
    Append, AppendAck, Fetch, Handover, HandoverReply, Heartbeat, HeartbeatAck, Message, Offer,
    PeerState, Release, VoteReply, VoteRequest,
};
use quorate_protocol::types::{Hash, Nonce, Position, Term};
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};

use crate::attachment;

/// The maximum size of cluster.yaml in a message, in bytes (H14).
pub const BODY_MAX: usize = 1 << 20;
/// The longest time for which a heartbeat may ask a voter not to vote for another node (H18).
const PROMISE_MAX: Duration = Duration::from_mins(5);
/// The maximum number of characters of a peer's text that an error message quotes.
const QUOTE_MAX: usize = 200;

/// The maximum number of characters of an unknown message's name that an error quotes.
const KIND_MAX: usize = 32;

/// A function that parses the text of cluster.yaml into the configuration that the protocol uses.
pub type ConfigParser<'a> = &'a dyn Fn(&str) -> Result<ClusterConfig, String>;

/// Why bytes could not be decoded as a message.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum WireError {
    /// The bytes are not a message, because they are not a JSON object with exactly one key.
    Malformed(String),
    /// This release cannot decode the message. Either it comes from a later release, or it is
    /// invalid.
    Unknown {
        /// The name of the message.
        kind: String,
        /// The error of the JSON decoder.
        why: String,
    },
    /// Unexpected bytes follow the message.
    Trailing,
    /// The message must carry a cluster.yaml, but no body follows the JSON line.
    NoBody,
    /// The body is larger than [`BODY_MAX`].
    BodyTooLarge(usize),
    /// The body is not UTF-8.
    BodyNotText,
    /// The body does not match the SHA-256 in the message.
    HashMismatch,
    /// The patch is malformed, or its output is too large.
    BadPatch,
    /// The patch is based on a document that this node does not have.
    UnknownBase,
    /// This release cannot parse the body.
    UnparsableBody(String),
    /// The heartbeat asks the voter to promise not to vote for another node, but the duration of
    /// the promise is zero or more than 300 s.
    PromiseOutOfRange,
}

impl fmt::Display for WireError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Malformed(why) | Self::Unknown { why, .. } => {
                write!(f, "an unknown message: {why}")
            }
            Self::Trailing => f.write_str("unexpected bytes after the message"),
            Self::NoBody => f.write_str("a cluster.yaml without a body"),
            Self::BodyTooLarge(size) => {
                write!(f, "a cluster.yaml of {size} bytes; at most {BODY_MAX} are allowed")
            }
            Self::BodyNotText => f.write_str("a cluster.yaml that is not valid UTF-8"),
            Self::HashMismatch => f.write_str("a cluster.yaml that does not match its SHA-256"),
            Self::BadPatch => f.write_str("an invalid patch of a cluster.yaml"),
            Self::UnknownBase => {
                f.write_str("a patch of a cluster.yaml that this node does not have")
            }
            Self::UnparsableBody(why) => {
                write!(f, "a cluster.yaml that this release cannot parse: {why}")
            }
            Self::PromiseOutOfRange => f.write_str("a heartbeat with a promise out of range"),
        }
    }
}

impl std::error::Error for WireError {}

/// Returns whether `message` carries a cluster.yaml, and so needs a frame of the class `Document`.
pub fn carries_document(message: &Message) -> bool {
    document_of(message).is_some()
}

/// Encodes `message` as a line of JSON, followed by its cluster.yaml if it carries one.
pub fn encode(message: &Message) -> Vec<u8> {
    let mut bytes = serde_json::to_vec(&Line::of(message)).expect("messages always serialize");
    if let Some(body) = document_of(message).map(attachment::replicated_text) {
        bytes.reserve_exact(1 + body.len());
        bytes.push(b'\n');
        bytes.extend_from_slice(body.as_bytes());
    }
    bytes
}

/// Decodes the output of [`encode`].
pub fn decode(bytes: &[u8], parse_config: ConfigParser<'_>) -> Result<Message, WireError> {
    // JSON escapes line feeds in strings, so the first raw one ends the line.
    let (line, body) = match bytes.iter().position(|byte| *byte == b'\n') {
        Some(end) => (&bytes[..end], Some(&bytes[end + 1..])),
        None => (bytes, None),
    };

    let line: Line = serde_json::from_slice(line).map_err(|error| decode_error(line, &error))?;
    line.message(body, parse_config)
}

/// Classifies a line that failed to decode. Every message is a JSON object with a single key. A
/// line of that shape may be a message from a later release, and is reported as unknown. Anything
/// else is malformed.
fn decode_error(line: &[u8], error: &serde_json::Error) -> WireError {
    let why = quoted(error);
    match serde_json::from_slice::<BTreeMap<String, IgnoredAny>>(line) {
        Ok(object) if object.len() == 1 => {
            let kind = object.keys().next().map(|kind| quoted_kind(kind)).unwrap_or_default();
            WireError::Unknown { kind, why }
        }
        Ok(_) | Err(_) => WireError::Malformed(why),
    }
}

/// Makes the untrusted name of a message safe to display, like `quoted` but with a lower limit.
fn quoted_kind(kind: &str) -> String {
    kind.chars().take(KIND_MAX).flat_map(char::escape_default).collect()
}

/// Returns the SHA-256 hash of `body`.
pub fn hash_of(body: &[u8]) -> Hash {
    let sum = digest::digest(&digest::SHA256, body);
    Hash(sum.as_ref().try_into().expect("SHA-256 has 32 bytes"))
}

/// Makes untrusted text safe to display, by truncating it and escaping control characters.
pub fn quoted(text: &dyn fmt::Display) -> String {
    text.to_string().chars().take(QUOTE_MAX).flat_map(char::escape_default).collect()
}

/// The metadata of a cluster.yaml, which is sent ahead of its text.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Header {
    pub(crate) position: Position,
    pub(crate) revision: u64,
    pub(crate) hash: Hash,
    /// The author and time of the edit that produced this cluster.yaml.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) byline: Option<Byline>,
}

impl Header {
    pub(crate) fn of(document: &Document) -> Self {
        let Document { position, revision, hash, ref byline, .. } = *document;
        Self { position, revision, hash, byline: byline.clone() }
    }

    /// Builds a `Document` from this header and `body`. Fails if the body is too large, does not
    /// match the header's hash, or cannot be parsed.
    pub(crate) fn with_body(
        self,
        body: &[u8],
        parse_config: ConfigParser<'_>,
    ) -> Result<Document, WireError> {
        if body.len() > BODY_MAX {
            return Err(WireError::BodyTooLarge(body.len()));
        }
        let text = std::str::from_utf8(body).map_err(|_| WireError::BodyNotText)?;
        if hash_of(body) != self.hash {
            return Err(WireError::HashMismatch);
        }

        let (text, attachment) = attachment::split(text);
        let config = parse_config(text).map_err(|why| WireError::UnparsableBody(quoted(&why)))?;
        Ok(Document {
            position: self.position,
            revision: self.revision,
            hash: self.hash,
            body: text.into(),
            config: Arc::new(config),
            byline: self.byline,
            attachment,
        })
    }
}

/// The JSON line of a message: an object whose only key is the message's name.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum Line {
    Beat(PeerState),
    Heartbeat(Heartbeat),
    HeartbeatAck(HeartbeatAck),
    PreVote(VoteRequest),
    PreVoteReply(VoteReply),
    Vote(VoteRequest),
    VoteReply(VoteReply),
    Append { term: Term, document: Header },
    AppendAck(AppendAck),
    Fetch(Fetch),
    Offer { document: Header },
    Release(Release),
    TimeoutNow(Release),
    Handover(Handover),
    HandoverReply(HandoverReply),
    Edit { term: Term, nonce: Nonce, revision: u64, document: Header },
    EditReply(EditReply),
}

impl Line {
    /// Converts `message` to its JSON line, in which a cluster.yaml is replaced by its header.
    fn of(message: &Message) -> Self {
        match message.clone() {
            Message::Beat(it) => Self::Beat(it),
            Message::Heartbeat(it) => Self::Heartbeat(it),
            Message::HeartbeatAck(it) => Self::HeartbeatAck(it),
            Message::PreVote(it) => Self::PreVote(it),
            Message::PreVoteReply(it) => Self::PreVoteReply(it),
            Message::Vote(it) => Self::Vote(it),
            Message::VoteReply(it) => Self::VoteReply(it),
            Message::Append(append) => {
                Self::Append { term: append.term, document: Header::of(&append.document) }
            }
            Message::AppendAck(it) => Self::AppendAck(it),
            Message::Fetch(it) => Self::Fetch(it),
            Message::Offer(offer) => Self::Offer { document: Header::of(&offer.document) },
            Message::Release(it) => Self::Release(it),
            Message::TimeoutNow(it) => Self::TimeoutNow(it),
            Message::Handover(it) => Self::Handover(it),
            Message::HandoverReply(it) => Self::HandoverReply(it),
            Message::Edit(Edit { term, nonce, revision, document }) => {
                Self::Edit { term, nonce, revision, document: Header::of(&document) }
            }
            Message::EditReply(it) => Self::EditReply(it),
        }
    }

    /// Converts the JSON line to a `Message`. `body` is the data after the line. It is required for
    /// a message that carries a cluster.yaml, and is an error for any other message.
    fn message(
        self,
        body: Option<&[u8]>,
        parse_config: ConfigParser<'_>,
    ) -> Result<Message, WireError> {
        let document =
            |header: Header| header.with_body(body.ok_or(WireError::NoBody)?, parse_config);

        let message = match self {
            // The three messages that carry a cluster.yaml need the body, and return early.
            Self::Append { term, document: header } => {
                return Ok(Message::Append(Append { term, document: document(header)? }));
            }
            Self::Offer { document: header } => {
                return Ok(Message::Offer(Offer { document: document(header)? }));
            }
            Self::Edit { term, nonce, revision, document: header } => {
                let document = document(header)?;
                return Ok(Message::Edit(Edit { term, nonce, revision, document }));
            }
            Self::Beat(it) => Message::Beat(it),
            Self::Heartbeat(heartbeat) => {
                if heartbeat.promise.is_zero() || heartbeat.promise > PROMISE_MAX {
                    return Err(WireError::PromiseOutOfRange);
                }
                Message::Heartbeat(heartbeat)
            }
            Self::HeartbeatAck(it) => Message::HeartbeatAck(it),
            Self::PreVote(it) => Message::PreVote(it),
            Self::PreVoteReply(it) => Message::PreVoteReply(it),
            Self::Vote(it) => Message::Vote(it),
            Self::VoteReply(it) => Message::VoteReply(it),
            Self::AppendAck(it) => Message::AppendAck(it),
            Self::Fetch(it) => Message::Fetch(it),
            Self::Release(it) => Message::Release(it),
            Self::TimeoutNow(it) => Message::TimeoutNow(it),
            Self::Handover(it) => Message::Handover(it),
            Self::HandoverReply(it) => Message::HandoverReply(it),
            Self::EditReply(it) => Message::EditReply(it),
        };

        // All other messages must not have a body.
        if body.is_some() { Err(WireError::Trailing) } else { Ok(message) }
    }
}

/// Returns the cluster.yaml that `message` carries, if any.
pub fn document_of(message: &Message) -> Option<&Document> {
    match message {
        Message::Append(it) => Some(&it.document),
        Message::Offer(it) => Some(&it.document),
        Message::Edit(it) => Some(&it.document),
        Message::Beat(_)
        | Message::Heartbeat(_)
        | Message::HeartbeatAck(_)
        | Message::PreVote(_)
        | Message::PreVoteReply(_)
        | Message::Vote(_)
        | Message::VoteReply(_)
        | Message::AppendAck(_)
        | Message::Fetch(_)
        | Message::Release(_)
        | Message::TimeoutNow(_)
        | Message::Handover(_)
        | Message::HandoverReply(_)
        | Message::EditReply(_) => None,
    }
}
