//! The record of jobs (`quorate run --once`): which slots have started, and how each run ended.
//!
//! Every node's cron fires for the same slot, and every node waits. The master commits the start of
//! the slot, and only then runs the job (R125). The others see that in the record, and leave.
//!
//! ```text
//!            ┌─► skipped: the job still runs (R127)     ┌─► succeeded, failed
//! open slot ─┼─► running ───────────────────────────────┤
//!     ▲      └─► missed: no master started it (R129)    └─► interrupted (R128)
//!     └──────────────┴───────────── with `--again` ─────────────┘
//! ```
//!
//! Its serialized form is stored and sent between releases: a new field needs a default.

use alloc::collections::BTreeMap;
use core::time::Duration;

use serde::{Deserialize, Serialize};

use crate::data::text::{Name, one_line};
use crate::data::time::{WallTime, as_ms};
use crate::mastership::job_mutant::{JobRule, keeps};

/// Its name among the named records (R94).
pub const JOB_RECORD: &str = "jobs";
pub const JOBS_MAX: usize = 50;
pub(crate) const JOB_NAME_BYTES_MAX: usize = 40;
/// How many runs are kept of one job, and of all together.
pub(crate) const RUNS_PER_JOB_MAX: usize = 10;
pub const RUNS_MAX: usize = 2 * JOBS_MAX;
/// How much output is kept of the last failed run of each job.
pub const OUTPUT_LINES_MAX: usize = 5;
pub(crate) const OUTPUT_BYTES_MAX: usize = 300;
/// How often one slot starts with `--again`. A job may itself be what brings its machine down.
pub const ATTEMPTS_MAX: u8 = 3;
/// A job makes room for a new one when its last slot ended this long ago.
const UNUSED_AFTER: Duration = Duration::from_secs(7 * 24 * 3600);
/// A record that is further ahead of a node's clock shows that a clock is or was wrong.
const SKEW_MAX: Duration = Duration::from_secs(600);
const HOUR: Duration = Duration::from_secs(3600);

/// The period in which a job starts at most once.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct Slot {
    pub from: WallTime,
    pub until: WallTime,
}

impl Slot {
    /// The slot of that length in which `time` lies, counted from 1970 in UTC.
    pub fn containing(time: WallTime, length: Duration) -> Self {
        let from = WallTime(time.0 - time.0 % as_ms(length).max(1));
        Self { from, until: from.after(length) }
    }

    fn contains(self, time: WallTime) -> bool {
        (self.from..self.until).contains(&time)
    }

    /// Slots of different lengths meet while `--per` is being changed.
    fn overlaps(self, other: Self) -> bool {
        self.from < other.until && other.from < self.until
    }
}

/// What one `quorate run --once` waits for.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Claim {
    pub job: Name,
    pub slot: Slot,
    /// Whether an interrupted run starts again.
    pub repeats: bool,
    /// If the local time of this claim occurs twice because the clocks were put back: the time of
    /// its first occurrence.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub first_pass: Option<WallTime>,
}

/// Identifies a claim: the term of its master, and a count within that daemon.
pub type RunId = (u64, u64);

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum JobOutcome {
    Running,
    Succeeded,
    /// It was stopped, or its result is not known.
    Interrupted,
    Skipped,
    Missed,
    /// It exited with another code than 0. Outcomes of later releases are read as this.
    #[serde(other)]
    Failed,
}

impl JobOutcome {
    /// Its name in all output.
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

/// What became of one slot, or of one attempt at it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct JobRun {
    pub slot: Slot,
    /// The node that ran or skipped it, or gave up waiting for it.
    pub node: Name,
    /// None if it was missed.
    pub id: Option<RunId>,
    /// Counted from 1.
    pub attempt: u8,
    /// When it was first recorded, by the master's clock.
    pub at: WallTime,
    pub outcome: JobOutcome,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub end: Option<RunEnd>,
    /// The value of [`JobRecord::changes`] after its last change.
    pub change: u64,
}

impl JobRun {
    /// What went wrong, in one line.
    pub fn failure(&self) -> Option<String> {
        let node = &self.node;
        let slot = self.slot.from.rfc3339();
        let what = match (self.outcome, self.end.as_ref().map(|end| end.code)) {
            (JobOutcome::Running | JobOutcome::Succeeded, _) => return None,
            (JobOutcome::Failed, Some(Some(code))) => format!("failed on {node}: exit code {code}"),
            (JobOutcome::Failed, _) => format!("failed on {node}"),
            (JobOutcome::Interrupted, Some(_)) => format!("was interrupted on {node}"),
            (JobOutcome::Interrupted, None) => {
                format!("was interrupted on {node}, which recorded no result")
            }
            (JobOutcome::Skipped, _) => "was skipped: an earlier run had not ended".to_owned(),
            (JobOutcome::Missed, _) => {
                format!("was missed: {node} waited for it, and no master started it")
            }
        };
        Some(format!("the run of {slot} {what}"))
    }

    /// The same with the end of its output, for an alert.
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

    /// Whether the run comes from a clock that was ahead. Dropping it would raise the floor of its
    /// job into the future.
    fn is_ahead_of(&self, now: WallTime) -> bool {
        self.outcome != JobOutcome::Missed && self.slot.from.since(now) > SKEW_MAX
    }
}

/// How a run ended, as its own node saw it.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct RunEnd {
    /// None if it was stopped.
    pub code: Option<u8>,
    pub took_ms: u64,
    /// The last lines of its output, if it has failed (R274). Releases up to 0.10 drop them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub output: Vec<String>,
}

impl RunEnd {
    /// The same within the limits for output, whatever a client has sent.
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

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Job {
    /// A slot that begins before this time never starts, because the record no longer shows whether
    /// it has already run.
    pub floor: WallTime,
    /// In the order in which they were first recorded.
    pub runs: Vec<JobRun>,
}

impl Job {
    /// The last attempt at `slot`. A missed slot may still start.
    fn attempt_at(&self, slot: Slot) -> Option<&JobRun> {
        if !keeps(JobRule::SlotOnce) {
            return None;
        }
        self.runs.iter().rfind(|run| run.slot.overlaps(slot) && run.outcome != JobOutcome::Missed)
    }

    /// Whether the job has a fixed time of day, and has run at it before the clocks were put back.
    /// BusyBox's crond fires in both passes of the repeated hour (miscutils/crond.c). A job that was
    /// also due an hour before its first pass has an interval, and continues (R125).
    fn has_run_at_fixed_time(&self, first_pass: WallTime) -> bool {
        let mut runs = self.runs.iter().filter(|run| run.outcome != JobOutcome::Missed);
        let Some(first) = runs.find(|run| run.slot.contains(first_pass)) else { return false };
        let earlier = WallTime(first_pass.0.saturating_sub(as_ms(HOUR)));
        let has_interval =
            self.runs.iter().any(|run| run.slot != first.slot && run.slot.contains(earlier));
        self.floor <= earlier && !has_interval
    }

    fn is_running(&self) -> bool {
        self.runs.iter().any(|run| run.outcome == JobOutcome::Running)
    }

    /// The run to drop first: the one that changed longest ago, but never one that is running, nor
    /// the last change (R126).
    fn droppable(&self, now: WallTime) -> Option<usize> {
        let last = self.runs.iter().map(|run| run.change).max()?;
        let unstarted = self.runs.iter().filter(|run| run.is_unstarted()).count();
        let is_crowded = unstarted > RUNS_PER_JOB_MAX / 2;
        let runs = self.runs.iter().enumerate();
        let runs = runs.filter(|(_, run)| run.outcome != JobOutcome::Running && run.change != last);
        let (index, _) = runs.min_by_key(|(_, run)| {
            // A burst of slots that did not start must not displace a result that is still unread.
            let is_protected = is_crowded && !run.is_unstarted();
            (run.is_ahead_of(now), is_protected, run.change)
        })?;
        Some(index)
    }

    /// Returns whether there was a run to drop.
    fn drop_run(&mut self, now: WallTime) -> bool {
        let Some(index) = self.droppable(now) else { return false };
        let run = self.runs.remove(index);
        if run.outcome != JobOutcome::Missed && keeps(JobRule::SlotFloor) {
            self.floor = self.floor.max(run.slot.until);
        }
        true
    }
}

/// What the record shows of a claim.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SlotState {
    /// The master may start it.
    Open,
    /// It runs, and would start again if it were interrupted.
    Running,
    /// It will not start, or not again.
    Closed,
    /// It will not start, because the record has reached this time, far ahead of the node's clock.
    Behind(WallTime),
    /// The record has no room for another job.
    NoRoom,
}

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct JobRecord {
    /// How often a run was added or ended.
    pub changes: u64,
    pub jobs: BTreeMap<Name, Job>,
}

impl JobRecord {
    /// The state of the slot of `claim`, for a node whose clock shows `now` (R125, R126).
    pub fn state_of(&self, claim: &Claim, now: WallTime) -> SlotState {
        let Some(job) = self.jobs.get(&claim.job) else {
            let has_room = self.jobs.len() < JOBS_MAX || self.unused(now).is_some();
            return if has_room { SlotState::Open } else { SlotState::NoRoom };
        };
        let Some(run) = job.attempt_at(claim.slot) else {
            if claim.first_pass.is_some_and(|time| job.has_run_at_fixed_time(time)) {
                return SlotState::Closed;
            }
            if claim.slot.from >= job.floor {
                return SlotState::Open;
            }
            if job.floor.since(now) > SKEW_MAX {
                return SlotState::Behind(job.floor);
            }
            return SlotState::Closed;
        };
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

    /// The slot of another length whose run keeps that of `claim` from starting (R125).
    pub fn displacing(&self, claim: &Claim) -> Option<Slot> {
        let slot = self.jobs.get(&claim.job)?.attempt_at(claim.slot)?.slot;
        (slot != claim.slot).then_some(slot)
    }

    /// The master `node` starts the slot if it is open, or skips it if the job still runs (R127).
    /// A repetition waits for that run instead. [`Self::run`] shows the result.
    pub fn claim(&mut self, claim: &Claim, id: RunId, node: &Name, now: WallTime) {
        if self.state_of(claim, now) != SlotState::Open {
            return;
        }
        let job = self.jobs.get(&claim.job);
        let previous = job.and_then(|job| job.attempt_at(claim.slot));
        let attempt = previous.map_or(1, |run| run.attempt + 1);
        let is_busy = job.is_some_and(Job::is_running) && keeps(JobRule::OneRunAtATime);
        if is_busy && attempt > 1 {
            return;
        }
        let outcome = if is_busy { JobOutcome::Skipped } else { JobOutcome::Running };
        self.add(claim, Some(id), node, attempt, outcome, now);
    }

    /// Whether a master has started exactly this slot, or has skipped it.
    pub fn has_started(&self, job: &Name, slot: Slot) -> bool {
        let run = self.jobs.get(job).and_then(|job| job.attempt_at(slot));
        run.is_some_and(|run| run.slot == slot && run.id.is_some())
    }

    /// `node` gave up waiting for a slot (R129). The record stays as it is if it has that slot.
    pub fn miss(&mut self, claim: &Claim, node: &Name, now: WallTime) {
        let job = self.jobs.get(&claim.job);
        let is_known =
            job.is_some_and(|job| job.runs.iter().any(|run| run.slot.overlaps(claim.slot)));
        if !is_known && self.state_of(claim, now) == SlotState::Open {
            self.add(claim, None, node, 1, JobOutcome::Missed, now);
        }
    }

    /// Ends the runs that are not running. `local` has all runs of this master, each with its end
    /// once it has one. Any other run has lost its client or its master (R128).
    pub fn settle(&mut self, local: &BTreeMap<RunId, Option<RunEnd>>) {
        let runs = self.jobs.values_mut().flat_map(|job| &mut job.runs);
        for run in runs.filter(|run| run.outcome == JobOutcome::Running) {
            run.end = match run.id.and_then(|id| local.get(&id)) {
                Some(None) => continue,
                None if !keeps(JobRule::InterruptedRuns) => continue,
                Some(end) => end.clone(),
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
        for job in self.jobs.values_mut() {
            let ends = job.runs.iter_mut().rev().filter_map(|run| run.end.as_mut());
            // Only the newest output of each job is kept.
            for end in ends.filter(|end| !end.output.is_empty()).skip(1) {
                end.output.clear();
            }
        }
    }

    /// Removes a job, and with it what is known of its slots.
    ///
    /// # Errors
    /// Why nothing was changed, for people.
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

    /// The run that the claim `id` has led to.
    pub fn run(&self, id: RunId) -> Option<&JobRun> {
        self.jobs.values().flat_map(|job| &job.runs).find(|run| run.id == Some(id))
    }

    /// The runs that have changed since [`Self::changes`] was `seen`, in that order.
    pub fn changed_since(&self, seen: u64) -> Vec<(&Name, &JobRun)> {
        let all =
            self.jobs.iter().flat_map(|(name, job)| job.runs.iter().map(move |it| (name, it)));
        let mut changed: Vec<_> = all.filter(|(_, run)| run.change > seen).collect();
        changed.sort_by_key(|(_, run)| run.change);
        changed
    }

    fn add(
        &mut self,
        claim: &Claim,
        id: Option<RunId>,
        node: &Name,
        attempt: u8,
        outcome: JobOutcome,
        now: WallTime,
    ) {
        if !self.jobs.contains_key(&claim.job)
            && self.jobs.len() >= JOBS_MAX
            && let Some(unused) = self.unused(now).cloned()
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
        // Above the limit, the longest list has more than the two runs that cannot be dropped.
        while self.jobs.values().map(|job| job.runs.len()).sum::<usize>() > RUNS_MAX {
            let Some(longest) = self.jobs.values_mut().max_by_key(|job| job.runs.len()) else {
                break;
            };
            if !longest.drop_run(now) {
                break;
            }
        }
    }

    /// The job that has not been used for the longest time, if that is long enough.
    fn unused(&self, now: WallTime) -> Option<&Name> {
        let idle = self.jobs.iter().filter(|(_, job)| !job.is_running());
        let ends = idle.map(|(name, job)| (job.runs.iter().map(|run| run.slot.until).max(), name));
        let (end, name) = ends.min()?;
        end.is_none_or(|end| now.since(end) >= UNUSED_AFTER).then_some(name)
    }
}

/// Checks the name of a job, which ends up in logs, alerts and the keys of incidents.
///
/// # Errors
/// What a name has to look like, for people.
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
