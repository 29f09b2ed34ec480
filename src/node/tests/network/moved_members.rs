//! Members that are not at their listed address, and how the nodes find each other.

use super::*;

/// Where nobody listens.
const FORMER: &str = "127.0.0.1:1";

/// A member that listens where it says, and that the document has elsewhere.
fn moved(name: &str) -> Station {
    let mut station = Station::new(name);
    let listens = station.network.local_addr().to_string();
    station.moves_to(&listens);
    station.member.address = FORMER.into();
    station
}

#[test]
fn members_that_all_moved_find_each_other_through_one_that_was_told() {
    let stations = ["alpha", "bravo", "charlie"].map(moved);
    let [alpha, bravo, charlie] = &stations;
    stations.iter().for_each(|station| station.knows(&[alpha, bravo, charlie]));
    alpha.wait_for_link(bravo, "connection refused");
    for other in [bravo, charlie] {
        let place = other.network.local_addr().to_string();
        alpha.network.locate(&other.name, &place).unwrap();
        alpha.wait_for_link(other, "connected");
        assert_eq!(alpha.sighting_of(other).unwrap().told, Some(place));
    }
    for (one, other) in [(bravo, alpha), (charlie, alpha), (bravo, charlie), (charlie, bravo)] {
        one.wait_for_link(other, "connected");
    }
    let reaches_us = || bravo.sighting_of(alpha).unwrap().peer_info.reaches_us;
    wait_until("bravo knows where it is reached", || reaches_us().is_some());
    assert_eq!(reaches_us(), Some(bravo.network.local_addr().to_string()));
}

#[test]
fn a_wrong_hint_costs_an_attempt_and_nothing_else() {
    let (alpha, mut bravo) = pair();
    let stranger = Station::new("charlie");
    let place = stranger.network.local_addr().to_string();
    alpha.network.locate(&bravo.name, &place).unwrap();
    assert_eq!(alpha.link(&bravo), "connected", "what works stays");
    bravo.network.stop(Duration::ZERO);
    alpha.wait_for_link(&bravo, "wrong key");
    bravo.restart();
    bravo.knows(&[&alpha]);
    alpha.wait_for_link(&bravo, "connected");
    let nobody = alpha.network.locate(&stranger.name, &place).unwrap_err();
    assert!(nobody.contains("charlie is not a peer"), "{nobody}");
    let everywhere = alpha.network.locate(&bravo.name, "0.0.0.0:9901").unwrap_err();
    assert!(everywhere.contains("not the address of one machine"), "{everywhere}");
}
