//! The incoming session of one peer, read one chunk at a time and no faster than its rate limit
//! allows (H26). A voter has a thread for it; all observers share one.

use std::convert::Infallible;
use std::io;
use std::net::TcpStream;
use std::sync::Arc;

use quorate_system::epoll::Wants;
use quorate_system::poll::{Deadline, Interest, Waker, wait_with_waker};
use quorate_system::thread::{lock, spawn};

use crate::network::listener;
use crate::network::observers::{Next, Wake};
use crate::network::session::{FRAME_LIMIT, Session, SessionError};
use crate::network::state::{InboundSession, NetworkState};
use crate::rate_limit::RateLimiter;

/// The session of a peer that connected.
pub(super) struct Reader {
    pub(super) caller: Arc<InboundSession>,
    session: Box<Session>,
    allowance: RateLimiter,
    /// When the next frame must have begun.
    idle: Deadline,
    /// When the current frame must be complete.
    frame: Option<Deadline>,
    /// Until when nothing is read, because the peer exceeded its rate limit.
    paused: Option<Deadline>,
}

impl Reader {
    pub(super) fn new(
        shared: &NetworkState,
        caller: Arc<InboundSession>,
        session: Box<Session>,
    ) -> Self {
        let allowance = RateLimiter::full();
        let idle = Deadline::after(shared.idle_limit());
        Self { caller, session, allowance, idle, frame: None, paused: None }
    }

    pub(super) fn socket(&self) -> (Arc<TcpStream>, Wants) {
        let reading = self.paused.is_none();
        let writing = self.session.has_to_write();
        (self.session.socket(), Wants { reading, writing })
    }

    pub(super) fn due(&self) -> Deadline {
        self.paused.or(self.frame).unwrap_or(self.idle)
    }

    pub(super) fn step(&mut self, shared: &NetworkState, wake: Wake) -> Next {
        match self.read(shared, wake) {
            Ok(()) => Next::Stay,
            Err(ending) => {
                listener::departed(shared, &self.caller, &ending);
                Next::End
            }
        }
    }

    pub(super) fn fail(&mut self, shared: &NetworkState, error: io::Error) -> Next {
        listener::departed(shared, &self.caller, &error.into());
        Next::End
    }

    fn read(&mut self, shared: &NetworkState, wake: Wake) -> Result<(), SessionError> {
        let tickets = std::mem::take(&mut *lock(&self.caller.tickets));
        tickets.into_iter().try_for_each(|ticket| self.session.queue_ticket(ticket))?;
        self.session.write_some()?;
        if self.paused.is_some_and(|until| !until.has_passed()) {
            // Meanwhile, only the end of the session is of interest.
            return if wake == Wake::Socket { Err(SessionError::Closed) } else { Ok(()) };
        }
        self.paused = None;
        self.deliver_buffered(shared)?;
        if self.paused.is_none() && self.session.take_some()? {
            self.deliver_buffered(shared)?;
        }
        if self.paused.is_some() {
            // Nothing is read meanwhile, so the deadlines do not run.
            return Ok(());
        }
        if self.session.is_inside_frame() {
            self.frame.get_or_insert_with(|| Deadline::after(FRAME_LIMIT));
        } else {
            self.frame = None;
        }
        match self.frame {
            Some(until) if until.has_passed() => Err(SessionError::Late("the rest of a frame")),
            None if self.idle.has_passed() => Err(SessionError::Late("the next frame")),
            Some(_) | None => Ok(()),
        }
    }

    fn deliver_buffered(&mut self, shared: &NetworkState) -> Result<(), SessionError> {
        while self.paused.is_none() {
            let Some((received, size)) = self.session.buffered_message(shared)? else {
                return Ok(());
            };
            listener::deliver_message(shared, &self.caller, &mut self.session, received);
            self.frame = None;
            self.idle = Deadline::after(shared.idle_limit());
            self.paused = self.allowance.charge(size);
        }
        Ok(())
    }

    /// Continues on a thread of its own.
    pub(super) fn move_to_thread(self, shared: &Arc<NetworkState>) {
        let theirs = Arc::clone(shared);
        let caller = Arc::clone(&self.caller);
        let name = format!("read-{}", caller.peer);
        if let Err(error) = spawn(&name, move || self.run(&theirs)) {
            listener::departed(shared, &caller, &error.into());
        }
    }

    fn run(mut self, shared: &NetworkState) {
        let Err(ending) = self.read_all(shared);
        listener::departed(shared, &self.caller, &ending);
    }

    fn read_all(&mut self, shared: &NetworkState) -> Result<Infallible, SessionError> {
        let caller = Arc::clone(&self.caller);
        let socket = self.session.socket();
        let waker = Waker::new()?;
        let waker = caller.waker.get_or_init(|| waker);
        let mut wake = Wake::Waker;
        loop {
            self.read(shared, wake)?;
            let interest = if self.paused.is_some() { Interest::Ending } else { Interest::Reading };
            let ready = wait_with_waker(&*socket, interest, waker, Some(self.due()))?;
            wake = if ready.socket { Wake::Socket } else { Wake::Waker };
        }
    }
}
