//! The record of jobs at its limits, and the incidents that follow from it (R125-R130).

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

const DAY: u64 = 24 * 60;

fn minute(number: u64) -> WallTime {
    WallTime((30_000_000 + number) * 60_000)
}

fn claim(job: &str, number: u64) -> Claim {
    let slot = Slot::containing(minute(number), Duration::from_secs(60));
    Claim { job: job.into(), slot, repeats: false, first_pass: None }
}

/// Starts the slot at its own time, and ends it with `code`, or interrupts it.
fn run(record: &mut JobRecord, claim: &Claim, code: Option<u8>) {
    let id = (1, record.changes);
    record.claim(claim, id, &"n0".into(), claim.slot.from);
    assert_eq!(record.run(id).map(|run| run.outcome), Some(JobOutcome::Running), "{claim:?}");
    record.settle(&BTreeMap::from([(id, Some(RunEnd { code, ..RunEnd::default() }))]));
}

/// R125
#[test]
fn in_a_repeated_hour_only_a_job_with_an_interval_runs_again() {
    // The hour from minute `FIRST` on is repeated, and cron fires in both passes.
    const FIRST: u64 = 20 * DAY;
    let every = |step| {
        Vec::from_iter(
            (0..FIRST + 60).step_by(step).skip_while(|at| at + 15 * (step as u64) < FIRST),
        )
    };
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
fn a_slot_of_another_length_does_not_start_where_it_overlaps_a_run() {
    let mut record = JobRecord::default();
    run(&mut record, &claim("a", 5), Some(0));
    let hour =
        |at| Claim { slot: Slot::containing(at, Duration::from_secs(3600)), ..claim("a", 0) };
    assert_eq!(record.state_of(&hour(minute(30)), minute(30)), SlotState::Closed);
    assert_eq!(record.state_of(&hour(minute(60)), minute(60)), SlotState::Open);
}

/// R126, F172
#[test]
fn a_few_runs_under_a_wrong_clock_block_nothing_and_many_are_reported() {
    let mut record = JobRecord::default();
    (0..3).for_each(|at| run(&mut record, &claim("a", 900 * DAY + at), Some(0)));
    (0..30).for_each(|at| run(&mut record, &claim("a", at), Some(0)));
    (0..30).for_each(|at| record.miss(&claim("a", 800 * DAY + at), &"n1".into(), minute(30)));
    run(&mut record, &claim("a", 30), Some(0));
    assert_eq!(record.state_of(&claim("a", 0), minute(31)), SlotState::Closed);
    (3..20).for_each(|at| run(&mut record, &claim("a", 900 * DAY + at), Some(0)));
    assert!(matches!(record.state_of(&claim("a", 31), minute(31)), SlotState::Behind(_)));
    record.forget("a").unwrap();
    run(&mut record, &claim("a", 31), Some(0));
}

/// R126
#[test]
fn the_record_is_bounded_and_only_a_job_that_is_long_unused_makes_room() {
    let mut record = JobRecord::default();
    for at in 0..12 {
        (0..JOBS_MAX).for_each(|job| run(&mut record, &claim(&format!("j{job}"), at), Some(0)));
    }
    assert_eq!(record.changed_since(0).len(), RUNS_MAX);
    assert_eq!(record.state_of(&claim("new", 6 * DAY), minute(6 * DAY)), SlotState::NoRoom);
    run(&mut record, &claim("new", 8 * DAY), Some(0));
    assert_eq!(record.jobs.len(), JOBS_MAX);
}

/// R274
#[test]
fn only_the_last_failure_of_a_job_keeps_its_output_and_that_is_bounded() {
    let mut record = JobRecord::default();
    for at in 1..=3 {
        let claim = claim("a", at);
        record.claim(&claim, (1, at), &"n0".into(), claim.slot.from);
        let output = vec![format!("{at}\x1b{}", "x".repeat(98)); 9];
        let end = RunEnd { code: Some(1), took_ms: 1, output }.bounded();
        record.settle(&BTreeMap::from([((1, at), Some(end))]));
    }
    let ends = record.jobs["a"].runs.iter().flat_map(|run| &run.end);
    let kept: Vec<_> = ends.flat_map(|end| &end.output).map(|line| &line[..3]).collect();
    assert_eq!(kept, ["3 x"; 3]);
}

/// R128
#[test]
fn again_repeats_only_interrupted_runs_and_not_for_ever() {
    let mut record = JobRecord::default();
    let again = |at| Claim { repeats: true, ..claim("a", at) };
    (0..ATTEMPTS_MAX).for_each(|_| run(&mut record, &again(0), None));
    assert_eq!(record.state_of(&again(0), minute(0)), SlotState::Closed);
    run(&mut record, &again(1), Some(1));
    assert_eq!(record.state_of(&again(1), minute(1)), SlotState::Closed);
}

/// One step of a new master, and the record that it proposes.
fn step(record: &Record, jobs: &JobRecord) -> Record {
    let config = config(3, 0);
    let now = Now { wall: minute(9), local: LocalTime(1) };
    let mut coordinator = Coordinator::new(1, "n0".into(), Arc::new(record.clone()), now);
    coordinator.follow_jobs(&config, jobs, now);
    coordinator.step(&config, &ReportTable::default(), &BTreeSet::new(), now);
    coordinator.propose(now).map_or_else(|| record.clone(), Arc::unwrap_or_clone)
}

/// R130
#[test]
fn a_failure_is_reported_once_even_if_the_next_run_succeeds_before_the_master_looks() {
    let mut jobs = JobRecord::default();
    run(&mut jobs, &claim("a", 0), Some(1));
    run(&mut jobs, &claim("a", 1), Some(0));
    let record = step(&Record::default(), &jobs);
    assert!(record.incidents.is_empty(), "what happened before monitoring is not reported");
    run(&mut jobs, &claim("a", 2), None);
    run(&mut jobs, &claim("a", 3), Some(0));
    let record = step(&record, &jobs);
    let incident = record.open_incidents().next().unwrap();
    assert!(incident.subject == Subject::Job("a".into()) && !incident.recipients.is_empty());
    assert_eq!(Subject::from(String::from(incident.subject.clone())), incident.subject);
    let record = step(&step(&record, &jobs), &jobs);
    assert_eq!((record.incidents.len(), record.open_incidents().count()), (1, 0));
}

#[test]
fn the_incident_of_a_job_that_fails_anew_has_the_new_exit_code() {
    let mut jobs = JobRecord::default();
    let mut record = Record::default();
    for code in [3, 4] {
        run(&mut jobs, &claim("a", code.into()), Some(code));
        record = step(&record, &jobs);
        let [incident] = &record.incidents[..] else { panic!("{:?}", record.incidents) };
        assert!(incident.reason.contains(&format!("code {code}")), "{}", incident.reason);
    }
}
