//! Several checks that fail together probably have a common cause, such as a router.
//! Checks with long intervals would follow one by one, each with a message of its own, so the nodes
//! probe those out of turn (M30).

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_protocol::text::Name;
use quorate_protocol::time::LocalTime;

/// So many checks have to fail within [`WINDOW`].
const CHECKS_MIN: usize = 3;
/// The time within which failures count together, and the shortest time between two rounds.
const WINDOW: Duration = Duration::from_secs(60);
/// A check with at most this interval follows soon enough by itself.
const SHORT_INTERVAL: Duration = Duration::from_secs(30);
/// A longer interval than this was probably chosen to spare the target.
const LONG_INTERVAL: Duration = Duration::from_secs(900);

/// The checks that have lately gone down.
#[derive(Clone, Debug, Default)]
pub struct CommonCause {
    failed: BTreeMap<Name, LocalTime>,
    next_round: LocalTime,
}

impl CommonCause {
    /// `check` has gone down. Returns whether a round of probes is due.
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

    /// Whether a round includes the checks with this interval.
    pub fn covers(every: Duration) -> bool {
        SHORT_INTERVAL < every && every <= LONG_INTERVAL
    }
}
