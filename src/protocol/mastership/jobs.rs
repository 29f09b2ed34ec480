//! The replicated record of jobs (`quorate run --once`): which slots have started, and how each run
//! ended.
//!
//! A *slot* is a period in which a job starts at most once. Cron starts the same command on every
//! node, and each command waits for the current slot. The master commits the start of the slot, and
//! only then runs the job (R125). The commands on the other nodes see the start in the record, and
//! exit.
//!
//! ```text
//!            ┌─► skipped: the job still runs (R127)     ┌─► succeeded, failed
//! open slot ─┼─► running ───────────────────────────────┤
//!     ▲      └─► missed: no master started it (R129)    └─► interrupted (R128)
//!     └──────────────┴───────────── with `--again` ─────────────┘
//! ```
//!
//! The serialized record is stored on disk and exchanged between different releases, so every new
//! field needs a default.

use alloc::collections::BTreeMap;
use core::time::Duration;

use serde::{Deserialize, Serialize};

use crate::data::signal::killed_by;
use crate::data::sorting::SortOn;
use crate::data::text::{Name, one_line};
use crate::data::time::{WallTime, as_ms};
use crate::mastership::job_mutant::{JobRule, keeps};

/// The name under which the job record is stored among the replicated records (R94).
pub const JOB_RECORD: &str = "jobs";
/// The maximum number of jobs in the record.
pub const JOBS_MAX: usize = 50;
pub(crate) const JOB_NAME_BYTES_MAX: usize = 40;
/// The maximum number of runs that the record keeps for one job.
pub(crate) const RUNS_PER_JOB_MAX: usize = 10;
/// The maximum number of runs that the record keeps for all jobs together.
pub const RUNS_MAX: usize = 2 * JOBS_MAX;
/// The maximum number of output lines that are kept from the last failed run of each job.
pub const OUTPUT_LINES_MAX: usize = 5;
/// The maximum total size of the output lines that are kept for one job.
pub(crate) const OUTPUT_BYTES_MAX: usize = 300;
/// The maximum number of times that a job with `--again` is started in one slot. The limit exists
/// because the job itself may be what crashes its machine.
pub const ATTEMPTS_MAX: u8 = 3;
/// If the record is full, a job may be evicted from it once this long has passed since the end of
/// the job's last slot.
const UNUSED_AFTER: Duration = Duration::from_hours(7 * 24);
/// The tolerated clock skew. If a time in the record is further ahead of a node's clock than this,
/// some clock is or was wrong.
const SKEW_MAX: Duration = Duration::from_mins(10);
/// The number of slots in a row that may be skipped without an alert (R127).
const QUIET_SKIPS_MAX: usize = 2;
/// If a run has lasted this long, every slot that is skipped because of it causes an alert (R127).
const LONG_RUN: Duration = Duration::from_mins(30);
const HOUR: Duration = Duration::from_hours(1);

/// The period in which a job starts at most once.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct Slot {
    pub from: WallTime,
    pub until: WallTime,
}

impl Slot {
    /// Returns the slot of the given length that contains `time`. Slots are aligned to the Unix
    /// epoch.
    pub fn containing(time: WallTime, length: Duration) -> Self {
        let from = WallTime(time.0 - time.0 % as_ms(length).max(1));
        Self { from, until: from.after(length) }
    }

    fn contains(self, time: WallTime) -> bool {
        (self.from..self.until).contains(&time)
    }

    /// Returns whether the two slots have any time in common. Different slots overlap only if their
    /// lengths differ, which happens while a user changes `--per`.
    fn overlaps(self, other: Self) -> bool {
        self.from < other.until && other.from < self.until
    }
}

/// The request of one `quorate run --once` command to run a job in a slot.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Claim {
    pub job: Name,
    pub slot: Slot,
    /// Whether an interrupted run is started again (`--again`).
    pub repeats: bool,
    /// If the clocks were put back at the end of daylight saving time, so that the claim's local
    /// time occurs twice, this is the time of the first occurrence. Otherwise it is `None`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub first_pass: Option<WallTime>,
}

/// Identifies a claim. The first number is the term of the master that handled the claim, and the
/// second is a counter of that master's daemon.
pub type RunId = (u64, u64);

/// The state or the result of a run.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum JobOutcome {
    Running,
    Succeeded,
    /// The run was stopped, or its result is unknown.
    Interrupted,
    /// The slot did not start, because an earlier run of the job had not ended.
    Skipped,
    /// A node waited for the slot, but no master started it.
    Missed,
    /// The job exited with a non-zero code. Unknown outcomes from later releases are also
    /// deserialized as this variant.
    #[serde(other)]
    Failed,
}

impl JobOutcome {
    /// Returns the name of the outcome, as it appears in all output.
    pub fn word(self) -> &'static str {
        match self {
            Self::Running => "running",
            Self::Succeeded => "succeeded",
            Self::Failed => "failed",
            Self::Interrupted => "interrupted",
            Self::Skipped => "skipped",
            Self::Missed => "missed",
        }
    }
}

/// The result of one slot, or of one attempt to run the job in that slot.
///
/// These methods of `JobRecord` write a run:
///
/// | `outcome` | `id` | `end` | written by |
/// |---|---|---|---|
/// | `Running` | set | `None` | `claim` |
/// | `Skipped` | set | `None` | `claim`, while another run of the job is `Running` |
/// | `Missed` | `None` | `None` | `miss` |
/// | `Succeeded`, `Failed` | set | set, with an exit code | `settle` |
/// | `Interrupted` | set | set, without an exit code | `settle`, if the run was stopped |
/// | `Interrupted` | set | `None` | `settle`, if the master does not know the run |
///
/// Every outcome but `Running` is final. If an interrupted or missed slot starts later, `claim`
/// adds a new run.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct JobRun {
    pub slot: Slot,
    /// The node that ran or skipped the slot, or that gave up waiting for it.
    pub node: Name,
    /// The id of the claim that led to this run, or `None` if the slot was missed.
    pub id: Option<RunId>,
    /// The number of this attempt within the slot, starting at 1.
    pub attempt: u8,
    /// The time on the master's clock at which the run was first recorded.
    pub at: WallTime,
    pub outcome: JobOutcome,
    /// How the run ended, if the node that ran it has reported that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub end: Option<RunEnd>,
    /// The value of [`JobRecord::changes`] after this run was added, or after it ended.
    pub change: u64,
}

impl JobRun {
    /// Returns a one-line description of the failure, or `None` if the run has succeeded or is
    /// still running.
    pub fn failure(&self) -> Option<String> {
        let node = &self.node;
        let slot = self.slot.from.rfc3339();

        let exit_code = self.end.as_ref().and_then(|end| end.code);
        let signal = self.end.as_ref().and_then(|end| end.signal);
        let description = match (self.outcome, exit_code) {
            (JobOutcome::Running | JobOutcome::Succeeded, _) => return None,
            (JobOutcome::Failed, Some(code)) => match signal {
                Some(number) => format!("failed on {node}: {}", killed_by(number.into())),
                None => format!("failed on {node}: exit code {code}"),
            },
            (JobOutcome::Failed, None) => format!("failed on {node}"),
            (JobOutcome::Interrupted, _) if self.end.is_some() => {
                format!("was interrupted on {node}")
            }
            (JobOutcome::Interrupted, _) => {
                format!("was interrupted on {node}, which recorded no result")
            }
            (JobOutcome::Skipped, _) => "was skipped: an earlier run had not ended".to_owned(),
            (JobOutcome::Missed, _) => {
                format!("was missed: {node} waited for it, and no master started it")
            }
        };

        Some(format!("the run of {slot} {description}"))
    }

    /// Returns the description from `failure`, followed by the last lines of output. Alerts use
    /// this text.
    pub fn failure_with_output(&self) -> Option<String> {
        let failure = self.failure()?;
        if let Some(end) = &self.end
            && !end.output.is_empty()
        {
            return Some(format!("{failure}; last output: {}", end.output.join(" | ")));
        }
        Some(failure)
    }

    fn is_unstarted(&self) -> bool {
        matches!(self.outcome, JobOutcome::Skipped | JobOutcome::Missed)
    }

    /// Returns whether the run's time slot lies in the future. That happens if the job was started
    /// by a node whose clock was ahead.
    ///
    /// Such a run is kept in the record for as long as possible. Dropping a run forbids all slots
    /// up to the end of that run's slot (`Job::floor`), so the job could not start again until that
    /// future time.
    fn is_ahead_of(&self, now: WallTime) -> bool {
        self.outcome != JobOutcome::Missed && self.slot.from.since(now) > SKEW_MAX
    }
}

/// How a run ended, as observed by the node that ran it.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct RunEnd {
    /// The exit code, or `None` if the run was stopped.
    pub code: Option<u8>,
    /// The signal that has killed the job. `code` is then 128 plus this number.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub signal: Option<u8>,
    pub took_ms: u64,
    /// The last lines of output, if the run has failed (R274).
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub output: Vec<String>,
}

impl RunEnd {
    /// Truncates the output to the limits for lines and bytes, and keeps the last lines. A client
    /// may send any amount.
    pub fn bounded(mut self) -> Self {
        self.output.drain(..self.output.len().saturating_sub(OUTPUT_LINES_MAX));
        for line in &mut self.output {
            *line = one_line(line, OUTPUT_BYTES_MAX);
        }

        while self.output.iter().map(String::len).sum::<usize>() > OUTPUT_BYTES_MAX {
            self.output.remove(0);
        }
        self
    }
}

/// The recent runs of one job.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Job {
    /// The job may start only in slots that begin at this time or later. For earlier slots, the
    /// record may have forgotten whether the job has run, so a start could run it a second time.
    ///
    /// The value is zero at first, and only `drop_run` raises it. It is lost with the job, when
    /// the job is forgotten or evicted.
    pub floor: WallTime,
    /// The runs, in the order in which they were first recorded.
    pub runs: Vec<JobRun>,
}

impl Job {
    /// Returns whether `run` was skipped only because the run before it was a little slow. Such a
    /// skip needs no alert (R127).
    pub fn is_quiet_skip(&self, run: &JobRun) -> bool {
        if run.outcome != JobOutcome::Skipped {
            return false;
        }
        let Some(index) = self.runs.iter().position(|it| it == run) else { return false };
        let Some(busy) = self.runs[..index].iter().rposition(|it| !it.is_unstarted()) else {
            return false;
        };

        let since_start = &self.runs[busy..=index];
        let skips = since_start.iter().filter(|it| it.outcome == JobOutcome::Skipped).count();
        skips <= QUIET_SKIPS_MAX && run.at.since(self.runs[busy].at) < LONG_RUN
    }

    /// Returns the last run whose slot overlaps `slot`. Missed runs are ignored, because a missed
    /// slot may still start.
    fn last_attempt_in(&self, slot: Slot) -> Option<&JobRun> {
        if !keeps(JobRule::SlotOnce) {
            return None;
        }
        self.runs.iter().rfind(|run| run.slot.overlaps(slot) && run.outcome != JobOutcome::Missed)
    }

    /// Returns whether this job runs at a fixed time of day, and has already run at `first_pass`.
    ///
    /// When daylight saving time ends, some local times occur twice, and `first_pass` is the first
    /// occurrence. BusyBox's crond fires both times (miscutils/crond.c). That is right for an
    /// hourly job, but a daily job at 02:30 must run only once. The two are told apart by whether
    /// the job was also due one hour before `first_pass` (R125).
    fn has_run_at_fixed_time(&self, first_pass: WallTime) -> bool {
        let mut runs = self.runs.iter().filter(|run| run.outcome != JobOutcome::Missed);
        let Some(first) = runs.find(|run| run.slot.contains(first_pass)) else { return false };

        let hour_before = WallTime(first_pass.0.saturating_sub(as_ms(HOUR)));
        let was_due_hour_before =
            self.runs.iter().any(|run| run.slot != first.slot && run.slot.contains(hour_before));

        // The record may already have dropped the runs from an hour earlier (`floor` is then later
        // than `hour_before`). That happens only to a job that runs often, so such a job has no
        // fixed time of day.
        let is_on_record = self.floor <= hour_before;
        is_on_record && !was_due_hour_before
    }

    /// Returns the state of the slot of `claim`, given that no run overlaps that slot.
    fn state_without_run(&self, claim: &Claim, now: WallTime) -> SlotState {
        // When the clocks are put back, a local time occurs twice. A job at a fixed time of day
        // must not run the second time (R125).
        if claim.first_pass.is_some_and(|time| self.has_run_at_fixed_time(time)) {
            return SlotState::Closed;
        }
        if claim.slot.from >= self.floor {
            return SlotState::Open;
        }

        // The slot begins before `floor`, so the record may have forgotten a run in this slot. The
        // job must therefore not start (R126). If `floor` lies far in the future, some clock is or
        // was wrong, which `Behind` reports.
        if self.floor.since(now) > SKEW_MAX {
            return SlotState::Behind(self.floor);
        }
        SlotState::Closed
    }

    fn is_running(&self) -> bool {
        self.runs.iter().any(|run| run.outcome == JobOutcome::Running)
    }

    /// Returns the index of the run to drop first, which is normally the least recently changed
    /// run. A run is never dropped while it is running or is the job's most recently changed run
    /// (R126).
    fn run_to_drop(&self, now: WallTime) -> Option<usize> {
        let last_change = self.runs.iter().map(|run| run.change).max()?;
        let unstarted_count = self.runs.iter().filter(|run| run.is_unstarted()).count();
        let has_many_unstarted = unstarted_count > RUNS_PER_JOB_MAX / 2;

        let candidates = self
            .runs
            .iter()
            .enumerate()
            .filter(|(_, run)| run.outcome != JobOutcome::Running && run.change != last_change);

        // Choose the run with the smallest key, in which `false` sorts before `true`. A run whose
        // slot lies in the future is thus dropped last, and a protected run second to last. Among
        // equals, the least recently changed run is dropped.
        let (index, _) = candidates.min_by_key(|(_, run)| {
            // If the record has many skipped or missed slots, drop those first. They must not push
            // out the result of a real run, which nobody may have read yet.
            let is_protected = has_many_unstarted && !run.is_unstarted();
            (run.is_ahead_of(now), is_protected, run.change)
        })?;
        Some(index)
    }

    /// Drops one run, and raises `floor` so that its slot cannot start again. Returns `false` if no
    /// run can be dropped.
    fn drop_run(&mut self, now: WallTime) -> bool {
        let Some(index) = self.run_to_drop(now) else { return false };
        let run = self.runs.remove(index);
        if run.outcome != JobOutcome::Missed && keeps(JobRule::SlotFloor) {
            self.floor = self.floor.max(run.slot.until);
        }
        true
    }
}

/// The state of a claimed slot according to the job record.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SlotState {
    /// The master may start the job in this slot.
    Open,
    /// The job is running in this slot. It has `--again`, so it may be started again if this run is
    /// interrupted.
    Running,
    /// The job will not start in this slot. Either it has already started there, or the slot is too
    /// old, or it repeats a local time at the end of daylight saving time.
    Closed,
    /// The job will not start in this slot, because the record forbids all slots before the given
    /// time. That time lies far in the future by this node's clock, so some node's clock is or was
    /// wrong.
    Behind(WallTime),
    /// The record has no room for another job.
    NoRoom,
}

/// The replicated state of all jobs.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct JobRecord {
    /// A counter that increases whenever a run is added or ends.
    pub changes: u64,
    pub jobs: BTreeMap<Name, Job>,
}

impl JobRecord {
    /// Returns the state of the slot of `claim`, for a node whose clock shows `now` (R125, R126).
    pub fn state_of(&self, claim: &Claim, now: WallTime) -> SlotState {
        let Some(job) = self.jobs.get(&claim.job) else {
            let has_room = self.jobs.len() < JOBS_MAX || self.evictable_job(now).is_some();
            return if has_room { SlotState::Open } else { SlotState::NoRoom };
        };

        let Some(run) = job.last_attempt_in(claim.slot) else {
            return job.state_without_run(claim, now);
        };

        // A job that has already started in this slot starts again only if it was interrupted and
        // has `--again`.
        let may_repeat = claim.repeats && run.attempt < ATTEMPTS_MAX;
        match run.outcome {
            JobOutcome::Running if may_repeat => SlotState::Running,
            JobOutcome::Interrupted if may_repeat => SlotState::Open,
            JobOutcome::Running
            | JobOutcome::Succeeded
            | JobOutcome::Failed
            | JobOutcome::Interrupted
            | JobOutcome::Skipped
            | JobOutcome::Missed => SlotState::Closed,
        }
    }

    /// Returns the slot of an earlier run that blocks `claim`, if that slot differs from the
    /// claimed one. This happens when the job has run with another slot length (`--per`), so that
    /// the two slots overlap (R125).
    pub fn displacing(&self, claim: &Claim) -> Option<Slot> {
        let slot = self.jobs.get(&claim.job)?.last_attempt_in(claim.slot)?.slot;
        (slot != claim.slot).then_some(slot)
    }

    /// Records that the master `node` starts the job in the claimed time slot, provided that the
    /// job may still run in that slot. Use [`Self::run`] to read the result.
    ///
    /// If the job is still running from another slot, the claimed slot is recorded as skipped
    /// (R127). The exception is a claim that retries an interrupted run. Nothing is recorded for
    /// such a claim, so it can succeed once the job has ended.
    pub fn claim(&mut self, claim: &Claim, id: RunId, node: &Name, now: WallTime) {
        if self.state_of(claim, now) != SlotState::Open {
            return;
        }

        let job = self.jobs.get(&claim.job);
        let previous = job.and_then(|job| job.last_attempt_in(claim.slot));
        let attempt = previous.map_or(1, |run| run.attempt + 1);

        let is_busy = job.is_some_and(Job::is_running) && keeps(JobRule::OneRunAtATime);
        if is_busy && attempt > 1 {
            return;
        }

        let outcome = if is_busy { JobOutcome::Skipped } else { JobOutcome::Running };
        self.add_run(claim, Some(id), node, attempt, outcome, now);
    }

    /// Returns whether a master has started or skipped exactly this slot.
    pub fn has_started(&self, job: &Name, slot: Slot) -> bool {
        let run = self.jobs.get(job).and_then(|job| job.last_attempt_in(slot));
        run.is_some_and(|run| run.slot == slot && run.id.is_some())
    }

    /// Records that `node` gave up waiting for the claimed slot (R129). Does nothing if the record
    /// already has a run that overlaps the slot.
    pub fn miss(&mut self, claim: &Claim, node: &Name, now: WallTime) {
        let job = self.jobs.get(&claim.job);
        let is_known =
            job.is_some_and(|job| job.runs.iter().any(|run| run.slot.overlaps(claim.slot)));
        if !is_known && self.state_of(claim, now) == SlotState::Open {
            self.add_run(claim, None, node, 1, JobOutcome::Missed, now);
        }
    }

    /// Records the outcome of every run that is marked as running but has ended.
    ///
    /// `local` contains all runs of this master, each with its result once it has finished. A run
    /// that is missing from `local` was started by an earlier master, or its client has gone away.
    /// It is recorded as interrupted (R128).
    pub fn settle(&mut self, local: &BTreeMap<RunId, Option<RunEnd>>) {
        let runs = self.jobs.values_mut().flat_map(|job| &mut job.runs);
        for run in runs.filter(|run| run.outcome == JobOutcome::Running) {
            run.end = match run.id.and_then(|id| local.get(&id)) {
                // The run is still in progress on this master.
                Some(None) => continue,
                Some(Some(end)) => Some(end.clone()),
                None if !keeps(JobRule::InterruptedRuns) => continue,
                // This master does not know the run, so its result is lost (R128).
                None => None,
            };

            run.outcome = match run.end.as_ref().and_then(|end| end.code) {
                Some(0) => JobOutcome::Succeeded,
                Some(_) => JobOutcome::Failed,
                None => JobOutcome::Interrupted,
            };
            self.changes += 1;
            run.change = self.changes;
        }

        // Keep only the newest output of each job, to limit the size of the record.
        for job in self.jobs.values_mut() {
            let newest_first = job.runs.iter_mut().rev().filter_map(|run| run.end.as_mut());
            for end in newest_first.filter(|end| !end.output.is_empty()).skip(1) {
                end.output.clear();
            }
        }
    }

    /// Removes a job and the history of its slots.
    ///
    /// # Errors
    /// Returns a message for the user if the job does not exist or is running.
    pub fn forget(&mut self, name: &str) -> Result<(), String> {
        match self.jobs.get(name) {
            None => Err("no job has that name: see quorate job list".to_owned()),
            Some(job) if job.is_running() => Err(format!("{name} is running: wait for its end")),
            Some(_) => {
                self.jobs.remove(name);
                Ok(())
            }
        }
    }

    /// Returns the run that was recorded for the claim `id`.
    pub fn run(&self, id: RunId) -> Option<&JobRun> {
        self.jobs.values().flat_map(|job| &job.runs).find(|run| run.id == Some(id))
    }

    /// Returns the runs that have changed since [`Self::changes`] had the value `seen`, oldest
    /// change first.
    pub fn changed_since(&self, seen: u64) -> Vec<(&Name, &JobRun)> {
        let all =
            self.jobs.iter().flat_map(|(name, job)| job.runs.iter().map(move |it| (name, it)));
        let mut changed: Vec<_> = all.filter(|(_, run)| run.change > seen).collect();
        changed.sort_on(|(_, run)| run.change);
        changed
    }

    /// Adds a run. Evicts an unused job and old runs as needed to stay within the limits.
    fn add_run(
        &mut self,
        claim: &Claim,
        id: Option<RunId>,
        node: &Name,
        attempt: u8,
        outcome: JobOutcome,
        now: WallTime,
    ) {
        // Make room for a new job.
        if !self.jobs.contains_key(&claim.job)
            && self.jobs.len() >= JOBS_MAX
            && let Some(unused) = self.evictable_job(now).cloned()
        {
            self.jobs.remove(&unused);
        }

        self.changes += 1;
        let job = self.jobs.entry(claim.job.clone()).or_default();
        job.runs.push(JobRun {
            slot: claim.slot,
            node: node.clone(),
            id,
            attempt,
            at: now,
            outcome,
            end: None,
            change: self.changes,
        });

        while job.runs.len() > RUNS_PER_JOB_MAX {
            if !job.drop_run(now) {
                break;
            }
        }

        // While the record has more than `RUNS_MAX` runs, drop a run of the job that has the most.
        // There is always one to drop. `RUNS_MAX` is twice `JOBS_MAX`, so this job has at least
        // three runs, and only two must be kept: the running one and the most recently changed one.
        while self.jobs.values().map(|job| job.runs.len()).sum::<usize>() > RUNS_MAX {
            let Some(longest) = self.jobs.values_mut().max_by_key(|job| job.runs.len()) else {
                break;
            };
            if !longest.drop_run(now) {
                break;
            }
        }
    }

    /// Returns the least recently used job, provided that it has been idle for `UNUSED_AFTER`.
    fn evictable_job(&self, now: WallTime) -> Option<&Name> {
        let idle = self.jobs.iter().filter(|(_, job)| !job.is_running());
        // Find the idle job whose last slot ended first. A job without runs yields `None`, which
        // sorts before any time.
        let last_slot_end = |job: &Job| job.runs.iter().map(|run| run.slot.until).max();
        let (end, name) = idle.map(|(name, job)| (last_slot_end(job), name)).min()?;

        let is_unused = end.is_none_or(|end| now.since(end) >= UNUSED_AFTER);
        is_unused.then_some(name)
    }
}

/// Validates the name of a job. The name appears in logs, alerts and the keys of incidents.
///
/// # Errors
/// Returns a message for the user that describes a valid name.
pub fn check_name(name: &str) -> Result<(), String> {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    let is_valid = name.starts_with(|first: char| first.is_ascii_alphanumeric())
        && name.len() <= JOB_NAME_BYTES_MAX
        && name.bytes().all(is_plain);
    if is_valid {
        return Ok(());
    }

    Err(format!(
        "the name of a job has 1 to {JOB_NAME_BYTES_MAX} letters, digits, `-`, `_` or `.`, and \
         begins with a letter or digit"
    ))
}
