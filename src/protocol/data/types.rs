//! Names, ids, counters and clock readings that the whole protocol uses.
//!
//! Their serialized forms are in [`super::encoding`].

use alloc::string::String;
use alloc::sync::Arc;
use core::cmp::Ordering;
use core::fmt;
use core::time::Duration;

use serde::{Deserialize, Serialize};

/// How far a peer's term may exceed ours before its message is refused with an alarm (R6).
pub(crate) const TERM_JUMP_MAX: u64 = 1 << 20;

/// A node name: 1 to 64 characters of `[A-Za-z0-9._-]`, ordered by bytes.
#[derive(Clone)]
pub struct NodeId {
    /// The first eight bytes of the name as a big-endian number, which makes most comparisons
    /// cheap. A shorter name is padded with zeros. This preserves the order, because names contain
    /// no zero bytes.
    head: u64,
    text: Arc<str>,
}

impl NodeId {
    /// The maximum length of a name, in bytes.
    pub(crate) const LENGTH_MAX: usize = 64;

    /// Creates a node name. Returns `None` if `text` is empty, too long or contains a forbidden
    /// character.
    pub fn new(text: &str) -> Option<Self> {
        let allowed = |b: u8| b.is_ascii_alphanumeric() || matches!(b, b'.' | b'_' | b'-');
        let fits = !text.is_empty() && text.len() <= Self::LENGTH_MAX;
        if !fits || !text.bytes().all(allowed) {
            return None;
        }

        let padded = text.bytes().chain(core::iter::repeat(0)).take(8);
        let head = padded.fold(0, |head, byte| head << 8 | u64::from(byte));
        Some(Self { head, text: text.into() })
    }

    /// Returns the name as text.
    pub fn as_str(&self) -> &str {
        &self.text
    }
}

impl PartialEq for NodeId {
    fn eq(&self, other: &Self) -> bool {
        self.head == other.head && (Arc::ptr_eq(&self.text, &other.text) || self.text == other.text)
    }
}

impl Eq for NodeId {}

impl PartialOrd for NodeId {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for NodeId {
    fn cmp(&self, other: &Self) -> Ordering {
        match self.head.cmp(&other.head) {
            Ordering::Equal if Arc::ptr_eq(&self.text, &other.text) => Ordering::Equal,
            Ordering::Equal => self.text.cmp(&other.text),
            Ordering::Less => Ordering::Less,
            Ordering::Greater => Ordering::Greater,
        }
    }
}

impl core::hash::Hash for NodeId {
    fn hash<H: core::hash::Hasher>(&self, state: &mut H) {
        self.text.hash(state);
    }
}

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.text)
    }
}

impl fmt::Debug for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

/// Defines an id or hash type of `$size` bytes that is displayed in hexadecimal.
macro_rules! opaque_bytes {
    ($(#[$doc:meta])* $name:ident, $size:literal) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name(pub [u8; $size]);

        impl $name {
            /// Parses the lower-case hexadecimal form that `Display` writes.
            pub fn from_hex(text: &str) -> Option<Self> {
                let digits = text.as_bytes();
                if digits.len() != 2 * $size {
                    return None;
                }

                let mut bytes = [0; $size];
                let (pairs, _) = digits.as_chunks::<2>();
                for (byte, pair) in bytes.iter_mut().zip(pairs) {
                    let high = hex_digit(pair[0])?;
                    let low = hex_digit(pair[1])?;
                    *byte = high << 4 | low;
                }
                Some(Self(bytes))
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                // Write all digits in one call, which is faster because serde_json runs its
                // escaping for each call.
                let digit = |value: u8| b"0123456789abcdef"[usize::from(value)];
                let digits = self.0.map(|byte| [digit(byte >> 4), digit(byte & 15)]);
                f.write_str(str::from_utf8(digits.as_flattened()).expect("digits are ASCII"))
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                // Show only the first four bytes, to keep debug output short.
                self.0.iter().take(4).try_for_each(|byte| write!(f, "{byte:02x}"))
            }
        }
    };
}

/// Returns the value of a lower-case hexadecimal digit.
fn hex_digit(digit: u8) -> Option<u8> {
    match digit {
        b'0'..=b'9' => Some(digit - b'0'),
        b'a'..=b'f' => Some(digit - b'a' + 10),
        _ => None,
    }
}

opaque_bytes! {
    /// The random id of a cluster. It is created once, and is sent in every handshake.
    ClusterId, 16
}
opaque_bytes! {
    /// The random id of a state file, which is created together with the file. A node whose disk
    /// was wiped gets a new id (R52).
    StorageId, 16
}
opaque_bytes! {
    /// A SHA-256 hash, usually of the text of cluster.yaml. Two copies with the same term and
    /// version but different hashes raise an alarm (P4).
    Hash, 32
}
opaque_bytes! {
    /// SHA-256 of a node's public key, by which its peers authenticate it (R74).
    Pin, 32
}

/// An election term, as in Raft. A term has at most one master. Its number also serves as a fencing
/// token, with which other systems can reject an outdated master (P2).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Term(pub u64);

impl Term {
    /// Returns the next term, or `None` on overflow (R6).
    pub fn next(self) -> Option<Self> {
        self.0.checked_add(1).map(Self)
    }

    /// Returns whether the peer's term `other` is implausibly far above this term (R6).
    pub(crate) fn is_jump_to(self, other: Self) -> bool {
        other.0.saturating_sub(self.0) > TERM_JUMP_MAX
    }
}

impl fmt::Display for Term {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl fmt::Debug for Term {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "T{}", self.0)
    }
}

/// The place of one version of cluster.yaml in its history. Positions are ordered by term, and then
/// by version.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
pub struct Position {
    /// The term of the master that wrote this version.
    pub term: Term,
    /// A counter that is incremented with every write, even if a new master only rewrites the same
    /// content in its own term (R18).
    pub version: u64,
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "({}, {})", self.term, self.version)
    }
}

impl fmt::Debug for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// One reading of a node's two clocks (R20). Readings from different nodes or boots are not
/// comparable.
///
/// Either clock can be wrong, so each comparison exists in two versions. The version for leases
/// trusts the faster clock, so that a lease never lasts too long. The version for waits trusts the
/// slower clock, so that a wait never ends too early.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Default, Serialize, Deserialize)]
pub struct Moment {
    /// `CLOCK_BOOTTIME` in nanoseconds. This clock keeps running during suspend, and NTP slews it.
    pub boot_ns: u64,
    /// `CLOCK_MONOTONIC_RAW` in nanoseconds. This clock stops during suspend, and is never slewed.
    pub raw_ns: u64,
}

impl Moment {
    /// Returns this moment plus `span` on both clocks.
    pub fn after(self, span: Duration) -> Self {
        let ns = as_ns(span);
        Self { boot_ns: self.boot_ns.saturating_add(ns), raw_ns: self.raw_ns.saturating_add(ns) }
    }

    /// Returns this moment minus `span` on both clocks, but not below zero.
    pub fn before(self, span: Duration) -> Self {
        let ns = as_ns(span);
        Self { boot_ns: self.boot_ns.saturating_sub(ns), raw_ns: self.raw_ns.saturating_sub(ns) }
    }

    /// Returns the time since `earlier`, by the clock that has advanced more. Use this for
    /// something that must not last too long, such as a lease (R21).
    pub fn held_since(self, earlier: Self) -> Duration {
        let boot = self.boot_ns.saturating_sub(earlier.boot_ns);
        Duration::from_nanos(boot.max(self.raw_ns.saturating_sub(earlier.raw_ns)))
    }

    /// Returns the time since `earlier`, by the clock that has advanced less. Use this for a wait
    /// that must not end too early, such as a promise (R21).
    pub fn waited_since(self, earlier: Self) -> Duration {
        let boot = self.boot_ns.saturating_sub(earlier.boot_ns);
        Duration::from_nanos(boot.min(self.raw_ns.saturating_sub(earlier.raw_ns)))
    }

    /// Returns whether *either* clock has reached `deadline`. Use this to decide whether a lease
    /// has expired (R21).
    pub fn may_have_reached(self, deadline: Self) -> bool {
        self.boot_ns >= deadline.boot_ns || self.raw_ns >= deadline.raw_ns
    }

    /// Returns whether *both* clocks have reached `deadline`. Use this to decide whether a wait has
    /// ended (R21).
    pub fn has_surely_reached(self, deadline: Self) -> bool {
        self.boot_ns >= deadline.boot_ns && self.raw_ns >= deadline.raw_ns
    }

    /// Returns the earlier of the two readings, separately for each clock. This suits the end of a
    /// lease, which expires as soon as either clock reaches it (R21).
    pub fn earliest(self, other: Self) -> Self {
        Self { boot_ns: self.boot_ns.min(other.boot_ns), raw_ns: self.raw_ns.min(other.raw_ns) }
    }

    /// Returns the later of the two readings, separately for each clock.
    pub fn latest(self, other: Self) -> Self {
        Self { boot_ns: self.boot_ns.max(other.boot_ns), raw_ns: self.raw_ns.max(other.raw_ns) }
    }
}

impl fmt::Debug for Moment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let boot = self.boot_ns / 1_000;
        let raw = self.raw_ns / 1_000;
        write!(f, "{boot}us")?;
        if boot == raw { Ok(()) } else { write!(f, "/{raw}us") }
    }
}

/// Returns `span` in whole nanoseconds, saturating at 584 years.
pub(crate) fn as_ns(span: Duration) -> u64 {
    let whole = span.as_secs().checked_mul(1_000_000_000);
    whole.and_then(|ns| ns.checked_add(span.subsec_nanos().into())).unwrap_or(u64::MAX)
}

/// A number that is sent with a request and repeated in the reply, so that replies to other
/// requests can be ignored.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Nonce(pub u64);

/// Identifies a request of a local client. The reply carries it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct RequestId(pub u64);

/// Text written by people, which the protocol carries but does not interpret.
pub type Label = Arc<str>;

/// A human-readable explanation, such as an error message.
pub type Words = String;

/// A seeded random number generator (splitmix64). It is the only source of randomness in the
/// protocol.
#[derive(Clone, Hash, Debug)]
pub struct Rng {
    state: u64,
    /// Whether `span_below` returns the middle of its range instead of a random value.
    #[cfg(test)]
    is_even: bool,
}

impl Rng {
    /// Creates a generator whose whole sequence is determined by `seed`.
    pub fn new(seed: u64) -> Self {
        Self {
            state: seed,
            #[cfg(test)]
            is_even: false,
        }
    }

    /// Makes `span_below` always return the middle of its range. This is for tests that explore all
    /// orders of events, and therefore need no jitter.
    #[cfg(test)]
    pub(crate) fn without_jitter(self) -> Self {
        Self { is_even: true, ..self }
    }

    /// Returns the next 64 random bits.
    pub fn bits(&mut self) -> u64 {
        self.state = self.state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.state;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    /// Returns a random duration in `[0, limit)`, or zero if `limit` is zero.
    pub fn span_below(&mut self, limit: Duration) -> Duration {
        #[cfg(test)]
        if self.is_even {
            return limit / 2;
        }
        Duration::from_nanos(self.bits().checked_rem(as_ns(limit)).unwrap_or(0))
    }
}
