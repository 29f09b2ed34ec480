//! The clock of the process tests: how long things take on this machine.

use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};

/// How long anything may take before a test gives up; far beyond what it takes.
pub const PATIENCE: Duration = Duration::from_secs(60);

/// The pause before the next look at something that was awaited for so long already. It grows, so
/// that a long wait costs little processor time, and a short one little delay.
pub fn pause_after(waited: Duration) -> Duration {
    (waited / 2).clamp(Duration::from_millis(10), Duration::from_millis(200))
}

/// Time since some moment that all processes of this boot share.
pub fn now() -> Duration {
    let reading = clock_gettime(ClockId::Monotonic);
    Duration::new(
        u64::try_from(reading.tv_sec).expect("it counts from boot"),
        u32::try_from(reading.tv_nsec).expect("it is below a second"),
    )
}
