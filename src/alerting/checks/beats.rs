//! Beat checks: checks that wait for a job, such as a cron job, to send a sign of life (a *beat*).
//!
//! The master stores the state of each check in a replicated record. A job that runs every few
//! seconds must not cause a commit each time. The master therefore keeps the last beat in memory,
//! and records only one beat every ten minutes.
//!
//! A new master cannot know about unrecorded beats, so it assumes that one arrived as late as
//! possible. It records this assumed time. Later masters reuse that time, so repeated failovers
//! cannot keep postponing an alert (M29). The rest of the wait is measured on the monotonic clock,
//! so a jump of the wall clock cannot make a beat late (M14).
//!
//! A check may have a cron schedule, whose run times are called *slots*. After a beat, the next
//! beat is due at the following slot. A beat is also recorded if that slot is more than ten minutes
//! after the last recorded beat. Otherwise a new master could not know whether a nightly job has
//! run (M23).
//!
//! A job may also report its start. The job is not late while it runs, but it fails if it runs for
//! too long. At most ten starts and log lines per check are recorded in ten minutes. If more
//! arrive, the latest of them is recorded when the ten minutes are over (M24).
//!
//! Begin reading at `Beats::verdict`. The wait for the next beat counts from the first of these
//! that exists:
//!
//! 1. the last beat that this master has received (`NextBeat::after_arrival`);
//! 2. the latest possible beat of an earlier master, if the record has a beat
//!    (`Beats::track_recorded_beat`);
//! 3. the time at which the check entered its current state (`Beats::track_first_beat`).
//!
//! This file maintains six fields of the recorded `SubjectState`:
//!
//! | field | meaning | set in | cleared by |
//! |---|---|---|---|
//! | `beat` | the last recorded beat | `receive_beat` | |
//! | `beat_run_started` | when the run of that beat began | `receive_beat` | |
//! | `beat_bound` | the latest unrecorded beat possible | `update_beat_bound` | a beat |
//! | `beat_failure` | why the last run failed | `receive_beat`, `update_run` | a successful beat |
//! | `beat_started` | when the current run began | `RunProgress::record` | a beat, or a timeout |
//! | `beat_log` | the last log line | `RunProgress::record` | the next start |
//!
//! The last two are rate-limited copies of `RunProgress`, and may lag behind it. All six are also
//! reset if the check is paused, or is changed to probe a target.
//!
//! `state.is_failing` and `state.state` are only read here. The module `incidents` sets them from
//! the verdict, so they show the result of the previous evaluation.
//!
//! The child module `schedule` computes the slots.
//!
//! `keeps(rule)` is a switch for mutation tests. Read it as `true`.

mod schedule;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use quorate_protocol::text::{Name, REASON_BYTES_MAX, one_line};
use quorate_protocol::time::{LocalTime, WallTime};

use crate::checks::verdict::CheckVerdict;
use crate::cluster::roster::Roster;
use crate::cluster::voters::VACANCY_MIN;
use crate::config::CheckPolicy;
use crate::mutant::{MonitorRule, keeps};
use crate::probing::reports::SILENT_AFTER;
use crate::record::identity::{Renames, rename_keys};
use crate::record::{CheckState, SubjectState};
use crate::time::{Now, in_words};

pub use schedule::{BeatPolicy, BeatSchedule, Calendar, JobScheduler, next_slot};
use schedule::{BeatTimes, due_after};

/// The minimum time between two beats that are written to the replicated record. A beat that
/// changes the check's state is written regardless.
const RECORD_INTERVAL: Duration = Duration::from_mins(10);
/// The maximum number of a job's start reports and log lines that are written to the replicated
/// record within one `RECORD_INTERVAL`.
const PROGRESS_MAX: u8 = 10;

/// The state of all beat checks that the master keeps in memory. Each new master starts afresh.
#[derive(Clone, Debug)]
pub(crate) struct Beats {
    /// When this node became master.
    took_over: Now,
    /// The last beat that this master has received for each check.
    latest: BTreeMap<Name, Arrival>,
    /// The wait for a beat, for each check whose job has not sent one to this master yet.
    waits: BTreeMap<Name, Wait>,
    /// The progress of the jobs that have reported a start or a log line.
    runs: BTreeMap<Name, RunProgress>,
    /// Whether this node saw no master for a while before it took over, for example after a restart
    /// of all nodes.
    follows_vacancy: bool,
}

impl Beats {
    pub(crate) fn new(took_over: Now) -> Self {
        Self {
            took_over,
            latest: BTreeMap::new(),
            waits: BTreeMap::new(),
            runs: BTreeMap::new(),
            follows_vacancy: false,
        }
    }

    /// Notes whether the cluster had no master for a long time before this node took over.
    pub(crate) fn observe(&mut self, roster: &Roster) {
        // Find out how long the cluster had no master before this takeover. If this process has
        // seen no earlier master, the start of that gap is unknown, and the gap counts as long.
        let (from, until) = roster.vacancy(self.took_over.local);
        let is_long_gap = from.is_none_or(|from| until.since(from) >= VACANCY_MIN);
        self.follows_vacancy = roster.has_lease_owner() && is_long_gap;
    }

    /// Returns the verdict on a beat check. Also updates the job's progress and `beat_bound` in
    /// `state`, and fails a run that has exceeded its time limit.
    ///
    /// `limit` is the maximum time between two beats. For a check with a schedule, it is the
    /// maximum delay after the scheduled time.
    pub(crate) fn verdict(
        &mut self,
        name: &Name,
        state: &mut SubjectState,
        check: &CheckPolicy,
        limit: Duration,
        now: Now,
    ) -> CheckVerdict {
        self.update_run(name, state, check, now);

        // Without its time zone, a schedule cannot be evaluated. The check is then down, so that an
        // operator learns of the problem.
        let lacks_zone = check.beat.schedule.as_ref().is_some_and(|it| it.calendar.is_none());
        if state.beat_failure.is_some() || lacks_zone {
            return CheckVerdict::Down;
        }

        let Some(next) = self.track_next_beat(name, state, check, limit, now) else {
            return CheckVerdict::Down;
        };

        // A job that is running does not count as late. However, a check that is already failing
        // stays down until the job reports a result (M24).
        let is_unreachable = state.state == CheckState::Unreachable;
        if self.is_running(name) && !state.is_failing && !is_unreachable {
            return next.last.verdict_if_in_time();
        }

        // After a failover, the last beat may only be assumed: the previous master might have
        // received one without recording it. An `Unreachable` check has failed while its dependency
        // was down, and an assumed beat is not enough to clear that. It counts as late until a real
        // beat arrives.
        let is_assumed = next.last == LastBeat::Assumed;
        let is_late = next.is_late(limit, now) || (is_assumed && is_unreachable);

        // Right after a takeover (`is_settling`), a late job is not declared down yet, because
        // another node may still forward its beat.
        if is_late && !self.is_settling(now) {
            CheckVerdict::Down
        } else if is_assumed && self.doubts_assumed_beat(state) {
            CheckVerdict::Unknown
        } else if is_late {
            CheckVerdict::Undecided
        } else {
            next.last.verdict_if_in_time()
        }
    }

    /// Handles a beat. `failure` is the job's error message, if the job has failed.
    pub(crate) fn receive_beat(
        &mut self,
        name: &Name,
        state: &mut SubjectState,
        check: &CheckPolicy,
        failure: Option<Arc<str>>,
        now: Now,
    ) {
        // This beat ends the job's current run, so clear the run's start time.
        let mut started = state.beat_started.take();
        if let Some(run) = self.runs.get_mut(name) {
            run.started = None;
            started = run.latest_start.take();
        }
        let beat = BeatTimes { arrived: now.wall, started };

        // Decide which scheduled run this beat belongs to. If the job has missed a run, treat the
        // beat as the late result of that run (`is_overdue`). But if the job's previous beat came
        // early, this one is probably early too, and belongs to the next run (M23).
        let was_early = recorded_beat(state).is_some_and(|previous| previous.is_early(check));
        let has_missed_run = state.is_failing && state.beat_failure.is_none();
        let is_overdue = has_missed_run && !was_early;
        self.latest.insert(name.clone(), Arrival { seen: now, started, is_overdue });

        // Clear `beat_bound`, the estimated time of the last beat, because the exact time is known.
        if keeps(MonitorRule::BeatLiftsBound) {
            state.beat_bound = None;
        }

        // Leave the record unchanged if possible, because each change costs a commit.
        let is_covered = recorded_beat(state)
            .is_some_and(|recorded| is_covered_by_record(check, recorded, beat));
        if !is_covered || state.state != CheckState::Up || failure != state.beat_failure {
            state.beat = Some(now.wall);
            state.beat_run_started = started;
            state.beat_failure = failure;
        }
    }

    /// Handles a run that was skipped because the earlier run is still working (R127). The skipped
    /// run is not missing. The last result and the time limit of the earlier run are kept.
    pub(crate) fn excuse_run(
        &mut self,
        name: &Name,
        state: &mut SubjectState,
        check: &CheckPolicy,
        now: Now,
    ) {
        let recorded_start = state.beat_started;
        let started = self.progress_of(name, state, now).started.take();

        self.note_start(name, state, now);
        self.receive_beat(name, state, check, state.beat_failure.clone(), now);
        // The result of the earlier run must not make the skipped one due again.
        self.note_start(name, state, now);

        state.beat_started = recorded_start;
        self.progress_of(name, state, now).started = started;
    }

    /// Returns when this master last received a beat for the check `name`.
    pub(crate) fn last_arrival(&self, name: &Name) -> Option<LocalTime> {
        self.latest.get(name).map(|it| it.seen.local)
    }

    /// Returns when this master last received a beat for the check `name`, and the slot at which it
    /// expects the next one, if the check has a schedule.
    pub(crate) fn last_received(
        &self,
        name: &Name,
        check: &CheckPolicy,
    ) -> Option<(WallTime, Option<WallTime>)> {
        let arrival = *self.latest.get(name)?;
        Some((arrival.seen.wall, NextBeat::after_arrival(arrival, check).due))
    }

    /// Notes that a run has started, so that its result counts for the right slot (M23). Unlike
    /// [`Self::start`], this sets no time limit.
    pub(crate) fn note_start(&mut self, name: &Name, state: &SubjectState, now: Now) {
        self.progress_of(name, state, now).latest_start = Some(now.wall);
    }

    /// Handles the start of a job. The time limit counts from the first start without a result,
    /// because a job that keeps crashing must not extend its own time limit.
    pub(crate) fn start(&mut self, name: &Name, state: &mut SubjectState, now: Now) {
        self.note_start(name, state, now);

        let run = self.progress_of(name, state, now);
        if run.started.is_none() || !keeps(MonitorRule::FirstStartCounts) {
            run.started = Some(Wait { from: now.wall, seen: now });
            run.log = None;
            // Clear any start time that is still recorded from an earlier run. If it stayed, a new
            // master would count this run's time limit from that old start.
            state.beat_started = None;
            run.record(state, now);
        }
    }

    /// Stores a log line from a job. Log lines do not affect whether the check is up or down.
    pub(crate) fn log(&mut self, name: &Name, state: &mut SubjectState, line: Arc<str>, now: Now) {
        let run = self.progress_of(name, state, now);
        run.log = Some(line);
        run.record(state, now);
    }

    /// Returns whether to show a job as unknown if its last recorded beat is overdue. Normally a
    /// new master assumes that its predecessor received a later beat without recording it, and
    /// shows the job as up (M29).
    ///
    /// That assumption is doubted if the cluster had no master for a long time, or if the job is
    /// already shown as unknown. An `Unreachable` check always keeps its state.
    fn doubts_assumed_beat(&self, state: &SubjectState) -> bool {
        if state.state == CheckState::Unreachable {
            return false;
        }
        self.follows_vacancy || state.state == CheckState::Unknown
    }

    /// Returns whether this master took over so recently that other nodes may still forward beats
    /// that they received while there was no master.
    fn is_settling(&self, now: Now) -> bool {
        now.local < self.took_over.local.after(SILENT_AFTER)
    }

    /// Returns whether the job has reported a start but no result yet (M24).
    fn is_running(&self, name: &Name) -> bool {
        self.runs.get(name).is_some_and(|run| run.started.is_some())
            && keeps(MonitorRule::RunningIsNotLate)
    }

    /// Marks the job's current run as failed if it has exceeded its time limit. Also writes to
    /// `state` any job start or log line that the rate limit has held back so far (M24).
    fn update_run(&mut self, name: &Name, state: &mut SubjectState, check: &CheckPolicy, now: Now) {
        if state.beat_started.is_none() && !self.runs.contains_key(name) {
            return;
        }

        // Right after a takeover, the job's result may still be on its way from another node.
        let is_settling = self.is_settling(now);
        let run = self.progress_of(name, state, now);
        let is_too_long = run.started.is_some_and(|it| it.length(now) > check.beat.run_max);
        if is_too_long && !is_settling {
            run.started = None;
            state.beat_started = None;
            state.beat_failure.get_or_insert_with(|| overrun_reason(check, run.log.as_deref()));
        }

        run.record(state, now);
    }

    /// Starts or continues the wait for the job's next beat, and returns it.
    ///
    /// Returns `None` if the check has failed and no beat has arrived since. The check then stays
    /// down until a beat arrives, even if its period is raised in cluster.yaml.
    fn track_next_beat(
        &mut self,
        name: &Name,
        state: &mut SubjectState,
        check: &CheckPolicy,
        limit: Duration,
        now: Now,
    ) -> Option<NextBeat> {
        // `changes` lists when `is_failing` changed, so its last entry is the start of the outage.
        let failing_since = if state.is_failing { state.changes.last().copied() } else { None };
        let arrival = self.latest.get(name).copied();
        if let Some(failed) = failing_since
            && arrival.is_some_and(|it| it.seen.wall < failed)
        {
            return None;
        }

        match (arrival, recorded_beat(state)) {
            (Some(arrival), Some(_)) => Some(NextBeat::after_arrival(arrival, check)),
            (None, Some(recorded))
                if failing_since.is_some_and(|failed| recorded.arrived <= failed) =>
            {
                None
            }
            (None, Some(recorded)) => {
                Some(self.track_recorded_beat(name, state, check, recorded, limit, now))
            }
            // In these two arms, the replicated record has no beat for this check. The first beat
            // of a check is always recorded, so the check has had none since its state was last
            // reset. Any beat that this master still has in memory (`arrival`) is older than that
            // reset, and is ignored.
            (_, None) if state.is_failing || state.state == CheckState::Unreachable => None,
            (_, None) => Some(self.track_first_beat(name, state, check, now)),
        }
    }

    /// Starts or continues the wait for a check's first beat. The wait counts from when the check
    /// entered its current state.
    fn track_first_beat(
        &mut self,
        name: &Name,
        state: &SubjectState,
        check: &CheckPolicy,
        now: Now,
    ) -> NextBeat {
        NextBeat {
            wait: self.track_wait(name, state.since, now),
            due: first_slot(check, state),
            last: LastBeat::Never,
        }
    }

    /// Starts or continues the wait for the next beat, if this master has received no beat itself.
    /// `recorded` is the last beat that an earlier master wrote to the record.
    fn track_recorded_beat(
        &mut self,
        name: &Name,
        state: &mut SubjectState,
        check: &CheckPolicy,
        recorded: BeatTimes,
        limit: Duration,
        now: Now,
    ) -> NextBeat {
        // To save commits, a master records only one beat per `RECORD_INTERVAL`. The previous
        // master may therefore have received beats after `recorded`. `latest` is the last moment at
        // which such a beat could have arrived. Assume that one did, and count the wait from then
        // (M29).
        let unrecorded_until = recorded.arrived.after(RECORD_INTERVAL);
        self.update_beat_bound(state, unrecorded_until);
        let latest = state.beat_bound.unwrap_or(self.took_over.wall).min(unrecorded_until);

        // For a job with a schedule, the next beat is due at the later of two times:
        // - `due_by_record` is the run that follows the last recorded beat.
        // - `due_by_latest` is the run that follows the assumed beat at `latest`, but at most
        //   `unrecorded_until`. If the next run had been later than that, the previous master would
        //   have recorded the beat (M23). The assumed beat may count as early only if the recorded
        //   one does.
        //
        // Without a schedule, both are `None`.
        let due_by_record = recorded.next_due(check, due_after);
        let slot_after = if recorded.is_early(check) { due_after } else { next_slot };
        let due_by_latest = slot_after(check, latest).map(|due| due.min(unrecorded_until));

        let is_late_by_record = now.wall.since(due_by_record.unwrap_or(recorded.arrived)) > limit;
        let last = if is_late_by_record && keeps(MonitorRule::AssumedBeatIsUnknown) {
            LastBeat::Assumed
        } else {
            LastBeat::Known
        };

        NextBeat {
            wait: self.track_wait(name, latest, now),
            due: due_by_latest.max(due_by_record),
            last,
        }
    }

    /// Forgets the checks that no longer wait for beats.
    pub(crate) fn retain(&mut self, is_waiting: impl Fn(&Name) -> bool) {
        self.latest.retain(|name, _| is_waiting(name));
        self.waits.retain(|name, _| is_waiting(name));
        self.runs.retain(|name, _| is_waiting(name));
    }

    /// Discards all log lines. This is called when the record is too large to be committed.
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

    /// Updates `state.beat_bound`, the latest time at which an earlier master may have received a
    /// job's heartbeat without recording it. The field is replicated, so later masters use it too
    /// (M29).
    ///
    /// A heartbeat can only have gone unrecorded before `unrecorded_until`, and only before this
    /// master took over. If the takeover is the earlier of the two times, it is stored as the
    /// bound.
    fn update_beat_bound(&self, state: &mut SubjectState, unrecorded_until: WallTime) {
        let took_over = self.took_over.wall;
        if took_over < unrecorded_until && keeps(MonitorRule::BeatBound) {
            // No earlier master can have received a beat after this takeover, so store the takeover
            // time as the bound. Keep an existing bound, though. Otherwise each failover would
            // extend the wait for the next beat.
            state.beat_bound.get_or_insert(took_over);
        }
    }

    /// Returns the stored `Wait` of the check `name` if it starts at `from`. Otherwise stores and
    /// returns a new `Wait` that starts at `from`.
    fn track_wait(&mut self, name: &Name, from: WallTime, now: Now) -> Wait {
        let wait = self.waits.entry(name.clone()).or_insert(Wait { from, seen: now });
        if wait.from != from {
            *wait = Wait { from, seen: now };
        }
        *wait
    }

    /// Returns the progress of the job `name`. On first use, it is initialized from `state`, which
    /// an earlier master may have recorded.
    fn progress_of(&mut self, name: &Name, state: &SubjectState, now: Now) -> &mut RunProgress {
        self.runs.entry(name.clone()).or_insert_with(|| RunProgress {
            started: state.beat_started.map(|from| Wait { from, seen: now }),
            latest_start: state.beat_started,
            log: state.beat_log.clone(),
            allowance: 0,
            allowance_ends: LocalTime(0),
        })
    }
}

/// The last beat that this master has received for a check.
#[derive(Clone, Copy, Debug)]
struct Arrival {
    /// When the beat arrived.
    seen: Now,
    /// When the run of this beat started, if the job has reported that.
    started: Option<WallTime>,
    /// Whether this beat is the late result of a scheduled run that was counted as missed. Such a
    /// beat never counts as an early result of the next run.
    is_overdue: bool,
}

/// The time for which a check has been waiting for a job's beat or result. The wait may have begun
/// under an earlier master.
#[derive(Clone, Copy, Debug)]
struct Wait {
    /// When the wait began.
    from: WallTime,
    /// When this master first learned of the start time `from`.
    seen: Now,
}

impl Wait {
    /// Returns the length of the wait so far. The part before this master began to track the wait
    /// (`seen`) is measured on the wall clock. The rest is measured on the monotonic clock, which
    /// cannot jump.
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
    /// Returns the wait that follows a beat which this master has received itself.
    fn after_arrival(Arrival { seen, started, is_overdue }: Arrival, check: &CheckPolicy) -> Self {
        // `next_slot` is the next scheduled run. `due_after` is the same, except that it skips that
        // run if the beat counts as its early result.
        let slot_after = if is_overdue { next_slot } else { due_after };
        let due = BeatTimes { arrived: seen.wall, started }.next_due(check, slot_after);
        Self { wait: Wait { from: seen.wall, seen }, due, last: LastBeat::Known }
    }

    /// Returns whether the job's next heartbeat is overdue by more than `limit`. If the job has no
    /// schedule (`due` is `None`), `limit` counts from the start of the wait.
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
    /// No assumption is needed: either this master has received the last beat itself, or the
    /// recorded beat is recent enough.
    Known,
    /// Going by the last recorded beat, the job is overdue. However, an earlier master may have
    /// received a later beat without recording it, and this master assumes that it did (M29).
    Assumed,
}

impl LastBeat {
    /// Returns the verdict for the case that the next beat is not late.
    fn verdict_if_in_time(self) -> CheckVerdict {
        match self {
            Self::Never => CheckVerdict::Unknown,
            Self::Known | Self::Assumed => CheckVerdict::Up,
        }
    }
}

/// The start and the last log line that a job has reported.
#[derive(Clone, Debug)]
struct RunProgress {
    /// The time since the job's start. `None` if no run is waiting for its result.
    started: Option<Wait>,
    /// The latest start since the last result. It chooses the slot of the next result, even if the
    /// run has exceeded its time limit or has none (M23).
    latest_start: Option<WallTime>,
    log: Option<Arc<str>>,
    /// How many more job starts and log lines may be written to the replicated record before
    /// `allowance_ends`. This limits the rate of commits.
    allowance: u8,
    allowance_ends: LocalTime,
}

impl RunProgress {
    /// Copies a new start or log line into `state`, unless the rate limit is used up (M24).
    fn record(&mut self, state: &mut SubjectState, now: Now) {
        let started = self.started.map(|it| it.from);
        let has_changed =
            started.is_some() != state.beat_started.is_some() || self.log != state.beat_log;
        if !has_changed {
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

/// Returns when the next beat of a job is due, without the grace period. For a job that is late,
/// this time is in the past. `received` is the time of the last beat, if that is known for certain.
pub fn next_due(
    check: &CheckPolicy,
    state: &SubjectState,
    received: Option<WallTime>,
    now: WallTime,
) -> Option<WallTime> {
    match (received, state.beat) {
        (Some(arrived), _) => due_after_beat(check, state, arrived),
        // If the job is up although that time has passed, a beat has probably gone unrecorded.
        (None, Some(recorded)) => due_after_beat(check, state, recorded)
            .filter(|due| now < *due || state.state != CheckState::Up),
        // The first beat is awaited from `since`. Once that beat is missed, `since` is the start of
        // the outage instead.
        (None, None) if state.state != CheckState::Unknown => None,
        (None, None) if check.beat.schedule.is_some() => first_slot(check, state),
        (None, None) => due_after_beat(check, state, state.since),
    }
}

/// Returns the slot in which a job's first beat is due, if the job has a schedule.
fn first_slot(check: &CheckPolicy, state: &SubjectState) -> Option<WallTime> {
    next_slot(check, state.since)
}

/// Returns when the beat that follows one at the time `arrived` is due. Returns `None` if the time
/// zone of the check's schedule is unknown.
fn due_after_beat(
    check: &CheckPolicy,
    state: &SubjectState,
    arrived: WallTime,
) -> Option<WallTime> {
    if check.beat.schedule.is_none() {
        return Some(arrived.after(check.every));
    }

    // The start of a run is known only if its beat was recorded.
    let started = if state.beat == Some(arrived) { state.beat_run_started } else { None };
    BeatTimes { arrived, started }.next_due(check, due_after)
}

/// Returns the incident reason for a beat check that is down although its job reported no failure.
pub(crate) fn reason(check: &CheckPolicy) -> String {
    match check.beat.schedule.as_deref() {
        None => format!("no beat for more than {}", humantime::format_duration(check.every)),
        Some(BeatSchedule { zone, calendar: None, .. }) => format!(
            "the master has no time zone {zone}; correct the name, or install tzdata \
             (tzdata-legacy for a former name) and restart quorate"
        ),
        Some(schedule) => format!("no beat for a scheduled run ({schedule})"),
    }
}

/// Returns the last beat that was written to the replicated record.
fn recorded_beat(state: &SubjectState) -> Option<BeatTimes> {
    Some(BeatTimes { arrived: state.beat?, started: state.beat_run_started })
}

/// Returns whether the master may skip writing `beat` to the replicated record. After a failover, a
/// new master would know only the older, `recorded` beat. Skipping is safe if that master would
/// still not expect the next beat too early (M23).
fn is_covered_by_record(check: &CheckPolicy, recorded: BeatTimes, beat: BeatTimes) -> bool {
    if beat.arrived.since(recorded.arrived) >= RECORD_INTERVAL {
        return false;
    }

    // For a job without a schedule, `next_due` returns `None`. Its beat need not be recorded: it
    // arrived within `RECORD_INTERVAL` of the recorded beat, and a new master assumes that such a
    // beat may exist.
    let Some(next_due) = beat.next_due(check, due_after) else { return true };

    // If this beat is not recorded, a new master knows only the `recorded` one. That master would
    // expect the next beat at the later of these times:
    // - `RECORD_INTERVAL` after the recorded beat;
    // - the first scheduled run after the recorded beat.
    //
    // The next beat is really due at `next_due`. If that is later than both times, the new master
    // would raise a false alert, so this beat must be recorded.
    next_due <= recorded.arrived.after(RECORD_INTERVAL)
        || recorded.next_due(check, due_after).is_some_and(|due| next_due <= due)
        || !keeps(MonitorRule::ScheduledBeatRecorded)
}

/// Returns the failure message for a run that has exceeded its time limit.
fn overrun_reason(check: &CheckPolicy, log: Option<&str>) -> Arc<str> {
    let log = log.map_or_else(String::new, |line| format!("; its last log line: {line}"));
    let limit = in_words(check.beat.run_max);
    one_line(&format!("no result within {limit} of the job's start{log}"), REASON_BYTES_MAX).into()
}

/// Returns the time between two moments on the monotonic clock (M14).
fn elapsed(from: Now, now: Now) -> Duration {
    if keeps(MonitorRule::MonotonicBeats) {
        now.local.since(from.local)
    } else {
        now.wall.since(from.wall)
    }
}
