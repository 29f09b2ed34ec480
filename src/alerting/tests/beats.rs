//! Jobs with a schedule, and jobs that report their start (M23, M24); beats through restarts (M29).

use std::sync::Arc;
use std::time::Duration;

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

const GRACE_S: u64 = 60;

/// Every so many seconds since the world began.
#[derive(Debug)]
struct Every(u64);

impl Calendar for Every {
    fn next_after(&self, time: WallTime) -> Option<WallTime> {
        Some(true_time((time.since(true_time(0)).as_secs() / self.0 + 1) * self.0))
    }
}

fn with_job(change: impl FnOnce(&mut CheckPolicy)) -> World {
    let mut config = config(0, 1, 1);
    change(check(&mut config, 0));
    settled(3, config)
}

fn scheduled(every_s: u64) -> World {
    scheduled_with_grace(every_s, GRACE_S)
}

fn scheduled_with_grace(every_s: u64, grace_s: u64) -> World {
    with_job(|job| {
        (job.mode, job.every) =
            (CheckMode::Beat(Duration::from_secs(grace_s)), Duration::from_secs(every_s));
        let expression = format!("@every {every_s}");
        let zone = "UTC".into();
        let calendar = Some(Arc::new(Every(every_s)) as Arc<dyn Calendar>);
        job.beat.schedule = Some(Box::new(BeatSchedule {
            expression,
            zone,
            scheduler: JobScheduler::Cron,
            calendar,
        }));
        (job.beat.run_max, job.beat.is_run_max_stated) = (Duration::from_secs(300), true);
    })
}

/// A job with this period that may run for 100 s, and has just succeeded.
fn periodic(period_s: u64) -> World {
    let mut world = with_job(|job| {
        job.mode = CheckMode::Beat(Duration::from_secs(period_s));
        (job.beat.run_max, job.beat.is_run_max_stated) = (Duration::from_secs(100), true);
    });
    world.beat();
    world
}

impl World {
    fn beat(&mut self) {
        self.command(MonitorCommand::Beat { check: self.check(0), failure: None });
        self.run_for(1);
    }

    fn start(&mut self) {
        self.command(MonitorCommand::JobStart(self.check(0)));
        self.run_for(1);
    }

    fn is_at(&mut self, second: u64, state: CheckState) {
        self.run_for(second - self.second);
        assert_eq!(
            self.committed.state_of(&Subject::Check(self.check(0), None)),
            state,
            "at {second}"
        );
    }

    fn reason(&self) -> &str {
        &self.committed.incidents.last().unwrap().reason
    }
}

/// M23
#[test]
fn a_scheduled_job_is_late_a_grace_after_its_time_and_a_clock_that_is_ahead_does_no_harm() {
    let mut world = scheduled(1000);
    world.is_at(997, CheckState::Unknown);
    world.beat();
    world.is_at(1500, CheckState::Up);
    world.beat();
    world.is_at(2000 + GRACE_S - 2, CheckState::Up);
    world.is_at(2000 + GRACE_S + 5, CheckState::Down);
    assert_eq!(world.reason(), "no beat for a scheduled run (@every 1000 UTC)");
    world.beat();
    world.is_at(3000, CheckState::Up);
    assert_eq!(world.told(0), ["t0000 down", "t0000 up"]);
}

/// M23
#[test]
fn a_job_whose_clock_is_ahead_is_in_time_and_its_skipped_run_is_told() {
    shows(&[MonitorRule::EarlyBeat], || {
        for (grace, lead) in [(45, 20), (45, 29), (10, 9), (100, 10)] {
            let mut world = scheduled_with_grace(120, grace);
            for slot in [120, 240, 360] {
                world.run_for(slot - lead - world.second);
                world.beat();
            }
            world.is_at(480 + grace - 2, CheckState::Up);
            assert_eq!(world.told(0), NOTHING, "{lead} s early, with a grace of {grace} s");
            world.is_at(480 + grace + 5, CheckState::Down);
        }
    });
}

/// M23
#[test]
fn the_first_run_is_expected_although_the_check_was_added_just_before_its_slot() {
    let mut world = scheduled_with_grace(1000, 300);
    world.run_for(900 - world.second);
    for is_paused in [true, false] {
        world.edit(|config| check(config, 0).is_paused = is_paused);
        world.run_for(5);
    }
    world.is_at(1000 + 300 + 5, CheckState::Down);
}

/// M23
#[test]
fn a_late_beat_does_not_count_for_the_next_slot() {
    for (grace, delay) in [(45, 40), (10, 105), (45, 85), (45, 100), (100, 95), (120, 110)] {
        let mut world = scheduled_with_grace(120, grace);
        world.run_for(120 + delay - world.second);
        world.beat();
        world.is_at(240 + grace - 2, CheckState::Up);
        world.is_at(240 + grace + 5, CheckState::Down);
    }
}

/// M23
#[test]
fn an_early_job_is_in_time_again_after_a_skipped_run() {
    let mut world = scheduled_with_grace(120, 45);
    for slot in [120, 360, 480, 600] {
        world.run_for(slot - 20 - world.second);
        world.beat();
    }
    world.is_at(720, CheckState::Up);
    assert_eq!(world.told(0), ["t0000 down", "t0000 up"]);
}

#[test]
fn a_job_that_fails_anew_gets_the_new_reason_and_no_second_alert() {
    let mut world = periodic(1000);
    for reason in ["exit code 1", "exit code 2"] {
        let failure = Some(reason.into());
        world.command(MonitorCommand::Beat { check: world.check(0), failure });
        world.run_for(10);
        assert_eq!(world.reason(), reason);
    }
    assert_eq!(world.told(0), ["t0000 down"]);
}

/// M23
#[test]
fn a_new_master_knows_whether_the_job_has_run_although_a_beat_came_shortly_before_its_time() {
    shows(&[MonitorRule::ScheduledBeatRecorded], || {
        for (has_run, state) in [(true, CheckState::Up), (false, CheckState::Down)] {
            let mut world = scheduled(2000);
            world.run_for(1900 - world.second);
            world.beat();
            world.is_at(2010, CheckState::Up);
            if has_run {
                world.beat();
            }
            world.run_for(5);
            world.fail_over();
            world.is_at(1900 + 600 + GRACE_S + 5, state);
        }
    });
}

#[test]
fn a_frequent_schedule_is_not_committed_each_time_and_survives_a_failover() {
    let mut world = scheduled(60);
    world.beat();
    world.run_for(5);
    let recorded = world.committed.clone();
    for minute in 1..=6 {
        world.is_at(minute * 60 + 1, CheckState::Up);
        world.beat();
    }
    assert_eq!(world.committed, recorded);
    world.fail_over();
    world.is_at(7 * 60 + GRACE_S - 2, CheckState::Up);
    world.is_at(7 * 60 + GRACE_S + 5, CheckState::Down);
}

#[test]
fn a_master_without_the_time_zone_reports_that() {
    let mut world = scheduled(1000);
    world.beat();
    check(&mut world.config, 0).beat.schedule.as_mut().unwrap().calendar = None;
    world.is_at(30, CheckState::Down);
    assert!(world.reason().contains("no time zone UTC"));
}

/// M24
#[test]
fn a_run_that_outlasts_its_limit_is_down_until_a_result_also_after_a_failover_and_a_rename() {
    shows(&[MonitorRule::StartRecorded], || {
        let mut world = periodic(86_400);
        let began = world.second;
        world.start();
        world.command(MonitorCommand::JobLog { check: world.check(0), line: "copying".into() });
        world.run_for(40);
        world.fail_over();
        world.rename_check(0, Rename::Plain);
        world.is_at(began + 95, CheckState::Up);
        world.is_at(began + 105, CheckState::Down);
        assert!(world.reason().ends_with("1m 40s of the job's start; its last log line: copying"));
        world.start();
        world.is_at(began + 150, CheckState::Down);
        world.beat();
        world.is_at(began + 400, CheckState::Up);
    });
}

/// M24
#[test]
fn a_run_that_has_ended_is_not_awaited_by_the_next_master() {
    let mut world = periodic(86_400);
    world.start();
    world.run_for(50);
    world.beat();
    world.run_for(5);
    world.fail_over();
    world.run_for(200);
    assert_eq!(world.told(0), NOTHING);
}

/// M24
#[test]
fn a_running_job_is_not_late_but_starts_and_log_lines_replace_no_result() {
    let mut world = scheduled(1000);
    world.beat();
    world.is_at(1001, CheckState::Up);
    world.start();
    world.is_at(1250, CheckState::Up);
    world.beat();
    world.is_at(2000, CheckState::Up);
    shows(&[MonitorRule::FirstStartCounts], || {
        let mut world = periodic(60);
        for _ in 0..20 {
            world.start();
            world.command(MonitorCommand::JobLog { check: world.check(0), line: "again".into() });
            world.run_for(9);
        }
        assert_eq!(world.told(0), ["t0000 down"]);
    });
}

/// M24
#[test]
fn a_job_has_an_hour_from_its_first_start() {
    shows(&[MonitorRule::RunningIsNotLate, MonitorRule::FirstStartCounts], || {
        let mut world = with_job(|job| job.mode = CheckMode::Beat(Duration::from_secs(600)));
        world.beat();
        for second in [100, 500, 3690] {
            world.is_at(second, CheckState::Up);
            world.start();
        }
        world.is_at(3710, CheckState::Down);
    });
}

/// R255
#[test]
fn a_late_job_recovers_with_a_beat_and_not_with_a_longer_period() {
    let mut world = periodic(60);
    world.is_at(100, CheckState::Down);
    world.edit(|config| check(config, 0).mode = CheckMode::Beat(Duration::from_secs(600)));
    world.is_at(120, CheckState::Down);
    world.beat();
    world.is_at(130, CheckState::Up);
}

#[test]
fn frequent_starts_cause_few_commits_and_a_pause_forgets_a_run() {
    let mut world = periodic(60);
    let mut commits = 0;
    for step in [World::start, World::beat].iter().cycle().take(400) {
        let before = world.committed.clone();
        step(&mut world);
        commits += usize::from(world.committed != before);
    }
    assert!((1..=22).contains(&commits), "{commits}");
    world.start();
    world.edit(|config| check(config, 0).is_paused = true);
    world.run_for(200);
    world.edit(|config| check(config, 0).is_paused = false);
    world.run_for(30);
    assert_eq!(world.told(0), NOTHING);
}

/// Three voters, and a job with a period of 100 s that has just succeeded.
fn watched_job() -> WatchedWorld {
    let mut config = watching::config(3, 1);
    let job = check(&mut config, 0);
    (job.mode, job.nodes) = (CheckMode::Beat(Duration::from_secs(100)), [].into());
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
fn only_the_first_restart_postpones_a_missing_beat_once_all_voters_are_upgraded() {
    shows(&[MonitorRule::BeatBound], || {
        for (is_outdated, state) in [(false, CheckState::Down), (true, CheckState::Unknown)] {
            let mut world = watched_job();
            world.watchers[2].is_outdated = is_outdated;
            (0..3).for_each(|_| world.restart_all_and_run_for(40));
            assert_eq!(world.state(0), state);
        }
    });
}

/// M29
#[test]
fn a_job_that_beats_between_restarts_is_never_late() {
    shows(&[MonitorRule::BeatLiftsBound], || {
        let mut world = watched_job();
        for _ in 0..8 {
            world.restart_all_and_run_for(30);
            world.beat_and_run_for(30);
        }
        assert_eq!((world.state(0), world.told.len()), (CheckState::Up, 0));
    });
}

/// M29
#[test]
fn a_beat_that_became_overdue_while_no_node_ran_is_unknown_and_then_down() {
    shows(&[MonitorRule::AssumedBeatIsUnknown], || {
        let mut world = watched_job();
        (0..3).for_each(|node| world.crash(node));
        world.run_for(200);
        world.restart_all_and_run_for(10);
        assert_eq!(world.state(0), CheckState::Unknown);
        world.run_for(110);
        assert_eq!(world.state(0), CheckState::Down);
        world.restart_all_and_run_for(10);
        assert_eq!((world.state(0), world.told.len()), (CheckState::Down, 1));
    });
}

/// M29
#[test]
fn a_frequent_beat_stays_up_through_a_failover() {
    let mut world = watched_job();
    (0..5).for_each(|_| world.beat_and_run_for(40));
    world.crash(0);
    world.run_for(20);
    assert_eq!(world.state(0), CheckState::Up);
}

/// M29
#[test]
fn a_missing_beat_behind_a_failed_dependency_stays_unreachable_through_a_failover() {
    shows(&[MonitorRule::AssumedBeatIsUnknown], || {
        let mut config = config(3, 2, 1);
        let job = check(&mut config, 0);
        (job.mode, job.nodes) = (CheckMode::Beat(Duration::from_secs(60)), [].into());
        job.needs = [check_name(1)].into();
        let mut world = settled(3, config);
        world.beat();
        world.down_for(1, 100);
        world.fail_over();
        world.run_for(20);
        assert_eq!(world.state(0), CheckState::Unreachable);
    });
}
