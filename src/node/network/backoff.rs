//! The pauses between attempts to connect to a peer.

use std::time::Duration;

use quorate_protocol::backoff::Backoff;
use quorate_protocol::types::Rng;
use quorate_system::poll::Deadline;

/// The first pause after a failure; each further one is twice as long.
const BACKOFF_MIN: Duration = Duration::from_millis(50);
/// The longest pause (H30).
pub(super) const BACKOFF_MAX: Duration = Duration::from_secs(2);
/// The longest pause for an observer that is away. It connects when it is back, and is called back
/// at once. There may be thousands.
const AWAY_BACKOFF_MAX: Duration = Duration::from_secs(60);

/// Exponential backoff with a random part, so that a restarted peer is not called by all others at
/// once.
pub(crate) struct DialBackoff {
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

    /// The pause before a voter, or an observer that is there, is called again.
    pub(crate) fn next(&mut self) -> Deadline {
        self.next_within(BACKOFF_MAX)
    }

    /// The pause before an observer that may be away is called again.
    pub(crate) fn next_for_observer(&mut self, is_there: bool) -> Deadline {
        self.next_within(if is_there { BACKOFF_MAX } else { AWAY_BACKOFF_MAX })
    }

    fn next_within(&mut self, longest: Duration) -> Deadline {
        let pause = self.pause.min(longest);
        self.pause = Backoff { first: BACKOFF_MIN, max: longest }.after(pause);
        Deadline::after(pause / 2 + self.rng.span_below(pause / 2))
    }
}
