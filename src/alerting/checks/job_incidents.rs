//! From the record of jobs to beats and incidents (R130). The master reads both from the committed
//! record, so a result is reported once, whichever node is lost when.

use std::collections::BTreeSet;

use quorate_protocol::jobs::{JobOutcome, JobRecord, JobRun};
use quorate_protocol::text::Name;

use crate::checks::beats::Beats;
use crate::config::{CheckMode, CheckPolicy, MonitorConfig};
use crate::record::{Record, Subject};
use crate::time::Now;

/// Reports the changes of `jobs` that `record` does not reflect yet.
pub(crate) fn report_changes(
    record: &mut Record,
    beats: &mut Beats,
    config: &MonitorConfig,
    jobs: &JobRecord,
    now: Now,
) {
    for open in record.open_incidents_mut() {
        let Subject::Job(name) = &open.subject else { continue };
        if !jobs.jobs.contains_key(name) || has_beat(config, name) || !config.watch.covers_cluster()
        {
            open.withdraw(now.wall);
        }
    }
    if !config.keeps_record() {
        return;
    }
    let mut changed = jobs.changed_since(record.job_changes);
    if record.job_changes == 0 {
        // Monitoring is new, and the past of each job is of no interest.
        changed.retain(|(name, run)| is_latest_run(jobs, name, run));
    }
    let mut failed = BTreeSet::new();
    for (name, run) in changed {
        // An incident gets its recipients only after this step, and must be open until then.
        if failed.contains(name) {
            return;
        }
        if run.failure().is_some() {
            failed.insert(name);
        }
        if has_beat(config, name) {
            beat(record, beats, name, &config.checks[name], run, now);
        } else if config.watch.covers_cluster() {
            report(record, name, run, now);
        }
        record.job_changes = run.change;
    }
}

fn is_latest_run(jobs: &JobRecord, name: &Name, run: &JobRun) -> bool {
    jobs.jobs[name].runs.iter().all(|other| other.change <= run.change)
}

fn has_beat(config: &MonitorConfig, name: &Name) -> bool {
    config.checks.get(name).is_some_and(|check| matches!(check.mode, CheckMode::Beat(_)))
}

/// Counts a change of `run` as a beat. A start is a sign of life, but ends no failure.
fn beat(
    record: &mut Record,
    beats: &mut Beats,
    name: &Name,
    check: &CheckPolicy,
    run: &JobRun,
    now: Now,
) {
    let state = record.state_mut(name, now.wall);
    let is_running = run.outcome == JobOutcome::Running;
    let failure = if is_running {
        state.beat_failure.clone()
    } else {
        run.failure_with_output().map(Into::into)
    };
    beats.arrive(name, state, check, failure, now);
    if is_running && check.beat.is_run_max_stated {
        beats.start(name, state, now);
    }
}

/// One incident lasts from the first failure to the next success.
fn report(record: &mut Record, name: &Name, run: &JobRun, now: Now) {
    let subject = Subject::Job(name.clone());
    let has_room = record.room_for_outages() > 0;
    let open = record.open_incidents_mut().find(|it| it.subject == subject);
    match (open, run.failure_with_output()) {
        (Some(open), None) if run.outcome == JobOutcome::Succeeded => open.ended = Some(now.wall),
        (Some(open), Some(reason)) => open.reason = reason.into(),
        (None, Some(reason)) if has_room => {
            record.begin_incident(subject, reason.into(), now.wall);
        }
        (Some(_) | None, _) => {}
    }
}
