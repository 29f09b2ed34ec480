//! A cut between two machines in a house and their witness outside (M10).

use std::time::Duration;

use super::{contact, shows};
use crate::mutant::MonitorRule;
use crate::record::NoticeKind;
use crate::tests::sim::watching::{self, WatchedWorld};
use crate::tests::sim::world::{self, Provider, Route};

const HOUSE: [usize; 2] = [0, 1];
const WITNESS: usize = 2;

/// A cluster whose only contact is a phone.
fn house_with_witness() -> WatchedWorld {
    let mut config = watching::config(3, 0);
    contact(&mut config, 0).combine = Some(Duration::from_secs(10));
    let mut world = WatchedWorld::new(config);
    world.run_for(10);
    world
}

impl WatchedWorld {
    fn set_route_of_house(&mut self, route: Route) {
        for node in HOUSE {
            self.machines[node].sender.route = route;
        }
    }

    /// Cuts the house off for `seconds`, and waits for the messages that follow its return.
    fn drop_line_and_settle(&mut self, route: Route, seconds: u64) {
        self.move_to(WITNESS, 1);
        self.set_route_of_house(route);
        self.run_for(seconds);

        // The provider is reachable a little sooner than the witness.
        self.set_route_of_house(Route::Works);
        self.run_for(2);
        self.move_to(WITNESS, 0);
        self.run_for(120);
    }

    fn all_told(&self) -> Vec<String> {
        self.told.iter().map(|it| format!("{} {}", it.incident.subject, it.kind.word())).collect()
    }
}

#[test]
fn a_drop_of_the_line_is_one_alert_and_one_recovery_however_long_it_lasts() {
    shows(&[MonitorRule::OneAlertPerCut, MonitorRule::ConnectFirst], || {
        for route in [Route::Missing, Route::Stalled] {
            for seconds in 45..150 {
                let mut world = house_with_witness();
                world.drop_line_and_settle(route, seconds);

                let expected = ["quorum at n2 down", "quorum at n2 up"];
                assert_eq!(world.all_told(), expected, "after {seconds} s, {route:?}");
            }
        }
    });
}

/// A cluster whose contacts are a webhook and a phone. The simulator notes what the webhook gets.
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
fn a_drop_of_the_line_is_one_alert_for_a_webhook_too_and_no_contact_is_blamed() {
    for route in [Route::Missing, Route::Stalled] {
        for seconds in 45..240 {
            let mut world = house_with_two_contacts();
            world.drop_line_and_settle(route, seconds);

            let expected = ["quorum at n2 down", "quorum at n2 up"];
            assert_eq!(world.all_told(), expected, "after {seconds} s, {route:?}");
        }
    }
}

#[test]
fn a_contact_that_keeps_failing_after_the_return_of_the_line_is_reported() {
    let mut world = house_with_two_contacts();
    world.move_to(WITNESS, 1);
    world.set_route_of_house(Route::Missing);
    world.run_for(180);

    world.providers[1] = Provider::Unreachable;
    world.set_route_of_house(Route::Works);
    world.move_to(WITNESS, 0);
    world.run_for(120);
    let is_about_contact = |told: &&String| told.starts_with("contact ");
    let told = world.all_told();
    assert_eq!(told.iter().filter(is_about_contact).collect::<Vec<_>>(), ["contact c1 down"]);
}

#[test]
fn a_master_that_is_replaced_during_the_cut_adds_no_message() {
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
    assert_eq!(world.all_told(), ["quorum at n2 down", "quorum at n2 up"]);
}

#[test]
fn a_cut_that_both_sides_have_reported_ends_in_one_message_without_a_recovered_node() {
    let mut world = house_with_witness();
    world.move_to(WITNESS, 1);
    world.run_for(70);
    assert_eq!(world.all_told(), ["quorum at n2 down", "node n2 down"]);

    let earlier = world.arrivals.len();
    world.move_to(WITNESS, 0);
    world.run_for(60);
    let [arrival] = &world.arrivals[earlier..] else { panic!("{:?}", world.all_told()) };
    let [quorum, node] = &arrival.message.notices[..] else { panic!("{:?}", world.all_told()) };
    assert_eq!((node.kind, quorum.kind), (NoticeKind::Up, NoticeKind::Up));
    assert_eq!(node.incident.title.as_deref(), Some("node n2 was unreachable for 1m 12s"));
}

#[test]
fn the_master_reports_a_cut_of_which_the_witness_could_not_alert() {
    let mut world = house_with_witness();
    world.watchers[WITNESS].is_mute = true;
    world.move_to(WITNESS, 1);
    world.set_route_of_house(Route::Missing);
    world.run_for(120);

    world.set_route_of_house(Route::Works);
    world.move_to(WITNESS, 0);
    world.run_for(120);
    assert_eq!(world.all_told(), ["node n2 down", "node n2 up"]);
}

#[test]
fn a_witness_that_dies_during_the_cut_is_reported_when_the_line_returns() {
    let mut world = house_with_witness();
    world.move_to(WITNESS, 1);
    world.set_route_of_house(Route::Stalled);
    world.run_for(70);

    world.crash(WITNESS);
    world.set_route_of_house(Route::Works);
    world.run_for(60);
    assert_eq!(world.all_told(), ["quorum at n2 down", "node n2 down"]);
}

#[test]
fn a_power_cut_of_the_house_and_a_dead_witness_are_told_without_a_further_wait() {
    let mut world = house_with_witness();
    HOUSE.into_iter().for_each(|node| world.crash(node));
    world.run_for(32);
    assert_eq!(world.all_told(), ["quorum at n2 down"]);

    // Each of the two messages takes the simulator three seconds: the first one only connects.
    let mut world = house_with_witness();
    world.crash(WITNESS);
    world.run_for(30 + 10 + 2 * 3);
    assert_eq!(world.all_told(), ["node n2 down"]);
}
