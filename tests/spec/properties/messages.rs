//! Fuzz target for the messages between peers. An accepted message must survive a round trip and
//! fit into its frame.

use quorate_protocol::message::Message;
use quorate_settings::cluster;
use quorate_wire::codec::{BODY_MAX, carries_document, decode, encode, hash_of};
use quorate_wire::frame::Class;

use super::any::Any;
use super::cluster_yaml::{LATER, SHOP};
use super::sample::document;
use super::{JSON_WORDS, Target};

pub(super) const TARGET: Target = Target { name: "messages", check, seeds, words: &JSON_WORDS };

/// Checks `bytes` twice: unchanged, and with the hash of the attached cluster.yaml corrected. A
/// fuzzer would never find the correct hash by itself.
fn check(bytes: &[u8]) -> bool {
    let is_accepted = check_message(bytes);
    let is_accepted_repaired = repaired(bytes).is_some_and(|bytes| check_message(&bytes));
    is_accepted || is_accepted_repaired
}

/// Decodes one message and checks its round trip and its size. Returns whether the message was
/// accepted.
fn check_message(bytes: &[u8]) -> bool {
    let decode_message = |bytes: &[u8]| {
        decode(bytes, &|body| {
            cluster::parse_agreed(body, "cluster.yaml").map_err(|problem| problem.to_string())
        })
    };

    let message = match decode_message(bytes) {
        Ok(message) => message,
        Err(error) => {
            super::assert_speakable(&error.to_string());
            return false;
        }
    };

    let encoded = encode(&message);
    assert_eq!(decode_message(&encoded).as_ref(), Ok(&message));
    assert_eq!(encode(&message), encoded);

    let class = if carries_document(&message) { Class::Document } else { Class::Message };
    // The encoded message must fit into a frame of its class. A fuzzed message can contain a very
    // long list of node names, so allow extra room for one such list: 64 names of about 70 bytes
    // each.
    let names_max = 64 * 70;
    assert!(encoded.len() <= class.limit() + names_max, "{} bytes", encoded.len());
    true
}

/// Returns `bytes` with the `hash` field in the first line replaced by the true hash of the body
/// that follows that line. Returns `None` if there is no such field.
fn repaired(bytes: &[u8]) -> Option<Vec<u8>> {
    let end = bytes.iter().position(|byte| *byte == b'\n')?;
    let line = std::str::from_utf8(&bytes[..end]).ok()?;
    let body = &bytes[end + 1..];

    // Cut the old hash out of the line.
    let (before, hash_and_rest) = line.split_once("\"hash\":\"")?;
    let (_, after) = hash_and_rest.split_once('"')?;

    let body = &body[..body.len().min(BODY_MAX)];
    let line = format!("{before}\"hash\":\"{}\"{after}\n", hash_of(body));
    Some([line.as_bytes(), body].concat())
}

fn seeds() -> Vec<Vec<u8>> {
    let mut any = Any::from_seed(1);
    any.near.documents = vec![document(SHOP), document(LATER)];

    let mut found: Vec<Message> = Vec::new();
    // Generate random messages until there are two of each of the 15 kinds.
    while found.len() < 30 {
        let message = any.message();
        let kind = std::mem::discriminant(&message);
        let same_kind = found.iter().filter(|one| std::mem::discriminant(*one) == kind).count();
        if same_kind < 2 {
            found.push(message);
        }
    }

    found.iter().map(encode).collect()
}
