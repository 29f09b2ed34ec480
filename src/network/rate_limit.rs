//! The rate limit for the messages from a peer (H26).
//!
//! Messages are never dropped. If a peer sends too many, its connection is read more slowly.

use std::time::Duration;

use quorate_system::poll::Deadline;

/// The time that the rate limit charges for one message. At 2 ms each, a peer may send 500 small
/// messages per second. A large message costs another 2 ms for each full 4 KiB.
const MESSAGE_COST: Duration = Duration::from_millis(2);
/// How far a peer may run ahead of its permitted message rate before reading pauses. At 2 ms per
/// message, this allows a burst of 500 small messages.
const BURST: Duration = Duration::from_secs(1);
/// For the rate limit, a message costs one `MESSAGE_COST`, plus another one for each full
/// `SIZE_UNIT` bytes of its size.
const SIZE_UNIT: usize = 4 << 10;

/// Limits the rate at which the messages of one session are read (H26).
///
/// This is a leaky bucket that is measured in time. Each message adds a cost, such as 2 ms, and the
/// total drains in real time. Reading pauses while the total exceeds `BURST`.
#[derive(Debug)]
pub(crate) struct RateLimiter {
    /// The time by which the messages read so far would have arrived at the permitted rate. Each
    /// message moves this time forward, a small one by `MESSAGE_COST`. Reading pauses while this
    /// time is more than `BURST` in the future.
    paid_at: Deadline,
}

impl RateLimiter {
    /// Creates a limiter that allows a full burst immediately.
    pub(crate) fn full() -> Self {
        Self { paid_at: Deadline::now() }
    }

    /// Accounts for one message of `size` bytes. If the peer has exceeded its limit, returns the
    /// time until which reading should pause.
    pub(crate) fn charge(&mut self, size: usize) -> Option<Deadline> {
        let now = Deadline::now();
        let units = u32::try_from(1 + size / SIZE_UNIT).unwrap_or(u32::MAX);
        self.paid_at = self.paid_at.max(now).plus(MESSAGE_COST.saturating_mul(units));

        // The peer may be up to `BURST` ahead of the permitted rate. Pause for the time by which it
        // exceeds that allowance.
        let time_ahead = self.paid_at.since(now);
        let overdraft = time_ahead.checked_sub(BURST)?;
        Some(now.plus(overdraft))
    }
}
