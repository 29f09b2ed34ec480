//! Tests of how the cluster monitors itself (M8, M10-M12): lost voters, a lost quorum, failed
//! services, findings (problems that a node detects), and checks without a verdict.
//!
//! Most tests inject a fault and then call `notices_during`, which runs the cluster for some
//! seconds and returns the notices of that time. Node 0 is the initial master. By default, a lost
//! voter is reported after 30 s, or after the reboot delay of 600 s if it has stopped cleanly.

mod recoveries;
mod reminders;

use std::time::Duration;

use quorate_protocol::outlook::KnownLoss;

use super::{NOTHING, check, contact, shows};
use crate::cluster::blackout::Downtime;
use crate::cluster::findings::FindingSample;
use crate::cluster::roster::OwnObstacle;
use crate::cluster::services::{OutageCause, ServiceCondition, ServiceSample};
use crate::command::MonitorCommand;
use crate::config::{CheckMode, MonitorConfig, WatchPolicy};
use crate::mutant::MonitorRule;
use crate::record::{CheckState, IncidentCause, Subject};
use crate::tests::sim::watching::{self, WatchedWorld, node_name};
use crate::tests::sim::world::check_name;

/// Returns a configuration in which the alert about a lost quorum comes long after the alert about
/// a lost voter, so that tests can tell them apart.
fn config(nodes: usize, checks: usize) -> MonitorConfig {
    let mut config = watching::config(nodes, checks);
    config.watch.quorum = Some(Duration::from_mins(2));
    config
}

/// Returns a cluster that has run long enough to begin monitoring itself.
fn settled(config: MonitorConfig) -> WatchedWorld {
    let mut world = WatchedWorld::new(config);
    world.run_for(10);
    world
}

impl WatchedWorld {
    /// Runs for `seconds`, and returns the notices that the contact receives during that time.
    fn notices_during(&mut self, seconds: u64) -> Vec<String> {
        let before = self.received_notices.len();
        self.run_for(seconds);
        let received = self.received_notices[before..].iter();
        received.map(|it| format!("{} {}", it.incident.subject, it.kind.word())).collect()
    }

    fn last_reason(&self) -> &str {
        &self.received_notices.last().unwrap().incident.reason
    }

    /// Silences the alerts about `node`, or all alerts if `node` is `None`. Runs until the silence
    /// is committed.
    fn silence(&mut self, node: Option<usize>, seconds: u64) {
        let check = node.map(node_name);
        let for_ms = seconds * 1000;
        self.command(MonitorCommand::Silence { check, for_ms, by: "root".into() });
        self.run_for(3);
    }
}

/// M8
#[test]
fn a_voter_unreachable_for_30_seconds_is_reported_even_without_any_checks() {
    shows(&[MonitorRule::SilentVoter], || {
        let mut world = settled(config(3, 0));
        world.crash(2);
        assert_eq!(world.notices_during(25), NOTHING);

        world.start(2);
        world.run_for(5);
        world.crash(0);
        assert_eq!(world.notices_during(28), NOTHING);
        assert_eq!(world.notices_during(600), ["node n0 down"]);
        let reason =
            "no response for 30s; 2 of 3 voters are left: one more failure stops the cluster";
        assert_eq!(world.last_reason(), reason);

        world.start(0);
        assert_eq!(world.notices_during(10), ["node n0 up"]);
    });
}

/// Returns a list with one finding about the node `n2`.
fn finding(subject: Subject) -> Vec<FindingSample> {
    let node = Some(node_name(2));
    let reason = "its hook is broken".into();
    let delay_min = std::time::Duration::ZERO;
    let title = "n2 has a broken hook".into();
    let advice = "repair it".into();

    vec![FindingSample {
        subject,
        cause: IncidentCause::new("", "", node),
        title,
        reason,
        advice,
        is_cause: true,
        is_outage: false,
        delay_min,
        is_failed_run: false,
        is_second_copy: false,
    }]
}

/// M25
#[test]
fn a_lasting_finding_stays_one_incident_through_failovers_and_disconnections() {
    let mut world = settled(config(5, 0));
    let broken = finding(Subject::Finding("hook-broken on n2".into()));

    // A brief finding is not reported.
    world.watchers[2].findings = broken.clone();
    assert_eq!(world.notices_during(20), NOTHING);
    world.watchers[2].findings.clear();
    assert_eq!(world.notices_during(60), NOTHING);

    // A lasting finding is reported, even if the master changes in the meantime.
    world.watchers[2].findings = broken;
    world.run_for(20);
    world.crash(0);
    world.run_for(5);
    world.start(0);
    assert_eq!(world.notices_during(20), ["finding hook-broken on n2 down"]);

    // Node 2, which reported the finding, is cut off for 20 s by moving it to another side of a
    // network partition. The incident stays open, so no recovery notice is sent.
    world.watchers[2].side = 1;
    assert_eq!(world.notices_during(20), NOTHING);
    world.watchers[2].side = 0;
    assert_eq!(world.notices_during(600), NOTHING);

    world.watchers[2].findings.clear();
    assert_eq!(world.notices_during(20), ["finding hook-broken on n2 up"]);
}

/// M25
#[test]
fn a_finding_about_a_lost_voter_is_reported_only_if_it_remains_after_its_return() {
    for is_resolved_on_return in [true, false] {
        let mut world = settled(config(3, 0));
        world.watchers[2].side = 1;
        world.watchers[0].findings = finding(Subject::Finding("not-undone on n2".into()));
        assert_eq!(world.notices_during(60), ["node n2 down"]);

        world.watchers[2].side = 0;
        let mut news = world.notices_during(7);
        let mut expected = vec!["node n2 up"];
        if is_resolved_on_return {
            world.watchers[0].findings.clear();
        } else {
            expected.push("finding not-undone on n2 down");
        }

        news.extend(world.notices_during(30));
        assert_eq!(news, expected);
    }
}

#[test]
fn a_finding_with_its_own_delay_is_not_reported_before_that_delay_expires() {
    let mut world = settled(config(3, 0));
    world.watchers[2].findings = finding(Subject::Finding("outdated on n2".into()));
    world.watchers[2].findings[0].delay_min = std::time::Duration::from_mins(10);
    assert_eq!(world.notices_during(590), NOTHING);
    assert_eq!(world.notices_during(30), ["finding outdated on n2 down"]);
}

/// M25
#[test]
fn a_voter_that_cannot_vote_most_of_the_time_is_reported_as_lost_only_once() {
    let mut world = settled(config(3, 0));
    let mut news = Vec::new();
    for _ in 0..10 {
        world.watchers[2].findings = finding(Subject::Node(node_name(2)));
        news.extend(world.notices_during(20));
        world.watchers[2].findings.clear();
        news.extend(world.notices_during(3));
    }

    assert_eq!(news, ["node n2 down"]);
    assert_eq!(world.notices_during(20), ["node n2 up"]);
}

/// R298
#[test]
fn a_stop_within_its_time_is_not_reported_and_one_that_overruns_is_reported_once() {
    let overrun = ServiceCondition::Overrun("it did not stop within 90s".into());
    let down_and_up = ["service web down", "service web up"];
    for (end, expected) in [(ServiceCondition::Stopping, &[][..]), (overrun, &down_and_up)] {
        let mut world = settled(config(3, 0));
        observe_web(&mut world, &ServiceCondition::Draining);
        assert!(world.notices_during(90).is_empty());

        observe_web(&mut world, &end);
        let mut news = world.notices_during(10);
        observe_web(&mut world, &ServiceCondition::Running);
        news.extend(world.notices_during(60));
        assert_eq!(news, expected);
    }
}

/// R302
#[test]
fn the_advice_for_a_command_line_names_no_command_for_service_files() {
    let overrun = (ServiceCondition::Overrun("it did not stop".into()), OutageCause::Other);
    let missing =
        (ServiceCondition::Down("it runs nowhere".into()), OutageCause::MissingDefinition);
    for ((condition, cause), is_from_command_line, expected) in [
        (overrun.clone(), false, "run quorate service set web stop=TIME"),
        (overrun, true, "restart each quorate serve with stop=TIME"),
        (missing.clone(), false, "run quorate service pull web"),
        (missing, true, "with `-- CMD`"),
    ] {
        let mut world = settled(config(3, 0));
        let sample = ServiceSample { cause, is_from_command_line, ..web_sample(condition) };
        observe_service(&mut world, &sample);

        assert_eq!(world.notices_during(30), ["service web down"]);
        let advice = world.received_notices[0].incident.advice.as_deref().unwrap();
        assert!(advice.contains(expected), "{advice}");
    }
}

/// R298
#[test]
fn a_service_that_stops_just_before_a_slow_handover_is_reported_only_after_a_fault() {
    for (cause, expected) in [
        (OutageCause::Other, &[][..]),
        (OutageCause::Failure { master: node_name(1) }, &["service web down"]),
        (OutageCause::MissingDefinition, &["service web down"]),
    ] {
        let mut world = settled(config(3, 0));
        let condition = ServiceCondition::Down("it runs nowhere".into());
        observe_service(&mut world, &ServiceSample { cause, ..web_sample(condition) });

        observe_web(&mut world, &ServiceCondition::Draining);
        assert_eq!(world.notices_during(60), expected);
    }
}

/// Lets `web` pass through `phases`, each for some seconds, and then run. Returns all notices.
fn notices_of_phases(
    world: &mut WatchedWorld,
    phases: &[(&ServiceCondition, &OutageCause, u64)],
) -> Vec<String> {
    let mut news = Vec::new();
    for &(condition, cause, seconds) in phases {
        let sample = ServiceSample { cause: cause.clone(), ..web_sample(condition.clone()) };
        observe_service(world, &sample);
        news.extend(world.notices_during(seconds));
    }
    observe_web(world, &ServiceCondition::Running);
    news.extend(world.notices_during(60));
    news
}

/// R298
#[test]
fn a_wait_for_another_service_is_reported_only_once_it_has_become_an_outage() {
    let handover = &OutageCause::SlowHandover { advice: "let rq finish".into() };
    let down = &ServiceCondition::Down("it runs nowhere".into());
    let wait = (&ServiceCondition::Waiting, handover, 89);
    let election = (down, &OutageCause::NoMaster, 3);
    let start = (&ServiceCondition::Starting, &OutageCause::Other, 20);

    let mut world = settled(config(3, 0));
    assert_eq!(notices_of_phases(&mut world, &[wait, election, start]), NOTHING);

    let news = notices_of_phases(&mut world, &[wait, (down, handover, 3), election, start]);
    assert_eq!(news, ["service web down", "service web up"]);
    assert_eq!(world.received_notices[0].incident.advice.as_deref(), Some("let rq finish"));
    let ended = &world.received_notices[1].incident;
    assert!(ended.ended.unwrap().since(ended.since) >= Duration::from_secs(110));
}

/// R301
#[test]
fn a_failing_program_is_one_incident_unless_it_works_on_the_next_master() {
    let failure = &OutageCause::ProgramFailure { advice: "read its log".into() };
    let first_master = (&ServiceCondition::Retrying, failure, 50);
    let start = (&ServiceCondition::Starting, failure, 10);
    let down = (&ServiceCondition::Down("it keeps failing".into()), failure, 40);

    let mut world = settled(config(3, 0));
    assert_eq!(notices_of_phases(&mut world, &[first_master, start]), NOTHING);

    let news = notices_of_phases(&mut world, &[first_master, start, down, start, down, start]);
    assert_eq!(news, ["service web down", "service web up"]);
}

/// M25
#[test]
fn a_service_that_does_not_finish_starting_or_stopping_is_an_outage() {
    for condition in [ServiceCondition::Starting, ServiceCondition::Stopping] {
        let mut world = settled(config(3, 0));
        let master = world.master_node().unwrap();
        let web = web_sample(condition);

        let mut news = Vec::new();
        for _ in 0..5 {
            let now = world.now(master).local;
            world.watchers[master].roster.observe_services(vec![web.clone()], now);
            news.push(world.notices_during(11));
        }

        // `news` has one entry for each 11 s. The alert is not sent in the first 33 s, and is then
        // sent exactly once.
        assert!(news[..3].concat().is_empty(), "{news:?}");
        assert!(news.concat() == ["service web down"], "{news:?}");
    }
}

/// R200
#[test]
fn a_service_alert_names_the_next_attempt_and_is_not_repeated_for_later_attempts() {
    let mut world = settled(config(3, 0));
    let master = world.master_node().unwrap();
    let web = web_sample(ServiceCondition::Down("no".into()));
    let now = world.now(master).local;
    world.watchers[master].roster.observe_services(vec![web], now);
    world.watchers[master].roster.next_step = Some("quorate will try n1 at noon".into());

    assert_eq!(world.notices_during(30), ["service web down"]);
    assert!(world.received_notices[0].incident.advice.as_ref().unwrap().contains("try n1 at noon"));

    world.watchers[master].roster.next_step = Some("quorate will try n2 at one".into());
    assert_eq!(world.notices_during(30), NOTHING);
}

#[test]
fn a_service_alert_says_why_the_elected_node_cannot_start_the_services() {
    for has_caretaker in [true, false] {
        let mut world = settled(config(3, 0));
        world.has_caretaker = has_caretaker;
        let reason = "/dev/watchdog cannot be armed".into();
        world.watchers[0].roster.own_obstacle =
            Some(OwnObstacle { reason, advice: "load it".into() });
        observe_web(&mut world, &ServiceCondition::Down("it runs nowhere".into()));

        assert_eq!(world.notices_during(30), ["service web down"]);
        // The watchdog problem explains the outage only if it keeps the elected node from running
        // services (`has_caretaker`). Only then must the alert mention it.
        let explanation = world.received_notices[0].incident.explanation();
        assert_eq!(
            explanation == "it runs nowhere; /dev/watchdog cannot be armed; load it",
            has_caretaker
        );
    }
}

/// R165
#[test]
fn a_former_master_that_has_not_cleaned_up_is_reported_promptly_and_until_cleared() {
    let mut world = settled(config(3, 0));
    world.crash(0);
    world.watchers[0].is_holder = true;
    assert_eq!(world.notices_during(15), ["node n0 down"]);
    assert!(world.received_notices[0].incident.explanation().contains("quorate fence-confirm n0"));
    assert_eq!(world.notices_during(600), NOTHING);

    world.start(0);
    assert_eq!(world.notices_during(30), NOTHING);

    world.watchers[0].is_holder = false;
    assert_eq!(world.notices_during(10), ["node n0 up"]);
    assert!(!world.received_notices[1].incident.explanation().contains("fence-confirm"));
}

#[test]
fn an_incident_about_a_former_master_covers_its_findings_except_a_second_copy() {
    let mut world = settled(config(3, 0));
    world.watchers[2].is_holder = true;
    world.watchers[2].findings = finding(Subject::Finding("kill-refused on n2".into()));
    assert_eq!(world.notices_during(60), ["node n2 down"]);

    world.watchers[2].findings[0].is_second_copy = true;
    assert_eq!(world.notices_during(60), ["finding kill-refused on n2 down"]);
}

/// The outage reason that is given when a service has failed and no node runs it.
const GIVEN_UP: &str = "it runs nowhere: its last run has failed";

/// Returns a sample of the service `web` in `condition`. If the service is down, the sample's cause
/// is derived from the reason text. "there is no master" gives `NoMaster`, `GIVEN_UP` gives
/// `Other`, and any other text gives a failure on node 1.
fn web_sample(condition: ServiceCondition) -> ServiceSample {
    let cause = match &condition {
        ServiceCondition::Down(why) if why == "there is no master" => OutageCause::NoMaster,
        ServiceCondition::Down(why) if why != GIVEN_UP => {
            OutageCause::Failure { master: node_name(1) }
        }
        _ => OutageCause::Other,
    };
    ServiceSample { name: "web".into(), condition, cause, is_from_command_line: false }
}

/// Makes every node observe the service `web` in `condition`.
fn observe_web(world: &mut WatchedWorld, condition: &ServiceCondition) {
    observe_service(world, &web_sample(condition.clone()));
}

fn observe_service(world: &mut WatchedWorld, sample: &ServiceSample) {
    for node in 0..world.watchers.len() {
        let now = world.now(node).local;
        world.watchers[node].roster.observe_services(vec![sample.clone()], now);
    }
}

/// R273
#[test]
fn a_service_that_is_down_during_maintenance_neither_opens_nor_ends_an_incident() {
    let mut world = settled(config(3, 0));
    observe_web(&mut world, &ServiceCondition::Maintained);
    assert_eq!(world.notices_during(600), NOTHING);

    observe_web(&mut world, &ServiceCondition::Down("it has failed".into()));
    assert_eq!(world.notices_during(5), NOTHING);
    assert_eq!(world.notices_during(15), ["service web down"]);

    observe_web(&mut world, &ServiceCondition::Maintained);
    assert_eq!(world.notices_during(600), NOTHING);
}

/// R273
#[test]
fn during_maintenance_only_a_crash_of_a_master_that_ran_services_is_reported() {
    // Puts all nodes on standby, and then takes `node` away with `leave`, which is `crash` or
    // `stop`. The service is then in the condition `web`. Returns the notices of the next hour, and
    // the cluster.
    let news_after = |leave: fn(&mut WatchedWorld, usize), node, web| {
        let mut world = settled(config(3, 0));
        world.watchers.iter_mut().for_each(|it| it.is_standby = true);
        leave(&mut world, node);
        world.has_caretaker = node == 0;
        observe_web(&mut world, &web);
        (world.notices_during(3600), world)
    };

    let (news, world) = news_after(WatchedWorld::crash, 0, ServiceCondition::Maintained);
    assert_eq!(news, ["node n0 down"]);
    assert!(
        world.received_notices[0].incident.explanation().ends_with("or run quorate transfer n1")
    );

    // None of these three cases causes an alert: the master (node 0) stops cleanly, the master
    // crashes while the service is stopped, or a follower (node 2) crashes.
    let (news, _) = news_after(WatchedWorld::stop, 0, ServiceCondition::Maintained);
    assert_eq!(news, NOTHING);
    let (news, _) = news_after(WatchedWorld::crash, 0, ServiceCondition::Stopped);
    assert_eq!(news, NOTHING);
    let (news, _) = news_after(WatchedWorld::crash, 2, ServiceCondition::Maintained);
    assert_eq!(news, NOTHING);
}

/// R278
#[test]
fn a_service_that_keeps_crashing_recovers_only_when_it_has_run_for_a_while() {
    let mut world = settled(config(3, 0));
    let mut news = Vec::new();
    for _ in 0..5 {
        observe_web(&mut world, &ServiceCondition::Down("it has exited".into()));
        news.extend(world.notices_during(20));
        observe_web(&mut world, &ServiceCondition::Running);
        news.extend(world.notices_during(5));
    }
    assert_eq!(news, ["service web down"]);

    assert_eq!(world.notices_during(15), ["service web up"]);
    // The recorded end of the incident is when the service last started, not when the recovery
    // notice was sent.
    let incident = &world.received_notices[1].incident;
    assert_eq!(incident.ended.unwrap().since(incident.since), Duration::from_mins(2));
}

/// R278
#[test]
fn a_crash_loop_is_reported_at_the_first_crash_after_ten_seconds() {
    shows(&[MonitorRule::CrashLoop], || {
        for runs_for in [1, 3, 8, 14] {
            let mut world = settled(config(3, 0));
            let mut news = Vec::new();
            // Let the service crash repeatedly for 30 s. `world.second` starts at 10, because
            // `settled` has already simulated 10 s.
            while world.second < 10 + 30 {
                observe_web(&mut world, &ServiceCondition::Down("it has exited".into()));
                news.extend(world.notices_during(1));
                observe_web(&mut world, &ServiceCondition::Running);
                news.extend(world.notices_during(runs_for));
            }

            assert_eq!(news, ["service web down"], "with runs of {runs_for} s");
            assert_eq!(world.notices_during(20), ["service web up"]);
        }
    });
}

/// R278
#[test]
fn rare_crashes_and_handovers_in_quick_succession_cause_no_alert() {
    for (why, runs_for) in [("it has exited", 16), ("there is no master", 3)] {
        let mut world = settled(config(3, 0));
        for _ in 0..10 {
            observe_web(&mut world, &ServiceCondition::Down(why.into()));
            assert_eq!(world.notices_during(4), NOTHING, "{why}");
            observe_web(&mut world, &ServiceCondition::Running);
            assert_eq!(world.notices_during(runs_for), NOTHING, "{why}");
        }
    }
}

/// M25
#[test]
fn the_alert_delay_of_a_failed_service_keeps_running_while_the_service_moves() {
    let mut world = settled(config(3, 0));
    let failed = ServiceCondition::Down("it has failed".into());

    let mut news = Vec::new();
    for condition in [&failed, &ServiceCondition::Stopping, &ServiceCondition::Starting, &failed] {
        observe_web(&mut world, condition);
        news.extend(world.notices_during(4));
    }

    assert_eq!(news, ["service web down"]);
}

/// M25
#[test]
fn an_incident_that_opens_between_two_masters_names_the_failure_of_the_service() {
    let failed = ServiceCondition::Down("it has failed".into());
    let no_master = ServiceCondition::Down("there is no master".into());
    let given_up = ServiceCondition::Down(GIVEN_UP.into());
    // Each case is `(earlier, later, reason)`: the service is first in the condition `earlier` and
    // then in `later`, and the alert must give `reason`.
    let cases = [
        (&failed, &no_master, "it has failed"),
        (&failed, &given_up, "it has failed"),
        (&ServiceCondition::Running, &no_master, "there is no master"),
        (&no_master, &given_up, GIVEN_UP),
    ];

    for (earlier, later, reason) in cases {
        let mut world = settled(config(3, 0));
        observe_web(&mut world, earlier);
        assert_eq!(world.notices_during(8), NOTHING);

        observe_web(&mut world, later);
        assert_eq!(world.notices_during(30), ["service web down"]);
        assert_eq!(world.last_reason(), reason);
    }
}

/// R278
#[test]
fn a_finding_about_a_service_counts_as_resolved_only_while_the_service_runs() {
    let mut world = settled(config(3, 0));
    let taken = finding(Subject::Finding("address-taken of web".into()));
    observe_web(&mut world, &ServiceCondition::Running);
    world.watchers[2].findings = taken.clone();
    assert_eq!(world.notices_during(40), ["finding address-taken of web down"]);

    // The finding disappears while the service moves to another node. Once the service runs again,
    // the other nodes need a few seconds to detect the same problem. The incident must stay open
    // during that gap.
    world.watchers[2].findings.clear();
    observe_web(&mut world, &ServiceCondition::Starting);
    assert_eq!(world.notices_during(20), NOTHING);
    observe_web(&mut world, &ServiceCondition::Running);
    assert_eq!(world.notices_during(11), NOTHING);
    world.watchers[2].findings = taken.clone();
    assert_eq!(world.notices_during(60), NOTHING);

    world.watchers[2].findings.clear();
    assert_eq!(world.notices_during(15), ["finding address-taken of web up"]);
    assert!(!world.received_notices[1].incident.is_withdrawn);

    // If the finding disappears because the service was stopped, the incident ends as withdrawn,
    // not as resolved.
    world.watchers[2].findings = taken;
    assert_eq!(world.notices_during(40), ["finding address-taken of web down"]);
    world.watchers[2].findings.clear();
    observe_web(&mut world, &ServiceCondition::Stopped);
    assert_eq!(world.notices_during(15), ["finding address-taken of web up"]);
    assert!(world.received_notices[3].incident.is_withdrawn);
}

/// M25
#[test]
fn a_finding_about_a_service_that_is_down_is_reported_only_after_the_outage() {
    let mut world = settled(config(3, 0));
    world.watchers[2].findings = finding(Subject::Finding("start-failed of web".into()));
    observe_web(&mut world, &ServiceCondition::Down("it has failed".into()));
    assert_eq!(world.notices_during(120), ["service web down"]);
    observe_web(&mut world, &ServiceCondition::Running);
    assert_eq!(world.notices_during(25), ["service web up", "finding start-failed of web down"]);
}

/// Makes every node observe that the service `web` has failed on the node `master`.
fn fail_web_on(world: &mut WatchedWorld, master: usize) {
    let condition = ServiceCondition::Down("it has failed".into());
    let cause = OutageCause::Failure { master: node_name(master) };
    observe_service(world, &ServiceSample { cause, ..web_sample(condition) });
}

/// R305
#[test]
fn slow_failures_are_one_alert_that_covers_the_nodes_and_ends_with_the_run_of_a_minute() {
    let mut world = settled(config(3, 0));
    world.watchers[2].findings = finding(Subject::Finding("start-failed of web".into()));
    world.watchers[2].findings[0].is_failed_run = true;

    let master = node_name(world.master_node().unwrap());
    let cause = OutageCause::SlowFailure { master, advice: "read its log".into() };
    let condition = ServiceCondition::Down("it keeps failing".into());
    let failing = ServiceSample { cause, ..web_sample(condition) };
    observe_service(&mut world, &failing);
    assert_eq!(world.notices_during(120), ["service web down"]);

    // The last start, and the end of its first minute.
    observe_service(&mut world, &failing);
    let started = world.now(0).wall;
    assert_eq!(world.notices_during(60), NOTHING);
    observe_web(&mut world, &ServiceCondition::Running);
    assert_eq!(world.notices_during(10), ["service web up"]);
    assert_eq!(world.received_notices[1].incident.ended, Some(started));

    world.watchers[2].findings.clear();
    assert_eq!(world.notices_during(60), NOTHING);
}

/// Returns a cluster in which an outage of the service `web` has just ended. During the outage, the
/// service failed on node 2. If `has_failed_on_master` is set, it had first failed on the current
/// master too.
fn after_failed_run(has_failed_on_master: bool) -> WatchedWorld {
    let mut world = settled(config(3, 0));
    world.watchers[2].findings = finding(Subject::Finding("start-failed of web".into()));
    world.watchers[2].findings[0].is_failed_run = true;
    if has_failed_on_master {
        let master = world.master_node().unwrap();
        fail_web_on(&mut world, master);
    }
    observe_web(&mut world, &ServiceCondition::Down("it has failed".into()));
    assert_eq!(world.notices_during(120), ["service web down"]);

    fail_web_on(&mut world, 2);
    observe_web(&mut world, &ServiceCondition::Running);
    world
}

/// R177
#[test]
fn a_start_that_also_failed_on_the_master_is_reported_only_if_the_finding_lasts() {
    let mut world = after_failed_run(true);
    assert_eq!(world.notices_during(65), ["service web up"]);
    world.watchers[2].findings.clear();
    assert_eq!(world.notices_during(60), NOTHING);

    let mut world = after_failed_run(true);
    assert_eq!(world.notices_during(100), ["service web up", "finding start-failed of web down"]);
}

/// R177
#[test]
fn a_start_that_failed_only_on_another_node_is_reported_at_the_recovery() {
    let mut world = after_failed_run(false);
    assert_eq!(world.notices_during(25), ["service web up", "finding start-failed of web down"]);
}

/// R177
#[test]
fn a_master_that_keeps_failing_is_reported_while_another_failure_is_held_back() {
    let mut world = after_failed_run(true);
    let master = world.master_node().unwrap();
    // Give the master a finding that must be reported once it has lasted 90 s. The loop below makes
    // the service fail on the master every 50 s. If each failure restarted the 90 s, the finding
    // would never be reported.
    let mut trial = finding(Subject::Finding("service-not-ready of web".into()));
    trial[0].cause = IncidentCause::new("", "trial", Some(node_name(master)));
    trial[0].delay_min = Duration::from_secs(90);
    world.watchers[master].findings = trial;

    let mut news = Vec::new();
    for _ in 0..3 {
        news.extend(world.notices_during(50));
        fail_web_on(&mut world, master);
        observe_web(&mut world, &ServiceCondition::Running);
    }
    assert_eq!(news, ["service web up", "finding service-not-ready of web down"]);
}

/// M10
#[test]
fn a_lost_quorum_that_stops_a_service_is_reported_promptly_even_after_clean_stops() {
    let mut world = settled(watching::config(3, 0));
    (1..3).for_each(|node| world.stop(node));
    observe_web(&mut world, &ServiceCondition::Down("there is no master".into()));
    assert_eq!(world.notices_during(45), ["quorum at n0 down"]);
}

/// M10
#[test]
fn after_a_lost_quorum_a_service_is_reported_only_if_the_new_master_cannot_start_it() {
    let failed = ServiceCondition::Down("it has failed".into());
    for (outcome, is_reported) in [(ServiceCondition::Running, false), (failed, true)] {
        let mut world = settled(watching::config(3, 0));
        // Partition the network so that each of the three nodes is alone.
        (1..3).for_each(|node| world.move_to(node, node));
        observe_web(&mut world, &ServiceCondition::Down("there is no master".into()));
        world.notices_during(120);

        // Reconnect the nodes, and wait for the new master.
        (1..3).for_each(|node| world.move_to(node, 0));
        let mut news = Vec::new();
        while world.master_node().is_none() {
            news.extend(world.notices_during(1));
        }
        news.extend(world.notices_during(3));

        observe_web(&mut world, &outcome);
        news.extend(world.notices_during(15));
        assert_eq!(news.iter().any(|it| it == "service web down"), is_reported, "{news:?}");
    }
}

/// Restarts all three voters, and makes them believe that they were down during `spans`. Returns
/// the notices of the next 300 s, and the cluster.
///
/// Each span is one voter's downtime. For example, `(125, 60)` means from 125 s ago until 60 s ago.
fn notices_after_downtimes(
    spans: [(u64, u64); 3],
    is_in_maintenance: bool,
) -> (Vec<String>, WatchedWorld) {
    let mut world = settled(watching::config(3, 0));
    world.run_for(600);
    (0..3).for_each(|node| world.crash(node));
    world.run_for(1);
    (0..3).for_each(|node| world.start(node));

    let ago = |seconds| world.now(0).wall.before(Duration::from_secs(seconds));
    let downtimes = (0..3).zip(spans).map(|(node, (from, until))| Downtime {
        node: node_name(node),
        from: ago(from),
        until: ago(until),
    });
    let downtimes: Vec<_> = downtimes.collect();
    for watcher in &mut world.watchers {
        watcher.roster.downtimes.clone_from(&downtimes);
        watcher.roster.is_in_maintenance = is_in_maintenance;
    }

    (world.notices_during(300), world)
}

/// R272
#[test]
fn a_downtime_of_all_voters_is_reported_once_and_counted_from_the_last_to_stop() {
    let (news, mut world) = notices_after_downtimes([(500, 0), (120, 0), (125, 60)], false);
    assert_eq!(news, ["quorum at n0 down", "quorum at n0 up"]);
    let Some(title) = &world.received_notices[1].incident.title else { panic!() };
    assert!(title.starts_with("the cluster was down for about 2m"), "{title}");

    world.stop(0);
    assert_eq!(world.notices_during(100), NOTHING);
}

/// R272, R273
#[test]
fn downtimes_that_are_staggered_short_or_during_maintenance_cause_no_alert() {
    let (staggered, _) = notices_after_downtimes([(100, 0), (300, 200), (500, 400)], false);
    assert_eq!(staggered, NOTHING);

    let (short, _) = notices_after_downtimes([(500, 0), (500, 0), (15, 0)], false);
    assert_eq!(short, NOTHING);

    let (in_maintenance, _) = notices_after_downtimes([(500, 0); 3], true);
    assert_eq!(in_maintenance, NOTHING);
}

/// M8
#[test]
fn a_cleanly_stopped_voter_gets_the_reboot_delay_even_from_a_later_master() {
    shows(&[MonitorRule::CleanStop], || {
        let mut world = settled(config(3, 0));
        world.stop(2);
        world.run_for(20);
        // Restart the other voters (`start` also restarts a running node), so that they forget that
        // node 2 stopped cleanly. The next master must still allow the 600 s for a reboot before it
        // reports node 2.
        (0..2).for_each(|node| world.start(node));
        assert_eq!(world.notices_during(570), NOTHING);
        assert_eq!(world.notices_during(20), ["node n2 down"]);

        // A later crash is reported after the normal delay.
        world.start(2);
        world.run_for(10);
        world.crash(2);
        assert_eq!(world.notices_during(40), ["node n2 down"]);
    });
}

/// M10
#[test]
fn a_freshly_booted_node_grants_the_other_machines_the_reboot_delay() {
    shows(&[MonitorRule::Boot], || {
        let mut config = config(3, 0);
        // Until its uptime reaches `watch.reboot`, a node does not report other nodes as missing.
        // The simulation starts n0 with an uptime of 1,000 s, so a setting of 1,600 s leaves 600 s
        // to wait.
        config.watch.reboot = Duration::from_secs(1600);
        let mut world = settled(config);

        (0..3).for_each(|node| world.crash(node));
        world.start(0);
        assert_eq!(world.notices_during(300), NOTHING);

        world.start(1);
        assert_eq!(world.notices_during(280), NOTHING);
        assert_eq!(world.notices_during(20), ["node n2 down"]);
    });
}

/// M8
#[test]
fn standby_and_silences_suppress_the_alert_about_a_lost_voter() {
    shows(&[MonitorRule::Standby, MonitorRule::Silences], || {
        let mut world = settled(config(5, 0));
        world.watchers[3].is_standby = true;
        world.silence(Some(4), 200);

        (3..5).for_each(|node| world.crash(node));
        assert_eq!(world.notices_during(190), NOTHING);
        assert_eq!(world.notices_during(20), ["node n4 down"]);

        world.watchers[3].is_standby = false;
        assert_eq!(world.notices_during(5), ["node n3 down"]);
    });
}

#[test]
fn a_voter_alert_is_not_repeated_once_acknowledged_and_is_withdrawn_once_disabled() {
    shows(&[MonitorRule::Acknowledgement], || {
        let mut config = config(3, 0);
        contact(&mut config, 0).repeat = Some(Duration::from_mins(1));
        let mut world = settled(config);

        world.crash(2);
        assert_eq!(world.notices_during(110), ["node n2 down", "node n2 still-down"]);

        world.command(MonitorCommand::Acknowledge { name: node_name(2), by: "root".into() });
        assert_eq!(world.notices_during(200), NOTHING);

        world.config.watch.nodes = None;
        assert_eq!(world.notices_during(5), ["node n2 up"]);
        assert!(world.received_notices[2].incident.is_withdrawn);
    });
}

#[test]
fn a_removed_voter_that_the_roster_still_lists_opens_no_new_incident() {
    let mut world = settled(config(3, 0));
    world.crash(2);
    assert_eq!(world.notices_during(60), ["node n2 down"]);

    world.config.watch.voters.retain(|name| *name != node_name(2));
    assert_eq!(world.notices_during(10), ["node n2 up"]);
    assert_eq!(world.committed.incidents.len(), 1);
}

/// M10
#[test]
fn a_voter_that_learns_of_its_removal_withdraws_its_alert_and_sends_no_other() {
    let mut world = settled(config(3, 0));
    world.move_to(2, 1);
    assert_eq!(world.notices_during(200), ["node n2 down", "quorum at n2 down"]);

    // The voter learns of its removal while it cannot send.
    world.watchers[2].is_removed = true;
    world.watchers[2].cannot_send = true;
    assert_eq!(world.notices_during(20), NOTHING);

    // Restart the voter, which has been removed from the cluster, and allow it to send again. The
    // voter withdraws its earlier alert about the lost quorum, which the contact receives as an
    // "up" notice.
    world.start(2);
    world.watchers[2].is_removed = true;
    world.watchers[2].cannot_send = false;
    assert_eq!(world.notices_during(900), ["quorum at n2 up"]);
    assert!(world.received_notices[2].incident.is_withdrawn);
    assert_eq!(
        world.received_notices[1].incident.key("c"),
        world.received_notices[2].incident.key("c")
    );
}

/// M8
#[test]
fn a_change_of_master_is_reported_only_if_failover_reports_are_enabled() {
    shows(&[MonitorRule::Failovers], || {
        let mut world = settled(config(3, 0));
        world.crash(0);
        assert_eq!(world.notices_during(10), NOTHING);

        world.start(0);
        world.config.watch.reports_failovers = true;
        assert_eq!(world.notices_during(10), NOTHING);
        world.crash(1);
        assert_eq!(world.notices_during(10), ["master down", "master up"]);
        assert_eq!(world.last_reason(), "n0 took over from n1, which is not responding");
    });
}

#[test]
fn nothing_is_reported_or_recorded_if_watching_is_turned_off() {
    let mut config = config(3, 0);
    config.watch = WatchPolicy { voters: config.watch.voters, ..WatchPolicy::OFF };
    let mut world = settled(config);

    for node in 0..2 {
        world.crash(node);
        assert_eq!(world.notices_during(300), NOTHING);
    }

    assert_eq!(*world.committed, Default::default());
}

/// M8, M10
#[test]
fn a_voter_that_was_never_heard_is_reported_and_so_is_the_lost_quorum() {
    let mut world = WatchedWorld::new(config(3, 0));
    world.crash(2);
    assert_eq!(world.notices_during(700), ["node n2 down"]);

    world.crash(1);
    assert_eq!(world.notices_during(200), ["quorum at n0 down"]);
}

/// M10
#[test]
fn the_survivor_of_two_nodes_reports_the_lost_quorum_once_and_later_its_duration() {
    shows(&[MonitorRule::NoQuorum, MonitorRule::QuorumMemory, MonitorRule::Vacancies], || {
        let mut world = settled(config(2, 0));
        world.crash(0);
        assert_eq!(world.notices_during(115), NOTHING);
        assert_eq!(world.notices_during(85), ["quorum at n1 down"]);
        assert!(world.last_reason().starts_with("no response from n0; without a majority"));

        // A restart of the surviving node does not make it repeat its alert.
        world.start(1);
        assert_eq!(world.notices_during(399), NOTHING);

        world.start(0);
        assert_eq!(world.notices_during(20), ["quorum at n1 up"]);
        assert!(world.last_reason().ends_with("monitoring were interrupted for 10m"));
        assert_eq!(
            world.received_notices[0].incident.key("c"),
            world.received_notices[1].incident.key("c")
        );
    });
}

/// M10
#[test]
fn a_master_that_stays_but_cannot_write_is_reported_once_unless_it_soon_recovers() {
    let mut world = settled(watching::config(3, 0));
    world.is_master_unwritable = true;
    assert_eq!(world.notices_during(25), NOTHING);
    world.is_master_unwritable = false;
    assert_eq!(world.notices_during(300), NOTHING);

    world.is_master_unwritable = true;
    assert_eq!(world.notices_during(60), ["quorum at n0 down"]);
    assert!(world.last_reason().starts_with("n0 cannot write to its disk"));
    assert_eq!(world.notices_during(300), NOTHING);

    world.is_master_unwritable = false;
    assert_eq!(world.notices_during(30), ["quorum at n0 up"]);
    assert!(world.last_reason().starts_with("a voter could not write"));
}

/// M10
#[test]
fn a_quorum_lost_only_through_clean_stops_is_reported_after_the_reboot_delay() {
    shows(&[MonitorRule::CleanStop], || {
        for stopped in [0, 1] {
            let mut world = settled(config(2, 0));
            world.stop(stopped);
            assert_eq!(world.notices_during(595), NOTHING);
            assert_eq!(world.notices_during(15), [format!("quorum at n{} down", 1 - stopped)]);
        }

        // Node 1 stops cleanly, but node 2 crashes. The long reboot delay applies only if all
        // missing voters stopped cleanly. So the lost quorum is reported after the normal delay of
        // 120 s.
        let mut world = settled(config(3, 0));
        world.stop(1);
        world.crash(2);
        assert_eq!(world.notices_during(130), ["quorum at n0 down"]);
    });
}

/// M10
#[test]
fn no_quorum_alert_is_sent_during_the_election_that_follows_a_reboot() {
    let mut world = settled(config(2, 0));
    world.stop(0);
    assert_eq!(world.notices_during(150), NOTHING);

    world.start(0);
    world.elects_from = world.second + 8;
    assert_eq!(world.notices_during(100), NOTHING);

    // If the election never succeeds (`elects_from` is never reached), the alert about the lost
    // quorum is sent.
    world.stop(0);
    world.run_for(150);
    world.start(0);
    world.elects_from = u64::MAX;
    assert_eq!(world.notices_during(40), ["quorum at n1 down"]);
}

/// M10
#[test]
fn restarting_the_survivor_neither_delays_the_alert_nor_shortens_the_reported_gap() {
    shows(&[MonitorRule::QuorumMemory], || {
        let mut world = settled(config(2, 0));
        world.crash(0);
        assert_eq!(world.notices_during(60), NOTHING);

        world.start(1);
        assert_eq!(world.notices_during(55), NOTHING);
        assert_eq!(world.notices_during(10), ["quorum at n1 down"]);

        world.run_for(54);
        world.start(0);
        assert_eq!(world.notices_during(20), ["quorum at n1 up"]);
        assert!(world.last_reason().ends_with("monitoring were interrupted for 3m"));
    });
}

#[test]
fn the_voters_that_store_a_quorum_alert_keep_their_released_name_on_disk() {
    let mut world = settled(config(2, 0));
    world.crash(0);
    assert_eq!(world.notices_during(130), ["quorum at n1 down"]);

    let stored = serde_json::to_value(&world.watchers[1].disk).unwrap();
    assert_eq!(stored["open"]["holders"], serde_json::json!(["n1"]));
}

/// M10
#[test]
fn each_side_of_a_split_reports_once_even_if_its_first_voter_cannot_send() {
    shows(&[MonitorRule::OncePerSide], || {
        let mut world = settled(config(4, 0));
        (2..4).for_each(|node| world.move_to(node, 1));
        world.watchers[2].cannot_send = true;
        assert_eq!(world.notices_during(600), ["quorum at n0 down", "quorum at n2 down"]);
        assert_eq!(world.received_notices[1].by, Some(3));

        (2..4).for_each(|node| world.move_to(node, 0));
        assert_eq!(world.notices_during(60).len(), 2);
    });
}

#[test]
fn a_voter_that_was_cut_off_reports_that_the_other_nodes_kept_monitoring() {
    let mut world = settled(config(3, 0));
    world.move_to(2, 1);
    assert_eq!(world.notices_during(200), ["node n2 down", "quorum at n2 down"]);

    world.move_to(2, 0);
    assert_eq!(world.notices_during(20), ["node n2 up", "quorum at n2 up"]);
    assert_eq!(world.last_reason(), "the other nodes kept a quorum; monitoring continued");

    // Cut off node 2 again, but this time keep it from sending its alert about the lost quorum. An
    // alert that was never sent needs no recovery notice. So after the reconnection, the only
    // notice is the master's "node n2 up".
    world.watchers[2].cannot_send = true;
    world.move_to(2, 1);
    world.run_for(200);
    world.move_to(2, 0);
    assert_eq!(world.notices_during(20), ["node n2 up"]);
}

#[test]
fn a_lost_quorum_that_no_node_could_report_is_reported_once_afterwards() {
    let mut world = settled(config(3, 0));
    for node in 0..3 {
        world.move_to(node, node);
        world.watchers[node].cannot_send = true;
    }
    assert_eq!(world.notices_during(299), NOTHING);

    (0..3).for_each(|node| world.move_to(node, 0));
    assert_eq!(world.notices_during(20), ["quorum at n2 down", "quorum at n2 up"]);
    assert!(world.last_reason().ends_with("monitoring were interrupted for 5m"));
}

/// M10
#[test]
fn an_old_alert_of_a_cut_off_voter_does_not_suppress_the_alert_about_a_later_outage() {
    shows(&[MonitorRule::StaleAlert], || {
        let mut world = settled(config(5, 0));
        world.move_to(0, 1);
        assert_eq!(world.notices_during(200), ["node n0 down", "quorum at n0 down"]);

        // Node 1 moves into the partition of node 0, and the other three nodes crash.
        world.move_to(1, 1);
        (2..5).for_each(|node| world.crash(node));
        assert_eq!(world.notices_during(400), ["quorum at n1 down"]);
    });
}

/// M10
#[test]
fn a_voter_that_is_separated_from_its_minority_sends_its_own_quorum_alert() {
    shows(&[MonitorRule::SideChanges], || {
        let mut world = settled(config(5, 0));
        (2..5).for_each(|node| world.crash(node));
        assert_eq!(world.notices_during(200), ["quorum at n0 down"]);

        // The alert above came from the minority of nodes 0 and 1. Cut off node 1, and restart the
        // crashed nodes 2 to 4, which then form a quorum with node 0.
        world.move_to(1, 1);
        (2..5).for_each(|node| world.start(node));
        assert_eq!(world.notices_during(20), ["quorum at n0 up"]);

        [0, 2, 3, 4].into_iter().for_each(|node| world.crash(node));
        assert_eq!(world.notices_during(400), ["quorum at n1 down"]);
    });
}

#[test]
fn silencing_the_lost_voter_or_everything_delays_the_quorum_alert() {
    shows(&[MonitorRule::Silences], || {
        for silenced in [Some(1), None] {
            let mut world = settled(config(2, 0));
            world.silence(silenced, 300);
            world.crash(1);
            assert_eq!(world.notices_during(290), NOTHING);
            assert_eq!(world.notices_during(20), ["quorum at n0 down"]);
        }
    });
}

/// M11
#[test]
fn a_check_that_no_node_can_probe_is_reported_once_despite_a_failover() {
    shows(&[MonitorRule::UnwatchedCheck], || {
        let mut world = settled(config(3, 1));
        world.machines.iter_mut().for_each(|machine| machine.cannot_probe = true);
        assert_eq!(world.notices_during(10), NOTHING);
        assert_eq!(world.notices_during(20), ["monitoring of t0000 down"]);
        assert_eq!(world.last_reason(), "n0 cannot probe it: no socket");

        world.start(0);
        assert_eq!(world.notices_during(100), NOTHING);

        world.machines[1].cannot_probe = false;
        assert_eq!(world.notices_during(20), ["monitoring of t0000 up"]);
    });
}

/// M11
#[test]
fn the_checks_of_a_lost_voter_are_reported_only_if_the_voter_itself_is_not() {
    shows(&[MonitorRule::OneCause], || {
        let mut config = config(3, 2);
        check(&mut config, 0).mode = CheckMode::EachNode;
        check(&mut config, 1).nodes = [node_name(2)].into();
        let mut world = settled(config);

        world.crash(2);
        assert_eq!(world.notices_during(100), ["node n2 down"]);
        world.start(2);
        assert_eq!(world.notices_during(100), ["node n2 up"]);

        // The crash of a voter on standby causes no alert about the node. Instead, check 1 is
        // reported as unmonitored, because only that voter probes it.
        world.watchers[2].is_standby = true;
        world.crash(2);
        assert_eq!(world.notices_during(100), ["monitoring of t0001 down"]);
        world.start(2);
        world.watchers[2].is_standby = false;
        assert_eq!(world.notices_during(100), ["monitoring of t0001 up"]);

        // A clean stop does not cause an immediate alert about node 2 either. But node 2 is the
        // only node that probes check 1, so that check is again reported as unmonitored.
        world.stop(2);
        assert_eq!(world.notices_during(100), ["monitoring of t0001 down"]);
    });
}

/// M12
#[test]
fn a_target_that_no_node_sees_up_is_unknown_and_not_partly_up() {
    shows(&[MonitorRule::UnseenIsNotUp], || {
        let mut world = settled(config(3, 1));
        world.machines[1..].iter_mut().for_each(|machine| machine.cannot_probe = true);
        world.targets[0].is_down = true;
        assert_eq!(world.notices_during(40), ["monitoring of t0000 down"]);
        assert_eq!(world.state(0), CheckState::Unknown);
        assert!(world.last_reason().starts_with("only n0 sees it down: 500"));
    });
}

#[test]
fn serialized_self_monitoring_subjects_never_collide_with_checks_or_contacts() {
    let node = node_name(0);
    let name = check_name(0);
    for subject in [
        Subject::Node(node.clone()),
        Subject::Quorum(node.clone()),
        Subject::Failover,
        Subject::Unwatched(name.clone(), None),
        Subject::Unwatched(name, Some(node.clone())),
    ] {
        // Create checks and a contact whose name is the displayed text of `subject`. They must
        // survive serialization and parsing unchanged, and must not be mistaken for `subject`.
        let namesake = subject.to_string();
        let others = [
            Subject::Check(namesake.as_str().into(), None),
            Subject::Check(namesake.as_str().into(), Some(node.clone())),
            Subject::Contact(namesake.into()),
        ];

        for original in others.into_iter().chain([subject]) {
            assert_eq!(Subject::from(String::from(original.clone())), original);
        }
    }
}

/// M10, N17
#[test]
fn a_voter_that_reaches_its_contact_just_before_it_rejoins_sends_no_quorum_alert() {
    shows(&[MonitorRule::ConnectFirst], || {
        for seconds in 40..70 {
            let mut world = settled(watching::config(3, 0));
            world.move_to(2, 1);
            world.watchers[2].cannot_send = true;
            world.run_for(seconds);

            world.watchers[2].cannot_send = false;
            world.run_for(3);
            world.move_to(2, 0);
            world.run_for(30);

            assert!(world.received_notices.iter().all(|it| it.by.is_none()), "{seconds}");
        }
    });
}

/// M10
#[test]
fn a_delayed_quorum_alert_names_only_the_voters_that_are_still_lost() {
    let mut world = settled(watching::config(5, 0));
    world.watchers.iter_mut().for_each(|it| it.cannot_send = true);
    (1..5).for_each(|node| world.crash(node));
    world.run_for(60);

    world.start(1);
    world.watchers[0].cannot_send = false;
    world.run_for(60);
    assert_eq!(
        world.received_notices[0].incident.title.as_deref(),
        Some("n0 has lost n2, n3 and n4")
    );
}

/// Returns the finding that `node` is not ready to run the service `web`.
fn unready(node: usize, why: &str) -> Vec<FindingSample> {
    let name = node_name(node);
    vec![FindingSample {
        cause: IncidentCause::new(&name, why, Some(name.clone())),
        title: format!("{name} is not ready").into(),
        reason: format!("{name}: {why}").into(),
        ..finding(Subject::Finding("unready of web".into())).remove(0)
    }]
}

/// M32
#[test]
fn a_second_cause_is_reported_despite_an_acknowledgement_and_again_if_it_returns() {
    shows(&[MonitorRule::NewCause], || {
        let mut world = settled(config(3, 0));
        observe_web(&mut world, &ServiceCondition::Running);
        world.watchers[1].findings = unready(1, "no program");
        assert_eq!(world.notices_during(40), ["finding unready of web down"]);

        world.command(MonitorCommand::Acknowledge { name: "web".into(), by: "anna".into() });
        world.watchers[2].findings = unready(2, "no user");
        assert_eq!(world.notices_during(40), ["finding unready of web still-down"]);
        assert_eq!(&*world.received_notices[1].incident.reason, "n2: no user; n1 is not ready");

        // The problem on node 2 disappears. That updates the incident's reason, but sends no
        // notice.
        world.elect(1);
        world.watchers[2].findings.clear();
        assert_eq!(world.notices_during(60), NOTHING);
        assert_eq!(&*world.committed.incidents[0].reason, "n1: no program");

        // The problem on node 2 returns. It is reported again, but only after more than ten
        // minutes.
        world.watchers[2].findings = unready(2, "no user");
        assert_eq!(world.notices_during(600), NOTHING);
        assert_eq!(world.notices_during(300), ["finding unready of web still-down"]);
    });
}

/// M32
#[test]
fn the_same_fault_on_several_nodes_is_reported_once_although_its_numbers_change() {
    let mut world = settled(config(3, 0));
    observe_web(&mut world, &ServiceCondition::Running);
    for step in 0..30 {
        world.watchers[step % 3].findings = unready(step % 3, &format!("{step}MB are free"));
        world.run_for(10);
    }
    assert_eq!(world.received_notices.len(), 1);
}

/// M32
#[test]
fn a_finding_whose_text_keeps_changing_is_reported_once() {
    let mut world = settled(config(3, 0));
    observe_web(&mut world, &ServiceCondition::Running);
    for length in 1..30 {
        world.watchers[2].findings = unready(2, &"x".repeat(length));
        world.run_for(10);
    }
    assert_eq!(world.received_notices.len(), 1);
}

/// M32
#[test]
fn two_causes_that_begin_together_on_one_node_are_both_named() {
    let mut world = settled(config(3, 0));
    observe_web(&mut world, &ServiceCondition::Running);
    world.watchers[2].findings = [unready(2, "no stream"), unready(2, "a kept copy")].concat();
    assert_eq!(world.notices_during(90), ["finding unready of web down"]);
    assert_eq!(&*world.received_notices[0].incident.reason, "n2: no stream; n2: a kept copy");
}

/// R306
#[test]
fn a_failover_with_a_known_loss_is_told_once_whether_or_not_failovers_are_watched() {
    for reports_failovers in [false, true] {
        let mut config = config(3, 0);
        config.watch.reports_failovers = reports_failovers;
        let mut world = settled(config);
        world.watchers[1].loss = Some(KnownLoss(4200));

        world.elect(1);
        assert_eq!(world.notices_during(100), ["master down", "master up"]);
        let from = if reports_failovers { " from n0" } else { "" };
        let loss = "at least 4200 behind the last known position, and lacks any writes in between";
        assert_eq!(world.last_reason(), format!("n1 took over{from}; the master is {loss}"));

        // The same master later goes back to older data.
        world.watchers[1].loss = Some(KnownLoss(17));
        assert_eq!(world.notices_during(100), ["master down", "master up"]);
        assert!(
            world
                .last_reason()
                .starts_with("n1 continues with older data; the master is at least 17")
        );

        world.elect(2);
        assert_eq!(world.notices_during(100).is_empty(), !reports_failovers);
    }
}
