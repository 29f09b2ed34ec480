//! What keeps a subject that fails often from ringing often, and from delaying others (M5, N4).

use std::time::Duration;

use quorate_protocol::time::LocalTime;

use super::{NOTHING, check, contact, settled, shows};
use crate::command::MonitorCommand;
use crate::config::CheckMode;
use crate::mutant::MonitorRule;
use crate::observation::{ProbeOutcome, ProbeResult};
use crate::policy::noise::{HOURLY_INCIDENTS_MAX, SUMMARY_INTERVAL};
use crate::probing::common_cause::CommonCause;
use crate::probing::schedule::ProbeSchedule;
use crate::tests::sim::world::{World, check_name, config};
use crate::time::Now;

/// One node, and a contact that people read.
fn with_phone(checks: usize) -> World {
    let mut config = config(1, checks, 1);
    contact(&mut config, 0).combine = Some(Duration::ZERO);
    settled(1, config)
}

/// Ends the incident of the first check by a pause, after which the check does not flap.
fn pause_briefly(world: &mut World) {
    for is_paused in [true, false] {
        world.edit(|config| check(config, 0).is_paused = is_paused);
        world.run_for(15);
    }
}

/// N4
#[test]
fn a_noisy_subject_gets_summaries_and_delays_no_other() {
    shows(&[MonitorRule::HourlyLimit, MonitorRule::LimitPerSubject], || {
        let mut world = with_phone(2);
        world.down_for(0, 15);
        (0..9).for_each(|_| pause_briefly(&mut world));
        world.down_for(1, 15);
        assert_eq!(world.told(0)[2 * HOURLY_INCIDENTS_MAX..], ["t0001 down"]);
        assert!(world.arrivals.drain(..).all(|it| !it.message.is_summary));
        world.up_for(0, SUMMARY_INTERVAL.as_secs());
        let messages = world.arrivals.iter().map(|it| &it.message);
        let sizes: Vec<_> = messages.map(|it| (it.notices.len(), it.is_summary)).collect();
        assert_eq!(sizes, [(10, true)]);
    });
}

/// R255
#[test]
fn an_outage_that_lasts_waits_for_no_summary() {
    shows(&[MonitorRule::LimitIsBounded, MonitorRule::PromptRecovery], || {
        let mut world = with_phone(1);
        world.down_for(0, 15);
        (0..HOURLY_INCIDENTS_MAX).for_each(|_| pause_briefly(&mut world));
        world.arrivals.clear();
        world.run_for(180);
        assert_eq!(world.told(0), ["t0000 down"]);
        world.up_for(0, 15);
        assert_eq!(world.told(0), ["t0000 down", "t0000 up"]);
        assert!(world.arrivals.iter().all(|it| !it.message.is_summary));
    });
}

/// M20
#[test]
fn the_warnings_of_a_check_do_not_delay_its_outage() {
    shows(&[MonitorRule::MessagesForOutages], || {
        let mut world = with_phone(1);
        world.targets[0].warns = true;
        (0..9).for_each(|_| pause_briefly(&mut world));
        world.down_for(0, 15);
        assert!(!world.arrivals.last().unwrap().message.notices[0].incident.is_warning);
    });
}

/// N4
#[test]
fn the_reminders_of_many_incidents_share_a_message() {
    shows(&[MonitorRule::RemindersTogether], || {
        let mut world = with_phone(10);
        contact(&mut world.config, 0).repeat = Some(Duration::from_secs(300));
        (0..10).for_each(|target| world.down_for(target, 20));
        world.run_for(800);
        let sizes: Vec<_> = world.arrivals.iter().map(|it| it.message.notices.len()).collect();
        assert_eq!(sizes[10..], [1, 10, 10]);
    });
}

/// M5
#[test]
fn a_check_that_fails_every_few_minutes_flaps_and_is_reported_when_it_stays_down() {
    shows(&[MonitorRule::SlowFlapping], || {
        for up_minutes in [2, 5, 12] {
            let mut world = with_phone(1);
            for _ in 0..8 {
                world.down_for(0, 60);
                world.up_for(0, up_minutes * 60);
            }
            assert_eq!(world.told(0)[4..], ["t0000 down"]);
            world.down_for(0, 140);
            assert_eq!(world.told(0)[5..], ["t0000 down"]);
        }
    });
}

/// A check that was restarted three times, and is up.
fn restarted(mut world: World) -> World {
    for _ in 0..3 {
        world.down_for(0, 20);
        world.up_for(0, 20);
    }
    world
}

/// M5
#[test]
fn a_flapping_check_is_not_escalated_while_it_is_up_and_its_outage_ends_with_its_last_failure() {
    shows(&[MonitorRule::QuietFlapping], || {
        let mut world = with_phone(1);
        contact(&mut world.config, 0).after = Duration::from_secs(60);
        let mut world = restarted(world);
        for is_open in [true, false] {
            let incident = &world.committed.incidents[2];
            let (since, ended) = incident.unplanned_span().unwrap();
            assert_eq!(incident.ended.is_none(), is_open);
            assert!((15..25).contains(&ended.unwrap().since(since).as_secs()));
            world.run_for(1800);
        }
        assert_eq!(world.told(0), NOTHING);
    });
}

/// M22
#[test]
fn restarts_during_planned_work_do_not_make_the_next_outage_flapping() {
    shows(&[MonitorRule::PlannedChanges], || {
        let mut world = with_phone(1);
        world.windows.insert(check_name(0));
        let mut world = restarted(world);
        world.windows.clear();
        world.down_for(0, 15);
        assert_eq!(world.told(0), ["t0000 down"]);
        assert!(!world.arrivals[0].message.notices[0].incident.is_flapping);
    });
}

/// N5, R255
#[test]
fn the_acknowledgement_of_flapping_covers_only_the_outage_during_which_it_was_given() {
    shows(&[MonitorRule::OneOutage, MonitorRule::RecoveryNeedsSuccess], || {
        for (is_down, told) in [(false, &["t0000 down"][..]), (true, &[])] {
            let mut world = restarted(with_phone(1));
            world.targets[0].is_down = is_down;
            world.run_for(15);
            world.command(MonitorCommand::Acknowledge { name: check_name(0), by: "anna".into() });
            world.down_for(0, 600);
            assert_eq!(world.told(0)[5..], *told);
            world.up_for(0, 20);
            assert_eq!(world.told(0)[5 + told.len()..], vec!["t0000 up"; 1 + told.len()]);
        }
    });
}

/// N5
#[test]
fn a_later_failure_of_a_flapping_check_can_be_acknowledged_too() {
    let mut world = restarted(with_phone(1));
    for _ in 0..2 {
        world.command(MonitorCommand::Acknowledge { name: check_name(0), by: "anna".into() });
        world.down_for(0, 15);
    }
    world.run_for(600);
    assert_eq!(world.told(0)[5..], NOTHING);
}

/// R255
#[test]
fn flapping_holds_an_outage_back_only_briefly_after_it_has_waited_behind_a_dependency() {
    shows(&[MonitorRule::HoldsOverlap], || {
        let mut world = with_phone(2);
        world.edit(|config| check(config, 1).needs = vec![check_name(0)]);
        for _ in 0..2 {
            world.down_for(1, 100);
            world.up_for(1, 20);
        }
        world.down_for(0, 20);
        world.down_for(1, 150);
        world.up_for(0, 45);
        let last = &world.arrivals.last().unwrap().message.notices[0].incident;
        assert!(last.subject.is_named(&check_name(1)) && last.ended.is_none() && !last.is_flapping);
    });
}

/// R255
#[test]
fn the_hourly_limit_does_not_hold_back_an_outage_that_has_waited_behind_a_dependency() {
    shows(&[MonitorRule::HoldsOverlap], || {
        let mut world = with_phone(2);
        world.down_for(0, 15);
        (1..HOURLY_INCIDENTS_MAX).for_each(|_| pause_briefly(&mut world));
        world.up_for(0, 15);
        world.edit(|config| check(config, 0).needs = vec![check_name(1)]);
        world.targets[1].is_down = true;
        world.down_for(0, 220);
        world.arrivals.clear();
        world.up_for(1, 30);
        assert_eq!(world.told(0), ["t0001 up", "t0000 down"]);
    });
}

/// The first check flaps and is up. It needs the second.
fn flapping_with_dependency() -> World {
    let mut world = with_phone(2);
    world.edit(|config| check(config, 0).needs = vec![check_name(1)]);
    let mut world = restarted(world);
    assert!(is_flapping(&world));
    world.arrivals.clear();
    world
}

fn is_flapping(world: &World) -> bool {
    world.committed.open_incidents().any(|it| it.is_flapping)
}

/// R255
#[test]
fn a_dependency_does_not_hold_back_a_failure_that_began_before_its_own() {
    let mut world = flapping_with_dependency();
    world.down_for(0, 15);
    world.down_for(1, 60);
    assert_eq!(world.told(0), ["t0001 down", "t0000 down"]);
}

/// R255
#[test]
fn flapping_does_not_end_behind_a_failed_dependency() {
    let mut world = flapping_with_dependency();
    world.targets[1].is_down = true;
    world.down_for(0, 600);
    assert!(is_flapping(&world));
    assert_eq!(world.told(0), ["t0001 down"]);
}

/// R255: a job has no votes that could show its failure.
#[test]
fn the_flapping_of_a_job_does_not_end_behind_a_failed_dependency() {
    let mut config = config(1, 2, 1);
    let job = check(&mut config, 1);
    job.mode = CheckMode::Beat(Duration::from_secs(60));
    job.nodes = [].into();
    job.needs = vec![check_name(0)];
    let mut world = settled(1, config);
    for failure in [Some("full"), None].repeat(3) {
        let failure = failure.map(str::to_owned);
        world.command(MonitorCommand::Beat { check: check_name(1), failure });
        world.run_for(20);
    }
    world.down_for(0, 600);
    assert!(is_flapping(&world));
}

/// R255: after the edit, one node reports a success while two are still confirming a failure.
#[test]
fn the_end_of_flapping_takes_the_votes_of_a_recovery() {
    let mut world = restarted(settled(3, config(3, 1, 1)));
    world.targets[0].hidden_from = vec![1, 2];
    world.edit(|config| check(config, 0).fails = 1000);
    world.run_for(300);
    assert!(is_flapping(&world));
    world.targets[0].hidden_from.clear();
    world.run_for(20);
    assert!(!is_flapping(&world));
}

/// R255: the only contact of the dependency was told of the flapping, but not of the next outage.
#[test]
fn earlier_flapping_of_a_dependency_explains_no_outage() {
    let mut config = config(1, 2, 2);
    check(&mut config, 0).notify.truncate(1);
    check(&mut config, 1).needs = vec![check_name(0)];
    let mut world = settled(1, config);
    for seconds in [100, 100, 20] {
        world.down_for(0, seconds);
        world.up_for(0, 20);
    }
    assert!(is_flapping(&world));
    assert_eq!(world.told(1), NOTHING);
    world.command(MonitorCommand::Acknowledge { name: check_name(0), by: "anna".into() });
    world.down_for(0, 90);
    assert_eq!(world.told(1), ["t0001 down"]);
}

/// R255
#[test]
fn the_pause_of_a_check_that_has_flapped_and_stayed_down_is_no_recovery() {
    let mut world = restarted(with_phone(1));
    world.down_for(0, 200);
    world.arrivals.clear();
    pause_briefly(&mut world);
    let ends = &world.arrivals[0].message.notices;
    let withdrawn: Vec<_> = ends.iter().map(|it| it.incident.is_withdrawn).collect();
    assert_eq!(withdrawn, [true, true]);
}

/// R255
#[test]
fn flapping_holds_an_outage_back_for_three_minutes_at_most_whatever_the_interval() {
    shows(&[MonitorRule::FlappingIsBounded], || {
        let mut config = config(1, 1, 1);
        check(&mut config, 0).every = Duration::from_secs(60);
        let mut world = settled(1, config);
        for _ in 0..2 {
            world.down_for(0, 120);
            world.up_for(0, 120);
        }
        world.down_for(0, 60 + 180 + 10);
        let notices = world.arrivals.iter().flat_map(|it| &it.message.notices).skip(4);
        let flapping: Vec<_> = notices.map(|it| it.incident.is_flapping).collect();
        assert_eq!(flapping, [true, false]);
        let spans = world.committed.incidents.iter().filter_map(|it| it.unplanned_span());
        assert_eq!(spans.count(), 3, "the public page shows each outage once");
    });
}

/// M30
#[test]
fn three_checks_that_fail_within_a_minute_cause_one_round_of_probes() {
    let mut cause = CommonCause::default();
    let changes =
        [(0, "a"), (1, "a"), (2, "b"), (70, "c"), (71, "a"), (72, "b"), (73, "d"), (140, "e")];
    let rounds = changes
        .into_iter()
        .filter(|(second, name)| cause.note_failure(&(*name).into(), LocalTime(second * 1000)));
    assert_eq!(rounds.collect::<Vec<_>>(), [(72, "b")]);
}

#[test]
fn a_node_whose_last_probe_could_not_run_probes_again_when_another_sees_a_failure() {
    let mut config = config(3, 1, 1);
    let now = Now::default();
    let check = check(&mut config, 0);
    let mut schedule = ProbeSchedule::new("shop", check, &check.nodes[0], now.local).unwrap();
    schedule.begin(now);
    schedule.finish(check, ProbeResult::new(ProbeOutcome::Error, "busy"), now);
    assert!(schedule.due() > Some(now.local));
    schedule.probe_early_unless(ProbeOutcome::Down, now.local);
    assert_eq!(schedule.due(), Some(now.local));
}
