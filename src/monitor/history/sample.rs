//! Uptime and latency of one subject over a span of time.

/// A latency is stored as a 16-bit floating-point number. This many bits are the mantissa, and the
/// other five are a binary exponent.
const MANTISSA_BITS: u32 = 11;

/// The uptime and downtime of one subject over a span of time. Seconds in which the subject's state
/// was not known count as neither.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Uptime {
    /// The number of seconds in which the subject was up, or partly up.
    pub up_s: u64,
    /// The number of seconds in which the subject was down or unreachable.
    pub down_s: u64,
    /// The mean latency while the subject was up, in microseconds.
    pub latency_us: Option<u64>,
}

impl Uptime {
    /// Returns the number of seconds in which the subject was known to be either up or down.
    pub fn decided_s(self) -> u64 {
        self.up_s + self.down_s
    }

    /// Returns the uptime as a share of the monitored time (`decided_s`), in parts per million and
    /// rounded down. Returns `None` if no second was recorded.
    pub fn up_ppm(self) -> Option<u64> {
        (self.up_s * 1_000_000).checked_div(self.decided_s())
    }

    /// Adds up the samples of two separate time spans. The mean latency is weighted by uptime.
    pub fn plus(self, other: Self) -> Self {
        let up_s = self.up_s + other.up_s;
        let latency_us = match (self.latency_us, other.latency_us) {
            (Some(own), Some(theirs)) => {
                // Adding half of the divisor rounds the mean to the nearest integer.
                let sum = own.saturating_mul(self.up_s).saturating_add(up_s / 2);
                sum.saturating_add(theirs.saturating_mul(other.up_s)).checked_div(up_s)
            }
            (own, theirs) => own.or(theirs),
        };

        Self { up_s, down_s: self.down_s + other.down_s, latency_us }
    }

    /// Merges two samples that were recorded for the same time span, usually by different nodes.
    ///
    /// The result gets the larger monitored time (`decided_s`) and the larger downtime. The rest of
    /// the monitored time is uptime. Because the larger downtime wins, a node that has missed an
    /// outage cannot erase it. The order of merging does not matter, so all nodes get the same
    /// result.
    pub(super) fn merged(self, other: Self) -> Self {
        // `best` is the sample with more monitored time or, on a tie, with more downtime. The
        // result takes its latency from `best`, if `best` has one.
        let rank = |it: Self| (it.decided_s(), it.down_s);
        let (best, rest) = if rank(other) > rank(self) { (other, self) } else { (self, other) };
        let down_s = best.down_s.max(rest.down_s);
        let latency_us = best.latency_us.or(rest.latency_us);
        Self { up_s: best.decided_s() - down_s, down_s, latency_us }
    }

    /// Packs the sample into an integer. Starting from the lowest bit, it has `bits` bits of
    /// uptime, `bits` bits of downtime, and 16 bits of latency. A latency of 0 means that none was
    /// measured.
    pub(super) fn packed(self, bits: u32) -> u64 {
        let latency = self.latency_us.map_or(0, encode_latency);
        let up_s = self.up_s.min(mask(bits));
        let down_s = self.down_s.min(mask(bits));
        up_s | (down_s << bits) | (latency << (2 * bits))
    }

    /// Reverses `packed`. Any higher bits of `word` are ignored.
    pub(super) fn unpacked(word: u64, bits: u32) -> Self {
        let up_s = word & mask(bits);
        let down_s = (word >> bits) & mask(bits);
        let us = decode_latency((word >> (2 * bits)) & mask(16));
        Self { up_s, down_s, latency_us: (us > 0).then_some(us) }
    }
}

/// Converts a latency in microseconds to its 16-bit form, which is never 0.
fn encode_latency(us: u64) -> u64 {
    let us = us.clamp(1, u32::MAX.into());
    // The exponent is the number of low bits that do not fit into the mantissa.
    let exponent = (us.ilog2() + 1).saturating_sub(MANTISSA_BITS);

    // Round to the nearest value. If that overflows the mantissa, keep the largest mantissa.
    let half_unit = (1_u64 << exponent) >> 1;
    let mantissa = ((us + half_unit) >> exponent).min(mask(MANTISSA_BITS));
    (u64::from(exponent) << MANTISSA_BITS) | mantissa
}

/// Converts the 16-bit form of a latency to microseconds.
fn decode_latency(encoded: u64) -> u64 {
    let mantissa = encoded & mask(MANTISSA_BITS);
    let exponent = encoded >> MANTISSA_BITS;
    mantissa << exponent
}

/// Returns a number in which the lowest `bits` bits are set.
fn mask(bits: u32) -> u64 {
    (1 << bits) - 1
}
