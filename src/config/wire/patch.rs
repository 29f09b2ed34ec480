//! A message with a document, as its difference from a document that the receiver has. A commit
//! then costs what has changed, and not the size of cluster.yaml.
//!
//! ```text
//! patch = (0 | 1 if the rest is compressed with zlib)  SHA-256 of the base  step…
//! step  = length  that many new bytes  offset  length of a range of the base
//! ```
//!
//! Numbers have four bytes, big-endian. The steps produce the output of [`codec::encode`], which is
//! verified like any other. Without a base, the hash is that of the empty text.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::ops::Range;

use miniz_oxide::deflate::compress_to_vec_zlib;
use miniz_oxide::inflate::decompress_to_vec_zlib_with_limit;
use quorate_protocol::durable::Document;
use quorate_protocol::message::Message;
use quorate_protocol::types::Hash;

use crate::wire::attachment::replicated_text;
use crate::wire::chunks::chunks;
use crate::wire::codec::{self, BODY_MAX, WireError, hash_of};
use crate::wire::frame::Class;

/// The largest patch, in bytes: a document frame, and the numbers of its steps.
pub const PATCH_MAX: usize = BODY_MAX + (64 << 10);
/// A change costs about two chunks of 256 bytes.
const CHUNK_BITS: u32 = 8;
const COMPRESSION_LEVEL: u8 = 3;
const PLAIN: u8 = 0;
const COMPRESSED: u8 = 1;

/// The document that a node has, as it announces that to its peers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Holdings {
    pub hash: Hash,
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

/// The uncompressed patch that turns `base` into `message`.
pub fn encode(message: &Message, base: Option<&Document>) -> Vec<u8> {
    let encoded = codec::encode(message);
    let line = encoded.iter().position(|byte| *byte == b'\n').map_or(0, |end| end + 1);
    let base_text = base.map(replicated_text).unwrap_or_default();
    let mut patch = vec![PLAIN];
    patch.extend(base.map_or_else(|| hash_of(b""), |base| base.hash).0);
    let mut done = 0;
    let copies = copies(base_text.as_bytes(), &encoded[line..]);
    let copies = copies.into_iter().map(|(at, range)| (at + line, range));
    for (at, range) in copies.chain([(encoded.len(), 0..0)]) {
        patch.extend(number(at - done));
        patch.extend(&encoded[done..at]);
        patch.extend([number(range.start), number(range.len())].concat());
        done = at + range.len();
    }
    patch
}

/// The output of [`encode`], compressed. Needs a stack of several hundred KiB.
pub fn compress(patch: &[u8]) -> Vec<u8> {
    [&[COMPRESSED], &*compress_to_vec_zlib(&patch[1..], COMPRESSION_LEVEL)].concat()
}

/// The encoded message in `patch`. `find` returns the document with a given hash.
///
/// # Errors
/// The patch is malformed or too large, or its base is unknown.
pub fn apply(
    patch: &[u8],
    find: impl FnOnce(Hash) -> Option<Document>,
) -> Result<Vec<u8>, WireError> {
    let rest = match patch.split_first() {
        Some((&PLAIN, rest)) => Some(Cow::Borrowed(rest)),
        Some((&COMPRESSED, rest)) => {
            decompress_to_vec_zlib_with_limit(rest, PATCH_MAX).ok().map(Cow::Owned)
        }
        Some(_) | None => None,
    };
    let (hash, steps) =
        rest.as_deref().and_then(<[u8]>::split_first_chunk).ok_or(WireError::BadPatch)?;
    let has_base = Hash(*hash) != hash_of(b"");
    let base = has_base.then(|| find(Hash(*hash)).ok_or(WireError::UnknownBase)).transpose()?;
    let base_text = base.as_ref().map(replicated_text).unwrap_or_default();
    run_steps(steps, base_text.as_bytes()).ok_or(WireError::BadPatch)
}

fn run_steps(mut steps: &[u8], base: &[u8]) -> Option<Vec<u8>> {
    let mut output = Vec::new();
    while !steps.is_empty() {
        let length = take_number(&mut steps)?;
        let new = steps.split_off(..length)?;
        let [offset, length] = [take_number(&mut steps)?, take_number(&mut steps)?];
        let copied = base.get(offset..)?.get(..length)?;
        if output.len() + new.len() + copied.len() > Class::Document.limit() {
            return None;
        }
        output.extend_from_slice(new);
        output.extend_from_slice(copied);
    }
    Some(output)
}

/// Ranges of `base`, each with the offset at which `text` repeats it, in the order of `text`.
fn copies(base: &[u8], text: &[u8]) -> Vec<(usize, Range<usize>)> {
    let head = base.iter().zip(text).take_while(|(old, new)| old == new).count();
    let backwards = base[head..].iter().rev().zip(text[head..].iter().rev());
    let tail = backwards.take_while(|(old, new)| old == new).count();
    let mut offsets = BTreeMap::new();
    let mut at = head;
    for chunk in chunks(&base[head..base.len() - tail], CHUNK_BITS) {
        offsets.entry(chunk).or_insert(at);
        at += chunk.len();
    }
    let mut copies = vec![(0, 0..head)];
    let mut at = head;
    for chunk in chunks(&text[head..text.len() - tail], CHUNK_BITS) {
        let (start, last) = copies.last_mut().expect("it begins with one");
        if *start + last.len() == at && base[last.end..].starts_with(chunk) {
            last.end += chunk.len();
        } else if let Some(offset) = offsets.get(chunk) {
            copies.push((at, *offset..offset + chunk.len()));
        }
        at += chunk.len();
    }
    copies.push((at, base.len() - tail..base.len()));
    copies
}

fn number(value: usize) -> [u8; 4] {
    u32::try_from(value).expect("a document is far smaller than 4 GiB").to_be_bytes()
}

fn take_number(bytes: &mut &[u8]) -> Option<usize> {
    usize::try_from(u32::from_be_bytes(bytes.split_off(..4)?.try_into().ok()?)).ok()
}
