//! The bounded queue of outgoing messages for one peer.
//!
//! Posting never blocks. Each peer has its own queue, so a blocked peer cannot delay the others.
//! Messages are sent in order, with these exceptions:
//!
//! - A message that has waited too long is dropped.
//! - A new `Heartbeat`, `Beat`, `Append` or `Offer` replaces a queued message of the same kind,
//!   because the peer needs only the latest one (R23).
//! - A message that carries the cluster configuration may be overtaken by *small* messages, which
//!   do not carry it.
//! - A full queue drops a message, preferably the oldest one that the protocol will resend anyway.

use std::collections::VecDeque;
use std::io;
use std::mem::discriminant;
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use quorate_protocol::message::Message;
use quorate_system::poll::{Deadline, Waker, wait_for_waker};
use quorate_system::thread::lock;
use quorate_wire::codec::carries_document;

/// The maximum number of queued messages for one peer.
pub(crate) const CAPACITY: usize = 64;

/// The queue for one peer.
#[derive(Debug)]
pub struct Outbox {
    inner: Mutex<Inner>,
    /// Wakes the thread that sends the messages.
    waker: Waker,
}

#[derive(Debug, Default)]
struct Inner {
    /// The messages, oldest first.
    queue: VecDeque<Queued>,
    /// How long a message may wait in the queue. An older message is dropped, because the protocol
    /// has retransmitted it by then.
    fresh_for: Duration,
    /// The number of messages that were dropped instead of sent.
    dropped: u64,
    is_closed: bool,
    /// Whether `Outbox::retry_now` was called since the last connection attempt began.
    is_retry_requested: bool,
}

#[derive(Debug)]
struct Queued {
    message: Message,
    expires_at: Deadline,
}

impl Outbox {
    /// Creates an empty outbox whose messages expire after `fresh_for`.
    pub(crate) fn new(fresh_for: Duration) -> io::Result<Self> {
        let inner = Mutex::new(Inner { fresh_for, ..Inner::default() });
        Ok(Self { inner, waker: Waker::new()? })
    }

    /// Sets how long newly posted messages may wait in the queue before they expire.
    pub(crate) fn keep_fresh_for(&self, span: Duration) {
        self.lock().fresh_for = span;
    }

    /// Queues `message`, and wakes the sender. Removes any queued message that `message`
    /// supersedes. If the queue is full, drops the least important message.
    pub(crate) fn post(&self, message: Message) {
        let mut inner = self.lock();
        if inner.is_closed {
            inner.dropped += 1;
            return;
        }

        if is_replaced_by_newer(&message) {
            let kind = discriminant(&message);
            inner.queue.retain(|queued| discriminant(&queued.message) != kind);
        }

        if inner.queue.len() >= CAPACITY {
            // Make room by dropping the oldest message that the protocol would resend anyway. If
            // there is none, drop the oldest message.
            let repeated_at =
                inner.queue.iter().position(|queued| is_repeated_anyway(&queued.message));
            inner.queue.remove(repeated_at.unwrap_or(0));
            inner.dropped += 1;
        }

        let expires_at = Deadline::after(inner.fresh_for);
        inner.queue.push_back(Queued { message, expires_at });
        drop(inner);
        self.waker.wake();
    }

    /// Removes and returns the oldest message that has not expired.
    pub(crate) fn take(&self) -> Option<Message> {
        self.take_first(|_| true)
    }

    /// Like `take`, but leaves messages that carry the cluster configuration in the queue.
    pub(crate) fn take_small(&self) -> Option<Message> {
        self.take_first(|message| !carries_document(message))
    }

    /// Removes and returns the oldest unexpired message for which `is_wanted` is true. Older
    /// matching messages that have expired are dropped.
    fn take_first(&self, is_wanted: fn(&Message) -> bool) -> Option<Message> {
        let mut inner = self.lock();
        while let Some(index) = inner.queue.iter().position(|queued| is_wanted(&queued.message)) {
            let Queued { message, expires_at } = inner.queue.remove(index)?;
            if !expires_at.has_passed() {
                return Some(message);
            }
            inner.dropped += 1;
        }
        None
    }

    /// Returns how many messages were dropped because they expired, the queue was full, or the
    /// outbox was closed.
    #[cfg(test)]
    pub(crate) fn dropped(&self) -> u64 {
        self.lock().dropped
    }

    /// Closes the outbox. New messages are dropped, but the queued messages can still be taken.
    pub(crate) fn close(&self) {
        self.lock().is_closed = true;
        self.waker.wake();
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.lock().is_closed
    }

    /// Returns whether a message without the cluster configuration may bypass the queue, and be
    /// written directly to the socket. That requires an open outbox in which every queued message
    /// carries the configuration, because only those messages may be overtaken.
    pub(crate) fn is_idle(&self) -> bool {
        let inner = self.lock();
        inner.queue.iter().all(|queued| carries_document(&queued.message)) && !inner.is_closed
    }

    /// Makes the sender skip its backoff and reconnect immediately, for example because the peer
    /// has just shown that it is reachable.
    pub(crate) fn retry_now(&self) {
        self.lock().is_retry_requested = true;
        self.waker.wake();
    }

    /// Returns whether `retry_now` was called since the last connection attempt began.
    pub(crate) fn is_retry_requested(&self) -> bool {
        self.lock().is_retry_requested
    }

    /// Clears the request made by `retry_now`. Called when a connection attempt begins.
    pub(crate) fn clear_retry_request(&self) {
        self.lock().is_retry_requested = false;
    }

    /// Blocks until `deadline` passes, `retry_now` is called, or the outbox is closed.
    pub(crate) fn pause(&self, deadline: Deadline) -> io::Result<()> {
        loop {
            let inner = self.lock();
            if inner.is_closed || inner.is_retry_requested {
                return Ok(());
            }
            drop(inner);

            // The waker also fires for each posted message, which must not end the pause. So return
            // here only on a timeout, and otherwise check the conditions again.
            let is_woken = wait_for_waker(&self.waker, deadline)?;
            if !is_woken {
                return Ok(());
            }
        }
    }

    /// Returns the waker that is triggered when a message is posted, `retry_now` is called, or the
    /// outbox is closed.
    pub(crate) fn waker(&self) -> &Waker {
        &self.waker
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        lock(&self.inner)
    }
}

/// Returns whether a newer message of the same kind makes `message` obsolete.
fn is_replaced_by_newer(message: &Message) -> bool {
    match message {
        Message::Beat(_) | Message::Heartbeat(_) | Message::Append(_) | Message::Offer(_) => true,
        Message::HeartbeatAck(_)
        | Message::PreVote(_)
        | Message::PreVoteReply(_)
        | Message::Vote(_)
        | Message::VoteReply(_)
        | Message::AppendAck(_)
        | Message::Fetch(_)
        | Message::Release(_)
        | Message::TimeoutNow(_)
        | Message::Handover(_)
        | Message::HandoverReply(_)
        | Message::Edit(_)
        | Message::EditReply(_) => false,
    }
}

/// Returns whether the protocol soon sends `message` again anyway, so that dropping it costs
/// little.
fn is_repeated_anyway(message: &Message) -> bool {
    match message {
        Message::Beat(_)
        | Message::Heartbeat(_)
        | Message::HeartbeatAck(_)
        | Message::PreVote(_)
        | Message::PreVoteReply(_)
        | Message::Fetch(_) => true,
        Message::Vote(_)
        | Message::VoteReply(_)
        | Message::Append(_)
        | Message::AppendAck(_)
        | Message::Offer(_)
        | Message::Release(_)
        | Message::TimeoutNow(_)
        | Message::Handover(_)
        | Message::HandoverReply(_)
        | Message::Edit(_)
        | Message::EditReply(_) => false,
    }
}
