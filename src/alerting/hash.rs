//! A hash that is the same on every node and in every release.

/// A hash of 32 bits. It is not cryptographic.
pub(crate) fn stable_hash(bytes: impl Iterator<Item = u8>) -> u64 {
    let mut sum: u64 = 0;
    for byte in bytes {
        sum = (sum ^ u64::from(byte)).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    }
    sum >> 32
}
