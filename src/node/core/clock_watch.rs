//! Detects unreliable clocks and scheduling delays (R21).
//!
//! The caller passes in clock readings, and the election protocol decides how to react to a fault.
//! Three symptoms indicate a paused virtual machine, a broken time daemon or an overloaded host:
//!
//! - The election loop ran long after its deadline.
//! - The wall clock jumped relative to the boot-time clock.
//! - The boot-time clock and the raw monotonic clock run at different rates.

use std::time::Duration;

use quorate_protocol::effects::ClockFault;
use quorate_system::clock::Reading;

/// The largest tolerated jump of the wall clock, relative to the boot-time clock, between two
/// readings.
pub(crate) const WALL_JUMP_MAX: Duration = Duration::from_millis(250);

/// The period over which the rates of the boot-time clock and the raw clock are compared.
pub(crate) const RATE_WINDOW: Duration = Duration::from_secs(10);

/// The boot-time clock and the raw clock may drift apart by at most 1/`RATE_DIFFERENCE_PARTS` of
/// the elapsed time, which is 1%. The drift is measured over each `RATE_WINDOW`.
const RATE_DIFFERENCE_PARTS: u64 = 100;

/// Detects clock faults by comparing each clock reading with earlier ones.
#[derive(Clone, Debug)]
pub(crate) struct ClockWatch {
    /// The previous reading.
    last: Reading,
    /// The reading at the start of the current `RATE_WINDOW`.
    window: Reading,
}

impl ClockWatch {
    /// Creates a watch that uses `first` as the baseline for later readings.
    pub(crate) fn new(first: Reading) -> Self {
        Self { last: first, window: first }
    }

    /// Returns the faults that the reading `now` reveals.
    ///
    /// `due_boot_ns` is the boot time by which the election loop should have run. `dead_after` is
    /// the cluster's current failure timeout.
    pub(crate) fn observe(
        &mut self,
        now: Reading,
        due_boot_ns: Option<u64>,
        dead_after: Duration,
    ) -> Vec<ClockFault> {
        let found =
            [stall(now, due_boot_ns, dead_after), self.wall_jump(now), self.rate_mismatch(now)];
        self.last = now;
        found.into_iter().flatten().collect()
    }

    /// Detects a jump of the wall clock relative to the boot-time clock.
    ///
    /// Both clocks keep running during suspend, so a suspend does not look like a jump. A jump
    /// means that the wall clock was set, or that the machine was paused in a way that the
    /// boot-time clock did not count.
    fn wall_jump(&self, now: Reading) -> Option<ClockFault> {
        let offset =
            |reading: Reading| i128::from(reading.wall_ns) - i128::from(reading.moment.boot_ns);
        let moved = (offset(now) - offset(self.last)).unsigned_abs();
        let by = Duration::from_nanos(u64::try_from(moved).unwrap_or(u64::MAX));
        (by > WALL_JUMP_MAX).then_some(ClockFault::WallClockJump(by))
    }

    /// Detects that the boot-time clock and the raw clock run at different rates. The rates are
    /// compared once per `RATE_WINDOW`.
    fn rate_mismatch(&mut self, now: Reading) -> Option<ClockFault> {
        let boot = now.moment.boot_ns.saturating_sub(self.window.moment.boot_ns);
        let raw = now.moment.raw_ns.saturating_sub(self.window.moment.raw_ns);
        let longer = boot.max(raw);
        if Duration::from_nanos(longer) < RATE_WINDOW {
            return None;
        }

        self.window = now;
        let is_off = boot.abs_diff(raw) > longer / RATE_DIFFERENCE_PARTS;
        is_off.then_some(ClockFault::ClocksDisagree)
    }
}

/// Detects that the election loop has missed its deadline by more than a quarter of `dead_after`.
fn stall(now: Reading, due_boot_ns: Option<u64>, dead_after: Duration) -> Option<ClockFault> {
    let late = Duration::from_nanos(now.moment.boot_ns.saturating_sub(due_boot_ns?));
    (late > dead_after / 4).then_some(ClockFault::Stall(late))
}
