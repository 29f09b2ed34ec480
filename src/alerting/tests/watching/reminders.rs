//! Tests that reminders and late alerts have the present reason of their incident (N5).

use std::sync::Arc;
use std::time::Duration;

use super::{config, observe_web, settled, unready};
use crate::cluster::services::ServiceCondition;
use crate::mutant::MonitorRule;
use crate::record::REASON_OMITTED;
use crate::tests::sim::watching::{WatchedWorld, node_name};
use crate::tests::sim::world::{self, Provider};
use crate::tests::{NOTHING, check, contact, shows};

const REPEAT: Duration = Duration::from_secs(100);

/// Returns a cluster with one check, whose contact wants reminders.
fn reminding(nodes: usize) -> WatchedWorld {
    let mut config = config(nodes, 1);
    contact(&mut config, 0).repeat = Some(REPEAT);
    settled(config)
}

#[test]
fn a_reminder_about_an_outage_has_the_present_reason() {
    shows(&[MonitorRule::PresentReason], || {
        let mut world = reminding(3);
        world.targets[0].is_down = true;
        assert_eq!(world.notices_during(50), ["t0000 down"]);

        world.targets[0].reason = Some("refused");
        assert_eq!(world.notices_during(100), ["t0000 still-down"]);
        assert_eq!(world.last_reason(), "refused");
    });
}

#[test]
fn an_escalation_has_the_present_reason() {
    shows(&[MonitorRule::PresentReason], || {
        let mut world = reminding(3);
        contact(&mut world.config, 0).after = REPEAT;
        world.targets[0].is_down = true;
        assert_eq!(world.notices_during(50), NOTHING);

        world.targets[0].reason = Some("refused");
        assert_eq!(world.notices_during(100), ["t0000 down"]);
        assert_eq!(world.last_reason(), "refused");
    });
}

#[test]
fn a_changing_reason_costs_no_commit_even_while_a_reminder_is_silenced() {
    fn commits_with(reasons: [&'static str; 2]) -> usize {
        let mut world = reminding(1);
        world.edit(|config| check(config, 0).every = Duration::from_secs(1));
        world.targets[0].is_down = true;

        let mut commits = 0;
        for second in 0..900 {
            if second == 350 {
                world.silence(None, 300);
            }
            let before = Arc::clone(&world.committed);
            world.targets[0].reason = Some(reasons[second % 2]);
            world.run_for(1);
            commits += usize::from(!Arc::ptr_eq(&before, &world.committed));
        }
        commits
    }

    shows(&[MonitorRule::ReasonSharesCommit], || {
        assert_eq!(commits_with(["refused", "reset"]), commits_with(["refused"; 2]));
    });
}

#[test]
fn a_reminder_does_not_restore_a_reason_that_made_the_record_too_large() {
    let mut world = reminding(3);
    world.targets[0].is_down = true;
    world.run_for(50);
    world.reject_as_too_large();
    assert_eq!(world.notices_during(100), ["t0000 still-down"]);
    assert_eq!(world.last_reason(), REASON_OMITTED);
}

/// M32
#[test]
fn a_reminder_omits_a_warning_that_is_over_and_its_return_is_no_new_cause() {
    shows(&[MonitorRule::PresentReason], || {
        let mut world = reminding(3);
        world.targets[0].warns = true;
        world.targets[0].expires = true;
        world.run_for(50);
        assert_eq!(world.last_reason(), "it expires; slow");

        world.targets[0].expires = false;
        world.run_for(100);
        assert_eq!(world.last_reason(), "slow");

        world.targets[0].expires = true;
        assert_eq!(world.notices_during(30), NOTHING);
        world.run_for(70);
        assert_eq!(world.last_reason(), "it expires; slow");
    });
}

#[test]
fn a_reminder_about_an_unwatched_check_has_the_present_reason() {
    shows(&[MonitorRule::PresentReason], || {
        let mut world = reminding(3);
        world.edit(|config| check(config, 0).nodes = [node_name(2)].into());
        world.machines[2].cannot_probe = true;
        assert_eq!(world.notices_during(50), ["monitoring of t0000 down"]);

        world.stop(2);
        world.run_for(100);
        assert_eq!(world.last_reason(), "no results from n2");
    });
}

#[test]
fn a_reminder_about_a_voter_has_its_whole_absence_and_the_voters_that_are_left() {
    shows(&[MonitorRule::PresentReason], || {
        let mut world = reminding(5);
        world.crash(4);
        assert_eq!(world.notices_during(90), ["node n4 down"]);

        world.start(0);
        world.run_for(5);
        world.stop(3);
        assert_eq!(world.notices_during(60), ["node n4 still-down"]);
        let reason = world.last_reason();
        assert!(reason.starts_with("no response for 2m") && reason.contains("3 of 5"), "{reason}");
    });
}

#[test]
fn a_reminder_about_a_finding_has_its_present_numbers() {
    shows(&[MonitorRule::PresentReason], || {
        let mut world = reminding(3);
        observe_web(&mut world, &ServiceCondition::Running);
        for why in ["90MB are free", "2MB are free"] {
            world.watchers[2].findings = unready(2, why);
            assert_eq!(world.notices_during(100).len(), 1);
            assert_eq!(world.last_reason(), format!("n2: {why}"));
        }
    });
}

#[test]
fn a_reminder_about_a_failing_contact_has_its_last_failure() {
    shows(&[MonitorRule::PresentReason], || {
        let mut config = world::config(3, 1, 2);
        contact(&mut config, 0).repeat = Some(REPEAT);
        let mut world = crate::tests::settled(3, config);

        let reasons = [Provider::Fails, Provider::Rejects].map(|provider| {
            world.providers[1] = provider;
            world.down_for(0, 900);
            let notices = world.arrivals.iter().flat_map(|it| &it.message.notices);
            let mut incidents = notices.map(|it| &it.incident);
            incidents.rfind(|it| it.subject.check().is_none()).unwrap().reason.clone()
        });
        assert_ne!(reasons[0], reasons[1]);
    });
}

#[test]
fn a_reminder_about_a_service_has_its_last_failure() {
    shows(&[MonitorRule::PresentReason], || {
        let mut world = reminding(3);
        for why in ["its program is missing", "it has exited"] {
            observe_web(&mut world, &ServiceCondition::Down(why.into()));
            assert_eq!(world.notices_during(100).len(), 1);
            assert_eq!(world.last_reason(), why);
        }
    });
}
