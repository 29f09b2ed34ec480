//! The compact form of periodic messages.

use std::time::Duration;

use quorate_config::wire::delta::DeltaBase;
use quorate_config::wire::frame::Class;
use quorate_protocol::message::{Echo, HeartbeatAck, Message};
use quorate_protocol::types::Moment;

use test_common::any::Any;

/// The acknowledgement of that heartbeat, of ten in a second.
fn ack(sequence: u32) -> Message {
    let age = Duration::from_millis(100) * sequence;
    let reading = Moment { boot_ns: 7, raw_ns: 5 }.after(age);
    let mut ack = HeartbeatAck { sequence: sequence.into(), ..Any::from_seed(1).heartbeat_ack() };
    let state = &mut ack.presence;
    (state.age, state.reading, state.freshness, state.outlook) = (age, reading, None, None);
    state.echo = Some(Echo { reading, held: Duration::ZERO });
    Message::HeartbeatAck(ack)
}

const NEXT: [u8; 10] = [2, 1, 0x80, 0x84, 0xaf, 0x5f, 0, 0, 0, 0];

#[test]
fn a_message_that_differs_in_its_clocks_only_takes_a_few_bytes() {
    let mut sender = DeltaBase::default();
    assert_eq!(sender.encode(&ack(1)), None);
    assert_eq!(sender.encode(&ack(2)).unwrap(), NEXT);
}

#[test]
fn bytes_without_a_base_too_few_and_too_many_are_refused() {
    assert_eq!(DeltaBase::default().decode(&NEXT), None);
    let read = |bytes: &[u8]| {
        let mut receiver = DeltaBase::default();
        receiver.note(&ack(1));
        receiver.decode(bytes)
    };
    assert_eq!(read(&NEXT), Some(ack(2)));
    for wrong in [&NEXT[..9], &[&NEXT[..], &[0]].concat(), &[0xff; 100]] {
        assert_eq!(read(wrong), None);
    }
}

#[test]
fn any_sequence_of_messages_arrives_as_it_was_sent() {
    let mut sender = DeltaBase::default();
    let mut receiver = DeltaBase::default();
    let mut any = Any::from_seed(2);
    let mut compact = 0;
    let mut last = any.heartbeat_ack();
    for _ in 0..5_000 {
        let other = any.heartbeat_ack();
        (last.sequence, last.presence.reading) = (other.sequence, other.presence.reading);
        match any.below(6) {
            0 => last.presence.echo = other.presence.echo,
            1 => last.presence.outlook = other.presence.outlook,
            2 => last.verdict = other.verdict,
            _ => last.presence.age = other.presence.age,
        }
        let is_other = any.below(4) == 0;
        let message = if is_other { any.message() } else { Message::HeartbeatAck(last.clone()) };
        match sender.encode(&message) {
            Some(bytes) => {
                assert!(bytes.len() <= Class::Delta.limit());
                assert_eq!(receiver.decode(&bytes), Some(message));
                compact += 1;
            }
            None => receiver.note(&message),
        }
    }
    assert!(compact > 1_000, "{compact}");
}
