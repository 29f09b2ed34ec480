//! Tests of which contacts are notified of an incident, and how often (N1-N7).

use std::time::Duration;

use super::{NOTHING, check, contact, settled, shows};
use crate::command::MonitorCommand;
use crate::mutant::MonitorRule;
use crate::record::UNDELIVERED_MAX;
use crate::tests::sim::world::{
    Provider, RETRY_AFTER, Route, World, check_name, config, contact_name,
};

/// N1, N6
#[test]
fn a_master_that_cannot_commit_sends_neither_alerts_nor_heartbeats() {
    shows(&[MonitorRule::CommitFirst, MonitorRule::HonestHeartbeat], || {
        let mut world = settled(3, config(3, 1, 1));
        world.run_for(120);
        assert_eq!(world.heartbeats, 3);

        world.are_commits_refused = true;
        world.down_for(0, 200);
        assert_eq!((world.notices_for(0).len(), world.heartbeats), (0, 3));
    });
}

/// N1
#[test]
fn the_record_stays_bounded_while_nothing_can_be_delivered() {
    let mut world = settled(1, config(1, 600, 1));
    world.providers[0] = Provider::Fails;
    for is_down in [true, false, true, false] {
        world.targets.iter_mut().for_each(|target| target.is_down = is_down);
        world.run_for(10);
    }

    assert_eq!(world.committed.incidents.len(), UNDELIVERED_MAX);
    // Two outages of 600 targets opened 1200 incidents, of which 200 did not fit into the record.
    // For each of these 200, both the alert and the recovery were given up.
    assert_eq!(world.committed.contacts[0].given_up, 2 * 200);
}

/// N2
#[test]
fn an_alert_that_a_dead_master_may_have_sent_is_resent_and_marked_as_a_repetition() {
    shows(&[MonitorRule::Resend, MonitorRule::MarkRepetition], || {
        let mut world = settled(3, config(3, 1, 1));
        world.targets[0].is_down = true;
        world.run_until(|world| !world.arrivals.is_empty());

        world.fail_over();
        world.run_for(30);
        assert_eq!(world.notices_for(0), ["t0000 down", "t0000 down again"]);

        let notice_id = |index: usize| world.arrivals[index].message.notices[0].id();
        assert_eq!(notice_id(0), notice_id(1));
    });
}

/// N2
#[test]
fn a_handover_of_mastership_at_any_moment_causes_no_duplicate_alert() {
    for seconds in 0..12 {
        let mut world = settled(3, config(3, 1, 1));
        world.down_for(0, seconds);
        world.elect(1);
        world.run_for(30);
        assert_eq!(world.notices_for(0), ["t0000 down"], "{seconds}");
    }
}

#[test]
fn a_master_whose_clock_was_ahead_delays_no_message() {
    let mut config = config(3, 1, 1);
    contact(&mut config, 0).after = Duration::from_mins(1);
    let mut world = settled(3, config);

    world.machines[0].clock_ahead = 86_400_000;
    world.down_for(0, 20);
    world.fail_over();
    world.run_for(70);
    assert_eq!(world.notices_for(0), ["t0000 down"]);
}

/// N3
#[test]
fn a_rate_limited_message_is_retried_after_the_delay_that_the_provider_requests() {
    shows(&[MonitorRule::Retry, MonitorRule::RetryAfter], || {
        let mut world = settled(3, config(3, 1, 1));
        world.providers[0] = Provider::Limits;
        world.targets[0].is_down = true;
        world.run_until(|world| !world.arrivals.is_empty());

        world.providers[0] = Provider::Accepts;
        world.up_for(0, 60);
        assert_eq!(world.notices_for(0), ["t0000 down", "t0000 up"]);
        assert!(world.arrivals[1].second >= world.arrivals[0].second + RETRY_AFTER);
    });
}

/// Returns a cluster with one check, which alerts the first contact. That contact's provider
/// behaves like `provider`, and the second contact is its fallback.
fn with_fallback(provider: Provider) -> World {
    let mut config = config(1, 1, 2);
    check(&mut config, 0).notify = vec![contact_name(0)];
    contact(&mut config, 0).otherwise = Some(contact_name(1));
    let mut world = settled(1, config);
    world.providers[0] = provider;
    world
}

/// N12
#[test]
fn a_failing_contact_is_reported_and_its_fallback_gets_the_alert_after_90_seconds() {
    shows(&[MonitorRule::Otherwise], || {
        let mut world = with_fallback(Provider::Fails);
        world.down_for(0, 90);
        assert_eq!(world.notices_for(1), ["contact c0 down"]);

        world.run_for(20);
        assert_eq!(world.notices_for(1), ["contact c0 down", "t0000 down"]);

        world.providers[0] = Provider::Accepts;
        world.up_for(0, 60);
        assert_eq!(world.notices_for(0), ["t0000 down", "t0000 up"]);
        assert_eq!(world.notices_for(1).len(), 4);
    });
}

/// N12
#[test]
fn slow_retries_do_not_delay_passing_all_waiting_alerts_to_the_fallback() {
    shows(&[MonitorRule::FirstFailureCounts], || {
        let mut config = config(5, 2, 2);
        config.checks.values_mut().for_each(|check| check.notify = vec![contact_name(0)]);
        contact(&mut config, 0).otherwise = Some(contact_name(1));
        let mut world = settled(5, config);

        world.providers[0] = Provider::Hangs;
        world.machines[1].sender.route = Route::Dropped;
        world.down_for(0, 70);
        world.providers[0] = Provider::Fails;
        world.down_for(1, 50);

        // Both alerts have reached the fallback contact.
        let received = world.notices_for(1);
        assert!(["t0000 down", "t0001 down"].iter().all(|it| received.contains(&it.to_string())));
    });
}

/// N12
#[test]
fn a_rejected_message_goes_to_the_fallback_at_once() {
    let mut world = with_fallback(Provider::Rejects);
    world.down_for(0, 20);
    assert_eq!(world.notices_for(1), ["t0000 down", "contact c0 down"]);
}

/// N4
#[test]
fn notices_within_ten_seconds_are_combined_into_one_message() {
    shows(&[MonitorRule::Combine], || {
        let mut config = config(3, 3, 1);
        contact(&mut config, 0).combine = Some(Duration::from_secs(10));
        let mut world = settled(3, config);

        world.down_for(0, 6);
        world.down_for(1, 60);
        assert_eq!((world.arrivals.len(), world.notices_for(0).len()), (1, 2));
    });
}

/// N5
#[test]
fn an_incident_is_repeated_and_escalated_until_it_is_acknowledged() {
    shows(&[MonitorRule::Escalation, MonitorRule::Acknowledgement], || {
        let mut config = config(3, 1, 3);
        contact(&mut config, 0).repeat = Some(Duration::from_secs(100));
        contact(&mut config, 1).after = Duration::from_secs(100);
        contact(&mut config, 2).after = Duration::from_secs(200);
        let mut world = settled(3, config);

        world.down_for(0, 150);
        world.command(MonitorCommand::Acknowledge { name: check_name(0), by: "root".into() });
        world.run_for(300);
        world.up_for(0, 20);

        assert_eq!(world.notices_for(0), ["t0000 down", "t0000 still-down", "t0000 up"]);
        assert_eq!(world.notices_for(1), ["t0000 down", "t0000 up"]);
        assert_eq!(world.notices_for(2), NOTHING);
    });
}

/// N5
#[test]
fn after_a_silence_contacts_are_notified_of_what_has_changed() {
    shows(&[MonitorRule::Silences], || {
        let mut world = settled(3, config(3, 3, 1));
        world.down_for(0, 20);

        world.command(MonitorCommand::Silence { check: None, for_ms: 100_000, by: "root".into() });
        world.up_for(0, 20);
        world.fail_over();
        world.down_for(1, 20);
        world.up_for(1, 20);
        world.down_for(2, 20);
        assert_eq!(world.notices_for(0), ["t0000 down"]);

        // The silence expires. Target 1 went down and recovered during the silence, so it is not
        // reported.
        world.run_for(40);
        assert_eq!(world.notices_for(0), ["t0000 down", "t0000 up", "t0002 down"]);
    });
}

/// N7
#[test]
fn text_from_a_target_reaches_contacts_as_one_line_without_control_characters() {
    shows(&[MonitorRule::PlainText], || {
        let mut world = settled(3, config(3, 1, 1));
        world.down_for(0, 20);
        // The simulated target's error text contains a line break and an escape sequence.
        assert_eq!(&*world.arrivals[0].message.notices[0].incident.reason, "500  To:  [2J");
    });
}
