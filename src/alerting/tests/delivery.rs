//! Tests that an alert is delivered even if some voters cannot send, or other notices keep failing
//! (N8-N13).
//!
//! The tests use these helpers of the simulator:
//!
//! - `config(nodes, checks, contacts)` creates a configuration. Node 0 is the first master.
//! - `world.down_for(target, seconds)` takes a target down and lets the time pass. The target stays
//!   down until `up_for` is called.
//! - `world.notices_for(contact)` lists the notices that a contact has received, such as
//!   `t0000 down` for the first target. A repetition ends in `again`.
//! - `shows(rules, scene)` runs `scene`, and also asserts that it fails if any one of `rules` is
//!   disabled.

use std::time::Duration;

use serde_json::{Value, json};

use super::{NOTHING, check, contact, settled, shows};
use crate::command::MonitorCommand;
use crate::message::{SendFailure, SendOutcome};
use crate::mutant::MonitorRule;
use crate::record::BacklogPlan;
use crate::record::{NoticeKind, Record};
use crate::sending::delivery;
use crate::tests::sim::watching::{self, WatchedWorld};
use crate::tests::sim::world::{Provider, Route, World, check_name, config, contact_name};

/// Returns a cluster with one contact, which gets its notices combined into one message.
fn combining(nodes: usize, checks: usize) -> World {
    let mut config = config(nodes, checks, 1);
    contact(&mut config, 0).combine = Some(Duration::from_secs(5));
    settled(nodes, config)
}

/// Takes the first target down, and runs until an attempt to send the alert is committed.
fn fail_and_await_attempt(world: &mut World) {
    world.targets[0].is_down = true;
    world.run_until(|world| world.committed.attempts().next().is_some());
}

/// N8
#[test]
fn another_voter_sends_within_thirty_seconds_if_the_master_cannot_deliver() {
    shows(&[MonitorRule::AnyVoterSends, MonitorRule::UnableLast], || {
        for route in [Route::Missing, Route::Dropped, Route::Swallowed] {
            let mut world = settled(3, config(3, 2, 1));
            world.machines[..2].iter_mut().for_each(|it| it.sender.route = route);

            fail_and_await_attempt(&mut world);
            world.run_for(30);
            // With `Route::Swallowed`, the sender gets no response and cannot rule out a delivery.
            // The next attempt is therefore marked as a repetition.
            let mark = if route == Route::Swallowed { " again" } else { "" };
            assert_eq!(world.notices_for(0), [format!("t0000 down{mark}")], "{route:?}");

            // The next alert goes directly to the voter that was able to send.
            world.down_for(1, 15);
            assert_eq!(world.arrivals.iter().map(|it| it.node).collect::<Vec<_>>(), [2, 2]);
            assert!(world.term == 1 && world.committed.contacts[0].failures.is_none());
        }
    });
}

/// N8
#[test]
fn the_timeouts_of_several_voters_do_not_add_up() {
    shows(&[MonitorRule::ReachLimit, MonitorRule::AnswerLimit], || {
        for route in [Route::Dropped, Route::Swallowed] {
            let mut world = settled(5, config(5, 1, 1));
            world.machines[..4].iter_mut().for_each(|it| it.sender.route = route);

            fail_and_await_attempt(&mut world);
            // The four failing voters may take 30 s in total. Allow two extra seconds for each of
            // them: in the simulator, the master needs one second to commit the attempt, and the
            // voter needs one to take it on.
            world.run_for(30 + 4 * 2);
            assert_eq!(world.notices_for(0).len(), 1, "{route:?}");
        }
    });
}

/// N8
#[test]
fn notices_queued_behind_a_timed_out_notice_pass_to_the_next_voter_with_it() {
    shows(&[MonitorRule::UntriedPassOn], || {
        let mut config = config(3, 3, 1);
        contact(&mut config, 0).after = Duration::from_secs(5);
        let mut world = settled(3, config);
        world.machines[0].sender.route = Route::Dropped;

        // A maintenance window holds three alerts back, so that they become due together.
        world.windows.extend((0..3).map(check_name));
        (0..3).for_each(|target| world.down_for(target, 15));
        world.windows.clear();

        world.run_for(30);
        let sizes: Vec<_> = world.arrivals.iter().map(|it| it.message.notices.len()).collect();
        assert_eq!(sizes, [3]);
    });
}

/// N8
#[test]
fn a_voter_that_the_master_reaches_only_through_a_peer_can_send_alerts() {
    shows(&[MonitorRule::SenderBehindPeer], || {
        let mut world = WatchedWorld::new(watching::config(3, 1));
        world.machines[..2].iter_mut().for_each(|it| it.sender.route = Route::Missing);
        world.machines[2].is_behind_peer = true;
        world.targets[0].is_down = true;

        world.run_for(40);
        assert_eq!(world.arrivals.iter().map(|it| it.node).collect::<Vec<_>>(), [2]);
    });
}

/// N8
#[test]
fn a_voter_that_is_down_or_claims_no_attempt_is_skipped_as_sender() {
    shows(&[MonitorRule::LostSender], || {
        // Stop node 2 at different moments of the delivery.
        for seconds in 0..12 {
            let mut world = settled(4, config(4, 1, 1));
            world.machines[0].sender.route = Route::Missing;
            world.machines[1].sender.ignores_attempts = true;

            fail_and_await_attempt(&mut world);
            world.run_for(seconds);
            world.machines[2].is_stopped = true;
            world.run_for(30);

            let received = world.notices_for(0);
            assert!(
                received[0].starts_with("t0000 down")
                    && received[1..].iter().all(|it| it.ends_with("again"))
            );
        }
    });
}

/// N9
#[test]
fn a_voter_that_restarts_does_not_begin_its_attempt_again() {
    shows(&[MonitorRule::ClaimOnce], || {
        let mut world = settled(3, config(3, 1, 1));
        world.machines[0].sender.route = Route::Missing;
        world.targets[0].is_down = true;
        world.run_until(|world| !world.arrivals.is_empty());

        world.restart(1);
        world.run_for(30);
        assert_eq!(world.notices_for(0), ["t0000 down", "t0000 down again"]);
    });
}

/// N9
#[test]
fn a_voter_sends_nothing_once_the_lease_of_its_master_has_ended() {
    let mut world = settled(3, config(3, 1, 1));
    world.machines[0].sender.route = Route::Missing;
    world.targets[0].is_down = true;
    world.run_until(|world| world.committed.attempts().any(|(.., it)| &*it.sender == "n1"));

    world.end_mastership();
    world.run_for(60);
    assert_eq!(world.notices_for(0), NOTHING);
}

/// N10
#[test]
fn a_notice_that_always_fails_does_not_delay_other_incidents() {
    shows(&[MonitorRule::NoticesApart], || {
        let mut world = settled(1, config(1, 2, 1));
        world.providers[0] = Provider::FailsAtRecoveries;
        world.down_for(0, 20);
        world.up_for(0, 600);

        world.down_for(1, 20);
        world.down_for(0, 20);
        assert_eq!(world.notices_for(0), ["t0000 down", "t0001 down", "t0000 down"]);

        world.run_for(600);
        assert!(!world.committed.is_failing(&contact_name(0)));
    });
}

/// N10
#[test]
fn a_combined_message_is_split_if_one_of_its_notices_makes_it_fail() {
    shows(&[MonitorRule::SplitMessages], || {
        let mut world = combining(1, 8);
        world.providers[0] = Provider::FailsAbout(0);
        world.targets.iter_mut().for_each(|target| target.is_down = true);
        world.run_for(150);
        // The alerts about all targets except the first one arrive.
        assert_eq!(world.notices_for(0).len(), 7);
    });
}

/// N10
#[test]
fn an_outage_does_not_wait_for_a_series_of_notices_that_always_fail() {
    let mut world = combining(3, 2);
    world.providers[0] = Provider::FailsAbout(0);

    for round in 0..5 {
        // The second target goes down in round 3. By then, several notices about the first target
        // are failing to be delivered.
        world.targets[1].is_down = round >= 3;
        world.down_for(0, 30);
        world.up_for(0, 30);
    }
    assert_eq!(world.notices_for(0), ["t0001 down"]);
}

/// N10: each failed recovery notice restarts the contact's retry pause. The alert about the outage
/// must get its retry nevertheless.
#[test]
fn failing_new_notices_do_not_starve_the_retry_of_an_outage() {
    let mut world = settled(1, config(1, 12, 1));
    (1..12).for_each(|target| world.down_for(target, 15));
    world.arrivals.clear();

    // The alert about the first target fails, and so do the recoveries of five others.
    world.providers[0] = Provider::Fails;
    world.down_for(0, 60);
    (1..6).for_each(|target| world.up_for(target, 15));

    // From here on, the provider accepts alerts but still fails every recovery notice. The stream
    // of failing recoveries must not keep the alert about target 0 from being retried.
    world.providers[0] = Provider::FailsAtRecoveries;
    (6..12).for_each(|target| world.up_for(target, 15));
    assert_eq!(world.notices_for(0), ["t0000 down"]);
}

/// N10: retries are slow here, because four of the five voters time out in each round of attempts.
#[test]
fn an_alert_is_soon_separated_from_a_failing_notice_even_if_retries_are_slow() {
    let mut world = combining(5, 2);
    world.down_for(1, 30);

    world.providers[0] = Provider::FailsAtRecoveries;
    world.machines[1..].iter_mut().for_each(|it| it.sender.route = Route::Dropped);
    world.targets[1].is_down = false;

    world.down_for(0, 90);
    assert_eq!(world.notices_for(0), ["t0001 down", "t0000 down"]);
}

/// N17
#[test]
fn the_backlog_of_a_failing_contact_arrives_as_one_message() {
    shows(&[MonitorRule::WholeBacklog], || {
        for provider in [Provider::Unreachable, Provider::Fails, Provider::Rejects] {
            let mut world = combining(3, 12);
            world.providers[0] = provider;
            (0..12).for_each(|target| world.down_for(target, 20));
            world.up_for(0, 60);
            world.run_until(|world| {
                let state = &world.committed.contacts[0];
                state.messages.is_empty() && state.plan() != BacklogPlan::Parts
            });

            world.providers[0] = Provider::Accepts;
            world.run_for(1000);
            // The message has twelve alerts and one recovery.
            let sizes = world.arrivals.iter().map(|it| it.message.notices.len());
            assert_eq!(sizes.filter(|size| *size > 0).collect::<Vec<_>>(), [13], "{provider:?}");
        }
    });
}

/// N17
#[test]
fn a_notice_that_always_fails_does_not_block_the_rest_of_the_backlog() {
    let mut world = combining(3, 8);
    world.providers[0] = Provider::Unreachable;
    (0..8).for_each(|target| world.down_for(target, 20));

    world.providers[0] = Provider::FailsAbout(0);
    world.run_for(400);
    // The alerts about all targets except the first one arrive.
    assert_eq!(world.notices_for(0).len(), 7);
}

/// N10
#[test]
fn a_slow_response_from_the_provider_does_not_delay_other_incidents() {
    shows(&[MonitorRule::Overtake], || {
        let mut world = combining(3, 2);
        world.providers[0] = Provider::Dawdles;
        world.down_for(0, 20);
        world.down_for(1, 20);
        assert_eq!(world.notices_for(0), ["t0000 down", "t0001 down"]);
    });
}

/// N10
#[test]
fn a_deferred_address_gets_the_mail_later_and_the_others_only_once() {
    shows(&[MonitorRule::EachAddress], || {
        let mut world = combining(3, 1);
        world.providers[0] = Provider::Defers;
        world.down_for(0, 300);
        assert_eq!(world.notices_for(0), ["t0000 down"]);
        assert_eq!(world.committed.contacts[0].addresses[0].address, "ann@example.net");

        world.providers[0] = Provider::Accepts;
        world.run_for(300);
        let delivered = world.arrivals.iter().filter(|it| !it.message.notices.is_empty());
        let only: Vec<_> = delivered.map(|it| it.message.only.as_deref()).collect();
        assert_eq!(only, [None, Some("ann@example.net")]);
        assert_eq!(world.committed.contacts[0].addresses, []);
    });
}

/// N11
#[test]
fn an_unanswered_notice_is_sent_at_most_seven_times_and_does_not_delay_the_recovery() {
    shows(&[MonitorRule::BoundedRepetition], || {
        let mut world = settled(3, config(3, 2, 1));
        world.providers[0] = Provider::Hangs;
        world.down_for(0, 90);
        assert_eq!(world.notices_for(0).len(), 3);

        // The notice has been sent three times so far. It is resent four more times after growing
        // pauses, which makes seven in total, and is then given up.
        world.run_for(3 * 3600);
        assert_eq!((world.notices_for(0).len(), world.committed.contacts[0].given_up), (7, 1));

        // A second target goes down and comes back up. The provider still hangs, so the "down"
        // notice gets no response. That must not hold back the "up" notice.
        world.down_for(1, 15);
        world.up_for(1, 60);
        assert!(world.notices_for(0).contains(&"t0001 up".to_owned()));
    });
}

/// N13
#[test]
fn an_abandoned_alert_is_sent_when_the_contact_works_again_if_the_outage_is_open() {
    shows(&[MonitorRule::Revival], || {
        for is_tested in [true, false] {
            let mut world = settled(1, config(1, 2, 1));
            world.providers[0] = Provider::Rejects;
            world.targets[1].is_down = true;
            world.down_for(0, 20 * 60);
            assert_eq!(world.committed.contacts[0].given_up, 2);
            assert!(world.arrivals.len() <= 8, "rejected messages are rarely retried");

            // Target 1 recovers, so only the alert about target 0 is still worth sending. If
            // `is_tested` is set, a test message reaches the contact, and the alert must be resent
            // at once. Otherwise the alert waits for the next periodic retry.
            world.up_for(1, 20);
            world.providers[0] = Provider::Accepts;
            if is_tested {
                world.command(MonitorCommand::ContactWorks(contact_name(0)));
            }
            world.run_for(if is_tested { 10 } else { 15 * 60 });

            assert_eq!(world.notices_for(0), ["t0000 down"]);
        }
    });
}

/// Returns a cluster with one undelivered notice: the recovery of target 0, which was sent three
/// times without a response. A later alert about target 1 has overtaken it, and has been delivered.
fn with_an_overtaken_recovery() -> World {
    let mut world = settled(1, config(1, 2, 1));
    world.down_for(0, 20);

    world.machines[0].sender.route = Route::Swallowed;
    world.up_for(0, 60);

    world.providers[0] = Provider::FailsAtRecoveries;
    world.machines[0].sender.route = Route::Works;
    world.down_for(1, 15);
    assert_eq!(world.notices_for(0), ["t0000 down", "t0001 down"]);

    world.providers[0] = Provider::Accepts;
    world.machines[0].sender.route = Route::Swallowed;
    world
}

/// N13
#[test]
fn an_abandoned_recovery_is_resent_after_the_next_successful_delivery() {
    shows(&[MonitorRule::Revival], || {
        let mut world = with_an_overtaken_recovery();
        world.run_for(3600);
        let state = &world.committed.contacts[0];
        assert!(state.given_up == 1 && state.failures.is_none());

        world.machines[0].sender.route = Route::Works;
        world.up_for(1, 30);
        assert_eq!(world.notices_for(0)[2..], ["t0001 up", "t0000 up again"]);
    });
}

/// N11, N13
#[test]
fn early_resends_of_a_notice_do_not_use_up_its_scheduled_resends() {
    let mut world = with_an_overtaken_recovery();
    // Each successful test message may trigger an early resend, which again gets no response.
    for _ in 0..10 {
        world.command(MonitorCommand::ContactWorks(contact_name(0)));
        world.run_for(20);
    }

    world.machines[0].sender.route = Route::Works;
    world.run_for(15 * 60);
    assert_eq!(world.notices_for(0)[2..], ["t0000 up again"]);
}

/// N6
#[test]
fn the_heartbeat_stops_while_no_contact_works() {
    shows(&[MonitorRule::HeartbeatNeedsContact], || {
        let mut world = settled(3, config(3, 1, 2));
        // The master keeps sending its heartbeat to the dead man's switch, once a minute, as long
        // as one of the two contacts works.
        world.providers[0] = Provider::Fails;
        world.down_for(0, 290);
        assert_eq!(world.heartbeats, 5);

        world.providers[1] = Provider::Fails;
        world.up_for(0, 150);
        let before = world.heartbeats;
        world.run_for(600);
        assert_eq!(world.heartbeats, before);

        world.providers[1] = Provider::Accepts;
        world.run_for(120);
        assert!(world.heartbeats > before);
    });
}

/// N3
#[test]
fn a_failing_contact_is_reported_to_subscribers_and_to_others_only_as_a_fallback() {
    let mut config = config(1, 1, 4);
    check(&mut config, 0).notify = vec![contact_name(0)];
    contact(&mut config, 1).wants_failing_contacts = Some(true);
    contact(&mut config, 3).wants_failing_contacts = Some(false);

    let mut world = settled(1, config.clone());
    world.providers[0] = Provider::Rejects;
    world.down_for(0, 60);
    // Contact 1 has subscribed to alerts about failing contacts, so it gets one. Contact 2 has no
    // such setting, and contact 3 has opted out.
    assert_eq!([1, 2, 3].map(|it| world.notices_for(it).len()), [1, 0, 0]);

    // If contact 1, the subscriber, fails too, then contact 2 gets the alerts about both failing
    // contacts. Contact 3 has opted out, and still gets none.
    let mut world = settled(1, config);
    world.providers[..2].fill(Provider::Rejects);
    world.down_for(0, 60);
    assert_eq!([1, 2, 3].map(|it| world.notices_for(it).len()), [0, 2, 0]);
}

/// N5
#[test]
fn a_pager_receives_acknowledgements_and_recoveries_during_a_silence() {
    let mut config = config(3, 1, 2);
    let pager = contact(&mut config, 0);
    pager.keeps_alerts = true;
    pager.wants_acknowledgement = true;
    let mut world = settled(3, config);

    world.down_for(0, 20);
    world.command(MonitorCommand::Silence { check: None, for_ms: 7_200_000, by: "root".into() });
    world.command(MonitorCommand::Acknowledge { name: check_name(0), by: "root".into() });
    world.run_for(20);
    world.up_for(0, 20);
    assert_eq!(world.notices_for(0), ["t0000 down", "t0000 acknowledged", "t0000 up"]);
    assert_eq!(world.notices_for(1), ["t0000 down"]);

    // Some receivers forget an alert unless it is resent regularly, which `refresh` does. It must
    // keep resending the recovery for five minutes.
    let delivered_at = world.committed.incidents[0].recipients[0].at;
    let refreshed_after = |minutes: u64| {
        let now = delivered_at.after(Duration::from_secs(60 * minutes));
        delivery::refresh(&world.committed, &contact_name(0), now).map(|it| it.notices[0].kind)
    };
    assert_eq!(refreshed_after(4), Some(NoticeKind::Up));
    assert_eq!(refreshed_after(6), None);
}

/// Serializes `record` as release 0.6 stores it, with the notices in flight marked as a repetition.
fn as_of_release_0_6(record: &Record) -> Value {
    let mut record = serde_json::to_value(record).unwrap();
    let keep_only_keys = |list: &mut Value, known_keys: &str| {
        for item in list.as_array_mut().unwrap() {
            item.as_object_mut()
                .unwrap()
                .retain(|key, _| known_keys.split(' ').any(|it| it == key));
        }
    };

    keep_only_keys(&mut record["contacts"], "name sending delivered failures given_up");
    for contact in record["contacts"].as_array_mut().unwrap() {
        contact["is_repetition"] = json!(contact["sending"] != json!([]));
    }
    for incident in record["incidents"].as_array_mut().unwrap() {
        keep_only_keys(
            &mut incident["recipients"],
            "contact told at reminders settled is_given_up",
        );
    }
    record
}

#[test]
fn messages_in_flight_that_release_0_6_has_stored_are_sent_again() {
    let mut config = config(3, 2, 1);
    contact(&mut config, 0).wants_acknowledgement = true;
    let mut world = settled(3, config);

    world.down_for(0, 20);
    world.providers[0] = Provider::Dawdles;
    world.command(MonitorCommand::Acknowledge { name: check_name(0), by: "root".into() });
    world.down_for(1, 20);

    let old = as_of_release_0_6(&world.committed);
    world.committed = serde_json::from_value::<Record>(old).unwrap().into();

    world.providers[0] = Provider::Accepts;
    world.fail_over();
    world.run_for(20);
    assert_eq!(world.notices_for(0)[2..], ["t0001 down", "t0001 down again", "t0000 acknowledged"]);
}

#[test]
fn the_outcome_in_a_receipt_survives_its_encoding() {
    let outcome = SendOutcome::of_all(Err(SendFailure::temporary("status 500".into())));
    let sent = serde_json::to_value(&outcome).unwrap();
    assert_eq!(serde_json::from_value::<SendOutcome>(sent).unwrap(), outcome);
}
