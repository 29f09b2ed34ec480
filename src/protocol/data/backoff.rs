//! Exponential backoff: pauses that double up to a limit.

use core::time::Duration;

/// The pauses between the restarts of a program or service, from the second restart on.
pub const RESTARTS: Backoff = Backoff::from_secs(1, 30);
/// The pause before the first restart.
const RESTART_FIRST: Duration = Duration::from_millis(100);

/// A series of pauses that starts at `first`, and doubles until it reaches `max`.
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

    /// Returns the length of the next pause. `earlier` is the number of pauses that came before it.
    pub fn pause(self, earlier: u32) -> Duration {
        self.first.saturating_mul(2_u32.saturating_pow(earlier)).min(self.max)
    }

    /// Returns twice `pause`, but at most `max`.
    pub fn after(self, pause: Duration) -> Duration {
        pause.saturating_mul(2).min(self.max)
    }
}

/// Returns the pause before the restart of a program or service that has failed `failures` times in
/// a row. It is `RESTART_FIRST` after the first failure, and follows `RESTARTS` from the second on.
pub fn restart_pause(failures: u32) -> Duration {
    if failures < 2 { RESTART_FIRST } else { RESTARTS.pause(failures - 2) }
}
