//! Tests of when an incident about a finding ends while voters leave and return (M25).

use super::{config, finding, observe_web, settled, unready};
use crate::cluster::services::ServiceCondition;
use crate::command::MonitorCommand;
use crate::mutant::MonitorRule;
use crate::record::Subject;
use crate::tests::sim::watching::{WatchedWorld, node_name};
use crate::tests::{NOTHING, shows};

const DEAD_LINK: &str = "link-dead on n2";
const FAILED_START: &str = "start-failed of web";

/// Returns a cluster of five voters that has reported the finding `id`, whose cause is node 2.
fn alerted_to(id: &str) -> WatchedWorld {
    let mut world = settled(config(5, 0));
    observe_web(&mut world, &ServiceCondition::Running);
    world.watchers[2].findings = finding(Subject::Finding(id.into()));
    assert_eq!(world.notices_during(400), [format!("finding {id} down")]);
    world
}

impl WatchedWorld {
    /// Runs for `seconds`, and returns the kinds of the notices about findings in that time.
    fn finding_notices_during(&mut self, seconds: u64) -> Vec<&'static str> {
        let before = self.received_notices.len();
        self.run_for(seconds);
        let received = self.received_notices[before..].iter();
        let about_findings =
            received.filter(|it| matches!(it.incident.subject, Subject::Finding(_)));
        about_findings.map(|it| it.kind.word()).collect()
    }

    /// Stops `node` for `seconds`. The findings of node 2 are absent until 20 s after its return.
    /// Asserts that this causes no notice about a finding.
    fn reboot_quietly(&mut self, node: usize, seconds: u64) {
        let hidden = std::mem::take(&mut self.watchers[2].findings);
        self.stop(node);
        assert_eq!(self.finding_notices_during(seconds), NOTHING);

        self.start(node);
        observe_web(self, &ServiceCondition::Running);
        assert_eq!(self.finding_notices_during(20), NOTHING);

        self.watchers[2].findings = hidden;
        assert_eq!(self.finding_notices_during(60), NOTHING);
    }
}

#[test]
fn a_finding_outlasts_the_reboot_of_any_voter_and_ends_promptly_after_its_repair() {
    shows(&[MonitorRule::CompleteReports, MonitorRule::EveryVoterIsAwaited], || {
        for id in [DEAD_LINK, FAILED_START, "address-taken of web"] {
            let mut world = alerted_to(id);
            for node in [2, 1, 0] {
                world.reboot_quietly(node, 240);
            }

            world.watchers[2].findings.clear();
            assert_eq!(world.finding_notices_during(10), ["up"]);
        }
    });
}

#[test]
fn a_broken_voter_is_awaited_however_long_it_is_away() {
    shows(&[MonitorRule::CauseIsAwaited], || alerted_to(FAILED_START).reboot_quietly(2, 1000));
}

#[test]
fn a_reboot_that_repairs_the_fault_ends_the_incident_after_30_seconds() {
    let mut world = alerted_to(FAILED_START);
    world.stop(2);
    world.watchers[2].findings.clear();
    world.run_for(60);

    world.start(2);
    assert_eq!(world.finding_notices_during(29), NOTHING);
    assert_eq!(world.finding_notices_during(6), ["up"]);
}

#[test]
fn another_voter_delays_a_recovery_only_in_the_first_five_minutes_of_its_absence() {
    shows(&[MonitorRule::BoundedWait], || {
        for (away_for, delay) in [(0, 300), (200, 100), (400, 6)] {
            let mut world = alerted_to(FAILED_START);
            world.crash(4);
            world.run_for(away_for);

            world.watchers[2].findings.clear();
            assert_eq!(world.finding_notices_during(delay - 5), NOTHING);
            assert_eq!(world.finding_notices_during(10), ["up"]);
        }
    });
}

#[test]
fn a_voter_that_keeps_reconnecting_delays_a_recovery_by_five_minutes_at_most() {
    shows(&[MonitorRule::BoundedWait, MonitorRule::CompleteReports], || {
        let mut world = alerted_to(DEAD_LINK);
        world.watchers[2].findings.clear();
        for _ in 0..10 {
            world.move_to(4, 1);
            assert_eq!(world.finding_notices_during(14), NOTHING);
            world.move_to(4, 0);
            assert_eq!(world.finding_notices_during(15), NOTHING);
        }

        world.move_to(4, 1);
        assert_eq!(world.finding_notices_during(15), ["up"]);
    });
}

#[test]
fn a_master_that_has_just_started_awaits_a_voter_that_it_has_never_reached() {
    shows(&[MonitorRule::NewMasterWaits], || {
        let mut world = alerted_to(DEAD_LINK);
        (0..5).for_each(|node| world.start(node));
        world.reboot_quietly(4, 120);
    });
}

#[test]
fn a_master_that_was_cut_off_for_long_awaits_the_other_voters() {
    shows(&[MonitorRule::NewMasterWaits], || {
        let mut world = alerted_to(DEAD_LINK);
        world.watchers[2].findings.clear();
        (0..5).for_each(|node| world.move_to(node, node));
        world.run_for(400);

        (0..5).for_each(|node| world.move_to(node, 0));
        world.elect(2);
        assert_eq!(world.finding_notices_during(25), NOTHING);
        assert_eq!(world.finding_notices_during(20), ["up"]);
    });
}

#[test]
fn a_removed_voter_holds_no_incident_open() {
    for (id, removed) in [(FAILED_START, 2), (DEAD_LINK, 2), (DEAD_LINK, 4)] {
        let mut world = alerted_to(id);
        world.stop(removed);
        world.watchers[2].findings.clear();
        assert_eq!(world.finding_notices_during(60), NOTHING);

        world.config.watch.voters.retain(|name| *name != node_name(removed));
        assert_eq!(world.finding_notices_during(5), ["up"]);
    }
}

#[test]
fn the_incident_of_a_removed_service_awaits_no_voter() {
    let mut world = alerted_to(FAILED_START);
    world.stop(2);
    let now = world.now(0).local;
    world.watchers[0].roster.observe_services(Vec::new(), now);
    assert_eq!(world.finding_notices_during(10), ["up"]);
}

/// M32
#[test]
fn a_reboot_resolves_no_cause_and_a_resolved_cause_holds_no_incident_open() {
    shows(&[MonitorRule::CompleteReports, MonitorRule::EveryVoterIsAwaited], || {
        let mut world = settled(config(3, 0));
        observe_web(&mut world, &ServiceCondition::Running);
        world.watchers[0].findings = unready(0, "no program");
        world.watchers[2].findings = unready(2, "no user");
        assert_eq!(world.finding_notices_during(40), ["down"]);
        world.command(MonitorCommand::Acknowledge { name: "web".into(), by: "anna".into() });

        world.reboot_quietly(2, 60);
        world.reboot_quietly(1, 60);
        assert!(world.committed.incidents[0].acknowledged.is_some());

        world.watchers[2].findings.clear();
        world.run_for(10);
        world.stop(2);
        world.watchers[0].findings.clear();
        assert_eq!(world.finding_notices_during(305), ["up"]);
    });
}

#[test]
fn a_voter_that_cannot_vote_does_not_recover_by_a_reboot_alone() {
    shows(&[MonitorRule::CompleteReports], || {
        let mut world = settled(config(3, 0));
        world.watchers[2].findings = finding(Subject::Node(node_name(2)));
        assert_eq!(world.notices_during(40), ["node n2 down"]);

        world.reboot_quietly(2, 60);
        assert_eq!(world.received_notices.len(), 1);

        world.watchers[2].findings.clear();
        assert_eq!(world.notices_during(10), ["node n2 up"]);
    });
}
