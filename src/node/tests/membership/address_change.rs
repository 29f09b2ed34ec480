//! Tests of which address changes of members can be written to cluster.yaml together.

use quorate_node::membership::address_change::{Moves, writable};
use quorate_protocol::membership::Membership;

use crate::tests::fixtures::{member, node};

/// Returns the address changes in `moves` that can be written to cluster.yaml, as pairs of name and
/// address. Each move is a member's name with its new port. Before the moves, alpha, bravo and
/// charlie have the ports 9901 to 9903.
fn written(moves: &[(&str, u16)]) -> Vec<(String, String)> {
    let members = vec![member("alpha", 1), member("bravo", 2), member("charlie", 3)];
    let address_of = |port: u16| format!("127.0.0.1:{port}");
    let due: Moves = moves.iter().map(|(name, port)| (node(name), address_of(*port))).collect();

    let written = writable(&Membership::new(members).unwrap(), due);
    written.into_iter().map(|(id, address)| (id.to_string(), address)).collect()
}

/// Returns the names of the members whose moves can be written.
fn names(moves: &[(&str, u16)]) -> Vec<String> {
    written(moves).into_iter().map(|(id, _)| id).collect()
}

/// F111
#[test]
fn members_that_swap_addresses_are_written_together() {
    let rotation = [("alpha", 9902), ("bravo", 9903), ("charlie", 9901)];
    assert_eq!(names(&rotation), ["alpha", "bravo", "charlie"]);
    let (_, address_of_alpha) = &written(&rotation)[0];
    assert_eq!(address_of_alpha, "127.0.0.1:9902");
}

#[test]
fn a_move_to_an_address_in_use_is_skipped_and_does_not_block_other_moves() {
    assert_eq!(names(&[("alpha", 9902)]), [""; 0]);
    assert_eq!(names(&[("alpha", 9902), ("charlie", 9904)]), ["charlie"]);
    assert_eq!(names(&[("alpha", 9902), ("bravo", 9903)]), [""; 0], "charlie still has port 9903");
    assert_eq!(names(&[("alpha", 9904), ("bravo", 9904), ("charlie", 9905)]), ["charlie"]);
}
