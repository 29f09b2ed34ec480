//! Writes messages to the open session of a voter.
//!
//! The voter's thread does whatever may block. While it is idle, the thread that posts a small
//! message writes it to the non-blocking socket itself, which saves a wake-up for each (R75).

use std::sync::Mutex;

use crate::daemon::network::outbox::Outbox;
use crate::daemon::network::session::steps::{PartialWrite, frame_of, outgoing_frame};
use crate::daemon::network::session::{FRAME_LIMIT, Session, SessionError};
use crate::protocol::message::Message;
use crate::system::poll::{Deadline, Interest, wait_with_waker};
use crate::system::thread::lock;
use crate::wire::codec;
use crate::wire::delta::DeltaBase;
use crate::wire::frame::Class;

/// The session, while there is one. The voter's thread holds the lock except when it is idle.
#[derive(Default)]
pub(crate) struct Sending(Mutex<Option<Writer>>);

struct Writer {
    session: Box<Session>,
    base: DeltaBase,
    partial_write: PartialWrite,
    /// The result of the last write by another thread: whether the socket took all of it.
    is_drained: Result<bool, SessionError>,
}

impl std::fmt::Debug for Sending {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Sending")
    }
}

impl Sending {
    /// Sends `message` at once, or puts it into `outbox`; never blocks. `written` is the number of
    /// records on this node's disk.
    pub(crate) fn post(&self, message: Message, outbox: &Outbox, written: u64) {
        if !codec::carries_document(&message)
            && let Ok(Some(writer)) = self.0.try_lock().as_deref_mut()
            && matches!(writer.is_drained, Ok(true))
            && outbox.is_idle()
        {
            let begun = writer.begin(&message, written);
            writer.is_drained = begun.and_then(|()| writer.session.say(&mut writer.partial_write));
            if !matches!(writer.is_drained, Ok(true)) {
                outbox.waker().wake();
            }
        } else {
            outbox.post(message);
        }
    }

    /// Writes the rest of an earlier message, then messages as they come. Returns the session when
    /// it has failed, or when the outbox is closed and everything is sent.
    pub(crate) fn run(
        &self,
        (session, partial_write): (Box<Session>, PartialWrite),
        outbox: &Outbox,
        written: &dyn Fn() -> u64,
    ) -> (Box<Session>, Option<SessionError>) {
        let (socket, base) = (session.socket(), DeltaBase::default());
        *lock(&self.0) = Some(Writer { session, base, partial_write, is_drained: Ok(false) });
        let mut waited = Ok(());
        loop {
            let mut place = lock(&self.0);
            let mut writer = place.take().expect("only this thread removes the session");
            // Read before the outbox is emptied, so that all posted before the close is sent.
            let is_closed = outbox.is_closed();
            let ending = waited.and_then(|()| writer.drain(outbox, written)).err();
            if is_closed || ending.is_some() {
                return (writer.session, ending);
            }
            *place = Some(writer);
            drop(place);
            let woken = wait_with_waker(&*socket, Interest::Reading, outbox.waker(), None);
            waited = woken.map(drop).map_err(SessionError::from);
        }
    }
}

impl Writer {
    /// Makes `message` the one that is being written. The last one must be complete.
    fn begin(&mut self, message: &Message, written: u64) -> Result<(), SessionError> {
        // The record on which this message relies was on disk before the message was posted.
        self.session.say_progress(written)?;
        let frame = match self.session.takes_deltas().then(|| self.base.encode(message)).flatten() {
            Some(delta) => frame_of(Class::Delta, &delta),
            None => outgoing_frame(message),
        };
        match frame {
            Some(frame) => self.partial_write = PartialWrite::whole(frame),
            None => self.base = DeltaBase::default(),
        }
        Ok(())
    }

    /// Writes all that waits. The other side must only receive: anything that it has sent, or the
    /// end of its stream, ends the session.
    fn drain(&mut self, outbox: &Outbox, written: &dyn Fn() -> u64) -> Result<(), SessionError> {
        std::mem::replace(&mut self.is_drained, Ok(true))?;
        self.session.check_silent()?;
        loop {
            self.session.say_all(&mut self.partial_write, Deadline::after(FRAME_LIMIT))?;
            let Some(message) = outbox.take() else { return Ok(()) };
            self.begin(&message, written())?;
        }
    }
}
