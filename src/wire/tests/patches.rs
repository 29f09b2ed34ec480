//! Tests of sending cluster.yaml as a patch against a version that the receiver has.

use quorate_protocol::durable::Document;
use quorate_protocol::message::{Message, Offer};
use quorate_protocol::types::Rng;
use quorate_wire::codec::{self, WireError};
use quorate_wire::patch::{PATCH_MAX, apply, compress, encode};

use super::document;

fn offer(lines: &[String]) -> Message {
    Message::Offer(Offer { document: document(&lines.concat()) })
}

/// Returns `count` random comment lines for a cluster.yaml.
fn lines(rng: &mut Rng, count: u64) -> Vec<String> {
    (0..count).map(|_| format!("# check {:016x}\n", rng.bits())).collect()
}

/// Applies `patch` on a receiver that has only the document `base`.
fn applied(patch: &[u8], base: &Document) -> Result<Vec<u8>, WireError> {
    apply(patch, |hash| (hash == base.hash).then(|| base.clone()))
}

#[test]
fn a_patch_restores_the_message_and_its_size_is_proportional_to_the_change() {
    let mut rng = Rng::new(3);
    // Test three times each with 0, 1, 2 and 3 changes.
    for changes in (0..4).cycle().take(12) {
        let mut text = lines(&mut rng, 4000);
        let base = document(&text.concat());
        for _ in 0..changes {
            // Replace two lines by up to four new ones.
            let at = usize::try_from(rng.bits() % 3900).unwrap();
            let added = rng.bits() % 5;
            text.splice(at..at + 2, lines(&mut rng, added));
        }

        let patch = encode(&offer(&text), Some(&base));
        assert!(patch.len() < 300 + 2000 * changes, "{} bytes for {changes}", patch.len());
        // The compressed patch, the plain patch and a patch without a base all yield the message.
        for patch in [compress(&patch), patch, encode(&offer(&text), None)] {
            assert!(applied(&patch, &base) == Ok(codec::encode(&offer(&text))));
        }
    }
}

#[test]
fn a_damaged_patch_or_another_base_never_yields_the_message() {
    let text = lines(&mut Rng::new(4), 40);
    let base = document(&text[1..].concat());
    let patch = encode(&offer(&text), Some(&base));
    assert_eq!(applied(&patch, &document("#")), Err(WireError::UnknownBase));

    let whole = Ok(codec::encode(&offer(&text)));
    // Damage each byte in turn, except for the last 12. Those encode an empty final instruction,
    // which adds nothing to the output.
    for at in 0..patch.len() - 12 {
        let mut damaged = patch.clone();
        damaged[at] ^= 0x80;
        assert!(applied(&damaged, &base) != whole && applied(&patch[..at], &base) != whole);
    }
}

#[test]
fn a_patch_whose_output_exceeds_the_size_limit_is_rejected() {
    let base = document(&"#".repeat(1 << 16));
    // One patch instruction, which copies the whole base document. It consists of three big-endian
    // 32-bit numbers: the count of bytes to insert (0), the offset to copy from (0), and the length
    // to copy (65536).
    let step = [0, 0, 0, 0, 0, 0, 0, 0, 0, 1, 0, 0];
    // A patch consists of a zero byte (not compressed), the hash of its base document, and the
    // instructions.
    let patch = |steps| [&[0][..], &base.hash.0, &step.repeat(steps)].concat();

    assert_eq!(applied(&patch(16), &base).map(|bytes| bytes.len()), Ok(1 << 20));
    assert_eq!(applied(&patch(17), &base), Err(WireError::BadPatch));
}

/// H27
#[test]
fn a_compressed_patch_that_unpacks_beyond_the_size_limit_is_rejected() {
    let base = document("#");
    // An instruction of twelve zero bytes adds nothing to the output, so only the size of the
    // unpacked patch can make it invalid.
    let patch = |steps: usize| compress(&[&[0][..], &base.hash.0, &vec![0; 12 * steps]].concat());
    let most_steps = (PATCH_MAX - base.hash.0.len()) / 12;

    assert_eq!(applied(&patch(most_steps), &base), Ok(Vec::new()));
    assert_eq!(applied(&patch(most_steps + 1), &base), Err(WireError::BadPatch));
}
