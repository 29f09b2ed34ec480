//! Tests with members that run another release of quorate, or that advertise another address than
//! cluster.yaml lists. A node keeps communicating with them as far as possible.

use super::hostile::{alpha_and_the_key_of_bravo, framed, hello_of, session_of};
use super::*;

/// Returns the status of alpha's connections with `peer`.
fn connection(alpha: &Station, peer: &Station) -> ConnectionStatus {
    alpha.connection_status_of(peer).unwrap()
}

/// Returns the text in which alpha describes the state of the connection that `peer` has dialed.
/// The text is empty if `peer` has never connected.
fn inbound_state(alpha: &Station, peer: &Station) -> String {
    connection(alpha, peer).peer_info.call.unwrap_or_default()
}

#[test]
fn members_agree_on_a_post_quantum_key_exchange() {
    let (alpha, bravo) = alpha_and_the_key_of_bravo();
    let group = session_of(&bravo, &alpha).conn.negotiated_key_exchange_group().unwrap();
    assert_eq!(group.name(), rustls::NamedGroup::X25519MLKEM768);
}

#[test]
fn unknown_messages_from_a_later_release_are_skipped_and_counted() {
    let (alpha, bravo) = alpha_and_the_key_of_bravo();
    let mut session = session_of(&bravo, &alpha);
    let later = Hello { newest: Some(7), release: Some("9.9.9".into()), ..hello_of(&bravo) };
    session.write_all(&framed(Class::Hello, &later.encode())).unwrap();

    // Send three messages that this release does not understand, and then a known one.
    for line in [r#"{"gossip":{"a":[1]}}"#, r#"{"beat":{"mood":"calm"}}"#, r#"{"gossip":[]}"#] {
        session.write_all(&framed(Class::Message, line.as_bytes())).unwrap();
    }
    session.write_all(&framed(Class::Message, &encode(&fetch(5)))).unwrap();
    wait_until("only the known message is delivered", || {
        alpha.inbox.received("bravo") == [fetch(5)]
    });

    let peer_info = connection(&alpha, &bravo).peer_info;
    assert_eq!((peer_info.passed_over, peer_info.unknown.as_deref()), (3, Some("gossip")));
    assert_eq!((peer_info.protocol, peer_info.release.as_deref()), (Some(2), Some("9.9.9")));
    assert!(peer_info.call.unwrap().starts_with("connected from 127.0.0.1:"));
}

#[test]
fn a_malformed_message_ends_the_session_even_with_a_later_release() {
    let (alpha, bravo) = alpha_and_the_key_of_bravo();
    for line in ["", "{}", r#"{"a":1,"b":2}"#, "[]", r#"{"gossip":"#] {
        let mut session = session_of(&bravo, &alpha);
        let later = Hello { newest: Some(7), ..hello_of(&bravo) };
        session.write_all(&framed(Class::Hello, &later.encode())).unwrap();

        // The frame is built by hand, so that it can also be empty.
        let frame = [&[b'M', 0, 0, 0, u8::try_from(line.len()).unwrap()], line.as_bytes()].concat();
        session.write_all(&frame).unwrap();
        wait_until("the session ends", || {
            let state = inbound_state(&alpha, &bravo);
            state.contains("an unknown message") || state.contains("an empty frame")
        });
    }

    assert_eq!(alpha.inbox.received("bravo"), []);
}

#[test]
fn a_member_without_a_common_protocol_version_is_refused_and_reported_once() {
    let (alpha, bravo) = alpha_and_the_key_of_bravo();
    for _ in 0..3 {
        let mut session = session_of(&bravo, &alpha);
        // Bravo supports only the protocol versions 5 to 7.
        let too_new = Hello { version: 5, newest: Some(7), ..hello_of(&bravo) };
        session.write_all(&framed(Class::Hello, &too_new.encode())).unwrap();
        wait_until("bravo is refused", || {
            let state = inbound_state(&alpha, &bravo);
            state
                .contains("it supports protocol versions 5 to 7, this release only versions 1 to 2")
        });
    }

    alpha.inbox.wait_for_remarks("peer-incompatible", 1);
}

/// R317
#[test]
fn a_member_that_is_too_old_is_refused_and_reported_once_until_it_is_upgraded() {
    let (alpha, bravo) = alpha_and_the_key_of_bravo();
    let greet_as = |release: &str, version| {
        let mut session = session_of(&bravo, &alpha);
        let hello = Hello { newest: None, release: Some(release.into()), ..hello_of(&bravo) };
        let message = framed(Class::Message, &encode(&fetch(version)));
        session.write_all(&[framed(Class::Hello, &hello.encode()), message].concat()).unwrap();
        session
    };

    for _ in 0..3 {
        let _session = greet_as("1.3.0", 1);
        wait_until("bravo is refused", || inbound_state(&alpha, &bravo).contains("it runs 1.3.0"));
    }
    let events = alpha.inbox.wait_for_remarks("peer-incompatible", 1);
    assert!(events[0].message.contains("upgrade all nodes to 2.0.0 first"), "{events:?}");

    let _session = greet_as("2.0.0", 2);
    wait_until("only the upgraded member's message is delivered", || {
        alpha.inbox.received("bravo") == [fetch(2)]
    });
}

#[test]
fn a_member_that_moved_is_dialed_at_the_address_that_it_advertises() {
    let alpha = Station::new("alpha");
    let mut bravo = Station::new("bravo");
    let real = bravo.member.address.clone();
    let nowhere = unused_address();
    bravo.member.address = nowhere.as_str().into();
    alpha.knows(&[&bravo]);
    alpha.wait_for_link(&bravo, "connection refused");

    // Bravo advertises its real address in its hello, and alpha then dials that address.
    bravo.moves_to(&real);
    bravo.knows(&[&alpha]);
    alpha.wait_for_link(&bravo, "connected");
    assert_eq!(connection(&alpha, &bravo).says.as_deref(), Some(&*real));

    let events = alpha.inbox.wait_for_remarks("address-differs", 1);
    let expected = format!("bravo advertises {real}, but cluster.yaml lists {nowhere}");
    assert!(events[0].message.starts_with(&expected), "{}", events[0].message);

    // Correct bravo's address in cluster.yaml. The field `says` then becomes `None`, because it
    // shows an advertised address only if that differs from the listed one.
    bravo.member.address = real;
    alpha.knows(&[&bravo]);
    assert_eq!(alpha.link(&bravo), "connected");
    assert_eq!(connection(&alpha, &bravo).says, None);
}

#[test]
fn a_member_that_advertises_a_wrong_address_is_still_dialed_at_its_listed_address() {
    let alpha = Station::new("alpha");
    let mut bravo = Station::new("bravo");
    bravo.member.address = bravo.network.local_addr().to_string().as_str().into();
    let nowhere = unused_address();
    bravo.moves_to(&nowhere);

    alpha.knows(&[&bravo]);
    bravo.knows(&[&alpha]);
    alpha.wait_for_link(&bravo, "connected");

    bravo.restart();
    bravo.knows(&[&alpha]);
    wait_until("bravo receives a message", || {
        alpha.send(&bravo, fetch(1));
        bravo.inbox.received("alpha").contains(&fetch(1))
    });
}
