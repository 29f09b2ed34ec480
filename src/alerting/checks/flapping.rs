//! Flap detection: a check that keeps failing and recovering gets a single incident (M5).
//!
//! A check counts as flapping once it has had three short outages within half an hour. The incident
//! lasts until the check has stayed in one state for clearly longer than it did while flapping. A
//! device that fails every ten minutes thus causes no more alerts than one that fails every ten
//! seconds. A long outage does not count as flapping, and gets an incident of its own (R255).

use std::time::Duration;

use quorate_protocol::time::WallTime;

use crate::config::CheckPolicy;
use crate::mutant::{MonitorRule, keeps};
use crate::policy::noise::{HOLD_MAX, has_waited_for_dependency};
use crate::record::SubjectState;

/// A check is flapping if it changes state more often than this within the counting window.
const CHANGES_MAX: usize = 4;
/// A flapping check that is up or has a warning must stay in that state for this many probe
/// intervals before it stops counting as flapping.
const INTERVALS: u32 = 10;
/// The minimum time for which a flapping check must stay down before it counts as down rather than
/// flapping. This applies even if its earlier outages were very short.
const HOLD_MIN: Duration = Duration::from_secs(30);
/// The minimum length of the window in which state changes are counted.
const WINDOW_MIN: Duration = Duration::from_mins(30);
/// The maximum length of the window in which state changes are counted. Without this limit, a
/// nightly job that fails twice a week would count as flapping.
const WINDOW_MAX: Duration = Duration::from_hours(1);

/// Appends `now` to the times at which an outage or warning began or ended, and drops the entries
/// that are no longer needed.
pub(super) fn note_change(changes: &mut Vec<WallTime>, check: &CheckPolicy, now: WallTime) {
    changes.retain(|change| now.since(*change) < window(check));
    changes.drain(..changes.len().saturating_sub(CHANGES_MAX));
    changes.push(now);
}

/// Forgets all but the last state change, both for outages and for warnings. Call this if the
/// changes were caused by planned work or by a failure of the nodes' own network connection (the
/// uplink). Such changes must not count as flapping (M22, M28).
pub(super) fn forget_changes(state: &mut SubjectState) {
    for changes in [&mut state.changes, &mut state.warning.changes] {
        changes.drain(..changes.len().saturating_sub(1));
    }
}

/// Returns whether the outage or warning that has just begun counts as flapping, which requires
/// more than `CHANGES_MAX` recent state changes. An outage never counts as flapping if one of the
/// recent outages lasted `HOLD_MAX` or longer.
pub(super) fn is_flapping(state: &SubjectState, is_warning: bool) -> bool {
    let changes = state.problem_changes(is_warning);
    changes.len() > CHANGES_MAX
        && (is_warning || longest_failure(changes) < HOLD_MAX)
        && keeps(MonitorRule::Flapping)
}

/// Returns whether a flapping check has stayed in its current state long enough to stop counting as
/// flapping.
///
/// The required time is computed as follows, and then clamped:
/// - If the check is healthy: twice the time from the first to the last of its recent state
///   changes.
/// - If it has an outage or a warning: twice the length of the longest earlier one.
pub(super) fn has_settled(
    state: &SubjectState,
    check: &CheckPolicy,
    is_warning: bool,
    now: WallTime,
) -> bool {
    let has_problem = state.has_problem(is_warning);
    let changes = state.problem_changes(is_warning);
    let usual = if has_problem { longest_failure(changes) } else { durations(changes).sum() };
    let twice_usual = usual.saturating_mul(2);

    let delays_outage_alert = has_problem && !is_warning && keeps(MonitorRule::FlappingIsBounded);
    let needed = if !delays_outage_alert {
        twice_usual.max(check.every * INTERVALS).min(window(check))
    } else if has_waited_for_dependency(state, now) {
        // A dependency has already delayed this alert, and the delays must not add up (R255).
        HOLD_MIN
    } else {
        // While a check counts as flapping, no outage alert is sent. So limit the wait to
        // `HOLD_MAX`, to ensure that a check that stays down is reported in time (R255).
        twice_usual.clamp(HOLD_MIN, HOLD_MAX)
    };

    changes.last().is_none_or(|last| now.since(*last) >= needed)
}

/// Returns the duration of the longest earlier outage or warning. The last entry of `changes` must
/// be the start of the current one.
fn longest_failure(changes: &[WallTime]) -> Duration {
    // `durations` lists the periods between state changes, newest first. They alternate between
    // healthy and failed, starting with a healthy one, so every second entry is a failure.
    durations(changes).skip(1).step_by(2).max().unwrap_or_default()
}

/// Returns the time spent in each earlier state, most recent first.
fn durations(changes: &[WallTime]) -> impl Iterator<Item = Duration> {
    changes.windows(2).rev().map(|pair| pair[1].since(pair[0]))
}

/// Returns the length of the window in which state changes are counted.
fn window(check: &CheckPolicy) -> Duration {
    let shortest = if keeps(MonitorRule::SlowFlapping) { WINDOW_MIN } else { Duration::ZERO };
    (check.every * INTERVALS).clamp(shortest, WINDOW_MAX)
}
