//! Tests of how nodes find members that are not at the address listed in cluster.yaml.

use super::*;

/// The outdated address of a member that has moved. Nothing listens there.
const FORMER: &str = "127.0.0.1:1";

/// Returns a member that advertises its real address, while cluster.yaml still lists `FORMER`.
fn moved(name: &str) -> Station {
    let mut station = Station::new(name);
    let listens = station.network.local_addr().to_string();
    station.moves_to(&listens);
    station.member.address = FORMER.into();
    station
}

#[test]
fn members_that_all_moved_reconnect_once_one_of_them_is_given_the_new_addresses() {
    let stations = ["alpha", "bravo", "charlie"].map(moved);
    let [alpha, bravo, charlie] = &stations;
    for station in &stations {
        station.knows(&[alpha, bravo, charlie]);
    }
    alpha.wait_for_link(bravo, "connection refused");

    // An operator gives the new addresses to alpha only.
    for other in [bravo, charlie] {
        let address = other.network.local_addr().to_string();
        alpha.network.locate(&other.name, &address).unwrap();
        alpha.wait_for_link(other, "connected");
        assert_eq!(alpha.connection_status_of(other).unwrap().told, Some(address));
    }

    // All other links must come up too, although the operator has given the new addresses only to
    // alpha.
    for (one, other) in [(bravo, alpha), (charlie, alpha), (bravo, charlie), (charlie, bravo)] {
        one.wait_for_link(other, "connected");
    }

    // Alpha reports to bravo the address at which it reaches bravo.
    let reaches_us = || bravo.connection_status_of(alpha).unwrap().peer_info.reaches_us;
    wait_until("bravo knows where it is reached", || reaches_us().is_some());
    assert_eq!(reaches_us(), Some(bravo.network.local_addr().to_string()));
}

#[test]
fn a_wrong_address_hint_costs_only_a_failed_connection_attempt() {
    let (alpha, mut bravo) = pair();
    // Alpha is wrongly told that bravo is at the address of another node.
    let stranger = Station::new("charlie");
    let address = stranger.network.local_addr().to_string();
    alpha.network.locate(&bravo.name, &address).unwrap();
    assert_eq!(alpha.link(&bravo), "connected", "a working connection is kept");

    // With bravo stopped, alpha tries the hinted address and finds another node's key there.
    bravo.network.stop(Duration::ZERO);
    alpha.wait_for_link(&bravo, "wrong key");

    bravo.restart();
    bravo.knows(&[&alpha]);
    alpha.wait_for_link(&bravo, "connected");

    // A hint for an unknown node, or with a wildcard address, is rejected.
    let not_a_peer = alpha.network.locate(&stranger.name, &address).unwrap_err();
    assert!(not_a_peer.contains("charlie is not a peer"), "{not_a_peer}");
    let wildcard = alpha.network.locate(&bravo.name, "0.0.0.0:9901").unwrap_err();
    assert!(wildcard.contains("not the address of one machine"), "{wildcard}");
}
