//! Which results count as evidence, and what they refute (M5, M31).

use std::time::Duration;

use super::{NOTHING, check, settled, shows};
use crate::checks::verdict::Tally;
use crate::command::MonitorCommand;
use crate::config::CheckMode;
use crate::mutant::MonitorRule;
use crate::observation::{ProbeOutcome, ProbeResult};
use crate::record::CheckState;
use crate::tests::sim::world::{World, check_name, config, true_time};

const DAY: Duration = Duration::from_secs(86_400);

/// M31
#[test]
fn a_node_that_returns_from_a_cut_soon_confirms_a_real_outage() {
    let mut config = config(3, 1, 1);
    check(&mut config, 0).every = DAY;
    let mut world = settled(3, config);
    world.machines[2].is_stopped = true;
    world.machines[1].is_cut_off = true;
    (0..2).for_each(|node| world.restart(node));
    world.elect(0);
    world.down_for(0, 60);
    assert_eq!(world.told(0), NOTHING);
    world.machines[1].is_cut_off = false;
    world.run_for(40);
    assert_eq!(world.told(0), ["t0000 down"]);
}

/// M31
#[test]
fn a_thousand_failing_daily_checks_are_probed_evenly_and_cause_no_commit() {
    let mut config = config(3, 1000, 0);
    config.checks.values_mut().for_each(|it| it.every = DAY);
    let mut world = settled(3, config);
    world.targets.iter_mut().for_each(|it| it.is_down = true);
    (0..3).for_each(|node| world.restart(node));
    world.elect(0);
    world.run_for(40);
    world.targets.iter_mut().for_each(|it| it.probes.clear());
    let before = world.committed.clone();
    world.run_for(30);
    assert!(world.committed == before);
    assert!(world.targets.iter().all(|it| it.probes.len() == 3));
    let mut probes: Vec<_> = world.targets.iter().flat_map(|it| &it.probes).collect();
    probes.sort();
    let busiest = probes.chunk_by(|a, b| a == b).map(<[_]>::len).max();
    assert!(busiest < Some(200), "{busiest:?} of 3000 probes in one second");
}

/// M31
#[test]
fn a_failing_daily_check_is_probed_ever_more_rarely_and_a_costly_one_only_daily() {
    shows(&[MonitorRule::GrowingInterval, MonitorRule::CostlyProbes], || {
        let mut config = config(3, 2, 1);
        config.checks.values_mut().for_each(|it| it.every = DAY);
        let mut world = World::new(3, config);
        world.targets.iter_mut().for_each(|it| it.is_down = true);
        world.targets[1].is_costly = true;
        world.run_for(DAY.as_secs());

        // Each node confirms its first failure, and has one turn.
        assert!(world.targets[1].probes.len() <= 3 * 3, "{:?}", world.targets[1].probes);
        let probes = &world.targets[0].probes;
        assert!(probes.len() < 3 * 100, "{} probes in a day", probes.len());
        for pair in probes.windows(2) {
            assert!(pair[1] - pair[0] <= (pair[0] / 10).max(30), "the pause between {pair:?}");
        }
    });
}

/// M31
#[test]
fn the_alert_about_a_closed_port_names_the_host_and_that_about_a_real_outage_does_not() {
    for is_down in [false, true] {
        let mut world = settled(2, config(2, 1, 1));
        world.targets[0].host = Some(0);
        world.run_for(10);
        world.targets[0].hidden_from = vec![1];
        world.targets[0].is_down = is_down;
        world.run_for(30);

        let reason = &world.committed.incidents[0].reason;
        assert_eq!(reason.ends_with("; n0 has that address, and reaches it itself"), !is_down);
    }
}

/// M31
#[test]
fn a_node_that_always_gets_an_error_page_pages_nobody_when_it_once_cannot_connect() {
    let mut config = config(2, 1, 1);
    check(&mut config, 0).every = Duration::from_secs(30);
    let mut world = World::new(2, config);
    world.targets[0].host = Some(0);
    world.run_for(40);
    world.targets[0].hidden_from = vec![1];
    for has_error_page in [true, true, false, true] {
        world.targets[0].has_error_page = has_error_page;
        world.run_for(30);
    }
    assert_eq!(world.told(0), NOTHING);
    assert_eq!(world.state(0), CheckState::Partly);
}

/// M31
#[test]
fn a_failure_of_release_0_12_is_one_to_connect_unless_it_has_an_answer() {
    let read = |keys: &str| {
        let text = format!(r#"{{"outcome":"down","reason":"","latency_us":0{keys}}}"#);
        serde_json::from_str::<ProbeResult>(&text).unwrap().cannot_connect
    };
    assert!(read(""));
    assert!(!read(r#","has_answer":true"#));

    let unresolved = ProbeResult::new(ProbeOutcome::Down, "cannot resolve");
    let sent = serde_json::to_string(&unresolved).unwrap();
    assert_eq!(serde_json::from_str::<ProbeResult>(&sent).unwrap(), unresolved);
}

/// M31
#[test]
fn a_host_that_reaches_only_itself_does_not_isolate_the_other_node() {
    shows(&[MonitorRule::OwnAddress], || {
        let mut world = settled(2, config(2, 2, 1));
        world.targets.iter_mut().for_each(|it| it.host = Some(0));
        world.run_for(10);
        world.targets.iter_mut().for_each(|it| it.hidden_from = vec![1]);
        world.run_for(60);
        assert_eq!(world.committed.open_incidents().count(), 2);
        assert_eq!(world.committed.isolated, []);
    });
}

/// M31
#[test]
fn one_of_three_nodes_opens_no_outage_beside_the_host() {
    let mut world = settled(3, config(3, 1, 1));
    world.targets[0].host = Some(0);
    world.targets[0].hidden_from = vec![2];
    world.run_for(30);
    world.machines[1].is_stopped = true;
    world.run_for(30);
    assert_eq!(world.told(0), NOTHING);
    world.down_for(0, 20);
    assert_eq!(world.told(0), ["t0000 down"]);
}

/// M3
#[test]
fn no_votes_are_no_recovery() {
    let mut config = config(3, 1, 1);
    let check = check(&mut config, 0);
    check.alerts_if_partly = true;
    assert!(!Tally { assigned: 3, ..Tally::default() }.has_recovered(check));
}

/// M5
#[test]
fn a_success_refutes_one_outage_of_a_dependency_for_every_later_master() {
    shows(&[MonitorRule::SuccessRefutes], || {
        let mut config = config(3, 2, 1);
        check(&mut config, 1).needs = vec![check_name(0)];
        let mut world = settled(3, config);
        world.targets[1].is_in_lan = true;
        world.down_for(0, 30);
        world.fail_over();
        world.down_for(1, 30);
        assert_eq!(world.told(0), ["t0000 down", "t0001 down"]);
        world.up_for(1, 20);
        world.up_for(0, 20);
        world.targets[1].is_in_lan = false;
        world.down_for(0, 60);
        assert_eq!(world.told(0)[2..], ["t0001 up", "t0000 up", "t0000 down"]);
    });
}

/// M5
#[test]
fn a_job_that_has_succeeded_without_its_dependency_is_reported_when_it_fails() {
    shows(&[MonitorRule::SuccessRefutes], || {
        let mut config = config(3, 2, 1);
        let job = check(&mut config, 1);
        job.mode = CheckMode::Beat(DAY);
        job.nodes = [].into();
        job.needs = vec![check_name(0)];
        let mut world = settled(3, config);
        world.down_for(0, 30);
        for failure in [None, Some("disk full".into())] {
            world.command(MonitorCommand::Beat { check: check_name(1), failure });
            world.run_for(10);
        }
        assert_eq!(world.told(0), ["t0000 down", "t0001 down"]);
    });
}

#[test]
fn an_outage_is_dated_from_its_first_failed_probe_and_not_from_a_standing_refusal() {
    let mut config = config(3, 1, 1);
    check(&mut config, 0).fails = 10;
    let mut world = settled(3, config);
    world.targets[0].hidden_from = vec![2];
    world.run_for(290);
    world.down_for(0, 30);
    let outage = &world.committed.incidents[0];
    assert!((true_time(301)..=true_time(303)).contains(&outage.began()), "{outage:?}");
    assert!(outage.since >= true_time(310));
}

#[test]
fn an_outage_includes_its_time_behind_a_dependency() {
    let mut config = config(3, 2, 1);
    check(&mut config, 1).needs = vec![check_name(0)];
    let mut world = settled(3, config);
    world.targets[1].is_down = true;
    world.down_for(0, 200);
    world.up_for(0, 30);
    assert_eq!(world.committed.incidents[1].began(), true_time(11));
}
