//! Tests of outages of the uplink, which is the nodes' own internet connection (M28).

use std::sync::Arc;
use std::time::Duration;

use super::{NOTHING, check, contact, settled, shows};
use crate::checks::uplink::checks_behind;
use crate::command::MonitorCommand;
use crate::config::{CheckMode, MonitorConfig, WatchPolicy};
use crate::mutant::MonitorRule;
use crate::record::{CheckState, REASON_OMITTED};
use crate::tests::sim::world::{Provider, World, check_name, config, contact_name};

/// Returns a cluster of three nodes in which the first check monitors the uplink.
fn with_uplink(config: MonitorConfig) -> World {
    let mut world = settled(3, config);
    world.set_uplink();
    world.run_for(10);
    world
}

/// M28
#[test]
fn an_uplink_outage_causes_only_one_message_to_each_contact_behind_it() {
    shows(&[MonitorRule::Uplink], || {
        let mut config = config(3, 30, 2);
        config.contacts.values_mut().for_each(|it| it.combine = Some(Duration::from_secs(10)));
        let mut world = with_uplink(config);

        world.providers.fill(Provider::Unreachable);
        world.down_for(0, 3600);
        assert_eq!(world.state(7), CheckState::Down);

        world.providers.fill(Provider::Accepts);
        world.up_for(0, 60);
        assert_eq!([world.notices_for(0), world.notices_for(1)], [["t0000 down", "t0000 up"]; 2]);
        assert_eq!((world.arrivals.len(), world.state(7)), (2, CheckState::Up));
    });
}

/// M28: while the uplink is down, the voters take turns trying to reach the contact. This test
/// makes those attempts take over a minute, by leaving the cluster without a master for 60 s after
/// the first one.
#[test]
fn alerts_behind_the_uplink_are_held_back_while_other_voters_try_the_contact() {
    let mut config = config(3, 2, 1);
    contact(&mut config, 0).combine = Some(Duration::from_secs(10));
    let mut world = with_uplink(config);

    // The uplink fails. Wait until the first voter has failed to reach the contact.
    world.providers[0] = Provider::Unreachable;
    world.targets[0].is_down = true;
    world.run_until(|world| !world.committed.contacts[0].unable.is_empty());

    world.end_mastership();
    world.run_for(60);
    world.elect(1);
    world.run_for(60);

    world.providers[0] = Provider::Accepts;
    world.up_for(0, 60);
    assert_eq!(world.notices_for(0), ["t0000 down", "t0000 up"]);
}

/// M28
#[test]
fn a_contact_that_returns_just_before_the_targets_gets_only_the_uplink_alert() {
    let mut world = with_uplink(config(3, 80, 1));
    world.providers[0] = Provider::Unreachable;
    world.down_for(0, 100);

    world.providers[0] = Provider::Accepts;
    world.run_until(|world| !world.notices_for(0).is_empty());

    // Target 79, the last one, recovers 30 s later than the uplink (target 0).
    world.targets[79].is_down = true;
    world.up_for(0, 30);
    world.up_for(79, 90);
    assert_eq!(world.notices_for(0), ["t0000 down", "t0000 up"]);
}

/// M28, R255
#[test]
fn reaching_the_fallback_contact_releases_the_alerts_held_back_by_the_uplink() {
    shows(&[MonitorRule::WayOut], || {
        let mut config = config(3, 2, 2);
        config.checks.values_mut().for_each(|it| it.notify.truncate(1));
        contact(&mut config, 0).otherwise = Some(contact_name(1));
        let mut world = with_uplink(config);

        world.providers[0] = Provider::Unreachable;
        world.down_for(0, 270);
        assert!(
            world.notices_for(1).contains(&"t0001 down".to_owned()),
            "{:?}",
            world.notices_for(1)
        );
    });
}

/// M5
#[test]
fn an_uplink_failure_too_brief_to_count_as_an_outage_causes_no_alert() {
    shows(&[MonitorRule::BriefFailure], || {
        let mut config = config(3, 2, 1);
        check(&mut config, 0).fails = 30;
        check(&mut config, 1).every = Duration::from_secs(15);
        let mut world = with_uplink(config);

        world.down_for(0, 17);
        world.up_for(0, 60);
        assert_eq!(world.notices_for(0), NOTHING);
    });
}

/// M28
#[test]
fn a_failure_reported_by_a_job_is_not_suppressed_by_an_uplink_outage() {
    let mut config = config(3, 2, 1);
    let job = check(&mut config, 1);
    job.mode = CheckMode::Beat(Duration::from_mins(10));
    job.nodes = [].into();
    let mut world = with_uplink(config);

    world.providers[0] = Provider::Unreachable;
    world.down_for(0, 30);
    for failure in [Some("full".into()), None] {
        world.command(MonitorCommand::Beat { check: check_name(1), failure });
        world.run_for(30);
    }

    world.providers[0] = Provider::Accepts;
    world.up_for(0, 60);
    assert!(world.notices_for(0).contains(&"t0001 down".to_owned()), "{:?}", world.notices_for(0));
}

/// M28
#[test]
fn a_contact_that_returns_with_the_uplink_gets_alert_and_recovery_in_one_message() {
    shows(&[MonitorRule::ConnectFirst], || {
        for seconds in 10..70 {
            let mut config = config(3, 2, 1);
            contact(&mut config, 0).combine = Some(Duration::from_secs(10));
            let mut world = with_uplink(config);

            world.providers[0] = Provider::Unreachable;
            world.down_for(0, seconds);
            world.providers[0] = Provider::Accepts;
            world.up_for(0, 60);

            // One message has arrived, with two notices.
            assert_eq!((world.arrivals.len(), world.notices_for(0).len()), (1, 2), "{seconds}");
            assert_eq!(world.committed.contacts[0].unable, []);
        }
    });
}

/// M28
#[test]
fn a_dead_uplink_target_does_not_delay_the_alert_about_a_later_outage() {
    let mut world = with_uplink(config(3, 2, 1));
    // The uplink is monitored by probing target 0. In this test only that host fails, while the
    // uplink itself keeps working. To simulate that, set `is_in_lan`, which keeps target 1
    // reachable while target 0 is down.
    world.targets[1].is_in_lan = true;
    world.down_for(0, 20);
    world.fail_over();
    world.down_for(1, 20);
    assert_eq!(world.notices_for(0), ["t0000 down", "t0001 down"]);
}

/// M11
#[test]
fn a_check_that_waits_for_a_slow_uplink_verdict_is_not_reported_as_unwatched() {
    let mut config = MonitorConfig { watch: WatchPolicy::new(Vec::new()), ..config(3, 2, 1) };
    check(&mut config, 0).fails = 30;
    let mut world = with_uplink(config);
    // Enable self-monitoring in the record, and elect a master that starts from that record.
    Arc::make_mut(&mut world.committed).watch.is_active = true;
    world.elect(1);

    world.down_for(0, 60);
    assert!(world.committed.watch.is_active);
    assert_eq!(world.notices_for(0), ["t0000 down"]);
}

/// M28
#[test]
fn a_flapping_uplink_causes_no_alerts_about_the_targets_behind_it() {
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

        assert!(
            world.notices_for(0).iter().all(|it| it.starts_with("t0000")),
            "{:?}",
            world.notices_for(0)
        );
        let public = world.committed.incidents.iter().filter_map(|it| it.unplanned_span());
        assert_eq!(public.count(), 3, "two outages of the uplink, and its flapping");

        // A real outage of a target is still reported, and does not count as flapping.
        world.down_for(1, 20);
        assert_eq!(world.notices_for(0).last().unwrap(), "t0001 down");
        assert!(!world.committed.incidents.last().unwrap().is_flapping);
    });
}

/// M28
#[test]
fn a_target_loses_uptime_unless_the_uplink_outage_explains_its_failure() {
    let mut world = with_uplink(config(3, 4, 1));
    world.targets[2].is_in_lan = true;

    // Targets 1, 2 and 3 all fail, but only the failure of target 3 is attributed to the outage of
    // the uplink (target 0). Target 1 was already down before the uplink failed. Target 2 is in the
    // LAN, so it does not depend on the uplink.
    world.down_for(1, 20);
    world.down_for(0, 20);
    world.down_for(2, 20);
    assert_eq!(checks_behind(&world.committed, &world.config), [check_name(3)].into());

    // Target 3 also fails on its own, so it stays down after the uplink (target 0) has recovered.
    world.targets[3].is_down = true;
    world.up_for(0, 80);
    assert!(checks_behind(&world.committed, &world.config).is_empty());
    assert_eq!(world.notices_for(0).last().unwrap(), "t0003 down");
}

/// M28
#[test]
fn a_flapping_uplink_that_stays_down_still_suppresses_the_alerts_behind_it() {
    let mut world = with_uplink(config(3, 2, 1));
    for seconds in [20, 20, 150] {
        world.down_for(0, seconds);
        world.up_for(0, 20);
    }
    assert!(
        world.notices_for(0).iter().all(|it| it.starts_with("t0000")),
        "{:?}",
        world.notices_for(0)
    );
}

/// Cuts the nodes' connection for `seconds`, during which target 1 dies. Returns the reason in the
/// alert about that target.
fn reason_after_drop(mut world: World, seconds: u64) -> Arc<str> {
    world.providers[0] = Provider::Unreachable;
    world.targets[1].is_down = true;
    world.targets[1].reason = Some("cannot resolve");
    world.run_for(seconds);

    world.providers[0] = Provider::Accepts;
    world.targets[1].reason = Some("connection refused");
    world.up_for(0, 600);

    let mut notices = world.arrivals.iter().flat_map(|it| &it.message.notices);
    let alert = notices.find(|it| it.incident.subject.check() == Some(&check_name(1)));
    alert.unwrap().incident.reason.clone()
}

/// M28
#[test]
fn an_outage_that_began_during_an_uplink_outage_is_reported_with_its_own_reason() {
    shows(&[MonitorRule::CurrentReason], || {
        for seconds in [60, 170, 900] {
            let mut config = config(3, 2, 1);
            config.checks.values_mut().for_each(|it| it.every = Duration::from_secs(30));
            let mut world = with_uplink(config);

            world.targets[0].is_down = true;
            assert_eq!(&*reason_after_drop(world, seconds), "connection refused", "{seconds} s");
        }

        // The record gets that reason even if no alert is sent.
        let mut world = with_uplink(config(3, 2, 0));
        world.targets[1].is_down = true;
        world.targets[1].reason = Some("cannot resolve");
        world.down_for(0, 60);
        world.targets[1].reason = Some("connection refused");
        world.up_for(0, 600);
        let open = world.committed.incidents.iter().find(|it| it.ended.is_none());
        assert_eq!(&*open.unwrap().reason, "connection refused");
    });
}

/// M28
#[test]
fn an_alert_that_could_not_be_delivered_has_the_current_reason_without_an_uplink_check() {
    shows(&[MonitorRule::CurrentReason], || {
        // After the longer drop, the alert is late enough to get the present reason by N5 too.
        for seconds in [30, 170] {
            let mut config = config(3, 2, 1);
            contact(&mut config, 0).combine = Some(Duration::from_secs(10));
            assert_eq!(&*reason_after_drop(settled(3, config), seconds), "connection refused");
        }
    });
}

/// M28
#[test]
fn a_changing_reason_of_an_ordinary_outage_causes_no_commit() {
    let mut world = with_uplink(config(3, 2, 1));
    world.down_for(1, 30);
    let before = world.committed.clone();

    world.targets[1].reason = Some("status 502");
    world.run_for(30);
    assert_eq!(world.committed, before);
}

/// M28
#[test]
fn a_reason_that_was_omitted_from_a_full_record_is_not_restored() {
    let mut world = with_uplink(config(3, 2, 1));
    world.down_for(0, 30);
    world.reject_as_too_large();
    world.run_for(10);
    assert!(world.committed.incidents.iter().all(|it| *it.reason == *REASON_OMITTED));
}
