//! Content-defined chunking with a gear hash, as in rsync-friendly compression. A boundary depends
//! only on the 64 bytes before it, so a change leaves the chunks around it as they were.

use quorate_protocol::types::Rng;

/// Splits `bytes` into chunks of about `1 << bits` bytes.
pub fn chunks(mut bytes: &[u8], bits: u32) -> impl Iterator<Item = &[u8]> {
    let mut rng = Rng::new(1);
    let gear: [u64; 256] = std::array::from_fn(|_| rng.bits());
    let length_min = 1 << (bits - 2);
    std::iter::from_fn(move || {
        let mut hash = 0_u64;
        let mut length = 0;
        for byte in bytes {
            hash = (hash << 1).wrapping_add(gear[usize::from(*byte)]);
            length += 1;
            if hash.leading_zeros() >= bits && length >= length_min {
                break;
            }
        }
        bytes.split_off(..length).filter(|chunk| !chunk.is_empty())
    })
}
