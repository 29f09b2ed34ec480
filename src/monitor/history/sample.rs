//! Uptime and latency of one subject over a span of time.

/// Bits of the mantissa of a stored latency. The other five are a binary exponent.
const MANTISSA_BITS: u32 = 11;

/// What is known of one subject over a span of time. The rest of the span had no verdict.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Uptime {
    /// Seconds in which it was up, or partly up.
    pub up_s: u64,
    /// Seconds in which it was down or unreachable.
    pub down_s: u64,
    /// Its mean latency while it was up, in microseconds.
    pub latency_us: Option<u64>,
}

impl Uptime {
    /// Seconds with a verdict.
    pub fn decided_s(self) -> u64 {
        self.up_s + self.down_s
    }

    /// The share of the judged time in which it was up, in millionths, rounded down.
    pub fn up_ppm(self) -> Option<u64> {
        (self.up_s * 1_000_000).checked_div(self.decided_s())
    }

    /// Both spans together.
    pub fn plus(self, other: Self) -> Self {
        let up_s = self.up_s + other.up_s;
        let latency_us = match (self.latency_us, other.latency_us) {
            (Some(own), Some(theirs)) => {
                let sum = own.saturating_mul(self.up_s).saturating_add(up_s / 2);
                sum.saturating_add(theirs.saturating_mul(other.up_s)).checked_div(up_s)
            }
            (own, theirs) => own.or(theirs),
        };
        Self { up_s, down_s: self.down_s + other.down_s, latency_us }
    }

    /// Of two accounts of the same span, the longer coverage and the longer downtime: an account
    /// that has missed an outage cannot erase it. Both are maxima, so nodes agree in whatever order
    /// they merge.
    pub(super) fn merged(self, other: Self) -> Self {
        let rank = |it: Self| (it.decided_s(), it.down_s);
        let (best, rest) = if rank(other) > rank(self) { (other, self) } else { (self, other) };
        let down_s = best.down_s.max(rest.down_s);
        let latency_us = best.latency_us.or(rest.latency_us);
        Self { up_s: best.decided_s() - down_s, down_s, latency_us }
    }

    /// From the lowest bit: `bits` of uptime, `bits` of downtime, and 16 of latency.
    pub(super) fn packed(self, bits: u32) -> u64 {
        let latency = self.latency_us.map_or(0, |us| {
            let us = us.clamp(1, u32::MAX.into());
            let exponent = (us.ilog2() + 1).saturating_sub(MANTISSA_BITS);
            let mantissa = (us + (1 << exponent >> 1)) >> exponent;
            u64::from(exponent) << MANTISSA_BITS | mantissa.min(mask(MANTISSA_BITS))
        });
        self.up_s.min(mask(bits)) | self.down_s.min(mask(bits)) << bits | latency << (2 * bits)
    }

    pub(super) fn unpacked(word: u64, bits: u32) -> Self {
        let latency = word >> (2 * bits) & mask(16);
        let us = (latency & mask(MANTISSA_BITS)) << (latency >> MANTISSA_BITS);
        let up_s = word & mask(bits);
        let down_s = word >> bits & mask(bits);
        Self { up_s, down_s, latency_us: (us > 0).then_some(us) }
    }
}

fn mask(bits: u32) -> u64 {
    (1 << bits) - 1
}
