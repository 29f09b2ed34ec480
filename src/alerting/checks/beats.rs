//! Checks that wait for a sign of life, such as that of a cron job.
//!
//! A job that runs every few seconds must not cause a commit each time. So a master knows the last
//! beat, the record only one of every ten minutes, and a new master assumes the latest time at
//! which its predecessor could have had another one. From then on the wait is measured on the
//! monotonic clock, so a time of day that jumps makes no beat late (M14). The master records
//! its assumption, so that further changes of master do not postpone the alert again (M29).
//!
//! With a schedule, a beat makes the next one due at the following time of that schedule. A beat
//! that moves this time beyond those ten minutes is always recorded, or a new master could not tell
//! a nightly job that has run from one that has not (M23).
//!
//! A job may also report its start. It is then not late while it runs, but fails if it runs for too
//! long. The record gets ten starts and log lines of a check in ten minutes, and then the latest (M24).

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use quorate_protocol::text::{Name, REASON_BYTES_MAX, one_line};
use quorate_protocol::time::{LocalTime, WallTime};

use crate::checks::verdict::CheckVerdict;
use crate::cluster::roster::Roster;
use crate::cluster::voters::VACANCY_MIN;
use crate::config::{CheckMode, CheckPolicy};
use crate::mutant::{MonitorRule, keeps};
use crate::probing::reports::SILENT_AFTER;
use crate::record::identity::{Renames, rename_keys};
use crate::record::{CheckState, SubjectState};
use crate::time::{Now, in_words};

/// A beat that changes nothing is recorded if the recorded one is this much older.
const RECORD_INTERVAL: Duration = Duration::from_secs(600);
/// Most starts and log lines of one check that are recorded within that time.
const PROGRESS_MAX: u8 = 10;
/// A beat may be this early whatever its grace is: no two clocks are equal.
const CLOCK_TOLERANCE: Duration = Duration::from_secs(5);

/// What is expected of a job, beyond the period and the grace of its check.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct BeatPolicy {
    /// When it runs, if it has no period.
    pub schedule: Option<Box<BeatSchedule>>,
    /// The longest time from a start to its result.
    pub run_max: Duration,
    /// Whether cluster.yaml states that time. It then also applies to the runs of
    /// `quorate run --once`.
    pub is_run_max_stated: bool,
}

impl Default for BeatPolicy {
    fn default() -> Self {
        Self { schedule: None, run_max: Duration::from_secs(3600), is_run_max_stated: false }
    }
}

/// A cron schedule.
#[derive(Clone, Debug)]
pub struct BeatSchedule {
    pub expression: String,
    /// The name of its time zone.
    pub zone: String,
    pub scheduler: JobScheduler,
    /// Its times, once the daemon has found that zone on this machine.
    pub calendar: Option<Arc<dyn Calendar>>,
}

/// The program that starts a job. They differ when the clocks change.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum JobScheduler {
    /// Debian's cron, or cronie.
    Cron,
    BusyBox,
    Systemd,
}

/// The times of a schedule.
pub trait Calendar: fmt::Debug + Send + Sync {
    /// The first one that is later than `time`.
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

/// The first slot of the schedule that is clearly after `time`. None without a schedule, or its zone.
pub fn next_slot(check: &CheckPolicy, time: WallTime) -> Option<WallTime> {
    let calendar = check.beat.schedule.as_ref()?.calendar.as_ref()?;
    calendar.next_after(time.after(CLOCK_TOLERANCE.min(check.every / 4)))
}

/// The slot whose beat is due after a beat at `beat`. None without a schedule, or its zone.
///
/// The job's clock may be ahead. So a beat counts for a slot that follows within the grace, and
/// within a quarter of the shortest time between two slots (M23).
fn due_after(check: &CheckPolicy, beat: WallTime) -> Option<WallTime> {
    let CheckMode::Beat(grace) = check.mode else { return None };
    let slot = next_slot(check, beat)?;
    let lead = slot.since(beat);
    if lead > grace.min(check.every / 4) || !keeps(MonitorRule::EarlyBeat) {
        return Some(slot);
    }

    // With a long grace, the same beat may be a late one of the slot before. It is taken as that if
    // the next beat of an early job would be in time anyway, so that a skipped run is still told.
    let following = next_slot(check, slot)?;
    let may_be_late = following.before(lead) <= slot.after(grace);
    Some(if may_be_late { slot } else { following })
}

/// Why a check is down whose job has reported no failure.
pub(crate) fn reason(check: &CheckPolicy) -> String {
    match check.beat.schedule.as_deref() {
        None => format!("no beat for more than {}", humantime::format_duration(check.every)),
        Some(BeatSchedule { zone, calendar: None, .. }) => format!(
            "the master has no time zone {zone}; correct the name, or install tzdata and restart \
             quorate"
        ),
        Some(schedule) => format!("no beat for a scheduled run ({schedule})"),
    }
}

/// The beats that have arrived during this mastership.
#[derive(Clone, Debug)]
pub(crate) struct Beats {
    took_over: Now,
    latest: BTreeMap<Name, Arrival>,
    /// The waits of the checks that have had no beat during this mastership.
    waits: BTreeMap<Name, Wait>,
    /// The progress of the jobs that have reported a start or a log line.
    runs: BTreeMap<Name, RunProgress>,
    /// Whether this node saw no master shortly before it took over, as after a restart of all nodes.
    follows_vacancy: bool,
    /// Whether all voters maintain [`SubjectState::beat_bound`], if that is known.
    knows_bounds: Option<bool>,
}

/// The last beat of a check.
#[derive(Clone, Copy, Debug)]
struct Arrival {
    seen: Now,
    /// Whether it belongs to a missed run, however close the next slot is.
    is_overdue: bool,
}

/// A wait that may have begun before this mastership.
#[derive(Clone, Copy, Debug)]
struct Wait {
    from: WallTime,
    /// When this master first saw that time.
    seen: Now,
}

impl Wait {
    fn length(self, now: Now) -> Duration {
        self.seen.wall.since(self.from) + elapsed(self.seen, now)
    }
}

/// The wait for the next beat of a check.
struct NextBeat {
    wait: Wait,
    /// When the beat is due, if the check has a schedule.
    due: Option<WallTime>,
    last: LastBeat,
}

impl NextBeat {
    fn is_late(&self, limit: Duration, now: Now) -> bool {
        let until_due = self.due.map_or(Duration::ZERO, |due| due.since(self.wait.from));
        self.wait.length(now) > until_due + limit
    }
}

/// What this master knows of the last beat of a check.
#[derive(Clone, Copy, PartialEq, Eq)]
enum LastBeat {
    /// The check has never had a beat.
    Never,
    /// The beat has arrived here, or the recorded one is recent enough.
    Known,
    /// The check is in time only if an earlier master had a beat that is not recorded (M29).
    Assumed,
}

impl LastBeat {
    fn verdict_if_in_time(self) -> CheckVerdict {
        match self {
            Self::Never => CheckVerdict::Unknown,
            Self::Known | Self::Assumed => CheckVerdict::Up,
        }
    }
}

/// Whether the next beat of a check is late.
#[derive(Clone, Copy)]
enum Punctuality {
    InTime,
    /// The beat is late, but a node may still deliver one that it took while there was no master.
    PerhapsLate,
    Late,
}

#[derive(Clone, Debug)]
struct RunProgress {
    /// The start that has no result yet.
    started: Option<Wait>,
    log: Option<Arc<str>>,
    /// How many more starts and log lines may be recorded before `allowance_ends`.
    allowance: u8,
    allowance_ends: LocalTime,
}

impl RunProgress {
    /// Copies a new start or log line into `state`, as far as the allowance permits (M24).
    fn record(&mut self, state: &mut SubjectState, now: Now) {
        let started = self.started.map(|it| it.from);
        let is_news =
            started.is_some() != state.beat_started.is_some() || self.log != state.beat_log;
        if !is_news {
            return;
        }
        if now.local >= self.allowance_ends {
            self.allowance = PROGRESS_MAX;
            self.allowance_ends = now.local.after(RECORD_INTERVAL);
        }
        if self.allowance > 0 && keeps(MonitorRule::StartRecorded) {
            state.beat_started = started;
            state.beat_log = self.log.clone();
            self.allowance -= 1;
        }
    }
}

impl Beats {
    pub(crate) fn new(took_over: Now) -> Self {
        Self {
            took_over,
            latest: BTreeMap::new(),
            waits: BTreeMap::new(),
            runs: BTreeMap::new(),
            follows_vacancy: false,
            knows_bounds: None,
        }
    }

    /// Takes what this node knows of the voters and of the previous master.
    pub(crate) fn observe(&mut self, roster: &Roster) {
        let (from, until) = roster.vacancy(self.took_over.local);
        self.follows_vacancy =
            roster.has_lease_holder() && from.is_none_or(|from| until.since(from) >= VACANCY_MIN);
        self.knows_bounds = roster.knows_beat_bounds;
    }

    /// A beat has arrived, possibly with a failure of the job.
    pub(crate) fn arrive(
        &mut self,
        name: &Name,
        state: &mut SubjectState,
        check: &CheckPolicy,
        failure: Option<Arc<str>>,
        now: Now,
    ) {
        // After a missed run, only a job that was early before is taken to be early again (M23).
        let was_early =
            state.beat.is_some_and(|beat| due_after(check, beat) != next_slot(check, beat));
        let is_overdue = state.is_failing && state.beat_failure.is_none() && !was_early;
        self.latest.insert(name.clone(), Arrival { seen: now, is_overdue });

        state.beat_started = None;
        if let Some(run) = self.runs.get_mut(name) {
            run.started = None;
        }
        if keeps(MonitorRule::BeatLiftsBound) {
            state.beat_bound = None;
        }
        let is_covered = state.beat.is_some_and(|recorded| covers(check, recorded, now.wall));
        if !is_covered || state.state != CheckState::Up || failure != state.beat_failure {
            state.beat = Some(now.wall);
            state.beat_failure = failure;
        }
    }

    /// When the last beat of the check `name` has arrived during this mastership.
    pub(crate) fn last_arrival(&self, name: &Name) -> Option<LocalTime> {
        self.latest.get(name).map(|it| it.seen.local)
    }

    /// The job has started. Until its result, further starts gain no time: the job may be
    /// crashing again and again.
    pub(crate) fn start(&mut self, name: &Name, state: &mut SubjectState, now: Now) {
        let run = self.run(name, state, now);
        if run.started.is_none() || !keeps(MonitorRule::FirstStartCounts) {
            run.started = Some(Wait { from: now.wall, seen: now });
            run.log = None;
            // The recorded start would limit this run after a failover.
            state.beat_started = None;
            run.record(state, now);
        }
    }

    /// The job has sent a line, which changes no verdict.
    pub(crate) fn log(&mut self, name: &Name, state: &mut SubjectState, line: Arc<str>, now: Now) {
        let run = self.run(name, state, now);
        run.log = Some(line);
        run.record(state, now);
    }

    /// The verdict on a check whose beats may be `limit` apart, or so long after their schedule.
    pub(crate) fn verdict(
        &mut self,
        name: &Name,
        state: &mut SubjectState,
        check: &CheckPolicy,
        limit: Duration,
        now: Now,
    ) -> CheckVerdict {
        self.follow_run(name, state, check, now);
        let lacks_zone = check.beat.schedule.as_ref().is_some_and(|it| it.calendar.is_none());
        if state.beat_failure.is_some() || lacks_zone {
            return CheckVerdict::Down;
        }
        let Some(next) = self.next_beat(name, state, check, limit, now) else {
            return CheckVerdict::Down;
        };
        let is_unreachable = state.state == CheckState::Unreachable;
        if self.is_running(name) && !state.is_failing && !is_unreachable {
            return next.last.verdict_if_in_time();
        }

        // An assumed beat does not end a failure behind a dependency.
        let is_assumed = next.last == LastBeat::Assumed;
        let is_late = next.is_late(limit, now) || (is_assumed && is_unreachable);
        let punctuality = if !is_late {
            Punctuality::InTime
        } else if self.is_settling(now) {
            Punctuality::PerhapsLate
        } else {
            Punctuality::Late
        };
        match punctuality {
            Punctuality::Late => CheckVerdict::Down,
            Punctuality::InTime | Punctuality::PerhapsLate
                if is_assumed && self.doubts_assumed_beat(state) =>
            {
                CheckVerdict::Unknown
            }
            Punctuality::PerhapsLate => CheckVerdict::Undecided,
            Punctuality::InTime => next.last.verdict_if_in_time(),
        }
    }

    /// Whether an assumed beat makes the state unknown, because there may have been no master to
    /// take that beat (M29). A check that is unreachable stays so.
    fn doubts_assumed_beat(&self, state: &SubjectState) -> bool {
        if state.state == CheckState::Unreachable {
            return false;
        }
        self.follows_vacancy || state.state == CheckState::Unknown
    }

    /// Whether nodes may still deliver the beats that they took while there was no master.
    fn is_settling(&self, now: Now) -> bool {
        now.local < self.took_over.local.after(SILENT_AFTER)
    }

    /// Whether the job has reported a start, and no result yet (M24).
    fn is_running(&self, name: &Name) -> bool {
        self.runs.get(name).is_some_and(|run| run.started.is_some())
            && keeps(MonitorRule::RunningIsNotLate)
    }

    /// Fails a run that takes too long, and records the progress that had to wait (M24).
    fn follow_run(&mut self, name: &Name, state: &mut SubjectState, check: &CheckPolicy, now: Now) {
        if state.beat_started.is_none() && !self.runs.contains_key(name) {
            return;
        }
        let is_settling = self.is_settling(now);
        let run = self.run(name, state, now);
        let is_too_long = run.started.is_some_and(|it| it.length(now) > check.beat.run_max);
        if is_too_long && !is_settling {
            run.started = None;
            state.beat_started = None;
            state.beat_failure.get_or_insert_with(|| overrun(check, run.log.as_deref()));
        }
        run.record(state, now);
    }

    /// The wait for the next beat; none if the check has failed and has had no beat since. Only a
    /// beat ends a failure: a longer period in cluster.yaml does not.
    fn next_beat(
        &mut self,
        name: &Name,
        state: &mut SubjectState,
        check: &CheckPolicy,
        limit: Duration,
        now: Now,
    ) -> Option<NextBeat> {
        let last_change = state.changes.last().copied();
        if let Some(&Arrival { seen, is_overdue }) = self.latest.get(name) {
            if state.is_failing && last_change.is_some_and(|failed| seen.wall < failed) {
                return None;
            }
            if state.beat.is_some() {
                let due = if is_overdue {
                    next_slot(check, seen.wall)
                } else {
                    due_after(check, seen.wall)
                };
                return Some(NextBeat {
                    wait: Wait { from: seen.wall, seen },
                    due,
                    last: LastBeat::Known,
                });
            }
        }
        let Some(recorded) = state.beat else {
            if state.is_failing || state.state == CheckState::Unreachable {
                return None;
            }
            return Some(NextBeat {
                wait: self.wait(name, state.since, now),
                due: next_slot(check, state.since),
                last: LastBeat::Never,
            });
        };
        if state.is_failing && last_change.is_some_and(|failed| recorded <= failed) {
            return None;
        }

        // An earlier master has recorded that beat, and may have had more until `covered`.
        let covered = recorded.after(RECORD_INTERVAL);
        let latest = self.latest_possible(state, covered);
        let due_by_record = due_after(check, recorded);
        let due_by_latest = next_slot(check, latest).map(|due| due.min(covered));
        let is_late_by_record = now.wall.since(due_by_record.unwrap_or(recorded)) > limit;
        let last = if is_late_by_record && keeps(MonitorRule::AssumedBeatIsUnknown) {
            LastBeat::Assumed
        } else {
            LastBeat::Known
        };
        Some(NextBeat {
            wait: self.wait(name, latest, now),
            due: due_by_latest.max(due_by_record),
            last,
        })
    }

    /// Forgets the checks that no longer wait for beats.
    pub(crate) fn retain(&mut self, is_waiting: impl Fn(&Name) -> bool) {
        self.latest.retain(|name, _| is_waiting(name));
        self.waits.retain(|name, _| is_waiting(name));
        self.runs.retain(|name, _| is_waiting(name));
    }

    /// Forgets the log lines, for which the record has no room.
    pub(crate) fn forget_logs(&mut self) {
        for run in self.runs.values_mut() {
            run.log = None;
        }
    }

    pub(crate) fn rename(&mut self, renames: &Renames) {
        rename_keys(&mut self.latest, |name| renames.checks.get(name).cloned());
        rename_keys(&mut self.waits, |name| renames.checks.get(name).cloned());
        rename_keys(&mut self.runs, |name| renames.checks.get(name).cloned());
    }

    /// The latest time at which an earlier master can have had a beat. It would have recorded one
    /// after `covered`.
    fn latest_possible(&self, state: &mut SubjectState, covered: WallTime) -> WallTime {
        let took_over = self.took_over.wall;
        match self.knows_bounds {
            Some(true) if took_over < covered && keeps(MonitorRule::BeatBound) => {
                state.beat_bound.get_or_insert(took_over);
            }
            // A master of an earlier release takes beats without lifting the bound.
            Some(false) => state.beat_bound = None,
            Some(true) | None => {}
        }
        state.beat_bound.unwrap_or(took_over).min(covered)
    }

    /// The wait of the check `name` since `from`.
    fn wait(&mut self, name: &Name, from: WallTime, now: Now) -> Wait {
        let wait = self.waits.entry(name.clone()).or_insert(Wait { from, seen: now });
        if wait.from != from {
            *wait = Wait { from, seen: now };
        }
        *wait
    }

    /// The progress of a job; at first, what an earlier master has recorded.
    fn run(&mut self, name: &Name, state: &SubjectState, now: Now) -> &mut RunProgress {
        self.runs.entry(name.clone()).or_insert_with(|| RunProgress {
            started: state.beat_started.map(|from| Wait { from, seen: now }),
            log: state.beat_log.clone(),
            allowance: 0,
            allowance_ends: LocalTime(0),
        })
    }
}

/// Whether a new master would allow for a beat at `now` if it knew only the `recorded` one (M23).
fn covers(check: &CheckPolicy, recorded: WallTime, now: WallTime) -> bool {
    if now.since(recorded) >= RECORD_INTERVAL {
        return false;
    }
    let Some(next_due) = due_after(check, now) else { return true };
    next_due <= recorded.after(RECORD_INTERVAL)
        || due_after(check, recorded).is_some_and(|due| next_due <= due)
        || !keeps(MonitorRule::ScheduledBeatRecorded)
}

/// The reason for the failure of a run that has taken too long.
fn overrun(check: &CheckPolicy, log: Option<&str>) -> Arc<str> {
    let log = log.map_or_else(String::new, |line| format!("; its last log line: {line}"));
    let limit = in_words(check.beat.run_max);
    one_line(&format!("no result within {limit} of the job's start{log}"), REASON_BYTES_MAX).into()
}

fn elapsed(from: Now, now: Now) -> Duration {
    if keeps(MonitorRule::MonotonicBeats) {
        now.local.since(from.local)
    } else {
        now.wall.since(from.wall)
    }
}
