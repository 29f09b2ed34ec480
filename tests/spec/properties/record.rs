//! Fuzz target for a node's state file. An accepted file must be complete and consistent, and must
//! survive a round trip.

use quorate_protocol::durable::Durable;
use quorate_protocol::membership::ClusterConfig;
use quorate_settings::cluster;
use quorate_wire::codec::hash_of;
use quorate_wire::record::{RecordError, decode, encode};
use serde_json::Value;

use super::any::Any;
use super::cluster_yaml::{LATER, SHOP};
use super::sample::document;
use super::{JSON_WORDS, Target};

pub(super) const TARGET: Target = Target { name: "record", check, seeds, words: &JSON_WORDS };

const MAGIC: &str = "quorate-state";

/// Checks `bytes` twice: unchanged, and with the checksum and the hashes corrected to match the
/// content. A fuzzer would never find the correct values by itself.
fn check(bytes: &[u8]) -> bool {
    let is_accepted = check_file(bytes);
    check_file(&with_true_sums(MAGIC, bytes)) || is_accepted
}

/// Parses the cluster.yaml in a stored file, as the daemon does.
pub(super) fn parse_config(body: &str) -> Result<ClusterConfig, String> {
    cluster::parse_agreed(body, "cluster.yaml").map_err(|problem| problem.to_string())
}

/// Decodes one state file and checks its invariants. Returns whether the file was accepted.
fn check_file(bytes: &[u8]) -> bool {
    let decode_file = |bytes: &[u8]| decode(bytes, &parse_config);

    let durable = match decode_file(bytes) {
        Ok(durable) => durable,
        Err(error) => {
            super::assert_speakable(&error.to_string());
            return false;
        }
    };

    // The accepted cluster.yaml is not older than the committed one, and not from a future term.
    assert!(durable.accepted.position >= durable.committed.position);
    assert!(durable.accepted.position.term <= durable.term);

    let encoded = encode(&durable);
    assert_eq!(decode_file(&encoded).as_ref(), Ok(&durable));
    assert_eq!(encode(&durable), encoded);

    // `may_follow` must accept the same state with the next sequence number. The exception is a
    // number at its maximum, which `saturating_add` leaves unchanged.
    let mut next = durable.clone();
    next.sequence = next.sequence.saturating_add(1);
    assert_eq!(next.may_follow(&durable), next.sequence > durable.sequence);

    // The checksum covers every byte, so the file is rejected if a byte is appended or removed.
    assert_eq!(decode_file(&[bytes, b"\n"].concat()), Err(RecordError::Corrupt));
    assert!(decode_file(&bytes[..bytes.len() - 1]).is_err());
    true
}

/// Returns `file` with the hashes that match its content, and with a new header line that begins
/// with `magic` and has the correct checksum.
pub(super) fn with_true_sums(magic: &str, file: &[u8]) -> Vec<u8> {
    let content = file.splitn(2, |byte| *byte == b'\n').nth(1).unwrap_or_default();
    let content = with_true_hashes(content);
    [format!("{magic} 1 {}\n", hash_of(&content)).as_bytes(), &content].concat()
}

/// Returns the JSON `content` with the `hash` fields of `accepted` and `committed` recomputed from
/// their `body` fields. Content that is not JSON is returned unchanged.
fn with_true_hashes(content: &[u8]) -> Vec<u8> {
    let Ok(mut value) = serde_json::from_slice::<Value>(content) else { return content.to_vec() };

    let hash_in = |document: &Value| {
        let body = document.get("body")?.as_str()?;
        Some(Value::from(hash_of(body.as_bytes()).to_string()))
    };
    let accepted = hash_in(&value["accepted"]);
    // A `committed` without a `body` field stands for the same document as `accepted`, so it gets
    // the same hash.
    let committed = hash_in(&value["committed"]).or_else(|| accepted.clone());

    for (name, hash) in [("accepted", accepted), ("committed", committed)] {
        if let (Some(Value::Object(document)), Some(hash)) = (value.get_mut(name), hash) {
            document.insert("hash".to_owned(), hash);
        }
    }
    value.to_string().into_bytes()
}

/// Returns sample states, which are the same on every call.
pub(super) fn states() -> Vec<Durable> {
    let mut any = Any::from_seed(2);
    any.near.documents = vec![document(SHOP), document(LATER)];
    (0..6).map(|_| any.durable()).collect()
}

fn seeds() -> Vec<Vec<u8>> {
    let mut seeds: Vec<_> = states().iter().map(encode).collect();
    // A file in an unknown format version, and a file with a valid header but no fields.
    seeds.push(b"quorate-state 2 00\n{}\n".to_vec());
    seeds.push(with_true_sums(MAGIC, b"\n{}"));
    seeds
}
