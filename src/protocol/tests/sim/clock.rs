//! The simulator's true time, and the two clocks of each simulated machine.
//!
//! The clocks follow true time at a rate that the simulator sets.

use core::fmt;
use core::time::Duration;

use crate::types::Moment;

/// The denominator of clock rates, which are given in parts per million.
const MILLION: u64 = 1_000_000;

/// Returns `span` in nanoseconds, saturating at `u64::MAX` (about 584 years).
pub(crate) fn nanoseconds(span: Duration) -> u64 {
    let whole = span.as_secs().checked_mul(1_000_000_000);
    whole.and_then(|ns| ns.checked_add(span.subsec_nanos().into())).unwrap_or(u64::MAX)
}

/// The exact time in nanoseconds since the run began. Simulated machines cannot read it, and see
/// only their own clocks.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub(crate) struct TrueTime(pub(crate) u64);

impl TrueTime {
    /// Returns the time that is `span` later.
    pub(crate) fn after(self, span: Duration) -> Self {
        Self(self.0.saturating_add(nanoseconds(span)))
    }

    /// Returns the time elapsed since `earlier`, or zero if `earlier` is later.
    pub(crate) fn since(self, earlier: Self) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(earlier.0))
    }
}

impl fmt::Display for TrueTime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{:06}s", self.0 / 1_000_000_000, self.0 / 1_000 % 1_000_000)
    }
}

impl fmt::Debug for TrueTime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// A clock that advances at a constant rate from a known reading.
#[derive(Clone, Copy, Hash, Debug)]
struct Clock {
    /// The true time at which the rate was last set, in nanoseconds.
    since: u64,
    /// The clock's reading at the time `since`, in nanoseconds.
    shows: u64,
    /// The nanoseconds that the clock advances per million true nanoseconds. Zero stops the clock.
    rate: u64,
}

impl Clock {
    /// Returns the clock's reading at the true time `now`, in nanoseconds.
    fn read(&self, now: TrueTime) -> u64 {
        let elapsed = now.0.saturating_sub(self.since);
        // Use the slower 128-bit arithmetic only if the product overflows.
        let advanced = match elapsed.checked_mul(self.rate) {
            Some(ticks) => ticks / MILLION,
            None => {
                let ticks = u128::from(elapsed) * u128::from(self.rate);
                u64::try_from(ticks / u128::from(MILLION)).expect("runs are below 584 years")
            }
        };
        self.shows + advanced
    }

    /// Returns the first true time at which the clock shows at least `reading`, or `None` if it is
    /// stopped before that reading.
    fn reaches(&self, reading: u64) -> Option<TrueTime> {
        let missing = reading.saturating_sub(self.shows);
        if missing == 0 {
            return Some(TrueTime(self.since));
        }

        let elapsed = match self.rate {
            0 => return None,
            MILLION => missing,
            // Round up, so that the clock has reached `reading`. Use the slower 128-bit arithmetic
            // only if the product overflows.
            rate => match missing.checked_mul(MILLION) {
                Some(ticks) => ticks.div_ceil(rate),
                None => {
                    let ticks = u128::from(missing) * u128::from(MILLION);
                    u64::try_from(ticks.div_ceil(rate.into())).unwrap_or(u64::MAX)
                }
            },
        };

        Some(TrueTime(self.since.saturating_add(elapsed)))
    }

    /// Changes the rate from `now` on, without a jump in the reading.
    fn set_rate(&mut self, now: TrueTime, rate: u64) {
        *self = Self { since: now.0, shows: self.read(now), rate };
    }
}

/// `CLOCK_BOOTTIME` and `CLOCK_MONOTONIC_RAW` of one machine.
#[derive(Clone, Copy, Hash, Debug)]
pub(crate) struct Clocks {
    boot: Clock,
    raw: Clock,
}

impl Clocks {
    /// Returns clocks that show `boot` and `raw` at `now`, and run without drift from then on.
    pub(crate) fn new(now: TrueTime, boot: Duration, raw: Duration) -> Self {
        let start = |shows: Duration| Clock {
            since: now.0,
            shows: u64::try_from(shows.as_nanos()).expect("the uptime is below 584 years"),
            rate: MILLION,
        };
        Self { boot: start(boot), raw: start(raw) }
    }

    /// Returns the readings of both clocks at the true time `now`.
    pub(crate) fn read(&self, now: TrueTime) -> Moment {
        Moment { boot_ns: self.boot.read(now), raw_ns: self.raw.read(now) }
    }

    /// Returns the first true time at which at least one of the clocks has reached `deadline`.
    pub(crate) fn either_reaches(&self, deadline: Moment) -> Option<TrueTime> {
        let boot = self.boot.reaches(deadline.boot_ns);
        let raw = self.raw.reaches(deadline.raw_ns);
        boot.into_iter().chain(raw).min()
    }

    /// Returns the first true time at which both clocks have reached `deadline`.
    pub(crate) fn both_reach(&self, deadline: Moment) -> Option<TrueTime> {
        let boot = self.boot.reaches(deadline.boot_ns)?;
        Some(boot.max(self.raw.reaches(deadline.raw_ns)?))
    }

    /// Sets the drift of each clock from `now` on, in parts per million.
    pub(crate) fn set_rates(&mut self, now: TrueTime, boot_ppm: i64, raw_ppm: i64) {
        let rate = |ppm: i64| MILLION.checked_add_signed(ppm).expect("no clock runs backwards");
        self.boot.set_rate(now, rate(boot_ppm));
        self.raw.set_rate(now, rate(raw_ppm));
    }

    /// Simulates a suspend of the machine: the raw clock stops, and the boot clock keeps running.
    ///
    /// The boot clock runs without drift meanwhile, because the protocol assumes that one of the
    /// two clocks is always accurate.
    pub(crate) fn suspend(&mut self, now: TrueTime) {
        self.boot.set_rate(now, MILLION);
        self.raw.set_rate(now, 0);
    }

    /// Stops both clocks. This simulates a suspend on a machine without `CLOCK_BOOTTIME`.
    pub(crate) fn stop(&mut self, now: TrueTime) {
        self.boot.set_rate(now, 0);
        self.raw.set_rate(now, 0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const START: TrueTime = TrueTime(7_000);
    const HOUR: Duration = Duration::from_hours(1);

    #[test]
    fn a_clock_runs_at_its_rate_and_does_not_jump_when_the_rate_changes() {
        let mut clocks = Clocks::new(START, HOUR, HOUR * 2);
        clocks.set_rates(START, 10_000, -10_000);

        // In 100 s, the boot clock advances by 101 s and the raw clock by 99 s.
        let later = START.after(Duration::from_secs(100));
        let shown = clocks.read(later);
        assert_eq!(shown.boot_ns, 3_701_000_000_000);
        assert_eq!(shown.raw_ns, 7_299_000_000_000);

        clocks.set_rates(later, 0, 0);
        assert_eq!(clocks.read(later), shown);
    }

    #[test]
    fn a_deadline_is_met_at_the_first_nanosecond_at_which_either_clock_shows_it() {
        let mut clocks = Clocks::new(START, HOUR, HOUR);
        clocks.set_rates(START, 9_999, -9_999);
        let deadline = clocks.read(START).after(Duration::from_nanos(1_234_567_891));
        let due = clocks.either_reaches(deadline).expect("clocks run");
        assert!(clocks.read(due).may_have_reached(deadline));
        assert!(!clocks.read(TrueTime(due.0 - 1)).may_have_reached(deadline));
    }

    #[test]
    fn only_the_raw_clock_stops_during_a_suspend() {
        let mut clocks = Clocks::new(START, HOUR, HOUR);
        clocks.suspend(START);
        let shown = clocks.read(START.after(HOUR));
        assert_eq!(shown.boot_ns, 7_200_000_000_000);
        assert_eq!(shown.raw_ns, 3_600_000_000_000);
    }
}
