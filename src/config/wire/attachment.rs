//! Encoding of a document's attachment (R78): the incident record (N1), and named records (R94).
//!
//! ```text
//! cluster: shop⏎
//! …⏎
//! ⏎# quorate attachment: eJyrVspJLC6JzyvNTUotUrIy…eyJmZW5jZSI6…0000004cNamedRecords⏎
//!                        incident record          named records, their length, a mark
//! ```
//!
//! The incident record is a zlib stream in base64, which only monitoring reads. That alphabet has
//! none of the characters that the limits for a YAML text count. The named records are a JSON
//! object in base64.
//! Releases before 0.7 decode the whole line, and ignore what follows the zlib stream.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use base64ct::{Base64, Encoding};
use quorate_protocol::durable::{ATTACHMENT_MARK, Attachment, Document};
use quorate_protocol::types::Label;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::wire::codec::{BODY_MAX, WireError, hash_of, quoted};

/// Ends an attachment that has named records. With the digits before it, it is valid base64.
const NAMED_MARK: &str = "NamedRecords";
const LENGTH_DIGITS: usize = 8;
/// The incident record leaves this many bytes to the named records.
const NAMED_ROOM: usize = 32 << 10;
/// `{}`, compressed: stands ahead of named records if there is no incident record.
const NO_INCIDENTS: &str = "eJyrrgUAAXUA+QAA";

/// Records by name. Those that this release does not know are carried along.
type NamedRecords = BTreeMap<String, serde_json::Value>;

/// The text that is hashed, stored and sent: the body, followed by the line of the attachment.
pub(crate) fn replicated_text(document: &Document) -> Cow<'_, str> {
    match document.attached() {
        Some(content) => format!("{}\n{ATTACHMENT_MARK}{content}\n", document.body).into(),
        None => Cow::Borrowed(&document.body),
    }
}

/// Splits the output of [`replicated_text`].
pub(super) fn split(text: &str) -> (&str, Option<Arc<Attachment>>) {
    let last_line = text.strip_suffix('\n').and_then(|text| text.rsplit_once('\n'));
    match last_line.and_then(|(body, line)| Some((body, line.strip_prefix(ATTACHMENT_MARK)?))) {
        Some((body, content)) => {
            let content = content.into();
            let body_hash = hash_of(body.as_bytes());
            (body, Some(Arc::new(Attachment { content, body_hash })))
        }
        None => (text, None),
    }
}

/// `document` with that incident record, or with none. Its named records stay.
pub fn attach(document: &Document, incidents: Option<&Label>) -> Result<Document, WireError> {
    let (_, named) = parts(document.attached());
    let size = document.body.len() + incidents.map_or(0, |it| it.len() + NAMED_ROOM);
    if size > BODY_MAX {
        return Err(WireError::BodyTooLarge(size));
    }
    with_content(document, joined(incidents.map(|it| &**it), named))
}

/// `document` with the whole attachment of `source`.
pub fn inherit(document: &Document, source: &Document) -> Result<Document, WireError> {
    with_content(document, source.attached().cloned())
}

pub fn has_incident_record(document: &Document) -> bool {
    parts(document.attached()).0.is_some()
}

/// The incident record in an attachment, still in base64.
pub fn incident_record(content: Option<&Label>) -> Option<&str> {
    parts(content).0
}

/// The record of that name, if `document` has one.
pub fn named<T: DeserializeOwned>(document: &Document, name: &str) -> Result<Option<T>, String> {
    let record = named_records(document)?.remove(name);
    record.map(serde_json::from_value).transpose().map_err(|error| quoted(&error))
}

/// `document` with `record` under that name. All other records stay, unless they cannot be read.
pub fn with_named(
    document: &Document,
    name: &str,
    record: &impl Serialize,
) -> Result<Document, WireError> {
    let mut records = named_records(document).unwrap_or_default();
    records.insert(name.into(), serde_json::to_value(record).expect("a record always serializes"));
    let mut json = serde_json::to_vec(&records).expect("JSON always serializes");
    json.resize(json.len().next_multiple_of(3), b' ');
    let (incidents, _) = parts(document.attached());
    with_content(document, joined(incidents, Some(&Base64::encode_string(&json))))
}

fn named_records(document: &Document) -> Result<NamedRecords, String> {
    let Some(named) = parts(document.attached()).1 else { return Ok(NamedRecords::new()) };
    let json = Base64::decode_vec(named).map_err(|error| error.to_string())?;
    serde_json::from_slice(&json).map_err(|error| quoted(&error))
}

/// The incident record and the named records in an attachment, both still in base64.
fn parts(content: Option<&Label>) -> (Option<&str>, Option<&str>) {
    let both = || {
        let rest = content?.strip_suffix(NAMED_MARK)?;
        let (rest, digits) = rest.split_at_checked(rest.len().checked_sub(LENGTH_DIGITS)?)?;
        let length = usize::from_str_radix(digits, 16).ok()?;
        rest.split_at_checked(rest.len().checked_sub(length)?)
    };
    match both() {
        Some((incidents, named)) => ((incidents != NO_INCIDENTS).then_some(incidents), Some(named)),
        None => (content.map(|content| &**content), None),
    }
}

fn joined(incidents: Option<&str>, named: Option<&str>) -> Option<Label> {
    let Some(named) = named else { return incidents.map(Label::from) };
    // Padding may stand only at the end of base64, so it becomes zero bytes.
    let incidents = incidents.unwrap_or(NO_INCIDENTS).replace('=', "A");
    Some(format!("{incidents}{named}{:0LENGTH_DIGITS$x}{NAMED_MARK}", named.len()).into())
}

fn with_content(document: &Document, content: Option<Label>) -> Result<Document, WireError> {
    let body_hash = document.body_hash();
    let attachment = content.map(|content| Arc::new(Attachment { content, body_hash }));
    let changed = Document { attachment, ..document.clone() };
    let text = replicated_text(&changed);
    if text.len() > BODY_MAX {
        return Err(WireError::BodyTooLarge(text.len()));
    }
    Ok(Document { hash: hash_of(text.as_bytes()), ..changed })
}
