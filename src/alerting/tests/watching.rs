//! The monitor watches itself: voters, the quorum, and checks without a verdict (M8-M12).

use std::time::Duration;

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

/// The alert about the quorum comes well after that about a voter.
fn config(nodes: usize, checks: usize) -> MonitorConfig {
    let mut config = watching::config(nodes, checks);
    config.watch.quorum = Some(Duration::from_secs(120));
    config
}

fn settled(config: MonitorConfig) -> WatchedWorld {
    let mut world = WatchedWorld::new(config);
    world.run_for(10);
    world
}

impl WatchedWorld {
    /// What the contact is told within that many seconds from now.
    fn news(&mut self, seconds: u64) -> Vec<String> {
        let before = self.told.len();
        self.run_for(seconds);
        let told = self.told[before..].iter();
        told.map(|it| format!("{} {}", it.incident.subject, it.kind.word())).collect()
    }

    fn last_reason(&self) -> &str {
        &self.told.last().unwrap().incident.reason
    }

    fn silence(&mut self, node: Option<usize>, seconds: u64) {
        let check = node.map(node_name);
        let for_ms = seconds * 1000;
        self.command(MonitorCommand::Silence { check, for_ms, by: "root".into() });
        self.run_for(3);
    }
}

/// M8
#[test]
fn a_voter_that_is_silent_for_30_seconds_is_an_incident_even_without_checks() {
    shows(&[MonitorRule::SilentVoter], || {
        let mut world = settled(config(3, 0));
        world.crash(2);
        assert_eq!(world.news(25), NOTHING);
        world.start(2);
        world.run_for(5);
        world.crash(0);
        assert_eq!(world.news(28), NOTHING);
        assert_eq!(world.news(600), ["node n0 down"]);
        let reason =
            "no response for 30s; 2 of 3 voters are left: one more failure stops the cluster";
        assert_eq!(world.last_reason(), reason);
        world.start(0);
        assert_eq!(world.news(10), ["node n0 up"]);
    });
}

/// A finding about the node `n2`.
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
    }]
}

/// M25
#[test]
fn a_finding_that_lasts_is_one_incident_through_failovers_and_the_silence_of_its_node() {
    let mut world = settled(config(5, 0));
    let broken = finding(Subject::Finding("hook-broken on n2".into()));
    world.watchers[2].findings = broken.clone();
    assert_eq!(world.news(20), NOTHING);
    world.watchers[2].findings.clear();
    assert_eq!(world.news(60), NOTHING);
    world.watchers[2].findings = broken;
    world.run_for(20);
    world.crash(0);
    world.run_for(5);
    world.start(0);
    assert_eq!(world.news(20), ["finding hook-broken on n2 down"]);
    world.watchers[2].side = 1;
    assert_eq!(world.news(20), NOTHING);
    world.watchers[2].side = 0;
    assert_eq!(world.news(600), NOTHING);
    world.watchers[2].findings.clear();
    assert_eq!(world.news(20), ["finding hook-broken on n2 up"]);
}

/// M25
#[test]
fn what_was_assumed_about_a_silent_voter_is_told_only_if_it_outlasts_the_return() {
    for is_refuted in [true, false] {
        let mut world = settled(config(3, 0));
        world.watchers[2].side = 1;
        world.watchers[0].findings = finding(Subject::Finding("not-undone on n2".into()));
        assert_eq!(world.news(60), ["node n2 down"]);
        world.watchers[2].side = 0;
        let mut news = world.news(7);
        let mut expected = vec!["node n2 up"];
        if is_refuted {
            world.watchers[0].findings.clear();
        } else {
            expected.push("finding not-undone on n2 down");
        }
        news.extend(world.news(30));
        assert_eq!(news, expected);
    }
}

#[test]
fn a_finding_with_a_delay_of_its_own_is_no_incident_before_that() {
    let mut world = settled(config(3, 0));
    world.watchers[2].findings = finding(Subject::Finding("outdated on n2".into()));
    world.watchers[2].findings[0].delay_min = std::time::Duration::from_secs(600);
    assert_eq!(world.news(590), NOTHING);
    assert_eq!(world.news(30), ["finding outdated on n2 down"]);
}

/// M25
#[test]
fn a_voter_that_cannot_vote_most_of_the_time_is_lost_once() {
    let mut world = settled(config(3, 0));
    let mut news = Vec::new();
    for _ in 0..10 {
        world.watchers[2].findings = finding(Subject::Node(node_name(2)));
        news.extend(world.news(20));
        world.watchers[2].findings.clear();
        news.extend(world.news(3));
    }
    assert_eq!(news, ["node n2 down"]);
    assert_eq!(world.news(20), ["node n2 up"]);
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
            news.push(world.news(11));
        }
        assert!(news[..3].concat().is_empty() && news.concat() == ["service web down"], "{news:?}");
    }
}

/// R200
#[test]
fn the_alert_about_a_service_names_the_next_try_and_a_later_try_rings_no_second_time() {
    let mut world = settled(config(3, 0));
    let master = world.master_node().unwrap();
    let web = web_sample(ServiceCondition::Down("no".into()));
    let now = world.now(master).local;
    world.watchers[master].roster.observe_services(vec![web], now);
    world.watchers[master].roster.next_step = Some("quorate will try n1 at noon".into());
    assert_eq!(world.news(30), ["service web down"]);
    assert!(world.told[0].incident.advice.as_ref().unwrap().contains("try n1 at noon"));
    world.watchers[master].roster.next_step = Some("quorate will try n2 at one".into());
    assert_eq!(world.news(30), NOTHING);
}

#[test]
fn the_alert_about_a_service_names_what_keeps_the_winner_of_the_election_from_acting() {
    for has_caretaker in [true, false] {
        let mut world = settled(config(3, 0));
        world.has_caretaker = has_caretaker;
        let reason = "/dev/watchdog cannot be armed".into();
        world.watchers[0].roster.own_obstacle =
            Some(OwnObstacle { reason, advice: "load it".into() });
        observe_web(&mut world, &ServiceCondition::Down("it runs nowhere".into()));

        assert_eq!(world.news(30), ["service web down"]);
        let explanation = world.told[0].incident.explanation();
        assert_eq!(
            explanation == "it runs nowhere; /dev/watchdog cannot be armed; load it",
            has_caretaker
        );
    }
}

/// R165
#[test]
fn a_former_master_that_may_hold_something_is_one_incident_at_once_and_until_it_is_cleared() {
    let mut world = settled(config(3, 0));
    world.crash(0);
    world.watchers[0].is_holder = true;
    assert_eq!(world.news(15), ["node n0 down"]);
    assert!(world.told[0].incident.explanation().contains("quorate fence-confirm n0"));
    assert_eq!(world.news(600), NOTHING);
    world.start(0);
    assert_eq!(world.news(30), NOTHING);
    world.watchers[0].is_holder = false;
    assert_eq!(world.news(10), ["node n0 up"]);
    assert!(!world.told[1].incident.explanation().contains("fence-confirm"));
}

const GIVEN_UP: &str = "it runs nowhere: its last run has failed";

/// The service `web`. If it is down, it has failed on node 1, unless its reason says otherwise.
fn web_sample(condition: ServiceCondition) -> ServiceSample {
    let cause = match &condition {
        ServiceCondition::Down(why) if why == "there is no master" => OutageCause::NoMaster,
        ServiceCondition::Down(why) if why != GIVEN_UP => {
            OutageCause::Failure { master: node_name(1) }
        }
        _ => OutageCause::Other,
    };
    ServiceSample { name: "web".into(), condition, cause }
}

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
fn a_service_that_is_down_during_maintenance_opens_no_incident_and_ends_none() {
    let mut world = settled(config(3, 0));
    observe_web(&mut world, &ServiceCondition::Maintained);
    assert_eq!(world.news(600), NOTHING);
    observe_web(&mut world, &ServiceCondition::Down("it has failed".into()));
    assert_eq!(world.news(5), NOTHING);
    assert_eq!(world.news(15), ["service web down"]);
    observe_web(&mut world, &ServiceCondition::Maintained);
    assert_eq!(world.news(600), NOTHING);
}

/// R273
#[test]
fn during_maintenance_a_master_that_vanishes_with_its_services_is_told_and_a_clean_stop_is_not() {
    let news_after = |leave: fn(&mut WatchedWorld, usize), node, web| {
        let mut world = settled(config(3, 0));
        world.watchers.iter_mut().for_each(|it| it.is_standby = true);
        leave(&mut world, node);
        world.has_caretaker = node == 0;
        observe_web(&mut world, &web);
        (world.news(3600), world)
    };
    let (news, world) = news_after(WatchedWorld::crash, 0, ServiceCondition::Maintained);
    assert_eq!(news, ["node n0 down"]);
    assert!(world.told[0].incident.explanation().ends_with("or run quorate transfer n1"));
    assert_eq!(news_after(WatchedWorld::stop, 0, ServiceCondition::Maintained).0, NOTHING);
    assert_eq!(news_after(WatchedWorld::crash, 0, ServiceCondition::Stopped).0, NOTHING);
    assert_eq!(news_after(WatchedWorld::crash, 2, ServiceCondition::Maintained).0, NOTHING);
}

/// R278
#[test]
fn a_service_that_keeps_crashing_recovers_only_when_it_has_run_for_a_while() {
    let mut world = settled(config(3, 0));
    let mut news = Vec::new();
    for _ in 0..5 {
        observe_web(&mut world, &ServiceCondition::Down("it has exited".into()));
        news.extend(world.news(20));
        observe_web(&mut world, &ServiceCondition::Running);
        news.extend(world.news(5));
    }
    assert_eq!(news, ["service web down"]);
    assert_eq!(world.news(15), ["service web up"]);
    let incident = &world.told[1].incident;
    assert_eq!(incident.ended.unwrap().since(incident.since), Duration::from_secs(120));
}

/// R278
#[test]
fn a_program_that_crashes_soon_after_each_start_is_told_at_its_first_crash_after_ten_seconds() {
    shows(&[MonitorRule::CrashLoop], || {
        for runs_for in [1, 3, 8, 14] {
            let mut world = settled(config(3, 0));
            let mut news = Vec::new();
            while world.second < 10 + 30 {
                observe_web(&mut world, &ServiceCondition::Down("it has exited".into()));
                news.extend(world.news(1));
                observe_web(&mut world, &ServiceCondition::Running);
                news.extend(world.news(runs_for));
            }
            assert_eq!(news, ["service web down"], "with runs of {runs_for} s");
            assert_eq!(world.news(20), ["service web up"]);
        }
    });
}

/// R278
#[test]
fn rare_crashes_and_handovers_in_quick_succession_page_nobody() {
    for (why, runs_for) in [("it has exited", 16), ("there is no master", 3)] {
        let mut world = settled(config(3, 0));
        for _ in 0..10 {
            observe_web(&mut world, &ServiceCondition::Down(why.into()));
            assert_eq!(world.news(4), NOTHING, "{why}");
            observe_web(&mut world, &ServiceCondition::Running);
            assert_eq!(world.news(runs_for), NOTHING, "{why}");
        }
    }
}

/// M25
#[test]
fn the_time_of_a_failed_service_goes_on_while_it_moves() {
    let mut world = settled(config(3, 0));
    let failed = ServiceCondition::Down("it has failed".into());
    let mut news = Vec::new();
    for condition in [&failed, &ServiceCondition::Stopping, &ServiceCondition::Starting, &failed] {
        observe_web(&mut world, condition);
        news.extend(world.news(4));
    }
    assert_eq!(news, ["service web down"]);
}

/// M25
#[test]
fn an_incident_that_opens_between_two_masters_names_the_failure_of_the_service() {
    let failed = ServiceCondition::Down("it has failed".into());
    let no_master = ServiceCondition::Down("there is no master".into());
    let given_up = ServiceCondition::Down(GIVEN_UP.into());
    let cases = [
        (&failed, &no_master, "it has failed"),
        (&failed, &given_up, "it has failed"),
        (&ServiceCondition::Running, &no_master, "there is no master"),
        (&no_master, &given_up, GIVEN_UP),
    ];

    for (earlier, later, reason) in cases {
        let mut world = settled(config(3, 0));
        observe_web(&mut world, earlier);
        assert_eq!(world.news(8), NOTHING);

        observe_web(&mut world, later);
        assert_eq!(world.news(30), ["service web down"]);
        assert_eq!(world.last_reason(), reason);
    }
}

/// R278
#[test]
fn a_finding_about_a_service_is_over_only_while_that_service_runs() {
    let mut world = settled(config(3, 0));
    let taken = finding(Subject::Finding("address-taken of web".into()));
    observe_web(&mut world, &ServiceCondition::Running);
    world.watchers[2].findings = taken.clone();
    assert_eq!(world.news(40), ["finding address-taken of web down"]);
    // After a move, the followers need some seconds to find it again.
    world.watchers[2].findings.clear();
    observe_web(&mut world, &ServiceCondition::Starting);
    assert_eq!(world.news(20), NOTHING);
    observe_web(&mut world, &ServiceCondition::Running);
    assert_eq!(world.news(11), NOTHING);
    world.watchers[2].findings = taken.clone();
    assert_eq!(world.news(60), NOTHING);
    world.watchers[2].findings.clear();
    assert_eq!(world.news(15), ["finding address-taken of web up"]);
    assert!(!world.told[1].incident.is_withdrawn);

    world.watchers[2].findings = taken;
    assert_eq!(world.news(40), ["finding address-taken of web down"]);
    world.watchers[2].findings.clear();
    observe_web(&mut world, &ServiceCondition::Stopped);
    assert_eq!(world.news(15), ["finding address-taken of web up"]);
    assert!(world.told[3].incident.is_withdrawn);
}

/// M25
#[test]
fn a_finding_about_a_service_that_is_down_waits_for_the_end_of_that_outage() {
    let mut world = settled(config(3, 0));
    world.watchers[2].findings = finding(Subject::Finding("start-failed of web".into()));
    observe_web(&mut world, &ServiceCondition::Down("it has failed".into()));
    assert_eq!(world.news(120), ["service web down"]);
    observe_web(&mut world, &ServiceCondition::Running);
    assert_eq!(world.news(25), ["service web up", "finding start-failed of web down"]);
}

fn fail_web_on(world: &mut WatchedWorld, master: usize) {
    let condition = ServiceCondition::Down("it has failed".into());
    let cause = OutageCause::Failure { master: node_name(master) };
    observe_service(world, &ServiceSample { name: "web".into(), condition, cause });
}

/// The end of an outage in which `web` has failed last on node 2, and perhaps on the master.
fn after_failed_run(is_shared: bool) -> WatchedWorld {
    let mut world = settled(config(3, 0));
    world.watchers[2].findings = finding(Subject::Finding("start-failed of web".into()));
    world.watchers[2].findings[0].is_failed_run = true;
    if is_shared {
        let master = world.master_node().unwrap();
        fail_web_on(&mut world, master);
    }
    observe_web(&mut world, &ServiceCondition::Down("it has failed".into()));
    assert_eq!(world.news(120), ["service web down"]);

    fail_web_on(&mut world, 2);
    observe_web(&mut world, &ServiceCondition::Running);
    world
}

/// R177
#[test]
fn a_failed_run_that_the_master_has_shared_is_told_only_if_it_is_not_excused() {
    let mut world = after_failed_run(true);
    assert_eq!(world.news(65), ["service web up"]);
    world.watchers[2].findings.clear();
    assert_eq!(world.news(60), NOTHING);

    let mut world = after_failed_run(true);
    assert_eq!(world.news(100), ["service web up", "finding start-failed of web down"]);
}

/// R177
#[test]
fn a_failed_run_that_no_master_has_shared_is_told_at_the_recovery() {
    let mut world = after_failed_run(false);
    assert_eq!(world.news(25), ["service web up", "finding start-failed of web down"]);
}

/// R177
#[test]
fn a_master_that_keeps_failing_is_told_while_the_failed_run_of_another_node_waits() {
    let mut world = after_failed_run(true);
    let master = world.master_node().unwrap();
    let mut trial = finding(Subject::Finding("service-not-ready of web".into()));
    trial[0].cause = IncidentCause::new("", "trial", Some(node_name(master)));
    trial[0].delay_min = Duration::from_secs(90);
    world.watchers[master].findings = trial;

    let mut news = Vec::new();
    for _ in 0..3 {
        news.extend(world.news(50));
        fail_web_on(&mut world, master);
        observe_web(&mut world, &ServiceCondition::Running);
    }
    assert_eq!(news, ["service web up", "finding service-not-ready of web down"]);
}

/// M10
#[test]
fn a_lost_quorum_that_stops_a_service_is_told_within_a_minute_even_after_clean_stops() {
    let mut world = settled(watching::config(3, 0));
    (1..3).for_each(|node| world.stop(node));
    observe_web(&mut world, &ServiceCondition::Down("there is no master".into()));
    assert_eq!(world.news(45), ["quorum at n0 down"]);
}

/// M10
#[test]
fn after_a_lost_quorum_a_service_is_an_incident_only_if_the_new_master_does_not_start_it() {
    let failed = ServiceCondition::Down("it has failed".into());
    for (outcome, is_told) in [(ServiceCondition::Running, false), (failed, true)] {
        let mut world = settled(watching::config(3, 0));
        (1..3).for_each(|node| world.move_to(node, node));
        observe_web(&mut world, &ServiceCondition::Down("there is no master".into()));
        world.news(120);
        (1..3).for_each(|node| world.move_to(node, 0));
        let mut news = Vec::new();
        while world.master_node().is_none() {
            news.extend(world.news(1));
        }
        news.extend(world.news(3));
        observe_web(&mut world, &outcome);
        news.extend(world.news(15));
        assert_eq!(news.iter().any(|it| it == "service web down"), is_told, "{news:?}");
    }
}

/// All three voters start. Each was off from and until so many seconds ago.
fn news_after_downtimes(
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
    (world.news(300), world)
}

/// R272
#[test]
fn a_time_in_which_all_voters_were_off_is_told_once_from_when_the_last_went_off() {
    let (news, mut world) = news_after_downtimes([(500, 0), (120, 0), (125, 60)], false);
    assert_eq!(news, ["quorum at n0 down", "quorum at n0 up"]);
    let Some(title) = &world.told[1].incident.title else { panic!() };
    assert!(title.starts_with("the cluster was down for about 2m"), "{title}");
    world.stop(0);
    assert_eq!(world.news(100), NOTHING);
}

/// R272, R273
#[test]
fn downtimes_in_turn_short_ones_and_those_of_maintenance_page_nobody() {
    assert_eq!(news_after_downtimes([(100, 0), (300, 200), (500, 400)], false).0, NOTHING);
    assert_eq!(news_after_downtimes([(500, 0), (500, 0), (15, 0)], false).0, NOTHING);
    assert_eq!(news_after_downtimes([(500, 0); 3], true).0, NOTHING);
}

/// M8
#[test]
fn a_clean_stop_gets_the_time_of_a_reboot_from_every_later_master() {
    shows(&[MonitorRule::CleanStop], || {
        let mut world = settled(config(3, 0));
        world.stop(2);
        world.run_for(20);
        (0..2).for_each(|node| world.start(node));
        assert_eq!(world.news(570), NOTHING);
        assert_eq!(world.news(20), ["node n2 down"]);
        world.start(2);
        world.run_for(10);
        world.crash(2);
        assert_eq!(world.news(40), ["node n2 down"]);
    });
}

/// M10
#[test]
fn after_a_boot_the_other_machines_get_the_time_of_a_reboot() {
    shows(&[MonitorRule::Boot], || {
        let mut config = config(3, 0);
        // The machine of n0 has been up for 1,000 s.
        config.watch.reboot = Duration::from_secs(1600);
        let mut world = settled(config);
        (0..3).for_each(|node| world.crash(node));
        world.start(0);
        assert_eq!(world.news(300), NOTHING);
        world.start(1);
        assert_eq!(world.news(280), NOTHING);
        assert_eq!(world.news(20), ["node n2 down"]);
    });
}

/// M8
#[test]
fn standby_and_silences_hold_the_alert_about_a_voter_back() {
    shows(&[MonitorRule::Standby, MonitorRule::Silences], || {
        let mut world = settled(config(5, 0));
        world.watchers[3].is_standby = true;
        world.silence(Some(4), 200);
        (3..5).for_each(|node| world.crash(node));
        assert_eq!(world.news(190), NOTHING);
        assert_eq!(world.news(20), ["node n4 down"]);
        world.watchers[3].is_standby = false;
        assert_eq!(world.news(5), ["node n3 down"]);
    });
}

#[test]
fn an_acknowledged_voter_is_not_repeated_and_a_removed_one_is_withdrawn() {
    shows(&[MonitorRule::Acknowledgement], || {
        let mut config = config(3, 0);
        contact(&mut config, 0).repeat = Some(Duration::from_secs(60));
        let mut world = settled(config);
        world.crash(2);
        assert_eq!(world.news(110), ["node n2 down", "node n2 still-down"]);
        world.command(MonitorCommand::Acknowledge { name: node_name(2), by: "root".into() });
        assert_eq!(world.news(200), NOTHING);
        world.config.watch.nodes = None;
        assert_eq!(world.news(5), ["node n2 up"]);
        assert!(world.told[2].incident.is_withdrawn);
    });
}

#[test]
fn a_removed_voter_that_the_roster_still_lists_is_no_further_incident() {
    let mut world = settled(config(3, 0));
    world.crash(2);
    assert_eq!(world.news(60), ["node n2 down"]);
    world.config.watch.voters.retain(|name| *name != node_name(2));
    assert_eq!(world.news(10), ["node n2 up"]);
    assert_eq!(world.committed.incidents.len(), 1);
}

/// M10
#[test]
fn a_voter_that_learns_of_its_removal_withdraws_its_alert_and_sends_no_other() {
    let mut world = settled(config(3, 0));
    world.move_to(2, 1);
    assert_eq!(world.news(200), ["node n2 down", "quorum at n2 down"]);
    (world.watchers[2].is_removed, world.watchers[2].is_mute) = (true, true);
    assert_eq!(world.news(20), NOTHING);
    world.start(2);
    (world.watchers[2].is_removed, world.watchers[2].is_mute) = (true, false);
    assert_eq!(world.news(900), ["quorum at n2 up"]);
    assert!(world.told[2].incident.is_withdrawn);
    assert_eq!(world.told[1].incident.key("c"), world.told[2].incident.key("c"));
}

/// M8
#[test]
fn a_change_of_master_is_reported_on_request() {
    shows(&[MonitorRule::Failovers], || {
        let mut world = settled(config(3, 0));
        world.crash(0);
        assert_eq!(world.news(10), NOTHING);
        world.start(0);
        world.config.watch.reports_failovers = true;
        assert_eq!(world.news(10), NOTHING);
        world.crash(1);
        assert_eq!(world.news(10), ["master down", "master up"]);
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
        assert_eq!(world.news(300), NOTHING);
    }
    assert_eq!(*world.committed, Default::default());
}

/// M9
#[test]
fn watching_begins_when_all_voters_are_upgraded_and_goes_on_while_one_is_away() {
    shows(&[MonitorRule::UpgradeFirst, MonitorRule::UpgradeIsRecorded], || {
        let mut world = WatchedWorld::new(config(3, 0));
        world.watchers[2].is_outdated = true;
        world.run_for(10);
        world.crash(2);
        assert_eq!(world.news(100), NOTHING);
        world.watchers[2].is_outdated = false;
        world.start(2);
        world.run_for(10);
        world.crash(2);
        (0..2).for_each(|node| world.start(node));
        assert_eq!(world.news(40), ["node n2 down"]);
    });
}

/// M10
#[test]
fn one_of_two_reports_the_lost_quorum_once_and_then_how_long_nothing_was_watched() {
    shows(&[MonitorRule::NoQuorum, MonitorRule::QuorumMemory, MonitorRule::Vacancies], || {
        let mut world = settled(config(2, 0));
        world.crash(0);
        assert_eq!(world.news(115), NOTHING);
        assert_eq!(world.news(85), ["quorum at n1 down"]);
        assert!(world.last_reason().starts_with("no response from n0; without a majority"));
        world.start(1);
        assert_eq!(world.news(399), NOTHING);
        world.start(0);
        assert_eq!(world.news(20), ["quorum at n1 up"]);
        assert!(world.last_reason().ends_with("monitoring were interrupted for 10m"));
        assert_eq!(world.told[0].incident.key("c"), world.told[1].incident.key("c"));
    });
}

/// M10
#[test]
fn a_quorum_that_is_lost_only_through_clean_stops_gets_the_time_of_a_reboot() {
    shows(&[MonitorRule::CleanStop], || {
        for stopped in [0, 1] {
            let mut world = settled(config(2, 0));
            world.stop(stopped);
            assert_eq!(world.news(595), NOTHING);
            assert_eq!(world.news(15), [format!("quorum at n{} down", 1 - stopped)]);
        }
        let mut world = settled(config(3, 0));
        world.stop(1);
        world.crash(2);
        assert_eq!(world.news(130), ["quorum at n0 down"]);
    });
}

/// M10
#[test]
fn a_voter_that_returns_from_its_reboot_gets_the_time_for_an_election() {
    let mut world = settled(config(2, 0));
    world.stop(0);
    assert_eq!(world.news(150), NOTHING);
    world.start(0);
    world.elects_from = world.second + 8;
    assert_eq!(world.news(100), NOTHING);
    world.stop(0);
    world.run_for(150);
    world.start(0);
    world.elects_from = u64::MAX;
    assert_eq!(world.news(40), ["quorum at n1 down"]);
}

/// M10
#[test]
fn a_restart_of_the_survivor_neither_delays_the_alert_nor_shortens_the_blind_time() {
    shows(&[MonitorRule::QuorumMemory], || {
        let mut world = settled(config(2, 0));
        world.crash(0);
        assert_eq!(world.news(60), NOTHING);
        world.start(1);
        assert_eq!(world.news(55), NOTHING);
        assert_eq!(world.news(10), ["quorum at n1 down"]);
        world.run_for(54);
        world.start(0);
        assert_eq!(world.news(20), ["quorum at n1 up"]);
        assert!(world.last_reason().ends_with("monitoring were interrupted for 3m"));
    });
}

/// M10
#[test]
fn each_side_of_a_split_reports_once_even_if_its_first_voter_cannot_send() {
    shows(&[MonitorRule::OncePerSide], || {
        let mut world = settled(config(4, 0));
        (2..4).for_each(|node| world.move_to(node, 1));
        world.watchers[2].is_mute = true;
        assert_eq!(world.news(600), ["quorum at n0 down", "quorum at n2 down"]);
        assert_eq!(world.told[1].by, Some(3));
        (2..4).for_each(|node| world.move_to(node, 0));
        assert_eq!(world.news(60).len(), 2);
    });
}

#[test]
fn a_voter_that_was_cut_off_says_that_the_others_kept_watching() {
    let mut world = settled(config(3, 0));
    world.move_to(2, 1);
    assert_eq!(world.news(200), ["node n2 down", "quorum at n2 down"]);
    world.move_to(2, 0);
    assert_eq!(world.news(20), ["node n2 up", "quorum at n2 up"]);
    assert_eq!(world.last_reason(), "the other nodes kept a quorum; monitoring continued");
    world.watchers[2].is_mute = true;
    world.move_to(2, 1);
    world.run_for(200);
    world.move_to(2, 0);
    assert_eq!(world.news(20), ["node n2 up"]);
}

#[test]
fn a_time_without_a_master_that_nobody_could_report_is_reported_once_afterwards() {
    let mut world = settled(config(3, 0));
    for node in 0..3 {
        world.move_to(node, node);
        world.watchers[node].is_mute = true;
    }
    assert_eq!(world.news(299), NOTHING);
    (0..3).for_each(|node| world.move_to(node, 0));
    assert_eq!(world.news(20), ["quorum at n2 down", "quorum at n2 up"]);
    assert!(world.last_reason().ends_with("monitoring were interrupted for 5m"));
}

/// M10
#[test]
fn the_alert_of_a_voter_that_missed_the_last_master_does_not_stand_for_a_later_outage() {
    shows(&[MonitorRule::StaleAlert], || {
        let mut world = settled(config(5, 0));
        world.move_to(0, 1);
        assert_eq!(world.news(200), ["node n0 down", "quorum at n0 down"]);
        world.move_to(1, 1);
        (2..5).for_each(|node| world.crash(node));
        assert_eq!(world.news(400), ["quorum at n1 down"]);
    });
}

/// M10
#[test]
fn a_voter_that_is_left_behind_by_its_side_sends_an_alert_of_its_own() {
    shows(&[MonitorRule::SideChanges], || {
        let mut world = settled(config(5, 0));
        (2..5).for_each(|node| world.crash(node));
        assert_eq!(world.news(200), ["quorum at n0 down"]);
        world.move_to(1, 1);
        (2..5).for_each(|node| world.start(node));
        assert_eq!(world.news(20), ["quorum at n0 up"]);
        [0, 2, 3, 4].into_iter().for_each(|node| world.crash(node));
        assert_eq!(world.news(400), ["quorum at n1 down"]);
    });
}

#[test]
fn a_silence_of_the_missing_voter_or_of_everything_holds_the_alert_about_the_quorum_back() {
    shows(&[MonitorRule::Silences], || {
        for silenced in [Some(1), None] {
            let mut world = settled(config(2, 0));
            world.silence(silenced, 300);
            world.crash(1);
            assert_eq!(world.news(290), NOTHING);
            assert_eq!(world.news(20), ["quorum at n0 down"]);
        }
    });
}

/// M11
#[test]
fn a_check_that_nobody_can_probe_is_reported_once_through_a_failover() {
    shows(&[MonitorRule::UnwatchedCheck], || {
        let mut world = settled(config(3, 1));
        world.machines.iter_mut().for_each(|machine| machine.cannot_probe = true);
        assert_eq!(world.news(10), NOTHING);
        assert_eq!(world.news(20), ["monitoring of t0000 down"]);
        assert_eq!(world.last_reason(), "n0 cannot probe it: no socket");
        world.start(0);
        assert_eq!(world.news(100), NOTHING);
        world.machines[1].cannot_probe = false;
        assert_eq!(world.news(20), ["monitoring of t0000 up"]);
    });
}

/// M11
#[test]
fn the_checks_of_a_lost_voter_are_no_further_incidents() {
    shows(&[MonitorRule::OneCause], || {
        let mut config = config(3, 2);
        check(&mut config, 0).mode = CheckMode::EachNode;
        check(&mut config, 1).nodes = [node_name(2)].into();
        let mut world = settled(config);
        world.crash(2);
        assert_eq!(world.news(100), ["node n2 down"]);
        world.start(2);
        assert_eq!(world.news(100), ["node n2 up"]);
        world.watchers[2].is_standby = true;
        world.crash(2);
        assert_eq!(world.news(100), ["monitoring of t0001 down"]);
        world.start(2);
        world.watchers[2].is_standby = false;
        assert_eq!(world.news(100), ["monitoring of t0001 up"]);
        world.stop(2);
        assert_eq!(world.news(100), ["monitoring of t0001 down"]);
    });
}

/// M12
#[test]
fn a_target_that_no_node_sees_up_is_unknown_and_not_partly_up() {
    shows(&[MonitorRule::UnseenIsNotUp], || {
        let mut world = settled(config(3, 1));
        world.machines[1..].iter_mut().for_each(|machine| machine.cannot_probe = true);
        world.targets[0].is_down = true;
        assert_eq!(world.news(40), ["monitoring of t0000 down"]);
        assert_eq!(world.state(0), CheckState::Unknown);
        assert!(world.last_reason().starts_with("only n0 sees it down: 500"));
    });
}

#[test]
fn the_new_subjects_are_stored_as_names_that_no_check_or_contact_can_have() {
    let node = node_name(0);
    let name = check_name(0);
    for subject in [
        Subject::Node(node.clone()),
        Subject::Quorum(node.clone()),
        Subject::Failover,
        Subject::Unwatched(name.clone(), None),
        Subject::Unwatched(name, Some(node.clone())),
    ] {
        let namesake = subject.to_string();
        let others = [
            Subject::Check(namesake.as_str().into(), None),
            Subject::Check(namesake.as_str().into(), Some(node.clone())),
            Subject::Contact(namesake.into()),
        ];
        for it in others.into_iter().chain([subject]) {
            assert_eq!(Subject::from(String::from(it.clone())), it);
        }
    }
}

/// M10, N17
#[test]
fn a_voter_that_reaches_its_contact_just_before_its_peers_sends_no_alert() {
    shows(&[MonitorRule::ConnectFirst], || {
        for seconds in 40..70 {
            let mut world = settled(watching::config(3, 0));
            world.move_to(2, 1);
            world.watchers[2].is_mute = true;
            world.run_for(seconds);
            world.watchers[2].is_mute = false;
            world.run_for(3);
            world.move_to(2, 0);
            world.run_for(30);
            assert!(world.told.iter().all(|it| it.by.is_none()), "{seconds}");
        }
    });
}

/// M10
#[test]
fn an_alert_that_has_waited_names_the_voters_that_are_still_lost() {
    let mut world = settled(watching::config(5, 0));
    world.watchers.iter_mut().for_each(|it| it.is_mute = true);
    (1..5).for_each(|node| world.crash(node));
    world.run_for(60);
    world.start(1);
    world.watchers[0].is_mute = false;
    world.run_for(60);
    assert_eq!(world.told[0].incident.title.as_deref(), Some("n0 has lost n2, n3 and n4"));
}

/// The finding that `node` is not ready to run web.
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
fn a_second_cause_is_told_in_spite_of_an_acknowledgement_and_outlasts_the_first() {
    shows(&[MonitorRule::NewCause], || {
        let mut world = settled(config(3, 0));
        observe_web(&mut world, &ServiceCondition::Running);
        world.watchers[1].findings = unready(1, "no program");
        assert_eq!(world.news(40), ["finding unready of web down"]);
        world.command(MonitorCommand::Acknowledge { name: "web".into(), by: "anna".into() });
        world.watchers[2].findings = unready(2, "no user");
        assert_eq!(world.news(40), ["finding unready of web still-down"]);
        assert_eq!(&*world.told[1].incident.reason, "n2: no user; n1 is not ready");
        world.elect(1);
        world.watchers[2].findings.clear();
        assert_eq!(world.news(60), NOTHING);
        assert_eq!(&*world.committed.incidents[0].reason, "n1: no program");
        world.watchers[2].findings = unready(2, "no user");
        assert_eq!(world.news(600), NOTHING);
        assert_eq!(world.news(300), ["finding unready of web still-down"]);
    });
}

/// M32
#[test]
fn one_fault_of_several_nodes_rings_once_although_its_figures_change() {
    let mut world = settled(config(3, 0));
    observe_web(&mut world, &ServiceCondition::Running);
    for step in 0..30 {
        world.watchers[step % 3].findings = unready(step % 3, &format!("{step}MB are free"));
        world.run_for(10);
    }
    assert_eq!(world.told.len(), 1);
}

/// M32
#[test]
fn a_probe_whose_words_keep_changing_is_told_once() {
    let mut world = settled(config(3, 0));
    observe_web(&mut world, &ServiceCondition::Running);
    for length in 1..30 {
        world.watchers[2].findings = unready(2, &"x".repeat(length));
        world.run_for(10);
    }
    assert_eq!(world.told.len(), 1);
}

/// M32
#[test]
fn two_causes_that_begin_together_on_one_node_are_both_named() {
    let mut world = settled(config(3, 0));
    observe_web(&mut world, &ServiceCondition::Running);
    world.watchers[2].findings = [unready(2, "no stream"), unready(2, "a kept copy")].concat();
    assert_eq!(world.news(90), ["finding unready of web down"]);
    assert_eq!(&*world.told[0].incident.reason, "n2: no stream; n2: a kept copy");
}
