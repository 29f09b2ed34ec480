//! Tests of links on which only one side can dial. Normally each node sends on a connection that it
//! has dialed itself. A node that cannot dial asks its peer for a *callback*: the peer opens a
//! second connection, and the node sends on that.

use quorate_wire::callback::{MAGIC, Ticket};
use quorate_wire::words::Dialing;

use super::*;

/// Returns two nodes, of which only bravo can dial the other. Alpha cannot, because it is given the
/// wrong `address` for bravo. Bravo has the role `role`.
fn one_sided(role: MemberRole, address: &str) -> (Station, Station) {
    let alpha = Station::new("alpha");
    let mut bravo = Station::new("bravo");
    bravo.member.role = role;
    bravo.member.address = address.into();

    alpha.knows(&[&bravo]);
    bravo.knows(&[&alpha]);
    (alpha, bravo)
}

/// Returns which side dials the link between `at` and `peer`, as seen by `at`.
fn dialing(at: &Station, peer: &Station) -> Option<Dialing> {
    at.connection_status_of(peer)?.dialing
}

#[test]
fn messages_flow_both_ways_with_a_voter_or_observer_that_cannot_be_dialed() {
    let stranger = Station::new("stranger");
    for role in [MemberRole::Voter, MemberRole::Observer] {
        // Test two wrong addresses for bravo: one at which nothing listens, and one at which a node
        // with another key listens.
        for address in [&unused_address(), &*stranger.member.address] {
            let (alpha, bravo) = one_sided(role, address);
            wait_until("bravo dials", || dialing(&alpha, &bravo) == Some(Dialing::Peer));
            wait_until("bravo reports that it dials", || {
                dialing(&bravo, &alpha) == Some(Dialing::ThisNode)
            });

            alpha.send(&bravo, fetch(1));
            bravo.send(&alpha, fetch(2));
            wait_until("alpha's message", || bravo.inbox.received("alpha") == [fetch(1)]);
            wait_until("bravo's message", || alpha.inbox.received("bravo") == [fetch(2)]);
            // Alpha has not reached bravo at any address.
            assert_eq!(alpha.connection_status_of(&bravo).unwrap().reached, None);
        }
    }

    let (alpha, bravo) = pair();
    wait_until("both dial", || dialing(&alpha, &bravo) == Some(Dialing::Both));
}

#[test]
fn a_callback_that_was_not_requested_is_closed_without_an_answer() {
    let alpha = Station::new("alpha");
    let own_cluster = Ticket::of_cluster(ClusterId([CLUSTER; 16]));
    // A connection that a peer opens at alpha's request (a callback) begins with a preamble, which
    // contains a ticket. Send three invalid preambles:
    //
    // 1. The ticket was never issued by alpha.
    // 2. The ticket is derived from alpha's current cluster id. Alpha accepts a derived ticket only
    //    for an old cluster that a forced recovery has replaced.
    // 3. Only the first byte of the preamble is correct.
    for bytes in [Ticket([7; 16]).preamble(), own_cluster.preamble(), vec![MAGIC[0], 0]] {
        let mut socket = TcpStream::connect(&*alpha.member.address).unwrap();
        socket.set_read_timeout(Some(PATIENCE)).unwrap();
        socket.write_all(&bytes).unwrap();
        assert_eq!(socket.read(&mut [0]).unwrap(), 0);
    }
}
