//! Tests that a frequently failing check neither floods its contacts nor delays other alerts (M5,
//! N4).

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

/// Returns a single-node cluster whose only contact combines notices, as a phone does. The limits
/// on noisy checks apply only to such contacts, whose messages are read by people.
fn with_phone(checks: usize) -> World {
    let mut config = config(1, checks, 1);
    contact(&mut config, 0).combine = Some(Duration::ZERO);
    settled(1, config)
}

/// Pauses and resumes the first check. This ends the check's incident in a way that does not count
/// as flapping.
fn pause_briefly(world: &mut World) {
    for is_paused in [true, false] {
        world.edit(|config| check(config, 0).is_paused = is_paused);
        world.run_for(15);
    }
}

/// N4
#[test]
fn a_noisy_check_is_reported_in_summaries_and_does_not_delay_other_checks() {
    shows(&[MonitorRule::HourlyLimit, MonitorRule::LimitPerSubject], || {
        let mut world = with_phone(2);
        world.down_for(0, 15);
        (0..9).for_each(|_| pause_briefly(&mut world));

        // The noisy check has used up its hourly limit: `HOURLY_INCIDENTS_MAX` incidents were
        // reported, with two notices each. That limit must not hold back the alert about another
        // check.
        world.down_for(1, 15);
        assert_eq!(world.notices_for(0)[2 * HOURLY_INCIDENTS_MAX..], ["t0001 down"]);
        assert!(world.arrivals.drain(..).all(|it| !it.message.is_summary));

        // The summary has ten notices: an alert and a recovery for each of the five incidents that
        // exceeded the hourly limit.
        world.up_for(0, SUMMARY_INTERVAL.as_secs());
        let messages = world.arrivals.iter().map(|it| &it.message);
        let sizes: Vec<_> = messages.map(|it| (it.notices.len(), it.is_summary)).collect();
        assert_eq!(sizes, [(10, true)]);
    });
}

/// R255
#[test]
fn a_lasting_outage_does_not_wait_for_the_next_summary() {
    shows(&[MonitorRule::LimitIsBounded, MonitorRule::PromptRecovery], || {
        let mut world = with_phone(1);
        world.down_for(0, 15);
        (0..HOURLY_INCIDENTS_MAX).for_each(|_| pause_briefly(&mut world));
        world.arrivals.clear();

        world.run_for(180);
        assert_eq!(world.notices_for(0), ["t0000 down"]);

        world.up_for(0, 15);
        assert_eq!(world.notices_for(0), ["t0000 down", "t0000 up"]);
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
        contact(&mut world.config, 0).repeat = Some(Duration::from_mins(5));
        (0..10).for_each(|target| world.down_for(target, 20));
        world.run_for(800);

        // The first ten messages are the separate alerts. The first reminder is sent alone, and
        // each later message carries the reminders for all ten incidents.
        let sizes: Vec<_> = world.arrivals.iter().map(|it| it.message.notices.len()).collect();
        assert_eq!(sizes[10..], [1, 10, 10]);
    });
}

/// M5
#[test]
fn a_check_that_fails_every_few_minutes_is_flapping_and_alerts_if_it_stays_down() {
    shows(&[MonitorRule::SlowFlapping], || {
        for up_minutes in [2, 5, 12] {
            let mut world = with_phone(1);
            for _ in 0..8 {
                world.down_for(0, 60);
                world.up_for(0, up_minutes * 60);
            }
            // The first two outages caused four notices. The fifth notice reports the flapping, and
            // the later outages cause none.
            assert_eq!(world.notices_for(0)[4..], ["t0000 down"]);

            world.down_for(0, 140);
            assert_eq!(world.notices_for(0)[5..], ["t0000 down"]);
        }
    });
}

/// Takes the first target down and up three times, which normally makes its check count as
/// flapping. A contact then has five notices: two alerts, two recoveries, and one about the
/// flapping.
fn after_three_outages(mut world: World) -> World {
    for _ in 0..3 {
        world.down_for(0, 20);
        world.up_for(0, 20);
    }
    world
}

/// M5
#[test]
fn a_flapping_check_is_not_escalated_while_up_and_its_downtime_ends_at_the_recovery() {
    shows(&[MonitorRule::QuietFlapping], || {
        let mut world = with_phone(1);
        contact(&mut world.config, 0).after = Duration::from_mins(1);
        let mut world = after_three_outages(world);

        // The third incident reports the flapping. Its downtime is the 20 s of the last outage,
        // both while the incident is open and after it has ended.
        for is_open in [true, false] {
            let incident = &world.committed.incidents[2];
            let (since, ended) = incident.unplanned_span().unwrap();
            assert_eq!(incident.ended.is_none(), is_open);
            assert!((15..25).contains(&ended.unwrap().since(since).as_secs()));
            world.run_for(1800);
        }
        assert_eq!(world.notices_for(0), NOTHING);
    });
}

/// M22
#[test]
fn restarts_during_planned_work_do_not_make_the_next_outage_flapping() {
    shows(&[MonitorRule::PlannedChanges], || {
        let mut world = with_phone(1);
        world.windows.insert(check_name(0));
        let mut world = after_three_outages(world);
        world.windows.clear();

        world.down_for(0, 15);
        assert_eq!(world.notices_for(0), ["t0000 down"]);
        assert!(!world.arrivals[0].message.notices[0].incident.is_flapping);
    });
}

/// N5, R255
#[test]
fn acknowledging_a_flapping_check_covers_only_the_current_outage() {
    shows(&[MonitorRule::OneOutage, MonitorRule::RecoveryNeedsSuccess], || {
        // The operator acknowledges the flapping incident, and the target then stays down for a
        // long time. If the target was already down when the operator did so (`is_down`), no alert
        // is expected. Otherwise this is a new outage, and causes an alert. `expected` lists the
        // notices after the first five, which `after_three_outages` has caused.
        for (is_down, expected) in [(false, &["t0000 down"][..]), (true, &[])] {
            let mut world = after_three_outages(with_phone(1));
            world.targets[0].is_down = is_down;
            world.run_for(15);

            world.command(MonitorCommand::Acknowledge { name: check_name(0), by: "anna".into() });
            world.down_for(0, 600);
            assert_eq!(world.notices_for(0)[5..], *expected);

            // The contact gets one recovery notice for the flapping incident. If the long outage
            // caused an alert of its own, a second recovery notice follows.
            world.up_for(0, 20);
            assert_eq!(
                world.notices_for(0)[5 + expected.len()..],
                vec!["t0000 up"; 1 + expected.len()]
            );
        }
    });
}

/// N5
#[test]
fn a_later_failure_of_a_flapping_check_can_be_acknowledged_too() {
    let mut world = after_three_outages(with_phone(1));
    for _ in 0..2 {
        world.command(MonitorCommand::Acknowledge { name: check_name(0), by: "anna".into() });
        world.down_for(0, 15);
    }

    world.run_for(600);
    assert_eq!(world.notices_for(0)[5..], NOTHING);
}

/// R255
#[test]
fn flapping_only_briefly_delays_an_alert_that_a_dependency_has_already_delayed() {
    shows(&[MonitorRule::HoldsOverlap], || {
        let mut world = with_phone(2);
        world.edit(|config| check(config, 1).needs = vec![check_name(0)]);

        // The dependent check has two outages, so a third one would count as flapping.
        for _ in 0..2 {
            world.down_for(1, 100);
            world.up_for(1, 20);
        }

        // The third outage begins while the dependency is down, and outlasts the dependency's
        // outage.
        world.down_for(0, 20);
        world.down_for(1, 150);
        world.up_for(0, 45);

        let last = &world.arrivals.last().unwrap().message.notices[0].incident;
        assert!(last.subject.is_named(&check_name(1)));
        assert!(last.ended.is_none());
        assert!(!last.is_flapping);
    });
}

/// R255
#[test]
fn the_hourly_limit_does_not_delay_an_alert_that_a_dependency_has_already_delayed() {
    shows(&[MonitorRule::HoldsOverlap], || {
        let mut world = with_phone(2);
        // Give the first check as many incidents as the hourly limit allows. Each pause ends one
        // incident, and the next one opens when the check resumes.
        world.down_for(0, 15);
        (1..HOURLY_INCIDENTS_MAX).for_each(|_| pause_briefly(&mut world));
        world.up_for(0, 15);

        // The check fails again. For 220 s, its dependency is down too and explains the failure.
        world.edit(|config| check(config, 0).needs = vec![check_name(1)]);
        world.targets[1].is_down = true;
        world.down_for(0, 220);

        world.arrivals.clear();
        world.up_for(1, 30);
        assert_eq!(world.notices_for(0), ["t0001 up", "t0000 down"]);
    });
}

/// Returns a cluster whose first check is flapping but currently up. That check depends on the
/// second check.
fn flapping_with_dependency() -> World {
    let mut world = with_phone(2);
    world.edit(|config| check(config, 0).needs = vec![check_name(1)]);
    let mut world = after_three_outages(world);

    assert!(is_flapping(&world));
    world.arrivals.clear();
    world
}

fn is_flapping(world: &World) -> bool {
    world.committed.open_incidents().any(|it| it.is_flapping)
}

/// R255
#[test]
fn a_failed_dependency_does_not_suppress_a_failure_that_began_earlier() {
    let mut world = flapping_with_dependency();
    world.down_for(0, 15);
    world.down_for(1, 60);
    assert_eq!(world.notices_for(0), ["t0001 down", "t0000 down"]);
}

/// R255
#[test]
fn flapping_does_not_end_while_a_dependency_is_down() {
    let mut world = flapping_with_dependency();
    world.targets[1].is_down = true;
    world.down_for(0, 600);
    assert!(is_flapping(&world));
    assert_eq!(world.notices_for(0), ["t0001 down"]);
}

/// R255: the same test as the previous one, but for a job. A job is not probed, so the master
/// cannot use probe results to tell whether it is still failing.
#[test]
fn the_flapping_of_a_job_does_not_end_while_a_dependency_is_down() {
    let mut config = config(1, 2, 1);
    let job = check(&mut config, 1);
    job.mode = CheckMode::Beat(Duration::from_mins(1));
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

/// R255: the success of node 0 alone must not end the flapping. Nodes 1 and 2 cannot reach the
/// target, but report nothing, because the test makes them wait for 1000 failed probes in a row
/// (`fails`).
#[test]
fn flapping_ends_only_when_enough_nodes_confirm_a_recovery() {
    let mut world = after_three_outages(settled(3, config(3, 1, 1)));
    world.targets[0].hidden_from = vec![1, 2];
    world.edit(|config| check(config, 0).fails = 1000);
    world.run_for(300);
    assert!(is_flapping(&world));

    world.targets[0].hidden_from.clear();
    world.run_for(20);
    assert!(!is_flapping(&world));
}

/// R255: check 1 depends on check 0, which is flapping. Because of the flapping, the next outage of
/// check 0 is not reported to anyone. An unreported outage must not suppress the alert about check
/// 1.
#[test]
fn earlier_flapping_of_a_dependency_does_not_suppress_the_alert_of_a_dependent_check() {
    let mut config = config(1, 2, 2);
    check(&mut config, 0).notify.truncate(1);
    check(&mut config, 1).needs = vec![check_name(0)];
    let mut world = settled(1, config);

    for seconds in [100, 100, 20] {
        world.down_for(0, seconds);
        world.up_for(0, 20);
    }
    assert!(is_flapping(&world));
    assert_eq!(world.notices_for(1), NOTHING);

    world.command(MonitorCommand::Acknowledge { name: check_name(0), by: "anna".into() });
    world.down_for(0, 90);
    assert_eq!(world.notices_for(1), ["t0001 down"]);
}

/// R255
#[test]
fn pausing_a_check_that_flapped_and_stayed_down_is_not_reported_as_a_recovery() {
    let mut world = after_three_outages(with_phone(1));
    world.down_for(0, 200);
    world.arrivals.clear();

    pause_briefly(&mut world);
    // The flapping incident and the incident about the lasting outage are both withdrawn: they end
    // without a recovery.
    let ends = &world.arrivals[0].message.notices;
    let withdrawn: Vec<_> = ends.iter().map(|it| it.incident.is_withdrawn).collect();
    assert_eq!(withdrawn, [true, true]);
}

/// R255
#[test]
fn flapping_delays_an_alert_by_at_most_three_minutes_for_any_probe_interval() {
    shows(&[MonitorRule::FlappingIsBounded], || {
        let mut config = config(1, 1, 1);
        check(&mut config, 0).every = Duration::from_mins(1);
        let mut world = settled(1, config);

        for _ in 0..2 {
            world.down_for(0, 120);
            world.up_for(0, 120);
        }

        // Run for one probe interval (60 s), plus the longest delay that flapping may cause (180
        // s), plus the time for delivery (10 s). The first four notices are about the two earlier
        // outages, and are skipped.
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
    // Each entry is the second of a failure and the name of the check. An extra round of probes
    // starts when three different checks have failed within a minute, which first happens at second
    // 72. Second 73 starts no round, because rounds are at least a minute apart.
    let failures =
        [(0, "a"), (1, "a"), (2, "b"), (70, "c"), (71, "a"), (72, "b"), (73, "d"), (140, "e")];
    let mut rounds = Vec::new();
    for (second, name) in failures {
        let starts_round = cause.note_failure(&name.into(), LocalTime(second * 1000));
        if starts_round {
            rounds.push((second, name));
        }
    }

    assert_eq!(rounds, [(72, "b")]);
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
