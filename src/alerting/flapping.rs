//! Flapping: a check that keeps failing and recovering is one incident (M5).
//!
//! The third outage within half an hour is flapping. Its incident lasts until the check has kept
//! one state for clearly longer than it did while it was changing, so that a device which fails
//! every ten minutes is reported as rarely as one which fails every ten seconds.

use std::time::Duration;

use quorate_protocol::time::WallTime;

use crate::config::CheckPolicy;
use crate::mutant::{MonitorRule, keeps};

/// More changes than this within the window are flapping.
const CHANGES_MAX: usize = 4;
/// A check has to keep its state for at least this many intervals to stop flapping.
const INTERVALS: u32 = 10;
const WINDOW_MIN: Duration = Duration::from_secs(1800);
/// A nightly job that fails twice a week does not flap.
const WINDOW_MAX: Duration = Duration::from_secs(3600);

/// Adds `now` to the latest changes of an outage or a warning.
pub(super) fn note_change(changes: &mut Vec<WallTime>, check: &CheckPolicy, now: WallTime) {
    changes.retain(|change| now.since(*change) < window(check));
    changes.drain(..changes.len().saturating_sub(CHANGES_MAX));
    changes.push(now);
}

/// Whether an incident that begins with the last of these changes is flapping.
pub(super) fn is_flapping(changes: &[WallTime]) -> bool {
    changes.len() > CHANGES_MAX && keeps(MonitorRule::Flapping)
}

/// Whether a check has stayed up for twice as long as its latest changes took together.
pub(super) fn has_settled_up(changes: &[WallTime], check: &CheckPolicy, now: WallTime) -> bool {
    has_outlasted(durations(changes).sum(), changes, check, now)
}

/// Whether a check has stayed down for twice as long as in any of its latest outages. The times
/// between the outages do not count, because an outage that lasts is urgent.
pub(super) fn has_settled_down(changes: &[WallTime], check: &CheckPolicy, now: WallTime) -> bool {
    let outages = durations(changes).skip(1).step_by(2);
    has_outlasted(outages.max().unwrap_or_default(), changes, check, now)
}

/// The durations of the earlier states, the latest first.
fn durations(changes: &[WallTime]) -> impl Iterator<Item = Duration> {
    changes.windows(2).rev().map(|pair| pair[1].since(pair[0]))
}

fn has_outlasted(
    usual: Duration,
    changes: &[WallTime],
    check: &CheckPolicy,
    now: WallTime,
) -> bool {
    let needed = usual.saturating_mul(2).max(check.every * INTERVALS).min(window(check));
    changes.last().is_none_or(|last| now.since(*last) >= needed)
}

/// The time within which changes are counted.
fn window(check: &CheckPolicy) -> Duration {
    let shortest = if keeps(MonitorRule::SlowFlapping) { WINDOW_MIN } else { Duration::ZERO };
    (check.every * INTERVALS).clamp(shortest, WINDOW_MAX)
}
