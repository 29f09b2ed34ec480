//! Exponential backoff: pauses that double up to a limit.

use core::time::Duration;

/// The pauses between the restarts of a program or service, from the second restart on.
pub const RESTARTS: Backoff = Backoff::from_secs(1, 30);
/// The pause before the first restart.
const RESTART_FIRST: Duration = Duration::from_millis(100);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Backoff {
    pub first: Duration,
    pub max: Duration,
}

impl Backoff {
    pub const fn from_secs(first: u64, max: u64) -> Self {
        Self { first: Duration::from_secs(first), max: Duration::from_secs(max) }
    }

    pub const fn from_millis(first: u64, max: u64) -> Self {
        Self { first: Duration::from_millis(first), max: Duration::from_millis(max) }
    }

    /// The pause that follows that many earlier pauses.
    pub fn pause(self, earlier: u32) -> Duration {
        self.first.saturating_mul(2_u32.saturating_pow(earlier)).min(self.max)
    }

    /// The pause that follows `pause`.
    pub fn after(self, pause: Duration) -> Duration {
        pause.saturating_mul(2).min(self.max)
    }
}

/// The pause before something is restarted that has failed that many times in a row.
pub fn restart_pause(failures: u32) -> Duration {
    if failures < 2 { RESTART_FIRST } else { RESTARTS.pause(failures - 2) }
}
