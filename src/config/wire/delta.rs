//! The compact form of a heartbeat, its acknowledgement or a beat, for peers whose hello offers it.
//!
//! These messages mostly differ from the last one of their session only in clock readings and
//! counters. Then only the change of each number is sent, less the change of the number before it,
//! since most of them are clocks that advanced alike. Each is a zigzag varint, as in Protocol
//! Buffers. Any other difference makes the sender use JSON again.

use std::sync::Arc;
use std::time::Duration;

use quorate_protocol::message::{Heartbeat, HeartbeatAck, Message, PeerState};

/// The last periodic message of a session. Sender and receiver each keep one.
#[derive(Debug, Default)]
pub struct DeltaBase(Option<Box<Message>>);

impl DeltaBase {
    /// Notes a message that was sent or received in full.
    pub fn note(&mut self, message: &Message) {
        if matches!(message, Message::Beat(_) | Message::Heartbeat(_) | Message::HeartbeatAck(_)) {
            self.0 = Some(Box::new(message.clone()));
        }
    }

    /// The compact form of `message`; none if it has to be sent in full.
    pub fn encode(&mut self, message: &Message) -> Option<Vec<u8>> {
        let mut numbers = Vec::with_capacity(16);
        visit_numbers(&mut message.clone(), &mut |number| numbers.push(*number))?;
        let mut numbers = numbers.iter();
        let mut bytes = Vec::with_capacity(64);
        let mut last_change = 0;
        if let Some(base) = &mut self.0 {
            visit_numbers(base, &mut |number| {
                let change = numbers.next().map_or(0, |new| new.wrapping_sub(*number));
                write_varint(&mut bytes, change.wrapping_sub(last_change));
                (*number, last_change) = (number.wrapping_add(change), change);
            });
            // This is what the receiver will compute.
            if **base == *message {
                return Some(bytes);
            }
        }
        self.note(message);
        None
    }

    /// The message in `bytes`; none if they do not fit the last one, which ends the session.
    pub fn decode(&mut self, mut bytes: &[u8]) -> Option<Message> {
        let base = self.0.as_mut()?;
        let mut change = Some(0_u64);
        visit_numbers(base, &mut |number| {
            change = change.and_then(|last| Some(last.wrapping_add(read_varint(&mut bytes)?)));
            *number = number.wrapping_add(change.unwrap_or(0));
        });
        (change.is_some() && bytes.is_empty()).then(|| Message::clone(base))
    }
}

/// Visits the numbers of a periodic message; none for any other. Their order is part of the format.
fn visit_numbers(message: &mut Message, visit: &mut dyn FnMut(&mut u64)) -> Option<()> {
    let state = if let Message::Heartbeat(Heartbeat { sequence, presence, .. })
    | Message::HeartbeatAck(HeartbeatAck { sequence, presence, .. }) = message
    {
        visit(sequence);
        presence
    } else if let Message::Beat(presence) = message {
        presence
    } else {
        return None;
    };
    let PeerState { freshness, age, reading, echo, outlook, .. } = state;
    freshness.iter_mut().for_each(&mut *visit);
    if let Some(echo) = echo {
        visit_span(&mut echo.held, visit);
        visit(&mut echo.reading.boot_ns);
        visit(&mut echo.reading.raw_ns);
    }
    visit(&mut reading.boot_ns);
    visit(&mut reading.raw_ns);
    visit_span(age, visit);
    if let Some(outlook) = outlook.as_mut().map(Arc::make_mut) {
        let moved = outlook.moved.as_mut().map(|moved| &mut moved.age);
        let failback = outlook.failback.as_mut().map(|failback| &mut failback.left);
        for span in [moved, failback, outlook.hold_off.as_mut()].into_iter().flatten() {
            visit_span(span, visit);
        }
    }
    Some(())
}

fn visit_span(span: &mut Duration, visit: &mut dyn FnMut(&mut u64)) {
    let mut nanoseconds = u64::try_from(span.as_nanos()).unwrap_or(u64::MAX);
    visit(&mut nanoseconds);
    *span = Duration::from_nanos(nanoseconds);
}

/// Writes a difference in two's complement.
fn write_varint(bytes: &mut Vec<u8>, difference: u64) {
    let mut rest = difference << 1 ^ (difference >> 63).wrapping_neg();
    while rest > 0x7f {
        bytes.push(rest.to_le_bytes()[0] | 0x80);
        rest >>= 7;
    }
    bytes.push(rest.to_le_bytes()[0]);
}

fn read_varint(bytes: &mut &[u8]) -> Option<u64> {
    let mut zigzag = 0;
    for shift in (0..u64::BITS).step_by(7) {
        let byte = bytes.split_off_first()?;
        zigzag |= u64::from(byte & 0x7f) << shift;
        if byte & 0x80 == 0 {
            return Some(zigzag >> 1 ^ (zigzag & 1).wrapping_neg());
        }
    }
    None
}
