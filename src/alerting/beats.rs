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

use crate::config::CheckPolicy;
use crate::identity::{Renames, rename_keys};
use crate::mutant::{MonitorRule, keeps};
use crate::record::{CheckState, SubjectState};
use crate::reports::SILENT_AFTER;
use crate::roster::Roster;
use crate::time::{Now, in_words};
use crate::verdict::CheckVerdict;
use crate::voters::VACANCY_MIN;

/// A beat that changes nothing is recorded if the recorded one is this much older.
const RECORD_INTERVAL: Duration = Duration::from_secs(600);
/// Most starts and log lines of one check that are recorded within that time.
const PROGRESS_MAX: u8 = 10;
/// A beat counts for a time of its schedule that is this close: the job's clock may be ahead.
const EARLY_MAX: Duration = Duration::from_secs(5);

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

/// The time of the schedule that follows a beat at `beat`. None without a schedule, or its zone.
pub fn due_after(check: &CheckPolicy, beat: WallTime) -> Option<WallTime> {
    let calendar = check.beat.schedule.as_ref()?.calendar.as_ref()?;
    calendar.next_after(beat.after(EARLY_MAX.min(check.every / 4)))
}

/// Why a check is down whose job has reported no failure.
pub(super) fn reason(check: &CheckPolicy) -> String {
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
pub(super) struct Beats {
    took_over: Now,
    latest: BTreeMap<Name, Now>,
    /// For checks without a beat here, their waits.
    waits: BTreeMap<Name, Wait>,
    /// For checks with a start or a log line.
    runs: BTreeMap<Name, RunProgress>,
    /// Whether this node saw no master shortly before it took over, as after a restart of all nodes.
    follows_vacancy: bool,
    /// Whether all voters maintain [`SubjectState::beat_bound`], if that is known.
    knows_bounds: Option<bool>,
}

/// A time that may be before this mastership.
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

#[derive(Clone, Debug)]
struct RunProgress {
    /// The start that has no result yet.
    started: Option<Wait>,
    log: Option<Arc<str>>,
    /// How often these may still be recorded, and until when.
    allowance: (u8, LocalTime),
}

impl RunProgress {
    fn record(&mut self, state: &mut SubjectState, now: Now) {
        let started = self.started.map(|it| it.from);
        let is_news =
            started.is_some() != state.beat_started.is_some() || self.log != state.beat_log;
        if is_news && now.local >= self.allowance.1 {
            self.allowance = (PROGRESS_MAX, now.local.after(RECORD_INTERVAL));
        }
        if is_news && self.allowance.0 > 0 && keeps(MonitorRule::StartRecorded) {
            (state.beat_started, state.beat_log) = (started, self.log.clone());
            self.allowance.0 -= 1;
        }
    }
}

impl Beats {
    pub(super) fn new(took_over: Now) -> Self {
        let (latest, waits, runs) = Default::default();
        Self { took_over, latest, waits, runs, follows_vacancy: false, knows_bounds: None }
    }

    /// Takes what this node knows of the voters and of the previous master.
    pub(super) fn observe(&mut self, roster: &Roster) {
        let (from, until) = roster.vacancy(self.took_over.local);
        self.follows_vacancy =
            roster.has_lease_holder() && from.is_none_or(|from| until.since(from) >= VACANCY_MIN);
        self.knows_bounds = roster.knows_beat_bounds;
    }

    /// A beat has arrived, possibly with a failure of the job.
    pub(super) fn arrive(
        &mut self,
        name: &Name,
        state: &mut SubjectState,
        check: &CheckPolicy,
        failure: Option<Arc<str>>,
        now: Now,
    ) {
        self.latest.insert(name.clone(), now);
        state.beat_started = None;
        if let Some(run) = self.runs.get_mut(name) {
            run.started = None;
        }
        state.beat_bound.take_if(|_| keeps(MonitorRule::BeatLiftsBound));
        let now = now.wall;
        let is_covered = state.beat.is_some_and(|last| {
            let covered = due_after(check, last).max(Some(last.after(RECORD_INTERVAL)));
            now.since(last) < RECORD_INTERVAL
                && (due_after(check, now) <= covered || !keeps(MonitorRule::ScheduledBeatRecorded))
        });
        if !is_covered || state.state != CheckState::Up || failure != state.beat_failure {
            state.beat = Some(now);
            state.beat_failure = failure;
        }
    }

    /// When the last beat of the check `name` has arrived during this mastership.
    pub(super) fn last_arrival(&self, name: &Name) -> Option<LocalTime> {
        self.latest.get(name).map(|it| it.local)
    }

    /// The job has started. Until its result, further starts gain no time: the job may be
    /// crashing again and again.
    pub(super) fn start(&mut self, name: &Name, state: &mut SubjectState, now: Now) {
        let run = self.run(name, state, now);
        if run.started.is_none() || !keeps(MonitorRule::FirstStartCounts) {
            (run.started, run.log) = (Some(Wait { from: now.wall, seen: now }), None);
            // The recorded start would limit this run after a failover.
            state.beat_started = None;
            run.record(state, now);
        }
    }

    /// The job has sent a line, which changes no verdict.
    pub(super) fn log(&mut self, name: &Name, state: &mut SubjectState, line: Arc<str>, now: Now) {
        let run = self.run(name, state, now);
        run.log = Some(line);
        run.record(state, now);
    }

    /// The verdict on a check whose beats may be `limit` apart, or so long after their schedule.
    pub(super) fn verdict(
        &mut self,
        name: &Name,
        state: &mut SubjectState,
        check: &CheckPolicy,
        limit: Duration,
        now: Now,
    ) -> CheckVerdict {
        // Nodes deliver the beats that they took while there was no master.
        let is_settling = now.local < self.took_over.local.after(SILENT_AFTER);
        if state.beat_started.is_some() || self.runs.contains_key(name) {
            let run = self.run(name, state, now);
            if run
                .started
                .take_if(|it| !is_settling && it.length(now) > check.beat.run_max)
                .is_some()
            {
                state.beat_started = None;
                state.beat_failure.get_or_insert_with(|| overrun(check, run.log.as_deref()));
            }
            run.record(state, now);
        }
        let lacks_zone = check.beat.schedule.as_ref().is_some_and(|it| it.calendar.is_none());
        if state.beat_failure.is_some() || lacks_zone {
            return CheckVerdict::Down;
        }
        // Whether the check is in time only if an earlier master had a beat that is not recorded.
        let mut is_assumed = false;
        let (wait, due, in_time) = match (state.beat, self.latest.get(name)) {
            // A longer period is no recovery.
            (_, Some(seen)) if state.is_failing && Some(&seen.wall) < state.changes.last() => {
                return CheckVerdict::Down;
            }
            (Some(_), Some(&seen)) => {
                (Wait { from: seen.wall, seen }, due_after(check, seen.wall), CheckVerdict::Up)
            }
            (recorded, _) if state.is_failing && recorded <= state.changes.last().copied() => {
                return CheckVerdict::Down;
            }
            (Some(recorded), None) => {
                let covered = recorded.after(RECORD_INTERVAL);
                let last = self.latest_possible(state, covered);
                is_assumed = now.wall.since(due_after(check, recorded).unwrap_or(recorded)) > limit;
                let due = due_after(check, last).min(Some(covered)).max(due_after(check, recorded));
                (self.wait(name, last, now), due, CheckVerdict::Up)
            }
            (None, _) if state.state == CheckState::Unreachable => return CheckVerdict::Down,
            (None, _) => {
                let due = due_after(check, state.since);
                (self.wait(name, state.since, now), due, CheckVerdict::Unknown)
            }
        };
        let until_due = due.map_or(Duration::ZERO, |due| due.since(wait.from));
        let is_late = wait.length(now) > until_due + limit;
        let is_running = self.runs.get(name).is_some_and(|run| run.started.is_some())
            && keeps(MonitorRule::RunningIsNotLate);
        let is_assumed = is_assumed && keeps(MonitorRule::AssumedBeatIsUnknown);
        let is_unwitnessed = self.follows_vacancy || state.state == CheckState::Unknown;
        if is_running && !state.is_failing && state.state != CheckState::Unreachable {
            in_time
        } else if is_assumed && state.state == CheckState::Unreachable {
            if is_settling { CheckVerdict::Undecided } else { CheckVerdict::Down }
        } else if is_assumed && is_unwitnessed && (!is_late || is_settling) {
            CheckVerdict::Unknown
        } else if !is_late {
            in_time
        } else if is_settling {
            CheckVerdict::Undecided
        } else {
            CheckVerdict::Down
        }
    }

    /// Forgets the checks that no longer wait for beats.
    pub(super) fn retain(&mut self, is_waiting: impl Fn(&Name) -> bool) {
        self.latest.retain(|name, _| is_waiting(name));
        self.waits.retain(|name, _| is_waiting(name));
        self.runs.retain(|name, _| is_waiting(name));
    }

    /// Forgets the log lines, for which the record has no room.
    pub(super) fn forget_logs(&mut self) {
        self.runs.values_mut().for_each(|run| run.log = None);
    }

    pub(super) fn rename(&mut self, renames: &Renames) {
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
            allowance: (0, LocalTime(0)),
        })
    }
}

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
