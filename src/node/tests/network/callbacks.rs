//! Links that only one side can dial.

use quorate_config::wire::callback::{MAGIC, Ticket};
use quorate_config::wire::words::Dialing;

use super::*;

/// alpha, and bravo in that role, which alpha looks for at that address.
fn one_sided(role: MemberRole, address: &str) -> (Station, Station) {
    let alpha = Station::new("alpha");
    let mut bravo = Station::new("bravo");
    (bravo.member.role, bravo.member.address) = (role, address.into());
    alpha.knows(&[&bravo]);
    bravo.knows(&[&alpha]);
    (alpha, bravo)
}

fn dialing(at: &Station, peer: &Station) -> Option<Dialing> {
    at.sighting_of(peer)?.dialing
}

#[test]
fn messages_flow_both_ways_with_a_voter_or_observer_that_cannot_be_dialed() {
    let stranger = Station::new("stranger");
    for role in [MemberRole::Voter, MemberRole::Observer] {
        for address in [&unused_address(), &*stranger.member.address] {
            let (alpha, bravo) = one_sided(role, address);
            wait_until("bravo dials", || dialing(&alpha, &bravo) == Some(Dialing::Peer));
            wait_until("it knows that", || dialing(&bravo, &alpha) == Some(Dialing::ThisNode));
            alpha.send(&bravo, fetch(1));
            bravo.send(&alpha, fetch(2));
            wait_until("alpha's message", || bravo.inbox.received("alpha") == [fetch(1)]);
            wait_until("bravo's message", || alpha.inbox.received("bravo") == [fetch(2)]);
            assert_eq!(alpha.sighting_of(&bravo).unwrap().reached, None);
        }
    }
    let (alpha, bravo) = pair();
    wait_until("both dial", || dialing(&alpha, &bravo) == Some(Dialing::Both));
}

#[test]
fn a_callback_that_was_not_requested_is_closed_without_an_answer() {
    let alpha = Station::new("alpha");
    let own_cluster = Ticket::of_cluster(ClusterId([3; 16]));
    for bytes in [Ticket([7; 16]).preamble(), own_cluster.preamble(), vec![MAGIC[0], 0]] {
        let mut socket = TcpStream::connect(&*alpha.member.address).unwrap();
        socket.set_read_timeout(Some(PATIENCE)).unwrap();
        socket.write_all(&bytes).unwrap();
        assert_eq!(socket.read(&mut [0]).unwrap(), 0);
    }
}
