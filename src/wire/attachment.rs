//! Encodes the attachment, the data that is replicated together with cluster.yaml (R78). It has two
//! parts: monitoring's record of incidents (N1), and other records that are stored by name (R94).
//! The attachment is appended to the text as one comment line:
//!
//! ```text
//! cluster: shop⏎
//! …⏎
//! ⏎# quorate attachment: eJyrVspJLC6JzyvNTUotUrIy…eyJmZW5jZSI6…0000004cNamedRecords⏎
//!                        incident record          named records, their length, a mark
//! ```
//!
//! The incident record is a zlib stream, which only monitoring decodes. The named records are a
//! JSON object. Both are encoded in base64. Plain JSON would be full of `,` and `:`, and the YAML
//! parser limits how many of those a file may have.
//!
//! An attachment that a release before 0.7 has stored holds only the incident record.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use base64ct::{Base64, Encoding};
use quorate_protocol::durable::{ATTACHMENT_MARK, Attachment, Document};
use quorate_protocol::types::Label;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::codec::{BODY_MAX, WireError, hash_of, quoted};

/// The marker that ends the data attached to cluster.yaml, if that data includes named records. A
/// length precedes the marker. Both use only base64 characters, so that all the attached data is
/// one base64 string.
const NAMED_MARK: &str = "NamedRecords";
/// The number of hexadecimal digits that give the length of the named records.
const LENGTH_DIGITS: usize = 8;
/// The number of bytes reserved for the small JSON records that are replicated along with
/// cluster.yaml (the named records). The whole replicated text may have `BODY_MAX` bytes, and
/// cluster.yaml and the incident record share the rest.
const NAMED_ROOM: usize = 32 << 10;
/// An empty incident record: `{}`, compressed. It precedes the named records if there is no real
/// incident record.
const NO_INCIDENTS: &str = "eJyrrgUAAXUA+QAA";

/// The named records of an attachment. Records that this release does not know are preserved.
type NamedRecords = BTreeMap<String, serde_json::Value>;

/// Returns the text that is hashed, stored and sent: the body of cluster.yaml, followed by the
/// attachment line.
pub(crate) fn replicated_text(document: &Document) -> Cow<'_, str> {
    match document.attached() {
        Some(content) => format!("{}\n{ATTACHMENT_MARK}{content}\n", document.body).into(),
        None => Cow::Borrowed(&document.body),
    }
}

/// Splits the output of [`replicated_text`] into the body and the attachment.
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

/// Returns `document` with its incident record replaced by `incidents`, or removed if that is
/// `None`. The named records are kept.
pub fn attach(document: &Document, incidents: Option<&Label>) -> Result<Document, WireError> {
    let incidents = incidents.map(|label| &**label);
    let size = document.body.len() + incidents.map_or(0, |incidents| incidents.len() + NAMED_ROOM);
    if size > BODY_MAX {
        return Err(WireError::BodyTooLarge(size));
    }

    let named = parts(document.attached()).named;
    with_content(document, joined(incidents, named))
}

/// Returns `document` with its whole attachment replaced by that of `source`.
pub fn inherit(document: &Document, source: &Document) -> Result<Document, WireError> {
    with_content(document, source.attached().cloned())
}

pub fn has_incident_record(document: &Document) -> bool {
    parts(document.attached()).incidents.is_some()
}

/// Returns the incident record of the attachment `content`, still in base64.
pub fn incident_record(content: Option<&Label>) -> Option<&str> {
    parts(content).incidents
}

/// Decodes the record called `name`, if `document` has one.
pub fn named<T: DeserializeOwned>(document: &Document, name: &str) -> Result<Option<T>, String> {
    let record = named_records(document)?.remove(name);
    record.map(serde_json::from_value).transpose().map_err(|error| quoted(&error))
}

/// Returns `document` with `record` stored under `name`. The other named records are kept, unless
/// they cannot be decoded.
pub fn with_named(
    document: &Document,
    name: &str,
    record: &impl Serialize,
) -> Result<Document, WireError> {
    let mut records = named_records(document).unwrap_or_default();
    records.insert(name.into(), serde_json::to_value(record).expect("a record always serializes"));

    let mut json = serde_json::to_vec(&records).expect("JSON always serializes");
    // Pad the JSON with spaces to a multiple of 3 bytes, so that its base64 form does not end in
    // `=`. The whole attachment is one base64 string, which cannot have a `=` in the middle.
    json.resize(json.len().next_multiple_of(3), b' ');

    let incidents = parts(document.attached()).incidents;
    with_content(document, joined(incidents, Some(&Base64::encode_string(&json))))
}

fn named_records(document: &Document) -> Result<NamedRecords, String> {
    let Some(named) = parts(document.attached()).named else { return Ok(NamedRecords::new()) };
    let json = Base64::decode_vec(named).map_err(|error| error.to_string())?;
    serde_json::from_slice(&json).map_err(|error| quoted(&error))
}

/// The two parts of an attachment, both still in base64.
struct Parts<'a> {
    incidents: Option<&'a str>,
    named: Option<&'a str>,
}

/// Splits the attachment `content` into the incident record and the named records.
fn parts(content: Option<&Label>) -> Parts<'_> {
    let content: Option<&str> = content.map(|label| &**label);
    match content.and_then(split_off_named) {
        Some((NO_INCIDENTS, named)) => Parts { incidents: None, named: Some(named) },
        Some((incidents, named)) => Parts { incidents: Some(incidents), named: Some(named) },
        // Without named records, the whole attachment is the incident record.
        None => Parts { incidents: content, named: None },
    }
}

/// Parses `content` from its end: the mark, the length, and then the named records. Returns the
/// text before the named records, and those records. Returns `None` if there are no named records.
fn split_off_named(content: &str) -> Option<(&str, &str)> {
    let rest = content.strip_suffix(NAMED_MARK)?;
    let (rest, digits) = rest.split_at_checked(rest.len().checked_sub(LENGTH_DIGITS)?)?;
    let length = usize::from_str_radix(digits, 16).ok()?;
    rest.split_at_checked(rest.len().checked_sub(length)?)
}

/// Joins the incident record and the named records into an attachment. This is the inverse of
/// `parts`.
fn joined(incidents: Option<&str>, named: Option<&str>) -> Option<Label> {
    let Some(named) = named else { return incidents.map(Label::from) };
    // The joined text must be valid base64, which allows `=` padding only at the very end. So
    // replace each `=` of the incident record by `A`, the base64 digit for zero. The resulting zero
    // bytes are harmless, because they follow the record's zlib stream and the decoder ignores
    // them.
    let incidents = incidents.unwrap_or(NO_INCIDENTS).replace('=', "A");
    Some(format!("{incidents}{named}{:0LENGTH_DIGITS$x}{NAMED_MARK}", named.len()).into())
}

/// Returns `document` with the attachment `content` and an updated hash. Fails if the result is too
/// large.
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
