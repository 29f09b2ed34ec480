//! The settings of a beat check, and the times at which its beats are due (M23). The run times of a
//! cron schedule are called *slots*.
//!
//! `keeps(rule)` is a switch for mutation tests. Read it as `true`.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use quorate_protocol::time::WallTime;

use crate::config::{CheckMode, CheckPolicy};
use crate::mutant::{MonitorRule, keeps};

/// How early a beat may arrive regardless of the check's grace period. This allows for a small
/// difference between the job's clock and the master's.
const CLOCK_TOLERANCE: Duration = Duration::from_secs(5);

/// The settings of a beat check other than its period and its grace period.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct BeatPolicy {
    /// The job's cron schedule. `None` if the check has a fixed period instead.
    pub schedule: Option<Box<BeatSchedule>>,
    /// The maximum time between the start of the job and its result.
    pub run_max: Duration,
    /// Whether cluster.yaml sets `run_max` explicitly. Jobs that are run by `quorate run --once`
    /// only have a time limit if it does.
    pub is_run_max_stated: bool,
}

impl Default for BeatPolicy {
    fn default() -> Self {
        Self { schedule: None, run_max: Duration::from_hours(1), is_run_max_stated: false }
    }
}

/// A cron schedule.
#[derive(Clone, Debug)]
pub struct BeatSchedule {
    pub expression: String,
    /// The name of the time zone in which `expression` is evaluated.
    pub zone: String,
    pub scheduler: JobScheduler,
    /// Computes the run times. `None` until the daemon has found the time zone on this machine.
    pub calendar: Option<Arc<dyn Calendar>>,
}

/// The program that starts a job. Schedulers differ in how they handle daylight saving time.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum JobScheduler {
    /// Debian's cron, or cronie.
    Cron,
    BusyBox,
    Systemd,
}

/// Computes the run times of a schedule.
pub trait Calendar: fmt::Debug + Send + Sync {
    /// Returns the first run time after `time`.
    fn next_after(&self, time: WallTime) -> Option<WallTime>;
}

impl PartialEq for BeatSchedule {
    fn eq(&self, other: &Self) -> bool {
        self.expression == other.expression
            && self.zone == other.zone
            && self.scheduler == other.scheduler
    }
}

impl Eq for BeatSchedule {}

impl fmt::Display for BeatSchedule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.expression, self.zone)
    }
}

/// Returns the job's first scheduled run time (slot) after `time`. A slot that is only a few
/// seconds after `time` is skipped, because the job's clock may be slightly ahead.
///
/// Returns `None` if the check has no schedule, or if its time zone is unknown.
pub fn next_slot(check: &CheckPolicy, time: WallTime) -> Option<WallTime> {
    let calendar = check.beat.schedule.as_ref()?.calendar.as_ref()?;
    // Skip a run that is within `CLOCK_TOLERANCE` after `time`. For a very frequent job, reduce
    // this tolerance to a quarter of the shortest time between two runs (`check.every`).
    calendar.next_after(time.after(CLOCK_TOLERANCE.min(check.every / 4)))
}

/// Returns when the next beat is due, given a beat at the time `beat`. The result is always one of
/// the job's scheduled run times (a slot). Returns `None` if the check has no schedule, or if its
/// time zone is unknown.
///
/// The job's clock may be ahead, so a beat at 11:59 may count for the slot at 12:00. The next beat
/// is then due at the slot after 12:00. How early a beat may be is limited both by the grace period
/// and by a quarter of the shortest time between two slots (M23).
pub(super) fn due_after(check: &CheckPolicy, beat: WallTime) -> Option<WallTime> {
    let CheckMode::Beat(grace) = check.mode else { return None };
    let slot = next_slot(check, beat)?;
    let early_by = slot.since(beat);
    let is_too_early = early_by > grace.min(check.every / 4);
    if is_too_early || !keeps(MonitorRule::EarlyBeat) {
        return Some(slot);
    }

    // Example: an hourly job sends a beat at 11:50. There are two ways to count it:
    // - As late for the run at 11:00. The next beat is then due at 12:00 (`slot`).
    // - As early for the run at 12:00. The next beat is then due at 13:00 (`following`).
    //
    // Prefer the first, which still detects a skipped run at 12:00. However, the job may always be
    // ten minutes early, and send its next beat at 12:50. If 12:50 is past the grace period for
    // 12:00, the first way would raise a false alert, so use the second.
    let following = next_slot(check, slot)?;
    let next_early_beat = following.before(early_by);
    let can_count_as_late = next_early_beat <= slot.after(grace);
    Some(if can_count_as_late { slot } else { following })
}

/// The times that decide which slot a job's beat belongs to.
///
/// If the run has reported its start, that time chooses the slot. The arrival alone cannot tell the
/// result of a long run from an early result of the next run (M23).
#[derive(Clone, Copy, Debug)]
pub(super) struct BeatTimes {
    pub(super) arrived: WallTime,
    /// When the run started, if the job has reported that.
    pub(super) started: Option<WallTime>,
}

impl BeatTimes {
    /// Returns whether the beat counts for a slot that was not due yet when the run first reported.
    pub(super) fn is_early(self, check: &CheckPolicy) -> bool {
        let reported = self.started.unwrap_or(self.arrived);
        due_after(check, reported) != next_slot(check, reported)
    }

    /// Returns the slot at which the next beat is due. `slot_after` is the rule that chooses this
    /// slot for a run that takes no time: [`due_after`] or [`next_slot`].
    pub(super) fn next_due(
        self,
        check: &CheckPolicy,
        slot_after: fn(&CheckPolicy, WallTime) -> Option<WallTime>,
    ) -> Option<WallTime> {
        let started = match self.started {
            Some(started) if keeps(MonitorRule::StartChoosesSlot) => started,
            Some(_) | None => return slot_after(check, self.arrived),
        };

        // If the start counts for the upcoming slot, it shows how far the job's clock is ahead.
        let calendar = check.beat.schedule.as_ref()?.calendar.as_ref()?;
        let upcoming = calendar.next_after(started)?;
        let is_ahead = slot_after(check, started)? > upcoming;
        let ahead_by = if is_ahead { upcoming.since(started) } else { Duration::ZERO };

        // The next run is the first one after the result, on the job's clock. A slot that has
        // passed during this run is not awaited, because a scheduler may skip it.
        calendar.next_after(self.arrived.max(started).after(ahead_by))
    }
}
