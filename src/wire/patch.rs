//! Delta encoding of messages that carry cluster.yaml. The message is sent as a patch against a
//! *base*: a version of cluster.yaml that the receiver already has. The traffic of a commit thus
//! depends on the size of the change, not on the size of the file.
//!
//! ```text
//! patch = flag, SHA-256 of the base, any number of steps
//! flag  = one byte: 1 if the rest is compressed with zlib, otherwise 0
//! step  = number of new bytes, the new bytes, offset in the base, length to copy
//! ```
//!
//! Each step appends new bytes, and then a range that is copied from the base. Numbers are four
//! bytes long, big-endian. Together, the steps produce the message in the format of
//! [`codec::encode`], which is then verified like any other message. If there is no base, the patch
//! contains the hash of the empty string instead.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::ops::Range;

use miniz_oxide::deflate::compress_to_vec_zlib;
use miniz_oxide::inflate::decompress_to_vec_zlib_with_limit;
use quorate_protocol::durable::Document;
use quorate_protocol::message::Message;
use quorate_protocol::types::Hash;

use crate::attachment::replicated_text;
use crate::chunks::chunks;
use crate::codec::{self, BODY_MAX, WireError, hash_of};
use crate::frame::Class;

/// The maximum size of a patch, in bytes: the largest configuration, plus room for the lengths and
/// offsets of the steps.
pub const PATCH_MAX: usize = BODY_MAX + (64 << 10);
/// The base-2 logarithm of the average chunk size, so chunks have about 256 bytes. A patch is found
/// by comparing the old and the new text chunk by chunk, so even a small change adds about two
/// whole chunks to it.
const CHUNK_BITS: u32 = 8;
/// The zlib level. A low level favors speed over size.
const COMPRESSION_LEVEL: u8 = 3;
/// The first byte of an uncompressed patch.
const PLAIN: u8 = 0;
/// The first byte of a patch that is compressed with zlib.
const COMPRESSED: u8 = 1;

/// The hashes of the cluster configuration that a node has. The node sends them to its peers, so
/// that they can send it patches against that version.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Holdings {
    /// The hash of the whole replicated text: cluster.yaml and the records that are attached to it.
    pub hash: Hash,
    /// The hash of cluster.yaml alone.
    pub body_hash: Hash,
}

impl Holdings {
    pub fn of(document: &Document) -> Self {
        Self { hash: document.hash, body_hash: document.body_hash() }
    }

    pub fn encode(&self) -> Vec<u8> {
        [self.hash.0, self.body_hash.0].concat()
    }

    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let (hash, body_hash) = bytes.split_first_chunk()?;
        Some(Self { hash: Hash(*hash), body_hash: Hash(body_hash.try_into().ok()?) })
    }
}

/// Returns the uncompressed patch that turns `base` into the encoded `message`.
pub fn encode(message: &Message, base: Option<&Document>) -> Vec<u8> {
    // An encoded message is a line of JSON followed by the text of cluster.yaml. Only that text can
    // be copied from `base`.
    let encoded = codec::encode(message);
    let body_start = encoded.iter().position(|byte| *byte == b'\n').map_or(0, |end| end + 1);
    let base_text = base.map(replicated_text).unwrap_or_default();
    let base_hash = base.map_or_else(|| hash_of(b""), |base| base.hash);

    let mut patch = vec![PLAIN];
    patch.extend(base_hash.0);

    // `covered` is the number of bytes of `encoded` that the steps so far produce.
    let mut covered = 0;
    for copy in copies(base_text.as_bytes(), &encoded[body_start..]) {
        let copy_start = body_start + copy.at;
        push_step(&mut patch, &encoded[covered..copy_start], &copy.source);
        covered = copy_start + copy.source.len();
    }

    // Append the remaining new bytes. Every step must have a range to copy from the base, so give
    // this last step an empty range.
    push_step(&mut patch, &encoded[covered..], &(0..0));

    patch
}

/// Appends the step that outputs the bytes `new`, followed by the range `copied` of the base.
fn push_step(patch: &mut Vec<u8>, new: &[u8], copied: &Range<usize>) {
    patch.extend(number(new.len()));
    patch.extend(new);
    patch.extend(number(copied.start));
    patch.extend(number(copied.len()));
}

/// Compresses the output of [`encode`]. This needs a stack of several hundred KiB.
pub fn compress(patch: &[u8]) -> Vec<u8> {
    [&[COMPRESSED], &*compress_to_vec_zlib(&patch[1..], COMPRESSION_LEVEL)].concat()
}

/// Applies `patch` to its base, and returns the encoded message. `find` looks up the base by its
/// hash.
///
/// # Errors
/// The patch is malformed or too large, or its base is unknown.
pub fn apply(
    patch: &[u8],
    find: impl FnOnce(Hash) -> Option<Document>,
) -> Result<Vec<u8>, WireError> {
    let rest = match patch.split_first() {
        Some((&PLAIN, rest)) => Cow::Borrowed(rest),
        Some((&COMPRESSED, rest)) => {
            let inflated = decompress_to_vec_zlib_with_limit(rest, PATCH_MAX);
            Cow::Owned(inflated.map_err(|_| WireError::BadPatch)?)
        }
        Some(_) | None => return Err(WireError::BadPatch),
    };
    let (hash, steps) = rest.split_first_chunk().ok_or(WireError::BadPatch)?;

    let base_hash = Hash(*hash);
    let has_base = base_hash != hash_of(b"");
    let base = if has_base { Some(find(base_hash).ok_or(WireError::UnknownBase)?) } else { None };
    let base_text = base.as_ref().map(replicated_text).unwrap_or_default();

    run_steps(steps, base_text.as_bytes()).ok_or(WireError::BadPatch)
}

/// Executes the steps of a patch. Returns `None` if a step is malformed or the output is too large.
fn run_steps(mut steps: &[u8], base: &[u8]) -> Option<Vec<u8>> {
    let mut output = Vec::new();
    while !steps.is_empty() {
        let length = take_number(&mut steps)?;
        let new = steps.split_off(..length)?;

        let offset = take_number(&mut steps)?;
        let length = take_number(&mut steps)?;
        let copied = base.get(offset..)?.get(..length)?;
        if output.len() + new.len() + copied.len() > Class::Document.limit() {
            return None;
        }

        output.extend_from_slice(new);
        output.extend_from_slice(copied);
    }

    Some(output)
}

/// A part of the new text that also occurs in the base.
struct CopiedRange {
    /// The offset of the part in the new text.
    at: usize,
    /// The range of the part in the base.
    source: Range<usize>,
}

/// Finds the parts of `text` that can be copied from `base`, in the order in which they occur in
/// `text`.
fn copies(base: &[u8], text: &[u8]) -> Vec<CopiedRange> {
    // The common prefix and the common suffix are each copied as a whole.
    let prefix_len = base.iter().zip(text).take_while(|(old, new)| old == new).count();
    let backwards = base[prefix_len..].iter().rev().zip(text[prefix_len..].iter().rev());
    let suffix_len = backwards.take_while(|(old, new)| old == new).count();

    // Map each chunk of `base` to its offset. Skip the prefix and the suffix that `base` shares
    // with `text`.
    let mut offsets = BTreeMap::new();
    let mut at = prefix_len;
    for chunk in chunks(&base[prefix_len..base.len() - suffix_len], CHUNK_BITS) {
        offsets.entry(chunk).or_insert(at);
        at += chunk.len();
    }

    // Look for each chunk of `text` in `base`. A chunk that is found extends the last copied range
    // if possible, and otherwise starts a new one. A chunk that is not found is later sent as new
    // bytes.
    let mut copies = vec![CopiedRange { at: 0, source: 0..prefix_len }];
    let mut at = prefix_len;
    for chunk in chunks(&text[prefix_len..text.len() - suffix_len], CHUNK_BITS) {
        let last = copies.last_mut().expect("it begins with one");
        let follows_last = last.at + last.source.len() == at;
        if follows_last && base[last.source.end..].starts_with(chunk) {
            last.source.end += chunk.len();
        } else if let Some(offset) = offsets.get(chunk) {
            copies.push(CopiedRange { at, source: *offset..offset + chunk.len() });
        }
        at += chunk.len();
    }

    copies.push(CopiedRange { at, source: base.len() - suffix_len..base.len() });
    copies
}

/// Encodes a length or an offset of a step.
fn number(value: usize) -> [u8; 4] {
    u32::try_from(value).expect("a document is far smaller than 4 GiB").to_be_bytes()
}

/// Removes a length or an offset from the start of `bytes`, and returns it.
fn take_number(bytes: &mut &[u8]) -> Option<usize> {
    usize::try_from(u32::from_be_bytes(bytes.split_off(..4)?.try_into().ok()?)).ok()
}
