//! Tests of bylines, which record the author and the time of a change to cluster.yaml. A byline is
//! stored and sent with the file, but affects no decision.

use quorate_protocol::durable::{Byline, Document};
use quorate_protocol::message::{Message, Offer};
use quorate_protocol::types::{Position, Term};
use quorate_settings::cluster;
use quorate_system::users::name_of;
use quorate_wire::codec::{carries_document, encode};
use quorate_wire::record;

use super::{document, read};

/// A state file in the format of the releases that do not store bylines.
const EARLIER: &[u8] = include_bytes!("state-without-bylines");

fn parse_config(body: &str) -> Result<quorate_protocol::membership::ClusterConfig, String> {
    cluster::parse_agreed(body, "cluster.yaml").map_err(|problem| problem.to_string())
}

#[test]
fn a_state_file_from_before_bylines_loads_and_is_written_back_byte_for_byte() {
    let durable = record::decode(EARLIER, &parse_config).unwrap();
    assert_eq!(durable.accepted.byline, None);
    assert_eq!(record::encode(&durable), EARLIER);
}

#[test]
fn a_byline_is_in_the_state_file_and_in_every_message_with_a_document() {
    let mut durable = record::decode(EARLIER, &parse_config).unwrap();
    durable.accepted.byline = Byline::new("root@alpha", 1_780_000_000_123);

    let bytes = record::encode(&durable);
    assert!(String::from_utf8_lossy(&bytes).contains("root@alpha"));
    assert_eq!(record::decode(&bytes, &parse_config), Ok(durable));

    let with_byline =
        Document { byline: Byline::new("root@alpha", 7), ..document("cluster: shop") };
    let offer = Message::Offer(Offer { document: with_byline });
    assert!(carries_document(&offer));
    assert_eq!(read(&encode(&offer)), Ok(offer));
}

#[test]
fn a_byline_does_not_affect_the_hash_and_survives_a_new_position() {
    let plain = document("cluster: shop");
    let with_byline = Document { byline: Byline::new("root@alpha", 7), ..plain.clone() };
    assert_eq!(with_byline.hash, plain.hash);
    let later = with_byline.restamped(Position { term: Term(9), version: 99 });
    assert_eq!(later.byline, with_byline.byline);
}

#[test]
fn an_empty_overlong_or_control_character_author_is_rejected() {
    // Encodes a valid message, and then replaces its author in the JSON text.
    let offer = |author: &str| {
        let text = encode(&Message::Offer(Offer {
            document: Document { byline: Byline::new("somebody", 7), ..document("x") },
        }));
        let text = String::from_utf8(text).unwrap().replace("somebody", author);
        read(text.as_bytes())
    };

    assert!(offer("root@alpha").is_ok());
    for author in ["", "\\u001b[2J", "a\\nb", &"x".repeat(129)] {
        assert!(offer(author).is_err(), "{author}");
    }
}

#[test]
fn a_user_id_is_resolved_to_its_name_in_passwd() {
    let users = "root:x:0:0:root:/root:/bin/ash\nanna:x:1000:1000::/home/anna:/bin/sh\nbroken\n";
    assert_eq!(name_of(users, 0), Some("root"));
    assert_eq!(name_of(users, 1000), Some("anna"));
    assert_eq!(name_of(users, 1), None);
}
