//! Outages of the nodes' own connection (M28).

use std::sync::Arc;
use std::time::Duration;

use super::{NOTHING, check, contact, settled, shows};
use crate::checks::uplink::checks_behind;
use crate::command::MonitorCommand;
use crate::config::{CheckMode, MonitorConfig, WatchPolicy};
use crate::mutant::MonitorRule;
use crate::record::CheckState;
use crate::tests::sim::world::{Provider, World, check_name, config, contact_name};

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
        assert_eq!(world.state(7), CheckState::Down);
        world.providers.fill(Provider::Accepts);
        world.up_for(0, 60);
        assert_eq!([world.told(0), world.told(1)], [["t0000 down", "t0000 up"]; 2]);
        assert_eq!((world.arrivals.len(), world.state(7)), (2, CheckState::Up));
    });
}

/// M28: a time without a master makes the first round of attempts last more than a minute.
#[test]
fn the_uplink_holds_alerts_back_while_further_voters_try_the_contact() {
    let mut config = config(3, 2, 1);
    contact(&mut config, 0).combine = Some(Duration::from_secs(10));
    let mut world = with_uplink(config);
    world.providers[0] = Provider::Unreachable;
    world.targets[0].is_down = true;
    world.run_until(|world| !world.committed.contacts[0].unable.is_empty());
    world.end_mastership();
    world.run_for(60);
    world.elect(1);
    world.run_for(60);
    world.providers[0] = Provider::Accepts;
    world.up_for(0, 60);
    assert_eq!(world.told(0), ["t0000 down", "t0000 up"]);
}

/// M28
#[test]
fn a_program_that_is_reached_just_before_the_targets_gets_only_the_uplink() {
    let mut world = with_uplink(config(3, 80, 1));
    world.providers[0] = Provider::Unreachable;
    world.down_for(0, 100);
    world.providers[0] = Provider::Accepts;
    world.run_until(|world| !world.told(0).is_empty());
    world.targets[79].is_down = true;
    world.up_for(0, 30);
    world.up_for(79, 90);
    assert_eq!(world.told(0), ["t0000 down", "t0000 up"]);
}

/// M28, R255
#[test]
fn the_fallback_of_an_unreachable_contact_ends_the_wait() {
    shows(&[MonitorRule::WayOut], || {
        let mut config = config(3, 2, 2);
        config.checks.values_mut().for_each(|it| it.notify.truncate(1));
        contact(&mut config, 0).otherwise = Some(contact_name(1));
        let mut world = with_uplink(config);
        world.providers[0] = Provider::Unreachable;
        world.down_for(0, 270);
        assert!(world.told(1).contains(&"t0001 down".to_owned()), "{:?}", world.told(1));
    });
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
fn a_failure_that_a_job_reports_is_not_held_back() {
    let mut config = config(3, 2, 1);
    let job = check(&mut config, 1);
    (job.mode, job.nodes) = (CheckMode::Beat(Duration::from_secs(600)), [].into());
    let mut world = with_uplink(config);
    world.providers[0] = Provider::Unreachable;
    world.down_for(0, 30);
    for failure in [Some("full".into()), None] {
        world.command(MonitorCommand::Beat { check: check_name(1), failure });
        world.run_for(30);
    }
    world.providers[0] = Provider::Accepts;
    world.up_for(0, 60);
    assert!(world.told(0).contains(&"t0001 down".to_owned()), "{:?}", world.told(0));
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
fn a_dead_target_of_the_uplink_check_delays_no_later_outage() {
    let mut world = with_uplink(config(3, 2, 1));
    world.targets[1].is_in_lan = true;
    world.down_for(0, 20);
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

/// M28
#[test]
fn a_bad_line_is_blamed_on_no_site() {
    shows(&[MonitorRule::BadLine], || {
        let mut config = config(3, 3, 1);
        check(&mut config, 2).needs = vec![check_name(1)];
        let mut world = with_uplink(config);
        for _ in 0..5 {
            world.down_for(0, 90);
            assert_eq!(
                checks_behind(&world.committed, &world.config),
                [1, 2].map(check_name).into()
            );
            world.up_for(0, 90);
        }
        assert!(world.told(0).iter().all(|it| it.starts_with("t0000")), "{:?}", world.told(0));
        let public = world.committed.incidents.iter().filter_map(|it| it.unplanned_span());
        assert_eq!(public.count(), 3, "two outages of the uplink, and its flapping");
        world.down_for(1, 20);
        assert_eq!(world.told(0).last().unwrap(), "t0001 down");
        assert!(!world.committed.incidents.last().unwrap().is_flapping);
    });
}

/// M28
#[test]
fn a_site_loses_uptime_if_it_fails_before_beside_or_beyond_the_uplink() {
    let mut world = with_uplink(config(3, 4, 1));
    world.targets[2].is_in_lan = true;
    world.down_for(1, 20);
    world.down_for(0, 20);
    world.down_for(2, 20);
    assert_eq!(checks_behind(&world.committed, &world.config), [check_name(3)].into());
    world.targets[3].is_down = true;
    world.up_for(0, 80);
    assert!(checks_behind(&world.committed, &world.config).is_empty());
    assert_eq!(world.told(0).last().unwrap(), "t0003 down");
}

/// M28
#[test]
fn a_flapping_uplink_that_stays_down_goes_on_holding_the_sites_back() {
    let mut world = with_uplink(config(3, 2, 1));
    for seconds in [20, 20, 150] {
        world.down_for(0, seconds);
        world.up_for(0, 20);
    }
    assert!(world.told(0).iter().all(|it| it.starts_with("t0000")), "{:?}", world.told(0));
}
