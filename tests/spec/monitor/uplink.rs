//! Outages of the nodes' own connection (M28).

use std::sync::Arc;
use std::time::Duration;

use super::{NOTHING, check, contact, settled, shows};
use crate::command::MonitorCommand;
use crate::config::{CheckMode, MonitorConfig, WatchPolicy};
use crate::mutant::MonitorRule;
use crate::record::CheckState;
use crate::sim::monitor::world::{Provider, World, check_name, config};

/// Three nodes, whose uplink is the first check.
fn with_uplink(config: MonitorConfig) -> World {
    let mut world = settled(3, config);
    world.set_uplink();
    world.run_for(10);
    world
}

/// M28
#[test]
fn a_lost_uplink_is_one_message_for_each_contact_behind_it() {
    shows(&[MonitorRule::Uplink], || {
        let mut config = config(3, 30, 2);
        config.contacts.values_mut().for_each(|it| it.combine = Some(Duration::from_secs(10)));
        let mut world = with_uplink(config);
        world.providers.fill(Provider::Unreachable);
        world.down_for(0, 3600);
        assert_eq!(world.state(7), CheckState::Unknown);
        world.providers.fill(Provider::Accepts);
        world.up_for(0, 60);
        assert_eq!([world.told(0), world.told(1)], [["t0000 down", "t0000 up"]; 2]);
        assert_eq!((world.arrivals.len(), world.state(7)), (2, CheckState::Up));
    });
}

/// M28
#[test]
fn an_earlier_outage_is_unknown_without_the_uplink_and_goes_on_afterwards() {
    let mut world = with_uplink(config(3, 2, 1));
    world.down_for(1, 30);
    world.down_for(0, 30);
    assert_eq!(world.state(1), CheckState::Unknown);
    world.up_for(0, 30);
    assert_eq!(world.state(1), CheckState::Down);
    assert_eq!(world.told(0), ["t0001 down", "t0000 down", "t0000 up"]);
}

/// M5
#[test]
fn an_uplink_that_fails_too_briefly_to_be_down_alerts_nobody() {
    shows(&[MonitorRule::BriefFailure], || {
        let mut config = config(3, 2, 1);
        (check(&mut config, 0).fails, check(&mut config, 1).every) = (30, Duration::from_secs(15));
        let mut world = with_uplink(config);
        world.down_for(0, 17);
        world.up_for(0, 60);
        assert_eq!(world.told(0), NOTHING);
    });
}

/// M28
#[test]
fn a_job_gets_one_more_period_after_the_uplink_and_its_own_failure_counts_at_once() {
    let mut config = config(3, 3, 1);
    for job in [1, 2] {
        let job = check(&mut config, job);
        (job.mode, job.nodes) = (CheckMode::Beat(Duration::from_secs(60)), [].into());
    }
    let mut world = with_uplink(config);
    world.command(MonitorCommand::Beat { check: check_name(1), failure: None });
    world.down_for(0, 200);
    world.command(MonitorCommand::Beat { check: check_name(2), failure: Some("full".into()) });
    world.run_for(10);
    world.up_for(0, 50);
    assert_eq!(world.state(1), CheckState::Unknown);
    assert_eq!(world.told(0), ["t0000 down", "t0002 down", "t0000 up"]);
    world.run_for(30);
    assert_eq!(world.told(0)[3..], ["t0001 down"]);
}

/// M28
#[test]
fn a_contact_that_returns_with_the_uplink_is_never_told_that_it_is_down() {
    shows(&[MonitorRule::ConnectFirst], || {
        for seconds in 10..70 {
            let mut config = config(3, 2, 1);
            contact(&mut config, 0).combine = Some(Duration::from_secs(10));
            let mut world = with_uplink(config);
            world.providers[0] = Provider::Unreachable;
            world.down_for(0, seconds);
            world.providers[0] = Provider::Accepts;
            world.up_for(0, 60);
            assert_eq!((world.arrivals.len(), world.told(0).len()), (1, 2), "{seconds}");
            assert_eq!(world.committed.contacts[0].unable, []);
        }
    });
}

/// M28
#[test]
fn the_next_master_knows_which_targets_are_not_behind_the_uplink() {
    let mut config = config(3, 2, 1);
    check(&mut config, 0).every = Duration::from_secs(120);
    let mut world = with_uplink(config);
    world.targets[1].is_in_lan = true;
    world.down_for(0, 130);
    world.fail_over();
    world.down_for(1, 20);
    assert_eq!(world.told(0), ["t0000 down", "t0001 down"]);
}

/// M11
#[test]
fn a_check_that_waits_for_the_verdict_on_a_slow_uplink_is_not_unwatched() {
    let mut config = MonitorConfig { watch: WatchPolicy::new(Vec::new()), ..config(3, 2, 1) };
    check(&mut config, 0).fails = 30;
    let mut world = with_uplink(config);
    Arc::make_mut(&mut world.committed).watch.is_active = true;
    world.elect(1);
    world.down_for(0, 60);
    assert!(world.committed.watch.is_active);
    assert_eq!(world.told(0), ["t0000 down"]);
}
