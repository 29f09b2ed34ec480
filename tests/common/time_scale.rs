//! The clock, timeout and polling interval for tests that run real processes.

use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};

/// The timeout for every wait in a test. It is far longer than any operation should take.
pub const PATIENCE: Duration = Duration::from_mins(1);

/// Returns the pause before the next poll of a condition that has been awaited for `waited`.
///
/// The pause grows with the wait, so that long waits use little CPU time and short waits end
/// promptly. A wait of more than two seconds is usually for a lease, and is polled still less often.
pub fn pause_after(waited: Duration) -> Duration {
    let in_short_wait = (waited / 2).clamp(Duration::from_millis(10), Duration::from_millis(200));
    in_short_wait.max(waited / 10).min(Duration::from_secs(1))
}

/// Returns the time on the monotonic clock, which all processes share until the next reboot.
pub fn now() -> Duration {
    let reading = clock_gettime(ClockId::Monotonic);
    Duration::new(
        u64::try_from(reading.tv_sec).expect("it counts from boot"),
        u32::try_from(reading.tv_nsec).expect("it is below a second"),
    )
}
