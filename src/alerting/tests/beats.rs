//! Tests of heartbeat checks: jobs with a schedule (M23), jobs that report their start (M24), and
//! heartbeats across restarts of the master (M29).
//!
//! Times are seconds since the start of the simulation. `world.notices_for(0)` lists the notices
//! that the first contact has received, and `t0000` is the job's check. `shows(rules, scene)` runs
//! `scene`, and also asserts that it fails if any one of `rules` is disabled.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use quorate_protocol::jobs::{Claim, JobRecord, RunEnd, Slot};
use quorate_protocol::time::WallTime;

use super::{NOTHING, check, settled, shows};
use crate::checks::beats::{BeatSchedule, Calendar, JobScheduler};
use crate::command::MonitorCommand;
use crate::config::{CheckMode, CheckPolicy};
use crate::mutant::MonitorRule;
use crate::record::{CheckState, Subject};
use crate::tests::sim::edits::Rename;
use crate::tests::sim::watching::{self, WatchedWorld};
use crate::tests::sim::world::{World, check_name, config, true_time};

/// How many seconds after its scheduled time a job's heartbeat may arrive.
const GRACE_S: u64 = 60;

/// A schedule that fires at a fixed interval, given in seconds and counted from the start of the
/// simulation.
#[derive(Debug)]
struct Every(u64);

impl Calendar for Every {
    fn next_after(&self, time: WallTime) -> Option<WallTime> {
        Some(true_time((time.since(true_time(0)).as_secs() / self.0 + 1) * self.0))
    }
}

/// Returns a cluster of three nodes with one check and one contact. `change` turns the check into a
/// heartbeat check.
fn with_job(change: impl FnOnce(&mut CheckPolicy)) -> World {
    let mut config = config(0, 1, 1);
    change(check(&mut config, 0));
    settled(3, config)
}

/// Returns a cluster that monitors a job which is scheduled to run every `every_s` seconds.
fn scheduled(every_s: u64) -> World {
    scheduled_with_grace(every_s, GRACE_S)
}

fn scheduled_with_grace(every_s: u64, grace_s: u64) -> World {
    with_job(|job| {
        job.mode = CheckMode::Beat(Duration::from_secs(grace_s));
        job.every = Duration::from_secs(every_s);

        let expression = format!("@every {every_s}");
        let zone = "UTC".into();
        let calendar = Some(Arc::new(Every(every_s)) as Arc<dyn Calendar>);
        job.beat.schedule = Some(Box::new(BeatSchedule {
            expression,
            zone,
            scheduler: JobScheduler::Cron,
            calendar,
        }));

        job.beat.run_max = Duration::from_mins(5);
        job.beat.is_run_max_stated = true;
    })
}

/// Returns a cluster that expects a job's heartbeat every `period_s` seconds. The job may run for
/// 100 s, and has just succeeded.
fn periodic(period_s: u64) -> World {
    let mut world = with_job(|job| {
        job.mode = CheckMode::Beat(Duration::from_secs(period_s));
        job.beat.run_max = Duration::from_secs(100);
        job.beat.is_run_max_stated = true;
    });
    world.beat();
    world
}

impl World {
    /// Reports a successful run of the job, and lets one second pass.
    fn beat(&mut self) {
        self.command(MonitorCommand::Beat { check: self.check(0), failure: None });
        self.run_for(1);
    }

    /// Reports the start of the job, and lets one second pass.
    fn start(&mut self) {
        self.command(MonitorCommand::JobStart(self.check(0)));
        self.run_for(1);
    }

    /// Reports the start of a run at the second `from`, and its success at the second `until`.
    fn run_job(&mut self, from: u64, until: u64) {
        self.run_for(from - self.second);
        self.start();
        self.run_for(until - self.second);
        self.beat();
    }

    /// Asserts that the run at the second `slot` is the first one to be reported as missed.
    fn assert_misses(&mut self, slot: u64) {
        self.assert_state_at(slot + GRACE_S - 2, CheckState::Up);
        assert_eq!(self.notices_for(0), NOTHING);
        self.assert_state_at(slot + GRACE_S + 5, CheckState::Down);
    }

    /// Runs the simulation until `second`, and asserts that the job's check is then in `state`.
    fn assert_state_at(&mut self, second: u64, state: CheckState) {
        self.run_for(second - self.second);
        assert_eq!(
            self.committed.state_of(&Subject::Check(self.check(0), None)),
            state,
            "at {second}"
        );
    }

    /// Returns the reason of the latest incident.
    fn reason(&self) -> &str {
        &self.committed.incidents.last().unwrap().reason
    }
}

/// M23
#[test]
fn a_scheduled_job_may_report_early_and_is_down_when_its_grace_period_expires() {
    let mut world = scheduled(1000);
    // The heartbeat for the run scheduled at second 1000 arrives three seconds early.
    world.assert_state_at(997, CheckState::Unknown);
    world.beat();

    // An extra heartbeat between two scheduled runs does not count for the run at second 2000.
    world.assert_state_at(1500, CheckState::Up);
    world.beat();

    world.assert_state_at(2000 + GRACE_S - 2, CheckState::Up);
    world.assert_state_at(2000 + GRACE_S + 5, CheckState::Down);
    assert_eq!(world.reason(), "no beat for a scheduled run (@every 1000 UTC)");

    world.beat();
    world.assert_state_at(3000, CheckState::Up);
    assert_eq!(world.notices_for(0), ["t0000 down", "t0000 up"]);
}

/// M23
#[test]
fn a_job_whose_clock_is_ahead_counts_as_on_time_and_a_skipped_run_is_reported() {
    shows(&[MonitorRule::EarlyBeat], || {
        for (grace, early_by) in [(45, 20), (45, 29), (10, 9), (100, 10)] {
            let mut world = scheduled_with_grace(120, grace);
            for slot in [120, 240, 360] {
                world.run_for(slot - early_by - world.second);
                world.beat();
            }

            // The job skips its run at second 480.
            world.assert_state_at(480 + grace - 2, CheckState::Up);
            assert_eq!(
                world.notices_for(0),
                NOTHING,
                "{early_by} s early, with a grace of {grace} s"
            );
            world.assert_state_at(480 + grace + 5, CheckState::Down);
        }
    });
}

/// M23
#[test]
fn the_first_run_is_expected_even_if_the_check_starts_just_before_it_is_due() {
    let mut world = scheduled_with_grace(1000, 300);
    world.run_for(900 - world.second);

    // Pausing and resuming the check makes it start afresh.
    for is_paused in [true, false] {
        world.edit(|config| check(config, 0).is_paused = is_paused);
        world.run_for(5);
    }

    world.assert_state_at(1000 + 300 + 5, CheckState::Down);
}

/// M23
#[test]
fn a_late_heartbeat_does_not_count_for_the_next_scheduled_run() {
    // The job is scheduled every 120 s. Its run at second 120 reports `delay` seconds late, and its
    // run at second 240 is skipped.
    for (grace, delay) in [(45, 40), (10, 105), (45, 85), (45, 100), (100, 95), (120, 110)] {
        let mut world = scheduled_with_grace(120, grace);
        world.run_for(120 + delay - world.second);
        world.beat();

        world.assert_state_at(240 + grace - 2, CheckState::Up);
        world.assert_state_at(240 + grace + 5, CheckState::Down);
    }
}

/// M23
#[test]
fn an_early_job_counts_as_on_time_again_after_a_skipped_run() {
    let mut world = scheduled_with_grace(120, 45);
    // The job always reports 20 s early, and skips its run at second 240.
    for slot in [120, 360, 480, 600] {
        world.run_for(slot - 20 - world.second);
        world.beat();
    }

    world.assert_state_at(720, CheckState::Up);
    assert_eq!(world.notices_for(0), ["t0000 down", "t0000 up"]);
}

/// M23
#[test]
fn the_result_of_a_long_run_does_not_count_for_the_next_scheduled_run() {
    shows(&[MonitorRule::StartChoosesSlot], || {
        for took in [200, 238] {
            let mut world = scheduled(240);
            world.run_job(240, 240 + took);
            world.assert_misses(480);
        }
    });
}

/// M23
#[test]
fn a_failover_during_or_after_a_long_run_does_not_hide_the_next_missed_run() {
    shows(&[MonitorRule::StartChoosesSlot], || {
        for (every, fails_over_during_run) in [(240, true), (240, false), (3600, false)] {
            let mut world = scheduled(every);
            world.edit(|config| check(config, 0).beat.run_max = Duration::from_secs(every));
            world.run_for(every - world.second);
            world.start();
            world.run_for(every - 40);

            if fails_over_during_run {
                world.fail_over();
            }
            world.beat();
            world.run_for(5);
            if !fails_over_during_run {
                world.fail_over();
            }

            world.assert_misses(2 * every);
        }
    });
}

/// M23
#[test]
fn the_result_of_a_run_that_has_timed_out_does_not_count_for_the_next_scheduled_run() {
    let mut world = scheduled(1000);
    world.run_job(1000, 1960);
    world.assert_state_at(2000 + GRACE_S - 2, CheckState::Up);
    world.assert_state_at(2000 + GRACE_S + 5, CheckState::Down);
}

/// M23, R130
#[test]
fn the_result_of_a_long_cluster_job_does_not_count_for_the_next_scheduled_run() {
    for is_run_max_stated in [false, true] {
        let mut world = scheduled(240);
        world.edit(|config| check(config, 0).beat.is_run_max_stated = is_run_max_stated);
        world.run_for(240 - world.second);

        let mut jobs = JobRecord::default();
        let slot = Slot::containing(true_time(240), Duration::from_mins(1));
        let claim = Claim { job: check_name(0), slot, repeats: false, first_pass: None };
        jobs.claim(&claim, (1, 0), &"n0".into(), true_time(240));
        world.report_jobs(&jobs);
        world.run_for(200);

        let end = RunEnd { code: Some(0), ..RunEnd::default() };
        jobs.settle(&BTreeMap::from([((1, 0), Some(end))]));
        world.report_jobs(&jobs);
        world.assert_misses(480);
    }
}

/// Returns a cluster whose job began at second 120, and was skipped at the seconds 240 and 360.
fn with_two_skipped_runs() -> (World, JobRecord) {
    let mut world = scheduled(120);
    let mut jobs = JobRecord::default();
    for second in [120, 240, 360] {
        world.run_for(second - world.second);
        let slot = Slot::containing(true_time(second), Duration::from_mins(1));
        let claim = Claim { job: check_name(0), slot, repeats: false, first_pass: None };
        jobs.claim(&claim, (1, second), &"n0".into(), true_time(second));
        world.report_jobs(&jobs);
    }
    (world, jobs)
}

/// R127
#[test]
fn a_skipped_run_of_a_cluster_job_is_not_missing() {
    let (mut world, mut jobs) = with_two_skipped_runs();
    world.run_for(20);
    let end = RunEnd { code: Some(0), ..RunEnd::default() };
    jobs.settle(&BTreeMap::from([((1, 120), Some(end))]));
    world.report_jobs(&jobs);
    world.assert_misses(480);
}

/// R127, M24
#[test]
fn a_skipped_run_does_not_extend_the_time_limit_of_the_busy_one() {
    let (mut world, _) = with_two_skipped_runs();
    world.assert_state_at(120 + 298, CheckState::Up);
    world.assert_state_at(120 + 305, CheckState::Down);
}

/// M23
#[test]
fn a_run_that_outlasts_the_next_scheduled_time_does_not_make_the_job_late() {
    // In the second case, the job's clock is 25 s ahead. On that clock, the run ends at second 245.
    for (from, until) in [(120, 330), (95, 220)] {
        let mut world = scheduled(120);
        world.run_job(from, until);
        world.assert_misses(360);
    }
}

/// M23, M29
#[test]
fn a_job_whose_clock_is_ahead_causes_no_alert_whenever_the_master_changes() {
    // The job starts 25 s early. Its result arrives before or after the scheduled time, or shortly
    // before the next start. With `None`, the job reports only a result.
    for took in [None, Some(5), Some(40), Some(110)] {
        for failover in (210..335).step_by(4) {
            let mut world = scheduled(120);
            while world.second < 600 {
                if world.second == failover {
                    world.elect(1);
                }

                let since_start = (world.second + 25) % 120;
                if world.second >= 95 && since_start == took.unwrap_or(0) {
                    world.beat();
                } else if since_start == 0 {
                    world.start();
                } else {
                    world.run_for(1);
                }
            }
            assert_eq!(world.notices_for(0), NOTHING, "took {took:?}, failover at {failover}");
        }
    }
}

#[test]
fn a_second_failure_of_a_job_updates_the_reason_without_a_second_alert() {
    let mut world = periodic(1000);
    for reason in ["exit code 1", "exit code 2"] {
        let failure = Some(reason.into());
        world.command(MonitorCommand::Beat { check: world.check(0), failure });
        world.run_for(10);
        assert_eq!(world.reason(), reason);
    }

    assert_eq!(world.notices_for(0), ["t0000 down"]);
}

/// M23
#[test]
fn a_new_master_can_tell_a_scheduled_run_from_an_extra_heartbeat_before_it() {
    shows(&[MonitorRule::ScheduledBeatRecorded], || {
        for (has_run, state) in [(true, CheckState::Up), (false, CheckState::Down)] {
            let mut world = scheduled(2000);
            world.run_for(1900 - world.second);
            world.beat();
            world.assert_state_at(2010, CheckState::Up);

            if has_run {
                world.beat();
            }
            world.run_for(5);

            // A master records at most one routine heartbeat in 600 s. The last recorded one is
            // from second 1900, so the new master must assume that more may have arrived until
            // second 2500. It can detect a missed run only after that time plus the grace period.
            world.fail_over();
            world.assert_state_at(1900 + 600 + GRACE_S + 5, state);
        }
    });
}

#[test]
fn frequent_heartbeats_are_not_all_committed_and_the_deadline_survives_a_failover() {
    let mut world = scheduled(60);
    world.beat();
    world.run_for(5);
    let recorded = world.committed.clone();

    for minute in 1..=6 {
        world.assert_state_at(minute * 60 + 1, CheckState::Up);
        world.beat();
    }
    assert_eq!(world.committed, recorded);

    world.fail_over();
    world.assert_state_at(7 * 60 + GRACE_S - 2, CheckState::Up);
    world.assert_state_at(7 * 60 + GRACE_S + 5, CheckState::Down);
}

#[test]
fn a_scheduled_check_is_down_if_the_master_lacks_its_time_zone() {
    let mut world = scheduled(1000);
    world.beat();
    check(&mut world.config, 0).beat.schedule.as_mut().unwrap().calendar = None;

    world.assert_state_at(30, CheckState::Down);
    assert!(world.reason().contains("no time zone UTC"));
}

/// M24
#[test]
fn a_run_that_exceeds_its_time_limit_is_down_despite_a_failover_and_a_rename() {
    shows(&[MonitorRule::StartRecorded], || {
        let mut world = periodic(86_400);
        let began = world.second;
        world.start();
        world.command(MonitorCommand::JobLog { check: world.check(0), line: "copying".into() });
        world.run_for(40);

        world.fail_over();
        world.rename_check(0, Rename::Plain);
        world.assert_state_at(began + 95, CheckState::Up);
        world.assert_state_at(began + 105, CheckState::Down);
        assert!(world.reason().ends_with("1m 40s of the job's start; its last log line: copying"));

        // Another start does not end the outage, but a result does.
        world.start();
        world.assert_state_at(began + 150, CheckState::Down);
        world.beat();
        world.assert_state_at(began + 400, CheckState::Up);
    });
}

/// M24
#[test]
fn a_new_master_does_not_wait_for_a_run_that_has_already_ended() {
    let mut world = periodic(86_400);
    world.start();
    world.run_for(50);
    world.beat();
    world.run_for(5);

    world.fail_over();
    world.run_for(200);
    assert_eq!(world.notices_for(0), NOTHING);
}

/// M24
#[test]
fn a_running_job_is_not_late_but_starts_and_logs_do_not_count_as_results() {
    let mut world = scheduled(1000);
    world.beat();
    world.assert_state_at(1001, CheckState::Up);
    world.start();
    world.assert_state_at(1250, CheckState::Up);
    world.beat();
    world.assert_state_at(2000, CheckState::Up);

    // A job that keeps starting and logging without ever reporting a result is down.
    shows(&[MonitorRule::FirstStartCounts], || {
        let mut world = periodic(60);
        for _ in 0..20 {
            world.start();
            world.command(MonitorCommand::JobLog { check: world.check(0), line: "again".into() });
            world.run_for(9);
        }
        assert_eq!(world.notices_for(0), ["t0000 down"]);
    });
}

/// M24
#[test]
fn a_job_times_out_an_hour_after_its_first_start_by_default() {
    shows(&[MonitorRule::RunningIsNotLate, MonitorRule::FirstStartCounts], || {
        let mut world = with_job(|job| job.mode = CheckMode::Beat(Duration::from_mins(10)));
        world.beat();

        for second in [100, 500, 3690] {
            world.assert_state_at(second, CheckState::Up);
            world.start();
        }
        world.assert_state_at(3710, CheckState::Down);
    });
}

/// R255
#[test]
fn a_late_job_recovers_on_a_heartbeat_but_not_when_its_period_is_extended() {
    let mut world = periodic(60);
    world.assert_state_at(100, CheckState::Down);

    world.edit(|config| check(config, 0).mode = CheckMode::Beat(Duration::from_mins(10)));
    world.assert_state_at(120, CheckState::Down);

    world.beat();
    world.assert_state_at(130, CheckState::Up);
}

#[test]
fn frequent_starts_cause_few_commits_and_pausing_a_check_discards_the_current_run() {
    let mut world = periodic(60);
    let mut commits = 0;
    for step in [World::start, World::beat].iter().cycle().take(400) {
        let before = world.committed.clone();
        step(&mut world);
        commits += usize::from(world.committed != before);
    }
    // At most ten starts are recorded in ten minutes. Each causes two commits, one for the start
    // and one for the result. The limit of 22 is these 20 commits plus a margin of two.
    assert!((1..=22).contains(&commits), "{commits}");

    // A run that was in progress when the check was paused does not time out.
    world.start();
    world.edit(|config| check(config, 0).is_paused = true);
    world.run_for(200);
    world.edit(|config| check(config, 0).is_paused = false);
    world.run_for(30);
    assert_eq!(world.notices_for(0), NOTHING);
}

/// Returns a cluster of three voters that expects a job's heartbeat every 100 s. The job has just
/// succeeded.
fn watched_job() -> WatchedWorld {
    let mut config = watching::config(3, 1);
    let job = check(&mut config, 0);
    job.mode = CheckMode::Beat(Duration::from_secs(100));
    job.nodes = [].into();

    let mut world = WatchedWorld::new(config);
    world.run_for(10);
    world.beat_and_run_for(10);
    world
}

impl WatchedWorld {
    fn beat_and_run_for(&mut self, seconds: u64) {
        let check = self.check(0);
        self.command(MonitorCommand::Beat { check, failure: None });
        self.run_for(seconds);
    }

    fn restart_all_and_run_for(&mut self, seconds: u64) {
        (0..3).for_each(|node| self.crash(node));
        (0..3).for_each(|node| self.start(node));
        self.run_for(seconds);
    }
}

/// M29
#[test]
fn only_the_first_restart_extends_a_heartbeat_deadline() {
    shows(&[MonitorRule::BeatBound], || {
        let mut world = watched_job();
        // The cluster restarts three times, 40 s apart, and the job's heartbeat is due within
        // 100 s.
        (0..3).for_each(|_| world.restart_all_and_run_for(40));
        assert_eq!(world.state(0), CheckState::Down);
    });
}

/// M29
#[test]
fn a_job_that_sends_heartbeats_between_cluster_restarts_is_never_late() {
    shows(&[MonitorRule::BeatLiftsBound], || {
        let mut world = watched_job();
        for _ in 0..8 {
            world.restart_all_and_run_for(30);
            world.beat_and_run_for(30);
        }
        assert_eq!((world.state(0), world.received_notices.len()), (CheckState::Up, 0));
    });
}

/// M29
#[test]
fn a_heartbeat_that_became_overdue_while_all_nodes_were_off_is_unknown_then_down() {
    shows(&[MonitorRule::AssumedBeatIsUnknown], || {
        let mut world = watched_job();
        (0..3).for_each(|node| world.crash(node));
        world.run_for(200);
        world.restart_all_and_run_for(10);
        assert_eq!(world.state(0), CheckState::Unknown);

        world.run_for(110);
        assert_eq!(world.state(0), CheckState::Down);

        world.restart_all_and_run_for(10);
        assert_eq!((world.state(0), world.received_notices.len()), (CheckState::Down, 1));
    });
}

/// M29
#[test]
fn a_check_with_frequent_heartbeats_stays_up_across_a_failover() {
    let mut world = watched_job();
    (0..5).for_each(|_| world.beat_and_run_for(40));

    world.crash(0);
    world.run_for(20);
    assert_eq!(world.master_node(), Some(1));
    assert_eq!(world.state(0), CheckState::Up);

    // The successor does watch the job.
    world.run_for(100);
    assert_eq!(world.state(0), CheckState::Down);
}

/// M29
#[test]
fn a_late_job_with_a_failed_dependency_stays_unreachable_across_a_failover() {
    shows(&[MonitorRule::AssumedBeatIsUnknown], || {
        let mut config = config(3, 2, 1);
        let job = check(&mut config, 0);
        job.mode = CheckMode::Beat(Duration::from_mins(1));
        job.nodes = [].into();
        job.needs = [check_name(1)].into();

        let mut world = settled(3, config);
        world.beat();
        world.down_for(1, 100);
        world.fail_over();

        world.run_for(20);
        assert_eq!(world.state(0), CheckState::Unreachable);
    });
}
