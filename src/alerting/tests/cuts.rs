//! Tests of a network partition between two nodes in a house and their witness node, which runs
//! elsewhere (M10).
//!
//! `world.move_to(WITNESS, 1)` separates the witness from the house, and `world.move_to(WITNESS,
//! 0)` reconnects it. The witness is called `n2` in the notices.

use std::time::Duration;

use super::{contact, shows};
use crate::mutant::MonitorRule;
use crate::record::NoticeKind;
use crate::tests::sim::watching::{self, WatchedWorld};
use crate::tests::sim::world::{self, Provider, Route};

/// The indices of the two nodes that share the house's Internet connection.
const HOUSE: [usize; 2] = [0, 1];
const WITNESS: usize = 2;

/// Returns a cluster with a single contact, which combines notices as a phone would.
fn house_with_witness() -> WatchedWorld {
    let mut config = watching::config(3, 0);
    contact(&mut config, 0).combine = Some(Duration::from_secs(10));
    let mut world = WatchedWorld::new(config);
    world.run_for(10);
    world
}

impl WatchedWorld {
    /// Sets the state of the network route from the house to the providers that deliver alerts.
    fn set_route_of_house(&mut self, route: Route) {
        for node in HOUSE {
            self.machines[node].sender.route = route;
        }
    }

    /// Disconnects the house from the Internet for `seconds`, reconnects it, and waits for the
    /// resulting messages.
    fn drop_line_and_settle(&mut self, route: Route, seconds: u64) {
        self.move_to(WITNESS, 1);
        self.set_route_of_house(route);
        self.run_for(seconds);

        // The provider becomes reachable slightly earlier than the witness.
        self.set_route_of_house(Route::Works);
        self.run_for(2);
        self.move_to(WITNESS, 0);
        self.run_for(120);
    }

    /// Returns the delivered notices in a form such as `node n2 down`.
    fn delivered_notices(&self) -> Vec<String> {
        self.received_notices
            .iter()
            .map(|it| format!("{} {}", it.incident.subject, it.kind.word()))
            .collect()
    }
}

#[test]
fn an_internet_outage_of_any_length_causes_one_alert_and_one_recovery() {
    shows(&[MonitorRule::OneAlertPerCut, MonitorRule::ConnectFirst], || {
        for route in [Route::Missing, Route::Stalled] {
            for seconds in 45..150 {
                let mut world = house_with_witness();
                world.drop_line_and_settle(route, seconds);

                let expected = ["quorum at n2 down", "quorum at n2 up"];
                assert_eq!(world.delivered_notices(), expected, "after {seconds} s, {route:?}");
            }
        }
    });
}

/// Returns a cluster with two contacts, a webhook and a phone. The simulator records the notices
/// that the webhook receives.
fn house_with_two_contacts() -> WatchedWorld {
    let mut config = watching::config(3, 0);
    config.contacts = world::config(3, 0, 2).contacts;
    config.watch.notify = config.contacts.keys().cloned().collect();
    contact(&mut config, 1).combine = Some(Duration::from_secs(10));

    let mut world = WatchedWorld::new(config);
    world.run_for(10);
    world
}

#[test]
fn an_internet_outage_alerts_a_webhook_once_and_no_contact_is_reported_as_failing() {
    for route in [Route::Missing, Route::Stalled] {
        for seconds in 45..240 {
            let mut world = house_with_two_contacts();
            world.drop_line_and_settle(route, seconds);

            let expected = ["quorum at n2 down", "quorum at n2 up"];
            assert_eq!(world.delivered_notices(), expected, "after {seconds} s, {route:?}");
        }
    }
}

#[test]
fn a_contact_that_still_fails_after_an_internet_outage_is_reported() {
    let mut world = house_with_two_contacts();
    world.move_to(WITNESS, 1);
    world.set_route_of_house(Route::Missing);
    world.run_for(180);

    world.providers[1] = Provider::Unreachable;
    world.set_route_of_house(Route::Works);
    world.move_to(WITNESS, 0);
    world.run_for(120);

    let is_about_contact = |notice: &&String| notice.starts_with("contact ");
    let notices = world.delivered_notices();
    assert_eq!(notices.iter().filter(is_about_contact).collect::<Vec<_>>(), ["contact c1 down"]);
}

#[test]
fn a_change_of_master_during_a_partition_causes_no_extra_message() {
    let mut world = house_with_witness();
    world.move_to(WITNESS, 1);
    world.set_route_of_house(Route::Stalled);
    world.run_for(45);

    world.crash(HOUSE[0]);
    world.start(HOUSE[0]);
    world.run_for(60);

    world.set_route_of_house(Route::Works);
    world.move_to(WITNESS, 0);
    world.run_for(120);
    assert_eq!(world.delivered_notices(), ["quorum at n2 down", "quorum at n2 up"]);
}

#[test]
fn a_partition_that_both_sides_reported_ends_with_one_combined_recovery() {
    let mut world = house_with_witness();
    world.move_to(WITNESS, 1);
    world.run_for(70);
    assert_eq!(world.delivered_notices(), ["quorum at n2 down", "node n2 down"]);

    let earlier_arrivals = world.arrivals.len();
    world.move_to(WITNESS, 0);
    world.run_for(60);

    let [arrival] = &world.arrivals[earlier_arrivals..] else {
        panic!("{:?}", world.delivered_notices())
    };
    let [quorum, node] = &arrival.message.notices[..] else {
        panic!("{:?}", world.delivered_notices())
    };
    assert_eq!((node.kind, quorum.kind), (NoticeKind::Up, NoticeKind::Up));
    assert_eq!(node.incident.title.as_deref(), Some("node n2 was unreachable for 1m 12s"));
}

#[test]
fn the_master_reports_a_partition_if_the_witness_could_not_send_its_alert() {
    let mut world = house_with_witness();
    world.watchers[WITNESS].cannot_send = true;
    world.move_to(WITNESS, 1);
    world.set_route_of_house(Route::Missing);
    world.run_for(120);

    world.set_route_of_house(Route::Works);
    world.move_to(WITNESS, 0);
    world.run_for(120);
    assert_eq!(world.delivered_notices(), ["node n2 down", "node n2 up"]);
}

#[test]
fn a_witness_that_dies_during_a_partition_is_reported_when_the_internet_returns() {
    let mut world = house_with_witness();
    world.move_to(WITNESS, 1);
    world.set_route_of_house(Route::Stalled);
    world.run_for(70);

    world.crash(WITNESS);
    world.set_route_of_house(Route::Works);
    world.run_for(60);
    assert_eq!(world.delivered_notices(), ["quorum at n2 down", "node n2 down"]);
}

#[test]
fn a_power_failure_in_the_house_and_a_dead_witness_are_reported_without_extra_delay() {
    let mut world = house_with_witness();
    HOUSE.into_iter().for_each(|node| world.crash(node));
    world.run_for(32);
    assert_eq!(world.delivered_notices(), ["quorum at n2 down"]);

    // The alert takes 30 s until the loss is detected, 10 s in which notices are collected, and 3 s
    // for each of two attempts. The first attempt only tests the connection, and the second sends
    // the message.
    let mut world = house_with_witness();
    world.crash(WITNESS);
    world.run_for(30 + 10 + 2 * 3);
    assert_eq!(world.delivered_notices(), ["node n2 down"]);
}
