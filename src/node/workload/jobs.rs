//! The daemon's handling of jobs (`quorate run --once`) on this node. It commits their starts and
//! results to the replicated job record, by the rules of [`quorate_protocol::jobs`].
//!
//! A job runs at most once per *slot*, which is a period of time. A client's request to run the job
//! in a slot is called a *claim*.
//!
//! The thread that serves a client must never block, because it has to pass on the end of the lease
//! at once. A commit can take seconds, so this thread only stores the claim in [`LocalJobs`], and
//! answers `Wait`. Another thread commits all stored claims together, through `JobUpkeep`. The
//! client repeats its request until it gets a different answer.
//!
//! An entry in `LocalJobs` goes through these states:
//!
//! | state | entered in | when |
//! |---|---|---|
//! | `Held` | `JobSession::claim` | the client claims an open slot while services are starting |
//! | `Wanted` | `JobSession::claim` | the client claims an open slot, and nothing holds it back |
//! | `Proposed` | `LocalJobs::apply` | the start is put into the next version of the record |
//! | `Started` | `LocalJobs::resolve_proposal` | the client finds its start committed |
//! | `Ended` | `JobSession::end` | the client reports the result |
//! | removed | `JobUpkeep::poll` | the result is committed |
//!
//! There are three departures from this sequence:
//!
//! - `LocalJobs::apply` turns `Proposed` back into `Wanted` if the record does not take the run.
//! - `JobSession::delays_planned_end` removes a `Held` or `Wanted` entry when a planned stop begins.
//! - `JobSession::release` removes an entry in any state except `Ended`.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use crossbeam_channel::{Receiver, Sender, bounded};
use log::Level;
use quorate_protocol::jobs::{
    self, Claim, JOB_RECORD, JOBS_MAX, JobOutcome, JobRecord, JobRun, RunEnd, RunId, SlotState,
};
use quorate_protocol::text::Name;
use quorate_protocol::time::WallTime;
use quorate_protocol::types::Term;
use quorate_storage::daemon_event::DaemonEvent;
use quorate_system::clock;
use quorate_system::logger::repeated;
use quorate_system::thread::lock;
use quorate_wire::codes::Code;
use quorate_wire::jobs::{JobChange, JobCommand, JobVerdict};
use quorate_wire::markers::{SLOT_CLAIMED, SLOT_STARTED};

use crate::core::driver::{CachedRecord, Driver, RecordUpdateError};
use crate::workload::job_commands::JobCommands;

/// The pause after an attempt to commit, before the record is checked again.
const RETRY_AFTER: Duration = Duration::from_millis(200);

/// A function that names what is still starting on the master of a term, or returns `None` if a job
/// may start (R315). It also gets the service that has started the job, if any.
pub(crate) type JobPrerequisites = Box<dyn Fn(Term, Option<&str>) -> Option<String> + Send>;

/// The claims and runs of this daemon's clients.
#[derive(Debug)]
pub(crate) struct LocalJobs {
    table: Mutex<Table>,
    /// Wakes the thread that commits the changes of `table`.
    change_sender: Sender<()>,
    changes: Receiver<()>,
}

#[derive(Debug, Default)]
struct Table {
    /// The number of claims so far. It makes each `RunId` unique within a term.
    count: u64,
    entries: BTreeMap<RunId, Entry>,
    commands: JobCommands,
}

/// The progress of one claim on this node.
#[derive(Debug)]
enum Entry {
    /// The client has asked to run the job, but waits for the services of this master (R315).
    Held(Claim),
    /// The client has asked to run the job, but this node has not yet proposed to the cluster that
    /// the job be started.
    Wanted(Claim),
    /// The start of the job has been proposed for the replicated job record, and may already be
    /// committed.
    Proposed(Claim),
    /// The start is committed, and the client was allowed to run the job.
    Started(Claim),
    /// The run has ended. The entry is kept until the record contains the result, even if the
    /// client has disconnected.
    Ended(RunEnd),
}

impl Table {
    /// Adds the `entry` of a claim that was made in `term`, and returns its new id.
    fn add_claim(&mut self, entry: Entry, term: Term) -> RunId {
        self.count += 1;
        let id = (term.0, self.count);
        self.entries.insert(id, entry);
        id
    }

    /// Returns whether the held `claim` may be committed now. The slots of a job go in order, because
    /// a slot is skipped while another runs. Only the latest waits for what is `awaited`, so that the
    /// slots of a frequent job do not pile up.
    fn is_due(&self, claim: &Claim, awaited: Option<&str>) -> bool {
        let unfinished = self.entries.values().filter_map(|entry| match entry {
            Entry::Started(started) => Some(started),
            Entry::Held(_) | Entry::Wanted(_) | Entry::Proposed(_) | Entry::Ended(_) => {
                entry.open_claim()
            }
        });
        let starts: Vec<_> =
            unfinished.filter(|it| it.job == claim.job).map(|it| it.slot.from).collect();

        let is_first = starts.iter().all(|start| *start >= claim.slot.from);
        is_first && (awaited.is_none() || starts.iter().any(|start| *start > claim.slot.from))
    }

    fn ended_runs(&self) -> Vec<RunId> {
        let ended = self.entries.iter().filter(|(_, entry)| entry.end().is_some());
        ended.map(|(id, _)| *id).collect()
    }
}

impl Entry {
    /// Returns the result of the run, if the run has ended.
    fn end(&self) -> Option<&RunEnd> {
        match self {
            Self::Ended(end) => Some(end),
            Self::Held(_) | Self::Wanted(_) | Self::Proposed(_) | Self::Started(_) => None,
        }
    }

    /// Returns the claim, if the run has not started yet.
    fn open_claim(&self) -> Option<&Claim> {
        match self {
            Self::Held(claim) | Self::Wanted(claim) | Self::Proposed(claim) => Some(claim),
            Self::Started(_) | Self::Ended(_) => None,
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
    /// Returns a channel that holds a message whenever there may be something to commit.
    pub(crate) fn changes(&self) -> &Receiver<()> {
        &self.changes
    }

    /// Returns whether a client of this node is waiting to start the job and slot of `claim`.
    fn is_about_to_start(&self, claim: &Claim) -> bool {
        let table = lock(&self.table);
        let mut open = table.entries.values().filter_map(Entry::open_claim);
        open.any(|own| own.job == claim.job && own.slot == claim.slot)
    }

    /// Applies `change` to the table, and wakes the thread that commits.
    fn change<T>(&self, change: impl FnOnce(&mut Table) -> T) -> T {
        let result = change(&mut lock(&self.table));
        // If the channel is full, a wake-up is already pending, and will cover this change too.
        self.change_sender.try_send(()).ok();
        result
    }

    /// Returns `record` with this node's pending changes added: the results of finished jobs, and
    /// the starts of waiting jobs that are allowed to run. Each job whose start is added is marked
    /// locally as `Entry::Proposed`.
    fn apply(&self, driver: &Driver, mut record: JobRecord) -> JobRecord {
        let entries = &mut lock(&self.table).entries;
        // Check that this node is still master only after locking the table. If the check came
        // first, a planned stop could begin while this thread waits for the lock. A job could then
        // start on a master that is already stopping.
        let acting = driver.acting().term_at(clock::now());
        let node = driver.name().as_str().into();

        // Copy the results of this node's jobs into `record`. If `record` shows a job as running,
        // but this node has no entry for it, `settle` marks the job as interrupted.
        let ends = entries.iter().map(|(id, entry)| (*id, entry.end().cloned())).collect();
        record.settle(&ends);

        for (id, entry) in entries {
            let claim = match entry {
                Entry::Wanted(claim) | Entry::Proposed(claim) => claim.clone(),
                Entry::Held(_) | Entry::Started(_) | Entry::Ended(_) => continue,
            };

            // Record the start of the job that the client has asked for (its *claim*). A new claim
            // is accepted only while this node acts as master in the claim's term, which excludes a
            // master that is stopping. A claim that was already proposed is always accepted,
            // because a planned stop waits for its job.
            let (claim_term, _) = *id;
            if acting == Some(Term(claim_term)) || matches!(entry, Entry::Proposed(_)) {
                record.claim(&claim, *id, &node, wall_now());
            }

            // `record.claim` adds the run only if the job may still run in the claimed time slot,
            // so check whether it did.
            let is_proposed = record.run(*id).is_some();
            *entry = if is_proposed { Entry::Proposed(claim) } else { Entry::Wanted(claim) };
        }
        record
    }

    /// Checks whether the cluster has decided on `id`, a request to run a job that this node has
    /// proposed. Returns the answer for the client if the `committed` job record shows the job as
    /// started or skipped. A started job is also marked as `Entry::Started`.
    fn resolve_proposal(&self, id: RunId, committed: &JobRecord) -> Option<JobVerdict> {
        let run = committed.run(id)?;
        let mut table = lock(&self.table);
        let entry = table.entries.get_mut(&id)?;
        let Entry::Proposed(claim) = entry else { return None };

        match run.failure() {
            None => {
                *entry = Entry::Started(claim.clone());
                Some(JobVerdict::Start)
            }
            Some(why) if run.outcome == JobOutcome::Skipped => Some(JobVerdict::Refused(why)),
            // The cluster has recorded this run as failed before the client could start it. Return
            // no verdict, so that the caller checks afresh whether the job may still run in its
            // time slot.
            Some(_) => None,
        }
    }
}

/// The job state of one control connection.
#[derive(Debug)]
pub(super) struct JobSession {
    local: Arc<LocalJobs>,
    /// The id of the connection's claim or run, if it has one. `claim` sets it, and `release` or
    /// `delays_planned_end` clears it. After `end`, it can outlive its entry in the table.
    id: Option<RunId>,
    record: CachedRecord<JobRecord>,
}

impl JobSession {
    pub(super) fn new(local: &Arc<LocalJobs>) -> Self {
        Self { local: Arc::clone(local), id: None, record: CachedRecord::default() }
    }

    /// Answers a *claim*, which is a client's request to run a job in a time slot. If the job may
    /// still run in that slot, queues the claim to be committed. `granted` is the term in which the
    /// client holds the master's lease, or `None` if it holds no lease. `awaited` names what has to
    /// finish starting before the job does.
    pub(super) fn claim(
        &mut self,
        driver: &Driver,
        claim: &Claim,
        command: Option<JobCommand>,
        granted: Option<Term>,
        awaited: Option<&str>,
    ) -> JobVerdict {
        if let Err(why) = jobs::check_name(&claim.job) {
            return JobVerdict::Refused(why);
        }

        // A client that gets `Wait` repeats its request. If this is such a repetition (`self.id` is
        // set), check whether the cluster has meanwhile committed the start of the job.
        let record = self.record.read(&driver.committed(), JOB_RECORD);
        if let Some(id) = self.id
            && let Some(verdict) = self.local.resolve_proposal(id, record)
        {
            return verdict;
        }

        match record.state_of(claim, wall_now()) {
            SlotState::Closed => {
                let commands = &mut lock(&self.local.table).commands;
                if command.is_some_and(|it| commands.is_second_line(record, claim, &it)) {
                    return JobVerdict::Refused(format!(
                        "not started: another command has run under this name for the slot {}. \
                         Give each command its own name after --once",
                        time(claim.slot.from)
                    ));
                }

                // The job may not run in this time slot. Either it has already run in the slot, or
                // it has run in an overlapping slot of another length (`--per`).
                let Some(slot) = record.displacing(claim) else { return JobVerdict::Done };
                JobVerdict::Refused(format!(
                    "not started: it has a run with another --per, for the time from {} to {}. \
                     Give all nodes the same --per; quorate job forget {} lets it start sooner",
                    time(slot.from),
                    time(slot.until),
                    claim.job
                ))
            }
            // The replicated record says that the job is running. If the cluster has no master,
            // that may be outdated, because losing the master can interrupt a job. The client then
            // has to wait until there is a master again.
            SlotState::Running if driver.status().master.is_some() => JobVerdict::Running,
            SlotState::Running => JobVerdict::Wait,
            SlotState::Open => {
                // A client without the master's lease (`granted`) has to wait. If the client has
                // the lease, queue its request. The answer is still `Wait`, until the cluster has
                // committed the start of the job.
                let Some(term) = granted else { return JobVerdict::Wait };
                self.queue(claim, term, awaited);
                if let (Some(id), Some(command)) = (self.id, command) {
                    lock(&self.local.table).commands.add(id, command);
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

    /// Queues `claim` to be committed, or holds it back as long as something is `awaited`. A claim
    /// that was queued once is never held back again.
    fn queue(&mut self, claim: &Claim, term: Term, awaited: Option<&str>) {
        let wanted = Entry::Wanted(claim.clone());
        match (self.id, awaited) {
            (None, None) => self.id = Some(self.local.change(|it| it.add_claim(wanted, term))),
            (None, Some(awaited)) => {
                log::info!(
                    "job {}: the run of {} waits for {awaited}",
                    claim.job,
                    time(claim.slot.from)
                );
                let held = Entry::Held(claim.clone());
                self.id = Some(lock(&self.local.table).add_claim(held, term));
            }
            (Some(id), _) if self.is_held() && lock(&self.local.table).is_due(claim, awaited) => {
                self.local.change(|table| table.entries.insert(id, wanted));
            }
            (Some(_), _) => {}
        }
    }

    /// Returns whether this connection's claim waits for the services or the `master` hook.
    pub(super) fn is_held(&self) -> bool {
        let table = lock(&self.local.table);
        self.id.is_some_and(|id| matches!(table.entries.get(&id), Some(Entry::Held(_))))
    }

    /// Stores the result of the job's run. The client repeats this call until the cluster has
    /// committed the result. It gets `Wait` until then, and `Done` afterwards.
    pub(super) fn end(&mut self, driver: &Driver, end: RunEnd) -> JobVerdict {
        let Some(id) = self.id else { return JobVerdict::Done };
        self.local.change(|table| {
            if let Some(entry @ Entry::Started(_)) = table.entries.get_mut(&id) {
                *entry = Entry::Ended(end.bounded());
            }
        });

        let record = self.record.read(&driver.committed(), JOB_RECORD);
        if is_running(record, id) { JobVerdict::Wait } else { JobVerdict::Done }
    }

    /// Returns whether this connection has a run, or has asked for one.
    pub(super) fn has_claim(&self) -> bool {
        self.id.is_some()
    }

    /// Returns whether a planned stop of the master must wait for this job. Call this when the stop
    /// begins.
    ///
    /// The stop need not wait if the job's start has not yet been proposed to the cluster. The
    /// client's request is then withdrawn, so that the next master can run the job.
    pub(super) fn delays_planned_end(&mut self) -> bool {
        let entries = &mut lock(&self.local.table).entries;
        if let Some(id) = self.id
            && let Some(Entry::Held(_) | Entry::Wanted(_)) = entries.get(&id)
        {
            self.id = None;
            entries.remove(&id);
        }

        self.id.is_some()
    }

    /// Drops this client's request to run a job. Call this once none of the client's processes is
    /// alive. If the job has started but has reported no result, it will be recorded as
    /// interrupted.
    pub(super) fn release(&mut self) {
        let Some(id) = self.id.take() else { return };
        self.local.change(|table| {
            if !matches!(table.entries.get(&id), Some(Entry::Ended(_))) {
                table.entries.remove(&id);
            }
        });
    }
}

/// Commits the starts and results of this node's jobs, and logs every change of the replicated job
/// record. Its `poll` is called by the thread that makes automatic edits to the replicated state.
#[derive(Default)]
pub(crate) struct JobUpkeep {
    record: CachedRecord<JobRecord>,
    /// The value of the job record's change counter at the last poll. All changes up to that value
    /// have been logged. `None` before the first poll.
    logged: Option<u64>,
}

impl JobUpkeep {
    /// Logs the changes of the job record, and commits pending starts and results. Returns the time
    /// until the next poll. The caller must poll earlier if the replicated state or the local jobs
    /// change.
    pub(crate) fn poll(&mut self, driver: &Driver, local: &LocalJobs) -> Duration {
        // Collect the ended runs before reading the committed job record. A run's start is always
        // committed before the run ends, so `record` then lists every run in `ended`.
        let ended = lock(&local.table).ended_runs();
        let record = self.record.read(&driver.committed(), JOB_RECORD);

        // On the first poll, treat all earlier changes as already logged.
        let logged = self.logged.unwrap_or(record.changes);
        self.logged = Some(record.changes);
        for (name, run) in record.changed_since(logged) {
            log(driver, name, run);
        }

        // Forget the ended runs whose results are committed.
        let mut table = lock(&local.table);
        let Table { entries, commands, .. } = &mut *table;
        entries.retain(|id, _| !ended.contains(id) || is_running(record, *id));
        commands.retain(|id| entries.contains_key(&id) || record.run(id).is_some());
        drop(table);

        // Only the master commits, and only if the local claims and results change the record.
        //
        // Holding the lease is enough here, so that a master that has stopped acting still commits
        // results. `apply` has the stricter test for new starts. Even this trial call of `apply`
        // can mark entries as `Proposed`.
        let is_master = driver.snapshot().lease_owner.as_ref() == Some(driver.name());
        if !is_master || local.apply(driver, record.clone()) == *record {
            return Duration::MAX;
        }

        // `update_record` passes in the latest job record, which another commit may have changed
        // since the check above. Apply this node's job starts and results to that version.
        let outcome = driver.update_record(JOB_RECORD, |old: Option<JobRecord>| {
            let old = old.unwrap_or_default();
            let new = local.apply(driver, old.clone());
            if new == old { None } else { Some(new) }
        });
        if let Err(error) = outcome {
            // The error `TooLarge` persists until an operator intervenes, so log it as an error.
            // All other errors are temporary, and the commit is retried.
            let is_lasting = matches!(error, RecordUpdateError::TooLarge(_));
            let level = if is_lasting { Level::Error } else { Level::Debug };
            repeated(level, format!("cannot record the start or result of a job: {error}"));
        }

        RETRY_AFTER
    }
}

/// Commits `change`, which was requested on `node`, if this node is master.
///
/// # Errors
/// The outer error is a failed commit, which may succeed when retried. The inner error is the
/// reason why the change itself is refused.
pub(crate) fn commit(
    driver: &Driver,
    local: &LocalJobs,
    node: &Name,
    change: &JobChange,
) -> Result<Result<(), String>, RecordUpdateError> {
    // A slot is not missed while this master's own client waits to start it (R316). If that client
    // reports the miss itself, it has given up, although its claim may not be released yet.
    if let JobChange::Missed(claim) = change
        && **node != *driver.name().as_str()
        && local.is_about_to_start(claim)
    {
        return Ok(Err(SLOT_CLAIMED.to_owned()));
    }

    // `update_record` calls the closure again after a concurrent update. The verdict of the last
    // call counts.
    let mut verdict = Ok(());
    driver.update_record(JOB_RECORD, |old: Option<JobRecord>| {
        let mut record = old.unwrap_or_default();
        verdict = apply_change(&mut record, node, change);
        if verdict.is_ok() { Some(record) } else { None }
    })?;
    Ok(verdict)
}

/// Applies `change`, which was requested on `node`, to `record`. Returns the reason if the change
/// is refused.
fn apply_change(record: &mut JobRecord, node: &Name, change: &JobChange) -> Result<(), String> {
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

/// Logs the start or success of `run`, or reports its failure as an event. `name` is the name of
/// the job.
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

/// Formats `time` as RFC 3339, in whole seconds.
pub(crate) fn time(time: WallTime) -> String {
    // Clamp the time, because a date in the very distant future cannot be formatted.
    clock::wall_text_of_seconds(time.0.min(u64::MAX / 1_000_000))
}
