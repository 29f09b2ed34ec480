//! Jobs of `quorate run --once` on this node: commits their starts and results, by the rules of
//! [`quorate_protocol::jobs`].
//!
//! A commit can take seconds, while a session has to pass on the end of its lease at once. So a
//! session only leaves its claim in [`LocalJobs`] and reads the committed record, and the thread of
//! automatic edits commits all claims together.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use crossbeam_channel::{Receiver, Sender, bounded};
use log::Level;
use quorate_config::wire::codes::Code;
use quorate_config::wire::jobs::{JobChange, JobVerdict};
use quorate_config::wire::markers::SLOT_STARTED;
use quorate_protocol::jobs::{
    self, Claim, JOB_RECORD, JOBS_MAX, JobOutcome, JobRecord, JobRun, RunEnd, RunId, SlotState,
};
use quorate_protocol::text::Name;
use quorate_protocol::time::WallTime;
use quorate_protocol::types::Term;
use quorate_system::clock;
use quorate_system::thread::lock;

use crate::core::driver::{CachedRecord, Driver, RecordUpdateError};
use crate::events::DaemonEvent;
use crate::events::logger::repeated;

const RETRY_AFTER: Duration = Duration::from_millis(200);
const OLD_VOTER: &str = "a voter runs a release that would drop the record of jobs: upgrade it";

/// The claims and runs of this daemon's clients.
#[derive(Debug)]
pub(crate) struct LocalJobs {
    table: Mutex<Table>,
    change_sender: Sender<()>,
    changes: Receiver<()>,
}

#[derive(Debug, Default)]
struct Table {
    count: u64,
    entries: BTreeMap<RunId, Entry>,
}

#[derive(Debug)]
enum Entry {
    Wanted(Claim),
    /// Its start is committed, or may be.
    Proposed(Claim),
    Started,
    /// Kept until the record has a result, even if its client has left.
    Ended(RunEnd),
}

impl Table {
    fn add_claim(&mut self, claim: &Claim, term: Term) -> RunId {
        self.count += 1;
        let id = (term.0, self.count);
        self.entries.insert(id, Entry::Wanted(claim.clone()));
        id
    }

    fn ended_runs(&self) -> Vec<RunId> {
        let ended = self.entries.iter().filter(|(_, entry)| entry.end().is_some());
        ended.map(|(id, _)| *id).collect()
    }
}

impl Entry {
    fn end(&self) -> Option<&RunEnd> {
        match self {
            Self::Ended(end) => Some(end),
            Self::Wanted(_) | Self::Proposed(_) | Self::Started => None,
        }
    }
}

impl Default for LocalJobs {
    fn default() -> Self {
        let (change_sender, changes) = bounded(1);
        Self { table: Mutex::default(), change_sender, changes }
    }
}

impl LocalJobs {
    /// Holds one message if there may be something to commit.
    pub(crate) fn changes(&self) -> &Receiver<()> {
        &self.changes
    }

    fn change<T>(&self, change: impl FnOnce(&mut Table) -> T) -> T {
        let result = change(&mut lock(&self.table));
        // One slot: the next pass sees all changes so far.
        self.change_sender.try_send(()).ok();
        result
    }

    /// `record` with all results, and with the claims of the term in which this node acts.
    fn apply(&self, driver: &Driver, mut record: JobRecord) -> JobRecord {
        let entries = &mut lock(&self.table).entries;
        // Read under the lock, so that a claim which came after a planned end began is not started.
        let acting = driver.acting().term_at(clock::now());
        let node = driver.name().as_str().into();
        let ends = entries.iter().map(|(id, entry)| (*id, entry.end().cloned())).collect();
        record.settle(&ends);
        for (id, entry) in entries {
            let claim = match entry {
                Entry::Wanted(claim) | Entry::Proposed(claim) => claim.clone(),
                Entry::Started | Entry::Ended(_) => continue,
            };
            let (term, _) = *id;
            // A planned end waits for a claim that was proposed before it began.
            if acting == Some(Term(term)) || matches!(entry, Entry::Proposed(_)) {
                record.claim(&claim, *id, &node, wall_now());
            }
            let is_proposed = record.run(*id).is_some();
            *entry = if is_proposed { Entry::Proposed(claim) } else { Entry::Wanted(claim) };
        }
        record
    }

    /// The verdict on the proposed claim `id`, if the `committed` record has started or skipped it.
    fn resolve_proposal(&self, id: RunId, committed: &JobRecord) -> Option<JobVerdict> {
        let run = committed.run(id)?;
        let mut table = lock(&self.table);
        let entry = table.entries.get_mut(&id)?;
        if !matches!(entry, Entry::Proposed(_)) {
            return None;
        }
        match run.failure() {
            None => {
                *entry = Entry::Started;
                Some(JobVerdict::Start)
            }
            Some(why) if run.outcome == JobOutcome::Skipped => Some(JobVerdict::Refused(why)),
            Some(_) => None,
        }
    }
}

/// The job of one control connection, if it has one.
#[derive(Debug)]
pub(super) struct JobSession {
    local: Arc<LocalJobs>,
    id: Option<RunId>,
    record: CachedRecord<JobRecord>,
}

impl JobSession {
    pub(super) fn new(local: &Arc<LocalJobs>) -> Self {
        Self { local: Arc::clone(local), id: None, record: CachedRecord::default() }
    }

    /// Answers a claim. `granted` is the term in which the client may act, if any.
    pub(super) fn claim(
        &mut self,
        driver: &Driver,
        claim: &Claim,
        granted: Option<Term>,
    ) -> JobVerdict {
        if let Err(why) = jobs::check_name(&claim.job) {
            return JobVerdict::Refused(why);
        }
        let record = self.record.read(&driver.committed(), JOB_RECORD);
        if let Some(id) = self.id
            && let Some(verdict) = self.local.resolve_proposal(id, record)
        {
            return verdict;
        }
        match record.state_of(claim, wall_now()) {
            SlotState::Closed => {
                let Some(slot) = record.displacing(claim) else { return JobVerdict::Done };
                JobVerdict::Refused(format!(
                    "not started: it has a run with another --per, for the time from {} to {}. \
                     Give all nodes the same --per; quorate job forget {} lets it start sooner",
                    time(slot.from),
                    time(slot.until),
                    claim.job
                ))
            }
            SlotState::Running if driver.status().master.is_some() => JobVerdict::Running,
            SlotState::Running => JobVerdict::Wait,
            SlotState::Open => {
                let Some(term) = granted else { return JobVerdict::Wait };
                if !driver.voters_keep_records() {
                    return JobVerdict::Refused(OLD_VOTER.to_owned());
                }
                if self.id.is_none() {
                    self.id = Some(self.local.change(|table| table.add_claim(claim, term)));
                }
                JobVerdict::Wait
            }
            SlotState::Behind(floor) => JobVerdict::Refused(format!(
                "its record has reached {}, far ahead of this node's clock: correct the clock, or \
                 run quorate job forget {} if another node's clock was wrong",
                time(floor),
                claim.job
            )),
            SlotState::NoRoom => JobVerdict::Refused(format!(
                "the cluster has {JOBS_MAX} jobs already: remove one with quorate job forget"
            )),
        }
    }

    /// Takes the result of the run, and answers whether it is committed.
    pub(super) fn end(&mut self, driver: &Driver, end: RunEnd) -> JobVerdict {
        let Some(id) = self.id else { return JobVerdict::Done };
        self.local.change(|table| {
            if let Some(entry @ Entry::Started) = table.entries.get_mut(&id) {
                *entry = Entry::Ended(end.bounded());
            }
        });
        let record = self.record.read(&driver.committed(), JOB_RECORD);
        if is_running(record, id) { JobVerdict::Wait } else { JobVerdict::Done }
    }

    /// Whether this connection has a run, or has asked for one.
    pub(super) fn has_claim(&self) -> bool {
        self.id.is_some()
    }

    /// A planned end of mastership has begun. Returns whether that has to wait for this job;
    /// if not, its claim is left to the next master.
    pub(super) fn delays_planned_end(&mut self) -> bool {
        let entries = &mut lock(&self.local.table).entries;
        if let Some(id) = self.id
            && let Some(Entry::Wanted(_)) = entries.get(&id)
        {
            self.id = None;
            entries.remove(&id);
        }
        self.id.is_some()
    }

    /// None of the client's processes is alive. A run without a result was interrupted.
    pub(super) fn release(&mut self) {
        let Some(id) = self.id.take() else { return };
        self.local.change(|table| {
            if !matches!(table.entries.get(&id), Some(Entry::Ended(_))) {
                table.entries.remove(&id);
            }
        });
    }
}

/// The part of the thread of automatic edits.
#[derive(Default)]
pub(crate) struct JobUpkeep {
    record: CachedRecord<JobRecord>,
    /// The last change that was logged; none before the first pass.
    logged: Option<u64>,
}

impl JobUpkeep {
    /// Logs the changes of the record, and commits what is due. Returns the time until the next
    /// pass, if neither the document nor the local jobs change.
    pub(crate) fn poll(&mut self, driver: &Driver, local: &LocalJobs) -> Duration {
        // A run ends after its start is committed, so a record that is read later has that start.
        let ended = lock(&local.table).ended_runs();
        let record = self.record.read(&driver.committed(), JOB_RECORD);
        let logged = self.logged.unwrap_or(record.changes);
        self.logged = Some(record.changes);
        for (name, run) in record.changed_since(logged) {
            log(driver, name, run);
        }
        lock(&local.table).entries.retain(|id, _| !ended.contains(id) || is_running(record, *id));
        let is_master = driver.snapshot().lease_holder.as_ref() == Some(driver.name());
        if !is_master || local.apply(driver, record.clone()) == *record {
            return Duration::MAX;
        }
        let outcome = driver.update_record(JOB_RECORD, |old: Option<JobRecord>| {
            let old = old.unwrap_or_default();
            let new = local.apply(driver, old.clone());
            if new == old { None } else { Some(new) }
        });
        if let Err(error) = outcome {
            let is_lasting = matches!(error, RecordUpdateError::TooLarge(_));
            let level = if is_lasting { Level::Error } else { Level::Debug };
            repeated(level, format!("cannot record the start or result of a job: {error}"));
        }
        RETRY_AFTER
    }
}

/// Commits `change` for `node`, if this node is master.
///
/// # Errors
/// The outer error may pass, the inner one will not.
pub(crate) fn commit(
    driver: &Driver,
    node: &Name,
    change: &JobChange,
) -> Result<Result<(), String>, RecordUpdateError> {
    let mut verdict = Ok(());
    driver.update_record(JOB_RECORD, |old: Option<JobRecord>| {
        let mut record = old.unwrap_or_default();
        verdict = apply_change(driver, &mut record, node, change);
        if verdict.is_ok() { Some(record) } else { None }
    })?;
    Ok(verdict)
}

fn apply_change(
    driver: &Driver,
    record: &mut JobRecord,
    node: &Name,
    change: &JobChange,
) -> Result<(), String> {
    if !driver.voters_keep_records() {
        return Err(OLD_VOTER.to_owned());
    }
    match change {
        JobChange::Missed(claim) => {
            if record.has_started(&claim.job, claim.slot) {
                return Err(SLOT_STARTED.to_owned());
            }
            jobs::check_name(&claim.job)?;
            record.miss(claim, node, wall_now());
            Ok(())
        }
        JobChange::Forget(name) => record.forget(name),
    }
}

fn is_running(record: &JobRecord, id: RunId) -> bool {
    record.run(id).is_some_and(|run| run.outcome == JobOutcome::Running)
}

fn log(driver: &Driver, name: &str, run: &JobRun) {
    let code = match run.outcome {
        JobOutcome::Running | JobOutcome::Succeeded => {
            let what = if run.outcome == JobOutcome::Running { "started" } else { "succeeded" };
            log::info!("job {name}: the run of {} {what} on {}", time(run.slot.from), run.node);
            return;
        }
        JobOutcome::Failed => Code::JobFailed,
        JobOutcome::Interrupted => Code::JobInterrupted,
        JobOutcome::Skipped => Code::JobSkipped,
        JobOutcome::Missed => Code::JobMissed,
    };
    let message = format!("job {name}: {}", run.failure().unwrap_or_default());
    driver.report_event(DaemonEvent::new(code, message));
}

fn wall_now() -> WallTime {
    WallTime(clock::read().wall_ns / 1_000_000)
}

/// RFC 3339 in whole seconds.
pub(crate) fn time(time: WallTime) -> String {
    clock::wall_text_of_seconds(time.0.min(u64::MAX / 1_000_000))
}
