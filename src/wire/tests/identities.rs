//! Property tests with random values: decoding inverts encoding, and truncated input is rejected.

use quorate_wire::control::Request;
use quorate_wire::control_frame::{self, ControlFrameError};
use quorate_wire::hello::Hello;
use quorate_wire::record::{self, RecordError};
use quorate_wire::{codec, frame};

use test_common::any::Any;
use test_common::sample::parse_config;

fn any_hello(any: &mut Any<'_>) -> Hello {
    let durable = any.durable();
    let mut hello = Hello::of(&durable.identity, any.number(), durable.sequence);
    hello.node = any.name();
    hello.generation = any.number();
    hello
}

fn any_request(any: &mut Any<'_>) -> Request {
    match any.pick(7) {
        0 => Request::Status {},
        1 => Request::Show {},
        2 => Request::Transfer { to: any.maybe_name().map(|name| name.to_string()) },
        3 => Request::StepDown { hold_off_ms: any.number() },
        4 => Request::SetPosition { position: any.number() },
        5 => Request::History {},
        _ => Request::Events { follow: any.is_so() },
    }
}

#[test]
fn every_hello_survives_a_round_trip_and_is_rejected_if_truncated() {
    let mut any = Any::from_seed(11);
    for _ in 0..200 {
        let hello = any_hello(&mut any);
        let bytes = hello.encode();
        assert_eq!(Hello::decode(&bytes), Ok(hello));

        for end in 0..bytes.len() {
            assert!(Hello::decode(&bytes[..end]).is_err(), "{end}");
        }
    }
}

#[test]
fn every_truncated_message_is_rejected() {
    let mut any = Any::from_seed(12);
    for _ in 0..100 {
        let bytes = codec::encode(&any.message());
        for end in 0..bytes.len() {
            assert!(codec::decode(&bytes[..end], &parse_config).is_err(), "{end}");
        }
    }
}

#[test]
fn every_state_file_survives_a_round_trip_and_is_rejected_if_cut_or_damaged() {
    let mut any = Any::from_seed(13);
    for _ in 0..20 {
        let durable = any.durable();
        let bytes = record::encode(&durable);
        assert_eq!(record::decode(&bytes, &parse_config), Ok(durable));

        for at in 0..bytes.len() {
            let outcome = record::decode(&bytes[..at], &parse_config);
            let is_cut = matches!(outcome, Err(RecordError::Truncated | RecordError::Corrupt));
            assert!(is_cut, "{at}: {outcome:?}");

            let mut damaged = bytes.clone();
            damaged[at] ^= 1 << any.pick(8);
            assert!(record::decode(&damaged, &parse_config).is_err(), "{at}");
        }
    }
}

#[test]
fn every_request_survives_a_round_trip_and_is_rejected_if_truncated() {
    let mut any = Any::from_seed(14);
    for _ in 0..200 {
        let request = any_request(&mut any);
        let mut bytes = Vec::new();
        control_frame::write(&mut bytes, &request).unwrap();

        for end in 0..bytes.len() {
            let outcome = control_frame::read::<Request>(&mut &bytes[..end]);
            let is_cut =
                matches!(outcome, Err(ControlFrameError::Closed | ControlFrameError::Stream(_)));
            assert!(is_cut, "{end}: {outcome:?}");
        }

        assert_eq!(control_frame::read::<Request>(&mut &bytes[..]).unwrap(), request);
    }
}

#[test]
fn every_message_survives_framing_and_unframing() {
    let mut any = Any::from_seed(15);
    for _ in 0..500 {
        let message = any.message();
        let payload = codec::encode(&message);
        let class = match codec::carries_document(&message) {
            true => frame::Class::Document,
            false => frame::Class::Message,
        };
        let stream = [&frame::header(class, &payload).unwrap()[..], &payload].concat();

        let found = frame::Frames::default().read(&mut &stream[..]).unwrap().unwrap();
        assert_eq!(codec::decode(&found.payload, &parse_config), Ok(message));
    }
}
