//! The format of the state file: a header line with the format version and a checksum, followed by
//! the record, which is one line of JSON.
//!
//! ```text
//! quorate-state 1 5d41402abc4b…⏎
//! {"identity":{…},"sequence":7,"term":4,…}⏎
//! ```
//!
//! The checksum covers every byte after the header line. A record is either read completely or
//! rejected: it is never repaired, and there is no fallback to an older record (R52). Adding an
//! optional field needs no new format version, because releases ignore fields that they do not
//! know.

use std::fmt;
use std::time::Duration;

use quorate_protocol::durable::{Byline, Document, Durable, Identity};
use quorate_protocol::encoding::nanoseconds;
use quorate_protocol::types::{Hash, NodeId, Position, Term};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::attachment::replicated_text;
use crate::codec::{ConfigParser, Header, hash_of, quoted};
use crate::state_metadata::StateMetadata;

/// The only format that this release writes and reads.
pub const VERSION: u32 = 1;

const MAGIC: &str = "quorate-state";
/// The maximum length of the header line, which holds the magic string, the version and the
/// checksum.
const FIRST_LINE_MAX: usize = 100;
/// The padding in a state file may be at most this many bytes longer than the record that it pads.
const FILLING_MAX: usize = 4 << 10;
/// The step, in bytes, by which `encode_in_halves` grows a file. Each growth moves the second half
/// of the file, which must then be rewritten. A large step makes that rare.
const GROWTH_STEP: usize = 4 << 10;

/// The reason why a state file cannot be decoded. The file itself is left unchanged.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum RecordError {
    /// The header line is not that of a state file.
    NotAState,
    /// The file has this newer format version, so a later release wrote it.
    NewerVersion(u32),
    /// The file ends within the header line, or right after it.
    Truncated,
    /// The checksum does not match, so the file was truncated, damaged or edited.
    Corrupt,
    /// The checksum matches, but the content is invalid.
    Malformed(String),
}

impl fmt::Display for RecordError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotAState => f.write_str("it is not a quorate state file"),
            Self::NewerVersion(version) => write!(
                f,
                "it has format {version}, written by a later release; this release reads format \
                 {VERSION}: run the later release again"
            ),
            Self::Truncated => f.write_str("it is truncated"),
            Self::Corrupt => f.write_str("its checksum does not match: it is truncated or damaged"),
            Self::Malformed(why) => write!(f, "its content is invalid: {why}"),
        }
    }
}

impl std::error::Error for RecordError {}

/// Encodes `durable` with its checksum.
pub fn encode(durable: &Durable) -> Vec<u8> {
    encode_marked(durable, &StateMetadata::default())
}

/// Encodes `durable` and its metadata with one checksum.
pub fn encode_marked(durable: &Durable, marks: &StateMetadata) -> Vec<u8> {
    let content = Content { marks: marks.clone(), ..Content::of(durable) };
    seal(MAGIC, VERSION, &content)
}

/// Like `encode_marked`, but for overwriting a file of `length` bytes in place. A shorter record is
/// padded to `length` with spaces, which JSON ignores. The record is left unpadded if the padding
/// would be longer than the record itself plus `FILLING_MAX`.
pub fn encode_filling(durable: &Durable, marks: &StateMetadata, length: usize) -> Vec<u8> {
    if let Some(bytes) = encode_in_halves(durable, marks, length) {
        return bytes;
    }

    let bytes = encode_marked(durable, marks);
    let padding = length.saturating_sub(bytes.len());
    if padding == 0 || padding > bytes.len() + FILLING_MAX {
        return bytes;
    }

    // The checksum covers the padding, so the header line has to be computed again.
    let start = bytes.iter().position(|byte| *byte == b'\n').map_or(0, |end| end + 1);
    let mut content = bytes[start..].trim_ascii_end().to_vec();
    content.resize(content.len() + padding, b' ');
    sealed(MAGIC, VERSION, content)
}

/// Encodes the state in a layout that is cheap to overwrite. `length` is the current length of the
/// file. Returns `None` if this layout does not apply.
///
/// The accepted cluster.yaml goes into the first half of the file, and the committed one into the
/// second half:
///
/// ```text
/// [ header, accepted text, attachment, spaces | committed text, attachment, metadata, spaces ]
/// ```
///
/// An attachment holds the records that are replicated with cluster.yaml. When only an attachment
/// changes, both texts stay at the same offsets, so few disk blocks have to be written.
///
/// If the file has room, the second half is kept even when it equals the first. Otherwise the next
/// change of an attachment would have to write that whole half again.
fn encode_in_halves(durable: &Durable, marks: &StateMetadata, length: usize) -> Option<Vec<u8>> {
    let Durable { accepted, committed, .. } = durable;
    if accepted.attachment.is_none() || accepted.body_hash() != committed.body_hash() {
        return None;
    }

    // Unlike `Content::of`, store the committed text even if it equals the accepted text.
    let content =
        Content { committed: Stored::of(committed), marks: marks.clone(), ..Content::of(durable) };
    let json = serde_json::to_string(&content).expect("a record always serializes");

    // Split the JSON before the second `body` key, which holds the committed text. The pattern
    // cannot match inside a string, because quotes are escaped there.
    let (middle, _) = json.match_indices(r#","body":"#).nth(1).expect("both documents have a body");
    let (first, second) = json.as_bytes().split_at(middle);

    // Keep the current length of the file if it is within `length_min..=length_max`, that is, if
    // both halves fit without too much padding.
    let overhead = sealed(MAGIC, VERSION, Vec::new()).len();
    let length_min = overhead + 2 * first.len().max(second.len());
    let length_max = length_min + length_min / 2 + FILLING_MAX;
    let length = if (length_min..=length_max).contains(&length) {
        length
    } else if accepted.hash == committed.hash {
        // The file's current length does not suit the layout with two halves. Resizing it is not
        // worthwhile while the accepted and the committed configuration are equal, because the
        // ordinary layout then stores only one copy.
        return None;
    } else {
        length_min.next_multiple_of(GROWTH_STEP)
    };

    let mut padded = first.to_vec();
    padded.resize((length - overhead) / 2, b' ');
    padded.extend_from_slice(second);
    padded.resize(length - overhead, b' ');
    Some(sealed(MAGIC, VERSION, padded))
}

/// Serializes `content` as one line of JSON, and prepends a header line with its checksum.
pub(crate) fn seal(magic: &str, version: u32, content: &impl Serialize) -> Vec<u8> {
    let content = serde_json::to_vec(content).expect("a record always serializes");
    sealed(magic, version, content)
}

/// Terminates `content` with a line feed, and prepends a header line with its checksum.
fn sealed(magic: &str, version: u32, mut content: Vec<u8>) -> Vec<u8> {
    content.push(b'\n');
    let header = format!("{magic} {version} {}\n", hash_of(&content));
    // Insert the header in place, because a backup can be too large to be held twice.
    content.splice(..0, header.into_bytes());
    content
}

/// Decodes the output of [`encode`].
pub fn decode(bytes: &[u8], parse_config: ConfigParser<'_>) -> Result<Durable, RecordError> {
    decode_marked(bytes, parse_config).map(|(durable, _)| durable)
}

/// Decodes the output of [`encode_marked`].
pub fn decode_marked(
    bytes: &[u8],
    parse_config: ConfigParser<'_>,
) -> Result<(Durable, StateMetadata), RecordError> {
    let mut content: Content = unseal(MAGIC, VERSION, bytes)?;
    let marks = std::mem::take(&mut content.marks);
    Ok((content.durable(parse_config)?, marks))
}

/// Decodes the output of [`seal`].
pub(crate) fn unseal<T: DeserializeOwned>(
    magic: &str,
    supported_version: u32,
    bytes: &[u8],
) -> Result<T, RecordError> {
    let (checksum, content) = parse_header(magic, supported_version, bytes)?;
    if content.is_empty() {
        return Err(RecordError::Truncated);
    }
    if hash_of(content) != checksum {
        return Err(RecordError::Corrupt);
    }

    serde_json::from_slice(content).map_err(|e| RecordError::Malformed(quoted(&e)))
}

/// Parses the header line. Returns the checksum in it, and the bytes that follow the line.
fn parse_header<'a>(
    magic: &str,
    supported_version: u32,
    bytes: &'a [u8],
) -> Result<(Hash, &'a [u8]), RecordError> {
    let start = &bytes[..bytes.len().min(FIRST_LINE_MAX)];
    let Some(end) = start.iter().position(|byte| *byte == b'\n') else {
        // The header line has no line feed. If the file begins with `magic`, or is itself a prefix
        // of `magic`, it is a truncated state file. Otherwise it is some other file.
        let is_ours = start.starts_with(magic.as_bytes()) || magic.as_bytes().starts_with(start);
        return Err(if is_ours { RecordError::Truncated } else { RecordError::NotAState });
    };

    let line = std::str::from_utf8(&bytes[..end]).map_err(|_| RecordError::NotAState)?;
    let mut fields = line.split(' ');
    if fields.next() != Some(magic) {
        return Err(RecordError::NotAState);
    }

    let version =
        fields.next().and_then(|field| field.parse().ok()).ok_or(RecordError::NotAState)?;
    if version > supported_version {
        return Err(RecordError::NewerVersion(version));
    }

    if version != supported_version {
        return Err(RecordError::NotAState);
    }

    // The checksum must be the last field.
    let checksum = fields.next().and_then(Hash::from_hex).ok_or(RecordError::Corrupt)?;
    if fields.next().is_some() {
        return Err(RecordError::Corrupt);
    }
    Ok((checksum, &bytes[end + 1..]))
}

/// The JSON record in a state file. It consists of the metadata and the fields of `Durable`; see
/// that type for their documentation.
#[derive(Serialize, Deserialize)]
struct Content {
    identity: Identity,
    sequence: u64,
    term: Term,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    vote: Option<NodeId>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    incumbent: Option<NodeId>,
    accepted: Stored,
    committed: Stored,
    #[serde(rename = "promise_high_water_ns", with = "nanoseconds")]
    promise_high_water: Duration,
    #[serde(default, skip_serializing_if = "StateMetadata::is_empty")]
    marks: StateMetadata,
}

/// A version of cluster.yaml, as it is stored in a state file. The file holds two: the accepted and
/// the committed version. If both have the same text, the committed one omits `body`.
#[derive(Serialize, Deserialize)]
pub(crate) struct Stored {
    position: Position,
    revision: u64,
    hash: Hash,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    byline: Option<Byline>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    body: Option<String>,
}

impl Stored {
    pub(crate) fn of(document: &Document) -> Self {
        Self { body: Some(replicated_text(document).into_owned()), ..Self::without_body(document) }
    }

    fn without_body(document: &Document) -> Self {
        let Document { position, revision, hash, ref byline, .. } = *document;
        Self { position, revision, hash, byline: byline.clone(), body: None }
    }

    /// Parses the stored configuration. `fallback_body` is used if the body was omitted.
    pub(crate) fn document(
        self,
        fallback_body: Option<&str>,
        parse_config: ConfigParser<'_>,
    ) -> Result<Document, RecordError> {
        let body = self.body.as_deref().or(fallback_body);
        let body = body.ok_or_else(|| RecordError::Malformed("a document has no body".into()))?;

        let Self { position, revision, hash, ref byline, .. } = self;
        let header = Header { position, revision, hash, byline: byline.clone() };
        let joined = header.with_body(body.as_bytes(), parse_config);
        joined.map_err(|error| RecordError::Malformed(error.to_string()))
    }
}

impl Content {
    fn of(durable: &Durable) -> Self {
        let Durable { accepted, committed, .. } = durable;
        let committed = if committed.hash == accepted.hash {
            Stored::without_body(committed)
        } else {
            Stored::of(committed)
        };

        Self {
            identity: durable.identity.clone(),
            sequence: durable.sequence,
            term: durable.term,
            vote: durable.vote.clone(),
            incumbent: durable.incumbent.clone(),
            accepted: Stored::of(accepted),
            committed,
            promise_high_water: durable.promise_high_water,
            marks: StateMetadata::default(),
        }
    }

    /// Parses the accepted and the committed cluster.yaml, and checks that their positions are
    /// consistent with the stored term.
    fn durable(self, parse_config: ConfigParser<'_>) -> Result<Durable, RecordError> {
        let accepted = self.accepted.document(None, parse_config)?;

        // Parse the committed cluster.yaml only if its text differs from the accepted one. Usually
        // the two are equal, and the parsed result can be reused.
        let config_of = |body: &str| {
            if *body == *accepted.body {
                Ok((*accepted.config).clone())
            } else {
                parse_config(body)
            }
        };
        let committed = self.committed.document(Some(&replicated_text(&accepted)), &config_of)?;

        // A node cannot have committed a newer cluster.yaml than it has accepted. Nor can it have
        // accepted one from a term later than its own.
        if accepted.position < committed.position || accepted.position.term > self.term {
            let why = format!(
                "term {}, accepted document {}, committed document {} contradict each other",
                self.term, accepted.position, committed.position
            );
            return Err(RecordError::Malformed(why));
        }

        Ok(Durable {
            identity: self.identity,
            sequence: self.sequence,
            term: self.term,
            vote: self.vote,
            incumbent: self.incumbent,
            accepted,
            committed,
            promise_high_water: self.promise_high_water,
        })
    }
}
