//! Which new addresses of members one document can contain together.

use quorate_node::membership::address_change::{Moves, writable};
use quorate_protocol::membership::Membership;

use crate::tests::fixtures::{member, node};

/// What is written of these moves where alpha, bravo and charlie have the ports 9901 to 9903.
fn written(moves: &[(&str, u16)]) -> Vec<(String, String)> {
    let members = vec![member("alpha", 1), member("bravo", 2), member("charlie", 3)];
    let place = |port: u16| format!("127.0.0.1:{port}");
    let due: Moves = moves.iter().map(|(name, port)| (node(name), place(*port))).collect();
    let written = writable(&Membership::new(members).unwrap(), due);
    written.into_iter().map(|(id, address)| (id.to_string(), address)).collect()
}

fn names(moves: &[(&str, u16)]) -> Vec<String> {
    written(moves).into_iter().map(|(id, _)| id).collect()
}

/// F111
#[test]
fn members_that_have_each_others_addresses_are_written_together() {
    let all = [("alpha", 9902), ("bravo", 9903), ("charlie", 9901)];
    assert_eq!(names(&all), ["alpha", "bravo", "charlie"]);
    assert_eq!(written(&all)[0].1, "127.0.0.1:9902");
}

#[test]
fn an_address_that_another_member_keeps_is_not_written_and_holds_nobody_else_up() {
    assert_eq!(names(&[("alpha", 9902)]), [""; 0]);
    assert_eq!(names(&[("alpha", 9902), ("charlie", 9904)]), ["charlie"]);
    assert_eq!(names(&[("alpha", 9902), ("bravo", 9903)]), [""; 0], "charlie is where it was");
    assert_eq!(names(&[("alpha", 9904), ("bravo", 9904), ("charlie", 9905)]), ["charlie"]);
}
