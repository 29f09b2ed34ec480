//! A hash function that gives the same result on every node and in every release.

/// Returns a non-cryptographic hash of `bytes`. The result fits in 32 bits.
pub(crate) fn stable_hash(bytes: impl Iterator<Item = u8>) -> u64 {
    let mut sum: u64 = 0;
    for byte in bytes {
        // The multiplier is 2^64 divided by the golden ratio, as in Fibonacci hashing.
        sum = (sum ^ u64::from(byte)).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    }
    sum >> 32
}
