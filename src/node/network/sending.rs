//! Writes messages to the open session of a voter.
//!
//! The voter's thread, its heartbeat sender, does whatever may block. While that thread is idle, the
//! thread that posts a small message writes it to the non-blocking socket itself, which saves a
//! wake-up for each.

use std::net::TcpStream;
use std::sync::{Arc, Mutex};

use quorate_config::wire::codec;
use quorate_config::wire::delta::DeltaBase;
use quorate_config::wire::frame::Class;
use quorate_protocol::durable::Document;
use quorate_protocol::message::Message;
use quorate_system::poll::{Deadline, Interest, wait_with_waker};
use quorate_system::thread::lock;

use crate::network::callback;
use crate::network::outbound::PeerLink;
use crate::network::outbox::Outbox;
use crate::network::session::patches::{self, Patch};
use crate::network::session::{
    FRAME_LIMIT, PartialWrite, Session, SessionError, frame_of, outgoing_frame,
};
use crate::network::state::NetworkState;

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
    /// Sends `message` at once, or puts it into `outbox`; never blocks.
    pub(crate) fn post(&self, message: Message, outbox: &Outbox, shared: &NetworkState) {
        if !codec::carries_document(&message)
            && let Ok(Some(writer)) = self.0.try_lock().as_deref_mut()
            && matches!(writer.is_drained, Ok(true))
            && outbox.is_idle()
        {
            let begun = writer.begin(&message, shared);
            writer.is_drained =
                begun.and_then(|()| writer.session.write_frame(&mut writer.partial_write));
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
        session: Box<Session>,
        partial_write: PartialWrite,
        link: &PeerLink,
        shared: &Arc<NetworkState>,
    ) -> (Box<Session>, Option<SessionError>) {
        let socket = session.socket();
        let base = DeltaBase::default();
        *lock(&self.0) = Some(Writer { session, base, partial_write, is_drained: Ok(false) });
        let mut prepared = Ok(None);
        loop {
            let mut place = lock(&self.0);
            let mut writer = place.take().expect("only this thread removes the session");
            // Read before the outbox is emptied, so that all posted before the close is sent.
            let is_closed = link.outbox.is_closed();
            let next = match prepared.and_then(|patch| writer.drain(patch, link, shared)) {
                Ok(Next::Idle) if is_closed => return (writer.session, None),
                Ok(next) => next,
                Err(ending) => return (writer.session, Some(ending)),
            };
            *place = Some(writer);
            drop(place);
            prepared = next.perform(&socket, &link.outbox);
        }
    }
}

/// What the voter's thread does next without the lock, so that heartbeats are sent meanwhile.
enum Next {
    /// Waits for a message.
    Idle,
    /// Also waits until the socket has room for the next part of a patch.
    Writable,
    /// Encodes a message as a patch of that base.
    Encode(Box<(Message, Option<Document>)>),
}

impl Next {
    fn perform(self, socket: &TcpStream, outbox: &Outbox) -> Result<Option<Patch>, SessionError> {
        let (interest, deadline) = match self {
            Self::Encode(job) => return Ok(Some(patches::encode(&job.0, job.1.as_ref())?)),
            Self::Idle => (Interest::Reading, None),
            Self::Writable => (Interest::Writing, Some(Deadline::after(FRAME_LIMIT))),
        };
        let ready = wait_with_waker(socket, interest, outbox.waker(), deadline)?;
        let is_late = !ready.socket && !ready.waker && deadline.is_some();
        if is_late { Err(SessionError::Late("sending")) } else { Ok(None) }
    }
}

impl Writer {
    /// Makes `message` the one that is being written. The last one must be complete.
    fn begin(&mut self, message: &Message, shared: &NetworkState) -> Result<(), SessionError> {
        self.session.queue_preamble(shared)?;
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

    /// Writes all that waits, beginning with a `patch` that was just encoded. The other side may
    /// only request callbacks: anything else, or the end of its stream, ends the session.
    fn drain(
        &mut self,
        mut patch: Option<Patch>,
        link: &PeerLink,
        shared: &Arc<NetworkState>,
    ) -> Result<Next, SessionError> {
        std::mem::replace(&mut self.is_drained, Ok(true))?;
        callback::serve_requests(shared, link, &mut self.session)?;
        loop {
            self.session.write_frame_by(&mut self.partial_write, Deadline::after(FRAME_LIMIT))?;
            if let Some(patch) = patch.take() {
                self.session.queue_preamble(shared)?;
                self.partial_write = self.session.begin_patch(patch)?;
                continue;
            }
            let has_parts = self.session.has_parts();
            match if has_parts { link.outbox.take_small() } else { link.outbox.take() } {
                Some(message) if self.session.patches(&message) => {
                    let recent = &shared.recent_documents;
                    let base = self.session.choose_base(&message, &link.announced, recent);
                    return Ok(Next::Encode(Box::new((message, base))));
                }
                Some(message) => self.begin(&message, shared)?,
                None if self.session.queue_findings(shared)? => {}
                None => match self.session.next_part()? {
                    Some(part) => self.partial_write = part,
                    None => return Ok(if has_parts { Next::Writable } else { Next::Idle }),
                },
            }
        }
    }
}
