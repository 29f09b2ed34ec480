//! Delta encoding of the periodic messages `Heartbeat`, `HeartbeatAck` and `Beat`. It is used with
//! peers that announce support for it in their hello.
//!
//! A periodic message usually differs from the previous one in its session only in clock readings
//! and counters. In that case, only the change of each number is sent. Most of the numbers are
//! clocks that advance by the same amount, so each change is sent as its difference from the
//! preceding change. For example, the changes 1, 500, 500, 502 are sent as 1, 499, 0, 2. Each
//! difference is written as a zigzag varint, as in Protocol Buffers.
//!
//! If the message differs in any other way, the sender falls back to JSON.

use std::sync::Arc;
use std::time::Duration;

use quorate_protocol::message::{Heartbeat, HeartbeatAck, Message, PeerState};

/// The previous periodic message of a session, to which the next delta refers. The sender and the
/// receiver each keep a copy.
#[derive(Debug, Default)]
pub struct DeltaBase(Option<Box<Message>>);

impl DeltaBase {
    /// Records a message that was sent or received in full. If it is periodic, it becomes the base
    /// for the next delta.
    pub fn note(&mut self, message: &Message) {
        if matches!(message, Message::Beat(_) | Message::Heartbeat(_) | Message::HeartbeatAck(_)) {
            self.0 = Some(Box::new(message.clone()));
        }
    }

    /// Encodes `message` as a delta, or returns `None` if it has to be sent in full. Either way, a
    /// periodic message is remembered as the base for the next delta.
    pub fn encode(&mut self, message: &Message) -> Option<Vec<u8>> {
        // Collect the numbers of `message`. Return at once if it is not a periodic message.
        let mut new_numbers = Vec::with_capacity(16);
        visit_numbers(&mut message.clone(), &mut |number| new_numbers.push(*number))?;
        let mut new_numbers = new_numbers.iter();

        if let Some(base) = &mut self.0 {
            // For each number, compute its `change` since the previous message, and store the new
            // value in `base`. Encode only the difference between consecutive changes: the changes
            // 500, 500, 502 become 500, 0, 2.
            let mut delta = Vec::with_capacity(64);
            let mut last_change = 0;
            visit_numbers(base, &mut |number| {
                let change = new_numbers.next().map_or(0, |new| new.wrapping_sub(*number));
                write_varint(&mut delta, change.wrapping_sub(last_change));
                *number = number.wrapping_add(change);
                last_change = change;
            });

            // `base` now has the new numbers, so it is exactly what the receiver would decode from
            // `delta`. Use the delta only if that equals `message`. Otherwise a non-numeric field
            // has changed, which a delta cannot express.
            if **base == *message {
                return Some(delta);
            }
        }

        self.note(message);
        None
    }

    /// Decodes the delta in `bytes`. Returns `None` if it cannot be applied to the previous
    /// message. The caller must then close the connection.
    pub fn decode(&mut self, mut bytes: &[u8]) -> Option<Message> {
        let base = self.0.as_mut()?;

        // Read one varint for each number in `base`, and update that number. Afterwards, `base` is
        // the new message.
        let mut change = 0_u64;
        let mut is_malformed = false;
        visit_numbers(base, &mut |number| {
            if !is_malformed && let Some(difference) = read_varint(&mut bytes) {
                change = change.wrapping_add(difference);
                *number = number.wrapping_add(change);
            } else {
                is_malformed = true;
            }
        });

        // The delta must have exactly one varint for each number.
        if is_malformed || !bytes.is_empty() {
            return None;
        }
        Some(Message::clone(base))
    }
}

/// Calls `visit` for each counter and clock reading in a periodic message. Returns `None` for any
/// other message. The order of the calls is part of the wire format.
fn visit_numbers(message: &mut Message, visit: &mut dyn FnMut(&mut u64)) -> Option<()> {
    // All periodic messages carry the sender's state. Heartbeats and their acknowledgements also
    // have a sequence number.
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
    if let Some(freshness) = freshness {
        visit(freshness);
    }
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

/// Calls `visit` for `span` as a number of nanoseconds, and stores the result in `span`.
fn visit_span(span: &mut Duration, visit: &mut dyn FnMut(&mut u64)) {
    let mut nanoseconds = u64::try_from(span.as_nanos()).unwrap_or(u64::MAX);
    visit(&mut nanoseconds);
    *span = Duration::from_nanos(nanoseconds);
}

/// Appends `difference`, a signed number in two's complement, as a zigzag varint.
fn write_varint(bytes: &mut Vec<u8>, difference: u64) {
    // Zigzag encoding maps 0, -1, 1, -2 … to 0, 1, 2, 3 …, so small negative numbers stay short.
    let mut rest = (difference << 1) ^ (difference >> 63).wrapping_neg();

    // Each byte holds seven bits, the lowest first. Its top bit is set if another byte follows.
    while rest > 0x7f {
        bytes.push(rest.to_le_bytes()[0] | 0x80);
        rest >>= 7;
    }
    bytes.push(rest.to_le_bytes()[0]);
}

/// Removes one zigzag varint from the start of `bytes`, and returns its value. Returns `None` if
/// the varint is truncated or too long. This is the inverse of `write_varint`.
fn read_varint(bytes: &mut &[u8]) -> Option<u64> {
    let mut zigzag = 0;
    for shift in (0..u64::BITS).step_by(7) {
        let byte = bytes.split_off_first()?;
        zigzag |= u64::from(byte & 0x7f) << shift;
        if byte & 0x80 == 0 {
            return Some((zigzag >> 1) ^ (zigzag & 1).wrapping_neg());
        }
    }
    None
}
