//! Tests of the delta encoding of periodic messages.

use std::time::Duration;

use quorate_protocol::message::{Echo, HeartbeatAck, Message};
use quorate_protocol::types::Moment;
use quorate_wire::delta::DeltaBase;
use quorate_wire::frame::Class;

use test_common::any::Any;

/// Returns the acknowledgement of heartbeat number `sequence`, with heartbeats 100 ms apart.
fn ack(sequence: u32) -> Message {
    let age = Duration::from_millis(100) * sequence;
    let reading = Moment { boot_ns: 7, raw_ns: 5 }.after(age);
    let mut ack = HeartbeatAck { sequence: sequence.into(), ..Any::from_seed(1).heartbeat_ack() };

    let state = &mut ack.presence;
    state.age = age;
    state.reading = reading;
    state.freshness = None;
    state.outlook = None;
    state.echo = Some(Echo { reading, held: Duration::ZERO });

    Message::HeartbeatAck(ack)
}

/// The encoded delta from `ack(1)` to `ack(2)`. It has one zigzag varint for each field. To keep
/// the numbers small, each varint holds the difference between this field's change and the previous
/// field's change. Clocks that advance by the same amount thus encode as 0:
///
/// | field | change | encoded value | bytes |
/// |---|---|---|---|
/// | the sequence number | +1 | +1 | `2` |
/// | `echo.held` | 0 | -1 | `1` |
/// | the first clock | +100 ms | +100,000,000 (ns) | `0x80, 0x84, 0xaf, 0x5f` |
/// | each of four more clocks | +100 ms | 0 | `0` |
const NEXT: [u8; 10] = [2, 1, 0x80, 0x84, 0xaf, 0x5f, 0, 0, 0, 0];

#[test]
fn a_message_that_differs_in_its_clocks_only_takes_a_few_bytes() {
    let mut sender = DeltaBase::default();
    assert_eq!(sender.encode(&ack(1)), None);
    assert_eq!(sender.encode(&ack(2)).unwrap(), NEXT);
}

#[test]
fn a_delta_without_a_base_or_with_a_wrong_length_is_rejected() {
    assert_eq!(DeltaBase::default().decode(&NEXT), None);

    let read = |bytes: &[u8]| {
        let mut receiver = DeltaBase::default();
        receiver.note(&ack(1));
        receiver.decode(bytes)
    };
    assert_eq!(read(&NEXT), Some(ack(2)));
    // The delta is one byte too short, one byte too long, or garbage.
    for wrong in [&NEXT[..9], &[&NEXT[..], &[0]].concat(), &[0xff; 100]] {
        assert_eq!(read(wrong), None);
    }
}

#[test]
fn any_sequence_of_messages_arrives_as_it_was_sent() {
    let mut sender = DeltaBase::default();
    let mut receiver = DeltaBase::default();
    let mut any = Any::from_seed(2);
    let mut delta_count = 0;
    let mut last = any.heartbeat_ack();

    for _ in 0..5_000 {
        // In every round, change numeric fields, which a delta can encode. In half of the rounds,
        // also replace `echo`, `outlook` or `verdict`. A delta cannot always encode that change, so
        // some messages are sent in full.
        let other = any.heartbeat_ack();
        last.sequence = other.sequence;
        last.presence.reading = other.presence.reading;
        match any.below(6) {
            0 => last.presence.echo = other.presence.echo,
            1 => last.presence.outlook = other.presence.outlook,
            2 => last.verdict = other.verdict,
            _ => last.presence.age = other.presence.age,
        }

        // Every fourth message, on average, is an unrelated one.
        let is_other = any.below(4) == 0;
        let message = if is_other { any.message() } else { Message::HeartbeatAck(last.clone()) };
        match sender.encode(&message) {
            Some(bytes) => {
                assert!(bytes.len() <= Class::Delta.limit());
                assert_eq!(receiver.decode(&bytes), Some(message));
                delta_count += 1;
            }
            None => receiver.note(&message),
        }
    }

    assert!(delta_count > 1_000, "{delta_count}");
}
