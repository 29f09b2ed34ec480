//! Tests of the job record at its limits, and of the incidents that are derived from it
//! (R125-R130).

use std::assert_matches;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use quorate_protocol::jobs::{
    ATTEMPTS_MAX, Claim, JOBS_MAX, JobOutcome, JobRecord, RUNS_MAX, RunEnd, Slot, SlotState,
};
use quorate_protocol::time::{LocalTime, WallTime};

use crate::coordinator::Coordinator;
use crate::probing::reports::ReportTable;
use crate::record::{Record, Subject};
use crate::tests::sim::watching::config;
use crate::time::Now;

/// The length of a day, in minutes.
const DAY: u64 = 24 * 60;

/// Returns the start of minute `number`, counted from an arbitrary origin in 2027.
fn minute(number: u64) -> WallTime {
    WallTime((30_000_000 + number) * 60_000)
}

/// Returns a request to run `job` in the one-minute slot that begins at minute `number`.
fn claim(job: &str, number: u64) -> Claim {
    let slot = Slot::containing(minute(number), Duration::from_mins(1));
    Claim { job: job.into(), slot, repeats: false, first_pass: None }
}

/// Starts the claimed run at the beginning of its slot, and ends it with the exit `code`. If `code`
/// is `None`, the run is recorded as interrupted.
fn run(record: &mut JobRecord, claim: &Claim, code: Option<u8>) {
    let id = (1, record.changes);
    record.claim(claim, id, &"n0".into(), claim.slot.from);
    assert_eq!(record.run(id).map(|run| run.outcome), Some(JobOutcome::Running), "{claim:?}");
    record.settle(&BTreeMap::from([(id, Some(RunEnd { code, ..RunEnd::default() }))]));
}

/// R125
#[test]
fn when_the_clock_is_set_back_only_jobs_that_run_at_least_hourly_run_again() {
    // Daylight saving time ends, so the hour that begins at minute `FIRST` occurs twice in local
    // time. Cron starts the job in both occurrences (passes) of that hour.
    const FIRST: u64 = 20 * DAY;
    // Returns the past run times, in minutes, of a job that runs every `step` minutes: 15 runs
    // before `FIRST`, and the runs in the 60 minutes after it, up to the moment when the clock is
    // set back.
    let every = |step: u64| -> Vec<u64> {
        (FIRST - 15 * step..FIRST + 60).step_by(step as usize).collect()
    };

    // The clock has just been set back by an hour, and cron starts the job in the repeated hour.
    // Each case lists the minutes at which the job has already run, and whether it may run now
    // (`Open`) or not (`Closed`).
    for (before, expected) in [
        (vec![FIRST], SlotState::Closed),
        (every(24 * 60), SlotState::Closed),
        (every(120), SlotState::Closed),
        (vec![FIRST - DAY, FIRST, FIRST + 30], SlotState::Closed),
        (vec![FIRST - DAY], SlotState::Open),
        (every(60), SlotState::Open),
        (every(15), SlotState::Open),
        (every(10), SlotState::Open),
        (every(1), SlotState::Open),
    ] {
        let mut record = JobRecord::default();
        before.iter().for_each(|at| run(&mut record, &claim("a", *at), Some(0)));

        let second = Claim { first_pass: Some(minute(FIRST)), ..claim("a", FIRST + 60) };
        assert_eq!(record.state_of(&second, second.slot.from), expected, "{before:?}");
    }
}

/// R125
#[test]
fn a_slot_with_a_different_length_is_closed_if_it_overlaps_a_recorded_run() {
    let mut record = JobRecord::default();
    run(&mut record, &claim("a", 5), Some(0));
    let hour = |at| Claim { slot: Slot::containing(at, Duration::from_hours(1)), ..claim("a", 0) };
    assert_eq!(record.state_of(&hour(minute(30)), minute(30)), SlotState::Closed);
    assert_eq!(record.state_of(&hour(minute(60)), minute(60)), SlotState::Open);
}

/// R126, F172
#[test]
fn a_few_runs_dated_in_the_future_do_not_block_a_job_but_many_are_reported() {
    // Give the job 30 ordinary runs, in minutes 0 to 29. Also give it entries that are dated years
    // in the future: three runs and 30 missed runs. The job must still be able to run at minute 30,
    // and must not be able to repeat the run of minute 0.
    let mut record = JobRecord::default();
    (0..3).for_each(|at| run(&mut record, &claim("a", 900 * DAY + at), Some(0)));
    (0..30).for_each(|at| run(&mut record, &claim("a", at), Some(0)));
    (0..30).for_each(|at| record.miss(&claim("a", 800 * DAY + at), &"n1".into(), minute(30)));

    run(&mut record, &claim("a", 30), Some(0));
    assert_eq!(record.state_of(&claim("a", 0), minute(31)), SlotState::Closed);

    // The record tolerates only a few runs that are dated in the future. With 20 of them, the job
    // is blocked.
    (3..20).for_each(|at| run(&mut record, &claim("a", 900 * DAY + at), Some(0)));
    assert_matches!(record.state_of(&claim("a", 31), minute(31)), SlotState::Behind(_));

    // Removing the job from the record unblocks it.
    record.forget("a").unwrap();
    run(&mut record, &claim("a", 31), Some(0));
}

/// R126
#[test]
fn the_job_record_is_bounded_and_evicts_only_jobs_that_have_not_run_for_long() {
    let mut record = JobRecord::default();
    for at in 0..12 {
        (0..JOBS_MAX).for_each(|job| run(&mut record, &claim(&format!("j{job}"), at), Some(0)));
    }
    assert_eq!(record.changed_since(0).len(), RUNS_MAX);

    // The record is full. A job may be evicted only after it has not run for seven days.
    assert_eq!(record.state_of(&claim("new", 6 * DAY), minute(6 * DAY)), SlotState::NoRoom);
    run(&mut record, &claim("new", 8 * DAY), Some(0));
    assert_eq!(record.jobs.len(), JOBS_MAX);
}

/// R274
#[test]
fn only_the_last_failed_run_of_a_job_keeps_its_output_which_is_truncated() {
    let mut record = JobRecord::default();
    for at in 1..=3 {
        let claim = claim("a", at);
        record.claim(&claim, (1, at), &"n0".into(), claim.slot.from);
        let output = vec![format!("{at}\x1b{}", "x".repeat(98)); 9];
        let end = RunEnd { code: Some(1), signal: None, took_ms: 1, output }.bounded();
        record.settle(&BTreeMap::from([((1, at), Some(end))]));
    }

    // Only the last run, number 3, keeps its output, and only three of its nine lines. Each line
    // originally began with the run's number, an escape character and an `x`. The escape character
    // is stored as a space, so the stored lines begin with `3 x`.
    let ends = record.jobs["a"].runs.iter().flat_map(|run| &run.end);
    let kept: Vec<_> = ends.flat_map(|end| &end.output).map(|line| &line[..3]).collect();
    assert_eq!(kept, ["3 x"; 3]);
}

/// R128
#[test]
fn the_again_option_repeats_only_interrupted_runs_a_limited_number_of_times() {
    let mut record = JobRecord::default();
    let again = |at| Claim { repeats: true, ..claim("a", at) };
    (0..ATTEMPTS_MAX).for_each(|_| run(&mut record, &again(0), None));
    assert_eq!(record.state_of(&again(0), minute(0)), SlotState::Closed);

    run(&mut record, &again(1), Some(1));
    assert_eq!(record.state_of(&again(1), minute(1)), SlotState::Closed);
}

/// Runs one step of a new master that starts from `record`. Returns the record that the master
/// proposes, or `record` if nothing has changed.
fn step(record: &Record, jobs: &JobRecord) -> Record {
    let config = config(3, 0);
    let now = Now { wall: minute(9), local: LocalTime(1) };
    let mut coordinator = Coordinator::new(1, "n0".into(), Arc::new(record.clone()), now);
    coordinator.apply_job_reports(&config, jobs, now);
    coordinator.step(&config, &ReportTable::default(), &BTreeSet::new(), now);
    coordinator.propose(now).map_or_else(|| record.clone(), Arc::unwrap_or_clone)
}

/// R130
#[test]
fn a_job_failure_is_reported_once_even_if_a_success_follows_before_it_is_seen() {
    let mut jobs = JobRecord::default();
    run(&mut jobs, &claim("a", 0), Some(1));
    run(&mut jobs, &claim("a", 1), Some(0));
    let record = step(&Record::default(), &jobs);
    assert!(record.incidents.is_empty(), "runs from before monitoring began are not reported");

    // An interrupted run must open an incident even if the job's next run has already succeeded.
    run(&mut jobs, &claim("a", 2), None);
    run(&mut jobs, &claim("a", 3), Some(0));
    let record = step(&record, &jobs);
    let incident = record.open_incidents().next().unwrap();
    assert!(incident.subject == Subject::Job("a".into()) && !incident.recipients.is_empty());
    // The subject survives the conversion to its stored form.
    assert_eq!(Subject::from(String::from(incident.subject.clone())), incident.subject);

    // Later steps end the incident, and do not open another one.
    let record = step(&step(&record, &jobs), &jobs);
    assert_eq!((record.incidents.len(), record.open_incidents().count()), (1, 0));
}

#[test]
fn a_second_failure_of_a_job_updates_the_exit_code_in_its_incident() {
    let mut jobs = JobRecord::default();
    let mut record = Record::default();
    for code in [3, 4] {
        run(&mut jobs, &claim("a", code.into()), Some(code));
        record = step(&record, &jobs);
        let [incident] = &record.incidents[..] else { panic!("{:?}", record.incidents) };
        assert!(incident.reason.contains(&format!("code {code}")), "{}", incident.reason);
    }
}

/// R127
#[test]
fn a_skipped_run_is_reported_if_it_is_the_third_in_a_row_or_the_busy_run_is_30_minutes_old() {
    for (skipped, incidents) in [(&[1, 2][..], 0), (&[1, 2, 3], 1), (&[29], 0), (&[30], 1)] {
        let mut jobs = JobRecord::default();
        let mut record = Record::default();

        // The second round shows that the count begins anew with each run that starts.
        for began in [0, 100] {
            for number in [0].iter().chain(skipped).map(|offset| began + offset) {
                jobs.claim(&claim("a", number), (1, number), &"n0".into(), minute(number));
                record = step(&record, &jobs);
            }
            assert_eq!(record.open_incidents().count(), incidents, "{skipped:?}");

            let success = RunEnd { code: Some(0), ..RunEnd::default() };
            jobs.settle(&BTreeMap::from([((1, began), Some(success))]));
            record = step(&record, &jobs);
        }
    }
}
