//! The bounded queue of messages for one peer. Posting never blocks, and messages that are too old
//! are not sent. Each peer has its own queue, so a blocked peer delays no other.
//!
//! A newer heartbeat, beat or document replaces a waiting one of the same kind, since the peer
//! needs only the latest (R23). Everything else keeps its order, except that small messages may
//! overtake documents. When the queue is full, the oldest message that its sender repeats
//! anyway is dropped first.

use std::collections::VecDeque;
use std::io;
use std::mem::discriminant;
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use quorate_config::wire::codec::carries_document;
use quorate_protocol::message::Message;
use quorate_system::poll::{Deadline, Waker, wait_for_waker};
use quorate_system::thread::lock;

/// The most messages that wait for one peer.
pub(crate) const CAPACITY: usize = 64;

/// The queue for one peer.
#[derive(Debug)]
pub(crate) struct Outbox {
    inner: Mutex<Inner>,
    waker: Waker,
}

#[derive(Debug, Default)]
struct Inner {
    queue: VecDeque<(Deadline, Message)>,
    /// Messages that waited longer are not sent: their sender has repeated them since.
    fresh_for: Duration,
    dropped: u64,
    is_closed: bool,
    is_retry_requested: bool,
}

impl Outbox {
    /// An empty outbox, whose messages are worth sending for `fresh_for`.
    pub(crate) fn new(fresh_for: Duration) -> io::Result<Self> {
        let inner = Mutex::new(Inner { fresh_for, ..Inner::default() });
        Ok(Self { inner, waker: Waker::new()? })
    }

    /// Messages that are posted from now on are worth sending for `span`.
    pub(crate) fn keep_fresh_for(&self, span: Duration) {
        self.lock().fresh_for = span;
    }

    /// Adds `message`. It replaces an older one of its kind, or the least important one if the
    /// outbox is full.
    pub(crate) fn post(&self, message: Message) {
        let mut inner = self.lock();
        if inner.is_closed {
            inner.dropped += 1;
            return;
        }
        if is_replaced_by_newer(&message) {
            let kind = discriminant(&message);
            inner.queue.retain(|(_, queued)| discriminant(queued) != kind);
        }
        if inner.queue.len() >= CAPACITY {
            let least = inner.queue.iter().position(|(_, queued)| is_repeated_anyway(queued));
            inner.queue.remove(least.unwrap_or(0));
            inner.dropped += 1;
        }
        let until = Deadline::after(inner.fresh_for);
        inner.queue.push_back((until, message));
        drop(inner);
        self.waker.wake();
    }

    /// Takes the oldest message that is still worth sending.
    pub(crate) fn take(&self) -> Option<Message> {
        self.take_first(|_| true)
    }

    /// The same, but documents stay.
    pub(crate) fn take_small(&self) -> Option<Message> {
        self.take_first(|message| !carries_document(message))
    }

    fn take_first(&self, is_wanted: fn(&Message) -> bool) -> Option<Message> {
        let mut inner = self.lock();
        while let Some(at) = inner.queue.iter().position(|(_, message)| is_wanted(message)) {
            let (fresh_until, message) = inner.queue.remove(at)?;
            if !fresh_until.has_passed() {
                return Some(message);
            }
            inner.dropped += 1;
        }
        None
    }

    /// How many messages were never sent: too old, dropped from a full outbox, or left at the end.
    #[cfg(test)]
    pub(crate) fn dropped(&self) -> u64 {
        self.lock().dropped
    }

    /// Closes the outbox: it accepts no more messages, but those in it can still be taken.
    pub(crate) fn close(&self) {
        self.lock().is_closed = true;
        self.waker.wake();
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.lock().is_closed
    }

    /// Whether it is open, and a message that bypasses it overtakes only documents.
    pub(crate) fn is_idle(&self) -> bool {
        let inner = self.lock();
        inner.queue.iter().all(|(_, message)| carries_document(message)) && !inner.is_closed
    }

    /// Ends a pause, because the peer has just shown that it is reachable.
    pub(crate) fn retry_now(&self) {
        self.lock().is_retry_requested = true;
        self.waker.wake();
    }

    /// Whether the peer has shown that it is reachable since the last attempt began.
    pub(crate) fn is_retry_requested(&self) -> bool {
        self.lock().is_retry_requested
    }

    /// Forgets earlier calls of `retry_now`: the attempt that begins now serves them.
    pub(crate) fn clear_retry_request(&self) {
        self.lock().is_retry_requested = false;
    }

    /// Waits until `deadline`, a call of `retry_now` or the close.
    pub(crate) fn pause(&self, deadline: Deadline) -> io::Result<()> {
        loop {
            let inner = self.lock();
            if inner.is_closed || inner.is_retry_requested {
                return Ok(());
            }
            drop(inner);
            if !wait_for_waker(&self.waker, deadline)? {
                return Ok(());
            }
        }
    }

    /// Wakes the sender for a message, a call of `retry_now` or the close.
    pub(crate) fn waker(&self) -> &Waker {
        &self.waker
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        lock(&self.inner)
    }
}

/// Whether a newer message of its kind makes this one useless.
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

/// Whether its sender repeats it soon, so that losing it costs little.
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
