//! Flapping: a check that keeps failing and recovering is one incident (M5).
//!
//! The third short outage within half an hour is flapping. Its incident lasts until the check has
//! kept one state for clearly longer than it did while it was changing, so that a device which fails
//! every ten minutes is reported as rarely as one which fails every ten seconds. An outage that
//! lasts is not part of it, and gets an incident of its own (R255).

use std::time::Duration;

use quorate_protocol::time::WallTime;

use crate::config::CheckPolicy;
use crate::mutant::{MonitorRule, keeps};
use crate::policy::noise::{HOLD_MAX, has_waited_for_dependency};
use crate::record::SubjectState;

/// More changes than this within the window are flapping.
const CHANGES_MAX: usize = 4;
/// A check has to stay up, or keep its warning, for this many intervals to stop flapping.
const INTERVALS: u32 = 10;
/// A shorter outage does not end the flapping, however short the others were.
const HOLD_MIN: Duration = Duration::from_secs(30);
const WINDOW_MIN: Duration = Duration::from_secs(1800);
/// A nightly job that fails twice a week does not flap.
const WINDOW_MAX: Duration = Duration::from_secs(3600);

/// Adds `now` to the latest changes of an outage or a warning.
pub(super) fn note_change(changes: &mut Vec<WallTime>, check: &CheckPolicy, now: WallTime) {
    changes.retain(|change| now.since(*change) < window(check));
    changes.drain(..changes.len().saturating_sub(CHANGES_MAX));
    changes.push(now);
}

/// Keeps only the last changes of `state`. Those during planned work or behind the uplink are no
/// flapping (M22, M28).
pub(super) fn forget_changes(state: &mut SubjectState) {
    for changes in [&mut state.changes, &mut state.warning.changes] {
        changes.drain(..changes.len().saturating_sub(1));
    }
}

/// Whether the outage or warning that has just begun is flapping.
pub(super) fn is_flapping(state: &SubjectState, is_warning: bool) -> bool {
    let changes = state.problem_changes(is_warning);
    changes.len() > CHANGES_MAX
        && (is_warning || longest_failure(changes) < HOLD_MAX)
        && keeps(MonitorRule::Flapping)
}

/// Whether a flapping outage or warning has stayed away for twice as long as its latest changes took
/// together, or has lasted twice as long as it did before.
pub(super) fn has_settled(
    state: &SubjectState,
    check: &CheckPolicy,
    is_warning: bool,
    now: WallTime,
) -> bool {
    let goes_on = state.has_problem(is_warning);
    let changes = state.problem_changes(is_warning);
    let usual = if goes_on { longest_failure(changes) } else { durations(changes).sum() };
    let doubled = usual.saturating_mul(2);
    let holds_outage_back = goes_on && !is_warning && keeps(MonitorRule::FlappingIsBounded);
    let needed = if !holds_outage_back {
        doubled.max(check.every * INTERVALS).min(window(check))
    } else if has_waited_for_dependency(state, now) {
        HOLD_MIN
    } else {
        doubled.clamp(HOLD_MIN, HOLD_MAX)
    };
    changes.last().is_none_or(|last| now.since(*last) >= needed)
}

/// The longest of the earlier outages or warnings, while another one goes on.
fn longest_failure(changes: &[WallTime]) -> Duration {
    durations(changes).skip(1).step_by(2).max().unwrap_or_default()
}

/// The durations of the earlier states, the latest first.
fn durations(changes: &[WallTime]) -> impl Iterator<Item = Duration> {
    changes.windows(2).rev().map(|pair| pair[1].since(pair[0]))
}

/// The time within which changes are counted.
fn window(check: &CheckPolicy) -> Duration {
    let shortest = if keeps(MonitorRule::SlowFlapping) { WINDOW_MIN } else { Duration::ZERO };
    (check.every * INTERVALS).clamp(shortest, WINDOW_MAX)
}
