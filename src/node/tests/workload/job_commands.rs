//! Tests of two commands that claim the same slot of a job (R333).

use std::ffi::OsString;
use std::time::Duration;

use quorate_protocol::jobs::{Claim, JobRecord, Slot};
use quorate_protocol::time::WallTime;
use quorate_wire::jobs::JobCommand;

use crate::workload::job_commands::JobCommands;

const DAY_S: u64 = 24 * 3600;

/// Starts each command at its second, for a job that runs once a day. Returns those that fail.
fn failing(starts: &[(u64, &'static str)]) -> Vec<&'static str> {
    let mut record = JobRecord::default();
    let mut commands = JobCommands::default();
    let mut failed = Vec::new();

    for (number, (second, line)) in (0..).zip(starts) {
        let now = WallTime(second * 1000);
        let slot = Slot::containing(now, Duration::from_secs(DAY_S));
        let claim = Claim { job: "backup".into(), slot, repeats: false, first_pass: None };
        let command =
            JobCommand::new(&line.split(' ').map(OsString::from).collect::<Vec<_>>(), now);

        record.claim(&claim, (1, number), &"alpha".into(), now);
        if record.run((1, number)).is_some() {
            commands.add((1, number), command);
        } else if commands.is_second_line(&record, &claim, &command) {
            failed.push(*line);
        }
    }
    failed
}

#[test]
fn a_second_line_fails_at_once_or_else_in_its_second_slot() {
    assert_eq!(failing(&[(0, "save shop"), (30, "save mail")]), ["save mail"]);
    assert_eq!(failing(&[(0, "save db1"), (1, "save db2")]), ["save db2"]);

    let day = [(0, "save shop"), (3600, "save mail")];
    assert!(failing(&day).is_empty());
    let two_days = [day, day.map(|(second, line)| (second + DAY_S, line))].concat();
    assert_eq!(failing(&two_days), ["save mail"]);
}

#[test]
fn a_date_a_deploy_and_a_repetition_do_not_fail() {
    let dated =
        [(0, "save 01-00:00"), (20, "save 01-00:20"), (DAY_S, "save 02"), (DAY_S + 60, "save 03")];
    let deployed = [(0, "old"), (3600, "new"), (DAY_S, "new"), (DAY_S + 3600, "new")];
    for starts in [&dated[..], &deployed, &[(0, "save"), (1, "save")]] {
        assert!(failing(starts).is_empty(), "{starts:?}");
    }
}
