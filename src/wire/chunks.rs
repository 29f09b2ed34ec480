//! Content-defined chunking with a gear hash, as in rsync-friendly compression. A chunk boundary
//! depends only on the 64 bytes before it, so a local change does not affect the chunks elsewhere.

use quorate_protocol::types::Rng;

/// Splits `bytes` into chunks of about `1 << bits` bytes.
pub fn chunks(mut bytes: &[u8], bits: u32) -> impl Iterator<Item = &[u8]> {
    // One pseudo-random number for each byte value. The fixed seed makes chunking deterministic.
    let mut rng = Rng::new(1);
    let gear: [u64; 256] = std::array::from_fn(|_| rng.bits());
    let length_min = 1 << (bits - 2);

    std::iter::from_fn(move || {
        let mut hash = 0_u64;
        let mut length = 0;
        for byte in bytes {
            hash = (hash << 1).wrapping_add(gear[usize::from(*byte)]);
            length += 1;
            // End the chunk where the hash starts with `bits` zero bits. On average, that happens
            // once every `1 << bits` bytes.
            if hash.leading_zeros() >= bits && length >= length_min {
                break;
            }
        }
        // The chunk is empty only at the end of the input, which ends the iteration.
        bytes.split_off(..length).filter(|chunk| !chunk.is_empty())
    })
}
