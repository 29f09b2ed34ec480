//! Triggers an extra round of probes when several checks fail at about the same time (M30).
//!
//! Such failures probably have a common cause, such as a router. Without the extra round, checks
//! with long intervals would fail one after another, and each would cause a separate message.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_protocol::text::Name;
use quorate_protocol::time::LocalTime;

/// The number of checks that must fail within [`WINDOW`] to trigger an extra round of probes.
const CHECKS_MIN: usize = 3;
/// Checks that fail within this period of each other may have a common cause, and can trigger an
/// extra round of probes. This is also the minimum time between two such rounds.
const WINDOW: Duration = Duration::from_mins(1);
/// Checks with at most this interval get no extra probe, because their regular probe comes soon
/// enough.
const SHORT_INTERVAL: Duration = Duration::from_secs(30);
/// Checks with a longer interval than this get no extra probe. Such an interval was probably chosen
/// to limit the load on the target.
const LONG_INTERVAL: Duration = Duration::from_mins(15);

/// Tracks the checks that have recently gone down.
#[derive(Clone, Debug, Default)]
pub struct CommonCause {
    /// When each check went down, for the failures within `WINDOW`.
    failed: BTreeMap<Name, LocalTime>,
    /// The earliest time for the next extra round of probes.
    next_round: LocalTime,
}

impl CommonCause {
    /// Records that `check` has gone down. Returns whether an extra round of probes is due.
    pub fn note_failure(&mut self, check: &Name, now: LocalTime) -> bool {
        if now < self.next_round {
            return false;
        }

        self.failed.retain(|_, time| now.since(*time) < WINDOW);
        self.failed.insert(check.clone(), now);

        let is_due = self.failed.len() >= CHECKS_MIN;
        if is_due {
            self.next_round = now.after(WINDOW);
        }
        is_due
    }

    /// Returns whether a check with the interval `every` takes part in the extra rounds.
    pub fn covers(every: Duration) -> bool {
        SHORT_INTERVAL < every && every <= LONG_INTERVAL
    }
}
