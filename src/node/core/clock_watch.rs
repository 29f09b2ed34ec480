//! Detects clocks and scheduling that cannot be trusted (R21), from readings passed in. The
//! protocol decides what follows.
//!
//! Three signs show a paused virtual machine, a broken time daemon or a starved host: the core ran
//! long after its deadline; the wall clock moved against boot time; boot time and raw time run at
//! different rates.

use std::time::Duration;

use quorate_protocol::effects::ClockFault;
use quorate_system::clock::Reading;

/// The largest tolerated change of the wall clock against boot time between two readings.
pub(crate) const WALL_JUMP_MAX: Duration = Duration::from_millis(250);

/// The window over which the rates of the two clocks are compared.
pub(crate) const RATE_WINDOW: Duration = Duration::from_secs(10);

/// The two clocks may differ by one part in this many over a window: 1 %.
const RATE_DIFFERENCE_PARTS: u64 = 100;

/// The last reading, and the start of the current rate window.
#[derive(Clone, Debug)]
pub(crate) struct ClockWatch {
    last: Reading,
    window: Reading,
}

impl ClockWatch {
    /// Starts with a first reading, from which nothing follows yet.
    pub(crate) fn new(first: Reading) -> Self {
        Self { last: first, window: first }
    }

    /// Checks the reading `now`. `due_boot_ns` is the latest time at which the core should have
    /// run, by boot time; `dead_after` is the one in force.
    pub(crate) fn observe(
        &mut self,
        now: Reading,
        due_boot_ns: Option<u64>,
        dead_after: Duration,
    ) -> Vec<ClockFault> {
        let found = [stall(now, due_boot_ns, dead_after), self.wall_jump(now), self.disagree(now)];
        self.last = now;
        found.into_iter().flatten().collect()
    }

    /// Boot time and the wall clock both continue in suspend. Their difference therefore changes
    /// suddenly only if the wall clock was set, or after a pause that boot time does not include.
    fn wall_jump(&self, now: Reading) -> Option<ClockFault> {
        let offset = |r: Reading| i128::from(r.wall_ns) - i128::from(r.moment.boot_ns);
        let moved = (offset(now) - offset(self.last)).unsigned_abs();
        let by = Duration::from_nanos(u64::try_from(moved).unwrap_or(u64::MAX));
        (by > WALL_JUMP_MAX).then_some(ClockFault::WallClockJump(by))
    }

    fn disagree(&mut self, now: Reading) -> Option<ClockFault> {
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

fn stall(now: Reading, due_boot_ns: Option<u64>, dead_after: Duration) -> Option<ClockFault> {
    let late = Duration::from_nanos(now.moment.boot_ns.saturating_sub(due_boot_ns?));
    (late > dead_after / 4).then_some(ClockFault::Stall(late))
}
