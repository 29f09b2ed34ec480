//! The backoff between attempts to connect to a peer.

use std::time::Duration;

use quorate_protocol::backoff::Backoff;
use quorate_protocol::types::Rng;
use quorate_system::poll::Deadline;

/// The delay after the first failure. It doubles with each further failure.
const BACKOFF_MIN: Duration = Duration::from_millis(50);
/// The maximum delay between two attempts (H30).
pub const BACKOFF_MAX: Duration = Duration::from_secs(2);
/// The maximum delay for an observer that is offline.
///
/// It is long because there may be thousands of observers. An observer that comes back connects on
/// its own, and this node then dials it immediately.
const AWAY_BACKOFF_MAX: Duration = Duration::from_mins(1);

/// Exponential backoff with jitter, so that the other nodes do not all dial a restarted peer at the
/// same moment.
pub(crate) struct DialBackoff {
    /// The delay before the next attempt, without jitter.
    pause: Duration,
    rng: Rng,
}

impl DialBackoff {
    pub(crate) fn new(seed: u64) -> Self {
        Self { pause: BACKOFF_MIN, rng: Rng::new(seed) }
    }

    pub(super) fn reset(&mut self) {
        self.pause = BACKOFF_MIN;
    }

    /// Returns the time of the next attempt to dial a voter, or an observer that is online.
    pub(crate) fn next(&mut self) -> Deadline {
        self.next_within(BACKOFF_MAX)
    }

    /// Returns the time of the next attempt to dial an observer. `is_online` tells whether the
    /// observer is known to be running.
    pub(crate) fn next_for_observer(&mut self, is_online: bool) -> Deadline {
        self.next_within(if is_online { BACKOFF_MAX } else { AWAY_BACKOFF_MAX })
    }

    /// Returns the time of the next attempt, and doubles the delay for the one after it, up to
    /// `longest`.
    fn next_within(&mut self, longest: Duration) -> Deadline {
        let pause = self.pause.min(longest);
        self.pause = Backoff { first: BACKOFF_MIN, max: longest }.after(pause);

        // Add jitter: wait for a random time between half of the delay and all of it.
        Deadline::after(pause / 2 + self.rng.span_below(pause / 2))
    }
}
