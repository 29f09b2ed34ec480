//! Reads the incoming session of one peer, one chunk at a time and no faster than the peer's rate
//! limit allows (H26).
//!
//! The reader of a voter runs on a dedicated thread, which calls `run`. The readers of all
//! observers share one thread, which calls `step` for each event.

use std::convert::Infallible;
use std::io;
use std::net::TcpStream;
use std::sync::Arc;

use quorate_system::epoll::Wants;
use quorate_system::poll::{Deadline, Interest, Waker, wait_with_waker};
use quorate_system::thread::{lock, spawn};

use crate::listener;
use crate::observers::{Next, Wake};
use crate::rate_limit::RateLimiter;
use crate::session::{FRAME_LIMIT, Session, SessionError};
use crate::state::{InboundSession, NetworkState};

/// The receiving side of a session that a peer has opened to this node.
pub(super) struct Reader {
    /// The peer's identity, and the part of the session's state that other threads use too.
    pub(super) caller: Arc<InboundSession>,
    session: Box<Session>,
    rate_limiter: RateLimiter,
    /// The deadline by which the next frame must start to arrive.
    idle_deadline: Deadline,
    /// The deadline by which the current frame must be complete, or `None` between frames.
    frame_deadline: Option<Deadline>,
    /// The time until which reading is paused, because the peer has exceeded its rate limit.
    paused_until: Option<Deadline>,
}

impl Reader {
    pub(super) fn new(
        shared: &NetworkState,
        caller: Arc<InboundSession>,
        session: Box<Session>,
    ) -> Self {
        let rate_limiter = RateLimiter::full();
        let idle_deadline = Deadline::after(shared.idle_limit());
        Self {
            caller,
            session,
            rate_limiter,
            idle_deadline,
            frame_deadline: None,
            paused_until: None,
        }
    }

    /// Returns the socket, and the events to wait for on that socket.
    pub(super) fn socket(&self) -> (Arc<TcpStream>, Wants) {
        let reading = self.paused_until.is_none();
        let writing = self.session.has_to_write();
        (self.session.socket(), Wants { reading, writing })
    }

    /// Returns the time at which the reader has to run again, even if no data arrives.
    pub(super) fn due(&self) -> Deadline {
        self.paused_until.or(self.frame_deadline).unwrap_or(self.idle_deadline)
    }

    /// Handles one event on the shared observer thread.
    pub(super) fn step(&mut self, shared: &NetworkState, wake: Wake) -> Next {
        match self.read(shared, wake) {
            Ok(()) => Next::Stay,
            Err(ending) => {
                self.end(shared, &ending);
                Next::End
            }
        }
    }

    /// Ends the session because of an `error` that occurred in the observer thread.
    pub(super) fn fail(&mut self, shared: &NetworkState, error: io::Error) -> Next {
        listener::on_session_ended(shared, &self.caller, &error.into());
        Next::End
    }

    /// Reads once from the socket without blocking, delivers all complete messages, and checks the
    /// timeouts.
    fn read(&mut self, shared: &NetworkState, wake: Wake) -> Result<(), SessionError> {
        // Send the pending callback requests. They are the only frames that this node sends on an
        // incoming session after the hello.
        let tickets = std::mem::take(&mut *lock(&self.caller.tickets));
        for ticket in tickets {
            self.session.queue_ticket(ticket)?;
        }
        self.session.write_some()?;

        if self.paused_until.is_some_and(|until| !until.has_passed()) {
            // While reading is paused, the socket is polled only for a disconnect. A socket event
            // therefore means that the connection has ended.
            return if wake == Wake::Socket { Err(SessionError::Closed) } else { Ok(()) };
        }

        // Messages may be left in the buffer from before the rate limit paused reading. Deliver
        // them before reading more. Each call of `deliver_buffered` may hit the limit again and set
        // `paused_until`.
        self.paused_until = None;
        self.deliver_buffered(shared)?;
        if self.paused_until.is_none() {
            let has_new_data = self.session.read_some()?;
            if has_new_data {
                self.deliver_buffered(shared)?;
            }
        }

        if self.paused_until.is_some() {
            // This node has paused reading because of the rate limit. The peer is not to blame for
            // the silence, so skip the timeouts.
            return Ok(());
        }
        self.check_timeouts()
    }

    /// Fails if a partly received frame is overdue, or if no frame has started for too long. Starts
    /// the time limit for a frame whose first bytes have just arrived.
    fn check_timeouts(&mut self) -> Result<(), SessionError> {
        if self.session.is_inside_frame() {
            self.frame_deadline.get_or_insert_with(|| Deadline::after(FRAME_LIMIT));
        } else {
            self.frame_deadline = None;
        }

        match self.frame_deadline {
            Some(until) if until.has_passed() => Err(SessionError::Late("the rest of a frame")),
            None if self.idle_deadline.has_passed() => Err(SessionError::Late("the next frame")),
            Some(_) | None => Ok(()),
        }
    }

    /// Delivers the complete messages that are already buffered, until the peer exceeds its rate
    /// limit.
    fn deliver_buffered(&mut self, shared: &NetworkState) -> Result<(), SessionError> {
        while self.paused_until.is_none() {
            let Some((received, size)) = self.session.buffered_message(shared)? else {
                return Ok(());
            };
            listener::deliver_message(shared, &self.caller, &mut self.session, received);

            self.frame_deadline = None;
            self.idle_deadline = Deadline::after(shared.idle_limit());
            self.paused_until = self.rate_limiter.charge(size);
        }
        Ok(())
    }

    /// Starts a dedicated thread that reads the rest of the session.
    pub(super) fn move_to_thread(self, shared: &Arc<NetworkState>) {
        let thread_state = Arc::clone(shared);
        let caller = Arc::clone(&self.caller);
        let name = format!("read-{}", caller.peer);
        if let Err(error) = spawn(&name, move || self.run(&thread_state)) {
            listener::on_session_ended(shared, &caller, &error.into());
        }
    }

    fn run(mut self, shared: &NetworkState) {
        let Err(ending) = self.read_all(shared);
        self.end(shared, &ending);
    }

    fn end(&mut self, shared: &NetworkState, ending: &SessionError) {
        if self.session.has_close_notify() {
            listener::on_session_closed_cleanly(shared, &self.caller);
        } else {
            listener::on_session_ended(shared, &self.caller, ending);
        }
    }

    /// Reads and delivers messages until the session ends, and returns the reason as an error.
    fn read_all(&mut self, shared: &NetworkState) -> Result<Infallible, SessionError> {
        let caller = Arc::clone(&self.caller);
        let socket = self.session.socket();
        // Publish a waker, with which other threads signal that a callback request is pending.
        let waker = Waker::new()?;
        let waker = caller.waker.get_or_init(|| waker);

        let mut wake = Wake::Waker;
        loop {
            self.read(shared, wake)?;
            // During a pause, wait only for the end of the connection, and not for data.
            let interest =
                if self.paused_until.is_some() { Interest::Ending } else { Interest::Reading };
            let ready = wait_with_waker(&*socket, interest, waker, Some(self.due()))?;
            wake = if ready.socket { Wake::Socket } else { Wake::Waker };
        }
    }
}
