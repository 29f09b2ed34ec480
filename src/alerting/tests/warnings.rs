//! Tests of warnings, and of planned work such as maintenance windows and silences (M19-M22).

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
    /// Makes `target` respond with a warning, and runs for `seconds`.
    fn warns_for(&mut self, target: usize, seconds: u64) {
        self.targets[target].is_down = false;
        self.targets[target].warns = true;
        self.run_for(seconds);
    }

    /// Makes `target` respond without a warning, and runs for `seconds`.
    fn healthy_for(&mut self, target: usize, seconds: u64) {
        self.targets[target].warns = false;
        self.up_for(target, seconds);
    }

    /// Returns one line for each message that the first contact has received. A notice is formatted
    /// as its kind, its severity and the change of state, such as `down critical: warning to down`.
    fn changes(&self) -> Vec<String> {
        let line = |notice: &Notice| {
            let before = notice.previous_state().word();
            let after = notice.state().word();
            format!(
                "{} {}: {before} to {after}",
                notice.kind.word(),
                notice.incident.severity.word()
            )
        };

        let messages = self.arrivals.iter().filter(|it| index_of(&it.message.contact) == 0);
        messages.map(|it| Vec::from_iter(it.message.notices.iter().map(line)).join(", ")).collect()
    }

    /// Silences a check for `seconds`, and runs until the silence is committed.
    fn silence(&mut self, check: usize, seconds: u64) {
        let check = Some(check_name(check));
        let by = "anna".to_owned();
        self.command(MonitorCommand::Silence { check, for_ms: seconds * 1000, by });
        self.run_for(3);
    }

    /// Returns the names of the checks that are currently covered by planned work, such as a
    /// maintenance window or a silence.
    fn planned(&self) -> Vec<String> {
        let windows = self.windows.clone();
        let now = true_time(self.second);
        let planned = self.committed.planned_work(&self.config, windows, now);
        planned.iter().map(ToString::to_string).collect()
    }
}

// The messages for the usual changes of state, as `World::changes` formats them: `KIND SEVERITY:
// OLD_STATE to NEW_STATE`. The kind is `down` for an alert, and `up` for a recovery.
const WARNS: &str = "down warning: up to warning";
const FAILS: &str = "down critical: warning to down";
const WARNS_AGAIN: &str = "up critical: down to warning";
const WARNING_ENDS: &str = "up warning: warning to up";

/// M19, M20
#[test]
fn each_change_between_up_warning_and_down_is_one_message_despite_failovers() {
    shows(&[MonitorRule::WarningIsUp, MonitorRule::RecoveryToWarning], || {
        let mut config = config(3, 1, 2);
        contact(&mut config, 1).combine = Some(Duration::from_secs(3));
        let mut world = settled(3, config);

        type Step = fn(&mut World, usize, u64);
        let steps: [(Step, _); 4] = [
            (World::warns_for, CheckState::Warning),
            (World::down_for, CheckState::Down),
            (World::warns_for, CheckState::Warning),
            (World::healthy_for, CheckState::Up),
        ];

        // After each change of the target, the master crashes and the next node takes over.
        for (count, (step, state)) in steps.into_iter().enumerate() {
            step(&mut world, 0, 20);
            world.restart(count % 3);
            world.elect((count + 1) % 3);
            world.run_for(20);

            assert_eq!((world.state(0), world.changes().len()), (state, count + 1));
            assert_eq!(
                world.notices_for(1),
                world.notices_for(0),
                "a contact with combined messages gets the same notices"
            );
        }

        assert_eq!(world.changes(), [WARNS, FAILS, WARNS_AGAIN, WARNING_ENDS]);
    });
}

/// M20
#[test]
fn the_end_of_an_outage_shares_one_message_with_the_start_or_end_of_a_warning() {
    let mut world = settled(3, config(3, 1, 1));
    world.down_for(0, 20);
    world.warns_for(0, 20);
    world.down_for(0, 20);
    world.healthy_for(0, 20);

    let starts_warning = format!("{WARNS_AGAIN}, down warning: down to warning");
    let ends_both = format!("{WARNING_ENDS}, up critical: down to up");
    assert_eq!(world.changes(), ["down critical: up to down", &starts_warning, FAILS, &ends_both]);
}

/// M20
#[test]
fn the_only_node_that_still_gets_a_response_raises_no_warning_during_an_outage() {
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

        // One node finds the target slow, and another cannot reach it. Together they are a
        // majority, so the check goes into the warning state.
        world.targets[0].hidden_from = vec![2];
        world.run_for(30);
        assert_eq!(world.state(0), CheckState::Warning);
    });
}

/// M19
#[test]
fn a_stale_failure_from_before_a_recovery_does_not_count_toward_a_warning() {
    shows(&[MonitorRule::LaggingFailureIsNoWarning], || {
        for slow in 0..3 {
            let mut config = config(3, 1, 1);
            check(&mut config, 0).rises = 3;
            let mut world = settled(3, config);
            world.down_for(0, 20);

            // The target recovers, but responds slowly to node `slow`. A second node has one more
            // failed probe, and so still reports "down". In the vote on a warning, a failure
            // normally counts as a yes. This outdated one must not count, or the two nodes would
            // form a majority and raise a warning.
            world.targets[0].slow_for = vec![slow];
            world.targets[0].glitches[(slow + 1) % 3] = 1;
            world.up_for(0, 20);
            assert_eq!(world.notices_for(0), ["t0000 down", "t0000 up"]);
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
        contact(&mut config, 0).repeat = Some(Duration::from_mins(1));
        contact(&mut config, 1).after = Duration::from_mins(1);
        let mut world = settled(3, config);

        world.warns_for(0, 40);
        world.down_for(0, 50);
        assert_eq!(
            (world.changes(), world.notices_for(1).len()),
            (vec![WARNS.into(), FAILS.into()], 0)
        );

        world.warns_for(0, 15);
        assert_eq!(world.notices_for(1), ["t0000 down"]);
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
fn an_outage_can_open_even_at_the_limit_of_open_warnings() {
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
fn a_flapping_warning_is_one_incident_and_an_outage_is_still_reported() {
    let mut world = settled(3, config(3, 1, 1));
    for _ in 0..12 {
        world.warns_for(0, 6);
        world.healthy_for(0, 6);
    }
    // The target changed state 24 times, but only five messages were sent. The fifth reports that
    // the target is flapping, and later changes are not reported.
    assert_eq!(world.changes(), [WARNS, WARNING_ENDS, WARNS, WARNING_ENDS, WARNS]);

    world.down_for(0, 10);
    assert!(world.changes()[5].starts_with("down critical"), "{:?}", world.changes());
}

/// M19
#[test]
fn a_warning_keeps_its_severity_and_its_key_through_a_rename() {
    let mut config = config(3, 1, 1);
    let policy = check(&mut config, 0);
    policy.severity = Severity::Info;
    policy.mode = CheckMode::EachNode;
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
fn a_warning_is_serialized_as_a_failure_with_a_flag() {
    let warning = ProbeResult::new(ProbeOutcome::Warning, "slow");
    let sent = serde_json::to_string(&warning).unwrap();
    assert_eq!(sent, r#"{"outcome":"down","reason":"slow","latency_us":0,"is_warning":true}"#);
    assert_eq!(serde_json::from_str::<ProbeResult>(&sent).unwrap(), warning);

    let failure = r#"{"outcome":"down","reason":"slow","latency_us":0}"#;
    assert_eq!(serde_json::from_str::<ProbeResult>(failure).unwrap().outcome, ProbeOutcome::Down);
}

/// M22
#[test]
fn an_outage_counts_as_planned_only_until_its_maintenance_window_ends() {
    shows(&[MonitorRule::PlannedIncident, MonitorRule::Overrun], || {
        let mut world = settled(3, config(3, 2, 1));
        world.windows = [check_name(0), check_name(1)].into();

        // Target 0 fails and recovers within its maintenance window. Target 1 fails and stays down.
        world.down_for(0, 20);
        world.up_for(0, 20);
        world.down_for(1, 20);
        world.fail_over();
        world.run_for(20);
        assert_eq!(world.notices_for(0), NOTHING);

        world.windows.clear();
        let end = true_time(world.second + 1);
        world.run_for(10);
        // Only the incident of target 1 counts as unplanned downtime, and only from the end of the
        // maintenance window.
        let spans = world.committed.incidents.iter().map(|it| it.unplanned_span());
        let unplanned_since: Vec<_> = spans.map(|span| span.map(|(since, _)| since)).collect();
        assert_eq!(unplanned_since, [None, Some(end)]);
        assert_eq!(world.notices_for(0), ["t0001 down"]);
    });
}

/// M22
#[test]
fn an_outage_during_a_silence_is_planned_unless_it_began_before_the_silence() {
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
fn a_check_that_is_unreachable_only_because_of_planned_work_is_planned_too() {
    let mut config = config(3, 3, 1);
    check(&mut config, 2).needs = vec![check_name(0), check_name(1)];
    let mut world = settled(3, config);

    world.silence(0, 1000);
    world.run_for(20);
    assert_eq!(world.planned(), ["t0000"]);

    // In the simulation, every check that has dependencies fails when target 0 is down.
    world.down_for(0, 20);
    assert_eq!(world.state(2), CheckState::Unreachable);
    assert_eq!(world.planned(), ["t0000", "t0002"]);

    // Check 2 depends on targets 0 and 1. So far its outage has counted as planned, because target
    // 0 is silenced. Target 1 is not silenced, so once it fails too, the outage of check 2 stops
    // counting as planned.
    world.down_for(1, 20);
    assert_eq!(world.planned(), ["t0000"]);
}

/// N5
#[test]
fn silencing_a_group_silences_its_checks_and_no_others() {
    let mut config = config(3, 3, 1);
    (1..3).for_each(|index| check(&mut config, index).group = Some("web".into()));
    let mut world = settled(3, config);
    let silence =
        |for_ms| MonitorCommand::SilenceGroup { group: "web".into(), for_ms, by: "a".into() };

    world.command(silence(3_600_000));
    (0..3).for_each(|target| world.down_for(target, 15));
    assert_eq!(world.notices_for(0), ["t0000 down"]);

    // Setting the duration to zero ends the silence.
    world.command(silence(0));
    world.run_for(10);
    assert_eq!(world.notices_for(0).len(), 3);
}

/// N5
#[test]
fn a_silence_shortens_only_those_of_the_check_or_group_that_it_names() {
    let mut config = config(3, 2, 1);
    (0..2).for_each(|index| check(&mut config, index).group = Some("web".into()));
    let mut world = settled(3, config);
    let of = |check: Option<usize>, minutes: u64| MonitorCommand::Silence {
        check: check.map(check_name),
        for_ms: minutes * 60_000,
        by: "a".into(),
    };
    let of_group = |minutes: u64| MonitorCommand::SilenceGroup {
        group: "web".into(),
        for_ms: minutes * 60_000,
        by: "a".into(),
    };

    // Each command, and the minutes for which the two checks are silenced afterwards.
    for (command, minutes) in [
        (of(Some(0), 600), [600, 0]),
        (of_group(30), [600, 30]),
        (of_group(900), [900, 900]),
        (of_group(0), [600, 0]),
        (of(None, 60), [600, 60]),
        (of(None, 0), [600, 0]),
        (of_group(30), [600, 30]),
        (of(Some(1), 10), [600, 10]),
        (of(Some(0), 0), [0, 10]),
    ] {
        world.command(command.clone());
        world.run_for(2);
        let now = world.now(0).wall;
        let left = [0, 1].map(|index| {
            let silence = world.committed.silence_of(&check_name(index), now);
            silence.map_or(0, |it| it.until.since(now).as_secs().div_ceil(60))
        });
        assert_eq!(left, minutes, "after {command:?}");
    }
}

/// M32
#[test]
fn a_second_cause_of_a_warning_is_reported_once() {
    shows(&[MonitorRule::NewCause], || {
        let mut world = settled(3, config(3, 1, 1));
        world.targets[0].warns = true;
        for expires in [false, true, false, true] {
            world.targets[0].expires = expires;
            world.run_for(1000);
        }

        assert_eq!(world.notices_for(0), ["t0000 down", "t0000 still-down"]);
        assert_eq!(&*world.committed.incidents[0].reason, "it expires; slow");
    });
}
