//! An alert finds a way out: through any voter, and past notices that fail (N8-N13).

use std::time::Duration;

use serde_json::{Value, json};

use super::{NOTHING, check, contact, settled, shows};
use crate::command::MonitorCommand;
use crate::message::{Receipt, SendFailure, SendOutcome};
use crate::mutant::MonitorRule;
use crate::record::BacklogPlan;
use crate::record::{NoticeKind, Record};
use crate::sending::delivery;
use crate::tests::sim::watching::{self, WatchedWorld};
use crate::tests::sim::world::{Provider, Route, World, check_name, config, contact_name};

/// One contact, which people read.
fn combining(nodes: usize, checks: usize) -> World {
    let mut config = config(nodes, checks, 1);
    contact(&mut config, 0).combine = Some(Duration::from_secs(5));
    settled(nodes, config)
}

fn until_due(world: &mut World) {
    world.targets[0].is_down = true;
    world.run_until(|world| world.committed.attempts().next().is_some());
}

/// N8
#[test]
fn what_the_master_cannot_deliver_another_voter_sends_within_thirty_seconds() {
    shows(&[MonitorRule::AnyVoterSends, MonitorRule::UnableLast], || {
        for route in [Route::Missing, Route::Dropped, Route::Swallowed] {
            let mut world = settled(3, config(3, 2, 1));
            world.machines[..2].iter_mut().for_each(|it| it.sender.route = route);
            until_due(&mut world);
            world.run_for(30);
            let mark = if route == Route::Swallowed { " again" } else { "" };
            assert_eq!(world.told(0), [format!("t0000 down{mark}")], "{route:?}");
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
            until_due(&mut world);
            // Each commit and each claim takes a whole second here.
            world.run_for(30 + 4 * 2);
            assert_eq!(world.told(0).len(), 1, "{route:?}");
        }
    });
}

/// N8
#[test]
fn the_notices_behind_one_that_hangs_pass_to_the_next_voter_with_it() {
    shows(&[MonitorRule::UntriedPassOn], || {
        let mut config = config(3, 3, 1);
        contact(&mut config, 0).after = Duration::from_secs(5);
        let mut world = settled(3, config);
        world.machines[0].sender.route = Route::Dropped;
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
fn a_voter_that_the_master_reaches_only_through_a_peer_sends_too() {
    shows(&[MonitorRule::SenderBehindPeer], || {
        let mut world = WatchedWorld::new(watching::config(3, 1));
        world.machines[..2].iter_mut().for_each(|it| it.sender.route = Route::Missing);
        (world.machines[2].is_behind_peer, world.targets[0].is_down) = (true, true);
        world.run_for(40);
        assert_eq!(world.arrivals.iter().map(|it| it.node).collect::<Vec<_>>(), [2]);
    });
}

/// N8
#[test]
fn a_voter_that_is_lost_or_too_old_to_send_is_passed_over() {
    shows(&[MonitorRule::LostSender], || {
        for seconds in 0..12 {
            let mut world = settled(4, config(4, 1, 1));
            (world.machines[0].sender.route, world.machines[1].sender.is_old) =
                (Route::Missing, true);
            until_due(&mut world);
            world.run_for(seconds);
            world.machines[2].is_stopped = true;
            world.run_for(30);
            let told = world.told(0);
            assert!(
                told[0].starts_with("t0000 down")
                    && told[1..].iter().all(|it| it.ends_with("again"))
            );
        }
    });
}

/// N9
#[test]
fn a_voter_that_restarts_does_not_begin_its_attempt_again() {
    shows(&[MonitorRule::ClaimOnce], || {
        let mut world = settled(3, config(3, 1, 1));
        (world.machines[0].sender.route, world.targets[0].is_down) = (Route::Missing, true);
        world.run_until(|world| !world.arrivals.is_empty());
        world.restart(1);
        world.run_for(30);
        assert_eq!(world.told(0), ["t0000 down", "t0000 down again"]);
    });
}

/// N9
#[test]
fn a_voter_sends_nothing_once_the_lease_of_its_master_has_ended() {
    let mut world = settled(3, config(3, 1, 1));
    (world.machines[0].sender.route, world.targets[0].is_down) = (Route::Missing, true);
    world.run_until(|world| world.committed.attempts().any(|(.., it)| &*it.sender == "n1"));
    world.end_mastership();
    world.run_for(60);
    assert_eq!(world.told(0), NOTHING);
}

/// N10
#[test]
fn a_notice_that_always_fails_holds_up_no_other_incident() {
    shows(&[MonitorRule::NoticesApart], || {
        let mut world = settled(1, config(1, 2, 1));
        world.providers[0] = Provider::FailsAtRecoveries;
        world.down_for(0, 20);
        world.up_for(0, 600);
        world.down_for(1, 20);
        world.down_for(0, 20);
        assert_eq!(world.told(0), ["t0000 down", "t0001 down", "t0000 down"]);
        world.run_for(600);
        assert!(!world.committed.is_failing(&contact_name(0)));
    });
}

/// N10
#[test]
fn a_combined_message_that_fails_for_one_notice_is_split() {
    shows(&[MonitorRule::SplitMessages], || {
        let mut world = combining(1, 8);
        world.providers[0] = Provider::FailsAbout(0);
        world.targets.iter_mut().for_each(|target| target.is_down = true);
        world.run_for(150);
        assert_eq!(world.told(0).len(), 7);
    });
}

/// N10
#[test]
fn an_outage_does_not_wait_for_a_series_of_notices_that_always_fail() {
    let mut world = combining(3, 2);
    world.providers[0] = Provider::FailsAbout(0);
    for round in 0..5 {
        world.targets[1].is_down = round >= 3;
        world.down_for(0, 30);
        world.up_for(0, 30);
    }
    assert_eq!(world.told(0), ["t0001 down"]);
}

/// N10: each recovery that fails renews the pause of the contact.
#[test]
fn failing_new_notices_do_not_starve_the_retry_of_an_outage() {
    let mut world = settled(1, config(1, 12, 1));
    (1..12).for_each(|target| world.down_for(target, 15));
    world.arrivals.clear();
    world.providers[0] = Provider::Fails;
    world.down_for(0, 60);
    (1..6).for_each(|target| world.up_for(target, 15));
    world.providers[0] = Provider::FailsAtRecoveries;
    (6..12).for_each(|target| world.up_for(target, 15));
    assert_eq!(world.told(0), ["t0000 down"]);
}

/// N10: four voters time out in each round.
#[test]
fn slow_rounds_do_not_keep_an_outage_beside_a_failing_notice() {
    let mut world = combining(5, 2);
    world.down_for(1, 30);
    world.providers[0] = Provider::FailsAtRecoveries;
    world.machines[1..].iter_mut().for_each(|it| it.sender.route = Route::Dropped);
    world.targets[1].is_down = false;
    world.down_for(0, 90);
    assert_eq!(world.told(0), ["t0001 down", "t0000 down"]);
}

/// N17
#[test]
fn what_has_waited_for_a_contact_arrives_as_one_message() {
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
            let sizes = world.arrivals.iter().map(|it| it.message.notices.len());
            assert_eq!(sizes.filter(|size| *size > 0).collect::<Vec<_>>(), [13], "{provider:?}");
        }
    });
}

/// N17
#[test]
fn a_notice_that_always_fails_does_not_keep_a_backlog_from_a_server_that_has_returned() {
    let mut world = combining(3, 8);
    world.providers[0] = Provider::Unreachable;
    (0..8).for_each(|target| world.down_for(target, 20));
    world.providers[0] = Provider::FailsAbout(0);
    world.run_for(400);
    assert_eq!(world.told(0).len(), 7);
}

/// N10
#[test]
fn a_slow_answer_holds_up_no_other_incident() {
    shows(&[MonitorRule::Overtake], || {
        let mut world = combining(3, 2);
        world.providers[0] = Provider::Dawdles;
        world.down_for(0, 20);
        world.down_for(1, 20);
        assert_eq!(world.told(0), ["t0000 down", "t0001 down"]);
    });
}

/// N10
#[test]
fn a_deferred_address_gets_the_mail_later_and_the_others_only_once() {
    shows(&[MonitorRule::EachAddress], || {
        let mut world = combining(3, 1);
        world.providers[0] = Provider::Defers;
        world.down_for(0, 300);
        assert_eq!(world.told(0), ["t0000 down"]);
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
fn an_unanswered_notice_is_sent_seven_times_at_most_and_its_end_does_not_wait() {
    shows(&[MonitorRule::BoundedRepetition], || {
        let mut world = settled(3, config(3, 2, 1));
        world.providers[0] = Provider::Hangs;
        world.down_for(0, 90);
        assert_eq!(world.told(0).len(), 3);
        world.run_for(3 * 3600);
        assert_eq!((world.told(0).len(), world.committed.contacts[0].given_up), (7, 1));
        world.down_for(1, 15);
        world.up_for(1, 60);
        assert!(world.told(0).contains(&"t0001 up".to_owned()));
    });
}

/// N13
#[test]
fn an_outage_that_was_given_up_is_sent_when_the_contact_works_again_if_it_lasts() {
    shows(&[MonitorRule::Revival], || {
        for is_tested in [true, false] {
            let mut world = settled(1, config(1, 2, 1));
            (world.providers[0], world.targets[1].is_down) = (Provider::Rejects, true);
            world.down_for(0, 20 * 60);
            assert_eq!(world.committed.contacts[0].given_up, 2);
            assert!(world.arrivals.len() <= 8, "a provider that rejects is rarely asked");
            world.up_for(1, 20);
            world.providers[0] = Provider::Accepts;
            if is_tested {
                world.command(MonitorCommand::ContactWorks(contact_name(0)));
            }
            world.run_for(if is_tested { 10 } else { 15 * 60 });
            assert_eq!(world.told(0), ["t0000 down"]);
        }
    });
}

/// The recovery of the first target goes unanswered three times, and then another outage arrives.
fn with_an_overtaken_recovery() -> World {
    let mut world = settled(1, config(1, 2, 1));
    world.down_for(0, 20);
    world.machines[0].sender.route = Route::Swallowed;
    world.up_for(0, 60);
    world.providers[0] = Provider::FailsAtRecoveries;
    world.machines[0].sender.route = Route::Works;
    world.down_for(1, 15);
    assert_eq!(world.told(0), ["t0000 down", "t0001 down"]);
    (world.providers[0], world.machines[0].sender.route) = (Provider::Accepts, Route::Swallowed);
    world
}

/// N13
#[test]
fn a_recovery_that_was_given_up_follows_the_next_delivery_although_its_contact_was_not_failing() {
    shows(&[MonitorRule::Revival], || {
        let mut world = with_an_overtaken_recovery();
        world.run_for(3600);
        let state = &world.committed.contacts[0];
        assert!(state.given_up == 1 && state.failures.is_none());
        world.machines[0].sender.route = Route::Works;
        world.up_for(1, 30);
        assert_eq!(world.told(0)[2..], ["t0001 up", "t0000 up again"]);
    });
}

/// N11, N13
#[test]
fn copies_that_are_sent_early_do_not_use_up_the_later_ones() {
    let mut world = with_an_overtaken_recovery();
    for _ in 0..10 {
        world.command(MonitorCommand::ContactWorks(contact_name(0)));
        world.run_for(20);
    }
    world.machines[0].sender.route = Route::Works;
    world.run_for(15 * 60);
    assert_eq!(world.told(0)[2..], ["t0000 up again"]);
}

/// N6
#[test]
fn the_heartbeat_stops_while_no_contact_works() {
    shows(&[MonitorRule::HeartbeatNeedsContact], || {
        let mut world = settled(3, config(3, 1, 2));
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
fn a_failing_contact_is_reported_to_those_that_want_it_and_to_others_only_if_these_fail() {
    let mut config = config(1, 1, 4);
    check(&mut config, 0).notify = vec![contact_name(0)];
    contact(&mut config, 1).wants_failing_contacts = Some(true);
    contact(&mut config, 3).wants_failing_contacts = Some(false);
    let mut world = settled(1, config.clone());
    world.providers[0] = Provider::Rejects;
    world.down_for(0, 60);
    assert_eq!([1, 2, 3].map(|it| world.told(it).len()), [1, 0, 0]);
    let mut world = settled(1, config);
    world.providers[..2].fill(Provider::Rejects);
    world.down_for(0, 60);
    assert_eq!([1, 2, 3].map(|it| world.told(it).len()), [0, 2, 0]);
}

/// N5
#[test]
fn a_receiver_that_keeps_alerts_learns_of_an_acknowledgement_and_an_end_during_a_silence() {
    let mut config = config(3, 1, 2);
    let pager = contact(&mut config, 0);
    (pager.keeps_alerts, pager.wants_acknowledgement) = (true, true);
    let mut world = settled(3, config);
    world.down_for(0, 20);
    world.command(MonitorCommand::Silence { check: None, for_ms: 7_200_000, by: "root".into() });
    world.command(MonitorCommand::Acknowledge { name: check_name(0), by: "root".into() });
    world.run_for(20);
    world.up_for(0, 20);
    assert_eq!(world.told(0), ["t0000 down", "t0000 acknowledged", "t0000 up"]);
    assert_eq!(world.told(1), ["t0000 down"]);
    let told_at = world.committed.incidents[0].recipients[0].at;
    let [soon, later] = [4, 6].map(|minutes| {
        let now = told_at.after(Duration::from_secs(60 * minutes));
        delivery::refresh(&world.committed, &contact_name(0), now).map(|it| it.notices[0].kind)
    });
    assert_eq!((soon, later), (Some(NoticeKind::Up), None));
}

/// Removes from a record what a master of release 0.6 drops when it commits it.
fn as_of_release_0_6(record: &Record) -> Value {
    let mut record = serde_json::to_value(record).unwrap();
    let keep = |list: &mut Value, known: &str| {
        for item in list.as_array_mut().unwrap() {
            item.as_object_mut().unwrap().retain(|key, _| known.split(' ').any(|it| it == key));
        }
    };
    keep(&mut record["contacts"], "name sending attempt is_repetition delivered failures given_up");
    for incident in record["incidents"].as_array_mut().unwrap() {
        keep(&mut incident["recipients"], "contact told at reminders settled is_given_up");
    }
    record
}

#[test]
fn what_is_under_way_survives_a_master_of_release_0_6() {
    let mut config = config(3, 2, 1);
    contact(&mut config, 0).wants_acknowledgement = true;
    let mut world = settled(3, config);
    world.down_for(0, 20);
    world.providers[0] = Provider::Dawdles;
    world.command(MonitorCommand::Acknowledge { name: check_name(0), by: "root".into() });
    world.down_for(1, 20);
    let old = as_of_release_0_6(&world.committed);
    assert!(!old.to_string().contains(",\"acknowledged\"]"), "it cannot read that notice");
    world.committed = serde_json::from_value::<Record>(old).unwrap().into();
    world.providers[0] = Provider::Accepts;
    world.fail_over();
    world.run_for(20);
    assert_eq!(world.told(0)[2..], ["t0001 down", "t0001 down again", "t0000 acknowledged"]);
}

#[test]
fn receipts_pass_between_this_release_and_0_6() {
    let failure = SendFailure::temporary("status 500".into());
    let old = json!({"attempt": [3, 1], "outcome": {"delivered": 2, "failure": failure}});
    let Receipt { outcome, .. } = serde_json::from_value(old.clone()).unwrap();
    assert_eq!((outcome.delivered(5), outcome.of(2).failure()), (2, Some(&failure)));
    let new = serde_json::to_value(&outcome).unwrap();
    assert!(new["delivered"] == 2 && new["failure"] == old["outcome"]["failure"]);
    let all = serde_json::to_value(SendOutcome::of_all(Ok(Vec::new()))).unwrap();
    assert!(all["delivered"] == u32::MAX && all["failure"].is_null());
}
