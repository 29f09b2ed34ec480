//! Format of the state file: a header line with format version and checksum, then the record.
//!
//! ```text
//! quorate-state 1 5d41402abc4b…⏎
//! {"identity":{…},"sequence":7,"term":4,…}⏎
//! ```
//!
//! The checksum covers every byte after the header line. A record is read completely or not at all:
//! there is no repair, and no fallback to an older one (R52). Optional fields are ignored by
//! releases that do not know them, and need no new format.

use std::fmt;
use std::time::Duration;

use quorate_protocol::durable::{Byline, Document, Durable, Identity};
use quorate_protocol::encoding::nanoseconds;
use quorate_protocol::types::{Hash, NodeId, Position, Term};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::wire::attachment::replicated_text;
use crate::wire::codec::{ConfigParser, Header, hash_of, quoted};
use crate::wire::state_metadata::StateMetadata;

/// The only format that this release writes and reads.
pub const VERSION: u32 = 1;

const MAGIC: &str = "quorate-state";
/// Longest header line: magic, version, checksum.
const FIRST_LINE_MAX: usize = 100;
/// Most padding beyond the record's own length, in bytes.
const FILLING_MAX: usize = 4 << 10;
/// A file in two halves grows in steps of this many bytes, since each step moves its second half.
const GROWTH_STEP: usize = 4 << 10;

/// Why bytes are not a valid state. The file that they came from is unchanged.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum RecordError {
    /// The header line is not that of a state file.
    NotAState,
    /// Written by a later release.
    NewerVersion(u32),
    /// Truncated within the header line, or right after it.
    Truncated,
    /// The checksum does not match: truncated, damaged or edited.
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

/// The same for overwriting a file of `length` bytes: padded to that length if it is a little
/// shorter. The padding is spaces, which JSON ignores.
pub fn encode_filling(durable: &Durable, marks: &StateMetadata, length: usize) -> Vec<u8> {
    if let Some(bytes) = encode_in_halves(durable, marks, length) {
        return bytes;
    }
    let bytes = encode_marked(durable, marks);
    let missing = length.saturating_sub(bytes.len());
    if missing == 0 || missing > bytes.len() + FILLING_MAX {
        return bytes;
    }
    let start = bytes.iter().position(|byte| *byte == b'\n').map_or(0, |end| end + 1);
    let mut content = bytes[start..].trim_ascii_end().to_vec();
    content.resize(content.len() + missing, b' ');
    sealed(MAGIC, VERSION, content)
}

/// The layout while only the attachment changes. Both copies of the text keep their offsets from
/// one record to the next, so that most blocks of the file stay as they are.
///
/// ```text
/// [ header, accepted text, attachment, spaces | committed text, attachment, metadata, spaces ]
/// ```
///
/// A record that needs only one copy gets both if the file has the length for them: erasing the
/// second one, and writing it again for the next attachment, would change half of the file twice.
fn encode_in_halves(durable: &Durable, marks: &StateMetadata, length: usize) -> Option<Vec<u8>> {
    let Durable { accepted, committed, .. } = durable;
    if accepted.attachment.is_none() || accepted.body_hash() != committed.body_hash() {
        return None;
    }
    let content =
        Content { committed: Stored::of(committed), marks: marks.clone(), ..Content::of(durable) };
    let json = serde_json::to_string(&content).expect("a record always serializes");
    // Quotes within a string are escaped, so only keys match.
    let (middle, _) = json.match_indices(r#","body":"#).nth(1).expect("both documents have a body");
    let (first, second) = json.as_bytes().split_at(middle);
    let frame = sealed(MAGIC, VERSION, Vec::new()).len();
    let needed = frame + 2 * first.len().max(second.len());
    let length = if (needed..=needed + needed / 2 + FILLING_MAX).contains(&length) {
        length
    } else if accepted.hash == committed.hash {
        return None;
    } else {
        needed.next_multiple_of(GROWTH_STEP)
    };
    let mut padded = first.to_vec();
    padded.resize((length - frame) / 2, b' ');
    padded.extend_from_slice(second);
    padded.resize(length - frame, b' ');
    Some(sealed(MAGIC, VERSION, padded))
}

/// Adds a header line with a checksum to one line of JSON.
pub(crate) fn seal(magic: &str, version: u32, content: &impl Serialize) -> Vec<u8> {
    let content = serde_json::to_vec(content).expect("a record always serializes");
    sealed(magic, version, content)
}

fn sealed(magic: &str, version: u32, mut content: Vec<u8>) -> Vec<u8> {
    content.push(b'\n');
    let mut bytes = format!("{magic} {version} {}\n", hash_of(&content)).into_bytes();
    bytes.extend_from_slice(&content);
    bytes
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
    known: u32,
    bytes: &[u8],
) -> Result<T, RecordError> {
    let (checksum, content) = opened(magic, known, bytes)?;
    if content.is_empty() {
        return Err(RecordError::Truncated);
    }
    if hash_of(content) != checksum {
        return Err(RecordError::Corrupt);
    }
    serde_json::from_slice(content).map_err(|e| RecordError::Malformed(quoted(&e)))
}

/// Parses the header line and returns the content.
fn opened<'a>(magic: &str, known: u32, bytes: &'a [u8]) -> Result<(Hash, &'a [u8]), RecordError> {
    let start = &bytes[..bytes.len().min(FIRST_LINE_MAX)];
    let Some(end) = start.iter().position(|byte| *byte == b'\n') else {
        let is_ours = start.starts_with(magic.as_bytes()) || magic.as_bytes().starts_with(start);
        return Err(if is_ours { RecordError::Truncated } else { RecordError::NotAState });
    };
    let line = std::str::from_utf8(&bytes[..end]).map_err(|_| RecordError::NotAState)?;
    let mut words = line.split(' ');
    if words.next() != Some(magic) {
        return Err(RecordError::NotAState);
    }
    let version = words.next().and_then(|word| word.parse().ok()).ok_or(RecordError::NotAState)?;
    if version > known {
        return Err(RecordError::NewerVersion(version));
    }
    let checksum = words.next().and_then(Hash::from_hex);
    match (version == known, checksum, words.next()) {
        (true, Some(checksum), None) => Ok((checksum, &bytes[end + 1..])),
        (true, _, _) => Err(RecordError::Corrupt),
        (false, _, _) => Err(RecordError::NotAState),
    }
}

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

/// A document in a state file. The committed one needs no body if it is the same as the accepted
/// one's.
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

    pub(crate) fn document(
        self,
        other: Option<&str>,
        parse_config: ConfigParser<'_>,
    ) -> Result<Document, RecordError> {
        let body = self.body.as_deref().or(other);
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
        let store = if committed.hash == accepted.hash { Stored::without_body } else { Stored::of };
        Self {
            identity: durable.identity.clone(),
            sequence: durable.sequence,
            term: durable.term,
            vote: durable.vote.clone(),
            incumbent: durable.incumbent.clone(),
            accepted: Stored::of(accepted),
            committed: store(committed),
            promise_high_water: durable.promise_high_water,
            marks: StateMetadata::default(),
        }
    }

    fn durable(self, parse_config: ConfigParser<'_>) -> Result<Durable, RecordError> {
        let accepted = self.accepted.document(None, parse_config)?;
        let config_of = |body: &str| {
            if *body == *accepted.body {
                Ok((*accepted.config).clone())
            } else {
                parse_config(body)
            }
        };
        let committed = self.committed.document(Some(&replicated_text(&accepted)), &config_of)?;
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
