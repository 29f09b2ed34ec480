//! Warnings and planned work (M19-M22).

use std::time::Duration;

use super::{NOTHING, check, contact, settled, shows};
use crate::command::MonitorCommand;
use crate::config::{CheckMode, Severity};
use crate::message::Notice;
use crate::mutant::MonitorRule;
use crate::observation::{ProbeOutcome, ProbeResult};
use crate::record::{CheckState, OPEN_MAX};
use crate::tests::sim::edits::Rename;
use crate::tests::sim::world::{World, check_name, config, index_of, true_time};

impl World {
    fn warns_for(&mut self, target: usize, seconds: u64) {
        (self.targets[target].is_down, self.targets[target].warns) = (false, true);
        self.run_for(seconds);
    }

    fn well_for(&mut self, target: usize, seconds: u64) {
        self.targets[target].warns = false;
        self.up_for(target, seconds);
    }

    /// Each message to the first contact, such as `down critical: warning to down`.
    fn changes(&self) -> Vec<String> {
        let line = |it: &Notice| {
            let before = it.previous_state().word();
            let after = it.state().word();
            format!("{} {}: {before} to {after}", it.kind.word(), it.incident.severity.word())
        };
        let messages = self.arrivals.iter().filter(|it| index_of(&it.message.contact) == 0);
        messages.map(|it| Vec::from_iter(it.message.notices.iter().map(line)).join(", ")).collect()
    }

    fn silence(&mut self, check: usize, seconds: u64) {
        let check = Some(check_name(check));
        let by = "anna".to_owned();
        self.command(MonitorCommand::Silence { check, for_ms: seconds * 1000, by });
        self.run_for(3);
    }

    fn planned(&self) -> Vec<String> {
        let windows = self.windows.clone();
        let now = true_time(self.second);
        let planned = self.committed.planned_work(&self.config, windows, now);
        planned.iter().map(ToString::to_string).collect()
    }
}

const WARNS: &str = "down warning: up to warning";
const FAILS: &str = "down critical: warning to down";
const WARNS_AGAIN: &str = "up critical: down to warning";
const IS_WELL: &str = "up warning: warning to up";

/// M19, M20
#[test]
fn a_warning_an_outage_and_their_ends_are_one_message_each_through_failovers() {
    shows(&[MonitorRule::WarningIsUp, MonitorRule::RecoveryToWarning], || {
        let mut config = config(3, 1, 2);
        contact(&mut config, 1).combine = Some(Duration::from_secs(3));
        let mut world = settled(3, config);
        type Step = fn(&mut World, usize, u64);
        let steps: [(Step, _); 4] = [
            (World::warns_for, CheckState::Warning),
            (World::down_for, CheckState::Down),
            (World::warns_for, CheckState::Warning),
            (World::well_for, CheckState::Up),
        ];
        for (count, (step, state)) in steps.into_iter().enumerate() {
            step(&mut world, 0, 20);
            world.restart(count % 3);
            world.elect((count + 1) % 3);
            world.run_for(20);
            assert_eq!((world.state(0), world.changes().len()), (state, count + 1));
            assert_eq!(world.told(1), world.told(0), "people are told what programs are");
        }
        assert_eq!(world.changes(), [WARNS, FAILS, WARNS_AGAIN, IS_WELL]);
    });
}

/// M20
#[test]
fn an_outage_that_ends_in_a_new_warning_or_with_an_old_one_is_one_message() {
    let mut world = settled(3, config(3, 1, 1));
    world.down_for(0, 20);
    world.warns_for(0, 20);
    world.down_for(0, 20);
    world.well_for(0, 20);
    let turns = format!("{WARNS_AGAIN}, down warning: down to warning");
    let ends = format!("{IS_WELL}, up critical: down to up");
    assert_eq!(world.changes(), ["down critical: up to down", &turns, FAILS, &ends]);
}

/// M20
#[test]
fn the_one_node_that_still_gets_an_answer_raises_no_warning_during_an_outage() {
    shows(&[MonitorRule::WarningWaitsForOutage], || {
        let mut world = settled(3, config(3, 1, 1));
        world.targets[0].hidden_from = vec![0, 1];
        world.run_for(20);
        world.warns_for(0, 30);
        assert_eq!((world.state(0), world.committed.incidents.len()), (CheckState::Down, 1));
    });
}

/// M19
#[test]
fn a_target_that_is_slow_for_one_node_is_up() {
    shows(&[MonitorRule::WarningMajority], || {
        let mut world = settled(3, config(3, 1, 1));
        world.targets[0].slow_for = vec![1];
        world.run_for(30);
        assert_eq!((world.state(0), world.changes().len()), (CheckState::Up, 0));
        world.targets[0].hidden_from = vec![2];
        world.run_for(30);
        assert_eq!(world.state(0), CheckState::Warning);
    });
}

/// M19
#[test]
fn a_node_that_lags_behind_a_recovery_does_not_second_a_warning() {
    shows(&[MonitorRule::LaggingFailureIsNoWarning], || {
        for slow in 0..3 {
            let mut config = config(3, 1, 1);
            check(&mut config, 0).rises = 3;
            let mut world = settled(3, config);
            world.down_for(0, 20);
            world.targets[0].slow_for = vec![slow];
            world.targets[0].glitches[(slow + 1) % 3] = 1;
            world.up_for(0, 20);
            assert_eq!(world.told(0), ["t0000 down", "t0000 up"]);
        }
    });
}

/// M19
#[test]
fn a_target_that_alternates_between_slow_and_failing_is_not_up() {
    shows(&[MonitorRule::MixedStreak], || {
        let mut world = settled(3, config(3, 1, 1));
        world.targets[0].fails_by_turns = true;
        world.warns_for(0, 30);
        assert_eq!(world.changes(), [WARNS]);
    });
}

/// M20
#[test]
fn a_warning_is_neither_repeated_nor_escalated_during_an_outage() {
    shows(&[MonitorRule::QuietWarning], || {
        let mut config = config(3, 1, 2);
        contact(&mut config, 0).repeat = Some(Duration::from_secs(60));
        contact(&mut config, 1).after = Duration::from_secs(60);
        let mut world = settled(3, config);
        world.warns_for(0, 40);
        world.down_for(0, 50);
        assert_eq!((world.changes(), world.told(1).len()), (vec![WARNS.into(), FAILS.into()], 0));
        world.warns_for(0, 15);
        assert_eq!(world.told(1), ["t0000 down"]);
    });
}

/// M20
#[test]
fn acknowledging_a_warning_does_not_acknowledge_the_outage_that_follows() {
    let mut config = config(3, 1, 1);
    contact(&mut config, 0).repeat = Some(Duration::from_secs(30));
    let mut world = settled(3, config);
    world.warns_for(0, 20);
    world.command(MonitorCommand::Acknowledge { name: check_name(0), by: "anna".into() });
    world.down_for(0, 50);
    assert_eq!(world.changes(), [WARNS, FAILS, "still-down critical: down to down"]);
}

/// M20
#[test]
fn a_dependency_that_warns_does_not_hide_the_outage_behind_it() {
    let mut config = config(3, 2, 1);
    check(&mut config, 1).needs = vec![check_name(0)];
    let mut world = settled(3, config);
    world.warns_for(0, 20);
    world.down_for(1, 30);
    assert_eq!([world.state(0), world.state(1)], [CheckState::Warning, CheckState::Down]);
}

/// M20
#[test]
fn as_many_warnings_as_may_be_open_leave_room_for_an_outage() {
    shows(&[MonitorRule::RoomForOutages], || {
        let mut world = settled(1, config(1, OPEN_MAX, 0));
        world.targets.iter_mut().for_each(|target| target.warns = true);
        world.run_for(10);
        world.down_for(7, 10);
        assert_eq!(world.committed.open_incidents().count(), OPEN_MAX + 1);
    });
}

/// M19
#[test]
fn a_warning_that_comes_and_goes_is_one_flapping_incident_and_an_outage_is_still_told() {
    let mut world = settled(3, config(3, 1, 1));
    for _ in 0..12 {
        world.warns_for(0, 6);
        world.well_for(0, 6);
    }
    assert_eq!(world.changes(), [WARNS, IS_WELL, WARNS, IS_WELL, WARNS]);
    world.down_for(0, 10);
    assert!(world.changes()[5].starts_with("down critical"), "{:?}", world.changes());
}

/// M19
#[test]
fn a_warning_keeps_its_severity_and_its_key_through_a_rename() {
    let mut config = config(3, 1, 1);
    let policy = check(&mut config, 0);
    (policy.severity, policy.mode) = (Severity::Info, CheckMode::EachNode);
    let mut world = settled(3, config);
    world.targets[0].slow_for = vec![1];
    world.run_for(20);
    world.rename_check(0, Rename::Plain);
    world.run_for(20);
    world.targets[0].slow_for.clear();
    world.run_for(20);
    assert_eq!(world.changes(), ["down info: up to warning", "up info: warning to up"]);
}

/// M21
#[test]
fn a_warning_is_an_outage_until_all_voters_are_upgraded() {
    shows(&[MonitorRule::WarningsAfterUpgrade], || {
        let mut world = settled(3, config(3, 1, 1));
        world.learn_releases(Some(false));
        world.warns_for(0, 20);
        world.elect(1);
        world.run_for(20);
        assert_eq!(world.changes(), ["down critical: up to down"]);
        world.learn_releases(Some(true));
        world.run_for(20);
        assert_eq!((world.state(0), world.changes().len()), (CheckState::Warning, 2));
    });
}

/// M21
#[test]
fn an_earlier_release_reads_a_warning_as_the_failure_that_it_would_have_found() {
    let warning = ProbeResult::new(ProbeOutcome::Warning, "slow");
    let sent = serde_json::to_string(&warning).unwrap();
    assert_eq!(sent, r#"{"outcome":"down","reason":"slow","latency_us":0,"is_warning":true}"#);
    assert_eq!(serde_json::from_str::<ProbeResult>(&sent).unwrap(), warning);
    let earlier = r#"{"outcome":"down","reason":"slow","latency_us":0}"#;
    assert_eq!(serde_json::from_str::<ProbeResult>(earlier).unwrap().outcome, ProbeOutcome::Down);
}

/// M22
#[test]
fn an_outage_within_a_window_is_planned_until_it_outlasts_it() {
    shows(&[MonitorRule::PlannedIncident, MonitorRule::Overrun], || {
        let mut world = settled(3, config(3, 2, 1));
        world.windows = [check_name(0), check_name(1)].into();
        world.down_for(0, 20);
        world.up_for(0, 20);
        world.down_for(1, 20);
        world.fail_over();
        world.run_for(20);
        assert_eq!(world.told(0), NOTHING);
        world.windows.clear();
        let end = true_time(world.second + 1);
        world.run_for(10);
        let since = world.committed.incidents.iter().map(|it| Some(it.unplanned_span()?.0));
        assert_eq!(since.collect::<Vec<_>>(), [None, Some(end)]);
        assert_eq!(world.told(0), ["t0001 down"]);
    });
}

/// M22
#[test]
fn a_silence_is_planned_work_unless_the_outage_came_first() {
    shows(&[MonitorRule::PlannedIncident], || {
        let mut world = settled(3, config(3, 2, 1));
        world.down_for(0, 20);
        (0..2).for_each(|check| world.silence(check, 100));
        world.down_for(1, 20);
        assert_eq!(world.planned(), ["t0001"]);
        world.run_for(100);
        assert_eq!(world.planned(), NOTHING);
    });
}

/// M22
#[test]
fn a_check_that_is_unreachable_only_because_of_planned_work_is_part_of_it() {
    let mut config = config(3, 3, 1);
    check(&mut config, 2).needs = vec![check_name(0), check_name(1)];
    let mut world = settled(3, config);
    world.silence(0, 1000);
    world.run_for(20);
    assert_eq!(world.planned(), ["t0000"]);
    // In this world a check that needs others fails with the first.
    world.down_for(0, 20);
    assert_eq!(world.state(2), CheckState::Unreachable);
    assert_eq!(world.planned(), ["t0000", "t0002"]);
    world.down_for(1, 20);
    assert_eq!(world.planned(), ["t0000"]);
}

/// N5
#[test]
fn the_silence_of_a_group_covers_its_checks_and_no_others() {
    let mut config = config(3, 3, 1);
    (1..3).for_each(|index| check(&mut config, index).group = Some("web".into()));
    let mut world = settled(3, config);
    let silence =
        |for_ms| MonitorCommand::SilenceGroup { group: "web".into(), for_ms, by: "a".into() };
    world.command(silence(3_600_000));
    (0..3).for_each(|target| world.down_for(target, 15));
    assert_eq!(world.told(0), ["t0000 down"]);
    world.command(silence(0));
    world.run_for(10);
    assert_eq!(world.told(0).len(), 3);
}

/// M32
#[test]
fn a_second_cause_of_a_warning_is_told_once() {
    shows(&[MonitorRule::NewCause], || {
        let mut world = settled(3, config(3, 1, 1));
        world.targets[0].warns = true;
        for expires in [false, true, false, true] {
            world.targets[0].expires = expires;
            world.run_for(1000);
        }
        assert_eq!(world.told(0), ["t0000 down", "t0000 still-down"]);
        assert_eq!(&*world.committed.incidents[0].reason, "it expires; slow");
    });
}
