//! Tests of the network and on-disk formats: valid values survive a round trip, and all other input
//! is rejected.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails")]
#![allow(clippy::cast_possible_truncation, clippy::wildcard_enum_match_arm, reason = "in tests")]

mod bylines;
mod control;
mod deltas;
mod patches;
mod envelopes;
mod exposition;
mod holder_record;
mod http;
mod identities;
mod markers;
mod stray_secret;

use std::assert_matches;
use std::io::{self, Read};
use std::sync::Arc;
use std::time::Duration;

use quorate_protocol::durable::Durable;
use quorate_protocol::fitness::{Unfitness, sendable};
use quorate_protocol::message::{
    Fetch, HandoverRefusal, HandoverReply, Message, Offer, Released, VoteRefusal,
};
use quorate_protocol::placement::outages::DOWN_NAMES_BYTES_MAX;
use quorate_protocol::types::{ClusterId, Nonce, Position, Term};
use quorate_wire::codec::{BODY_MAX, WireError, decode, encode, hash_of};
use quorate_wire::frame::{Class, Frame, FrameError, Frames, header};
use quorate_wire::hello::{Hello, HelloError, SPOKEN, Versions};
use quorate_wire::record::{self, RecordError};

use test_common::any::Any;
use test_common::sample::{document, id, parse_config};

fn read(bytes: &[u8]) -> Result<Message, WireError> {
    decode(bytes, &parse_config)
}

fn read_text(text: &str) -> Result<Message, WireError> {
    read(text.as_bytes())
}

#[test]
fn every_message_survives_a_round_trip() {
    let mut any = Any::from_seed(1);
    for _ in 0..3_000 {
        let message = any.message();
        assert_eq!(read(&encode(&message)).as_ref(), Ok(&message));
    }
}

#[test]
fn every_message_without_a_document_fits_its_frame() {
    let mut any = Any::from_seed(2);
    let names: Vec<_> = (0..64).map(|index| format!("{index:040}").into()).collect();
    let services = sendable(&names);

    for _ in 0..3_000 {
        // Fill every field of variable size to its limit.
        let mut ack = any.heartbeat_ack();
        ack.presence.hears = vec![id(&"x".repeat(64)); 9].into();
        if let Some(outlook) = ack.presence.outlook.as_mut().map(Arc::make_mut) {
            outlook.unfitness = Some(Unfitness::Failing { services: services.clone() });
            outlook.failed_runs.clone_from(&services);
            if let Some(outage) = &mut outlook.outage {
                outage.services = ["x".repeat(DOWN_NAMES_BYTES_MAX).into()].into();
            }
            // The forks get the room of one list of names.
            if any.is_so() {
                outlook.failed_runs.clear();
            }
            outlook.make_room();
        }

        let full = encode(&Message::HeartbeatAck(ack)).len();
        assert!(full <= Class::Message.limit(), "{full} bytes with the most services");
    }
}

#[test]
fn damaged_messages_never_panic_and_a_truncated_json_line_is_rejected() {
    let mut any = Any::from_seed(3);
    for _ in 0..2_000 {
        let bytes = encode(&any.message());
        let at = any.below(bytes.len());
        let mut damaged = bytes.clone();
        damaged[at] ^= 1 << any.pick(8);
        // Decoding may succeed, since a flipped digit is still a number. Detecting such damage is
        // the job of the transport.
        let _ = read(&damaged);

        // A message that is cut off within its JSON line, before the first line feed, must be
        // rejected.
        let is_inside_the_line = bytes[..at].iter().all(|byte| *byte != b'\n');
        assert!(!is_inside_the_line || read(&bytes[..at]).is_err());
    }
}

#[test]
fn names_that_differ_in_the_source_keep_their_spelling_on_the_wire() {
    let released = Released { master: id("a"), term: Term(4), is_undone: true, cause: None };
    assert_eq!(serde_json::to_value(released).unwrap()["holder"], "a");

    let refusal = VoteRefusal::LeaseOwner { remaining: Duration::from_nanos(7) };
    assert_eq!(serde_json::to_value(refusal).unwrap()["lease-holder"]["remaining_ns"], 7);
}

/// H16
#[test]
fn unknown_fields_are_skipped_and_unknown_messages_refused() {
    let fetch = r#"{"fetch":{"have":{"term":4,"version":17,"new":[{"deep":[1]}]},"newer":null}}"#;
    let have = Position { term: Term(4), version: 17 };
    assert_eq!(read_text(fetch), Ok(Message::Fetch(Fetch { have })));

    let outcome = read_text(r#"{"gossip":{}}"#);
    assert_matches!(outcome, Err(WireError::Unknown { kind, .. }) if kind == "gossip");
}

/// R37
#[test]
fn a_release_with_an_unknown_cause_is_still_a_release() {
    let message = read_text(r#"{"release":{"term":4,"cause":{"reason":"overheated"}}}"#);
    let Ok(Message::Release(release)) = message else { panic!("{message:?}") };
    assert_eq!((release.term, release.cause), (Term(4), None));
}

/// R175
#[test]
fn an_unknown_reason_for_unfitness_is_decoded_as_broken() {
    let read = |text| serde_json::from_str::<Unfitness>(text).unwrap();
    let failing = Unfitness::Failing { services: ["web".into()].into() };
    assert_eq!(read(r#"{"reason":"failing","services":["web"]}"#), failing);
    assert_eq!(read(r#"{"reason":"leaving"}"#), Unfitness::Leaving);
    assert_eq!(read(r#"{"reason":"overheated","degrees":90}"#), Unfitness::Broken);
}

#[test]
fn a_standby_refusal_is_sent_as_held_off() {
    let reply = |why| HandoverReply { nonce: Nonce(1), begun: Err(why) };
    let encoded = encode(&Message::HandoverReply(reply(HandoverRefusal::Standby)));
    assert_eq!(read(&encoded), Ok(Message::HandoverReply(reply(HandoverRefusal::HeldOff))));
}

/// H16
#[test]
fn missing_repeated_and_trailing_parts_are_refused() {
    for text in [
        "",
        "{}",
        "null",
        r#"{"fetch":{}}"#,
        r#"{"fetch":{"have":{"term":4}}}"#,
        r#"{"fetch":{"have":{"term":4,"term":4,"version":1}}}"#,
        r#"{"fetch":{"have":{"term":4,"version":1}},"fetch":{"have":{"term":4,"version":1}}}"#,
        r#"{"fetch":{"have":{"term":4,"version":1}}}x"#,
        r#"{"fetch":{"have":{"term":-1,"version":1}}}"#,
        r#"{"fetch":{"have":{"term":18446744073709551616,"version":1}}}"#,
        r#"{"fetch":{"have":{"term":1e3,"version":1}}}"#,
    ] {
        let outcome = read_text(text);
        let is_refused =
            matches!(outcome, Err(WireError::Malformed(_) | WireError::Unknown { .. }));
        assert!(is_refused, "{text}: {outcome:?}");
    }

    let trailing = "{\"fetch\":{\"have\":{\"term\":4,\"version\":1}}}\n";
    assert_eq!(read_text(trailing), Err(WireError::Trailing));
}

/// H17
#[test]
fn invalid_node_names_are_rejected_with_a_short_ascii_error() {
    for name in ["", "a b", "a\\u0000", "\\u202eab", "a/b", &"x".repeat(65), &"y".repeat(3_000)] {
        let text = format!(r#"{{"handover":{{"nonce":1,"to":"{name}"}}}}"#);
        let Err(WireError::Unknown { why, .. }) = read_text(&text) else {
            panic!("{name} was accepted")
        };
        assert!(why.is_ascii() && why.len() < 300, "{why}");
    }
}

/// H75
#[test]
fn control_characters_of_a_peer_never_reach_the_log() {
    // The unknown message's name contains the terminal escape sequence that clears the screen. The
    // error must not pass it on.
    let error = read(b"{\"\\u001b[2J\\n\":{}}").unwrap_err().to_string();
    assert!(!error.contains(['\u{1b}', '\n']), "{error:?}");

    let outcome = read(b"{\"\\u001b[2J\\n\":{}}");
    let Err(WireError::Unknown { kind, .. }) = outcome else { panic!("{outcome:?}") };
    assert!(!kind.contains(['\u{1b}', '\n']), "{kind:?}");

    // The test's configuration parser rejects the text `bad`, and puts a terminal escape sequence
    // into its error message. The sequence must come out escaped.
    let error = read(&encode(&Message::Offer(Offer { document: document("bad") }))).unwrap_err();
    assert!(error.to_string().contains("line 1: bad\\u{1b}[2J"), "{error}");
}

#[test]
fn a_list_of_more_than_64_reachable_nodes_is_rejected() {
    let mut presence = Any::from_seed(4).presence();
    presence.hears = vec![id("a"); 64].into();
    assert!(read(&encode(&Message::Beat(presence.clone()))).is_ok());

    presence.hears = vec![id("a"); 65].into();
    assert!(read(&encode(&Message::Beat(presence))).is_err());
}

/// H18
#[test]
fn a_heartbeat_with_a_promise_of_zero_or_over_300_seconds_is_rejected() {
    for promise in [Duration::ZERO, Duration::from_secs(301), Duration::from_hours(3650 * 24)] {
        let mut heartbeat = Any::from_seed(5).heartbeat();
        heartbeat.promise = promise;
        let outcome = read(&encode(&Message::Heartbeat(heartbeat)));
        assert_eq!(outcome, Err(WireError::PromiseOutOfRange));
    }
}

/// F118
#[test]
fn a_document_with_a_wrong_hash_no_body_or_invalid_utf8_is_rejected() {
    let mut bytes = encode(&Message::Offer(Offer { document: document("cluster: shop") }));
    *bytes.last_mut().unwrap() ^= 1;
    assert_eq!(read(&bytes), Err(WireError::HashMismatch));

    let end = bytes.iter().position(|byte| *byte == b'\n').unwrap();
    assert_eq!(read(&bytes[..end]), Err(WireError::NoBody));

    *bytes.last_mut().unwrap() = 0xff;
    assert_eq!(read(&bytes), Err(WireError::BodyNotText));
}

#[test]
fn a_document_of_one_mebibyte_fits_and_a_larger_one_is_refused() {
    let largest = encode(&Message::Offer(Offer { document: document(&"\n".repeat(BODY_MAX)) }));
    assert!(header(Class::Document, &largest).is_ok());
    assert!(read(&largest).is_ok());

    let body = "\n".repeat(BODY_MAX + 1);
    let outcome = read(&encode(&Message::Offer(Offer { document: document(&body) })));
    assert_eq!(outcome, Err(WireError::BodyTooLarge(BODY_MAX + 1)));
}

/// H28
#[test]
fn brackets_a_hundred_thousand_deep_are_refused_without_recursion() {
    let deep = "[".repeat(100_000);
    assert!(read_text(&deep).is_err());

    // Deep nesting must also be rejected inside an unknown field, which the decoder only skips.
    let skipped = format!(r#"{{"fetch":{{"have":{{"term":4,"version":1}},"new":{deep}"#);
    assert!(read_text(&skipped).is_err());
}
