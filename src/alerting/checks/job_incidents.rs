//! Turns the starts and results of cluster jobs into beats (signs of life) and incidents (R130).
//!
//! Each change to a job run has a sequence number, and this module remembers the last number that
//! it has processed. That number is replicated, as are the runs. After a failover, the new master
//! thus continues where the old one stopped, and each result is reported exactly once.

use std::collections::BTreeSet;

use quorate_protocol::jobs::{JobOutcome, JobRecord, JobRun};
use quorate_protocol::text::Name;

use crate::checks::beats::Beats;
use crate::config::{CheckMode, CheckPolicy, MonitorConfig};
use crate::record::{Record, Subject};
use crate::time::Now;

/// Reports the job starts and results in `jobs` that `record` does not reflect yet.
pub(crate) fn report_changes(
    record: &mut Record,
    beats: &mut Beats,
    config: &MonitorConfig,
    jobs: &JobRecord,
    now: Now,
) {
    // Withdraw the incidents of jobs that were removed, are covered by a beat check, or are no
    // longer monitored.
    for open in record.open_incidents_mut() {
        let Subject::Job(name) = &open.subject else { continue };
        if !jobs.jobs.contains_key(name)
            || has_beat_check(config, name)
            || !config.watch.covers_cluster()
        {
            open.withdraw(now.wall);
        }
    }

    if !config.keeps_record() {
        return;
    }

    let mut changed = jobs.changed_since(record.job_changes);
    if record.job_changes == 0 {
        // No job run has been processed yet (`job_changes` is 0), so monitoring has just been
        // enabled. Skip all but the latest run of each job.
        changed.retain(|(name, run)| is_latest_run(jobs, name, run));
    }

    let mut failed_jobs = BTreeSet::new();
    for (name, run) in changed {
        // If this loop has already processed a failed run of this job, leave the remaining runs for
        // the next call. The incident about that failure gets its recipients only after this
        // function returns. If a later, successful run ended the incident first, nobody would be
        // alerted.
        if failed_jobs.contains(name) {
            return;
        }
        record.job_changes = run.change;

        if jobs.jobs[name].is_quiet_skip(run) {
            if has_beat_check(config, name) {
                beats.excuse_run(name, record.state_mut(name, now.wall), &config.checks[name], now);
            }
            continue;
        }
        if run.failure().is_some() {
            failed_jobs.insert(name);
        }

        if has_beat_check(config, name) {
            count_as_beat(record, beats, name, &config.checks[name], run, now);
        } else if config.watch.covers_cluster() {
            update_job_incident(record, name, run, now);
        }
    }
}

fn is_latest_run(jobs: &JobRecord, name: &Name, run: &JobRun) -> bool {
    jobs.jobs[name].runs.iter().all(|other| other.change <= run.change)
}

fn has_beat_check(config: &MonitorConfig, name: &Name) -> bool {
    config.checks.get(name).is_some_and(|check| matches!(check.mode, CheckMode::Beat(_)))
}

/// Counts the start or result of `run` as a beat of the job's check. A start shows that the job is
/// alive, but it does not clear an earlier failure.
fn count_as_beat(
    record: &mut Record,
    beats: &mut Beats,
    name: &Name,
    check: &CheckPolicy,
    run: &JobRun,
    now: Now,
) {
    let state = record.state_mut(name, now.wall);
    let is_running = run.outcome == JobOutcome::Running;
    // A job's start has no result yet, so keep the success or failure of the previous run.
    let failure = if is_running {
        state.beat_failure.clone()
    } else {
        run.failure_with_output().map(Into::into)
    };

    beats.receive_beat(name, state, check, failure, now);
    if is_running && check.beat.is_run_max_stated {
        beats.start(name, state, now);
    } else if is_running {
        beats.note_start(name, state, now);
    }
}

/// Opens, updates or ends the incident of a job. The incident lasts from the job's first failure
/// until its next success.
fn update_job_incident(record: &mut Record, name: &Name, run: &JobRun, now: Now) {
    let subject = Subject::Job(name.clone());
    let has_room = record.room_for_outages() > 0;
    let open = record.open_incidents_mut().find(|it| it.subject == subject);

    match (open, run.failure_with_output()) {
        (Some(open), None) if run.outcome == JobOutcome::Succeeded => open.ended = Some(now.wall),
        (Some(open), Some(reason)) => open.reason = reason.into(),
        (None, Some(reason)) if has_room => {
            record.begin_incident(subject, reason.into(), now.wall);
        }
        // Nothing changes if the run has no result, if there is no incident to end, or if there is
        // no room for a new incident.
        (Some(_) | None, _) => {}
    }
}
